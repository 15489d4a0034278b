//! The holds that come with host spokes: a bundle for the wrong kind of spoke, and a wait for another spoke of the site.

use proto_model::ansible::Backend;

use super::hold::{Hold, HoldKind, hold};
use super::rollout_holds::RolloutHolds;
use super::{ClusterBundle, StatusSource};
use crate::planner::guard;
use crate::state::{BACKEND_LABEL, Fleet};

/// Also for content that is assigned already, which happens if the spoke had not connected yet.
pub(super) fn of_backend(fleet: &Fleet, replica: &impl StatusSource, target: &ClusterBundle<'_>) -> Option<Hold> {
    target.record.reported_backend()?;
    let number = target.record.number;
    let message = match guard::missing_backend(fleet, replica, number, &fleet.goal(target.bundle, number)?.variant)? {
        Backend::Kubernetes => format!(
            "this is a Kubernetes bundle, but the spoke runs Ansible; label host spokes `{BACKEND_LABEL}: ansible` and \
             add `{{key: {BACKEND_LABEL}, operator: NotIn, values: [ansible]}}` to the matchExpressions of the bundle's \
             targets. Rollouts leave this spoke out"
        ),
        Backend::Ansible => format!(
            "this is an Ansible bundle, but the spoke manages Kubernetes; label host spokes `{BACKEND_LABEL}: ansible` \
             and select that label in the bundle's targets, or start this spoke with --ansible. Rollouts leave this \
             spoke out"
        ),
    };
    Some(hold(HoldKind::WrongBackend, None, message))
}

/// The message names no other cluster, because the caller may be allowed to see only this one.
pub(super) fn of_site(holds: &RolloutHolds<'_>, target: &ClusterBundle<'_>) -> Option<Hold> {
    let dependency = holds.awaited_at_site(target)?;
    let (bundle, site) =
        (dependency.bundle, format!("{}={}", dependency.label, target.record.label(&dependency.label)?));
    let message = format!(
        "waiting for bundle {bundle} to be current and healthy on the spokes with {site}; see `drover status -l {site}`"
    );
    Some(Hold { bundle: Some(bundle), ..hold(HoldKind::Dependency, None, message) })
}
