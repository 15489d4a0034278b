//! Checks rollout pacing: a stopped rollout assigns nothing, a wave starts only after the previous one has soaked,
//! and a pinned bundle keeps its goal.

use std::collections::BTreeMap;

use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet, PairId};
use hub_desired::source::catalog::spec::OnFailure;
use roaring::RoaringBitmap;

use super::{Context, Invariant, Occurrence};
use crate::exemptions::Exemption;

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
    pair: Option<PairId>,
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
    let has_nothing = fleet.bundles().get(bundle).is_some_and(|bundle| !bundle.assigned().contains_key(&cluster));
    has_nothing && fleet.by_number(cluster).is_some_and(|(name, _)| fleet.suspensions().contains_key(name))
}

/// Clusters that are not updating: the spoke was suspended before it began, or cannot try the release.
pub(super) fn standing_still(fleet: &Fleet, name: &str) -> RoaringBitmap {
    fleet
        .bundles()
        .get(name)
        .map(|bundle| {
            bundle.assignments.applied().not_started(&bundle.reports.suspended().0)
                | &bundle.reports.verdicts().no_evidence.0
        })
        .unwrap_or_default()
}

/// These clusters apply nothing.
pub(super) fn observers(fleet: &Fleet) -> RoaringBitmap {
    fleet.clusters().values().filter(|known| known.observing).map(|known| known.number).collect()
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
                let (key, pair) = ((name.clone(), cluster), bundle.assigned().get(&cluster).copied());
                let mut soak = self
                    .soaks
                    .get(&key)
                    .copied()
                    .filter(|soak| soak.pair == pair)
                    .unwrap_or(Soak { pair, ..Soak::default() });
                // A verdict of the hub about another bundle can end in the entry that ends the wave.
                if bundle.is_passing(cluster) || bundle.finding(cluster).is_some() && bundle.reports.is_settled(cluster)
                {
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

    /// Checks that every updated cluster of the group that `step` leaves has been settled for the soak time.
    fn check_soak(
        &self,
        name: &str,
        rollout: &Rollout,
        step: &Step,
        fleet: &Fleet,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let now_millis = context.now_millis;
        let Some(at) = rollout.current.as_ref().filter(|_| !skips_gates(rollout)) else { return Ok(()) };
        let soak = rollout.policy.waves.get(at.wave as usize).map_or(0, |wave| wave.soak.secs * 1_000);
        let mut excused = &(&rollout.failed.0 | &rollout.skipped.0) | &rollout.deferred.0;
        let outages = fleet
            .bundles()
            .get(name)
            .map(|bundle| bundle.interrupted(&(&rollout.blocked.0 & &rollout.members.0)))
            .unwrap_or_default();
        let doubted = rollout.application.clusters_where(|_| true);
        let outages = outages | (&doubted & &rollout.blocked.0 & &rollout.members.0);
        if outages.len() <= rollout.policy.failure_budget.of(rollout.members.0.len())
            || rollout.policy.on_failure == OnFailure::Continue
        {
            excused |= outages;
        }
        // The rollout enters this group again, and they are checked when it goes on from there.
        let goes_back = matches!(step, Step::Enter(next, _) if next.wave < at.wave);
        if context.exemptions.applies(Exemption::SoakResumesAfterReturn, goes_back) {
            excused |= &rollout.approval_scope.exempt.0;
        }
        for cluster in (&rollout.members.0 & &rollout.moved.0) - excused - standing_still(fleet, name) {
            if lost_assignment(fleet, name, cluster) {
                continue;
            }
            let since =
                self.soaks.get(&(name.to_owned(), cluster)).and_then(|soak| Some(soak.since? - soak.earlier_millis));
            if doubted.contains(cluster) || since.is_none_or(|since| now_millis + ENTRY_MILLIS < since + soak) {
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
        before: &Fleet,
        after: &Fleet,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let (Some(previous), Some(current)) = (before.bundles().get(&moves.bundle), after.bundles().get(&moves.bundle))
        else {
            return Ok(());
        };
        let Some(rollout) = previous.rollout.as_deref() else { return Ok(()) };
        let mut rollout = rollout.clone();
        for step in &moves.steps {
            if matches!(step, Step::Enter(..) | Step::End) {
                context.exemptions.judge(|| self.check_soak(&moves.bundle, &rollout, step, before, context))?;
            }
            rollout.apply_step(step, after.clock_millis());
        }
        // A relabelled cluster leaves its former stage in any state.
        let given = assigned_clusters(moves, before) - &previous.goals.other_stages().0;
        if given.is_empty() {
            return Ok(());
        }
        if !matches!(rollout.state, State::Running | State::Done) {
            return Err(format!(
                "the rollout of {} is {:?}, but assigned its goal to {given:?}",
                moves.bundle, rollout.state
            ));
        }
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
    moved_jointly(entry, moves).into_iter().filter(|cluster| !bundle.goal().contains_key(cluster)).collect()
}

/// Checks that a pinned bundle keeps its goal until an operator unpins it.
fn check_pinned(name: &str, previous: &Bundle, current: &Bundle) -> Result<(), String> {
    if previous.goals.pinned().is_none() || current.goals.pinned().is_none() {
        return Ok(());
    }
    let changed = current
        .goal()
        .iter()
        .find(|(cluster, pair)| previous.goal().get(cluster).is_some_and(|before| before != *pair));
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
                        self.check_moves(moves, before, after, context)?;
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
