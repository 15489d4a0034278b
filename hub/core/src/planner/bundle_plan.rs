//! What is known of the moves of one bundle while they are planned.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Permit;
use roaring::RoaringBitmap;

use super::fallback::Meanwhile;
use super::index::Members;
use super::rollout::Bounds;
use crate::planner::guard::Loss;
use crate::source::catalog::Guard;
use crate::state::command::{Bits, BundleMoves};
use crate::state::rollout::{Place, State, Step};
use crate::state::{Bundle, Fleet, ROLLOUT_LEVEL};

/// How a bundle that has its turn in a cluster takes another one along. Two that wait for each other would wait for ever.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pull {
    /// It goes from wave to wave, maybe in another order than the other one.
    has_waves: bool,
    /// It has windows there, maybe never at the same time as the other one, and they are open.
    in_window: bool,
}

impl Pull {
    /// That of two that go together.
    pub(super) fn and(self, other: Self) -> Self {
        Self { has_waves: self.has_waves || other.has_waves, in_window: self.in_window || other.in_window }
    }
}

/// The moves of one bundle. Sets of cluster numbers.
pub(super) struct Draft<'a> {
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) members: Arc<Members>,
    /// Clusters off their goal that may move, as far as they are concerned themselves.
    pub(super) open: RoaringBitmap,
    /// What those of them would lose that lose anything.
    pub(super) losses: BTreeMap<u32, Arc<Loss>>,
    /// Clusters where it waits for another bundle that it depends on.
    pub(super) blocked: RoaringBitmap,
    /// Clusters that the guard holds.
    pub(super) held: RoaringBitmap,
    /// Clusters that wait for another bundle to take objects over.
    pub(super) late: RoaringBitmap,
    /// Clusters that its rollout lets move now; `None`: all.
    pub(super) start: Option<RoaringBitmap>,
    /// What keeps clusters from being taken along with another bundle.
    pub(super) bounds: Bounds,
    /// Clusters whose windows are open: those of other bundles need not be.
    pub(super) in_window: RoaringBitmap,
    /// What comes before that in its rollout.
    pub(super) steps: Vec<Step>,
    /// Clusters that get what has proved itself meanwhile.
    pub(super) meanwhile: Meanwhile,
    /// Clusters that stay, since who takes objects over there does.
    pub(super) stays: RoaringBitmap,
}

impl<'a> Draft<'a> {
    /// With nothing held, and nobody's turn known.
    pub(super) fn new(name: &'a str, bundle: &'a Bundle, members: Arc<Members>) -> Self {
        let nobody = RoaringBitmap::new;
        Self {
            name,
            bundle,
            members,
            open: nobody(),
            losses: BTreeMap::new(),
            blocked: nobody(),
            held: nobody(),
            late: nobody(),
            start: None,
            bounds: Bounds::default(),
            in_window: nobody(),
            steps: Vec::new(),
            meanwhile: Meanwhile::default(),
            stays: nobody(),
        }
    }

    /// Whether its rollout, where it has one, lets it move in a cluster.
    fn has_turn(&self, cluster: u32) -> bool {
        let is_its_turn = self.start.as_ref().is_none_or(|start| start.contains(cluster));
        self.open.contains(cluster) && !self.held.contains(cluster) && is_its_turn
    }

