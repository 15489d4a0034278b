//! Keeps the parts of one commit together, in bundles that `dependsOn` joins.
//!
//! One commit moves a port in `app`, and the upstream in `edge`, which depends on `app`:
//!
//! | event | result |
//! |---|---|
//! | `edge` has passed its canary, and `app` has not | `edge` waits; see `planner::dependencies` |
//! | `app` is rolled back | `edge` follows, and starts again with the fix for `app` |
//! | `edge` fails in a cluster | `app` fails there too, because the old `edge` may not work with it; see `joint_failures` |
//!
//! **Invariant:** following undoes no finished release of the dependent alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::failure::Failure;
use roaring::RoaringBitmap;

use crate::state::delivery::decisions::rollbacks;
use crate::state::delivery::links::is_same_source;
use crate::state::delivery::releases::changes::SharedChange;
use crate::state::delivery::rollouts::joint_failures::record_joint_failures;
use crate::state::delivery::rollouts::linked_rollback::begin_following;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{State, Step};
use crate::state::{Bundle, ClusterId, Column, FAILED_NAMED_MAX, PairId};

/// The clusters in which a dependent's goal has a commit whose other part its dependency lacks, or fails on.
#[derive(Clone, Debug, PartialEq)]
pub struct MissingPart {
    pub commit: String,
    pub clusters: RoaringBitmap,
}

impl Bundle {
    /// Whether it stays behind Git, because its release has failed or was aborted or rolled back.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| match rollout.state {
            _ if rollout.is_rollback => self.goals.queued.is_some(),
            State::Failed(_) | State::Aborted(_) => true,
            State::Running | State::Paused(_) | State::Done => false,
        })
    }
}

