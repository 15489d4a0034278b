//! The reports of failures that the leader has recently proposed, from which a failed cluster gets its stored reason.
//!
//! Another replica forwards a report at once, but shares its copy of all reports only at intervals. A failed hook or apply
//! fails the cluster before that copy arrives.

use std::collections::VecDeque;
use std::sync::Arc;

use proto_model::verdict::Verdict;
use proto_model::{Health, Report, Sync};

use super::changes_fleet;
use crate::limits;
use crate::planner::guard::Facts;
use crate::state::Fleet;

/// Each with its cluster's name, newest first.
#[derive(Debug, Default)]
pub(super) struct FailureReports(VecDeque<(String, Arc<Report>)>);

impl FailureReports {
    pub(super) fn record(&mut self, cluster: String, report: Report) {
        let is_failure = report.health == Health::Degraded
            || report.release.verdict == Some(Verdict::Failing)
            || !matches!(report.sync, Sync::Applied | Sync::Applying);
        if is_failure && !report.problems.is_empty() {
            self.0.push_front((cluster, Arc::new(report)));
            self.0.truncate(limits::OBSERVATIONS_PER_ENTRY_MAX);
        }
    }

    /// The report that explains the status in `fleet`, or else the last one known.
    pub(super) fn explaining(
        &self,
        fleet: &Fleet,
        facts: &dyn Facts,
        cluster: &str,
        bundle: &str,
    ) -> Option<Arc<Report>> {
        let (known, state) = (fleet.clusters().get(cluster)?, fleet.bundles().get(bundle)?);
        let has_stored_status = |report: &&Arc<Report>| {
            !state.reports.is_stale_report(known.number, report.generation)
                && !changes_fleet(fleet, cluster, known.session_id(), report)
        };
        let shared = facts.last_report(cluster, bundle);
        let proposed = self.0.iter().find(|(name, report)| name == cluster && report.bundle == bundle);
        let found = shared.iter().chain(proposed.map(|(_, report)| report)).find(has_stored_status).cloned();
        found.or(shared)
    }
}
