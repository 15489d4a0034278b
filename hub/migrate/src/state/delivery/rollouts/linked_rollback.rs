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

use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::Guard;
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::backfill::GoalId;
use crate::state::command::BundleMoves;
use crate::state::delivery::assignments::track_record::{has_worked, inherit_track_record};
use crate::state::delivery::decisions::target::is_ruled_out;
use crate::state::delivery::releases::revived::commit_for_new_clusters;
use crate::state::delivery::rollouts::actions::reject;
use crate::state::delivery::rollouts::rollback::{replace_goal_for_rollback, revision_of};
use crate::state::delivery::rollouts::shared_commits::take_dependents_back;
use crate::state::delivery::rollouts::supersede::{as_failed, start_next_rollout};
use crate::state::delivery::rollouts::verdicts::is_failing;
use crate::state::delivery::rollouts::withdrawal::lift_linked_withdrawals;
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::rollout::Rollout;
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Past, Revision};

/// Objects that have moved to or from another bundle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PastTransfer {
    /// This bundle's revision that moved them.
    pub(crate) revision: Digest,
    /// If that was its first: a revision without clusters, which stands for the time before.
    pub(in crate::state::delivery) origin: Option<Digest>,
    pub(crate) clusters: Bits,
    /// Those that did not have this bundle before.
    pub(crate) installed: Bits,
    other: String,
    /// The other bundle's previous assignments. It may have left Git since, so its settings are kept too.
    other_pairs: Column<PairId>,
    other_guard: Guard,
    other_path: String,
    /// The commit of its last completed revision, for new clusters; empty if there is none. From level 12.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    other_commit: String,
    /// The clusters whose previous assignment was from a later, unfinished rollout. From level 12.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    ahead: Bits,
}

impl PastTransfer {
    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &PairId> {
        self.other_pairs.values()
    }
}

impl Bundle {
    /// The bundle whose rollback this one follows.
    pub(crate) fn followed_rollback(&self) -> Option<&str> {
        self.turns()?.follows.as_deref()
    }
}

/// Call it before either bundle is assigned its goal in `clusters`. `had_bundle` are those that already run this one.
pub(in crate::state::delivery) fn record_transfer(
    bundle: &mut Bundle,
    other_name: &str,
    other: &Bundle,
    clusters: &RoaringBitmap,
    had_bundle: &RoaringBitmap,
) {
    let Some(revision) = bundle.current_revision().map(|revision| revision.id) else { return };
    let is_same = |transfer: &PastTransfer| transfer.revision == revision && transfer.other == other_name;
    if !bundle.past.transfers.iter().any(is_same) {
        let is_first = bundle.past.revisions.iter().next().is_some_and(|first| first.id == revision)
            && bundle.assignments.pairs.keys().all(|cluster| bundle.past.before_rename.contains_key(cluster));
        let earlier =
            other.last_completed_revision().or_else(|| other.past.revisions.iter().rev().nth(1)).filter(|_| is_first);
        let targets = bundle.goals.in_force.keys().copied().collect();
        let origin = earlier.and_then(|earlier| {
            Arc::make_mut(&mut bundle.past.revisions).prepend_empty(&earlier.commit, earlier.release, targets)
        });
        bundle.past.transfers.push_back(PastTransfer {
            revision,
            origin,
            clusters: Bits::default(),
            installed: Bits::default(),
            other: other_name.into(),
            other_pairs: Column::new(),
            other_guard: other.deletions.guard.clone(),
            other_path: other.declaration.path.clone(),
            other_commit: String::new(),
            ahead: Bits::default(),
        });
        bundle.past.transfers =
            bundle.past.transfers.skip(bundle.past.transfers.len().saturating_sub(limits::RELEASES_KEPT));
    }
    let Some(transfer) = bundle.past.transfers.iter_mut().find(|transfer| is_same(transfer)) else { return };
    transfer.clusters.0 |= clusters;
    transfer.installed.0 |= clusters - had_bundle;
    for cluster in clusters {
        transfer.other_pairs.remove(&cluster);
        transfer.other_pairs.extend(other.assignments.pairs.get(&cluster).map(|pair| (cluster, *pair)));
    }
}

fn may_stop_following(delivery: &Delivery, bundle: &Bundle) -> bool {
    let Some(leader) = bundle.followed_rollback() else { return false };
    let Some(leader) = delivery.bundles.get(leader) else { return true };
    // A dependent has nothing to deploy until the fix, unless Git has changed it again.
    if let Some(commit) = bundle.turns().and_then(|turns| turns.shared_commit.as_deref()) {
        let is_changed = bundle.past.changes.last_commit() != Some(commit) && !bundle.is_held_back();
        return !leader.has_stopped() || is_changed;
    }
    // A finished rollback stays as the last rollout if Git asks for what it has restored.
    !leader.is_rolling_back() || leader.goals.queued.is_none()
}

