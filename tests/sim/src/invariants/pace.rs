//! Rollouts: nothing is given to more clusters than may be under way, or while somebody stopped it; no wave begins before the
//! one before has soaked; and what somebody holds back stays there.

use std::collections::BTreeMap;

use hub_core::planner::places;
use hub_core::source::catalog::Amount;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, State, Step, at_least_one};
use hub_core::state::{Bundle, Fleet};
use roaring::RoaringBitmap;

use super::{Context, Invariant, Seen};

/// How long an entry may be on its way into the log: what it says was so before that.
const ENTRY_MILLIS: u64 = 1_600;

/// Remembers since when clusters are well on what they were given.
#[derive(Debug, Default)]
pub struct Pace {
    /// By bundle and cluster, in milliseconds of the simulation.
    well: BTreeMap<(String, u32), u64>,
}

/// Whether soak, windows and budgets do not count.
pub(super) fn is_hasty(rollout: &Rollout) -> bool {
    rollout.is_back || rollout.expedited.is_some()
}

/// Whether a cluster was told to leave, has come back, and is suspended: nothing is left of what it was given, and nobody
/// waits until it may be given that again.
fn has_lost_it(fleet: &Fleet, bundle: &str, cluster: u32) -> bool {
    let has_nothing = fleet.bundles.get(bundle).is_some_and(|bundle| !bundle.assigned.contains_key(&cluster));
    has_nothing && fleet.by_number(cluster).is_some_and(|(name, _)| fleet.suspensions.contains_key(name))
}

/// Carries out the steps of some moves.
pub(super) fn take(rollout: &mut Rollout, moves: &BundleMoves, clock_millis: u64) {
    moves.steps.iter().for_each(|step| rollout.take(step, clock_millis));
}

/// Clusters that are given the goal with some moves, but for those that leave the fleet: somebody told them to.
pub(super) fn given(moves: &BundleMoves, fleet: &Fleet) -> RoaringBitmap {
    let leaves = |cluster: &u32| fleet.by_number(*cluster).is_some_and(|(_, known)| known.leaving.is_some());
    moves.clusters.0.iter().filter(|cluster| !leaves(cluster)).collect()
}

impl Pace {
    fn note(&mut self, fleet: &Fleet, now_millis: u64) {
        let mut well = BTreeMap::new();
        for (name, bundle) in &fleet.bundles {
            let moved = bundle.rollout.iter().flat_map(|rollout| &rollout.moved.0);
            for cluster in moved.filter(|cluster| bundle.is_settled(*cluster)) {
                let key = (name.clone(), cluster);
                let since = self.well.get(&key).copied().unwrap_or(now_millis);
                well.insert(key, since);
            }
        }
        self.well = well;
    }

    /// A place is left only after all that moved there were well for as long as it says.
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
                    "the rollout of {name} leaves {at:?}, which soaks for {soak} ms, and cluster {cluster} is well since {since:?}"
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
        let (Some(was), Some(is)) = (before.bundles.get(&moves.bundle), after.bundles.get(&moves.bundle)) else {
            return Ok(());
        };
        let Some(rollout) = was.rollout.as_deref() else { return Ok(()) };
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
        allowed(&moves.bundle, before, was, &rollout, &given, together)?;
        stays_back(&moves.bundle, was, is)
    }
}

/// Clusters in which other bundles of an entry move as well, and objects go over from one to another.
pub(super) fn together(entry: &Entry, moves: &BundleMoves) -> RoaringBitmap {
    let all = || entry.commands.iter().filter_map(|one| if let Command::Move(one) = one { Some(one) } else { None });
    let hands: RoaringBitmap = all().flat_map(|one| &one.hands.0).collect();
    let others = all().filter(|one| one.bundle != moves.bundle).flat_map(|one| &one.clusters.0);
    others.filter(|cluster| hands.contains(*cluster)).collect()
}

/// Those of them in which nothing of the bundle is left: what goes over goes when whoever takes it does.
pub(super) fn taken_along(entry: &Entry, moves: &BundleMoves, bundle: &Bundle) -> RoaringBitmap {
    together(entry, moves).into_iter().filter(|cluster| !bundle.goal.contains_key(cluster)).collect()
}

/// Whether a rollout may give these clusters the goal.
fn allowed(
    name: &str,
    fleet: &Fleet,
    bundle: &Bundle,
    rollout: &Rollout,
    given: &RoaringBitmap,
    together: &RoaringBitmap,
) -> Result<(), String> {
    if !matches!(rollout.state, State::Running | State::Done) {
        return Err(format!("the rollout of {name} is {:?}, and goes on with {given:?}", rollout.state));
    }
    let places = places(fleet, bundle, &rollout.policy);
    let late: RoaringBitmap = rollout.late.keys().copied().collect();
    // Whom somebody left out takes no slot and no budget.
    let late = late - &rollout.skipped.0;
    for (place, members) in &places {
        // Who matches no wave comes last, a quarter at a time.
        let wave = rollout.policy.waves.get(place.wave as usize);
        let slots = at_least_one(wave.map_or(Amount::Percent(25), |wave| wave.max_concurrent), members.len());
        // Who goes along with another bundle takes no heed of slots.
        let under_way = ((&late & members) - &rollout.failed.0 - together).len();
        if !members.is_disjoint(&(given - together)) && under_way > slots {
            return Err(format!("{under_way} clusters of {place:?} are under way for {name}, and {slots} may be"));
        }
    }
    Ok(())
}

/// What somebody took back is wanted by nothing but their word.
fn stays_back(name: &str, was: &Bundle, is: &Bundle) -> Result<(), String> {
    if was.pinned.is_none() || is.pinned.is_none() {
        return Ok(());
    }
    let changed = is.goal.iter().find(|(cluster, pair)| was.goal.get(*cluster).is_some_and(|before| before != *pair));
    changed.map_or(Ok(()), |(cluster, _)| {
        Err(format!("{name} is held back, and cluster {cluster} is to get something else"))
    })
}

impl Invariant for Pace {
    fn name(&self) -> &'static str {
        "pace"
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
                Err(format!("nothing goes on, and nobody can say why {unexplained:?} is not at its goal"))
            }
            _ => Ok(()),
        }
    }
}
