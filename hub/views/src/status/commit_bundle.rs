//! Decides how far one bundle is with a commit, and whether the commit failed in it.

use hub_core::planner::WaveProgress;
use hub_core::state::backfill::GoalId;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, CommitOutcome, FailedCluster, Fleet, RolloutRecord};
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::cluster_view::describe_hold;
use super::commit_position::Position;
use super::commit_reverts;
use super::failing::{Failing, FailingClusters, fleet_time};
use super::message::Message;
use super::replica::{ConnectionState, StatusSource};
use super::rollback_progress::stop_with_clusters;
use super::rollout_progress::{
    Availability, Progress, assigned_to, describe_clusters, describe_coming_soak, describe_soak,
};
use super::rollout_stop::{active_rollout, deciding_record, describe_failure, recorded_stop, wants_rejected_content};
use super::rollout_summary::operator_wait;
use super::stages::unpromoted;
use super::words::with_more;

impl Position<'_> {
    /// Whether a later commit changed the bundle.
    fn is_replaced_in(&self, bundle: &Bundle) -> bool {
        let queued = bundle.goals.queued().iter().map(|queued| &queued.commit);
        let rollout = bundle.rollout.iter().filter(|rollout| !rollout.is_rollback).map(|rollout| &rollout.commit);
        let release = bundle.past.releases().back().map(|release| &release.commit);
        queued.chain(rollout).chain(release).any(|commit| self.is_before(commit))
    }

    /// Whether the commit changed the bundle, and no rollout has delivered that change.
    fn is_only_queued_in(&self, bundle: &Bundle) -> bool {
        bundle.goals.queued().as_ref().is_some_and(|queued| self.is_included_in(&queued.commit))
            && !bundle.past.rollouts().iter().any(|record| self.is_included_in(&record.commit))
    }

    /// Those of `clusters` that the commit changed, and for which Git has returned to the older content that they run.
    fn reverted_in(&self, bundle: &Bundle, clusters: &RoaringBitmap) -> RoaringBitmap {
        let is_own = |commit: &String| self.is_included_in(commit) && !self.is_before(commit);
        let changed = bundle.past.behind_since().clusters_where(is_own) & clusters;
        let unreached = changed - bundle.assignments.commits().clusters_where(|commit| self.is_included_in(commit));
        let is_reverted = |cluster: &u32| {
            let is_kept = [bundle.goals.latest_goal(), bundle.goal()]
                .iter()
                .all(|goal| goal.get(cluster) == bundle.assigned().get(cluster));
            is_kept && self.at + 1 < self.source.heads.len()
        };
        unreached.iter().filter(is_reverted).collect()
    }

    /// The clusters that have never had the commit's change, which Git has reverted, whatever they have had since.
    fn passed_over_in(&self, bundle: &Bundle) -> RoaringBitmap {
        if bundle.past.changes().reapplied_by(self.head()).is_some() {
            return RoaringBitmap::new();
        }
        self.missed_before_revert_in(bundle)
    }

    /// The clusters that did not have the commit's change yet when Git reverted it.
    fn missed_before_revert_in(&self, bundle: &Bundle) -> RoaringBitmap {
        let own = bundle
            .past
            .reverted_changes()
            .iter()
            .filter(|change| self.is_included_in(&change.commit) && !self.is_before(&change.commit));
        own.fold(RoaringBitmap::new(), |all, change| all | &change.clusters.0)
    }

    /// Clusters that are assigned content of this commit or a later one, other than the newest.
    fn assigned_meanwhile(&self, fleet: &Fleet, bundle: &Bundle) -> RoaringBitmap {
        let mut assigned = RoaringBitmap::new();
        let rollout = bundle.rollout.as_deref();
        if rollout.is_some_and(|rollout| !rollout.is_rollback && self.is_included_in(&rollout.commit)) {
            assigned |= assigned_to(bundle, bundle.goal());
        }
        let records = fleet.rollout_records(bundle);
        // A revert has no rollout if a rollback has already restored its content.
        if records.iter().all(|record| record.commit != self.head())
            && let Some(own) = bundle.past.revisions().iter().rfind(|revision| revision.commit == self.head())
        {
            let pairs = fleet.delivery().retained_pairs(bundle, GoalId::Revision(own.id));
            let has_pair = |(cluster, pair): &(u32, _)| fleet.assigned(bundle, *cluster) == Some(*pair);
            assigned.extend(pairs.into_iter().filter(has_pair).map(|(cluster, _)| cluster));
        }
        let last_done = records.into_iter().rfind(|record| record.state == State::Done);
        if let Some(done) = last_done.filter(|record| self.is_included_in(&record.commit)) {
            let proven = assigned_to(bundle, bundle.proofs.proven());
            // A rollback leaves the clusters alone that its target had not reached. If the revision has been withdrawn
            // since, as by a force-push, an earlier one is proven.
            let is_proven = |id: &Digest| bundle.past.revisions().completed().any(|completed| completed.id == *id);
            let target = done
                .revision
                .filter(|id| done.is_rollback || !is_proven(id))
                .map(|id| fleet.delivery().retained_pairs(bundle, GoalId::Revision(id)));
            let has_target = |cluster: &u32| {
                target
                    .as_ref()
                    .and_then(|pairs| pairs.get(cluster))
                    .is_none_or(|pair| fleet.assigned(bundle, *cluster) == Some(*pair))
            };
            assigned.extend(proven.iter().filter(has_target));
        }
        assigned
    }
}

