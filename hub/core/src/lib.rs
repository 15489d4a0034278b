//! The hub's decisions, as pure functions of values: what Git declares, what every cluster should
//! run, how the fleet moves there, and what people see of it.
//!
//! No tokio, clock, file, network or randomness; time comes in as a value.

pub mod desired;
pub mod leader;
pub mod planner;
pub mod simulate;
pub mod source;
pub mod state;
pub mod status;
pub mod sync;
