//! Words the holds of a whole cluster: its identity, its connection and its removal.

use hub_core::state::command::Quarantine;
use hub_core::state::{Cluster, Fleet, Leaving};
use proto_model::time;

use super::hold_kind::{Hold, HoldKind, hold};
use super::message::{Message, advice};
use super::replica::{Connection, ConnectionState};

pub(super) fn cluster_hold(
    fleet: &Fleet,
    name: &str,
    cluster: &Cluster,
    connection: Option<&Connection>,
    state: ConnectionState,
) -> Option<Hold> {
    of_cluster(cluster, connection, state).or_else(|| super::suspension::of_cluster(fleet, name))
}

pub(super) fn of_cluster(cluster: &Cluster, connection: Option<&Connection>, state: ConnectionState) -> Option<Hold> {
    if cluster.revoked {
        return Some(hold(
            HoldKind::Revoked,
            None,
            Message::new("the cluster's certificates were revoked").detail("join it again with a new token"),
        ));
    }
    if let Some(reason) = cluster.quarantine {
        let message = match reason {
            Quarantine::DuplicateIdentity => Message::new(
                "duplicate identity: two spokes use this cluster name, or the cluster was restored from a \
                 backup",
            )
            .advise(replace_with_new_key()),
            Quarantine::OtherCluster => {
                Message::new("reinstalled or cloned: a different Kubernetes cluster connected under this name")
                    .advise(replace_with_new_key())
            }
            Quarantine::ForeignFence => Message::new("the spoke presented assignments that this hub never issued")
                .advise_command("run ", "drover cluster replace"),
        };
        return Some(hold(HoldKind::DuplicateIdentity, None, message));
    }
    if let Some(leaving) = &cluster.leaving {
        return Some(of_leaving(leaving, connection));
    }
    if cluster.declaration_removed {
        return Some(hold(
            HoldKind::DeclarationRemoved,
            None,
            Message::new("the cluster is no longer declared in Git")
                .advise_command("it keeps its labels and bundles until you run ", "drover cluster remove"),
        ));
    }
    if cluster.key.is_none() {
        return Some(hold(
            HoldKind::Offline,
            Some(cluster.since_unix_millis),
            Message::new("the cluster has not joined yet")
                .advise_command("create a token with ", "drover cluster join-token"),
        ));
    }
    if state == ConnectionState::Offline {
        let since = connection.map(|one| one.seen_unix_millis).filter(|at| *at > 0);
        if let Some(expired) = cluster.expired_unix_millis {
            let message = Message::new(format!(
                "the spoke is not connected: its certificate expired at {}, too long ago for the hub to \
                 renew it",
                time::utc(expired)
            ))
            .advise_command("restart the spoke with a new token from ", "drover cluster join-token");
            return Some(hold(HoldKind::Offline, since, message));
        }
        if let Some(error) = connection.map(|one| &one.cluster_error).filter(|error| !error.is_empty()) {
            return Some(hold(
                HoldKind::Offline,
                since,
                Message::new("the spoke is not connected").detail(&format!("it last reported: {error}")),
            ));
        }
        return Some(hold(HoldKind::Offline, since, "the spoke is not connected"));
    }
    None
}

/// A copy that shares the key could take the name again.
fn replace_with_new_key() -> Message {
    let new_key =
        ", and join again with a new key: first delete the Secret drover-identity, or empty the spoke's directory";
    advice("run ", "drover cluster replace", new_key)
}

fn of_leaving(leaving: &Leaving, connection: Option<&Connection>) -> Hold {
    const REMOVE_NOW: &str = "drover cluster remove --now";
    let progress = if leaving.deletes_objects {
        "the cluster is being removed: its bundles and their objects are deleted first, subject to the \
             deletion guard"
    } else {
        "the cluster is being removed: its objects stay, and Drover's owner labels are removed from them first"
    };
    let next_step = if connection.is_some_and(|one| one.connected) {
        advice("", REMOVE_NOW, " skips this and leaves the labels in place")
    } else {
        let before = "the spoke is not connected, so this waits until it reconnects. ";
        advice(before, REMOVE_NOW, " skips it and leaves the labels in place")
    };
    hold(HoldKind::Leaving, Some(leaving.since_unix_millis), Message::new(progress).advise(next_step))
}
