//! The hold of a bundle for the wrong kind of spoke.

use hub_core::planner::guard;
use hub_core::state::Fleet;
use hub_desired::source::backend_label::BACKEND_LABEL;
use proto_model::ansible::Backend;

use super::hold_kind::{Hold, HoldKind, hold};
use super::message::Message;
use super::replica::StatusSource;
use super::target::ClusterBundle;

/// Also for content that is assigned already, which happens if the spoke had not connected yet.
pub(super) fn of_backend(fleet: &Fleet, replica: &dyn StatusSource, target: &ClusterBundle<'_>) -> Option<Hold> {
    target.record.reported_backend()?;
    let number = target.record.number;
    let message = match guard::missing_backend(fleet, replica, number, &fleet.goal(target.bundle, number)?.variant)? {
        Backend::Kubernetes => {
            Message::new("this is a Kubernetes bundle, but the spoke runs Ansible").detail(&format!(
                "label host spokes `{BACKEND_LABEL}: ansible` and add `{{key: {BACKEND_LABEL}, operator: \
                 NotIn, values: [ansible]}}` to the matchExpressions of the bundle's targets. Rollouts \
                 leave this spoke out"
            ))
        }
        Backend::Ansible => {
            Message::new("this is an Ansible bundle, but the spoke manages Kubernetes").detail(&format!(
                "label host spokes `{BACKEND_LABEL}: ansible` and select that label in the bundle's \
                 targets, or start this spoke with --ansible. Rollouts leave this spoke out"
            ))
        }
    };
    Some(hold(HoldKind::WrongBackend, None, message))
}
