//! Converts a `SteerRollout` request to an operator action.

use hub_core::planner;
use hub_core::state::command::{OperatorAction, RolloutAction};
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet};
use hub_desired::source::catalog::DefectReason;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_views::status::StatusSource as _;
use proto_model::Digest;
use proto_wire::control::SteerRollout;
use proto_wire::control::steer_rollout::Order as Wanted;
use tonic::Status;

use crate::api::invalid::invalid_field;
use crate::status::StatusStore;

/// The action applies only to the rollout that the operator was shown.
pub(super) fn action(
    fleet: &Fleet,
    status: &StatusStore,
    request_id: &str,
    request: SteerRollout,
) -> Result<OperatorAction, Status> {
    let wanted = request.order();
    let SteerRollout { bundle, goal, wave, cluster, release, .. } = request;
    // For a retry, the log returns the remembered result and ignores the action, so skip validation.
    if fleet.requests().contains_key(request_id) {
        return Ok(OperatorAction::Rollout { bundle, goal: Digest::default(), action: RolloutAction::Pause });
    }
    let known = fleet.bundles().get(&bundle);
    let known = known.ok_or_else(|| {
        Status::not_found(format!("bundle {bundle:?} not found; list bundles with `drover get bundles`"))
    })?;
    if known.rollout.is_none() && !matches!(wanted, Wanted::RollBack | Wanted::Unpin | Wanted::Unspecified) {
        return Err(no_rollout(&bundle, known.goals.promoted_from()));
    }
    check_not_withdrawn(fleet, &bundle, known, wanted)?;
    let cluster_named = || match cluster.is_empty() {
        true => Err(invalid_field("cluster", "cluster is required")),
        false => Ok(cluster.clone()),
    };
    let order = match wanted {
        Wanted::Pause => RolloutAction::Pause,
        Wanted::Resume => {
            let runs = known.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running);
            if runs && !status.planner_inputs().connectivity.is_impaired {
                return Err(Status::failed_precondition(format!("{bundle}: the rollout is already running")));
            }
            RolloutAction::Resume
        }
        Wanted::Approve => {
            let approval = RolloutAction::Approve { wave };
            planner::check_approval(fleet, status, &bundle, &approval).map_err(Status::failed_precondition)?;
            approval
        }
        Wanted::Retry => RolloutAction::Retry { cluster: cluster_named().ok() },
        Wanted::Skip => RolloutAction::Skip { cluster: cluster_named()? },
        Wanted::Abort => RolloutAction::Abort,
        Wanted::Supersede => RolloutAction::Supersede,
        Wanted::Expedite => RolloutAction::Expedite,
        Wanted::RollBack => {
            let found = fleet.find_rollback_target(known, &release);
            let target = found.and_then(|to| planner::check_rollback(fleet, status, known, &to).map(|()| to));
            RolloutAction::RollBack {
                to: target.map_err(|reason| Status::failed_precondition(format!("{bundle}: {reason}")))?,
            }
        }
        Wanted::Unpin => check_unpin(fleet, status, &bundle, known).map(|()| RolloutAction::Unpin)?,
        Wanted::Unspecified => return Err(invalid_field("order", "order is required")),
    };
    let shown = (!goal.is_empty()).then(|| goal[..].try_into().map(Digest)).transpose();
    let shown = shown.map_err(|_| invalid_field("goal", "goal is not a SHA-256 digest"))?;
    let current = known.rollout.as_ref().map(|rollout| rollout.goal);
    let goal = match (&order, shown) {
        (RolloutAction::RollBack { .. }, Some(_)) if shown != current => {
            let reason = format!(
                "the rollout of {bundle} changed after it was shown; review it again with `drover rollout \
                     describe {bundle}`"
            );
            return Err(Status::failed_precondition(reason));
        }
        (RolloutAction::RollBack { .. }, _) | (_, None) => fleet.action_digest(known, &order),
        (_, Some(shown)) => shown,
    };
    Ok(OperatorAction::Rollout { bundle, goal, action: order })
}

/// The log refuses these commands for any aborted rollout, and suggests a retry. That is no help if it would refuse the
/// retry too.
fn check_not_withdrawn(fleet: &Fleet, name: &str, bundle: &Bundle, wanted: Wanted) -> Result<(), Status> {
    use Wanted::{Abort, Approve, Expedite, Pause, Resume, Skip};
    match hub_views::status::retry_obstacle(fleet, bundle) {
        Some(obstacle) if matches!(wanted, Pause | Resume | Approve | Skip | Abort | Expedite) => {
            Err(Status::failed_precondition(format!(
                "the rollout of {name} was aborted and cannot go on, because {obstacle}; push a fix, or list the \
                 commits that can be deployed with `drover get stages`"
            )))
        }
        _ => Ok(()),
    }
}

/// The goal that waits behind a pin must be that of the newest commit, because an earlier one may still have the fault.
/// Clients retry after `Unavailable`.
fn check_unpin(fleet: &Fleet, status: &StatusStore, name: &str, bundle: &Bundle) -> Result<(), Status> {
    let (source, wanted) = (name.split('/').next().unwrap_or_default(), bundle.goals.wanted().0);
    let deploys = wanted != bundle.goal() && !fleet.delivery().is_rejected(bundle, wanted);
    let head = fleet.sources().get(source).and_then(|source| source.head.as_ref());
    let (Some(head), true) = (head, deploys && bundle.goals.pinned().is_some()) else { return Ok(()) };
    let message = |cause: &str, next: &str| format!("{cause}, so {name} would get an earlier commit; {next}");
    if let Some(fetch) = status.last_fetch(source).filter(|fetch| fetch.commit != head.commit) {
        let cause = format!("the hub has fetched commit {:.8} but not published it", fetch.commit);
        return Err(Status::unavailable(message(&cause, "see `drover get sources`, and unpin again")));
    }
    match status.defects(&head.defects).get(name) {
        None => Ok(()),
        Some(defect) if defect.reason == Some(DefectReason::Rendering) => {
            let cause = format!("commit {:.8} is still being rendered", head.commit);
            Err(Status::unavailable(message(&cause, "unpin again in a moment")))
        }
        Some(_) => {
            let cause = format!("commit {:.8} has an error", head.commit);
            Err(Status::failed_precondition(message(
                &cause,
                "fix the error that `drover status` shows, and unpin again",
            )))
        }
    }
}

/// The warning to append to the result of an action. `fleet` is the state before the action.
pub(super) fn warning(fleet: &Fleet, action: &OperatorAction) -> Option<String> {
    let OperatorAction::Rollout { bundle, action, .. } = action else { return None };
    Some(format!("; {}", hub_views::status::action_warning(fleet, bundle, action)?))
}

fn no_rollout(bundle: &str, promoted_from: Option<&str>) -> Status {
    Status::failed_precondition(match promoted_from {
        Some(from) => {
            format!("{bundle} has no rollout until a commit is promoted from {from}; see `drover get stages`")
        }
        None => format!(
            "{bundle} updated all its clusters at once, so it has no rollout to control; revert the commit, or give \
             the bundle a policy with waves"
        ),
    })
}

/// The policy whose waves an action's result refers to.
pub(super) fn policy<'a>(fleet: &'a Fleet, action: &OperatorAction) -> Option<&'a RolloutPolicySpec> {
    let OperatorAction::Rollout { bundle, .. } = action else { return None };
    Some(&fleet.bundles().get(bundle)?.rollout.as_ref()?.policy)
}
