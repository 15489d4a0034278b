//! The working state of one bundle during planning, and its conversion into moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::removals::Removals;
use hub_desired::source::catalog::Guard;
use proto_model::protected_kinds::is_custom;
use proto_model::{Identity, Permit};
use roaring::RoaringBitmap;

use super::decision::{Admitted, AdmittedMoves, Holds, Reason, Route};
use super::dependencies::DependencyWait;
use super::fallback::Fallback;
use super::holds::Decision;
use super::index::BundleIndex;
use super::slots::Slots;
use super::succession::HeadStart;
use crate::planner::guard::{self, Facts, RemovalCache};
use crate::state::command::BundleMoves;
use crate::state::rollout::{State, Step};
use crate::state::{Bundle, ClusterId, Finding, Fleet, has_reverted_assignment};

/// The constraints under which a moving bundle pulls along another that it exchanges objects with. Without this, two
/// bundles whose waves or windows never coincide would wait for each other forever.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pull {
    /// The pulling bundle has several waves, possibly in a different order than the other bundle.
    has_waves: bool,
    /// Whether one of them is a stage, whose rollout paces a takeover even with a single wave.
    is_stage: bool,
    /// The pulling bundle has an open window in the cluster, which may never overlap with the other bundle's.
    in_window: bool,
}

impl Pull {
    /// Combines the pulls of two bundles that move together.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            is_stage: self.is_stage || other.is_stage,
            has_waves: self.has_waves || other.has_waves,
            in_window: self.in_window || other.in_window,
        }
    }
}

/// All bitmaps hold cluster numbers.
pub(super) struct BundlePlan<'a> {
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) members: Arc<BundleIndex>,
    pub(super) holds: Holds,
    pub(super) dependencies: Vec<DependencyWait>,
    /// The clusters whose turn it is, by route. They move if `holds` admits them.
    pub(super) requested: BTreeMap<Route, RoaringBitmap>,
    /// The removals of the off-goal clusters that have any.
    pub(super) removals: BTreeMap<u32, Arc<Removals>>,
    /// What earlier rollbacks have left in off-goal clusters, and what their spokes must be told to orphan.
    kept: BTreeMap<u32, BTreeSet<Identity>>,
    /// Clusters whose window is open. A bundle that is pulled along ignores its own window there.
    pub(super) in_window: RoaringBitmap,
    /// Whether the current wave waits for another bundle's later wave, which may in turn wait for this bundle.
    pub(super) is_stalled: bool,
    /// Whether the current wave must exchange objects with a bundle whose rollout has stopped or is paused.
    pub(super) has_stopped_partner: bool,
    pub(super) busy_slots: u64,
    pub(super) slots: Slots,
    /// Rollout steps to apply before the moves.
    pub(super) steps: Vec<Step>,
    /// Set if they differ from the stored ones.
    pub(super) findings: Option<Vec<Finding>>,
    pub(super) fallback: Fallback,
    pub(super) head_start: HeadStart,
    /// The bundle whose withdrawn release the goal has turned out to repeat.
    pub(super) withdrawn_in: Option<String>,
    /// Offline clusters whose assignment Git has taken back. It is parked unless they get another.
    pub(super) taken_back: RoaringBitmap,
    /// The bundle has left Git, and other bundles' goals decide whether an undeclared cluster keeps it.
    may_be_replaced: bool,
}

impl<'a> BundlePlan<'a> {
    pub(super) fn new(name: &'a str, bundle: &'a Bundle, members: Arc<BundleIndex>, decision: Decision) -> Self {
        let Decision { holds, dependencies, .. } = decision;
        // Until the rollout has been evaluated, it may be any cluster's turn.
        let mut requested = BTreeMap::from([(holds.goal_route(), members.off_goal.clone())]);
        if bundle.rollout.is_some() {
            requested.insert(Route::Transfer, members.off_goal.clone());
        }
        Self {
            name,
            bundle,
            members,
            holds,
            dependencies,
            requested,
            removals: BTreeMap::new(),
            kept: BTreeMap::new(),
            in_window: RoaringBitmap::new(),
            is_stalled: false,
            has_stopped_partner: false,
            busy_slots: 0,
            slots: Slots::default(),
            steps: Vec::new(),
            findings: None,
            fallback: Fallback::default(),
            head_start: HeadStart::default(),
            withdrawn_in: None,
            taken_back: RoaringBitmap::new(),
            may_be_replaced: false,
        }
    }

