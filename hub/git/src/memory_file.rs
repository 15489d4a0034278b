//! Files that exist only in memory, and that a child process can open by path.

use std::fs::File;
use std::io;

pub(crate) struct MemoryFile {
    path: String,
    /// Keeps the path valid.
    _file: File,
}

impl MemoryFile {
    /// The path is valid while the calling thread lives.
    #[cfg(target_os = "linux")]
    pub(crate) fn new(name: &str, bytes: &[u8]) -> io::Result<Self> {
        use std::io::Write as _;
        use std::os::fd::AsRawFd as _;

        use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};

        let mut file = File::from(memfd_create(name, MemfdFlags::CLOEXEC)?);
        // ssh rejects a key that others can read.
        fchmod(&file, Mode::RUSR | Mode::WUSR)?;
        file.write_all(bytes)?;
        // Uses this thread's /proc entry: under Landlock, a child can inspect only tasks in the same sandbox.
        let path = format!("/proc/{}/task/{}/fd/{}", std::process::id(), rustix::thread::gettid(), file.as_raw_fd());
        Ok(Self { path, _file: file })
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn new(_name: &str, _bytes: &[u8]) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }
}
