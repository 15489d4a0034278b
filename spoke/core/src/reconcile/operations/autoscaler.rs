//! Finds out whether an autoscaler targets a workload. If so, its replica count is neither applied nor compared.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::{ObjectHandler, Task};
use crate::object::scaler;
use crate::port::{Live, Op, Outcome, Reason};
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

pub(super) fn is_undecided(handler: &mut ObjectHandler<'_>, live: &Live) -> bool {
    handler
        .object()
        .is_some_and(|object| (live.scaled || object.drops_replicas()) && object.preflight.is_autoscaled.is_none())
        && !handler.bundles.has_autoscaler_for(handler.identity)
}

/// Lists the autoscaler kinds one at a time in the workload's namespace. A failure is recorded for `operation`.
pub(super) async fn find(task: &Task, operation: Operation) -> Option<()> {
    let namespace = task.step(|handler| handler.identity.namespace.clone()).await;
    let mut is_autoscaled = false;
    for kind in scaler::kinds() {
        let list = Op::List { kind, namespace: namespace.clone(), name: String::new(), labels: BTreeMap::new() };
        let outcome = task.send(Action::Other, list).await;
        is_autoscaled = task.step(move |handler| has_autoscaler(handler, operation, outcome)).await?;
        if is_autoscaled {
            break;
        }
    }
    task.step(move |handler| handler.object_mut().map(|object| object.preflight.is_autoscaled = Some(is_autoscaled)))
        .await
}

fn has_autoscaler(handler: &mut ObjectHandler<'_>, operation: Operation, outcome: Outcome) -> Option<bool> {
    handler.object()?;
    let targets_object = |autoscaler: &Json| {
        let own_identity = proto_model::object::identity(autoscaler).ok();
        own_identity.and_then(|own| scaler::target(&own, autoscaler)).as_ref() == Some(handler.identity)
    };
    match outcome {
        Outcome::Listed(all) => Some(all.iter().any(|autoscaler| targets_object(autoscaler))),
        Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind => Some(false),
        // Without knowing who controls the replicas, change nothing.
        other => {
            handler.fail(operation, &into_failure(other));
            None
        }
    }
}
