//! The reports of failures that the leader has recently proposed, from which a failed cluster gets its stored reason.
//!
//! Another replica forwards a report at once, but shares its copy of all reports only at intervals. A failed hook or apply
//! fails the cluster before that copy arrives.

use std::collections::VecDeque;
use std::sync::Arc;

use hub_delivery::Circumstances;
use hub_delivery::facts::Status;
use proto_model::failure::Failure;
use proto_model::verdict::Verdict;
use proto_model::{Health, Report, Sync};

use super::{Facts, changes_fleet};
use crate::limits;
use crate::state::{ClusterId, Fleet};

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
            self.0.truncate(limits::REPORTS_PER_ENTRY_MAX);
        }
    }

    /// Why the bundle fails in the cluster. It goes into the log because reports are not replicated.
    pub(super) fn cause(
        &self,
        fleet: &Fleet,
        facts: &dyn Facts,
        now: &Circumstances,
        bundle: &str,
        cluster: ClusterId,
    ) -> Option<Failure> {
        let (name, known) = fleet.by_number(cluster)?;
        let mut all = fleet.delivery().named(bundle)?.entries.iter();
        let (bundle, entries) = all.find(|(_, entries)| entries.generations.contains_key(&cluster))?;
        // A site reports its revert as it reconnects, which is before the next sample of connections.
        if !now.connected.contains(cluster) && !entries.has(cluster, Status::CutOff) {
            return Some(Failure::Offline);
        }
        let shared = facts.last_report(name, bundle);
        let proposed = self.0.iter().find(|(own, report)| own == name && report.bundle == *bundle);
        let reports = proposed.map(|(_, report)| report).into_iter().chain(&shared);
        let mut current = reports.filter(|report| entries.generations.get(&cluster) <= Some(&report.generation));
        let report = current
            .clone()
            .find(|report| !changes_fleet(fleet, name, known.session_id(), report))
            .or(current.next_back());
        let (mut sync, mut health) = (Sync::Pending, Health::Unknown);
        for (status, _) in entries.status.iter().filter(|(_, all)| all.contains(cluster)) {
            match status {
                Status::Sync(own) => sync = *own,
                Status::Health(own) => health = *own,
                _ => {}
            }
        }
        let problem = report.and_then(|report| report.problems.first()).map(|first| Box::new(first.into()));
        Some(Failure::Reported { sync, health, problem })
    }
}
