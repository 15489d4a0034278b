//! Decides which images each cluster pulls ahead of its update, and when the leader asks about them.
//!
//! The spoke gets only the images and their placement, not the release, so the assignment and its deadline are untouched.
//! The answers are stored in the bundle, where the rules read them.

mod pulls;
mod scheduler;

pub use pulls::{PullFinder, PullPlan};
pub use scheduler::{Check, PrepullScheduler, Task};
