//! Gives a recovered hub back what its receipts say.
//!
//! Example: the backup has release 2. Release 3 followed, and an operator rolled it back.
//!
//! | a receipt says | the hub |
//! |---|---|
//! | 2 has passed | does not soak it again |
//! | 3 is withdrawn, or has failed in this cluster | keeps it out |
//! | the bundle is pinned to 2 | pins it again, so that repeating the command changes nothing |
//!
//! **Invariant:** the newest word counts. A receipt changes nothing that the recovered state, a later receipt, an operator or a
//! rollout has decided after it was issued.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::{BundleFacts, ClusterFacts, Moment, PassedRelease, Receipt, Stop, Withdrawn};
use crate::state::delivery::restores::{missed_rollback, moved_release, passed_release};
use crate::state::delivery::rollouts::actions::clear_rejected;
use crate::state::delivery::rollouts::rollback::replace_goal_for_rollback;
use crate::state::delivery::rollouts::supersede::start_queued;
use crate::state::delivery::rollouts::withdrawal::{record_wanted_withdrawal, refused};
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Proofs};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recalled {
    /// The position of the recovered state.
    backup: Moment,
    /// That of the newest receipt.
    newest: Moment,
    /// That of the newest receipt by which nothing was withdrawn.
    lifted: Moment,
    /// As in the newest receipt.
    pub(in crate::state::delivery) stop: Option<Stop>,
    /// As in the newest receipt.
    pub(in crate::state::delivery) release: Option<PassedRelease>,
    /// The newest revision of the recovered state.
    pub(super) last_revision: Option<Digest>,
    /// The clusters that were found with content that a receipt confirms.
    vouched: Bits,
    /// Those whose content has passed all waves.
    pub(in crate::state::delivery) passed: Bits,
    /// Each cluster's content of `release`, until the hub has it and a revision for it.
    pub(in crate::state::delivery) awaited: Column<PairId>,
    /// The new clusters that have their content of `release`.
    pub(in crate::state::delivery) newcomers: Bits,
    /// The number of a recalled rollback, and the clusters whose part in it is still open.
    pub(super) untold: Option<(u64, Bits)>,
    /// Whether an operator or a rollout has decided anything about the bundle since the recovery.
    is_outdated: bool,
    /// The variant of the withdrawn release that the newest receipt names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::state::delivery) withdrawn_variant: Option<Digest>,
}

impl Recalled {
    /// Whether the rollout has a cluster with content that had not passed before the recovery.
    pub(in crate::state::delivery) fn is_trying(&self, rollout: &Rollout) -> bool {
        !rollout.without_exempt(&rollout.moved.0).is_subset(&self.passed.0)
    }

    pub(super) fn tell(&mut self, cluster: ClusterId) {
        if let Some((_, untold)) = &mut self.untold {
            untold.0.remove(cluster);
        }
    }
}

impl Proofs {
    /// `None` unless the hub was recovered, and has decided nothing about the bundle since.
    pub(in crate::state::delivery) fn recalled(&self) -> Option<&Recalled> {
        self.recalled.as_deref().filter(|recalled| !recalled.is_outdated)
    }

    /// Whether a receipt names a withdrawn release, and the hub has decided nothing about the bundle since its recovery.
    pub(crate) fn recalls_withdrawal(&self) -> bool {
        self.recalled().is_some_and(|recalled| recalled.withdrawn_variant.is_some())
    }

    /// Whether a receipt may say something that the recovered state does not.
    pub(crate) fn predate(&self, receipt: &Receipt) -> bool {
        self.recalled.as_ref().is_none_or(|recalled| recalled.backup < receipt.issued)
    }

    pub(in crate::state::delivery) fn outdate_receipts(&mut self) {
        if self.recalled().is_some() {
            self.edit_recalled(|recalled| recalled.is_outdated = true);
        }
    }

    pub(in crate::state::delivery) fn edit_recalled(&mut self, edit: impl FnOnce(&mut Recalled)) {
        if let Some(recalled) = &mut self.recalled {
            edit(Arc::make_mut(recalled));
        }
    }
}

