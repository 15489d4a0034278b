//! Takes objects back to the bundle that had them, when a rollback crosses a split, a merge or a renamed folder. From level 11.
//!
//! Each side of a transfer remembers what the other had before it. A rollback to before the transfer makes the other
//! bundle *follow* in those clusters:
//!
//! | the commit | `drover rollback web` also |
//! |---|---|
//! | moved a Deployment from `web` to the new bundle `worker` | removes `worker` |
//! | merged `worker` into `web` | installs `worker` again, although Git no longer has it |
//! | renamed the folder `shop` to `web` | installs `shop` again, and removes `web` |
//!
//! **Invariant:** nothing is withdrawn in a bundle that follows, unless it has failed too. Its goal from Git starts again when the other's rollback is
//! over, and then waits for that bundle's fix wherever they exchange objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Bits;
use hub_desired::source::catalog::Guard;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::backfill::GoalId;
use crate::state::command::BundleMoves;
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::Rollout;
use crate::state::{Bundle, Column, Delivery, Revision};

/// Objects that have moved to or from another bundle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PastTransfer {
    /// This bundle's revision that moved them.
    pub(in crate::state::delivery) revision: Digest,
    /// If that was its first: a revision without clusters, which stands for the time before.
    pub(in crate::state::delivery) origin: Option<Digest>,
    clusters: Bits,
    /// Those that did not have this bundle before.
    installed: Bits,
    other: String,
    /// The other bundle's previous assignments. It may have left Git since, so its settings are kept too.
    other_pairs: Column<u32>,
    other_guard: Guard,
    other_path: String,
}

impl PastTransfer {
    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &u32> {
        self.other_pairs.values()
    }
}

impl Bundle {
    /// The bundle whose rollback this one follows.
    #[must_use]
    pub fn followed_rollback(&self) -> Option<&str> {
        self.turns()?.follows.as_deref()
    }

    /// The bundles that this one has exchanged objects with.
    pub fn transfer_partners(&self) -> impl Iterator<Item = &str> {
        self.past_transfers.iter().map(|transfer| transfer.other.as_str())
    }

    pub(in crate::state::delivery) fn was_installed_by_transfer(&self, cluster: u32) -> bool {
        self.past_transfers.iter().any(|transfer| transfer.installed.contains(cluster))
    }

    pub(in crate::state::delivery) fn is_origin(&self, revision: &Digest) -> bool {
        self.past_transfers.iter().any(|transfer| transfer.origin.as_ref() == Some(revision))
    }

    pub(in crate::state::delivery) fn revision_before_first_transfer(&self) -> Option<&Revision> {
        self.past_transfers.iter().find_map(|transfer| self.revisions.get(transfer.origin.as_ref()?))
    }

    /// Call it before either bundle is assigned its goal in `clusters`.
    fn record_transfer(&mut self, other_name: &str, other: &Self, clusters: &RoaringBitmap) {
        let Some(revision) = self.current_revision().map(|revision| revision.id) else { return };
        let is_same = |transfer: &PastTransfer| transfer.revision == revision && transfer.other == other_name;
        if !self.past_transfers.iter().any(is_same) {
            let is_first =
                self.revisions.iter().next().is_some_and(|first| first.id == revision) && self.assigned.is_empty();
            let earlier =
                other.last_completed_revision().or_else(|| other.revisions.iter().rev().nth(1)).filter(|_| is_first);
            let targets = self.goal.keys().copied().collect();
            let origin = earlier.and_then(|earlier| {
                Arc::make_mut(&mut self.revisions).prepend_empty(&earlier.commit, earlier.release, targets)
            });
            self.past_transfers.push_back(PastTransfer {
                revision,
                origin,
                clusters: Bits::default(),
                installed: Bits::default(),
                other: other_name.into(),
                other_pairs: Column::new(),
                other_guard: other.guard.clone(),
                other_path: other.path.clone(),
            });
            self.past_transfers =
                self.past_transfers.skip(self.past_transfers.len().saturating_sub(limits::RELEASES_KEPT));
        }
        let Some(transfer) = self.past_transfers.iter_mut().find(|transfer| is_same(transfer)) else { return };
        transfer.clusters.0 |= clusters;
        transfer.installed.0.extend(clusters.iter().filter(|cluster| !self.assigned.contains_key(cluster)));
        for cluster in clusters {
            transfer.other_pairs.remove(&cluster);
            transfer.other_pairs.extend(other.assigned.get(&cluster).map(|pair| (cluster, *pair)));
        }
    }

