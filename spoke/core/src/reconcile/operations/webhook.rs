//! Waits for the Services of a new webhook configuration. Without endpoints, it would reject the requests that it intercepts.

use super::{ObjectHandler, Task};
use crate::object::order;
use crate::port::{Op, Outcome};
use crate::reconcile::bundle::endpoints::list_endpoints;
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

/// Checks the Services one at a time.
pub(in crate::reconcile) async fn check_endpoints(task: Task) -> Option<()> {
    let mut index = 0;
    while let Some(list) = task.step(move |handler| next_service(handler, index)).await {
        task.step(|handler| handler.update_object(|object| object.requests.begin_step())).await;
        let outcome = task.send(Action::Other, list).await;
        task.step(move |handler| require_endpoint(handler, index, outcome)).await?;
        index += 1;
    }
    Some(())
}

/// Ends the wait if no Service is left, or the time is up.
pub(in crate::reconcile) fn next_service(handler: &mut ObjectHandler<'_>, index: usize) -> Option<Op> {
    let object = handler.bundles.object_mut(handler.name, handler.identity)?;
    let waited = object.readiness.wait_for_endpoints(handler.now);
    let target = object.target.as_ref().filter(|target| waited < target.endpoint_wait_millis);
    if let Some((namespace, service)) = target.and_then(|target| target.calls.get(index).cloned()) {
        return Some(list_endpoints(namespace, service));
    }
    object.readiness.endpoints_ready = true;
    object.requests.retry = None;
    handler.queue.push(handler.name);
    None
}

fn require_endpoint(handler: &mut ObjectHandler<'_>, index: usize, outcome: Outcome) -> Option<()> {
    let (namespace, service) = handler.object()?.target.as_ref()?.calls.get(index)?;
    match outcome {
        Outcome::Listed(slices) if slices.iter().any(|slice| order::has_ready_endpoint(slice)) => return Some(()),
        Outcome::Listed(_) => {
            let message = format!("is waiting for an endpoint of its webhook Service {namespace}/{service}");
            handler.block(Operation::CheckEndpoints, message, false);
        }
        other => handler.fail(Operation::CheckEndpoints, &into_failure(other)),
    }
    None
}