/// Whether the clusters have left the release in Git by a rollback that the recovered hub has no record of.
pub(in crate::state::delivery) fn has_lost_rollback(bundle: &Bundle) -> bool {
    let has_ended = bundle.proofs.recalled().is_some_and(|recalled| recalled.stop == Some(Stop::RolledBack))
        && bundle.rollout.as_ref().is_some_and(|rollout| rollout.state.is_refused());
    let has_unknown_target = bundle.proofs.recalled.as_ref().is_some_and(|recalled| recalled.stop.is_some())
        && bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback && rollout.revision.is_none());
    has_ended || has_unknown_target || bundle.may_be_rolled_back()
}

/// Whether the hub has only the spoke's word for a cluster's assignment, or lacks its content.
pub(crate) fn is_only_claimed(delivery: &Delivery, bundle: &Bundle, cluster: ClusterId) -> bool {
    let is_vouched = || {
        bundle.proofs.recalled.as_ref().is_some_and(|recalled| recalled.vouched.contains(cluster))
            && delivery.assigned(bundle, cluster).is_some_and(|pair| !delivery.lost.contains_key(&pair))
    };
    bundle.assignments.discovered.contains(cluster) && !is_vouched()
}

impl DeliveryView<'_> {
    /// The commit that a later stage runs, if it has promoted nothing since the recovery and is healthy somewhere.
    pub(in crate::state::delivery) fn recalled_commit<'b>(&self, bundle: &'b Bundle) -> Option<&'b str> {
        let recalled = bundle.proofs.recalled.as_ref()?;
        let is_healthy = |cluster: ClusterId| {
            self.membership.by_number(cluster).is_some_and(|(_, known)| self.is_healthy(bundle, known))
        };
        let is_waiting =
            bundle.goals.stale && bundle.goals.promoted_from().is_some() && bundle.published_goal().is_some();
        (is_waiting && recalled.passed.0.iter().any(is_healthy)).then_some(&*recalled.release.as_ref()?.commit)
    }
}

impl DeliveryHandler<'_> {
    /// Call it when a state is recovered, before its new epoch.
    pub(in crate::state) fn await_receipts(&mut self) {
        // A state that was recovered and never resumed has no newer knowledge of the fleet.
        if self.recovery.pending().is_some() {
            return;
        }
        let backup = self.header.moment();
        for name in self.delivery.bundles.clone().keys() {
            self.delivery.edit(name, |bundle| {
                let last_revision = bundle.past.revisions.newest().map(|newest| newest.id);
                bundle.proofs.recalled = Some(Arc::new(Recalled { backup, last_revision, ..Recalled::default() }));
            });
        }
    }

    /// Applies what the hub has recalled to the goals that it has by now. Call it after the commands of an entry.
    pub(in crate::state) fn follow_recovery(&mut self) {
        if !self.header.was_recovered() {
            return;
        }
        for (name, known) in &self.delivery.bundles.clone() {
            if known.proofs.recalled.is_none() || known.goals.stale {
                continue;
            }
            passed_release::place(self, name, known);
            missed_rollback::follow(self, name);
            moved_release::follow(self.delivery, name);
            if let Some(state) = self.ask_state_after_recovery(known) {
                self.delivery.edit(name, |bundle| set_state(bundle, state));
            }
        }
    }
}

fn set_state(bundle: &mut Bundle, state: State) {
    if let Some(rollout) = &mut bundle.rollout {
        Arc::make_mut(rollout).state = state;
    }
}

/// For a bundle that the recovered state lacks, or that is from a release without receipts.
pub(super) fn expect_receipts(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    if handler.recovery.pending().is_some() || bundle.assignments.pairs.is_empty() {
        bundle.proofs.recalled.get_or_insert_default();
    }
}

/// One spoke's receipt for one bundle.
pub(super) struct Found<'a> {
    pub(super) cluster: ClusterId,
    pub(super) receipt: &'a Receipt,
    /// The pairs in it whose bodies the hub does not have.
    pub(super) missing: &'a BTreeSet<Pair>,
}

