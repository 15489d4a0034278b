//! Decides when a release starts again because a bundle that it failed with has a fix.

use crate::state::Bundle;
use crate::state::delivery::DeliveryView;
use crate::state::delivery::rollouts::joint_failures::OtherPart;
use crate::state::delivery::rollouts::rollback::may_roll_back;

pub(super) fn is_due(view: &DeliveryView<'_>, bundle: &Bundle) -> bool {
    let Some(failure) = view.standing_joint_failure(bundle) else { return false };
    // Its clusters go back first, as the other part's do.
    if may_roll_back(bundle) && super::rollbacks::automatic(view, bundle).is_some() {
        return false;
    }
    failure
        .parts
        .iter()
        .any(|(name, part)| view.delivery.bundles.get(name).is_some_and(|other| has_fix(view, other, part)))
}

fn has_fix(view: &DeliveryView<'_>, bundle: &Bundle, failed: &OtherPart) -> bool {
    let is_wanted_withdrawn = view.delivery.is_rejected(bundle, bundle.goals.wanted().0);
    if bundle.goals.pinned.is_some() || bundle.goals.stale || is_wanted_withdrawn {
        return false;
    }
    let change = |commit: &str| bundle.past.changes.index_at(view.sources, commit);
    let is_changed =
        bundle.past.revisions.newest().is_some_and(|newest| change(&newest.commit) > change(&failed.commit));
    let is_retried = failed.has_failed
        && !bundle.has_stopped()
        && bundle.rollout.as_ref().is_some_and(|rollout| rollout.failed.0.is_subset(&rollout.accepted_failures.0));
    let has_arrived = !failed.outdated.is_empty()
        && !bundle.has_stopped()
        && bundle.rollout.as_ref().is_some_and(|rollout| failed.outdated.0.is_subset(&rollout.moved.0));
    is_changed || is_retried || has_arrived
}
