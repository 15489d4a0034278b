//! Checks that a rollout does not leave a wave while one of its clusters has never been healthy on newly assigned
//! content, whichever rollout assigned it.

use std::collections::BTreeMap;

use hub_core::state::command::{BundleMoves, Command, Pair};
use hub_core::state::rollout::{Rollout, State, Step};
use hub_core::state::{Bundle, Fleet};

use super::{Context, Invariant, Seen, pacing};

/// Tracks the assignments on which a cluster has not yet been healthy.
#[derive(Debug, Default)]
pub struct Tried {
    open: BTreeMap<(String, u32), Pair>,
}

fn has(fleet: &Fleet, bundle: &Bundle, cluster: u32, pair: &Pair) -> bool {
    bundle.has_goal(cluster) && fleet.assigned(bundle, cluster).as_ref() == Some(pair)
}

impl Tried {
    fn leaves(&self, name: &str, rollout: &Rollout, fleet: &Fleet, bundle: &Bundle) -> Result<(), String> {
        let excused = &(&rollout.failed.0 | &rollout.skipped.0) | &rollout.aside.0;
        for cluster in &rollout.members.0 - excused {
            let pair = self.open.get(&(name.to_owned(), cluster));
            if pair.is_some_and(|pair| has(fleet, bundle, cluster, pair)) && !bundle.is_settled(cluster) {
                let Rollout { number, at, moved, late, .. } = rollout;
                return Err(format!(
                    "rollout {number} of {name} left {at:?}, but cluster {cluster} was never healthy on its \
                         release; moved {moved:?}, late {late:?}, unproven {:?}",
                    bundle.untried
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
            if matches!(step, Step::Enter(..) | Step::End) && !pacing::is_hasty(&rollout) {
                self.leaves(name, &rollout, before, bundle)?;
            }
            rollout.take(step, after.clock_millis);
        }
        Ok(())
    }

    fn note(&mut self, moves: &BundleMoves, before: &Fleet, after: &Fleet) {
        let (Some(previous), Some(current)) = (before.bundles.get(&moves.bundle), after.bundles.get(&moves.bundle))
        else {
            return;
        };
        let Some(mut rollout) = previous.rollout.as_deref().cloned() else { return };
        pacing::take(&mut rollout, moves, after.clock_millis);
        if moves.steps.contains(&Step::End) && !rollout.is_back {
            // Failures that a finished rollout tolerated no longer count.
            self.open.retain(|(name, _), _| *name != moves.bundle);
        }
        if rollout.state == State::Running && !pacing::is_hasty(&rollout) {
            let given = moves.clusters.0.iter();
            let given =
                given.filter_map(|cluster| Some(((moves.bundle.clone(), cluster), after.assigned(current, cluster)?)));
            self.open.extend(given);
        }
    }
}

impl Invariant for Tried {
    fn name(&self) -> &'static str {
        "unproven"
    }

    fn see(&mut self, seen: &Seen<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Applied { entry, before, after } => {
                let moves = || {
                    entry
                        .commands
                        .iter()
                        .filter_map(|command| if let Command::Move(command) = command { Some(command) } else { None })
                };
                moves().try_for_each(|bundle_moves| self.check(bundle_moves, before, after))?;
                moves().for_each(|bundle_moves| self.note(bundle_moves, before, after));
                self.open.retain(|(name, cluster), pair| {
                    let bundle = after.bundles.get(name).filter(|bundle| bundle.rollout.is_some());
                    bundle.is_some_and(|bundle| {
                        after.assigned(bundle, *cluster).as_ref() == Some(pair) && !bundle.is_settled(*cluster)
                    })
                });
            }
            Seen::Recovered => self.open.clear(),
            _ => {}
        }
        Ok(())
    }
}
