//! Checks that nothing is assigned to a cluster while the windows of its wave are closed.

use hub_core::planner::{Maintenance, wave_groups};
use hub_core::state::Fleet;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_desired::source::catalog::spec::{Window, Windows};
use hub_desired::source::window::{Gate, gate};
use roaring::RoaringBitmap;

use super::{Context, Invariant, Occurrence, pacing};
use crate::world::START_UNIX_MILLIS;
use crate::world::rollout_monitor::maintenance;

/// The longest time between planning a move and committing it, when it is queued behind another entry.
const PLANNED_MILLIS: u64 = 5_000;

/// Clock jumps do not affect this check: hub clocks jump by whole hours, and the windows repeat every hour.
#[derive(Debug, Default)]
pub struct WindowsKept;

/// Clusters for which other bundles in the entry have windows.
fn with_windows(entry: &Entry, moves: &BundleMoves, before: &Fleet, maintenance: &Maintenance) -> RoaringBitmap {
    let mut found = RoaringBitmap::new();
    for command in &entry.commands {
        let Command::Move(other) = command else { continue };
        let Some(bundle) = before.bundles().get(&other.bundle).filter(|_| other.bundle != moves.bundle) else {
            continue;
        };
        let Some(rollout) = &bundle.rollout else { continue };
        for (place, members) in wave_groups(before, bundle, &rollout.policy) {
            match rollout.policy.waves.get(place.wave as usize).and_then(|wave| wave.windows.as_ref()) {
                Some(Windows::Own(_)) => found |= members,
                Some(Windows::Cluster) => maintenance.iter().for_each(|(_, some)| found |= some & &members),
                None => {}
            }
        }
    }
    found
}

fn check_moves(
    moves: &BundleMoves,
    entry: &Entry,
    before: &Fleet,
    after: &Fleet,
    context: &Context<'_>,
) -> Result<(), String> {
    let Some(bundle) = before.bundles().get(&moves.bundle) else { return Ok(()) };
    let Some(mut rollout) = bundle.rollout.as_deref().cloned() else { return Ok(()) };
    pacing::apply_steps(&mut rollout, moves, after.clock_millis());
    let maintenance = maintenance(before, context.catalog);
    // Leaving clusters and removals that follow a transfer are exempt.
    let mut given = pacing::assigned_clusters(moves, before) - pacing::removed_by_transfer(entry, moves, bundle);
    // So is the removal from a cluster that already has the bundle of its new stage.
    let has_new_stage = |cluster: &u32| {
        let mut others =
            after.bundles().iter().filter(|(name, other)| **name != moves.bundle && other.goals.stage().is_some());
        bundle.goals.other_stages().contains(*cluster)
            && others.any(|(_, other)| other.assigned().contains_key(cluster))
    };
    given -= given.iter().filter(has_new_stage).collect::<RoaringBitmap>();
    // A cluster that moves jointly with another bundle may use that bundle's window.
    given -= pacing::moved_jointly(entry, moves) & with_windows(entry, moves, before, &maintenance);
    moves.fallbacks.iter().for_each(|(_, clusters)| given |= &clusters.0);
    given -= pacing::observers(before);
    if given.is_empty() || pacing::skips_gates(&rollout) {
        return Ok(());
    }
    let is_open = |windows: &[Window]| {
        let is_open = |at: u64| gate(windows, START_UNIX_MILLIS + at) == Gate::Open;
        is_open(context.now_millis) || is_open(context.now_millis.saturating_sub(PLANNED_MILLIS))
    };
    for (place, members) in wave_groups(before, bundle, &rollout.policy) {
        let wave = rollout.policy.waves.get(place.wave as usize);
        let closed = match wave.and_then(|wave| wave.windows.as_ref()) {
            Some(Windows::Own(windows)) if !is_open(windows) => members & &given,
            Some(Windows::Cluster) => {
                let open = maintenance.iter().filter(|(windows, _)| is_open(windows));
                open.fold(members & &given, |closed, (_, clusters)| closed - clusters)
            }
            _ => continue,
        };
        if !closed.is_empty() {
            return Err(format!(
                "{} was assigned to {closed:?} of {place:?} while their windows are closed",
                moves.bundle
            ));
        }
    }
    Ok(())
}

impl Invariant for WindowsKept {
    fn name(&self) -> &'static str {
        "windows"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        let Occurrence::Applied { entry, before, after } = seen else { return Ok(()) };
        entry.commands.iter().try_for_each(|command| match command {
            Command::Move(moves) => check_moves(moves, entry, before, after, context),
            _ => Ok(()),
        })
    }
}
