//! Finds the rollout events that have not been reported.

mod at_once;

use hub_core::state::notifications::{Change, Phase, ReportedRollout, Subject};
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, RolloutRecord};
use hub_desired::source::catalog::spec::EventType;

use super::{Scan, queue};
use crate::status::application::{describe_suspicion, is_suspected, without_other_sources};
use crate::status::coverage::Review;
use crate::status::rollout_cause::{
    Outcome, current_outcome, recorded_outcome, rollback_outcome, stop_cause, wait_cause, with_rollback_notes,
};

/// Rollouts of one bundle that one scan reports. It keeps their messages within one log entry.
const ROLLOUTS_PER_SCAN_MAX: usize = 4;
/// The age up to which a source's first Notification gets the start of a rollout.
const RECENT_MILLIS: u64 = 60_000;

/// One group of changes for each bundle.
pub(super) fn changes<'a>(scan: &'a Scan<'a>) -> impl Iterator<Item = Vec<Change>> {
    let Scan { fleet, subscriptions, .. } = *scan;
    let reported = &fleet.notifications().bundles;
    let gone = reported.keys().filter(|name| !fleet.bundles().contains_key(*name));
    fleet.bundles().keys().chain(gone).filter_map(move |name| {
        let (source, _) = name.split_once('/')?;
        let last = reported.get(name);
        // After a recovery, a bundle's state is stale until its source is published again.
        if subscriptions.is_unread(source) || fleet.sources().get(source).is_some_and(|one| !fleet.is_published(one)) {
            return None;
        }
        if !subscriptions.has_events(source) {
            return last.map(|_| vec![Change::Bundle(name.clone(), None)]);
        }
        let mut events = BundleEvents { scan, source, name, changes: Vec::new() };
        let next = match fleet.bundles().get(name) {
            Some(bundle) if bundle.rollout.is_none() => Some(events.advance_at_once(bundle, last)?),
            Some(bundle) => Some(events.advance(bundle, last)?),
            None => {
                if let Some(last) = last.filter(|last| last.is_open) {
                    events.push(EventType::Succeeded, last.number, &last.commit, "the bundle was removed");
                }
                None
            }
        };
        if next.as_ref() != last {
            events.changes.push(Change::Bundle(name.clone(), next));
        }
        Some(events.changes)
    })
}

/// The phase of a rollout that has been replaced.
fn recorded_phase(state: &State) -> Phase {
    match state {
        State::Running | State::Paused(_) => Phase::Running,
        State::Failed(_) => Phase::Failed,
        State::Aborted(_) => Phase::Aborted,
        State::Done => Phase::Done,
    }
}

/// The bundle's current rollout; `None` if it updates all clusters at once.
pub(super) fn current(fleet: &Fleet, bundle: &Bundle) -> Option<ReportedRollout> {
    let rollout = bundle.rollout.as_deref()?;
    let phase = match (&rollout.state, &rollout.current) {
        (State::Paused(_), _) => Phase::Paused,
        (State::Running | State::Done, _) if !bundle.deletions.held().is_empty() => Phase::DeletionsBlocked,
        (State::Running, _) if rollout.lapsed_gate().is_some() || fleet.delivery().awaited_proof(bundle).is_some() => {
            Phase::Lapsed
        }
        _ if is_suspected(fleet, bundle) => Phase::Suspected,
        (State::Running, Some(group)) if rollout.is_awaiting_approval() => Phase::AwaitingApproval(group.wave),
        (state, _) => recorded_phase(state),
    };
    let (number, commit, is_rollback) = (rollout.number, rollout.commit.clone(), rollout.is_rollback);
    Some(ReportedRollout { number, commit, is_rollback, phase, is_open: false, goal: None })
}

/// Whether the current rollout gives other content to a cluster that has the bundle already.
fn changes_content(bundle: &Bundle) -> bool {
    let updated = bundle.rollout.iter().flat_map(|rollout| &rollout.previous_pairs);
    let updated = updated.filter_map(|(cluster, pair)| Some((cluster, pair.as_ref()?)));
    updated
        .chain(bundle.proofs.proven())
        .any(|(cluster, pair)| bundle.goal().get(cluster).is_some_and(|goal| goal != pair))
}

struct BundleEvents<'a> {
    scan: &'a Scan<'a>,
    source: &'a str,
    name: &'a str,
    changes: Vec<Change>,
}