    /// The off-goal clusters that no cause of their own keeps from moving.
    pub(super) fn available(&self) -> RoaringBitmap {
        let deferred = self.holds.deferred()
            & self.holds.deferred_on(Route::ClusterRemoval)
            & self.holds.deferred_on(Route::Transfer);
        &self.members.off_goal - deferred - &self.members.pending
    }

    pub(super) fn find_removals(&mut self, cache: &mut RemovalCache<'_>) {
        let members = &self.members;
        let removing = &members.with_removals - self.holds.of(Reason::Recovery) - self.holds.of(Reason::Undeclared);
        self.removals = cache.for_clusters(self.name, self.bundle, &removing);
        let known: RoaringBitmap = self.removals.keys().copied().collect();
        let unknown = ((removing - known) | &members.unknown_removals) & self.available();
        self.holds.add(Reason::MissingContent, unknown);
    }

    /// Adds the holds of the deletion guard.
    pub(super) fn guard(&mut self, fleet: &Fleet, facts: &dyn Facts, hub: &Guard, undeclared: &RoaringBitmap) {
        let bundle = self.bundle;
        let available = self.available();
        guard::spare_in_rollback(fleet, facts, (self.name, bundle), hub, &mut self.removals);
        self.kept = guard::still_kept(fleet, facts, bundle, &self.members.off_goal);
        for (cluster, removals) in &self.removals {
            let entries = guard::orphan_entries(fleet, facts, bundle, *cluster, removals);
            if !entries.is_empty() {
                self.kept.entry(*cluster).or_default().extend(entries);
            }
        }
        let mut removals = self.removals.clone();
        removals.retain(|cluster, _| available.contains(*cluster));
        let mut held: RoaringBitmap =
            guard::guarded(bundle, hub, &removals, fleet.guard_window()).into_iter().collect();
        let mut awaiting_rendering = RoaringBitmap::new();
        for cluster in guard::possible_transfers(fleet, facts, (self.name, bundle), &removals) {
            let awaited = removals
                .get(&cluster)
                .and_then(|removals| guard::awaited_rendering(fleet, facts, (self.name, bundle), cluster, removals));
            if awaited.is_some() { &mut awaiting_rendering } else { &mut held }.insert(cluster);
        }
        self.holds.add(Reason::Transfer, awaiting_rendering);
        // Two removals always need approval: a bundle that left Git together with the cluster's declaration, as in an
        // emptied repository, and a bundle that a cluster reported after a recovery but has no goal for, which the hub
        // may have forgotten. If other bundles take all its objects over, Git accounts for it.
        let is_handover = |cluster: &ClusterId| {
            removals.get(cluster).is_some_and(|removals| {
                removals.objects.is_empty() && removals.kept.is_empty() && !removals.transferred.is_empty()
            })
        };
        let reported = &bundle.assignments.discovered().0 - &self.members.targeted;
        let forgotten: RoaringBitmap = reported.into_iter().filter(|cluster| !is_handover(cluster)).collect();
        let needs_approval = (undeclared | forgotten) & available;
        self.may_be_replaced = !bundle.declaration.declared() && !undeclared.is_disjoint(&self.members.deployed);
        let changes_stage = |cluster: ClusterId| {
            bundle.goals.is_in_other_stage(cluster)
                && removals.get(&cluster).is_some_and(|removals| removals.objects.is_empty())
        };
        held.extend(
            needs_approval.iter().filter(|cluster| !guard::is_approved(bundle, *cluster) && !changes_stage(*cluster)),
        );
        // Do not ask for approval to delete objects that will be transferred.
        self.holds.add(Reason::Guard, held - self.holds.of(Reason::Transfer));
    }

