//! Decides when a later stage takes its newest eligible candidate by itself.

use crate::state::rollout::State;
use crate::state::{Bundle, Candidate, Delivery};

/// The candidate's number.
pub(super) fn next(delivery: &Delivery, bundle: &Bundle) -> Option<u64> {
    let candidate = delivery.next_candidate(bundle)?;
    // A recovered stage has no goal that it could go on with.
    if bundle.stale {
        return Some(candidate.number);
    }
    let is_paused = bundle.rollout.as_ref().is_some_and(|rollout| matches!(rollout.state, State::Paused(_)));
    let is_suspect = bundle.stage.as_ref()?.precedes_stop(candidate);
    let is_held = is_paused || is_suspect || bundle.is_held_back() || is_busy(delivery, bundle, candidate);
    (!is_held).then_some(candidate.number)
}

/// Whether the stage has a rollout to finish, and that can still advance.
fn is_busy(delivery: &Delivery, bundle: &Bundle, candidate: &Candidate) -> bool {
    if !bundle.must_finish_rollout() {
        return false;
    }
    let awaits_lapsed_proof =
        delivery.lapse_of(bundle, candidate).is_none() && delivery.awaited_proof(bundle).is_some();
    // `is_held_up` visits every cluster, and adds only these two causes.
    let has_holds =
        !bundle.held.is_empty() || bundle.rollout.as_ref().is_some_and(|rollout| !rollout.prepulls.is_empty());
    let is_stalled = bundle.is_stalled() || awaits_lapsed_proof || has_holds && bundle.is_held_up();
    !is_stalled
}
