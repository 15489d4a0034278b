//! Starts the Pods of a workload that a Rollout or Canary had stopped; see `bundle::reclaim`.

use proto_model::Identity;

use super::marks::patch_op;
use super::{ObjectHandler, Task};
use crate::object::progressive::Delegation;
use crate::port::{Live, Op, Outcome};
use crate::reconcile::bundle::reclaim::Reclaim;
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

pub(super) fn stopped_workload(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Reclaim> {
    let object = handler.object()?;
    let reclaim = object.pending_reclaim().filter(|reclaim| !reclaim.is_resumed)?;
    (!object.target.as_ref()?.has_no_replicas && reclaim.part.has_stopped(live.object.as_deref()?))
        .then(|| reclaim.clone())
}

pub(super) async fn resume(task: &Task, live: &Live, reclaim: Reclaim) -> Option<()> {
    let mut stand_in = None;
    if reclaim.part == Delegation::Replicas {
        stand_in = match task.send(Action::Other, get_stand_in(live, reclaim.rollout)).await {
            Outcome::Got(found) => found.and_then(|found| found.object),
            // One replica is better than none.
            Outcome::Failed(failure) if failure.reason.is_final() => None,
            other => return fail(task, other).await,
        };
        task.step(confirm).await?;
    }
    match task.send(Action::Other, patch_op(live, reclaim.part.resume_patch(stand_in.as_deref()))).await {
        failed @ Outcome::Failed(_) => fail(task, failed).await,
        _ => {
            task.step(|handler| handler.object_mut()?.readiness.reclaim.as_mut().map(|own| own.is_resumed = true)).await
        }
    }
}

/// Reads the object whose Pods have served in place of this workload's.
fn get_stand_in(live: &Live, rollout: Option<Identity>) -> Op {
    match rollout {
        Some(rollout) => Op::Get { identity: rollout, version: "v1alpha1".into() },
        None => {
            let primary = Identity { name: format!("{}-primary", live.identity.name), ..live.identity.clone() };
            Op::Get { identity: primary, version: live.version.clone() }
        }
    }
}

fn confirm(handler: &mut ObjectHandler<'_>) -> Option<()> {
    handler.object()?.pending_reclaim()?;
    (handler.may_act() && !handler.ledger.is_suspended(handler.name)).then_some(())
}

async fn fail(task: &Task, outcome: Outcome) -> Option<()> {
    task.step(|handler| handler.fail(Operation::Apply, &into_failure(outcome))).await;
    None
}