    /// A rollback has moved the objects back in `clusters`.
    fn undo_transfer(&mut self, other_name: &str, clusters: &RoaringBitmap) {
        let mut remaining = clusters.clone();
        for transfer in self.past_transfers.iter_mut().rev().filter(|transfer| transfer.other == other_name) {
            let undone = &transfer.clusters.0 & &remaining;
            transfer.clusters.0 -= &undone;
            remaining -= undone;
        }
    }
}

impl Delivery {
    fn may_stop_following(&self, bundle: &Bundle) -> bool {
        let Some(leader) = bundle.followed_rollback() else { return false };
        let Some(leader) = self.bundles.get(leader) else { return true };
        // A dependent has nothing to deploy until the fix, unless Git has changed it again.
        if let Some(commit) = bundle.turns().and_then(|turns| turns.shared_commit.as_deref()) {
            let is_changed = bundle.changes.last_commit() != Some(commit) && !bundle.is_held_back();
            return !leader.has_stopped() || is_changed;
        }
        // A finished rollback stays as the last rollout if Git asks for what it has restored.
        !leader.is_rolling_back() || leader.queued.is_none()
    }

    /// A bundle that follows may have completed its side of the transfer. New clusters must get what it returns to.
    fn restore_proof(&mut self, bundle: &mut Bundle, target: Digest) {
        let completed = Vec::from_iter(bundle.revisions.completed().map(|revision| revision.id));
        let Some(newer) = completed.iter().position(|id| *id == target).filter(|newer| *newer > 0) else { return };
        completed.into_iter().take(newer).for_each(|id| bundle.unmark_completed(id));
        let pairs = self.retained_pairs(bundle, GoalId::Revision(target));
        bundle.proven = pairs.into_iter().map(|(cluster, pair)| (cluster, self.pairs.intern(pair))).collect();
    }

    /// For each other bundle, the oldest transfer that a rollback crosses in each cluster.
    fn crossed_transfers<'a>(&self, bundle: &'a Bundle) -> BTreeMap<&'a str, BTreeMap<u32, &'a PastTransfer>> {
        let mut crossed: BTreeMap<&str, BTreeMap<u32, &PastTransfer>> = BTreeMap::new();
        for transfer in &bundle.past_transfers {
            let Some(position) = bundle.revisions.iter().position(|revision| revision.id == transfer.revision) else {
                continue;
            };
            let crosses = |cluster: &u32| match self.goal(bundle, *cluster) {
                _ if bundle.has_goal(*cluster) || bundle.is_spared_by_rollback(*cluster) => false,
                Some(target) => {
                    self.contents_of(bundle, *cluster).iter().skip(position).flatten().all(|(pair, _)| *pair != target)
                }
                None => transfer.installed.contains(*cluster),
            };
            for cluster in transfer.clusters.0.iter().filter(crosses) {
                crossed.entry(&transfer.other).or_default().entry(cluster).or_insert(transfer);
            }
        }
        crossed
    }
}