/// One bundle's progress with a commit, in the selected clusters.
pub(super) struct BundleOutcome<'a> {
    pub(super) name: &'a str,
    bundle: &'a Bundle,
    pub(super) deployments: u64,
    pub(super) ready: u64,
    pub(super) offline: RoaringBitmap,
    /// Connected clusters that are not ready.
    pending: RoaringBitmap,
    /// Set until the selected clusters have soaked, because the rollout can still fail them.
    soak: Option<String>,
    /// Set while the commit awaits promotion to this bundle.
    promotion: Option<Message>,
    pub(super) failure: Option<Message>,
    /// Whether the commit is too old to rule out a failure.
    pub(super) is_forgotten: bool,
    /// Whether the bundle has clusters that the caller must not learn of.
    is_partial: bool,
}

/// The selected clusters, and the state that all bundles are judged against.
pub(super) struct Scope<'a> {
    fleet: &'a Fleet,
    replica: &'a dyn StatusSource,
    availability: Availability,
    selected: RoaringBitmap,
    /// The disconnected clusters that are not known to be offline.
    reconnecting: RoaringBitmap,
    /// Fleet time.
    now_millis: u64,
}

impl<'a> Scope<'a> {
    pub(super) fn new(
        fleet: &'a Fleet,
        replica: &'a dyn StatusSource,
        availability: Availability,
        selected: RoaringBitmap,
    ) -> Self {
        let now_millis = fleet_time(fleet, replica);
        let is_unknown = |number: &u32| {
            fleet
                .by_number(*number)
                .is_some_and(|(name, record)| ConnectionState::read(replica, name, record) == ConnectionState::Unknown)
        };
        let reconnecting = availability.disconnected.iter().filter(is_unknown).collect();
        Self { fleet, replica, availability, selected, reconnecting, now_millis }
    }

