//! Keeps a withdrawn release withdrawn when its digest changes although nobody has fixed it. From level 11.
//!
//! `Proofs::rejected_in` has the exact pairs. An operator aborts `web:2`, and then:
//!
//! | next commit | decided by | result |
//! |---|---|---|
//! | none, but the hub renders the bundle differently | the leader, which knows that nobody has edited it | still withdrawn |
//! | the hub updates `proxy` | this module, from [`GoalChanges`](crate::state::GoalChanges) | still withdrawn |
//! | the hub updates `web` | the same | a fix |
//! | someone moves the Deployment to another bundle | `planner::withdrawn`, from the objects | still withdrawn |
//! | someone moves the failed clusters to another stage | this module, from level 12 | still withdrawn |
//! | someone changes any object of the bundle | | a fix |
//! | a fix for another bundle whose part of the commit failed with it | `decisions::restart` | a fix |

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Wave};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::rollouts::actions::{clear_rejected, has_rejected_content, reject};
use crate::state::delivery::rollouts::supersede::{as_failed, new_rollout, start_next_rollout};
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, Cluster, ClusterId, Column, Delivery, PairId, stored_text};

/// It decides what is stored, so it cannot change within a level.
const SAMPLES_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Withdrawal {
    /// The bundle in which the release was withdrawn, if that is another one.
    pub origin: Option<String>,
    /// The commit that `origin` had completed, for new clusters; empty if there is none. From level 12.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(in crate::state::delivery) origin_commit: String,
    pub clusters: Bits,
    /// One cluster for each kind of change that the release made.
    pub samples: Vec<WithdrawnPair>,
    /// The commit of the release, and those that its clusters ran before.
    commit: String,
    earlier_commits: BTreeSet<String>,
    /// The newest commit that is known not to fix it; `None` once one does.
    repeated_by: Option<String>,
    /// That commit's generated or late values are still being rendered, so some of its pairs are not rejected yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    awaits_rendering: bool,
    /// A dependency whose part of the commit failed with it. Either part may be at fault, so its fix counts for both.
    /// Only level 11 sets it; `joint_failures` has the later record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failed_with: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WithdrawnPair {
    pub cluster: ClusterId,
    pub pair: PairId,
    /// The cluster's previous content.
    pub earlier: Option<PairId>,
}

impl Withdrawal {
    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &PairId> {
        self.samples.iter().flat_map(|sample| sample.earlier.iter().chain([&sample.pair]))
    }

    /// Each cluster's first sample, and a second one with its pair in `goal`.
    fn samples_with(&self, goal: &Column<PairId>) -> Vec<WithdrawnPair> {
        let mut seen = BTreeSet::new();
        let first = Vec::from_iter(self.samples.iter().filter(|sample| seen.insert(sample.cluster)).cloned());
        let repeated = |sample: &WithdrawnPair| Some(WithdrawnPair { pair: *goal.get(&sample.cluster)?, ..*sample });
        first.iter().cloned().chain(first.iter().filter_map(repeated)).collect()
    }

    /// The record for a bundle that has the release's objects now. Its commits begin at `commit`.
    pub(in crate::state::delivery) fn moved_from(&self, origin: &str, commit: &str) -> Arc<Self> {
        let origin = self.origin.clone().or_else(|| Some(origin.to_owned()));
        Arc::new(Self { origin, repeated_by: Some(commit.to_owned()), awaits_rendering: false, ..self.clone() })
    }
}

pub(in crate::state::delivery) fn refused() -> State {
    State::Aborted(Attribution { actor: stored_text::HUB.into(), reason: stored_text::REPEATS_FAILED_CONTENT.into() })
}

/// Holds a withdrawn goal of a bundle without waves, because only a rollout can be retried.
pub(in crate::state::delivery) fn single_wave() -> Arc<RolloutPolicySpec> {
    Arc::new(RolloutPolicySpec { waves: vec![Wave::unsoaked()], ..RolloutPolicySpec::built_in() })
}

