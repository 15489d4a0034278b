//! Converts a `PromoteCommit` request to an operator action.

use hub_core::planner;
use hub_core::state::command::{OperatorAction, RolloutAction};
use hub_core::state::{Bundle, Fleet};
use proto_wire::control::PromoteCommit;
use tonic::Status;

use crate::api::invalid::invalid_field;
use crate::status::StatusStore;

pub(super) fn action(
    fleet: &Fleet,
    status: &StatusStore,
    request_id: &str,
    request: PromoteCommit,
) -> Result<OperatorAction, Status> {
    let PromoteCommit { bundle, commit, hotfix, wave, wave_name, goal: shown } = request;
    if !(7..=64).contains(&commit.len()) || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(invalid_field(
            "commit",
            "commit must be 7 to 64 hexadecimal digits, as listed by `drover get stages`",
        ));
    }
    let commit = commit.to_ascii_lowercase();
    let known = fleet.bundles().get(&bundle).ok_or_else(|| {
        Status::not_found(format!("bundle {bundle:?} not found; list bundles with `drover get bundles`"))
    })?;
    let wave =
        if wave_name.is_empty() { wave } else { Some(wave_index(fleet, (&bundle, known), &commit, &wave_name)?) };
    let action = match (hotfix, wave) {
        (false, _) => RolloutAction::Promote { commit, wave },
        (true, None) => RolloutAction::Hotfix { commit },
        (true, Some(_)) => return Err(invalid_field("wave", "a hotfix approves no wave; leave `wave` unset")),
    };
    let goal = fleet.action_digest(known, &action);
    // A retry finds the rollout that it started itself; the log remembers its result.
    if !shown.is_empty() && shown[..] != goal.0[..] && !fleet.requests().contains_key(request_id) {
        return Err(Status::failed_precondition(format!(
            "the rollout of {bundle} changed after it was shown; review it again with `drover get stages {bundle}`"
        )));
    }
    if !hotfix && !fleet.requests().contains_key(request_id) {
        planner::check_approval(fleet, status, &bundle, &action).map_err(Status::failed_precondition)?;
    }
    Ok(OperatorAction::Rollout { bundle, goal, action })
}

/// Looks in the policy that the commit's rollout would have, which Git may have changed since the current one began.
fn wave_index(fleet: &Fleet, (name, bundle): (&str, &Bundle), commit: &str, wave: &str) -> Result<u32, Status> {
    let after = fleet.after_action(name, &RolloutAction::Promote { commit: commit.to_owned(), wave: None });
    let started = after.as_ref().and_then(|after| after.bundles().get(name)?.rollout.as_deref());
    let policy = started.map(|rollout| &rollout.policy).or(bundle.goals.wanted().2.map(|policy| &**policy));
    let names = policy.into_iter().flat_map(|policy| &policy.waves).map(|wave| wave.name.as_deref());
    (0..).zip(names).find(|(_, known)| *known == Some(wave)).map(|(index, _)| index).ok_or_else(|| {
        Status::failed_precondition(format!(
            "{name} has no wave \"{wave:.64}\"; `drover rollout describe {name}` lists its waves"
        ))
    })
}
