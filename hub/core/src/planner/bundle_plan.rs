//! The working state of one bundle during planning, and its conversion into moves.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Permit;
use roaring::RoaringBitmap;

use super::fallback::Fallback;
use super::index::BundleIndex;
use super::rollout::PullLimits;
use crate::feature::Feature;
use crate::planner::guard::{self, Facts, Removals};
use crate::source::catalog::Guard;
use crate::state::command::{Bits, BundleMoves};
use crate::state::rollout::{State, Step, WaveGroup};
use crate::state::{Bundle, Fleet};

/// The constraints under which a moving bundle pulls along another that it exchanges objects with. Without this, two
/// bundles whose waves or windows never coincide would wait for each other forever.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pull {
    /// The pulling bundle has several waves, possibly in a different order than the other bundle.
    has_waves: bool,
    /// The pulling bundle has an open window in the cluster, which may never overlap with the other bundle's.
    in_window: bool,
}

impl Pull {
    /// Combines the pulls of two bundles that move together.
    pub(super) fn and(self, other: Self) -> Self {
        Self { has_waves: self.has_waves || other.has_waves, in_window: self.in_window || other.in_window }
    }
}

/// All bitmaps hold cluster numbers.
pub(super) struct BundlePlan<'a> {
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) members: Arc<BundleIndex>,
    /// Off-goal clusters that could move, ignoring the guard, the rollout and other bundles.
    pub(super) eligible: RoaringBitmap,
    /// The removals in those clusters, where there are any.
    pub(super) removals: BTreeMap<u32, Arc<Removals>>,
    /// Clusters in which the bundle waits for a dependency.
    pub(super) blocked: RoaringBitmap,
    /// Clusters that would be eligible if their goal were rendered.
    pub(super) pending: RoaringBitmap,
    /// Clusters that the guard holds.
    pub(super) held: RoaringBitmap,
    /// Clusters that wait for another bundle to take objects over, be rendered or be ready at their site, or for a freeze.
    pub(super) awaiting_transfer: RoaringBitmap,
    /// Clusters that the rollout allows to move now; `None` means all.
    pub(super) start: Option<RoaringBitmap>,
    pub(super) limits: PullLimits,
    /// Clusters whose window is open. A bundle that is pulled along ignores its own window there.
    pub(super) in_window: RoaringBitmap,
    /// Rollout steps to apply before the moves.
    pub(super) steps: Vec<Step>,
    pub(super) fallback: Fallback,
    /// Clusters that cannot move because the other bundle of a transfer cannot.
    pub(super) cancelled: RoaringBitmap,
}

impl<'a> BundlePlan<'a> {
    pub(super) fn new(name: &'a str, bundle: &'a Bundle, members: Arc<BundleIndex>) -> Self {
        let empty = RoaringBitmap::new;
        Self {
            name,
            bundle,
            members,
            eligible: empty(),
            removals: BTreeMap::new(),
            blocked: empty(),
            pending: empty(),
            held: empty(),
            awaiting_transfer: empty(),
            start: None,
            limits: PullLimits::default(),
            in_window: empty(),
            steps: Vec::new(),
            fallback: Fallback::default(),
            cancelled: empty(),
        }
    }

    pub(super) fn hold_possible_transfers(&mut self, fleet: &Fleet, facts: &impl Facts) {
        let own = (self.name, self.bundle);
        for cluster in guard::possible_transfers(fleet, facts, own, &self.removals) {
            let removals = self.removals.get(&cluster);
            match removals.and_then(|removals| guard::awaited_rendering(fleet, facts, own, cluster, removals)) {
                Some(_) => self.awaiting_transfer.insert(cluster),
                None => self.held.insert(cluster),
            };
        }
    }

    /// A wave waits for frozen clusters, so that they keep its soak and budget. A rollback goes on without those that it
    /// may not change.
    pub(super) fn hold_frozen(&mut self) {
        let frozen = self.bundle.frozen_clusters() & &self.eligible;
        if self.bundle.is_rolling_back() {
            self.eligible -= frozen;
        } else {
            self.awaiting_transfer |= frozen;
        }
    }

    /// Whether the guard and the rollout, if any, allow the move.
    fn is_allowed(&self, cluster: u32) -> bool {
        let is_started = self.start.as_ref().is_none_or(|start| start.contains(cluster));
        self.eligible.contains(cluster) && !self.held.contains(cluster) && is_started
    }

