//! An in-memory Kubernetes cluster, used for first runs without a real cluster, for simulations and for scale tests.
//!
//! [`State`] is synchronous and deterministic: time is passed in, and the same calls give the same results. [`Memory`]
//! wraps it as a [`spoke_core::port::Cluster`] and persists it in a directory. One conformance suite (`tests/cluster`)
//! runs against both this crate and a real API server; where they differ, the real server is right.

mod access;
mod apply;
mod contents;
mod controllers;
mod crd;
mod defaults;
mod fault;
mod fields;
mod journal;
mod kinds;
mod logs;
mod managed_fields;
mod memory;
mod merge;
mod patch;
mod recorder;
mod resolve;
mod schema;
mod state;
mod status;
mod store;
mod validate;
mod watch;

pub use fault::{Fault, Verb};
pub use journal::JournalError;
pub use memory::Memory;
pub use state::{Change, Script, Settings, State};
pub use watch::Subscriber;
