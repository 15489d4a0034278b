//! Checks rollout pacing: a wave stays within its concurrency limit, a stopped rollout assigns nothing, a wave starts
//! only after the previous one has soaked, and a pinned bundle keeps its goal.

use std::collections::BTreeMap;

use hub_core::planner::places;
use hub_core::planner::rollout::at_least_one;
use hub_core::source::catalog::Amount;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};
use roaring::RoaringBitmap;

use super::{Context, Invariant, Seen};

/// The longest time between planning an entry and committing it.
const ENTRY_MILLIS: u64 = 1_600;

#[derive(Debug, Default)]
pub struct Pace {
    /// The simulated time since which each cluster has been settled, by bundle and cluster.
    well: BTreeMap<(String, u32), u64>,
}

/// Whether the rollout skips soak times, windows and failure budgets.
pub(super) fn is_hasty(rollout: &Rollout) -> bool {
    rollout.is_back || rollout.expedited.is_some()
}

/// Whether a cluster started to leave, rejoined and is now suspended. It has lost its assignment, and the rollout does
/// not wait for it.
fn has_lost_it(fleet: &Fleet, bundle: &str, cluster: u32) -> bool {
    let has_nothing = fleet.bundles.get(bundle).is_some_and(|bundle| !bundle.assigned.contains_key(&cluster));
    has_nothing && fleet.by_number(cluster).is_some_and(|(name, _)| fleet.suspensions.contains_key(name))
}

/// Applies the steps in `moves` to a rollout.
pub(super) fn take(rollout: &mut Rollout, moves: &BundleMoves, clock_millis: u64) {
    moves.steps.iter().for_each(|step| rollout.take(step, clock_millis));
}

/// The clusters that `moves` assigns the goal to, except those that an operator told to leave the fleet.
pub(super) fn given(moves: &BundleMoves, fleet: &Fleet) -> RoaringBitmap {
    let leaves = |cluster: &u32| fleet.by_number(*cluster).is_some_and(|(_, known)| known.leaving.is_some());
    moves.clusters.0.iter().filter(|cluster| !leaves(cluster)).collect()
}

impl Pace {
    fn note(&mut self, fleet: &Fleet, now_millis: u64) {
        let mut settled_since = BTreeMap::new();
        for (name, bundle) in &fleet.bundles {
            let moved = bundle.rollout.iter().flat_map(|rollout| &rollout.moved.0);
            for cluster in moved.filter(|cluster| bundle.is_settled(*cluster)) {
                let key = (name.clone(), cluster);
                let since = self.well.get(&key).copied().unwrap_or(now_millis);
                settled_since.insert(key, since);
            }
        }
        self.well = settled_since;
    }

    /// Checks that every updated cluster of the current wave group has been settled for the soak time.
    fn soaked(&self, name: &str, rollout: &Rollout, fleet: &Fleet, now_millis: u64) -> Result<(), String> {
        let Some(at) = rollout.at.as_ref().filter(|_| !is_hasty(rollout)) else { return Ok(()) };
        let soak = rollout.policy.waves.get(at.wave as usize).map_or(0, |wave| wave.soak.secs * 1_000);
        let excused = &(&rollout.failed.0 | &rollout.skipped.0) | &rollout.aside.0;
        for cluster in (&rollout.members.0 & &rollout.moved.0) - excused {
            if has_lost_it(fleet, name, cluster) {
                continue;
            }
            let since = self.well.get(&(name.to_owned(), cluster));
            if since.is_none_or(|since| now_millis + ENTRY_MILLIS < since + soak) {
                return Err(format!(
                    "the rollout of {name} left {at:?} before its soak of {soak} ms ended; cluster {cluster} \
                         has been settled since {since:?}"
                ));
            }
        }
        Ok(())
    }

