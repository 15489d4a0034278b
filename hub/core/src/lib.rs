//! Replicated state and planning: from each cluster's goal to the delta that its spoke receives.
//!
//! This is the second of the hub's three I/O-free crates. `hub-desired` computes the goals, and `hub-views` reports on
//! their progress.
//!
//! # The path of a commit
//!
//! A commit gives the bundle `web` a new goal in the clusters `eu-1`, which is the canary, and `us-1`.
//!
//! 1. [`publish`] compares the goals with the [`state::Fleet`], and returns commands for the difference.
//! 2. [`leader`] batches the commands into log entries, and every replica applies them to its [`state`].
//! 3. [`planner`] moves `eu-1` to its goal, and holds `us-1` until its wave. The move is a log entry too.
//! 4. [`sync`] sends the spoke of `eu-1` a delta with its new assignment.
//! 5. The spoke reports that the release is healthy. That enters the log, and after the soak the planner moves `us-1`.
//!
//! # Other modules
//!
//! - [`per_cluster`] orders the renderings of a chart with generated values, and publishes them as they finish.
//! - [`prepull`] decides which images a cluster pulls before its move. It reads them through [`bodies`].
//! - [`access`] decides what a caller may see and do.
//! - [`provision`] decides whether a management cluster may enroll another cluster.
//! - [`history`] derives the long-term record of each log entry.
//!
//! [`state`] imports none of the other modules but [`limits`]. The crate uses no async runtime, clock, file, network or
//! randomness. Callers pass in the time.

pub mod access;
pub mod bodies;
pub mod history;
pub mod leader;
pub mod limits;
pub mod per_cluster;
pub mod planner;
pub mod prepull;
pub mod provision;
pub mod publish;
pub mod state;
pub mod sync;
