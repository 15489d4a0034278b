//! Git for the hub: fetches into a mirror, reads commits as values, schedules polls and pushes new images.
//!
//! Servers and pack files are untrusted, so each fetch runs in a child process of the same binary. The child has a
//! timeout, size and memory limits, a clean environment and access to little more than the mirror. It follows no
//! redirects and cannot outlive its parent. It also loads the credentials and verifies signatures. To support this,
//! `main` starts with:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     if let Some(code) = hub_git::child_main() {
//!         return code;
//!     }
//!     // the program itself
//!     std::process::ExitCode::SUCCESS
//! }
//! ```
//!
//! Reads use the mirror, a bare repository in the hub's directory. Nothing is checked out, and user and system Git
//! configuration is ignored. Reads work on any Unix; fetches need Linux for their sandbox.

mod child;
mod copy;
mod error;
mod fetcher;
mod github_app;
mod history;
pub mod limits;
mod local;
mod memory_file;
mod mirror;
mod probe;
mod pushed;
mod rate_limit;
mod read;
mod remote;
#[cfg(target_os = "linux")]
mod sandbox;
mod schedule;
mod short_lived;
mod source;
mod ssh;
mod transport;
mod update;
mod verify;
mod watchdog;

pub use child::{CHILD_ARG, child_main, child_run};
pub use error::{FetchError, ReadError, SignatureError};
pub use fetcher::Fetcher;
pub use github_app::{AppTokens, GitHubApp, Permission};
pub use history::{CommitInfo, commits_between, is_descendant, resolve};
pub use probe::Probed;
pub use pushed::{Pushed, PushedCommit, pushed};
pub use read::{Tree, fill, inspect, read, read_declarations, sizes};
pub use schedule::{Failure, Locality, Schedule};
pub use short_lived::{with_removed_words, with_short_lived_words};
pub use source::{Fetched, Signers, Source, host, locality};
pub use update::{ImageUpdate, PolicyUpdate, UpdateReport, WriteOptions};