/// A bundle that follows may have completed its side of the transfer. New clusters must get what it returns to.
fn restore_proof(delivery: &mut Delivery, bundle: &mut Bundle, target: Digest) {
    let completed = Vec::from_iter(bundle.past.revisions.completed().map(|revision| revision.id));
    let Some(newer) = completed.iter().position(|id| *id == target).filter(|newer| *newer > 0) else { return };
    completed.into_iter().take(newer).for_each(|id| bundle.past.unmark_completed(id));
    let pairs = delivery.retained_pairs(bundle, GoalId::Revision(target));
    bundle.proofs.proven = pairs.into_iter().map(|(cluster, pair)| (cluster, delivery.pairs.intern(pair))).collect();
}

/// For each other bundle, the oldest transfer that a rollback crosses in each cluster.
fn crossed_transfers<'a>(
    delivery: &Delivery,
    bundle: &'a Bundle,
) -> BTreeMap<&'a str, BTreeMap<u32, &'a PastTransfer>> {
    let mut crossed: BTreeMap<&str, BTreeMap<u32, &PastTransfer>> = BTreeMap::new();
    for transfer in &bundle.past.transfers {
        let Some(position) = bundle.past.revisions.iter().position(|revision| revision.id == transfer.revision) else {
            continue;
        };
        let crosses = |cluster: &ClusterId| match delivery.goal(bundle, *cluster) {
            _ if bundle.has_goal(*cluster) || bundle.is_spared_by_rollback(*cluster) => false,
            Some(target) => {
                delivery.contents_of(bundle, *cluster).iter().skip(position).flatten().all(|(pair, _)| *pair != target)
            }
            None => transfer.installed.contains(*cluster),
        };
        for cluster in transfer.clusters.0.iter().filter(crosses) {
            crossed.entry(&transfer.other).or_default().entry(cluster).or_insert(transfer);
        }
    }
    crossed
}

impl DeliveryHandler<'_> {
    /// Makes bundles follow the rollbacks that have begun in an entry, and releases them from those that have ended.
    pub(in crate::state) fn link_rollbacks(&mut self) {
        let is_unlinked = |bundle: &Bundle| bundle.turns().is_some_and(|turns| turns.is_unlinked);
        while let Some((name, bundle)) = self.delivery.bundles.iter().find(|(_, bundle)| is_unlinked(bundle)) {
            let name = name.clone();
            let mut bundle = Bundle::clone(bundle);
            bundle.edit_turns(|turns| turns.is_unlinked = false);
            let leader = bundle.followed_rollback().unwrap_or(&name);
            for (other, transfers) in
                crossed_transfers(self.delivery, &bundle).into_iter().filter(|(other, _)| *other != leader)
            {
                follow_rollback(self, other, &transfers, leader, &bundle, leader == name);
            }
            take_dependents_back(self, &name, &bundle, leader);
            self.delivery.bundles.insert(name, Arc::new(bundle));
        }
        lift_linked_withdrawals(self);
        let released = self.delivery.bundles.iter().filter(|(_, bundle)| may_stop_following(self.delivery, bundle));
        for (name, mut bundle) in Vec::from_iter(released.map(|(name, bundle)| (name.clone(), Bundle::clone(bundle)))) {
            bundle.edit_turns(|turns| turns.follows = None);
            start_next_rollout(self, &mut bundle);
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            tidy_bundle(self, &name);
        }
    }
}

/// Call it before an entry's moves. A rename with `replaces` and a change of stage keep their history by other means.
pub(in crate::state::delivery) fn record_past_transfers(handler: &mut DeliveryHandler<'_>, all: &[&BundleMoves]) {
    let transfers =
        all.iter().flat_map(|moves| moves.new_owners.iter().map(|(to, clusters)| (&moves.bundle, to, clusters)));
    for (from, to, clusters) in transfers {
        let Some((old, new)) =
            handler.delivery.bundles.get(from).cloned().zip(handler.delivery.bundles.get(to).cloned())
        else {
            continue;
        };
        let arriving = all.iter().find(|moves| moves.bundle == *to).map(|moves| &moves.clusters.0 & &clusters.0);
        let clusters = arriving.unwrap_or_default() - &old.goals.other_stages.0;
        if clusters.is_empty() {
            continue;
        }
        if handler.delivery.renamed_from(&new).any(|(name, _)| name == from) {
            let renamed = handler.delivery.bundles.get_mut(to).map(Arc::make_mut);
            renamed.into_iter().for_each(|renamed| inherit_track_record(renamed, &old, &clusters));
            continue;
        }
        let sides =
            [(from, &old), (to, &new)].map(|(name, bundle)| Side::of(handler.delivery, name, bundle, &clusters));
        let [giving, taking] = &sides;
        for (name, own, other) in [(from, giving, taking), (to, taking, giving)] {
            if old.is_rolling_back() || new.is_rolling_back() {
                handler.delivery.edit(name, |bundle| bundle.past.undo_transfer(&other.name, &clusters));
            } else if own.name != other.name {
                let had_bundle = own.bundle.assignments.pairs.key_set();
                handler.delivery.edit(&own.name, |bundle| {
                    record_transfer(bundle, &other.name, &other.bundle, &clusters, &had_bundle);
                });
            }
        }
    }
}