impl DeliveryView<'_> {
    /// The clusters whose assignment is older than the bundle's change with this index.
    fn older_than(&self, bundle: &Bundle, index: usize) -> RoaringBitmap {
        bundle.assignments.commits.clusters_where(|commit| {
            bundle.past.changes.lacks(bundle.past.changes.index_at(self.sources, commit), index)
        })
    }

    /// The index of the bundle's last change that a pair of this cluster has.
    pub(in crate::state::delivery) fn index_of_pair(
        &self,
        bundle: &Bundle,
        cluster: ClusterId,
        pair: PairId,
    ) -> Option<usize> {
        let commit = match bundle.assignments.pairs.get(&cluster) == Some(&pair) {
            true => self.delivery.assigned_commit(bundle, cluster),
            false => {
                self.delivery.commit_with(bundle, bundle.current_revision(), cluster, self.delivery.pairs.pair(pair)?)
            }
        };
        Some(bundle.past.changes.index_at(self.sources, commit?))
    }

    /// Newest first, among the `updates` of the dependent.
    pub(in crate::state) fn missing_parts(
        &self,
        dependent: &Bundle,
        dependency: &Bundle,
        updates: &RoaringBitmap,
    ) -> Vec<MissingPart> {
        // A renamed stage gives new clusters its last completed revision, until its first promotion.
        let inherited = dependent.past.revisions.completed().next().filter(|_| dependent.has_only_inherited_content());
        let Some(revision) = inherited.or(dependent.current_revision()) else { return Vec::new() };
        let goal = dependent.past.changes.index_at(self.sources, &revision.commit);
        // A new cluster can get the proven revision instead, so it lacks what that lacks.
        let new = updates - dependent.assignments.commits.clusters();
        let proven = dependent.past.revisions.completed().next();
        let proven = proven.map_or(0, |proven| dependent.past.changes.index_at(self.sources, &proven.commit));
        let latest = dependency.goals.latest_goal();
        let is_behind = |cluster: &ClusterId| {
            latest.get(cluster).is_some_and(|pair| dependency.assignments.pairs.get(cluster) != Some(pair))
        };
        let mut missing = Vec::new();
        for shared in
            dependent.past.changes.ever_shared_with(&dependency.past.changes).rev().filter(|shared| shared.own <= goal)
        {
            let mut due = self.older_than(dependent, shared.own) & updates;
            if dependent.past.changes.lacks(proven, shared.own) {
                due |= &new;
            }
            if due.is_empty() {
                break;
            }
            let mut clusters = shared.within(due);
            if !shared.is_reverted_in_other {
                let updated = dependency.assignments.commits.clusters() - self.older_than(dependency, shared.other);
                let lacking: RoaringBitmap = (&clusters - &updated).into_iter().filter(is_behind).collect();
                clusters = (clusters & updated & in_doubt(dependency)) | lacking;
            } else if has_proven_head(dependency) {
                // Only the rollout of the revert has tested the dependent's part without the other.
                continue;
            }
            missing.extend((!clusters.is_empty()).then(|| MissingPart { commit: shared.commit.into(), clusters }));
        }
        missing
    }

    /// Whether two bundles try parts of the same commit in a cluster. Either may have a fix on top.
    pub(in crate::state) fn is_one_change(&self, bundles: [&Bundle; 2], cluster: ClusterId) -> bool {
        self.has_same_last_change(bundles, cluster) || self.tried_together(bundles, cluster).is_some()
    }

    /// Whether such a commit is the last that changed `one`. Or it has failed there, and is the last that changed `other`.
    /// Another release on top does not answer for `other`.
    pub(in crate::state) fn answers_for(&self, [one, other]: [&Bundle; 2], cluster: ClusterId) -> bool {
        let index = |commit: &str| one.past.changes.index_at(self.sources, commit);
        let is_last = |bundle: &Bundle, commit: &str| {
            let index = |commit: &str| bundle.past.changes.index_at(self.sources, commit);
            self.delivery.assigned_commit(bundle, cluster).is_some_and(|assigned| index(assigned) == index(commit))
        };
        let is_on_trial = |shared: usize| {
            let mut failed = one.past.rollouts.iter().filter(|past| matches!(past.state, State::Failed(_)));
            self.delivery.assigned_commit(one, cluster).is_some_and(|commit| index(commit) == shared)
                || failed.any(|past| index(&past.commit) == shared && is_last(other, &past.commit))
        };
        self.has_same_last_change([one, other], cluster)
            || self.tried_together([one, other], cluster).is_some_and(is_on_trial)
    }

    /// An assignment can arrive with a later commit than the one that changed it, as in a stage.
    fn has_same_last_change(&self, bundles: [&Bundle; 2], cluster: ClusterId) -> bool {
        let [one, other] = bundles.map(|bundle| {
            Some(bundle.past.changes.commit_at(self.sources, self.delivery.assigned_commit(bundle, cluster)?))
        });
        one.is_some() && one == other
    }

    /// The newest commit that both try in a cluster, as its index in the changes of `one`.
    pub(in crate::state::delivery) fn tried_together(
        &self,
        [one, other]: [&Bundle; 2],
        cluster: ClusterId,
    ) -> Option<usize> {
        let tried = |bundle: &Bundle| {
            let last = self.index_of_pair(bundle, cluster, *bundle.assignments.pairs.get(&cluster)?)?;
            let earlier = bundle.way_back(cluster).filter(|_| bundle.is_soaking());
            let first = earlier.and_then(|pair| self.index_of_pair(bundle, cluster, pair));
            Some((first.unwrap_or(last.saturating_sub(1)), last))
        };
        let is_new = |bundle: &Bundle, (before, last): (usize, usize), index: usize| {
            bundle.past.changes.lacks(before, index) && index <= last
        };
        let (own, others) = tried(one).zip(tried(other))?;
        let shared = one.past.changes.shared_with(&other.past.changes).filter(|shared| shared.reaches(cluster));
        let newest =
            shared.filter(|shared| is_new(one, own, shared.own) && is_new(other, others, shared.other)).last()?;
        Some(newest.own)
    }

    /// The index of the bundle's last change in a pair that the cluster had before its assignment. A restored hub may have no
    /// revision for the pair, which is then taken to lack only the assignment's last change.
    pub(in crate::state::delivery) fn index_of_way_back(
        &self,
        bundle: &Bundle,
        cluster: ClusterId,
        pair: PairId,
    ) -> Option<usize> {
        let index = |pair: PairId| self.index_of_pair(bundle, cluster, pair);
        index(pair).or_else(|| index(*bundle.assignments.pairs.get(&cluster)?)?.checked_sub(1))
    }

    /// The oldest commit that a cluster keeps in `bundle`, although `stopped` has gone back to before it or never got it.
    pub(in crate::state::delivery) fn split_in<'a>(
        &self,
        shared: &'a [SharedChange<'a>],
        [bundle, stopped]: [&Bundle; 2],
        cluster: ClusterId,
    ) -> Option<&'a SharedChange<'a>> {
        let restored = lasting_pairs(stopped).get(&cluster)?;
        stopped.goals.latest_goal().get(&cluster).filter(|latest| *latest != restored)?;
        let own = self.index_of_pair(bundle, cluster, *lasting_pairs(bundle).get(&cluster)?)?;
        let other = self.index_of_way_back(stopped, cluster, *restored)?;
        shared.iter().find(|shared| {
            shared.reaches(cluster) && shared.own <= own && stopped.past.changes.lacks(other, shared.other)
        })
    }

    /// Such a commit, with one of its clusters.
    pub(in crate::state) fn split_commit(&self, bundle: &Bundle, stopped: &Bundle) -> Option<(String, u32)> {
        let shared = Vec::from_iter(bundle.past.changes.shared_with(&stopped.past.changes));
        shared.first()?;
        let groups = |bundle: &Bundle| -> Vec<RoaringBitmap> {
            let commits: BTreeSet<&String> = bundle.assignments.commits.values().collect();
            commits.into_iter().map(|commit| bundle.assignments.commits.clusters_where(|own| own == commit)).collect()
        };
        let others = groups(stopped);
        // One cluster stands for all that have the same two commits.
        let mut samples =
            groups(bundle).into_iter().flat_map(|own| others.iter().filter_map(move |other| (&own & other).min()));
        samples
            .find_map(|cluster| Some((self.split_in(&shared, [bundle, stopped], cluster)?.commit.to_owned(), cluster)))
    }
}