/// Call it when the automatic rollback of a dependency has begun.
pub(super) fn link_withdrawal(bundle: &mut Bundle, name: &str, dependency: &Bundle) {
    let Some((own, other)) = bundle.proofs.withdrawal.as_ref().zip(dependency.proofs.withdrawal.as_ref()) else {
        return;
    };
    let mut shared = bundle.past.changes.shared_with(&dependency.past.changes);
    let is_joint = shared.any(|shared| shared.commit == own.commit || shared.commit == other.commit);
    drop(shared);
    let has_failed =
        own.samples.iter().any(|sample| bundle.proofs.track_record.has_failed(sample.cluster, sample.pair));
    if is_joint && has_failed && bundle.is_rolling_back() {
        bundle.proofs.withdrawal =
            Some(Arc::new(Withdrawal { failed_with: Some(name.into()), ..Withdrawal::clone(own) }));
    }
}

/// `pairs` have just been rejected in their clusters.
pub(in crate::state::delivery) fn record_withdrawal(
    delivery: &Delivery,
    bundle: &mut Bundle,
    pairs: &[(ClusterId, PairId)],
) {
    let Some(rollout) = bundle.rollout.as_ref().filter(|_| !pairs.is_empty()) else {
        return;
    };
    let mut kinds = BTreeSet::new();
    let mut samples = Vec::new();
    let mut earlier_commits = BTreeSet::new();
    for &(cluster, pair) in pairs {
        let assigned = bundle.assignments.pairs.get(&cluster).copied();
        let kind = (
            delivery.pairs.pair(pair).map(|pair| pair.variant),
            bundle.assignments.commits.get(cluster),
            assigned == Some(pair),
        );
        if samples.len() == SAMPLES_MAX || !kinds.insert(kind) {
            continue;
        }
        let earlier = assigned.filter(|assigned| *assigned != pair).or_else(|| bundle.way_back(cluster));
        let commit = delivery.pair_of(earlier).and_then(|earlier| delivery.commit_with(bundle, None, cluster, earlier));
        earlier_commits.insert(commit.unwrap_or_default().to_owned());
        samples.push(WithdrawnPair { cluster, pair, earlier });
    }
    let commit = rollout.commit.clone();
    bundle.proofs.withdrawal = Some(Arc::new(Withdrawal {
        origin: None,
        origin_commit: String::new(),
        failed_with: None,
        awaits_rendering: false,
        clusters: Bits(pairs.iter().map(|(cluster, _)| *cluster).collect()),
        samples,
        repeated_by: Some(commit.clone()),
        commit,
        earlier_commits,
    }));
}

/// Records a withdrawn release that Git no longer asks for in this bundle.
pub(in crate::state::delivery) fn record_former_withdrawal(
    delivery: &Delivery,
    bundle: &mut Bundle,
    pairs: &[(ClusterId, PairId)],
) {
    record_withdrawal(delivery, bundle, pairs);
    if let Some(withdrawal) = &mut bundle.proofs.withdrawal {
        Arc::make_mut(withdrawal).repeated_by = None;
    }
}

/// Records the withdrawn release that Git asks for, if that is an earlier one than the record describes.
pub(in crate::state::delivery) fn record_wanted_withdrawal(delivery: &Delivery, bundle: &mut Bundle) {
    let wanted = bundle.goals.wanted().0;
    let is_wanted = |(cluster, pair): &(ClusterId, PairId)| wanted.get(cluster) == Some(pair);
    let is_recorded = bundle.proofs.withdrawal.as_ref().is_some_and(|withdrawal| {
        withdrawal.origin.is_some() || withdrawal.samples.iter().any(|sample| is_wanted(&(sample.cluster, sample.pair)))
    });
    if !is_recorded {
        let pairs = Vec::from_iter(bundle.proofs.rejected_in.iter().copied().filter(is_wanted));
        record_withdrawal(delivery, bundle, &pairs);
    }
}

