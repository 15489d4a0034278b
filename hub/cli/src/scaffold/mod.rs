//! Commands that write a repository's first declarations. Only `import --update` changes a file.

mod details;
mod finish;
pub mod import;
pub mod init;
mod new_files;
mod programs;
mod record;
mod refresh;
mod roots;
mod transient;
mod upgrade;