    fn moves(
        &self,
        moves: &BundleMoves,
        together: &RoaringBitmap,
        before: &Fleet,
        after: &Fleet,
        now_millis: u64,
    ) -> Result<(), String> {
        let (Some(previous), Some(current)) = (before.bundles.get(&moves.bundle), after.bundles.get(&moves.bundle))
        else {
            return Ok(());
        };
        let Some(rollout) = previous.rollout.as_deref() else { return Ok(()) };
        let mut rollout = rollout.clone();
        for step in &moves.steps {
            if matches!(step, Step::Enter(..) | Step::End) {
                self.soaked(&moves.bundle, &rollout, before, now_millis)?;
            }
            rollout.take(step, after.clock_millis);
        }
        let given = given(moves, before);
        if given.is_empty() {
            return Ok(());
        }
        rollout.give(&given, after.clock_millis);
        allowed(&moves.bundle, before, previous, &rollout, &given, together)?;
        stays_back(&moves.bundle, previous, current)
    }
}

/// Clusters in which other bundles move in the same entry because objects are transferred between bundles.
pub(super) fn together(entry: &Entry, moves: &BundleMoves) -> RoaringBitmap {
    let all = || {
        entry
            .commands
            .iter()
            .filter_map(|command| if let Command::Move(command) = command { Some(command) } else { None })
    };
    let hands: RoaringBitmap = all().flat_map(|other| &other.hands.0).collect();
    let others = all().filter(|other| other.bundle != moves.bundle).flat_map(|other| &other.clusters.0);
    others.filter(|cluster| hands.contains(*cluster)).collect()
}

/// The jointly moved clusters from which this bundle is removed entirely. The removal follows the new owner's rollout.
pub(super) fn taken_along(entry: &Entry, moves: &BundleMoves, bundle: &Bundle) -> RoaringBitmap {
    together(entry, moves).into_iter().filter(|cluster| !bundle.goal.contains_key(cluster)).collect()
}

/// Checks that the rollout may assign the goal to these clusters.
fn allowed(
    name: &str,
    fleet: &Fleet,
    bundle: &Bundle,
    rollout: &Rollout,
    given: &RoaringBitmap,
    together: &RoaringBitmap,
) -> Result<(), String> {
    if !matches!(rollout.state, State::Running | State::Done) {
        return Err(format!("the rollout of {name} is {:?}, but assigned its goal to {given:?}", rollout.state));
    }
    let places = places(fleet, bundle, &rollout.policy);
    let late: RoaringBitmap = rollout.late.keys().copied().collect();
    // Skipped clusters count toward neither concurrency nor the failure budget.
    let late = late - &rollout.skipped.0;
    for (place, members) in &places {
        // Clusters that match no wave are updated last, 25% at a time.
        let wave = rollout.policy.waves.get(place.wave as usize);
        let slots = at_least_one(wave.map_or(Amount::Percent(25), |wave| wave.max_concurrent), members.len());
        // Clusters that move jointly with another bundle are exempt from the concurrency limit.
        let in_progress = ((&late & members) - &rollout.failed.0 - together).len();
        if !members.is_disjoint(&(given - together)) && in_progress > slots {
            return Err(format!(
                "{in_progress} clusters of {place:?} are updating {name} at once; the limit is {slots}"
            ));
        }
    }
    Ok(())
}

/// Checks that a pinned bundle keeps its goal until an operator unpins it.
fn stays_back(name: &str, previous: &Bundle, current: &Bundle) -> Result<(), String> {
    if previous.pinned.is_none() || current.pinned.is_none() {
        return Ok(());
    }
    let changed =
        current.goal.iter().find(|(cluster, pair)| previous.goal.get(*cluster).is_some_and(|before| before != *pair));
    changed.map_or(Ok(()), |(cluster, _)| Err(format!("{name} is pinned, but the goal of cluster {cluster} changed")))
}

impl Invariant for Pace {
    fn name(&self) -> &'static str {
        "pacing"
    }

    fn see(&mut self, seen: &Seen<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Applied { entry, before, after } => {
                for command in &entry.commands {
                    if let Command::Move(moves) = command {
                        self.moves(moves, &together(entry, moves), before, after, context.now_millis)?;
                    }
                }
                self.note(after, context.now_millis);
                Ok(())
            }
            Seen::Idle { unexplained, .. } if !unexplained.is_empty() => {
                Err(format!("the planner is idle, but these are not at their goal and have no hold: {unexplained:?}"))
            }
            _ => Ok(()),
        }
    }
}