/// Whether a goal is known to repeat the withdrawn release, although the pairs that will show it are pending.
pub(in crate::state::delivery) fn will_be_rejected(
    delivery: &Delivery,
    bundle: &Bundle,
    goal: &Column<PairId>,
) -> bool {
    bundle
        .proofs
        .withdrawal
        .as_ref()
        .is_some_and(|withdrawal| withdrawal.awaits_rendering && is_pending_in(delivery, withdrawal, goal))
}

fn is_pending_in(delivery: &Delivery, withdrawal: &Withdrawal, goal: &Column<PairId>) -> bool {
    withdrawal.clusters.0.iter().any(|cluster| delivery.is_pending(goal.get(&cluster)))
}

/// If the goal `before` is withdrawn, so is `now`, which is another rendering of it.
pub(super) fn keep_withdrawn(
    delivery: &Delivery,
    bundle: &mut Bundle,
    [before, now]: [&Column<PairId>; 2],
    commit: &str,
) {
    if !delivery.is_rejected(bundle, before) {
        return;
    }
    let is_rejected = |(cluster, pair): &(ClusterId, PairId)| {
        bundle.proofs.rejected_in.contains(&(*cluster, *pair))
            || delivery.pairs.pair(*pair).is_some_and(|pair| bundle.proofs.rejected.contains(&pair.variant))
    };
    let pairs = Vec::from_iter(before.iter().map(|(cluster, pair)| (*cluster, *pair)).filter(is_rejected));
    if bundle.proofs.withdrawal.is_none() {
        record_withdrawal(delivery, bundle, &pairs);
    }
    let Some(mut withdrawal) = bundle.proofs.withdrawal.as_deref().cloned() else { return };
    // The others only share the variant. A fix of the values may leave their pairs as they are.
    let exact = Vec::from_iter(pairs.iter().filter(|pair| bundle.proofs.rejected_in.contains(*pair)).copied());
    let pairs = if exact.is_empty() { pairs } else { exact };
    if !pairs.is_empty() {
        withdrawal.clusters = Bits(pairs.iter().map(|(cluster, _)| *cluster).collect());
    }
    repeat_withdrawal(delivery, bundle, &withdrawal, now, commit);
}

/// Records that a goal has the withdrawn release under other digests.
fn repeat_withdrawal(
    delivery: &Delivery,
    bundle: &mut Bundle,
    withdrawal: &Withdrawal,
    goal: &Column<PairId>,
    commit: &str,
) {
    reject_again(delivery, bundle, withdrawal, goal);
    bundle.proofs.withdrawal = Some(Arc::new(Withdrawal {
        repeated_by: Some(commit.to_owned()),
        awaits_rendering: is_pending_in(delivery, withdrawal, goal),
        samples: withdrawal.samples_with(goal),
        ..withdrawal.clone()
    }));
}

/// Rejects a goal in the clusters of the withdrawal.
fn reject_again(delivery: &Delivery, bundle: &mut Bundle, withdrawal: &Withdrawal, goal: &Column<PairId>) {
    for cluster in &withdrawal.clusters.0 {
        if let Some(pair) = goal.get(&cluster).filter(|pair| !delivery.is_withheld(Some(pair))) {
            bundle.proofs.reject_in(cluster, *pair);
        }
    }
}

/// Starts a dependent's part of a commit again, once its dependency has a fix or was retried.
pub(super) fn lift_linked_withdrawals(handler: &mut DeliveryHandler<'_>) {
    for (name, bundle) in &handler.delivery.bundles.clone() {
        let Some(withdrawal) = &bundle.proofs.withdrawal else { continue };
        let dependency = withdrawal.failed_with.as_ref().and_then(|other| handler.delivery.bundles.get(other));
        if dependency.is_none_or(|dependency| dependency.has_stopped() || dependency.goals.stale) {
            continue;
        }
        let mut bundle = Bundle::clone(bundle);
        bundle.proofs.withdrawal = Some(Arc::new(Withdrawal { failed_with: None, ..Withdrawal::clone(withdrawal) }));
        if bundle.goals.pinned.is_none() && handler.delivery.is_rejected(&bundle, bundle.goals.wanted().0) {
            clear_rejected(&mut bundle);
            if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.state.is_refused()) {
                Arc::make_mut(rollout).state = State::Running;
            }
            start_next_rollout(handler, &mut bundle);
        }
        handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
    }
}