    pub(super) fn find_taken_back(&mut self, disconnected: &RoaringBitmap) {
        let bundle = self.bundle;
        // A new or replaced cluster has nothing else to keep, and gets the release that its peers run.
        let installs_proven = |cluster: &ClusterId| {
            !bundle.reports.installed().contains(*cluster)
                && !bundle.assignments.applied().has_earlier(*cluster)
                && bundle.proofs.proven().get(cluster) == bundle.assigned().get(cluster)
        };
        let is_taken_back = |cluster: &ClusterId| {
            bundle.reports.unconfirmed().contains_key(cluster)
                && has_reverted_assignment(bundle, *cluster)
                && !installs_proven(cluster)
        };
        let away = (disconnected & &self.members.off_goal) - &bundle.assignments.frozen().taken_back.0;
        let away = away - self.holds.of(Reason::Recovery) - self.holds.of(Reason::Observing);
        self.taken_back = away.iter().filter(is_taken_back).collect();
    }

    pub(super) fn pull(&self, cluster: ClusterId) -> Pull {
        let is_running = self.bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running);
        let has_waves = is_running && self.members.groups().len() > 1;
        Pull { has_waves, is_stage: self.bundle.goals.stage().is_some(), in_window: self.in_window.contains(cluster) }
    }

    /// The route on which a cluster moves together with a bundle that this one exchanges objects with.
    pub(super) fn joint_route(&self, cluster: ClusterId) -> Route {
        if self.members.targeted.contains(cluster) {
            Route::Transfer
        } else if self.bundle.goals.is_in_other_stage(cluster) {
            Route::Relabel
        } else {
            Route::Handover
        }
    }

    /// The clusters that lose the bundle only when another one takes its objects over.
    pub(super) fn handed_over(&self) -> RoaringBitmap {
        let pending = self.removals.iter().filter(|(_, removals)| !removals.pending_owners.is_empty());
        (pending.map(|(cluster, _)| *cluster).collect::<RoaringBitmap>() | self.holds.of(Reason::Transfer))
            - &self.members.targeted
    }

    /// Tries to move in a cluster together with a bundle that it exchanges objects with, and returns whether it may.
    pub(super) fn try_joint_move(&mut self, cluster: ClusterId, pull: Pull) -> bool {
        let route = self.joint_route(cluster);
        let is_rollback = self.bundle.is_rolling_back();
        // A removal or a rollback brings no new revision, so an earlier wave has nothing to test.
        let may_skip_waves = self.is_stalled || route != Route::Transfer || is_rollback;
        let would_never_end = |reason: &Reason| match reason {
            Reason::Wave => pull.has_waves && may_skip_waves || pull.is_stage && !self.bundle.declaration.declared(),
            Reason::Window => pull.in_window || is_rollback,
            _ => false,
        };
        let reasons: Vec<Reason> = self.holds.against(route, cluster).collect();
        if !reasons.iter().all(would_never_end) {
            return false;
        }
        let route = match route {
            Route::Transfer if !reasons.is_empty() => Route::EarlyTransfer,
            Route::Handover if !reasons.is_empty() => Route::EarlyHandover,
            in_turn => in_turn,
        };
        self.requested.entry(route).or_default().insert(cluster);
        true
    }

    /// Whether a cluster that another bundle has pulled along gets a new revision beyond `maxConcurrent`.
    pub(super) fn exceeds_concurrency_in(&self, cluster: ClusterId) -> bool {
        let Some(rollout) = self.bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback) else { return false };
        let updating = (self.moving().clusters() & &self.members.targeted) - self.holds.of(Reason::Observing);
        let own = self.members.groups().iter().find(|(_, members)| members.contains(cluster));
        own.filter(|_| updating.contains(cluster)).is_some_and(|(group, members)| {
            self.busy_slots + updating.len() > super::rollout::slots(&rollout.policy, group, members.len())
        })
    }

    /// Leaves a cluster for a later plan, without giving its slot to another.
    pub(super) fn postpone(&mut self, cluster: ClusterId) {
        for clusters in self.requested.values_mut() {
            clusters.remove(cluster);
        }
    }

    /// Whether this bundle's side of a transfer is held for a reason that its wave does not wait for.
    pub(super) fn is_left_behind(&self, cluster: ClusterId) -> bool {
        let stops = |route: Route| self.holds.against(route, cluster).any(|reason| self.holds.leaves_behind(reason));
        stops(self.joint_route(cluster)) && stops(self.holds.goal_route())
    }

    /// Holds a cluster for the other bundle of a transfer, and returns whether that is new.
    pub(super) fn hold(&mut self, reason: Reason, cluster: ClusterId) -> bool {
        let was_held = self.holds.has(reason, cluster);
        self.holds.add(reason, [cluster].into());
        self.holds.has(reason, cluster) != was_held
    }

    /// Whether a change to another bundle, or a body that arrives, could change this plan.
    pub(super) fn depends_on_others(&self) -> bool {
        let is_open = |removals: &Removals| {
            !removals.transferred.is_empty() || removals.may_delete_wanted() && self.bundle.is_rolling_back()
        };
        let waits = |(cluster, removals): (&u32, &Arc<Removals>)| is_open(removals) && !self.moves_in(*cluster);
        let reasons =
            [Reason::Owned, Reason::Transfer, Reason::TransferLeftBehind, Reason::Dependent, Reason::MissingContent];
        self.fallback.awaits_other_bundle
            || self.may_be_replaced
            || reasons.into_iter().any(|reason| !self.holds.of(reason).is_empty())
            || self.removals.iter().any(waits)
    }

    /// The observing clusters that have a withdrawn release. They would apply it when they stop observing.
    pub(super) fn recalls(&self) -> RoaringBitmap {
        let bundle = self.bundle;
        let Some(rollout) = bundle.rollout.as_deref().filter(|rollout| rollout.turns.is_stored()) else {
            return RoaringBitmap::new();
        };
        let is_stopped = matches!(rollout.state, State::Failed(_) | State::Aborted(_));
        let is_withdrawn = |cluster: &ClusterId| {
            let Some(pair) = bundle.assigned().get(cluster) else { return false };
            if rollout.is_rollback {
                return !bundle.has_goal(*cluster);
            }
            bundle.proofs.proven().get(cluster) != Some(pair)
                && if bundle.has_goal(*cluster) {
                    is_stopped
                } else {
                    bundle.proofs.rejected_in().contains(&(*cluster, *pair))
                }
        };
        // One that has applied the bundle before gets the proven revision back. In a rollback, it gets the goal.
        let can_return = |cluster: ClusterId| !rollout.is_rollback && bundle.proofs.proven().contains_key(&cluster);
        let observing = self.holds.of(Reason::Observing).into_iter();
        observing
            .filter(|cluster| !bundle.reports.installed().contains(*cluster) || can_return(*cluster))
            .filter(is_withdrawn)
            .collect()
    }

    pub(super) fn moves_in(&self, cluster: ClusterId) -> bool {
        self.requested
            .iter()
            .any(|(route, clusters)| clusters.contains(cluster) && self.holds.against(*route, cluster).next().is_none())
    }

    pub(super) fn moving(&self) -> Admitted {
        self.requested
            .iter()
            .map(|(route, clusters)| self.holds.admit(*route, clusters))
            .fold(Admitted::default(), Admitted::or)
    }

    /// The moving clusters that have removals.
    pub(super) fn moving_removals(&self) -> impl Iterator<Item = (u32, &Removals)> {
        let moving = self.removals.iter().filter(|(cluster, _)| self.moves_in(**cluster));
        moving.map(|(cluster, removals)| (*cluster, &**removals))
    }

    /// Nobody is asked about a withdrawn release. Its approval would be mistaken for that of what its rollback has left.
    fn awaiting_deletion_approval(&self) -> RoaringBitmap {
        self.holds.of(Reason::Guard) - (self.holds.of(Reason::Withdrawn) & &self.members.targeted)
    }

    /// The moves in `clusters`.
    pub(super) fn moves(&self, fleet: &Fleet, hub: &Guard, clusters: &RoaringBitmap) -> AdmittedMoves {
        // A cluster that was pulled along by another bundle gets the goal, not the fallback.
        let moving = self.moving();
        let proven = self
            .fallback
            .assignments
            .iter()
            .map(|((route, pair), clusters)| (*pair, self.holds.admit(*route, clusters).without(&moving)));
        let mut permits = self.fallback.permits.clone();
        permits.retain(|(cluster, ..)| !moving.clusters().contains(*cluster));
        permits.extend(self.head_start.permits.iter().cloned());
        let withdrawn_in = self.withdrawn_in.clone();
        let mut moves = BundleMoves {
            bundle: self.name.to_owned(),
            steps: self.steps.clone(),
            permits,
            withdrawn_in,
            ..BundleMoves::default()
        };
        let mut kept = self.kept.clone();
        kept.retain(|cluster, _| clusters.contains(*cluster) && moving.clusters().contains(*cluster));
        for (cluster, removals) in self.moving_removals().filter(|(cluster, _)| clusters.contains(*cluster)) {
            let mut permit = removals.permit(hub);
            permit.protected.extend(removals.permit(self.bundle.deletions.guard()).protected);
            if guard::is_approved(self.bundle, cluster) {
                // The spoke may find that such an object owns a CRD or Namespace.
                permit
                    .protected
                    .extend(removals.objects.iter().map(|id| &id.kind).filter(|kind| is_custom(kind)).cloned());
            }
            permit.keep.extend(kept.remove(&cluster).unwrap_or_default());
            if permit != Permit::default() {
                moves.permits.push((cluster, permit, removals.counted));
            }
            if !removals.transferred.is_empty() {
                moves.transfers.0.insert(cluster);
            }
            for (new_owner, objects) in &removals.transferred {
                if objects.iter().any(|one| !one.kind.is_shared()) {
                    moves.new_owners.entry(new_owner.clone()).or_default().0.insert(cluster);
                }
            }
            if !removals.kept.is_empty() {
                moves.orphans.0.insert(cluster);
            }
            if removals.surviving() > 0 && !self.bundle.goal().contains_key(&cluster) {
                moves.keeps_objects.0.insert(cluster);
            }
        }
        moves
            .permits
            .extend(kept.into_iter().map(|(cluster, keep)| (cluster, Permit { keep, ..Permit::default() }, 0)));
        let objects = |cluster: ClusterId| {
            (cluster, self.removals.get(&cluster).map_or(0, |removals| removals.objects.len() as u64))
        };
        moves.held = by_objects(self.awaiting_deletion_approval().iter().map(objects));
        let proven: Vec<_> = proven.collect();
        let unmoved = &self.taken_back - moving.clusters() - self.head_start.clusters.clusters();
        moves.parks = Bits(proven.iter().fold(unmoved, |unmoved, (_, admitted)| unmoved - admitted.clusters()));
        let is_synced = |number: &u32| fleet.by_number(*number).is_some_and(|(_, known)| fleet.is_resynced(known));
        let recalls =
            self.holds.admit(Route::Recall, &self.recalls().into_iter().filter(is_synced).collect()).without(&moving);
        AdmittedMoves::new(moving.within(clusters), proven, self.head_start.clusters.clone(), recalls, moves)
    }
}

/// Whether the moves would change the state: an assignment, a rollout step or the guard's holds.
pub(super) fn changes_state(fleet: &Fleet, moves: &BundleMoves) -> bool {
    let bundle = fleet.bundles().get(&moves.bundle);
    let before = bundle.into_iter().flat_map(|bundle| bundle.deletions.held());
    let before = by_objects(before.map(|(cluster, hold)| (*cluster, hold.objects)));
    let moves_any = !moves.clusters.0.is_empty() || moves.has_side_moves();
    moves_any || !moves.steps.is_empty() || before != moves.held
}

/// Groups held clusters by object count, which keeps the entry small for any number of clusters.
fn by_objects(held: impl Iterator<Item = (u32, u64)>) -> Vec<(u64, Bits)> {
    let mut sets: BTreeMap<u64, RoaringBitmap> = BTreeMap::new();
    for (cluster, objects) in held {
        sets.entry(objects).or_default().insert(cluster);
    }
    sets.into_iter().map(|(objects, clusters)| (objects, Bits(clusters))).collect()
}