    pub(super) fn pull(&self, cluster: u32) -> Pull {
        let is_running = self.bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running);
        let has_waves = is_running && self.members.groups().len() > 1;
        Pull { has_waves, in_window: self.in_window.contains(cluster) }
    }

    /// Tries to move in a cluster together with a bundle that it exchanges objects with, and returns whether it may.
    pub(super) fn try_joint_move(&mut self, cluster: u32, pull: Pull) -> bool {
        let state = self.bundle.rollout.as_ref().map(|rollout| &rollout.state);
        let stops = self.steps.iter().any(|step| matches!(step, Step::Stop(_)));
        let is_running = state.is_none_or(|state| matches!(state, State::Running | State::Done)) && !stops;
        let is_open = self.eligible.contains(cluster)
            && !self.held.contains(cluster)
            && !self.awaiting_transfer.contains(cluster);
        let PullLimits { unapproved, window_closed, later, is_impaired } = &self.limits;
        let own = self.members.groups().iter().find(|(_, members)| members.contains(cluster));
        let is_in = |groups: &[WaveGroup]| own.is_some_and(|(own, _)| groups.contains(own));
        let is_closed = is_in(unapproved) || window_closed.contains(cluster) && !pull.in_window;
        // A bundle that is being removed needs no approval or window: it goes when the new owner arrives.
        let is_closed = is_closed && self.bundle.goal.contains_key(&cluster);
        let is_early = is_in(later) && !pull.has_waves;
        let may = is_running && !is_impaired && is_open && !self.cancelled.contains(cluster) && !is_closed && !is_early;
        if may && let Some(start) = &mut self.start {
            start.insert(cluster);
        }
        may
    }

    /// Cancels the move in a cluster, because the other bundle of a transfer cannot move there.
    pub(super) fn cancel_move(&mut self, cluster: u32) {
        self.cancelled.insert(cluster);
        self.start.get_or_insert_with(|| self.eligible.clone()).remove(cluster);
    }

    /// Marks cancelled moves as waiting for a transfer, and returns whether that changed anything.
    pub(super) fn mark_cancelled_as_waiting(&mut self) -> bool {
        let before = self.awaiting_transfer.len();
        self.awaiting_transfer |= &self.cancelled;
        self.awaiting_transfer.len() > before
    }

    /// Whether a change to another bundle's goal could change this plan.
    pub(super) fn depends_on_other_goals(&self) -> bool {
        let is_open = |removals: &Removals| {
            !removals.transferred.is_empty() || removals.counted > 0 && self.bundle.is_rolling_back()
        };
        let waits = |(cluster, removals): (&u32, &Arc<Removals>)| is_open(removals) && !self.moves_in(*cluster);
        !self.awaiting_transfer.is_empty() || self.removals.iter().any(waits)
    }

    pub(super) fn moves_in(&self, cluster: u32) -> bool {
        self.is_allowed(cluster) && !self.awaiting_transfer.contains(cluster)
    }

    pub(super) fn moving_clusters(&self) -> RoaringBitmap {
        let mut moving = &self.eligible - &self.held;
        moving -= &self.awaiting_transfer;
        if let Some(start) = &self.start {
            moving &= start;
        }
        moving
    }

    /// The moving clusters that have removals.
    pub(super) fn moving_removals(&self) -> impl Iterator<Item = (u32, &Removals)> {
        let moving = self.removals.iter().filter(|(cluster, _)| self.moves_in(**cluster));
        moving.map(|(cluster, removals)| (*cluster, &**removals))
    }

    /// The moves in `clusters`, using only fields that every replica can read.
    pub(super) fn moves(&self, fleet: &Fleet, hub: &Guard, clusters: &RoaringBitmap) -> BundleMoves {
        let (steps, Fallback { assignments: mut joins, mut permits }) = (self.steps.clone(), self.fallback.clone());
        // A cluster that was pulled along by another bundle gets the goal, not the fallback.
        let moving = self.moving_clusters();
        joins.iter_mut().for_each(|(_, clusters)| clusters.0 -= &moving);
        joins.retain(|(_, clusters)| !clusters.is_empty());
        permits.retain(|(cluster, ..)| !moving.contains(*cluster));
        let mut moves =
            BundleMoves { bundle: self.name.to_owned(), steps, fallbacks: joins, permits, ..BundleMoves::default() };
        moves.clusters = Bits(moving & clusters);
        for (cluster, removals) in self.moving_removals().filter(|(cluster, _)| clusters.contains(*cluster)) {
            let mut permit = removals.permit(hub);
            permit.protected.extend(removals.permit(&self.bundle.guard).protected);
            if permit != Permit::default() {
                moves.permits.push((cluster, permit, removals.counted));
            }
            if !removals.transferred.is_empty() {
                moves.transfers.0.insert(cluster);
            }
            for (new_owner, objects) in removals.transferred.iter().filter(|_| fleet.supports(Feature::Rollouts)) {
                if objects.iter().any(|one| !one.kind.is_shared()) {
                    moves.new_owners.entry(new_owner.clone()).or_default().0.insert(cluster);
                }
            }
            if !removals.kept.is_empty() {
                moves.orphans.0.insert(cluster);
            }
            if removals.surviving() > 0 && !self.bundle.goal.contains_key(&cluster) {
                moves.keeps_objects.0.insert(cluster);
            }
        }
        let objects =
            |cluster: u32| (cluster, self.removals.get(&cluster).map_or(0, |removals| removals.objects.len() as u64));
        moves.held = by_objects(self.held.iter().map(objects));
        moves
    }
}

/// Whether the moves would change the state: an assignment, a rollout step or the guard's holds.
pub(super) fn changes_state(fleet: &Fleet, moves: &BundleMoves) -> bool {
    let bundle = fleet.bundles.get(&moves.bundle);
    let before = bundle.into_iter().flat_map(|bundle| &bundle.held);
    let before = by_objects(before.map(|(cluster, hold)| (*cluster, hold.objects)));
    let moves_any = !moves.clusters.0.is_empty() || !moves.fallbacks.is_empty();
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
