//! Converts a cluster's stored age public keys for `ListAgeRecipients`.

use hub_core::state::Cluster;
use proto_wire::status::{AgeRecipients, AgeRecipientsState};

pub(super) fn of(name: &str, cluster: &Cluster) -> AgeRecipients {
    let keys = cluster.age_recipients.as_deref().cloned().unwrap_or_default();
    let state = if cluster.revoked {
        AgeRecipientsState::Revoked
    } else if cluster.leaving.is_some() {
        AgeRecipientsState::Leaving
    } else if keys.own.is_some() {
        AgeRecipientsState::Active
    } else if cluster.key.is_none() {
        AgeRecipientsState::NotJoined
    } else {
        AgeRecipientsState::Unreported
    };
    AgeRecipients { cluster: name.into(), state: state.into(), own: keys.own.unwrap_or_default(), shared: keys.shared }
}