/// The clusters that a stage's withdrawal passes to when all of its own have gone to other stages: those for which the
/// goal still has the withdrawn change, unproven. Nothing else would keep the release from being proven without them.
fn heirs_of(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    withdrawal: &Withdrawal,
    goal: &Column<PairId>,
    commit: &str,
) -> RoaringBitmap {
    let has_moved = |cluster: ClusterId| {
        let is_kept = |known: &Cluster| known.leaving.is_none() && !known.is_undeclared();
        !goal.contains_key(&cluster) && handler.membership.by_number(cluster).is_some_and(|(_, known)| is_kept(known))
    };
    let changes = &bundle.past.changes;
    let index = |commit: &str| changes.index_at(handler.sources, commit);
    let applies = handler.view().rules().passes_withdrawals_on()
        && bundle.goals.stage.is_some()
        && withdrawal.clusters.0.iter().all(has_moved)
        && withdrawal.repeated_by.as_deref().is_some_and(|last| index(last) == index(commit));
    if !applies {
        return RoaringBitmap::new();
    }
    let change = index(&withdrawal.commit);
    let unproven = goal.changed_keys(&bundle.proofs.proven).filter(|cluster| goal.contains_key(cluster));
    unproven.filter(|cluster| changes.reaches(change, *cluster)).collect()
}

/// Rejects the goal of a later commit too, if the hub has only updated other images since the withdrawn one.
pub(in crate::state::delivery) fn extend_withdrawal(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    goal: &Column<PairId>,
    commit: &str,
) {
    let Some(withdrawal) = bundle.proofs.withdrawal.clone() else { return };
    let heirs = heirs_of(handler, bundle, &withdrawal, goal, commit);
    if !heirs.is_empty() {
        let passed_on = Withdrawal { clusters: Bits(heirs), ..Withdrawal::clone(&withdrawal) };
        return repeat_withdrawal(handler.delivery, bundle, &passed_on, goal, commit);
    }
    let Some(last) = withdrawal.repeated_by.as_deref().filter(|last| *last != commit || withdrawal.awaits_rendering)
    else {
        return;
    };
    let changes = &bundle.past.changes;
    let since = |after: &str, until: &str| changes.image_policies_between(handler.sources, after, until);
    let replaces_causes = || {
        let updated = changes.all_image_policies_between(handler.sources, &withdrawal.commit, commit);
        let mut causes = withdrawal.earlier_commits.iter().map(|earlier| since(earlier, &withdrawal.commit));
        causes.all(|causes| causes.is_some_and(|causes| !causes.is_empty() && causes.is_subset(&updated)))
    };
    let is_repeated = has_rejected_content(handler.delivery, bundle, goal);
    let is_other_update = last == commit
        || !is_repeated && since(last, commit).is_some_and(|updated| !updated.is_empty()) && !replaces_causes();
    if is_other_update {
        return repeat_withdrawal(handler.delivery, bundle, &withdrawal, goal, commit);
    }
    let repeated_by = is_repeated.then(|| commit.to_owned());
    bundle.proofs.withdrawal =
        Some(Arc::new(Withdrawal { repeated_by, awaits_rendering: false, ..Withdrawal::clone(&withdrawal) }));
}

