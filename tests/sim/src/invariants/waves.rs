//! Checks that a cluster is assigned the goal only once its wave has started and has any approval it requires.

use hub_core::planner::wave_groups;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, Step};
use hub_core::state::{Bundle, Fleet};

use super::{Context, Invariant, Occurrence, pacing};

#[derive(Debug, Default)]
pub struct Waves;

/// Whether the current wave still needs approval. Passed waves are never approved, so leaving it would give its
/// remaining clusters the goal without approval.
fn still_needs_approval(bundle: &Bundle, rollout: &Rollout) -> bool {
    let lacks = |cluster: u32| !bundle.has_goal(cluster) && !rollout.skipped.contains(cluster);
    rollout.is_awaiting_approval() && rollout.members.0.iter().any(lacks)
}

fn check_moves(moves: &BundleMoves, entry: &Entry, before: &Fleet, after: &Fleet) -> Result<(), String> {
    let (name, given) = (&moves.bundle, pacing::assigned_clusters(moves, before));
    let Some(bundle) = before.bundles.get(name) else { return Ok(()) };
    let Some(mut rollout) = bundle.rollout.as_deref().cloned() else { return Ok(()) };
    for step in &moves.steps {
        if matches!(step, Step::Enter(..) | Step::End) && still_needs_approval(bundle, &rollout) {
            return Err(format!("the rollout of {name} left {:?} without approval", rollout.current));
        }
        rollout.apply_step(step, after.clock_millis);
    }
    if given.is_empty() {
        return Ok(());
    }
    // A cluster that moves jointly with another bundle may move before its wave, but not before approval.
    let together = pacing::moved_jointly(entry, moves);
    for (place, members) in wave_groups(before, bundle, &rollout.policy) {
        let given = members & &given;
        if given.is_empty() || rollout.has_passed(&place) {
            continue;
        }
        if rollout.current.as_ref() != Some(&place) && !given.is_subset(&together) {
            return Err(format!(
                "{name} was assigned to {given:?} of {place:?} while its rollout is at {:?}",
                rollout.current
            ));
        }
        if rollout.needs_approval(&place) && !given.is_subset(&pacing::removed_by_transfer(entry, moves, bundle)) {
            return Err(format!("{name} was assigned to {given:?} of {place:?} without approval"));
        }
    }
    Ok(())
}

impl Invariant for Waves {
    fn name(&self) -> &'static str {
        "waves"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        let Occurrence::Applied { entry, before, after } = seen else { return Ok(()) };
        entry.commands.iter().try_for_each(|command| match command {
            Command::Move(moves) => check_moves(moves, entry, before, after),
            _ => Ok(()),
        })
    }
}
