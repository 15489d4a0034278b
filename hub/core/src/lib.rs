//! The hub's decision logic, as pure functions.
//!
//! - [`feature`] lists what older replicas and spokes lack.
//! - [`source`] parses a Git tree, and [`desired`] computes each cluster's goal from it.
//! - [`state`] is the replicated state and the log entries that change it. It imports none of the modules below.
//! - [`access`] decides what a caller may see and do.
//! - [`provision`] decides whether a management cluster may enroll another cluster.
//! - [`planner`] decides which clusters receive their goal next.
//! - [`per_cluster`] orders the renderings of a chart with generated values, and publishes them as they finish.
//! - [`leader`] batches commands, reports and plans into log entries.
//! - [`sync`] runs the hub's side of a spoke's stream.
//! - [`status`] derives the views for operators, and [`simulate`] dry-runs a rollout.
//! - [`history`] derives the long-term record of each log entry.
//! - [`image_polling`] decides when to poll registries and to commit their new images.
//! - [`image_updates`] edits marked lines, and recognizes reverted images.
//! - [`live_plan`] decides which unmerged objects may be dry-run.
//! - [`notifications`] decides what to send to webhooks, chat and Git servers.
//!
//! The crate uses no async runtime, clock, file, network or randomness. Callers pass in the time.

pub mod access;
pub mod desired;
pub mod feature;
pub mod history;
pub mod image_polling;
pub mod image_updates;
pub mod leader;
pub mod limits;
pub mod live_plan;
pub mod notifications;
pub mod per_cluster;
pub mod planner;
pub mod prepull;
pub mod provision;
pub mod simulate;
pub mod source;
pub mod state;
pub mod status;
pub mod sync;
