//! The hub's judgement of a cluster, from its connection, its own hold and its deployments.

use std::borrow::Cow;
use std::sync::Arc;

use hub_core::state::Cluster;
use proto_model::printable::truncate;

use super::{Connection, Deployment, Hold, Message, Severity, StatusSource};
use crate::limits;

pub(super) const RECONNECTING: &str = "waiting for the spoke to reconnect after a restart or failover of the hub";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionState {
    Connected,
    Offline,
    NotJoined,
    /// See [`StatusSource::awaits_reconnect`].
    Unknown,
}

impl ConnectionState {
    pub(super) fn of(
        replica: &dyn StatusSource,
        name: &str,
        record: &Cluster,
        connection: Option<&Connection>,
    ) -> Self {
        let can_return = record.session > 0 && !record.revoked && record.expired_unix_millis.is_none();
        match connection {
            Some(Connection { connected: true, .. }) => Self::Connected,
            _ if record.key.is_none() => Self::NotJoined,
            _ if can_return && replica.awaits_reconnect(name) => Self::Unknown,
            _ => Self::Offline,
        }
    }

    pub(super) fn read(replica: &dyn StatusSource, name: &str, record: &Cluster) -> Self {
        Self::of(replica, name, record, replica.connection(name).as_ref())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterAssessment {
    pub severity: Severity,
    /// In the index, clusters with an equal one share it.
    pub headline: Option<Arc<Message>>,
    /// The bundle that the headline is about; empty if it is about the whole cluster.
    pub bundle: String,
    pub deployments: u32,
    pub unhealthy_deployments: u32,
    /// The bundle and problem of its worst deployment; empty if there is none.
    pub problem: String,
}

/// Collects one cluster's deployments, in the order of their names.
#[derive(Default)]
pub(super) struct RollUp<'a> {
    deployments: u32,
    unhealthy: u32,
    worst: Option<(&'a str, &'a Deployment)>,
}

impl<'a> RollUp<'a> {
    pub(super) fn add(&mut self, bundle: &'a str, deployment: &'a Deployment) {
        self.deployments += 1;
        self.unhealthy += u32::from(deployment.is_unhealthy());
        let rank = |deployment: &Deployment| (deployment.severity(), deployment.problem.is_none());
        if self.worst.is_none_or(|(_, worst)| rank(deployment) < rank(worst)) {
            self.worst = Some((bundle, deployment));
        }
    }

    /// Like [`Self::assess`], with the worst deployment as a caller with a scope may see it.
    pub(super) fn assess_masked(
        &self,
        connection: ConnectionState,
        hold: Option<&Hold>,
        mask: impl Fn(&str, &Deployment) -> Deployment,
    ) -> ClusterAssessment {
        let masked = self.worst.map(|(bundle, worst)| (bundle, mask(bundle, worst)));
        RollUp { worst: masked.as_ref().map(|(bundle, worst)| (*bundle, worst)), ..*self }.assess(connection, hold)
    }

    pub(super) fn assess(&self, connection: ConnectionState, hold: Option<&Hold>) -> ClusterAssessment {
        let own = match (connection, hold) {
            (ConnectionState::Connected, None) => Severity::Settled,
            (ConnectionState::Connected, Some(_)) => Severity::Behind,
            _ => Severity::Unknown,
        };
        let (bundle, headline) = match (hold, self.worst) {
            (Some(hold), _) => ("", Some(hold.message.clone())),
            _ if connection == ConnectionState::Unknown => ("", Some(RECONNECTING.into())),
            (None, Some((bundle, worst))) if worst.severity() != Severity::Settled => {
                let state = || format!("{}, {}", worst.sync, worst.health).into();
                (bundle, Some(worst.headline().map_or_else(state, Cow::into_owned).labelled(bundle)))
            }
            (None, _) => ("", None),
        };
        ClusterAssessment {
            severity: self.worst.map_or(own, |(_, worst)| worst.severity().min(own)),
            headline: headline.map(Arc::new),
            bundle: bundle.to_owned(),
            deployments: self.deployments,
            unhealthy_deployments: self.unhealthy,
            problem: self.worst.and_then(|(bundle, worst)| describe_problem(bundle, worst)).unwrap_or_default(),
        }
    }
}

fn describe_problem(bundle: &str, deployment: &Deployment) -> Option<String> {
    let message = match &deployment.problem {
        Some(problem) if deployment.is_unhealthy() => format!("{bundle}: {}", problem.message),
        _ if deployment.severity() == Severity::Degraded => {
            format!("{bundle}: {}, {}", deployment.sync, deployment.health)
        }
        _ => return None,
    };
    Some(truncate(message, limits::STATUS_CLUSTER_TEXT_BYTES_MAX))
}