/// One side of a transfer. A bundle that is being renamed with `replaces` counts as one under both names.
struct Side {
    /// The new name.
    name: String,
    /// With the former name's assignments.
    bundle: Bundle,
}

impl Side {
    fn of(delivery: &Delivery, name: &str, bundle: &Bundle, clusters: &RoaringBitmap) -> Self {
        let (name, renamed) = delivery.renamed_to(name).unwrap_or((name, bundle));
        let mut bundle = renamed.clone();
        for (_, former) in delivery.renamed_from(renamed) {
            for cluster in clusters.iter().filter(|cluster| !renamed.assigned().contains_key(cluster)) {
                bundle.assignments.pairs.extend(former.assigned().get(&cluster).map(|pair| (cluster, *pair)));
            }
        }
        Self { name: name.to_owned(), bundle }
    }
}

pub(in crate::state::delivery) fn rename_in_past_transfers(handler: &mut DeliveryHandler<'_>, old: &str, new: &str) {
    for (name, bundle) in &handler.delivery.bundles.clone() {
        if bundle.past.transfers.iter().any(|transfer| transfer.other == old) {
            let mut bundle = Bundle::clone(bundle);
            bundle
                .past
                .transfers
                .iter_mut()
                .filter(|transfer| transfer.other == old)
                .for_each(|transfer| new.clone_into(&mut transfer.other));
            handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        }
    }
}

/// A bundle that is in a rollback of its own stays in it. `is_direct`: `partner` is the leader itself.
fn follow_rollback(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    transfers: &BTreeMap<u32, &PastTransfer>,
    leader: &str,
    partner: &Bundle,
    is_direct: bool,
) {
    let mut bundle = handler.delivery.bundle_or_new(name);
    let is_free = !bundle.is_held_back() && bundle.followed_rollback().is_none()
        || is_direct && bundle.followed_rollback() == Some(leader);
    let Some(rollback) = partner.rollout.as_deref().filter(|_| is_free && !bundle.goals.stale) else { return };
    let mut goal = bundle.assignments.pairs.clone();
    for (cluster, transfer) in transfers {
        goal.remove(cluster);
        if let Some(&pair) = transfer.other_pairs.get(cluster) {
            let earlier = bundle.way_back(*cluster).filter(|_| bundle.proofs.track_record.has_failed(*cluster, pair));
            goal.insert(*cluster, earlier.unwrap_or(pair));
        }
        if bundle.past.releases.is_empty() {
            bundle.declaration.path.clone_from(&transfer.other_path);
            bundle.deletions.guard = transfer.other_guard.clone();
            bundle.goals.guard = transfer.other_guard.clone();
        }
    }
    begin_following(handler, &mut bundle, goal, &RoaringBitmap::new(), leader, rollback);
    handler.delivery.bundles.insert(name.to_owned(), Arc::new(bundle));
}

pub(super) fn begin_following(
    handler: &mut DeliveryHandler<'_>,
    bundle: &mut Bundle,
    goal: Column<PairId>,
    stranded: &RoaringBitmap,
    leader: &str,
    rollback: &Rollout,
) {
    if let Some(failed) = bundle.rollout.as_deref().and_then(as_failed) {
        let failed_goal = bundle.goals.in_force.clone();
        reject(handler.delivery, bundle, &failed_goal, &failed);
    }
    // With the same waves, both bundles reach each cluster together.
    let own = bundle.rollout.as_deref().cloned().unwrap_or_default();
    let last = Rollout { policy: rollback.policy.clone(), ..own };
    let revision = revision_of(handler.delivery, bundle, &goal);
    revision.into_iter().for_each(|id| restore_proof(handler.delivery, bundle, id));
    replace_goal_for_rollback(handler, bundle, &last, goal, revision, stranded);
    if let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) {
        rollout.broken.0 |= &rollback.broken.0;
        rollout.turns.edit(|turns| turns.follows = Some(leader.to_owned()));
    }
}

