//! Calls to the operating system that the hub, the CLI and the spoke share. All of them block.

pub mod budget;
pub mod file;
pub mod heap;
pub mod init;
pub mod process;