/// Call it when a head is only another rendering of `before`. `candidate` is the new goal of a later stage.
pub(in crate::state::delivery) fn follow_rendering(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    before: &Column<PairId>,
    candidate: Option<&Column<PairId>>,
    commit: &str,
) {
    let mut bundle = handler.delivery.bundle_or_new(name);
    let is_wanted = |cluster: ClusterId| before.get(&cluster) == bundle.assignments.pairs.get(&cluster);
    let failed = bundle.rollout.as_deref().and_then(as_failed);
    if let Some(failed) = failed.filter(|failed| candidate.is_none() || failed.failed.0.iter().any(is_wanted)) {
        reject(handler.delivery, &mut bundle, before, &failed);
    }
    let now = candidate.unwrap_or(&bundle.goals.in_force).clone();
    keep_withdrawn(handler.delivery, &mut bundle, [before, &now], commit);
    reject_new_variants(handler.delivery, &mut bundle, [before, &now]);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

/// Carries rejections over to the new variants, also those with other values than Git has now. Git may return to them.
fn reject_new_variants(delivery: &mut Delivery, bundle: &mut Bundle, [before, now]: [&Column<PairId>; 2]) {
    for (cluster, rejected) in bundle.proofs.rejected_in.clone() {
        let pairs = [Some(&rejected), before.get(&cluster), now.get(&cluster)];
        let [Some(rejected), Some(old), Some(new)] =
            pairs.map(|pair| delivery.pair_of(pair.copied()).filter(|pair| !pair.is_withheld()))
        else {
            continue;
        };
        if rejected.variant != old.variant || old.variables != new.variables {
            continue;
        }
        bundle.proofs.reject_in(cluster, delivery.pairs.intern(Pair { variant: new.variant, ..rejected }));
        if rejected == old && bundle.proofs.rejected.contains(&old.variant) {
            bundle.proofs.rejected.insert(new.variant);
        }
    }
}

pub(in crate::state::delivery) fn extend_withdrawal_to_queue(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    if let Some(queued) = bundle.goals.queued.clone() {
        extend_withdrawal(handler, bundle, &queued.goal, &queued.commit);
    }
}

/// Withdraws a bundle's goal, because it has the objects of the release that `origin` has withdrawn.
pub(in crate::state::delivery) fn inherit_withdrawal(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, origin: &str) {
    let Some(withdrawal) = handler.delivery.bundles.get(origin).and_then(|origin| origin.proofs.withdrawal.clone())
    else {
        return;
    };
    let commit = bundle.current_revision().map(|revision| revision.commit.clone()).unwrap_or_default();
    reject_again(handler.delivery, bundle, &withdrawal, &bundle.goals.in_force.clone());
    bundle.proofs.withdrawal = Some(withdrawal.moved_from(origin, &commit));
    if bundle.rollout.is_none() {
        let mut rollout = new_rollout(handler, bundle, 1, Arc::unwrap_or_clone(single_wave()));
        rollout.revision = bundle.current_revision().map(|revision| revision.id);
        rollout.commit = commit;
        // The bundle had no rollout, so its goal was recorded as completed at once.
        rollout.revision.into_iter().for_each(|id| bundle.past.unmark_completed(id));
        bundle.rollout = Some(Arc::new(rollout));
    }
    bundle.rollout.iter_mut().for_each(|rollout| Arc::make_mut(rollout).state = refused());
}

/// After a retry, no bundle that the objects came through may withdraw them again.
pub(in crate::state::delivery) fn forget_origin_of(handler: &mut DeliveryHandler<'_>, withdrawal: Option<&Withdrawal>) {
    let Some(origin) = withdrawal.and_then(|withdrawal| withdrawal.origin.as_ref()) else { return };
    for (name, bundle) in &handler.delivery.bundles.clone() {
        if bundle.proofs.withdrawal.as_ref().is_some_and(|own| name == origin || own.origin.as_ref() == Some(origin)) {
            handler.delivery.edit(name, |bundle| {
                bundle.proofs.withdrawal = None;
                bundle.proofs.edit_recalled(|recalled| recalled.withdrawn_variant = None);
            });
        }
    }
}
