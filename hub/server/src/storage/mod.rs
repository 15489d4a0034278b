//! A replica's durable state: the data directory, the state machine behind the log, the body store and the history.
//!
//! A body is an immutable blob (an object, variant, catalog or variable table) that the log references by digest.

mod body_cache;
pub mod commit_notes;
pub mod data_dir;
pub mod defects;
pub(crate) mod gc;
pub(crate) mod history;
mod state;
pub mod state_machine;

pub(crate) use body_cache::{BodyCache, EncodedPart, stored_kind};
pub(crate) use data_dir::DataDir;
pub(crate) use defects::{Defects, RenderNote};
pub(crate) use state::State;
pub use state::StateError;
pub(crate) use state_machine::{Applied, FleetMachine, FleetState, LogReader, Outcome, Raft};
