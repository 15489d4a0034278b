//! Replicated state and the leader: from each cluster's goal to the delta that its spoke receives.
//!
//! This is the second of the hub's three I/O-free crates. `hub-desired` computes the goals, and `hub-views` reports on
//! their progress.
//!
//! # The path of a commit
//!
//! A commit gives the bundle `web` a new goal in the clusters `eu-1`, which is the canary, and `us-1`.
//!
//! 1. [`publish`] hands the goals to the [`leader`].
//! 2. The leader makes its [`decisions`] on a copy of the [`state`]: `hub-delivery` makes a release, and moves `eu-1`.
//! 3. It logs the rows that have changed, and every replica stores them.
//! 4. [`sync`] sends the spoke of `eu-1` a delta with its new entry.
//! 5. The spoke reports that the release works. After the soak, the leader moves `us-1`.
//!
//! # Other modules
//!
//! - [`inputs`] has what a decision needs and the log does not store: connections, windows and the time.
//! - [`per_cluster`] orders the renderings of a chart with generated values.
//! - [`prepull`] decides which images a cluster pulls before its move. It reads them through [`bodies`].
//! - [`access`] decides what a caller may see and do.
//! - [`provision`] decides whether a management cluster may enroll another cluster.
//! - [`history`] derives the long-term record of each log entry.
//!
//! [`state`] imports none of the other modules but [`limits`]. The crate uses no async runtime, clock, file, network or
//! randomness. Callers pass in the time.

pub mod access;
pub mod bodies;
pub mod decisions;
pub mod history;
pub mod inputs;
pub mod leader;
pub mod limits;
pub mod per_cluster;
pub mod prepull;
pub mod provision;
pub mod publish;
pub mod state;
pub mod sync;
