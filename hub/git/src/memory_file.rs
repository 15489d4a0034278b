//! Files and pipes that exist only in memory, and that a child process can open by path.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read as _};
use std::os::fd::AsRawFd;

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

        use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};

        let mut file = File::from(memfd_create(name, MemfdFlags::CLOEXEC)?);
        // ssh rejects a key that others can read.
        fchmod(&file, Mode::RUSR | Mode::WUSR)?;
        file.write_all(bytes)?;
        Ok(Self { path: path_of(&file)?, _file: file })
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn new(_name: &str, _bytes: &[u8]) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }
}

/// Collects the output of child processes. They block once it is full, so its size is bounded.
pub(crate) struct OutputPipe {
    path: String,
    reader: PipeReader,
    /// Keeps the path valid.
    _writer: PipeWriter,
}

impl OutputPipe {
    /// The path is valid while the calling thread lives.
    pub(crate) fn new() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        Ok(Self { path: path_of(&writer)?, reader, _writer: writer })
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the output since the last call, without waiting for more.
    pub(crate) fn take(&self) -> String {
        let mut bytes = Vec::new();
        let available = rustix::io::ioctl_fionread(&self.reader).unwrap_or_default();
        let _ = (&self.reader).take(available).read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// Uses this thread's /proc entry: under Landlock, a child can inspect only tasks in the same sandbox.
#[cfg(target_os = "linux")]
#[allow(clippy::unnecessary_wraps, reason = "it fails on other systems")]
fn path_of(file: &impl AsRawFd) -> io::Result<String> {
    Ok(format!("/proc/{}/task/{}/fd/{}", std::process::id(), rustix::thread::gettid(), file.as_raw_fd()))
}

#[cfg(not(target_os = "linux"))]
fn path_of(_file: &impl AsRawFd) -> io::Result<String> {
    Err(io::ErrorKind::Unsupported.into())
}
