//! The hub's judgement of a cluster, from its connection, its own hold and its deployments.

use std::sync::Arc;

use proto_model::printable::truncate;

use super::deployment::{Deployment, Severity};
use super::hold_kind::Hold;
use super::message::Message;
use super::replica::{ConnectionState, RECONNECTING};
use crate::limits;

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
                (bundle, Some(worst.headline_or_state().labelled(bundle)))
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
