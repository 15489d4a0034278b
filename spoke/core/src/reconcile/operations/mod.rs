//! The operations on one object. Each is an async function without I/O, which [`task`] runs.
//!
//! | operation | requests; those in brackets are optional |
//! |---|---|
//! | [`read`] | GET, and for an object of someone else [`adopt`] |
//! | [`adopt`] | (look for other tools), (look for autoscalers), (dry-run) |
//! | [`preflight`] | ([`update`]), dry-run, (dry-run of a recreation) |
//! | [`apply`] | ([`update`]), apply, (dry-run of a recreation, or [`overridden`]) |
//! | [`overridden`] | (discover the kind, GET its CRD) |
//! | [`update`] | GET, (look for autoscalers), (patch `managedFields`) |
//! | [`delete`] | [`read`], ([`owned_shared`]), (list the contents), delete or patch the owner marks |
//!
//! `None` ends an operation early. The object's state then says why, and the bundle's next pass decides what follows.

mod adopt;
pub(super) mod apply;
mod autoscaler;
pub(super) mod delete;
mod handler;
pub(super) mod marks;
mod overridden;
mod owned_shared;
pub(super) mod preflight;
pub(super) mod read;
mod reclaim;
mod remedies;
pub(super) mod shared_crds;
mod task;
pub(super) mod unpause;
mod update;
mod upgrade;
pub(super) mod webhook;

pub(super) use handler::ObjectHandler;
pub(super) use task::{Running, Task};