impl Past {
    /// The commit that a bundle had completed when it gave this one objects.
    pub(in crate::state::delivery) fn commit_before_transfer(&self, other: &str) -> Option<&str> {
        let transfer = self.transfers.iter().rfind(|transfer| transfer.other == other)?;
        (!transfer.other_commit.is_empty()).then_some(&transfer.other_commit)
    }

    /// The bundles that this one has exchanged objects with.
    pub(crate) fn transfer_partners(&self) -> impl Iterator<Item = &str> {
        self.transfers.iter().map(|transfer| transfer.other.as_str())
    }

    pub(in crate::state::delivery) fn was_installed_by_transfer(&self, cluster: ClusterId) -> bool {
        self.transfers.iter().any(|transfer| transfer.installed.contains(cluster))
    }

    pub(in crate::state::delivery) fn is_origin(&self, revision: &Digest) -> bool {
        self.transfers.iter().any(|transfer| transfer.origin.as_ref() == Some(revision))
    }

    pub(in crate::state::delivery) fn revision_before_first_transfer(&self) -> Option<&Revision> {
        self.transfers.iter().find_map(|transfer| self.revisions.get(transfer.origin.as_ref()?))
    }

    /// A rollback has moved the objects back in `clusters`.
    pub(in crate::state::delivery) fn undo_transfer(&mut self, other_name: &str, clusters: &RoaringBitmap) {
        let mut remaining = clusters.clone();
        for transfer in self.transfers.iter_mut().rev().filter(|transfer| transfer.other == other_name) {
            let undone = &transfer.clusters.0 & &remaining;
            transfer.clusters.0 -= &undone;
            remaining -= undone;
        }
    }
}

/// Call it after [`record_past_transfers`]. The previous owner may leave Git, and its proofs and failures go with it.
pub(in crate::state::delivery) fn keep_proofs_of_previous_owners(
    handler: &mut DeliveryHandler<'_>,
    all: &[&BundleMoves],
) {
    for (from, to, clusters) in
        all.iter().flat_map(|moves| moves.new_owners.iter().map(|(to, clusters)| (&moves.bundle, to, clusters)))
    {
        let Some(old) = handler.delivery.bundles.get(from).filter(|old| !old.is_rolling_back()).cloned() else {
            continue;
        };
        let commit = commit_for_new_clusters(&old);
        let good =
            clusters.0.iter().filter_map(|cluster| Some((cluster, before_failure(handler.delivery, &old, cluster)?)));
        let good = Vec::from_iter(good);
        let good =
            Vec::from_iter(good.into_iter().map(|(cluster, pair)| (cluster, handler.delivery.pairs.intern(pair))));
        let from = handler.delivery.renamed_to(from).map_or(from.as_str(), |(name, _)| name).to_owned();
        handler.delivery.edit(to, |new| {
            let current = new.current_revision().map(|revision| revision.id);
            let is_new = |transfer: &&mut PastTransfer| transfer.other == from && Some(transfer.revision) == current;
            for transfer in new.past.transfers.iter_mut().filter(is_new) {
                transfer.other_commit = commit.unwrap_or_default().into();
                let recorded =
                    Vec::from_iter(good.iter().filter(|(cluster, _)| transfer.other_pairs.contains_key(cluster)));
                transfer.other_pairs.extend(recorded.into_iter().copied());
                let is_ahead = |cluster: &ClusterId| {
                    let (previous, proven) = (transfer.other_pairs.get(cluster), old.proofs.proven.get(cluster));
                    previous.is_some()
                        && proven.is_some()
                        && previous != proven
                        && !old.proofs.missed.contains(*cluster)
                };
                let ahead: RoaringBitmap = clusters.0.iter().filter(is_ahead).collect();
                transfer.ahead.0 |= ahead;
            }
        });
    }
}

/// A cluster's previous content, if its assignment has failed there.
fn before_failure(delivery: &Delivery, bundle: &Bundle, cluster: ClusterId) -> Option<Pair> {
    let id = *bundle.assigned().get(&cluster)?;
    let is_on_record = bundle.proofs.track_record.has_failed(cluster, id);
    if !is_on_record && !is_failing(bundle, cluster) {
        return None;
    }
    if bundle.rollout.is_some() {
        let way_back = bundle.way_back(cluster).filter(|_| is_on_record || !has_worked(bundle, cluster, id));
        return delivery.pair_of(way_back);
    }
    let assigned = delivery.pairs.pair(id)?;
    // Without waves, no rollout has judged it.
    let earlier = delivery.contents_of(bundle, cluster).into_iter().rev().flatten().map(|(pair, _)| pair);
    let mut earlier = earlier.skip_while(|pair| *pair != assigned);
    earlier.find(|pair| *pair != assigned && !pair.is_withheld() && !is_ruled_out(delivery, bundle, cluster, *pair))
}