impl DeliveryHandler<'_> {
    /// Call it before an entry's moves. A rename with `replaces` and a change of stage keep their history by other means.
    pub(in crate::state::delivery) fn record_past_transfers(&mut self, all: &[&BundleMoves]) {
        let transfers =
            all.iter().flat_map(|moves| moves.new_owners.iter().map(|(to, clusters)| (&moves.bundle, to, clusters)));
        for (from, to, clusters) in transfers.filter(|_| self.header.supports(Feature::TrackRecords)) {
            let Some((old, new)) = self.delivery.bundles.get(from).cloned().zip(self.delivery.bundles.get(to).cloned())
            else {
                continue;
            };
            let arriving = all.iter().find(|moves| moves.bundle == *to).map(|moves| &moves.clusters.0 & &clusters.0);
            let clusters = arriving.unwrap_or_default() - &old.other_stages.0;
            if clusters.is_empty() {
                continue;
            }
            if self.delivery.renamed_from(&new).any(|(name, _)| name == from) {
                let renamed = self.delivery.bundles.get_mut(to).map(Arc::make_mut);
                renamed.into_iter().for_each(|renamed| renamed.inherit_track_record(&old, &clusters));
                continue;
            }
            for (name, other_name, other) in [(from, to, &new), (to, from, &old)] {
                let Some(bundle) = self.delivery.bundles.get_mut(name).map(Arc::make_mut) else { continue };
                if old.is_rolling_back() || new.is_rolling_back() {
                    bundle.undo_transfer(other_name, &clusters);
                } else {
                    bundle.record_transfer(other_name, other, &clusters);
                }
            }
        }
    }

    pub(in crate::state::delivery) fn rename_in_past_transfers(&mut self, old: &str, new: &str) {
        for (name, bundle) in &self.delivery.bundles.clone() {
            if bundle.past_transfers.iter().any(|transfer| transfer.other == old) {
                let mut bundle = Bundle::clone(bundle);
                bundle
                    .past_transfers
                    .iter_mut()
                    .filter(|transfer| transfer.other == old)
                    .for_each(|transfer| new.clone_into(&mut transfer.other));
                self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            }
        }
    }

    /// Makes bundles follow the rollbacks that have begun in an entry, and releases them from those that have ended.
    pub(in crate::state) fn link_rollbacks(&mut self) {
        let is_unlinked = |bundle: &Bundle| bundle.turns().is_some_and(|turns| turns.is_unlinked);
        while let Some((name, bundle)) = self.delivery.bundles.iter().find(|(_, bundle)| is_unlinked(bundle)) {
            let name = name.clone();
            let mut bundle = Bundle::clone(bundle);
            bundle.edit_turns(|turns| turns.is_unlinked = false);
            let leader = bundle.followed_rollback().unwrap_or(&name);
            for (other, transfers) in
                self.delivery.crossed_transfers(&bundle).into_iter().filter(|(other, _)| *other != leader)
            {
                self.follow_rollback(other, &transfers, leader, &bundle, leader == name);
            }
            self.take_dependents_back(&name, &bundle, leader);
            self.delivery.bundles.insert(name, Arc::new(bundle));
        }
        self.lift_linked_withdrawals();
        let released = self.delivery.bundles.iter().filter(|(_, bundle)| self.delivery.may_stop_following(bundle));
        for (name, mut bundle) in Vec::from_iter(released.map(|(name, bundle)| (name.clone(), Bundle::clone(bundle)))) {
            bundle.edit_turns(|turns| turns.follows = None);
            self.start_next_rollout(&mut bundle);
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            self.tidy_bundle(&name);
        }
    }

    /// A bundle that is in a rollback of its own stays in it. `is_direct`: `partner` is the leader itself.
    fn follow_rollback(
        &mut self,
        name: &str,
        transfers: &BTreeMap<u32, &PastTransfer>,
        leader: &str,
        partner: &Bundle,
        is_direct: bool,
    ) {
        let mut bundle = self.delivery.bundle_or_new(name);
        let is_free = !bundle.is_held_back() && bundle.followed_rollback().is_none()
            || is_direct && bundle.followed_rollback() == Some(leader);
        let Some(rollback) = partner.rollout.as_deref().filter(|_| is_free && !bundle.stale) else { return };
        let mut goal = bundle.assigned.clone();
        for (cluster, transfer) in transfers {
            goal.remove(cluster);
            if let Some(&pair) = transfer.other_pairs.get(cluster) {
                let earlier = bundle.way_back(*cluster).filter(|_| bundle.track_record.has_failed(*cluster, pair));
                goal.insert(*cluster, earlier.unwrap_or(pair));
            }
            if bundle.releases.is_empty() {
                bundle.path.clone_from(&transfer.other_path);
                bundle.guard = transfer.other_guard.clone();
                bundle.goal_guard = transfer.other_guard.clone();
            }
        }
        self.begin_following(&mut bundle, goal, &RoaringBitmap::new(), leader, rollback);
        self.delivery.bundles.insert(name.to_owned(), Arc::new(bundle));
    }

    pub(super) fn begin_following(
        &mut self,
        bundle: &mut Bundle,
        goal: Column<u32>,
        stranded: &RoaringBitmap,
        leader: &str,
        rollback: &Rollout,
    ) {
        if let Some(failed) = bundle.rollout.as_deref().and_then(Rollout::as_failed) {
            let failed_goal = bundle.goal.clone();
            self.delivery.reject(bundle, &failed_goal, &failed);
        }
        // With the same waves, both bundles reach each cluster together.
        let own = bundle.rollout.as_deref().cloned().unwrap_or_default();
        let last = Rollout { policy: rollback.policy.clone(), ..own };
        let revision = self.delivery.revision_of(bundle, &goal);
        revision.into_iter().for_each(|id| self.delivery.restore_proof(bundle, id));
        self.replace_goal_for_rollback(bundle, &last, goal, revision, stranded);
        if let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) {
            rollout.broken.0 |= &rollback.broken.0;
            rollout.edit_turns(|turns| turns.follows = Some(leader.to_owned()));
        }
    }
}
