//! The shell of a spoke: joins a hub, keeps a stream to it, and drives the state machine of
//! `spoke_core` over a cluster.
//!
//! Two tasks for each spoke. The *link* ([`link`]) joins, connects, renews and reconnects, and
//! hands what the hub says to the *loop* ([`run`]), which steps the machine and carries out its
//! effects. Neither decides anything about the cluster; what the loop holds without a hub goes on.
//! Beside them, the *door* ([`door`]) hands on what people at the cluster ask.

mod hub;
mod identity;
mod runtime;
pub mod admin;
mod action_log;
pub mod health;

pub use identity::state_dir::DirError;
pub use runtime::event_loop::{Config, RunError, run};
