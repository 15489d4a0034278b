//! Checks that a rollout assigns its release to no more clusters once a wave has exceeded its failure budget.

use hub_core::planner::wave_groups;
use hub_core::state::Fleet;
use hub_core::state::command::{BundleMoves, Command};
use hub_core::state::rollout::State;
use hub_desired::source::catalog::spec::OnFailure;

use super::{Context, Invariant, Occurrence, pacing};

#[derive(Debug, Default)]
pub struct Budget;

fn check_moves(moves: &BundleMoves, before: &Fleet, after: &Fleet) -> Result<(), String> {
    let name = &moves.bundle;
    let Some(bundle) = before.bundles().get(name).filter(|_| !moves.clusters.is_empty()) else { return Ok(()) };
    let Some(mut rollout) = bundle.rollout.as_deref().cloned() else { return Ok(()) };
    pacing::apply_steps(&mut rollout, moves, after.clock_millis());
    let failed = (&rollout.failed.0 - &rollout.accepted_failures.0) - &rollout.skipped.0;
    let is_strict = rollout.policy.on_failure != OnFailure::Continue && !pacing::skips_gates(&rollout);
    if !is_strict || rollout.state != State::Running || failed.is_empty() {
        return Ok(());
    }
    for (place, members) in wave_groups(before, bundle, &rollout.policy) {
        let (spent, budget) = (members.intersection_len(&failed), rollout.policy.failure_budget.of(members.len()));
        if spent > budget {
            return Err(format!(
                "the rollout of {name} continued after {spent} clusters of {place:?} failed; the budget is {budget}"
            ));
        }
    }
    Ok(())
}

impl Invariant for Budget {
    fn name(&self) -> &'static str {
        "budget"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        let Occurrence::Applied { entry, before, after } = seen else { return Ok(()) };
        entry.commands.iter().try_for_each(|command| match command {
            Command::Move(moves) => check_moves(moves, before, after),
            _ => Ok(()),
        })
    }
}
