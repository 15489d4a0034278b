//! Checks that a rollout does not leave a wave while one of its clusters has never been healthy on newly assigned
//! content, whichever rollout assigned it.

use std::collections::BTreeMap;

use hub_core::state::command::{BundleMoves, Command, Pair};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};

use super::{Context, Invariant, Occurrence, pacing};

/// Tracks the assignments on which a cluster has not yet been healthy.
#[derive(Debug, Default)]
pub struct Unproven {
    pending: BTreeMap<(String, u32), Pair>,
}

fn is_assigned(fleet: &Fleet, bundle: &Bundle, cluster: u32, pair: &Pair) -> bool {
    bundle.has_goal(cluster) && fleet.assigned(bundle, cluster).as_ref() == Some(pair)
}

impl Unproven {
    fn check_wave_exit(&self, name: &str, rollout: &Rollout, fleet: &Fleet, bundle: &Bundle) -> Result<(), String> {
        let excused = &(&rollout.failed.0 | &rollout.skipped.0) | &rollout.deferred.0;
        for cluster in &rollout.members.0 - excused {
            let pair = self.pending.get(&(name.to_owned(), cluster));
            if pair.is_some_and(|pair| is_assigned(fleet, bundle, cluster, pair)) && !bundle.is_settled(cluster) {
                let Rollout { number, current: at, moved, unhealthy: late, .. } = rollout;
                return Err(format!(
                    "rollout {number} of {name} left {at:?}, but cluster {cluster} was never healthy on its \
                         release; moved {moved:?}, late {late:?}, unproven {:?}",
                    bundle.unproven
                ));
            }
        }
        Ok(())
    }

    fn check(&self, moves: &BundleMoves, before: &Fleet, after: &Fleet) -> Result<(), String> {
        let name = &moves.bundle;
        let Some(bundle) = before.bundles.get(name) else { return Ok(()) };
        let Some(mut rollout) = bundle.rollout.as_deref().cloned() else { return Ok(()) };
        for step in &moves.steps {
            if matches!(step, Step::Enter(..) | Step::End) && !pacing::skips_gates(&rollout) {
                self.check_wave_exit(name, &rollout, before, bundle)?;
            }
            rollout.apply_step(step, after.clock_millis);
        }
        Ok(())
    }

    fn record(&mut self, moves: &BundleMoves, before: &Fleet, after: &Fleet) {
        let (Some(previous), Some(current)) = (before.bundles.get(&moves.bundle), after.bundles.get(&moves.bundle))
        else {
            return;
        };
        let Some(mut rollout) = previous.rollout.as_deref().cloned() else { return };
        pacing::apply_steps(&mut rollout, moves, after.clock_millis);
        if moves.steps.contains(&Step::End) && !rollout.is_rollback {
            // Failures that a finished rollout tolerated no longer count.
            self.pending.retain(|(name, _), _| *name != moves.bundle);
        }
        if rollout.state == State::Running && !pacing::skips_gates(&rollout) {
            let given = moves.clusters.0.iter();
            let given =
                given.filter_map(|cluster| Some(((moves.bundle.clone(), cluster), after.assigned(current, cluster)?)));
            self.pending.extend(given);
        }
    }
}

impl Invariant for Unproven {
    fn name(&self) -> &'static str {
        "unproven"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { entry, before, after } => {
                let moves = || {
                    entry
                        .commands
                        .iter()
                        .filter_map(|command| if let Command::Move(command) = command { Some(command) } else { None })
                };
                moves().try_for_each(|bundle_moves| self.check(bundle_moves, before, after))?;
                moves().for_each(|bundle_moves| self.record(bundle_moves, before, after));
                self.pending.retain(|(name, cluster), pair| {
                    let bundle = after.bundles.get(name).filter(|bundle| bundle.rollout.is_some());
                    bundle.is_some_and(|bundle| {
                        after.assigned(bundle, *cluster).as_ref() == Some(pair) && !bundle.is_settled(*cluster)
                    })
                });
            }
            Occurrence::Recovered => self.pending.clear(),
            _ => {}
        }
        Ok(())
    }
}
