//! Finds the events of a bundle that updates all clusters at once. It has no rollout, so its goal is compared instead.

use std::collections::BTreeSet;

use hub_core::state::notifications::{Phase, ReportedGoal, ReportedRollout};
use hub_core::state::{Bundle, Fleet};
use hub_desired::source::catalog::spec::EventType;
use proto_model::Digest;

use super::BundleEvents;
use crate::status::rollout_cause::{Outcome, current_outcome, wait_cause};

/// The digest of the distinct content for the clusters with a number below `end`.
fn content(fleet: &Fleet, bundle: &Bundle, end: u32) -> Digest {
    let mut numbers: Vec<_> =
        bundle.goal().iter().take_while(|(cluster, _)| **cluster < end).map(|(_, pair)| *pair).collect();
    numbers.dedup();
    let pairs: BTreeSet<_> = numbers.into_iter().filter_map(|number| fleet.pairs().pair(number)).collect();
    Digest::of_parts(pairs.iter().flat_map(|pair| [&pair.variant.0[..], &pair.variables.0[..]]))
}

impl BundleEvents<'_> {
    /// Adds the events since `last`, and returns what has then been reported.
    pub(super) fn advance_at_once(
        &mut self,
        bundle: &Bundle,
        last: Option<&ReportedRollout>,
    ) -> Option<ReportedRollout> {
        let fleet = self.scan.fleet;
        let head = fleet.sources().get(self.source)?.head.as_ref()?;
        let end = bundle.goal().last_key().map_or(0, |cluster| cluster + 1);
        let (source, clusters) = (fleet.notifications().sources.get(self.source), bundle.goal().len() as u64);
        // The digest takes a pass over the clusters, and only a publish or a cluster's removal changes it.
        let is_seen = source.is_some_and(|one| one.commit == head.commit && one.at_unix_millis == head.at_unix_millis);
        let known = last.and_then(|last| last.goal.clone()).filter(|goal| is_seen && goal.clusters == clusters);
        let goal = known.unwrap_or_else(|| ReportedGoal { content: content(fleet, bundle, end), end, clusters });
        let starts = match last.map(|last| last.goal.as_ref()) {
            Some(Some(before)) if *before == goal => false,
            // Without a commit, only other content for the same clusters is a deployment.
            Some(Some(before)) if source.is_some_and(|source| source.commit == head.commit) => {
                before.clusters == 0
                    || (goal.clusters >= before.clusters && before.content != content(fleet, bundle, before.end))
            }
            Some(_) => true,
            None if bundle.goal().is_empty() => false,
            None => {
                source.is_some() || bundle.past.releases().back().is_some_and(|one| self.is_recent(one.at_unix_millis))
            }
        };
        let fresh = ReportedRollout { commit: head.commit.clone(), ..ReportedRollout::default() };
        let mut next = match last {
            Some(last) if !starts => last.clone(),
            None if !starts && !bundle.deletions.held().is_empty() => {
                ReportedRollout { phase: Phase::DeletionsBlocked, ..fresh }
            }
            _ => ReportedRollout { is_open: starts, ..fresh },
        };
        next.goal = Some(goal);
        if starts {
            self.push(EventType::Started, 0, &next.commit, "");
        }
        let outcome = || next.is_open.then(|| current_outcome(fleet, self.scan.replica, self.name, bundle)).flatten();
        let (phase, event) = match wait_cause(self.scan.fleet, self.scan.replica, self.name, bundle).ok_or_else(outcome)
        {
            Ok(cause) => (Phase::DeletionsBlocked, Some((EventType::DeletionsBlocked, cause))),
            Err(Some(Outcome::Succeeded(text))) => (Phase::Done, Some((EventType::Succeeded, text))),
            // It stays open, because the clusters can still recover.
            Err(Some(Outcome::Failed(cause))) => (Phase::Failed, Some((EventType::Failed, cause))),
            Err(None) if next.phase == Phase::Failed => (Phase::Failed, None),
            Err(None) => (if next.is_open { Phase::Running } else { Phase::Done }, None),
        };
        if let Some((event, text)) = event.filter(|_| starts || phase != next.phase) {
            self.push(event, 0, &next.commit, &text);
        }
        Some(ReportedRollout { phase, is_open: next.is_open && phase != Phase::Done, ..next })
    }
}
