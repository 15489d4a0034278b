//! Checks rollout pacing: a wave stays within its concurrency limit, a stopped rollout assigns nothing, a wave starts
//! only after the previous one has soaked, and a pinned bundle keeps its goal.

use std::collections::BTreeMap;

use hub_core::planner::wave_groups;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};
use hub_desired::source::catalog::Amount;
use hub_desired::source::catalog::spec::OnFailure;
use hub_desired::waves::at_least_one;
use roaring::RoaringBitmap;

use super::{Context, Invariant, Occurrence};

/// The longest time between planning an entry and committing it.
const ENTRY_MILLIS: u64 = 1_600;

#[derive(Debug, Default)]
pub struct Pacing {
    /// By bundle and cluster.
    soaks: BTreeMap<(String, u32), Soak>,
}

/// How long a cluster has been passing with one assignment, in simulated time.
#[derive(Clone, Copy, Debug, Default)]
struct Soak {
    pair: Option<u32>,
    /// Before the last interruption.
    earlier_millis: u64,
    since: Option<u64>,
}

/// Whether the rollout skips soak times, windows and failure budgets.
pub(super) fn skips_gates(rollout: &Rollout) -> bool {
    rollout.is_rollback || rollout.expedited.is_some()
}

/// Whether a cluster started to leave, rejoined and is now suspended. It has lost its assignment, and the rollout does
/// not wait for it.
fn lost_assignment(fleet: &Fleet, bundle: &str, cluster: u32) -> bool {
    let has_nothing = fleet.bundles().get(bundle).is_some_and(|bundle| !bundle.assigned.contains_key(&cluster));
    has_nothing && fleet.by_number(cluster).is_some_and(|(name, _)| fleet.suspensions().contains_key(name))
}

/// Clusters that are not updating: the spoke was suspended before it began, or cannot try the release.
fn standing_still(fleet: &Fleet, name: &str) -> RoaringBitmap {
    fleet
        .bundles()
        .get(name)
        .map(|bundle| bundle.applied.not_started(&bundle.suspended.0) | &bundle.verdicts.no_evidence.0)
        .unwrap_or_default()
}

/// Applies the steps in `moves` to a rollout.
pub(super) fn apply_steps(rollout: &mut Rollout, moves: &BundleMoves, clock_millis: u64) {
    moves.steps.iter().for_each(|step| rollout.apply_step(step, clock_millis));
}

/// The clusters that `moves` assigns the goal to, except those that an operator told to leave the fleet.
pub(super) fn assigned_clusters(moves: &BundleMoves, fleet: &Fleet) -> RoaringBitmap {
    let leaves = |cluster: &u32| fleet.by_number(*cluster).is_some_and(|(_, known)| known.leaving.is_some());
    moves.clusters.0.iter().filter(|cluster| !leaves(cluster)).collect()
}

impl Pacing {
    fn record_settled(&mut self, fleet: &Fleet, now_millis: u64) {
        let mut soaks = BTreeMap::new();
        for (name, bundle) in fleet.bundles() {
            for cluster in bundle.rollout.iter().flat_map(|rollout| &rollout.moved.0) {
                let (key, pair) = ((name.clone(), cluster), bundle.assigned.get(&cluster).copied());
                let mut soak = self
                    .soaks
                    .get(&key)
                    .copied()
                    .filter(|soak| soak.pair == pair)
                    .unwrap_or(Soak { pair, ..Soak::default() });
                if bundle.is_passing(cluster) {
                    soak.since.get_or_insert(now_millis);
                } else if bundle.failing().contains(cluster) {
                    continue;
                } else if let Some(since) = soak.since.take() {
                    soak.earlier_millis += now_millis - since;
                }
                soaks.insert(key, soak);
            }
        }
        self.soaks = soaks;
    }

