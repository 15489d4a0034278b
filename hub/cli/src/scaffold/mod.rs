//! Commands that write a repository's first declarations. They only ever create files.

pub mod import;
pub mod init;
mod new_files;
mod programs;
