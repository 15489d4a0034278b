//! Decides when a later stage takes its newest eligible candidate by itself.

use crate::state::delivery::releases::promotion::advance::must_finish_rollout;
use crate::state::delivery::releases::promotion::lapse::lapse_of;
use crate::state::delivery::rollouts::supersede;
use crate::state::delivery::rollouts::supersede::is_held_up;
use crate::state::rollout::State;
use crate::state::{Bundle, Candidate, Delivery};

/// The candidate's number.
pub(super) fn next(delivery: &Delivery, bundle: &Bundle) -> Option<u64> {
    let candidate = delivery.next_candidate(bundle)?;
    // A recovered stage has no goal that it could go on with.
    if bundle.goals.stale {
        return Some(candidate.number);
    }
    // A revert ends a paused rollout too.
    let is_paused = bundle
        .rollout
        .as_ref()
        .is_some_and(|rollout| matches!(rollout.state, State::Paused(_)) && !rollout.turns.makes_way);
    let is_suspect = bundle.goals.stage.as_ref()?.precedes_stop(candidate);
    let is_held = is_paused || is_suspect || bundle.is_held_back() || is_busy(delivery, bundle, candidate);
    (!is_held).then_some(candidate.number)
}

/// Whether the stage has a rollout to finish, and that can still advance.
fn is_busy(delivery: &Delivery, bundle: &Bundle, candidate: &Candidate) -> bool {
    if !must_finish_rollout(bundle) {
        return false;
    }
    let awaits_lapsed_proof =
        lapse_of(delivery, bundle, candidate).is_none() && delivery.awaited_proof(bundle).is_some();
    // `is_held_up` visits every cluster, and adds only these causes.
    let has_holds = !bundle.deletions.held.is_empty()
        || !bundle.assignments.frozen.clusters.is_empty()
        || bundle.rollout.as_ref().is_some_and(|rollout| !rollout.prepulls.is_empty());
    let is_stalled = supersede::is_stalled(bundle) || awaits_lapsed_proof || has_holds && is_held_up(bundle);
    !is_stalled
}