fn has_proven_head(bundle: &Bundle) -> bool {
    let awaits_promotion = bundle.goals.promoted_from().is_some()
        && bundle.goals.stage.as_ref().is_some_and(|stage| stage.waiting().next().is_some());
    !awaits_promotion && !bundle.is_soaking() && !bundle.has_stopped()
}

/// The assignments, once a running rollback has ended.
pub(in crate::state::delivery) fn lasting_pairs(bundle: &Bundle) -> &Column<PairId> {
    if bundle.is_rolling_back() { &bundle.goals.in_force } else { &bundle.assignments.pairs }
}

/// The clusters whose assignment fails or is being rolled back. Without waves, nothing else has tested it, so it must work.
fn in_doubt(bundle: &Bundle) -> RoaringBitmap {
    match &bundle.rollout {
        None => bundle.assignments.commits.clusters() - bundle.reports.passing_alone(),
        Some(rollout) if rollout.is_rollback => bundle.goals.in_force.changed_keys(&bundle.assignments.pairs).collect(),
        Some(_) => bundle.reports.failing_alone() | bundle.reports.apply_failed(),
    }
}

/// Makes the dependents of a bundle whose rollback has just begun give up their parts of the undone commits.
pub(super) fn take_dependents_back(handler: &mut DeliveryHandler<'_>, name: &str, partner: &Bundle, leader: &str) {
    let Some(rollback) = partner.rollout.as_deref() else { return };
    let is_automatic = handler.delivery.bundles.get(leader).is_some_and(|leader| leader.goals.pinned.is_none());
    let dependents = handler.delivery.links().dependents(name).into_iter();
    let dependents = dependents.filter(|(other, bundle)| {
        let stays = bundle.goals.stale || bundle.goals.pinned.is_some() || is_automatic && bundle.pauses_after_hook();
        is_same_source(name, other) && *other != leader && !stays
    });
    for (other, mut bundle) in Vec::from_iter(dependents.map(|(other, bundle)| (other.to_owned(), bundle.clone()))) {
        if let Some(plan) = handler.ask_rollback(&bundle, |view| rollbacks::dependent(view, &bundle, partner)) {
            let goal = plan.goal(handler.delivery, &bundle);
            begin_following(handler, &mut bundle, goal, &plan.stranded, leader, rollback);
            bundle.edit_turns(|turns| turns.shared_commit = plan.shared_commit);
        }
        handler.delivery.bundles.insert(other, Arc::new(bundle));
    }
}

/// Call it when clusters of a bundle's rollout have just failed.
pub(in crate::state::delivery) fn share_failure(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    failed: &RoaringBitmap,
) {
    if !failed.is_empty() && !bundle.is_rolling_back() {
        let failed_parts = fail_other_parts(handler, name, bundle, failed);
        record_joint_failures(handler, (name, bundle), failed, &failed_parts);
    }
}

/// Fails the dependencies' parts of a commit where a dependent's part has just failed, and returns their clusters.
fn fail_other_parts(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    bundle: &Bundle,
    failed: &RoaringBitmap,
) -> BTreeMap<String, RoaringBitmap> {
    let mut failed_parts = BTreeMap::new();
    let Some(own) = bundle.rollout.as_ref().filter(|own| !own.is_rollback) else { return failed_parts };
    let failed = own.without_exempt(&(failed & &own.moved.0 & &bundle.reports.installed().0));
    let mut changed = Vec::new();
    for (other_name, other) in handler.delivery.dependencies(bundle) {
        let is_open = other.is_soaking() && is_same_source(name, other_name);
        let Some(mut rollout) = other.rollout.as_deref().filter(|_| is_open).cloned() else { continue };
        let open = rollout.without_exempt(&(&failed & &rollout.moved.0)) - &rollout.failed.0 - &rollout.skipped.0;
        let view = handler.view();
        let clusters: RoaringBitmap =
            open.into_iter().filter(|cluster| view.answers_for([other, bundle], *cluster)).collect();
        if clusters.is_empty() {
            continue;
        }
        let room = FAILED_NAMED_MAX.saturating_sub(rollout.failure_causes.len());
        let cause = |cluster: ClusterId| {
            let cause = own.failure_causes.get(&cluster).map(|cause| Box::new(Failure::clone(cause)));
            (cluster, Arc::new(Failure::InSameCommit { bundle: name.into(), cause }))
        };
        rollout.failure_causes.extend(clusters.iter().take(room).map(cause));
        rollout.failed_status.extend(clusters.iter().map(|cluster| (cluster, other.reports.observed_status(cluster))));
        failed_parts.insert(other_name.to_owned(), clusters.clone());
        rollout.apply_step(&Step::Fail(Bits(clusters)), handler.header.clock_millis());
        changed.push((other_name.to_owned(), Arc::new(Bundle { rollout: Some(Arc::new(rollout)), ..other.clone() })));
    }
    handler.delivery.bundles.extend(changed);
    failed_parts
}
