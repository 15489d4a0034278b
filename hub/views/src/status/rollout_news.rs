//! The waits and outcomes that notifications quote, in the words of the other status views.

use hub_core::state::notifications::Phase;
use hub_delivery::facts::{Status, journal};
use hub_releases::facts::{Clusters, Flag, Verdict, places};
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use proto_model::printable::truncate;

use super::application::finding_hold;
use super::bundle_stage::BundleStage;
use super::context::Context;
use super::coverage::Review;
use super::hold::describe_hold;
use super::rollback_progress::RollbackCheck;
use super::rollout_model::Rollout;
use super::rollout_progress::{Availability, Progress, describe_in};
use super::rollout_stop::describe_failures;
use super::rollout_wait::approval_hint;
use super::verdicts::rollback_notes;
use super::words::{attributed_to, count_clusters, with_more};
use super::{hold_words, review};
use crate::limits;

/// One entry of a bundle's journal.
#[derive(Clone, Copy)]
pub(crate) struct News<'c, 'a> {
    pub(crate) cx: &'c Context<'a>,
    pub(crate) stage: BundleStage<'a>,
    pub(crate) record: &'a journal::Rollout,
}

/// How a rollout has ended after its last wave.
pub(crate) enum Outcome {
    Succeeded(String),
    Failed(String),
}

