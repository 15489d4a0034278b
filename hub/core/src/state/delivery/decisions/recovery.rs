//! Decides when a recovered hub pauses a rollout.
//!
//! An abort or a pause that had reached no spoke is lost with the hub. So a release that only some clusters have goes on only
//! when an operator says so.

use crate::state::command::Stop;
use crate::state::delivery::DeliveryView;
use crate::state::rollout::Attribution;
use crate::state::{Bundle, ClusterId, stored_text};

/// The hub has assigned the bundle's goal to no cluster since the recovery.
pub(super) fn pause(view: &DeliveryView<'_>, bundle: &Bundle) -> Option<Attribution> {
    let (recalled, rollout) = (bundle.recalled()?, bundle.rollout.as_deref()?);
    let by_hub = |reason: &str| Attribution { actor: stored_text::RECOVERY.into(), reason: reason.into() };
    match &recalled.stop {
        Some(Stop::Paused { release, by }) if *release == rollout.release => {
            return Some(by.clone().unwrap_or_else(|| by_hub(stored_text::FOUND_STOPPED)));
        }
        // The hub had no rollout to replace when it learnt of the pin.
        Some(Stop::Rollback { pinned_by: Some(_), .. }) => return Some(by_hub(stored_text::FOUND_STOPPED)),
        _ => {}
    }
    let is_waiting = |cluster: ClusterId| {
        let has_reported = |known: &crate::state::Cluster| known.key.is_some() && view.header.is_resynced(known);
        !rollout.skipped.contains(cluster)
            && view.membership.by_number(cluster).is_some_and(|(_, known)| has_reported(known))
    };
    let is_tried = !rollout.without_exempt(&rollout.moved.0).is_subset(&recalled.passed.0);
    (is_tried && bundle.goal().changed_keys(bundle.assigned()).any(is_waiting))
        .then(|| by_hub(stored_text::FOUND_UNFINISHED))
}
