//! Implements [`spoke_core::port::Cluster`] for a real Kubernetes API server.
//!
//! This crate builds its own requests and parses the responses, so that every error maps to the right
//! [`spoke_core::port::Reason`] (`failure`) and no message contains object values (`redact`). Only watches use kube's
//! watcher.
//!
//! **Invariant:** apart from watches, failed requests are not retried here. `spoke_core` schedules all retries, so that
//! a waiting request never holds a slot that others need.

mod api;
mod apply;
mod client;
mod cluster;
mod connect;
mod contents;
mod credential_plugin;
mod credentials;
mod deleted_jobs;
mod discovery;
mod facts;
mod failure;
mod identity;
mod key_secret;
mod kubeconfig;
mod lease;
mod ledger;
mod ledger_spill;
pub mod limits;
mod logs;
mod object_watch;
mod objects;
mod provision;
mod recorder;
mod redact;
mod secrets;
mod service_account;
mod startup;
mod volume;
mod watch;

pub use cluster::{Access, ConnectError, KubeCluster};
pub use identity::{IdentitySecret, StoredFiles};
pub use key_secret::KeySecret;
pub use provision::{ClusterEvent, ManagementCluster, WorkloadCluster};
