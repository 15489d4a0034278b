//! Decides when a recovered hub pauses a rollout.
//!
//! An abort or a pause that had reached no spoke is lost with the hub. So a release that only some clusters have goes on only
//! when an operator says so, and none goes on before the first cluster has told what it knows.

use hub_desired::goal::Pair;

use super::Answer;
use crate::state::command::Stop;
use crate::state::delivery::DeliveryView;
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, Cluster, ClusterId, stored_text};

/// `None` if the rollout stays as it is. A later receipt can show that the hub's own pause is needless.
pub(super) fn change(view: &DeliveryView<'_>, bundle: &Bundle) -> Option<Answer> {
    bundle.proofs.recalled().filter(|_| !bundle.goals.stale)?;
    match &bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback)?.state {
        State::Running => pause(view, bundle).map(Answer::Pause),
        State::Paused(own) if own.actor == stored_text::RECOVERY => match pause(view, bundle) {
            Some(by) => (by != *own).then_some(Answer::Pause(by)),
            None => Some(Answer::Continue),
        },
        _ => None,
    }
}

/// The hub has assigned the bundle's goal to no cluster since the recovery.
fn pause(view: &DeliveryView<'_>, bundle: &Bundle) -> Option<Attribution> {
    let (recalled, rollout) = (bundle.proofs.recalled()?, bundle.rollout.as_deref()?);
    let by_hub = |reason: &str| Attribution { actor: stored_text::RECOVERY.into(), reason: reason.into() };
    let is_unchanged = |(name, pair): &(String, Pair)| {
        view.membership.clusters().get(name).is_none_or(|known| view.delivery.goal(bundle, known.number) == Some(*pair))
    };
    match &recalled.stop {
        Some(Stop::Paused { release, sample, by })
            if *release == rollout.release && sample.iter().all(is_unchanged) =>
        {
            return Some(by.clone().unwrap_or_else(|| by_hub(stored_text::FOUND_STOPPED)));
        }
        // The hub had no rollout to replace when it learnt of the pin.
        Some(Stop::Rollback { pinned_by: Some(_), .. }) => return Some(by_hub(stored_text::FOUND_STOPPED)),
        _ => {}
    }
    let has_reported = |known: &Cluster| known.key.is_some() && view.header.is_resynced(known);
    let targets = || bundle.goal().keys().filter_map(|cluster| Some(view.membership.by_number(*cluster)?.1));
    // Waves without a soak would pass with every cluster absent.
    if view.recovery.pending().is_none() && !targets().any(has_reported) && targets().any(|known| known.key.is_some()) {
        return Some(by_hub(stored_text::NO_REPORT_YET));
    }
    let is_waiting = |cluster: ClusterId| {
        !rollout.skipped.contains(cluster)
            && view.membership.by_number(cluster).is_some_and(|(_, known)| has_reported(known))
    };
    (recalled.is_trying(rollout) && bundle.goal().changed_keys(bundle.assigned()).any(is_waiting))
        .then(|| by_hub(stored_text::FOUND_UNFINISHED))
}
