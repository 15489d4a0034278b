//! The spoke's runtime: joins a hub, keeps a stream to it, and runs the `spoke_core` state machine (the agent) against
//! a cluster.
//!
//! Each spoke has three long-running tasks. The event loop (`runtime`) feeds events to the agent and executes its
//! effects. The reconnect task (`hub`) joins, connects and renews certificates. The [`admin`] socket accepts requests
//! from operators in the cluster. An optional fourth task serves metrics and probes (`monitoring`). All decisions about
//! the cluster are made in `spoke_core`, and reconciliation continues while the hub is unreachable. In a
//! Cluster API management cluster, one more task enrolls other clusters (`provision`).

mod action_log;
pub mod admin;
mod backoff;
mod clock;
mod hub;
mod identity;
pub mod limits;
mod monitoring;
mod provision;
mod runtime;

pub use backoff::Backoff;
pub use hub::addresses::Addresses;
pub use hub::channel::configure_channel;
pub use identity::secret::SecretError;
pub use identity::state_dir::DirError;
pub use provision::Provisioning;
pub use runtime::age_keys::SharedKeys;
pub use runtime::event_loop::RunError;
pub use runtime::variables::VariableSources;
pub use runtime::{Config, Managed, run};
