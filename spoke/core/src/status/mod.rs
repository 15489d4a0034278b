//! Status output: reports to the hub, Kubernetes Events, the status ConfigMap and the local admin API.
//!
//! Reconciliation never blocks on writing Events or the ConfigMap.

pub mod local;
pub(crate) mod overview;
pub(crate) mod publisher;
pub(crate) mod recorder;
pub mod report;
pub mod statistics;
pub(crate) mod trial;

use proto_model::{Digest, Health, ProblemReason, Report, Sync};

use crate::limits;

/// The fields of a report that define a bundle's state, as opposed to details such as counts and messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportState {
    content: (u64, Option<Digest>, Digest),
    sync: Sync,
    health: Health,
    is_drifted: bool,
    /// The report's digest does not cover it. As part of the state, it changes the report's time and with that the digest.
    has_crashing_update: bool,
    is_passing: bool,
}

impl ReportState {
    pub(crate) fn of(report: &Report) -> Self {
        Self {
            content: (report.generation, report.variant, report.variables),
            sync: report.sync,
            health: report.health,
            is_drifted: report.drifted,
            has_crashing_update: report.has_crashing_update(),
            is_passing: report.is_passing(),
        }
    }

    pub(crate) fn without_verdict(self) -> Self {
        Self { is_passing: false, ..self }
    }

    /// How long `next` must wait after a report in this state was sent.
    ///
    /// Counts and messages can change with every object and every Pod. Becoming Healthy or passing, or ceasing to be, never waits.
    pub(crate) fn delay_millis(self, next: &Report) -> u64 {
        let state = Self::of(next);
        let first = next.problems.first();
        // `drover wait` and the rollout act on these at once, and they do not recur.
        let is_conclusive = |reason| matches!(reason, ProblemReason::JobFailed | ProblemReason::ProgressDeadline);
        let is_hold = |reason| {
            use ProblemReason::{
                Dependency, NotOwned, OwnedByBundle, ReconcileDisabled, SuspendedAtHub, SuspendedLocally,
            };
            matches!(
                reason,
                Dependency | NotOwned | OwnedByBundle | ReconcileDisabled | SuspendedAtHub | SuspendedLocally
            )
        };
        let has_cause =
            first.and_then(|problem| problem.reason).is_some_and(|reason| !is_conclusive(reason) && !is_hold(reason));
        let counts_pods =
            first.and_then(|problem| problem.object.as_ref()).is_some_and(|object| object.kind.group == "apps");
        let stays_unhealthy = self.health != Health::Healthy && state.health != Health::Healthy;
        let only_health_differs =
            self == Self { health: self.health, has_crashing_update: self.has_crashing_update, ..state };
        let only_counts_differ = counts_pods && self == state && state.sync == Sync::Applied;
        if stays_unhealthy && (has_cause && only_health_differs || only_counts_differ) {
            limits::UNHEALTHY_REPORT_MILLIS_MIN
        } else if self == state {
            limits::REPORT_MILLIS_MIN
        } else {
            0
        }
    }
}
