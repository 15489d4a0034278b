//! Builds status views, notifications and rollout dry runs from the replicated state.
//!
//! This is the last of the hub's I/O-free crates. It reads the `Fleet` and asks the engine in `hub-delivery` for its
//! reasons, so a view cannot disagree with a decision. No rollout depends on anything here.
//!
//! # The path of a commit
//!
//! A commit has reached the canary `eu-1`, and `us-1` waits for the next wave.
//!
//! 1. [`status::clusters`] shows `us-1` with a [`status::Hold`], which words the engine's reason.
//! 2. [`status::commit_status`] sums up all bundles of the commit as in progress.
//! 3. [`status::index`] updates the rows of both clusters, for lists and watches.
//! 4. [`notifications::scan`] finds that the rollout's start has not been reported, and returns the command that queues
//!    the message. [`notifications::request()`] words it for a webhook, a chat or a Git server.
//!
//! Before the commit is merged, [`simulate`] runs the same engine and views on a made-up fleet.
//!
//! The crate uses no async runtime, clock, file, network or randomness. Callers pass in the time.

pub mod limits;
pub mod notifications;
pub mod simulate;
pub mod status;
