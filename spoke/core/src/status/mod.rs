//! Status output: reports to the hub, Kubernetes Events, the status ConfigMap and the local admin API.
//!
//! Reconciliation never blocks on writing Events or the ConfigMap.

pub mod local;
pub(crate) mod overview;
pub(crate) mod publisher;
pub(crate) mod recorder;
pub mod report;
pub mod statistics;

use proto_model::{Digest, Health, Report, Sync};

/// The fields of a report that define a bundle's state, as opposed to details such as counts and messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportState(u64, Option<Digest>, Digest, Sync, Health, bool);

impl ReportState {
    pub(crate) fn of(report: &Report) -> Self {
        Self(report.generation, report.variant, report.variables, report.sync, report.health, report.drifted)
    }
}