    /// How it takes another bundle along in a cluster.
    pub(super) fn pull(&self, cluster: u32) -> Pull {
        let is_running = self.bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running);
        let has_waves = is_running && self.members.places().len() > 1;
        Pull { has_waves, in_window: self.in_window.contains(cluster) }
    }

    /// Another bundle that hangs together with it has its turn in a cluster. Whether it goes along.
    pub(super) fn follow(&mut self, cluster: u32, pull: Pull) -> bool {
        let state = self.bundle.rollout.as_ref().map(|rollout| &rollout.state);
        let stops = self.steps.iter().any(|step| matches!(step, Step::Stop(_)));
        let goes_on = state.is_none_or(|state| matches!(state, State::Running | State::Done)) && !stops;
        let is_open = self.open.contains(cluster) && !self.held.contains(cluster) && !self.late.contains(cluster);
        let Bounds { asked, shut, later, is_impaired } = &self.bounds;
        let own = self.members.places().iter().find(|(_, members)| members.contains(cluster));
        let is_in = |places: &[Place]| own.is_some_and(|(own, _)| places.contains(own));
        let is_closed = is_in(asked) || shut.contains(cluster) && !pull.in_window;
        // Nobody need agree to what a bundle has no more: that goes when whoever takes it over does.
        let is_closed = is_closed && self.bundle.goal.contains_key(&cluster);
        let is_early = is_in(later) && !pull.has_waves;
        let may = goes_on && !is_impaired && is_open && !self.stays.contains(cluster) && !is_closed && !is_early;
        if may && let Some(start) = &mut self.start {
            start.insert(cluster);
        }
        may
    }

    /// Another bundle that hangs together with it does not move in a cluster.
    pub(super) fn stay(&mut self, cluster: u32) {
        self.stays.insert(cluster);
        self.start.get_or_insert_with(|| self.open.clone()).remove(cluster);
    }

    /// Clusters where it stays wait for the other bundle. Whether that is news.
    pub(super) fn wait_where_it_stays(&mut self) -> bool {
        let before = self.late.len();
        self.late |= &self.stays;
        self.late.len() > before
    }

    /// Whether what others want says what it may do, or loses.
    pub(super) fn hangs_on_others(&self) -> bool {
        let is_open = |loss: &Loss| !loss.handed.is_empty() || loss.counted > 0 && self.bundle.goes_back();
        let waits = |(cluster, loss): (&u32, &Arc<Loss>)| is_open(loss) && !self.is_free(*cluster);
        !self.late.is_empty() || self.losses.iter().any(waits)
    }

    /// Whether the bundle moves in a cluster.
    pub(super) fn is_free(&self, cluster: u32) -> bool {
        self.has_turn(cluster) && !self.late.contains(cluster)
    }

    /// The clusters in which it moves.
    pub(super) fn free(&self) -> RoaringBitmap {
        let mut free = &self.open - &self.held;
        free -= &self.late;
        if let Some(start) = &self.start {
            free &= start;
        }
        free
    }

    /// Those of them that lose something, and what.
    pub(super) fn losers(&self) -> impl Iterator<Item = (u32, &Loss)> {
        let free = self.losses.iter().filter(|(cluster, _)| self.is_free(**cluster));
        free.map(|(cluster, loss)| (*cluster, &**loss))
    }

    /// What of it moves in some clusters, as replicas of a level can read it.
    pub(super) fn moves(&self, level: u32, hub: &Guard, clusters: &RoaringBitmap) -> BundleMoves {
        let (steps, Meanwhile { mut joins, mut permits }) = (self.steps.clone(), self.meanwhile.clone());
        // Whose turn has come along with another bundle's gets the goal.
        let turned = self.free();
        joins.iter_mut().for_each(|(_, clusters)| clusters.0 -= &turned);
        joins.retain(|(_, clusters)| !clusters.is_empty());
        permits.retain(|(cluster, ..)| !turned.contains(*cluster));
        let mut moves = BundleMoves { bundle: self.name.to_owned(), steps, joins, permits, ..BundleMoves::default() };
        moves.clusters = Bits(turned & clusters);
        for (cluster, loss) in self.losers().filter(|(cluster, _)| clusters.contains(*cluster)) {
            let mut permit = loss.permit(hub);
            permit.protected.extend(loss.permit(&self.bundle.guard).protected);
            if permit != Permit::default() {
                moves.permits.push((cluster, permit, loss.counted));
            }
            if !loss.handed.is_empty() {
                moves.hands.0.insert(cluster);
            }
            for (taker, objects) in loss.handed.iter().filter(|_| level >= ROLLOUT_LEVEL) {
                if objects.iter().any(|one| !one.kind.is_shared()) {
                    moves.takers.entry(taker.clone()).or_default().0.insert(cluster);
                }
            }
            if !loss.kept.is_empty() {
                moves.leaves.0.insert(cluster);
            }
            if loss.stay() > 0 && !self.bundle.goal.contains_key(&cluster) {
                moves.stays.0.insert(cluster);
            }
        }
        let objects = |cluster: u32| (cluster, self.losses.get(&cluster).map_or(0, |loss| loss.objects.len() as u64));
        moves.held = by_objects(self.held.iter().map(objects));
        moves
    }
}

/// Whether something moves, or the guard holds something else than before.
pub(super) fn is_news(fleet: &Fleet, moves: &BundleMoves) -> bool {
    let bundle = fleet.bundles.get(&moves.bundle);
    let before = bundle.into_iter().flat_map(|bundle| &bundle.held);
    let before = by_objects(before.map(|(cluster, hold)| (*cluster, hold.objects)));
    let moves_any = !moves.clusters.0.is_empty() || !moves.joins.is_empty();
    moves_any || !moves.steps.is_empty() || before != moves.held
}

/// Clusters by how many objects would go: few numbers, however many clusters.
fn by_objects(held: impl Iterator<Item = (u32, u64)>) -> Vec<(u64, Bits)> {
    let mut sets: BTreeMap<u64, RoaringBitmap> = BTreeMap::new();
    for (cluster, objects) in held {
        sets.entry(objects).or_default().insert(cluster);
    }
    sets.into_iter().map(|(objects, clusters)| (objects, Bits(clusters))).collect()
}
