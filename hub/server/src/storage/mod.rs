//! A replica's durable state: the data directory, the state machine behind the log, and the body store.
//!
//! A body is an immutable blob (an object, variant, catalog or variable table) that the log references by digest.

pub(crate) mod body_cache;
pub mod data_dir;
pub mod defects;
pub(crate) mod gc;
pub mod state_machine;