impl BundleEvents<'_> {
    fn push(&mut self, event: EventType, number: u64, commit: &str, text: &str) {
        let selecting = self.scan.subscriptions.selecting(self.source, event);
        let receivers = selecting.filter(|spec| spec.selects_bundle(self.name)).map(|spec| spec.receiver.clone());
        let subject = Subject::Rollout { event, bundle: self.name.into(), number };
        self.changes.extend(queue(self.source, commit, subject, text, receivers.collect()));
    }

    /// Adds the events since `last`, and returns what has then been reported.
    fn advance(&mut self, bundle: &Bundle, last: Option<&ReportedRollout>) -> Option<ReportedRollout> {
        let now = current(self.scan.fleet, bundle)?;
        // A bundle that was removed and declared again counts its rollouts from 1.
        let last = last.filter(|last| last.number <= now.number);
        let mut reported = match last {
            Some(last) if *last == (ReportedRollout { is_open: last.is_open, ..now.clone() }) => {
                return Some(last.clone());
            }
            Some(last) => last.clone(),
            None if self.scan.fleet.notifications().sources.contains_key(self.source) => ReportedRollout::default(),
            None if self.is_from_last_publish(bundle) => {
                ReportedRollout { number: now.number.saturating_sub(1), ..ReportedRollout::default() }
            }
            // The source has its first Notification. Earlier events are not news.
            None => {
                let is_open = !now.is_rollback && !matches!(now.phase, Phase::Done | Phase::Aborted);
                return Some(ReportedRollout { is_open, ..now });
            }
        };
        let first = reported.number + u64::from(last.is_none());
        let records = self.scan.fleet.rollout_records(bundle);
        // Numbers also start again after a period without waves.
        let restart = records.windows(2).rposition(|pair| matches!(pair, [a, b] if a.number >= b.number));
        let skipped = restart.map_or(0, |at| at + 1).max(records.len().saturating_sub(ROLLOUTS_PER_SCAN_MAX));
        for (at, record) in records.iter().enumerate().skip(skipped) {
            let is_current = at + 1 == records.len();
            if record.number >= first {
                let phase = if is_current { now.phase } else { recorded_phase(&record.state) };
                reported = self.step(&reported, records.get(..=at)?, phase, is_current.then_some(bundle))?;
            }
        }
        Some(reported)
    }

    /// Whether the publish that declared the Notification also started the rollout.
    fn is_from_last_publish(&self, bundle: &Bundle) -> bool {
        bundle.rollout.as_deref().is_some_and(|rollout| match rollout.entered.first() {
            Some((_, began)) => self.is_recent(*began),
            None => rollout.state == State::Running,
        })
    }

    /// Whether a time is no earlier than the source's last publish. That can be long ago, if another source declared the
    /// Notification, so the time must also be close to now.
    fn is_recent(&self, unix_millis: u64) -> bool {
        let head = self.scan.fleet.sources().get(self.source).and_then(|source| source.head.as_ref());
        let earliest = self.scan.now_unix_millis.saturating_sub(RECENT_MILLIS);
        head.is_some_and(|head| unix_millis >= head.at_unix_millis.max(earliest))
    }

    /// Adds the events of the last of `records`. `bundle` is set if that is the current rollout.
    fn step(
        &mut self,
        last: &ReportedRollout,
        records: &[RolloutRecord],
        phase: Phase,
        bundle: Option<&Bundle>,
    ) -> Option<ReportedRollout> {
        let (fleet, at) = (self.scan.fleet, records.len().checked_sub(1)?);
        let record @ RolloutRecord { number, commit, is_rollback, .. } = records.last()?;
        let mut next = ReportedRollout {
            number: *number,
            commit: commit.clone(),
            is_rollback: *is_rollback,
            phase,
            goal: None,
            ..*last
        };
        let is_retried = last.phase == Phase::Aborted && phase != Phase::Aborted;
        let is_new = *number != last.number || *commit != last.commit || is_retried;
        let is_refused = record.state.is_refused();
        let starts = is_new && !is_rollback && !is_refused && self.is_deployment(last, commit, bundle);
        if starts {
            self.push(EventType::Started, *number, commit, "");
            next.is_open = true;
        }
        let has_ended = phase == Phase::Done && (*number != last.number || last.phase != Phase::Done);
        if *is_rollback && has_ended && !self.rolled_back(records, bundle) && record.failed.is_empty() {
            // All its clusters are offline or suspended. The event follows when the first one is restored.
            return Some(ReportedRollout { phase: Phase::Running, is_open: false, ..next });
        }
        next.is_open &= !is_rollback && phase != Phase::Aborted;
        let was_stopped = last.is_rollback || matches!(last.phase, Phase::Failed | Phase::Aborted);
        let wait = || bundle.and_then(|bundle| wait_cause(self.scan.fleet, self.scan.replica, self.name, bundle));
        let event = match phase {
            Phase::Done if next.is_open || is_new || last.phase != Phase::Done => {
                self.finish(record, bundle, &mut next);
                None
            }
            _ if phase == last.phase && !starts => None,
            Phase::Running | Phase::Done => None,
            // After a failure, Git still asks for the same content, and the hub refuses it.
            Phase::Aborted if is_refused && was_stopped => None,
            Phase::Aborted => stop_cause(fleet, self.name, records, at).map(|cause| (EventType::Aborted, cause)),
            Phase::Failed => {
                let wave = record.waves.last().map(|wave| format!("; stopped at {}", wave.title)).unwrap_or_default();
                stop_cause(fleet, self.name, records, at).map(|cause| (EventType::Failed, cause + &wave))
            }
            Phase::AwaitingApproval(_) => wait().map(|cause| {
                let offline = self.scan.replica.planner_inputs().connectivity.offline;
                let untested =
                    bundle.and_then(|bundle| Review { fleet, name: self.name, bundle, scope: None }.untested(&offline));
                (EventType::AwaitingApproval, untested.iter().fold(cause, |cause, note| format!("{cause}; {note}")))
            }),
            Phase::DeletionsBlocked => wait().map(|cause| (EventType::DeletionsBlocked, cause)),
            Phase::Lapsed => wait().map(|cause| (EventType::Paused, format!("held: {cause}"))),
            Phase::Paused => wait().map(|cause| (EventType::Paused, cause)),
            Phase::Suspected => {
                bundle.and_then(|bundle| self.suspicion(bundle)).map(|cause| (EventType::Paused, cause))
            }
        };
        if let Some((event, cause)) = event {
            self.push(event, *number, commit, &cause);
        }
        Some(next)
    }

    /// Nothing fails or is rolled back then, so without this message nobody would hear of the outage.
    fn suspicion(&self, bundle: &Bundle) -> Option<String> {
        let text = format!("put on hold: it {}", describe_suspicion(self.scan.fleet, self.name, bundle)?);
        Some(if self.scan.subscriptions.is_root(self.source) {
            text
        } else {
            without_other_sources(self.name, bundle, text)
        })
    }

    /// Whether a new rollout deploys a change. Each cluster that joins starts a rollout too, which is no event.
    fn is_deployment(&self, last: &ReportedRollout, commit: &str, bundle: Option<&Bundle>) -> bool {
        let source = self.scan.fleet.notifications().sources.get(self.source);
        let is_new_commit = commit != last.commit && source.is_none_or(|source| source.commit != commit);
        let is_reported = last.is_open && commit == last.commit;
        !is_reported && (last.number == 0 || is_new_commit || bundle.is_some_and(changes_content))
    }

    /// The last of `records` is a rollback whose waves have ended. Returns whether it has restored anything. The event
    /// names the rollout that it undoes.
    fn rolled_back(&mut self, records: &[RolloutRecord], bundle: Option<&Bundle>) -> bool {
        let outcome = rollback_outcome(self.scan.fleet, self.scan.replica, (self.name, bundle), records);
        let Some((mut text, rollback)) = outcome.zip(records.last()) else { return false };
        let undone = records.iter().rfind(|record| !record.is_rollback).unwrap_or(rollback);
        if !rollback.commit.is_empty() && rollback.commit != undone.commit {
            text += &format!("; clusters returned to commit {:.8}", rollback.commit);
        }
        let text = with_rollback_notes(self.scan.fleet, self.scan.replica, self.name, text);
        self.push(EventType::RolledBack, undone.number, &undone.commit, &text);
        true
    }

    /// Reports the outcome of a rollout whose waves have ended, or leaves it running until it has one.
    fn finish(&mut self, record: &RolloutRecord, bundle: Option<&Bundle>, next: &mut ReportedRollout) {
        let outcome = match bundle.filter(|_| next.is_open) {
            Some(bundle) => current_outcome(self.scan.fleet, self.scan.replica, self.name, bundle),
            None => (record.moved > 0).then(|| recorded_outcome(record)),
        };
        match outcome {
            Some(Outcome::Failed(cause)) if record.is_rollback => {
                let text = with_rollback_notes(self.scan.fleet, self.scan.replica, self.name, cause);
                self.push(EventType::Failed, record.number, &record.commit, &text);
            }
            Some(Outcome::Failed(cause)) => self.push(EventType::Failed, record.number, &record.commit, &cause),
            Some(Outcome::Succeeded(text)) if next.is_open => {
                self.push(EventType::Succeeded, record.number, &record.commit, &text);
            }
            None if next.is_open => {
                next.phase = Phase::Running;
                return;
            }
            _ => {}
        }
        next.is_open = false;
    }
}
