//! Decides how the spoke of a management cluster enrolls Cluster API clusters.
//!
//! [`object`] reads a `Cluster` object, [`queue`] schedules an attempt for it, and [`plan`] decides the steps of one
//! attempt. It is independent of the [`Agent`](crate::Agent).
//!
//! **Invariants:**
//! - An attempt starts from what the hub and the two clusters report, so it can stop at any point and be repeated.
//! - Nothing is deleted, except a used join token. A spoke that has joined, or that another tool installed, is never
//!   changed.

pub mod object;
pub mod plan;
pub mod queue;
pub mod status;
