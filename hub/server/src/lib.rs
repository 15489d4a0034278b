//! The hub process: reads Git, commits the desired state to the replicated log, and serves spokes and operators.
//!
//! All decisions are made in `hub_core`; this crate contains the I/O and the tasks around it. Every replica serves
//! spokes and operators, but only the leader reads sources and proposes log entries.
//!
//! Each component imports only those listed after it: `app`, `api`, `backup`, `bootstrap`, `spokes`, `sources`,
//! `rendering`, `notifications`, `leader`, `traces`, `replicas`, `status`, `tls`, `identity`, `storage`. The other
//! modules are small helpers.

mod api;
mod app;
pub mod args;
pub mod backup;
pub mod bootstrap;
mod cgroup;
mod fetch_limiter;
pub mod identity;
mod leader;
pub mod limits;
pub mod metrics;
mod notifications;
mod rate_limit;
mod rendering;
pub mod replicas;
mod runtime;
mod sources;
mod spokes;
mod status;
pub mod storage;
pub mod tls;
mod traces;
mod when_woken;

pub use api::web::WebServer;
pub use app::{Running, start, start_with};

/// Name of the source given with `--source`.
const ROOT_SOURCE: &str = "main";
