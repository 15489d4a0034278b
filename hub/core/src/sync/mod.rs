//! The hub's side of one spoke's stream: admission, deltas, and resynchronization after a restore.

pub mod admission;
pub mod blocker;
pub mod field_requests;
pub mod links;
mod notices;
pub mod progress;
pub mod rebalance;
pub mod resync;
pub mod session;
pub mod strays;
mod target;
pub mod transit;