impl Found<'_> {
    fn intern(&self, delivery: &mut Delivery, pair: Pair) -> PairId {
        if !self.is_stored(delivery, pair) && !delivery.lost.contains_key(&pair) {
            delivery.lost.insert(pair, None);
        }
        delivery.pairs.intern(pair)
    }

    fn is_stored(&self, delivery: &Delivery, pair: Pair) -> bool {
        !delivery.lost.contains_key(&pair) && (!self.missing.contains(&pair) || delivery.pairs.number(&pair).is_some())
    }

    /// `bundle` has adopted the cluster's assignment.
    pub(super) fn adopt(&self, handler: &mut DeliveryHandler<'_>, bundle: &mut Bundle) {
        let (cluster, Receipt { issued, bundle: shared, cluster: own, passed }) = (self.cluster, self.receipt);
        for pair in &own.failed {
            bundle.proofs.track_record.add_failure(cluster, self.intern(handler.delivery, *pair));
        }
        let assigned = handler.delivery.assigned(bundle, cluster);
        if assigned.is_some() && [own.assigned, own.passed].contains(&assigned) {
            bundle.proofs.edit_recalled(|recalled| recalled.vouched.0.extend([cluster]));
        }
        let Some(recalled) = bundle.proofs.recalled() else {
            // The recalled rollback may have ended before this receipt, and must not take the cluster back again.
            let is_later = |recalled: &Recalled| recalled.newest < *issued && recalled.stop != shared.stop;
            if bundle.proofs.recalled.as_deref().is_some_and(is_later) {
                bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster));
            }
            // A rollback to the recalled release needs this cluster's content too.
            if let Some(pair) = self.passed_pair().filter(|_| passed_release::has_revision(bundle, passed.as_ref())) {
                let id = self.intern(handler.delivery, pair);
                bundle.proofs.edit_recalled(|recalled| recalled.awaited.extend([(cluster, id)]));
            }
            return;
        };
        let (is_newest, lifted) = (recalled.newest <= *issued, recalled.lifted);
        if !shared.has_withdrawals {
            bundle.proofs.edit_recalled(|recalled| recalled.lifted = lifted.max(*issued));
        }
        if is_newest {
            adopt_stop(handler, bundle, shared);
            bundle.proofs.edit_recalled(|recalled| {
                recalled.newest = *issued;
                recalled.stop.clone_from(&shared.stop);
                recalled.release.clone_from(passed);
                recalled.withdrawn_variant = shared.withdrawn_goal.as_ref().map(|(_, one)| one.pair.variant);
            });
        }
        if lifted < *issued {
            own.withdrawn.iter().for_each(|one| self.withdraw(handler.delivery, bundle, cluster, one));
            if let Some((name, one)) = &shared.withdrawn_goal
                && let Some(other) = handler.membership.clusters().get(name)
            {
                self.withdraw(handler.delivery, bundle, other.number, one);
            }
        }
        self.adopt_proof(handler.delivery, bundle, own);
        self.adopt_target(handler.delivery, bundle);
        if let Some(rollout) = bundle.rollout.as_mut().filter(|_| !own.unready_before.is_empty()) {
            Arc::make_mut(rollout).application.recall_unready(cluster, &own.unready_before);
        }
    }

    fn withdraw(&self, delivery: &mut Delivery, bundle: &mut Bundle, cluster: ClusterId, withdrawn: &Withdrawn) {
        let pair = self.intern(delivery, withdrawn.pair);
        bundle.proofs.reject_in(cluster, pair);
        bundle.proofs.rejected.extend(withdrawn.with_variant.then_some(withdrawn.pair.variant));
        if bundle.proofs.proven.get(&cluster) == Some(&pair) {
            bundle.proofs.proven.remove(&cluster);
        }
        let is_going_on = |state: &State| !matches!(state, State::Aborted(_));
        if bundle.goals.in_force.get(&cluster) == Some(&pair)
            && bundle.rollout.as_ref().is_some_and(|rollout| !rollout.is_rollback && is_going_on(&rollout.state))
        {
            set_state(bundle, refused());
            record_wanted_withdrawal(delivery, bundle);
        }
    }

    /// The cluster's content of the release that the receipt names as passed.
    fn passed_pair(&self) -> Option<Pair> {
        // Until an operator's rollback ends, `passed` is what it undoes.
        let is_target = |commit: &String| self.receipt.passed.as_ref().is_some_and(|passed| passed.commit == *commit);
        match &self.receipt.bundle.stop {
            Some(Stop::Rollback { commit, pinned_by: Some(_), .. }) if is_target(commit) => self.receipt.cluster.target,
            _ => self.receipt.cluster.passed,
        }
    }

    fn adopt_proof(&self, delivery: &mut Delivery, bundle: &mut Bundle, own: &ClusterFacts) {
        let cluster = self.cluster;
        let Some(pair) = self.passed_pair() else { return };
        let id = self.intern(delivery, pair);
        if bundle.proofs.rejected_in.contains(&(cluster, id)) {
            return;
        }
        let is_assigned = bundle.assignments.pairs.get(&cluster) == Some(&id);
        if self.is_stored(delivery, pair) {
            bundle.proofs.proven.insert(cluster, id);
            bundle.proofs.missed.0.extend((own.has_missed && !is_assigned).then_some(cluster));
        }
        bundle.proofs.edit_recalled(|recalled| {
            recalled.awaited.insert(cluster, id);
            recalled.passed.0.extend(is_assigned.then_some(cluster));
        });
        if is_assigned {
            bundle.proofs.unproven.0.remove(cluster);
        }
    }

    /// A cluster that the rollback had yet to reach gets its target, if the hub has that. All others keep what they run.
    fn adopt_target(&self, delivery: &mut Delivery, bundle: &mut Bundle) {
        let (cluster, stop) = (self.cluster, &self.receipt.bundle.stop);
        if *stop == Some(Stop::Following) && bundle.proofs.recalled().is_some_and(|recalled| recalled.stop == *stop) {
            bundle.proofs.gone_back.0.insert(cluster);
        }
        let Some(Stop::Rollback { release, .. }) = stop else { return };
        let is_current = bundle.rollout.as_ref().is_some_and(|own| own.is_rollback && own.release == *release);
        let Some(&assigned) = bundle.assignments.pairs.get(&cluster).filter(|_| is_current) else { return };
        let target = self.receipt.cluster.target.filter(|pair| self.is_stored(delivery, *pair));
        let target = target.map_or(assigned, |pair| delivery.pairs.intern(pair));
        bundle.goals.in_force.insert(cluster, target);
        bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster));
        if target != assigned || bundle.proofs.rejected_in.contains(&(cluster, assigned)) {
            bundle.assignments.unrestored.insert(cluster, Some(assigned));
        } else {
            bundle.assignments.unrestored.remove(&cluster);
        }
    }
}

