//! Explains a workload's health by its Pods.
//!
//! A [`Workload`] says which Pods belong to an object. A [`PodScan`] goes through them page by page and keeps the worst
//! [`Finding`], such as `Pod web-6f6, container app: CrashLoopBackOff: exit code 1`.

mod events;
mod evictions;
mod finding;
mod in_place;
mod nodes;
mod restarts;
mod scan;
mod stuck;
mod wording;
mod workload;

pub(crate) use evictions::Evictions;
pub(crate) use finding::{Cause, Finding, Inspector};
pub(crate) use in_place::{InPlaceScan, InPlaceUpdates};
pub(crate) use nodes::UnusableNodes;
pub(crate) use restarts::{RestartScan, Restarts};
pub(crate) use scan::{PodFacts, PodScan};
pub(crate) use stuck::StuckPod;
pub(crate) use wording::exit as describe_exit;
pub use workload::Workload;
pub(crate) use workload::{Controller, Revision};

#[cfg(test)]
pub(crate) mod tests;
