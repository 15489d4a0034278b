//! The spoke's decision logic: a state machine that takes events and returns effects.
//!
//! The crate does no I/O and uses no async runtime, clock or randomness. Time is passed in as a value. Start with [`agent`].

mod age_keys;
pub mod agent;
mod backend;
pub mod compare;
mod confirmation;
mod context;
pub mod dry_run;
mod effect;
pub mod facts;
mod hosts;
pub mod ledger;
pub(crate) mod ledger_store;
mod lifecycle;
pub mod limits;
pub mod logs;
mod now;
pub mod object;
mod observer;
pub mod port;
pub mod prepull;
pub mod provision;
mod reconcile;
pub mod retry;
mod retry_state;
pub mod session;
pub mod status;
mod suspension;
mod trace;
pub mod tree;

pub use age_keys::AgeKeys;
pub use agent::{Agent, Effect, Event, Now};
