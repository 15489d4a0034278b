//! What operators want of rollouts: from the wire to a deed.

use hub_core::planner;
use hub_core::state::Fleet;
use hub_core::state::command::{Deed, Order};
use hub_core::state::rollout::State;
use hub_core::status::Memory;
use proto_model::Digest;
use proto_wire::control::SteerRollout;
use proto_wire::control::steer_rollout::Order as Wanted;
use tonic::Status;

/// The deed, about exactly the rollout that was shown.
pub(super) fn deed(fleet: &Fleet, memory: &impl Memory, request_id: &str, ask: SteerRollout) -> Result<Deed, Status> {
    let wanted = ask.order();
    let SteerRollout { bundle, goal, wave, cluster, release, .. } = ask;
    // A repetition may come when nothing is any more as it was: the log knows its result, and nothing else is done.
    if fleet.requests.contains_key(request_id) {
        return Ok(Deed::Rollout { bundle, goal: Digest::default(), order: Order::Pause });
    }
    let known = fleet.bundles.get(&bundle);
    let known = known
        .ok_or_else(|| Status::not_found(format!("there is no bundle {bundle:?}; `drover get bundles` shows all")))?;
    let cluster_named = || match cluster.is_empty() {
        true => Err(Status::invalid_argument("name a cluster")),
        false => Ok(cluster.clone()),
    };
    let order = match wanted {
        Wanted::Pause => Order::Pause,
        Wanted::Resume => {
            let runs = known.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running);
            if runs && !memory.around().heard.is_impaired {
                return Err(Status::failed_precondition(format!("{bundle}: its rollout is under way")));
            }
            Order::Resume
        }
        Wanted::Approve => Order::Approve { wave },
        Wanted::Retry => Order::Retry { cluster: cluster_named().ok() },
        Wanted::Skip => Order::Skip { cluster: cluster_named()? },
        Wanted::Abort => Order::Abort,
        Wanted::Supersede => Order::Supersede,
        Wanted::Expedite => Order::Expedite,
        Wanted::RollBack => {
            let found = known.find_release(&release);
            let fits = found.and_then(|to| planner::can_go_back(fleet, memory, known, &to).map(|()| to));
            Order::RollBack { to: fits.map_err(|why| Status::failed_precondition(format!("{bundle}: {why}")))? }
        }
        Wanted::Unpin => Order::Unpin,
        Wanted::Unspecified => return Err(Status::invalid_argument("name an order")),
    };
    let shown = match goal.is_empty() {
        true => None,
        false => Some(Digest(goal[..].try_into().map_err(|_| Status::invalid_argument("goal is no SHA-256"))?)),
    };
    let present = known.rollout.as_ref().map(|rollout| rollout.goal);
    let goal = match (&order, shown) {
        (Order::RollBack { .. }, Some(_)) if shown != present => {
            let why =
                format!("{bundle} has gone on since it was shown; look again with `drover rollout describe {bundle}`");
            return Err(Status::failed_precondition(why));
        }
        (Order::RollBack { .. }, _) | (_, None) => fleet.subject(known, &order),
        (_, Some(shown)) => shown,
    };
    Ok(Deed::Rollout { bundle, goal, order })
}
