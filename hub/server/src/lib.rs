//! The hub's process: it reads Git, brings what is wanted into the log, and serves spokes and
//! operators. Every decision lies in `hub_core`; here are the loops around it.

pub mod api;
mod app;
pub mod args;
pub mod backup;
mod fetch_limiter;
pub mod identity;
pub mod leader;
pub mod metrics;
pub mod rate_limit;
mod rendering;
pub mod replicas;
pub mod sources;
pub mod spokes;
pub mod status;
pub mod storage;
pub mod tls;

pub use app::{Hub, Running, start, start_with};
