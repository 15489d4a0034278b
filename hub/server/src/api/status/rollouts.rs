//! Serves queries about rollouts and the outcome of commits.

use hub_core::status::{RolloutState, RolloutSummary};
use proto_wire::status as wire;

use super::Reply;

pub(crate) struct RolloutQueries {}

impl RolloutQueries {
    pub(crate) fn new() -> Self {
        Self {}
    }

    pub(super) async fn list_rollouts(&self, _request: wire::ListRolloutsRequest) -> Reply<wire::ListRolloutsResponse> {
        Err(tonic::Status::unimplemented("ListRollouts"))
    }

    pub(super) async fn get_commit_status(
        &self,
        _request: wire::GetCommitStatusRequest,
    ) -> Reply<wire::GetCommitStatusResponse> {
        Err(tonic::Status::unimplemented("GetCommitStatus"))
    }
}

pub(crate) fn to_wire(summary: &RolloutSummary) -> wire::Rollout {
    wire::Rollout {
        bundle: summary.bundle.clone(),
        number: summary.number,
        commit: summary.commit.clone(),
        state: state_to_wire(summary.state).into(),
        message: summary.message.clone(),
        wave: summary.wave.clone(),
        clusters: count(summary.clusters),
        healthy_clusters: count(summary.healthy_clusters),
        failed_clusters: count(summary.failed_clusters),
        start_time: proto_wire::timestamp(summary.start_unix_millis),
        end_time: proto_wire::timestamp(summary.end_unix_millis),
    }
}

fn state_to_wire(state: RolloutState) -> wire::RolloutState {
    match state {
        RolloutState::Failed => wire::RolloutState::Failed,
        RolloutState::RolledBack => wire::RolloutState::RolledBack,
        RolloutState::Aborted => wire::RolloutState::Aborted,
        RolloutState::Blocked => wire::RolloutState::Blocked,
        RolloutState::Paused => wire::RolloutState::Paused,
        RolloutState::AwaitingApproval => wire::RolloutState::AwaitingApproval,
        RolloutState::Incomplete => wire::RolloutState::Incomplete,
        RolloutState::Running => wire::RolloutState::Running,
        RolloutState::Succeeded => wire::RolloutState::Succeeded,
    }
}

fn count(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