impl<'a> News<'_, 'a> {
    fn rollout(self) -> Option<Rollout<'a>> {
        Rollout::in_stage(self.stage, self.record.release.filter(|_| !self.record.is_rollback())?)
    }

    fn later(self) -> impl Iterator<Item = &'a journal::Rollout> {
        let all = self.stage.record.rollouts_of(self.stage.stage).map(|record| &**record);
        all.filter(move |record| record.number > self.record.number)
    }

    /// What it waits for, if people should hear of that. The text follows "was" for a pause or a hold.
    pub(crate) fn wait(self) -> Option<(Phase, String)> {
        let (rollout, name) = (self.rollout()?, self.stage.name);
        let is_newest = self.later().next().is_none();
        let Some(front) = rollout.front() else {
            let is_guarded = || self.cx.waiting(name).iter().any(|own| own.hold == Hold::Obstacle(Obstacle::Refused));
            return if is_newest && is_guarded() { self.held_deletions() } else { None };
        };
        if let Some(by) = rollout.paused_by().filter(|_| is_newest) {
            return Some((Phase::Paused, format!("paused {}", attributed_to(&by.actor, &by.reason))));
        }
        let waves = self.cx.waves(self.stage, rollout.release.number);
        let holds =
            Vec::from_iter(waves.iter().flat_map(|wave| wave.held.iter().map(|(hold, _)| *hold).chain(wave.hold)));
        if holds.contains(&Hold::Obstacle(Obstacle::Refused))
            && let Some(held) = self.held_deletions()
        {
            return Some(held);
        }
        let is_upstream = |hold: &&Hold| matches!(hold, Hold::Doubt(place) if !self.stage.places().contains(*place));
        if let Some(doubt) = holds.iter().find(is_upstream) {
            let cause = hold_words::describe(self.cx, self.stage, rollout.release.number, front, *doubt).message;
            return Some((Phase::Lapsed, format!("held: {cause}")));
        }
        let wave = rollout.notes.waves.get(front)?.wave;
        self.suspicion(rollout).or_else(|| {
            let is_awaited = matches!(rollout.clearance(front), Some(Hold::Approval | Hold::Stopped));
            let text = || format!("{} {}", rollout.label(front), approval_hint(name, rollout, front));
            is_awaited.then(|| (Phase::AwaitingApproval(wave), text()))
        })
    }

    fn held_deletions(self) -> Option<(Phase, String)> {
        let name = self.stage.name;
        let held = self.cx.held_deletions(name).iter().filter(|held| held.content.is_some()).count() as u64;
        let next = format!("review the deletions, then run `drover rollout approve {name} --deletions`");
        (held > 0)
            .then(|| (Phase::DeletionsBlocked, format!("the deletion guard holds {}; {next}", count_clusters(held))))
    }

    /// Nothing fails or is rolled back then, so without a message nobody would hear of the outage.
    fn suspicion(self, rollout: Rollout<'_>) -> Option<(Phase, String)> {
        let updated = self.stage.app.deployments.runs.get(&rollout.release.version()) & self.stage.places();
        let first = places::cluster_of((updated & &self.cx.suspects(self.stage.app).undecided).min()?);
        let (cluster, hold) = self.cx.cluster_name(first).zip(finding_hold(self.cx, self.stage, first))?;
        Some((Phase::Suspected, format!("put on hold: it is waiting for {cluster}: {}", hold.message)))
    }

    /// What an approver should know. That takes a pass over the clusters, and concerns only the newest release.
    pub(crate) fn with_review_notes(self, text: String) -> String {
        let (fleet, name, bundle) = (self.cx.fleet, self.stage.name, self.stage.bundle);
        if self.later().next().is_some() {
            return text;
        }
        let notes = review::review_notes(fleet, name, bundle).into_iter().map(String::from);
        let untested = Review { fleet, name, bundle, scope: None }.untested(&self.cx.inputs.connectivity.offline);
        notes.chain(untested).fold(text, |text, note| format!("{text}; {note}"))
    }

    pub(crate) fn failures(self) -> Option<String> {
        describe_failures(self.cx.fleet, self.record).map(String::from)
    }

    /// Of a rollout that has passed its waves. `None` while no cluster has the release, as before the first one joins.
    pub(crate) fn outcome(self) -> Option<Outcome> {
        if let Some(cause) = self.failures() {
            return Some(Outcome::Failed(cause));
        }
        if self.is_replaced() {
            let moved = self.record.moved;
            return (moved > 0).then(|| Outcome::Succeeded(format!("{} updated", count_clusters(moved))));
        }
        let Self { cx, stage, .. } = self;
        let availability = Availability::sampled(cx.fleet, cx.replica, &cx.inputs.connectivity);
        let Progress { all, ready, failed, at_goal, .. } = Progress::of(cx.fleet, stage.bundle, &availability);
        if let Some(cause) = describe_in(cx, stage.name, &failed).filter(|_| self.record.moved == 0) {
            return Some(Outcome::Failed(cause.into()));
        }
        let remaining = &all - &ready;
        let connected = (&remaining - &availability.disconnected) | (&remaining & &cx.now.observing);
        let is_starting = !(&connected & at_goal).is_disjoint(&stage.bundle.with_status(Status::Fresh));
        if all.is_empty() {
            return Some(Outcome::Succeeded("no cluster runs the bundle".into()));
        }
        if self.record.moved == 0 && (ready.is_empty() || is_starting) {
            return None;
        }
        let offline = remaining.len() - connected.len();
        let mut parts = vec![format!("{} healthy", count_clusters(ready.len()))];
        parts.extend((offline > 0).then(|| format!("{offline} offline or not joined")));
        parts.extend(self.first_hold(&connected));
        Some(Outcome::Succeeded(parts.join("; ")))
    }

    /// Whether a later rollout or rollback has moved clusters on, or may do so.
    pub(crate) fn is_replaced(self) -> bool {
        self.later().any(|later| !later.is_idle())
    }

    fn first_hold(self, clusters: &Clusters) -> Option<String> {
        let (first, name) = (clusters.min()?, self.stage.name);
        let cause = describe_hold(self.cx, name, first).or_else(|| describe_in(self.cx, name, &[first].into()))?;
        Some(with_more(cause.into(), clusters.len() - 1))
    }

    /// For a rollback, the rollout that it undoes.
    pub(crate) fn undone(self) -> Option<&'a journal::Rollout> {
        let earlier = self.stage.record.rollouts_of(self.stage.stage).filter(|own| own.number < self.record.number);
        let mut withdrawn = earlier.filter(|own| !own.is_rollback()).rev().map(|own| &**own);
        let is_kept = |own: &&journal::Rollout| own.release.is_some() && own.release <= self.record.release;
        let newest = withdrawn.next()?;
        // Newer releases that have arrived are withdrawn too, although no cluster has them.
        let mut all = std::iter::once(newest).chain(withdrawn).take_while(|own| !is_kept(own));
        Some(all.find(|own| own.moved > 0).unwrap_or(newest))
    }

    /// The outcome of a rollback, which follows "the rollout was". `None` while it has restored no cluster.
    pub(crate) fn restoration(self) -> Option<String> {
        let Self { cx, stage, record } = self;
        let rollback = record.rollback.as_ref()?;
        let own = &stage.app.deployments;
        let is_restored = match self.is_replaced() {
            true => record.moved > record.failed.len() as u64 + record.failed_more,
            false => !(own.flags.get(&Flag::Returned) & stage.places()).is_disjoint(own.verdict.get(&Verdict::Passing)),
        };
        if rollback.unrestored > 0 && !is_restored {
            return None;
        }
        let failure = || Some(format!(": {}", describe_failures(cx.fleet, self.undone()?)?));
        let by = rollback.by.as_ref().map(|by| format!(" {}", attributed_to(&by.name, &by.reason)));
        let cause = by.or_else(failure).unwrap_or_default();
        let mut text = format!("rolled back{cause}");
        if rollback.unrestored > 0 {
            let check = RollbackCheck {
                fleet: cx.fleet,
                replica: cx.replica,
                name: stage.name,
                bundle: stage.bundle,
                covered: None,
            };
            let counted = || format!("not rolled back: {}", count_clusters(rollback.unrestored));
            text = format!("partly {text}; {}", check.remaining().sentence().unwrap_or_else(counted));
        }
        if !record.commit.is_empty() && self.undone().is_some_and(|undone| undone.commit != record.commit) {
            text += &format!("; clusters returned to commit {:.8}", record.commit);
        }
        Some(self.with_rollback_notes(text))
    }

    /// Appends the spokes' notes to the outcome of a rollback. A long outcome makes room for them.
    pub(crate) fn with_rollback_notes(self, outcome: String) -> String {
        let notes = rollback_notes(self.cx, self.stage.name);
        if notes.is_empty() {
            return outcome;
        }
        let notes = format!("; note: {}", notes.join("; "));
        let room = limits::NOTIFICATION_TEXT_BYTES_MAX.saturating_sub(notes.len());
        truncate(outcome, room.max(limits::NOTIFICATION_TEXT_BYTES_MAX / 2)) + &notes
    }

    /// Follows "the rollout was".
    pub(crate) fn abortion(self) -> Option<String> {
        let Some(journal::Ending::Aborted(by)) = &self.record.ending else { return None };
        Some(format!("aborted {}", attributed_to(&by.name, &by.reason)))
    }
}
