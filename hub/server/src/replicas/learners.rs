//! Finds out why a learner cannot become a voter. Promotion, `drover hub status` and the alert all ask here.

use proto_wire::peer::ReadyRequest;
use tonic::Response;

use super::{Replicas, with_timeout};
use crate::limits;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("it does not answer; start it and check its address, or run `drover hub remove`")]
    Unreachable,
    #[error("it is {0} log entries behind; if that lasts, check its log, its disk and its connection to the leader")]
    Behind(u64),
    #[error(
        "it lacks rendered content; if that lasts, check its disk, and `drover_hub_bodies_missing` on the other replicas"
    )]
    MissingContent,
}

impl Obstacle {
    /// The value of the metric label `reason`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Behind(_) => "behind",
            Self::MissingContent => "content_missing",
        }
    }
}

impl Replicas {
    /// `None` once the learner has applied this replica's log and has all bodies.
    pub(crate) async fn obstacle_to_voting(&self, learner: u64) -> Option<Obstacle> {
        let index = self.log().state().index;
        let Ok(mut client) = self.client(learner) else { return Some(Obstacle::Unreachable) };
        let Ok(ready) = with_timeout(client.ready(ReadyRequest {})).await.map(Response::into_inner) else {
            return Some(Obstacle::Unreachable);
        };
        match index.saturating_sub(ready.applied_index) {
            lag if lag > limits::PROMOTE_BEHIND_MAX || ready.applied_index == 0 => Some(Obstacle::Behind(lag)),
            _ => (ready.missing > 0).then_some(Obstacle::MissingContent),
        }
    }
}
