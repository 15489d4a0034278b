//! The Linux system calls that runs depend on. On other systems a run fails before it starts.

use std::fs::File;
use std::io;

#[cfg(target_os = "linux")]
pub(crate) use linux::{adopt_orphans, memory_file};
#[cfg(not(target_os = "linux"))]
pub(crate) use unsupported::{adopt_orphans, memory_file};

#[cfg(target_os = "linux")]
mod linux {
    use super::{File, io};

    /// A file that is never on disk, and that child processes inherit.
    pub(crate) fn memory_file() -> io::Result<File> {
        Ok(rustix::fs::memfd_create("extra-vars", rustix::fs::MemfdFlags::empty())?.into())
    }

    /// Makes this process the parent of every descendant whose own parent exits.
    pub(crate) fn adopt_orphans() -> io::Result<()> {
        Ok(rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?)
    }
}

#[cfg(not(target_os = "linux"))]
mod unsupported {
    use super::{File, io};

    pub(crate) fn memory_file() -> io::Result<File> {
        Err(io::Error::other("--ansible is only supported on Linux"))
    }

    pub(crate) fn adopt_orphans() -> io::Result<()> {
        memory_file().map(drop)
    }
}