    /// Checks that every updated cluster of the current wave group has been settled for the soak time.
    fn check_soak(&self, name: &str, rollout: &Rollout, fleet: &Fleet, now_millis: u64) -> Result<(), String> {
        let Some(at) = rollout.current.as_ref().filter(|_| !skips_gates(rollout)) else { return Ok(()) };
        let soak = rollout.policy.waves.get(at.wave as usize).map_or(0, |wave| wave.soak.secs * 1_000);
        let mut excused = &(&rollout.failed.0 | &rollout.skipped.0) | &rollout.deferred.0;
        let outages = fleet
            .bundles()
            .get(name)
            .map(|bundle| fleet.interrupted(bundle, &(&rollout.blocked.0 & &rollout.members.0)))
            .unwrap_or_default();
        if outages.len() <= rollout.policy.failure_budget.of(rollout.members.0.len())
            || rollout.policy.on_failure == OnFailure::Continue
        {
            excused |= outages;
        }
        for cluster in (&rollout.members.0 & &rollout.moved.0) - excused - standing_still(fleet, name) {
            if lost_assignment(fleet, name, cluster) {
                continue;
            }
            let since =
                self.soaks.get(&(name.to_owned(), cluster)).and_then(|soak| Some(soak.since? - soak.earlier_millis));
            if since.is_none_or(|since| now_millis + ENTRY_MILLIS < since + soak) {
                return Err(format!(
                    "the rollout of {name} left {at:?} before its soak of {soak} ms ended; cluster {cluster} \
                         has been settled since {since:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_moves(
        &self,
        moves: &BundleMoves,
        together: &RoaringBitmap,
        before: &Fleet,
        after: &Fleet,
        now_millis: u64,
    ) -> Result<(), String> {
        let (Some(previous), Some(current)) = (before.bundles().get(&moves.bundle), after.bundles().get(&moves.bundle))
        else {
            return Ok(());
        };
        let Some(rollout) = previous.rollout.as_deref() else { return Ok(()) };
        let mut rollout = rollout.clone();
        for step in &moves.steps {
            if matches!(step, Step::Enter(..) | Step::End) {
                self.check_soak(&moves.bundle, &rollout, before, now_millis)?;
            }
            rollout.apply_step(step, after.clock_millis());
        }
        let given = assigned_clusters(moves, before);
        if given.is_empty() {
            return Ok(());
        }
        rollout.record_assigned(&given, after.clock_millis());
        check_concurrency(&moves.bundle, before, previous, &rollout, &given, together)?;
        check_pinned(&moves.bundle, previous, current)
    }
}

/// Clusters in which other bundles move in the same entry because objects are transferred between bundles.
pub(super) fn moved_jointly(entry: &Entry, moves: &BundleMoves) -> RoaringBitmap {
    let all = || {
        entry
            .commands
            .iter()
            .filter_map(|command| if let Command::Move(command) = command { Some(command) } else { None })
    };
    let hands: RoaringBitmap = all().flat_map(|other| &other.transfers.0).collect();
    let others = all().filter(|other| other.bundle != moves.bundle).flat_map(|other| &other.clusters.0);
    others.filter(|cluster| hands.contains(*cluster)).collect()
}

/// The jointly moved clusters from which this bundle is removed entirely. The removal follows the new owner's rollout.
pub(super) fn removed_by_transfer(entry: &Entry, moves: &BundleMoves, bundle: &Bundle) -> RoaringBitmap {
    moved_jointly(entry, moves).into_iter().filter(|cluster| !bundle.goal.contains_key(cluster)).collect()
}

/// Checks that the rollout may assign the goal to these clusters.
fn check_concurrency(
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
    let places = wave_groups(fleet, bundle, &rollout.policy);
    let late: RoaringBitmap = rollout.unhealthy.keys().copied().collect();
    // Skipped clusters count toward neither concurrency nor the failure budget.
    let mut late =
        late - &rollout.skipped.0 - standing_still(fleet, name) - fleet.interrupted(bundle, &rollout.blocked.0);
    if rollout.is_rollback {
        late -= &rollout.broken.0 | &rollout.blocked.0 | bundle.failing();
        // Nor does an offline cluster take a slot. The log shows that only for one that was replaced and has not joined again.
        late -= RoaringBitmap::from_iter(
            fleet.clusters().values().filter(|known| known.key.is_none()).map(|known| known.number),
        );
    }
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
fn check_pinned(name: &str, previous: &Bundle, current: &Bundle) -> Result<(), String> {
    if previous.pinned.is_none() || current.pinned.is_none() {
        return Ok(());
    }
    let changed =
        current.goal.iter().find(|(cluster, pair)| previous.goal.get(cluster).is_some_and(|before| before != *pair));
    changed.map_or(Ok(()), |(cluster, _)| Err(format!("{name} is pinned, but the goal of cluster {cluster} changed")))
}

impl Invariant for Pacing {
    fn name(&self) -> &'static str {
        "pacing"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { entry, before, after } => {
                for command in &entry.commands {
                    if let Command::Move(moves) = command {
                        self.check_moves(moves, &moved_jointly(entry, moves), before, after, context.now_millis)?;
                    }
                }
                self.record_settled(after, context.now_millis);
                Ok(())
            }
            Occurrence::Idle { unexplained, .. } if !unexplained.is_empty() => {
                Err(format!("the planner is idle, but these are not at their goal and have no hold: {unexplained:?}"))
            }
            _ => Ok(()),
        }
    }
}
