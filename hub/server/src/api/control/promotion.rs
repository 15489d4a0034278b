//! Converts a `PromoteCommit` request to an operator action.

use hub_core::state::Fleet;
use hub_core::state::command::{OperatorAction, RolloutAction};
use hub_desired::feature::Feature;
use proto_wire::control::PromoteCommit;
use tonic::Status;

use crate::api::invalid::invalid_field;

pub(super) fn action(fleet: &Fleet, request_id: &str, request: PromoteCommit) -> Result<OperatorAction, Status> {
    let PromoteCommit { bundle, commit, hotfix, wave, goal: shown } = request;
    fleet.require(Feature::Promotion).map_err(|refused| Status::failed_precondition(refused.to_string()))?;
    if !(7..=64).contains(&commit.len()) || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(invalid_field(
            "commit",
            "commit must be 7 to 64 hexadecimal digits, as listed by `drover get stages`",
        ));
    }
    let commit = commit.to_ascii_lowercase();
    let action = match (hotfix, wave) {
        (false, _) => RolloutAction::Promote { commit, wave },
        (true, None) => RolloutAction::Hotfix { commit },
        (true, Some(_)) => return Err(invalid_field("wave", "a hotfix approves no wave; leave `wave` unset")),
    };
    let known = fleet.bundles().get(&bundle).ok_or_else(|| {
        Status::not_found(format!("bundle {bundle:?} not found; list bundles with `drover get bundles`"))
    })?;
    let goal = fleet.action_digest(known, &action);
    // A retry finds the rollout that it started itself; the log remembers its result.
    if !shown.is_empty() && shown[..] != goal.0[..] && !fleet.requests().contains_key(request_id) {
        return Err(Status::failed_precondition(format!(
            "the rollout of {bundle} changed after it was shown; review it again with `drover get stages {bundle}`"
        )));
    }
    Ok(OperatorAction::Rollout { bundle, goal, action })
}