    pub(super) fn outcome(&self, position: &Position<'_>, name: &'a str, bundle: &'a Bundle) -> BundleOutcome<'a> {
        let outcome = self.outcome_of_goal(position, name, bundle);
        let waiting = unpromoted(self.fleet, self.replica, (name, bundle), position.head(), |other| {
            position.is_included_in(other)
        });
        let Some(waiting) = waiting.filter(|waiting| !waiting.clusters.is_disjoint(&self.selected)) else {
            return outcome;
        };
        let (progress, pending) = (Progress::of(bundle, &self.availability), waiting.clusters & &self.selected);
        BundleOutcome {
            deployments: (progress.all | &pending).intersection_len(&self.selected),
            ready: (progress.ready - &pending).intersection_len(&self.selected),
            pending,
            soak: None,
            failure: waiting.has_failed.then(|| waiting.message.clone().labelled(name)),
            promotion: Some(waiting.message),
            ..outcome
        }
    }

    /// The bundle's progress in the selected clusters, where those that have the commit or a later one count as ready.
    fn progress(&self, position: &Position<'_>, name: &str, bundle: &Bundle) -> Progress {
        let mut progress = Progress::of(bundle, &self.availability);
        if position.is_replaced_in(bundle) {
            progress.ready |= &progress.settled & position.assigned_meanwhile(self.fleet, bundle);
            // A later commit does not count while it is being rolled back.
            if bundle.is_rolling_back() {
                progress.ready &= assigned_to(bundle, bundle.goal());
            }
        }
        progress.all &= &self.selected;
        if position.outcome_in(bundle).is_some() {
            progress.ready |= self.fleet.passed(name, bundle, position.head());
            let earlier = &progress.all - position.later_clusters_in(bundle);
            // A caller can ask for only those that came later.
            if !earlier.is_empty() {
                progress.all = earlier;
            }
        }
        // Passing the revert shows nothing about the change, so these clusters must pass the commit that repeats it.
        if let Some(again) = bundle.past.changes().reapplied_by(position.head()).and_then(|id| position.of_later(id)) {
            progress.ready -= position.missed_before_revert_in(bundle) - self.progress(&again, name, bundle).ready;
        }
        progress.ready &= &progress.all;
        progress.failed = (&progress.failed & &progress.all) - &progress.ready;
        progress
    }

    fn outcome_of_goal(&self, position: &Position<'_>, name: &'a str, bundle: &'a Bundle) -> BundleOutcome<'a> {
        let Progress { all, mut ready, failed, .. } = self.progress(position, name, bundle);
        let is_replaced = position.is_replaced_in(bundle);
        let offline = (&all & &self.availability.disconnected) - &self.reconnecting - &ready;
        let pending = (&all - &ready) - &offline;
        let rollout = active_rollout(bundle);
        // Once a later commit or a revert has replaced the content, only the history knows how it fared.
        let recorded = match position.outcome_in(bundle) {
            Some(CommitOutcome::Failed { clusters, more }) => self.selected_failure(clusters, *more),
            _ if is_replaced || rollout.is_none() => self.recorded_failure(position, (name, bundle), is_replaced),
            _ => None,
        };
        let current = || {
            let is_affected = !is_replaced || !pending.is_subset(&self.reconnecting);
            let stop = self.blocking_stop(name, bundle).filter(|_| is_affected).map(|message| {
                let is_behind_pin = bundle.goals.pinned().is_some() && position.is_only_queued_in(bundle);
                if is_behind_pin { message.after("not deployed, because an earlier release was ") } else { message }
            });
            let cause = stop.or_else(|| describe_clusters(self.fleet, self.replica, (name, bundle), &failed))?;
            Some(if is_replaced { cause.labelled("with a newer commit") } else { cause })
        };
        let reverts = match is_replaced && !all.is_empty() {
            true => commit_reverts::find(self.fleet, self.replica, position, bundle, &ready, !pending.is_empty()),
            false => commit_reverts::Reverts::default(),
        };
        let reverted =
            position.reverted_in(bundle, &all) | (position.passed_over_in(bundle) & &ready) | reverts.clusters;
        ready -= &reverted;
        let never_deployed = || {
            let cluster = self.fleet.names().get(&reverted.min()?)?;
            let cause = match bundle.past.changes().was_force_pushed(position.head()) {
                true => format!("a force-push removed the commit before it reached {cluster}"),
                false => format!("a later commit reverted the change before it reached {cluster}"),
            };
            Some(with_more(cause, reverted.len() - 1).into())
        };
        let failure = recorded
            .or_else(current)
            .or_else(|| self.rollback_in_earlier_stage(position, bundle))
            .or_else(never_deployed)
            .filter(|_| !all.is_empty())
            .map(|cause| cause.labelled(name));
        let soak = self.remaining_soak(position, name, bundle, &all);
        BundleOutcome {
            name,
            bundle,
            deployments: all.len(),
            ready: ready.len(),
            offline,
            pending,
            soak,
            promotion: None,
            failure,
            is_forgotten: reverts.lacks_evidence,
            is_partial: false,
        }
    }

    /// The soak or metric gate that can still count against the commit in these clusters.
    fn remaining_soak(
        &self,
        position: &Position<'_>,
        name: &str,
        bundle: &Bundle,
        clusters: &RoaringBitmap,
    ) -> Option<String> {
        let rollout =
            active_rollout(bundle).filter(|rollout| !position.is_before(&rollout.commit) && !clusters.is_empty())?;
        if let Some(lapse) = super::lapse::describe(name, bundle, None) {
            return Some(lapse.into());
        }
        if rollout.members.0.is_disjoint(clusters) {
            return None;
        }
        let coming = || describe_coming_soak(bundle, rollout, &self.availability.disconnected, self.now_millis);
        describe_soak(bundle, rollout, self.now_millis).or_else(coming)
    }

    /// The rollback that kept a commit's change from a later stage. That stage soon drops the commit's candidate.
    fn rollback_in_earlier_stage(&self, position: &Position<'_>, bundle: &Bundle) -> Option<Message> {
        bundle.goals.promoted_from()?;
        bundle.past.changes().was_taken_back(position.head())?;
        let own = self.fleet.rollout_records(bundle);
        let first = own
            .iter()
            .find(|record| position.is_included_in(&record.commit))
            .filter(|first| position.is_before(&first.commit))?;
        self.fleet.delivery().earlier_stages(bundle).find_map(|name| {
            let stage = self.fleet.bundles().get(name)?;
            let records = self.fleet.rollout_records(stage);
            let is_attempt = |record: &RolloutRecord| !record.is_rollback && !record.state.is_refused();
            let at = records.iter().rposition(|record| is_attempt(record) && record.commit == position.head())?;
            let at = deciding_record(stage, &records, at);
            let stop = recorded_stop(self.fleet, name, &records, at).filter(|stop| stop.rollback_cause.is_some())?;
            Some(
                stop.message
                    .detail(&format!("that was in {name}, and commit {:.8} was promoted instead", first.commit)),
            )
        })
    }

    /// Like [`Self::outcome`], for a caller who may see only the `covered` clusters of the bundle.
    pub(super) fn partial_outcome(
        &self,
        position: &Position<'_>,
        (name, bundle): (&'a str, &'a Bundle),
        covered: &RoaringBitmap,
    ) -> BundleOutcome<'a> {
        let narrowed = Self {
            availability: self.availability.clone(),
            reconnecting: self.reconnecting.clone(),
            selected: &self.selected & covered,
            ..*self
        };
        let outcome = narrowed.outcome(position, name, bundle);
        let failure = outcome.failure.as_ref().map(|_| {
            let failed = Progress::of(bundle, &self.availability).failed & &narrowed.selected;
            let cause = describe_clusters(self.fleet, self.replica, (name, bundle), &failed);
            cause.unwrap_or_else(|| super::scoped::STOPPED.into()).labelled(name)
        });
        BundleOutcome { failure, is_partial: true, ..outcome }
    }

    /// The reason why the bundle will not reach what Git asks for. A fix that is queued behind a rollback will.
    fn blocking_stop(&self, name: &str, bundle: &Bundle) -> Option<Message> {
        let leader = bundle.followed_rollback().and_then(|leader| self.fleet.bundles().get(leader));
        let leader: &Bundle = leader.map_or(bundle, |leader| &**leader);
        let has_fix = leader.goals.pinned().is_none() && leader.is_rolling_back() && !wants_rejected_content(leader);
        stop_with_clusters(self.fleet, self.replica, name, bundle).filter(|_| !has_fix).map(|stop| stop.message)
    }

    /// The failure of the last rollout that delivered the commit's content.
    fn recorded_failure(
        &self,
        position: &Position<'_>,
        (name, bundle): (&str, &Bundle),
        is_replaced: bool,
    ) -> Option<Message> {
        let records = self.fleet.rollout_records(bundle);
        let is_attempt = |record: &RolloutRecord| {
            let never_started = record.state.is_refused();
            !record.is_rollback && !never_started && !position.is_before(&record.commit)
        };
        let at = records.iter().rposition(is_attempt)?;
        let last = records.get(at)?;
        // A commit that left the bundle unchanged shares the outcome of the commit before it.
        let release = bundle.past.releases().iter().rfind(|release| !position.is_before(&release.commit));
        let is_shared = is_replaced && release.is_some_and(|release| release.release == last.release);
        // A later stage has no release for the commits that it left out.
        let is_left_out = bundle.goals.stage().as_ref().filter(|stage| stage.from.is_some()).is_some_and(|stage| {
            !stage
                .candidates
                .iter()
                .any(|candidate| candidate.has_commit(position.commit) && !candidate.revisions.is_empty())
        });
        if !position.is_included_in(&last.commit) && (!is_shared || is_left_out) {
            return None;
        }
        if let Some(stop) = recorded_stop(self.fleet, name, &records, deciding_record(bundle, &records, at)) {
            return Some(stop.message);
        }
        // A cluster that joins starts another rollout of the same content, which must not hide tolerated failures.
        let same = records.iter().take(at + 1).rev().take_while(|record| record.commit == last.commit);
        let mut same = same.filter(|record| record.number == last.number || record.state == State::Done);
        same.find_map(|record| self.selected_failure(&record.failed, record.failed_more))
    }

    /// The first failure in a selected cluster. `more` clusters have failed too, and may be selected.
    fn selected_failure(&self, failed: &[FailedCluster], more: u64) -> Option<Message> {
        let is_selected = |failed: &&FailedCluster| {
            self.fleet.clusters().get(&failed.0).is_some_and(|cluster| self.selected.contains(cluster.number))
        };
        let unnamed = || (more > 0).then(|| "too many clusters failed to list them all".into());
        failed.iter().find(is_selected).and_then(describe_failure).or_else(unnamed)
    }

    /// What the bundles wait for, preferring one that needs an operator; `None` if all are finished.
    pub(super) fn describe_wait(&self, bundles: &[BundleOutcome<'_>]) -> Option<Message> {
        let waiting: Vec<_> = bundles.iter().filter(|one| !one.pending.is_empty() || one.soak.is_some()).collect();
        let first = waiting.iter().find(|one| one.promotion.is_none()).or(waiting.first())?;
        let mut pending = waiting.iter().filter(|one| !one.pending.is_empty() && one.promotion.is_none());
        let operator =
            pending.find_map(|one| Some((one.name, operator_wait(self.fleet, self.replica, one.name, one.bundle)?.1)));
        let frozen = waiting.iter().filter(|_| operator.is_none()).find_map(|one| {
            let own = super::freeze::describe(self.fleet, (one.name, one.bundle), &one.pending);
            let earlier_wave = || super::freeze::freeze_wait(self.fleet, one.name, one.bundle);
            let has_waves = active_rollout(one.bundle).is_some_and(|rollout| rollout.state == State::Running);
            Some((one.name, own.or_else(|| (has_waves && !one.is_partial).then(earlier_wave).flatten())?.into()))
        });
        let is_frozen = frozen.is_some();
        let (name, reason) = operator
            .or(frozen)
            .unwrap_or_else(|| (first.name, first.promotion.clone().unwrap_or_else(|| self.describe_pending(first))));
        let is_partial = !is_frozen && waiting.iter().any(|one| one.name == name && one.is_partial);
        let reason = if is_partial { "the rollout has not finished in your clusters".into() } else { reason };
        let others = match waiting.len() - 1 {
            0 => String::new(),
            1 => "1 more bundle is in progress".into(),
            more => format!("{more} more bundles are in progress"),
        };
        Some(reason.labelled(name).detail(&others))
    }

    /// The most urgent failure among the clusters that the commit waits for.
    pub(super) fn failing(&self, bundles: &[BundleOutcome<'_>]) -> Option<Failing> {
        let connectivity = self.replica.planner_inputs().connectivity;
        let failing = bundles.iter().filter(|outcome| outcome.promotion.is_none()).filter_map(|outcome| {
            FailingClusters::of(self.fleet, outcome.name, outcome.bundle, &connectivity)?
                .among(self.replica, &outcome.pending)
        });
        failing.min_by_key(|failing| failing.outlook.urgency())
    }

    fn describe_pending(&self, BundleOutcome { name, bundle, pending, soak, .. }: &BundleOutcome<'_>) -> Message {
        if let Some(soak) = soak.as_ref().filter(|_| pending.is_empty()) {
            return Message::new(soak);
        }
        let rollout = active_rollout(bundle);
        let soaking = rollout.filter(|rollout| WaveProgress::of(bundle, rollout).is_assigned());
        if let Some(soak) = soaking.and_then(|rollout| describe_soak(bundle, rollout, self.now_millis)) {
            return soak.into();
        }
        // Explain one cluster: preferably one that is updating, then one of the current wave.
        let candidates = rollout.into_iter().flat_map(|rollout| [&rollout.moved.0, &rollout.members.0]);
        let mut candidates = candidates.map(|clusters| clusters & pending);
        let candidates = candidates.find(|clusters| !clusters.is_empty()).unwrap_or_else(|| pending.clone());
        let hold = candidates.min().and_then(|number| describe_hold(self.fleet, self.replica, name, number));
        hold.or_else(|| describe_clusters(self.fleet, self.replica, (name, bundle), &candidates)).unwrap_or_default()
    }
}