/// Whether a rollback to `target` may have undone `last`. A commit that the backup lacks is newer than `last`.
fn may_undo(bundle: &Bundle, last: &Rollout, target: &str) -> bool {
    let mut earlier = bundle.past.revisions.iter().take_while(|one| Some(one.id) != last.revision);
    target.is_empty() || last.is_rollback || earlier.any(|one| one.commit == target)
}

/// Starts or ends the rollback, the pin and the withdrawals, as the newest receipt says.
fn adopt_stop(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, shared: &BundleFacts) {
    if !shared.has_withdrawals && !bundle.proofs.rejected_in.is_empty() {
        clear_rejected(bundle);
        if bundle.rollout.as_ref().is_some_and(|rollout| rollout.state.is_refused()) {
            set_state(bundle, State::Running);
        }
    }
    let Some(last) = bundle.rollout.clone() else { return };
    match &shared.stop {
        Some(Stop::Rollback { release, commit, pinned_by }) => {
            if !last.is_rollback || last.release != *release {
                let revision = bundle.past.revisions.iter().rfind(|one| !commit.is_empty() && one.commit == *commit);
                let (revision, goal) = (revision.map(|revision| revision.id), bundle.assignments.pairs.clone());
                let (everyone, is_next) = (goal.key_set(), may_undo(bundle, &last, commit));
                replace_goal_for_rollback(handler, bundle, &last, goal, revision, &RoaringBitmap::new());
                // The bundles that have followed it have receipts of their own.
                bundle.edit_turns(|turns| turns.is_unlinked = false);
                for rollback in bundle.rollout.iter_mut().map(Arc::make_mut) {
                    (rollback.release, rollback.commit) = (*release, commit.clone());
                    rollback.requested_by.clone_from(pinned_by);
                    // A rollback undoes the number before its own. The gap stands for the rollouts that the backup lacks.
                    rollback.number += u64::from(!is_next);
                }
                let untold = bundle.rollout.as_ref().map(|rollback| (rollback.number, Bits(everyone)));
                bundle.proofs.edit_recalled(|recalled| recalled.untold = untold);
            }
            bundle.goals.pinned = pinned_by.clone().map(|by| (*release, by));
        }
        Some(Stop::Following) => {}
        _ if last.is_rollback => {
            bundle.goals.pinned = None;
            start_queued(handler, bundle);
        }
        _ => {}
    }
}
