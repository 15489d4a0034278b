//! A cluster is given the goal once its wave has come, and somebody has agreed to it where the wave asks for that.

use hub_core::planner::places;
use hub_core::state::command::{BundleMoves, Command, Entry};
use hub_core::state::rollout::{Rollout, Step};
use hub_core::state::{Bundle, Fleet};

use super::{Context, Invariant, Seen, pace};

/// Looks at every move.
#[derive(Debug, Default)]
pub struct Waves;

/// Nobody is asked any more once a wave is behind: whoever still lacks the goal there would get it without a word.
fn is_left_unasked(bundle: &Bundle, rollout: &Rollout) -> bool {
    let lacks = |cluster: u32| !bundle.has_goal(cluster) && !rollout.skipped.contains(cluster);
    rollout.is_asked() && rollout.members.0.iter().any(lacks)
}

fn moved(moves: &BundleMoves, entry: &Entry, before: &Fleet, after: &Fleet) -> Result<(), String> {
    let (name, given) = (&moves.bundle, pace::given(moves, before));
    let Some(bundle) = before.bundles.get(name) else { return Ok(()) };
    let Some(mut rollout) = bundle.rollout.as_deref().cloned() else { return Ok(()) };
    for step in &moves.steps {
        if matches!(step, Step::Enter(..) | Step::End) && is_left_unasked(bundle, &rollout) {
            return Err(format!("{name} leaves {:?}, and nobody has agreed to that", rollout.at));
        }
        rollout.take(step, after.clock_millis);
    }
    if given.is_empty() {
        return Ok(());
    }
    // Who goes along with another bundle may come before its turn, and not before somebody's word.
    let together = pace::together(entry, moves);
    for (place, members) in places(before, bundle, &rollout.policy) {
        let given = members & &given;
        if given.is_empty() || rollout.has_passed(&place) {
            continue;
        }
        if rollout.at.as_ref() != Some(&place) && !given.is_subset(&together) {
            return Err(format!("{name} is given to {given:?} of {place:?}, and its rollout is at {:?}", rollout.at));
        }
        if rollout.waits_for_word(&place) && !given.is_subset(&pace::taken_along(entry, moves, bundle)) {
            return Err(format!("{name} is given to {given:?} of {place:?}, and nobody has agreed to that"));
        }
    }
    Ok(())
}

impl Invariant for Waves {
    fn name(&self) -> &'static str {
        "waves"
    }

    fn see(&mut self, seen: &Seen<'_>, _: &Context<'_>) -> Result<(), String> {
        let Seen::Applied { entry, before, after } = seen else { return Ok(()) };
        entry.commands.iter().try_for_each(|command| match command {
            Command::Move(moves) => moved(moves, entry, before, after),
            _ => Ok(()),
        })
    }
}
