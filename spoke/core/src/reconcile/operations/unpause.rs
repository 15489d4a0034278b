//! Ends the pause of a Deployment; see `bundle::paused`.

use super::{ObjectHandler, Task};
use crate::limits;
use crate::port::{Op, Outcome};
use crate::reconcile::request::{Action, into_failure};
use crate::status::recorder::EventReason;

pub(in crate::reconcile) async fn run(task: Task, patch: Op) -> Option<()> {
    task.step(|handler| handler.update_object(|object| object.requests.begin_step())).await;
    let outcome = task.send(Action::Other, patch).await;
    task.step(|handler| on_unpaused(handler, outcome)).await;
    Some(())
}

fn on_unpaused(handler: &mut ObjectHandler<'_>, outcome: Outcome) {
    let Outcome::Patched(live) = outcome else {
        if into_failure(outcome).reason.is_final() {
            // The report then asks for `kubectl rollout resume`.
            end_resuming(handler);
        } else if let Some(bundle) = handler.bundles.get_mut(handler.name) {
            bundle.release.resume_due_at = handler.now + limits::POD_READ_MILLIS;
        }
        return;
    };
    handler.observe(&live);
    end_resuming(handler);
    let message = "resumed it, because its pause kept the Pods of a release that was rolled back";
    handler.record_event(EventReason::ROLLOUT_RESUMED, message);
}

pub(in crate::reconcile) fn end_resuming(handler: &mut ObjectHandler<'_>) {
    handler.update_object(|object| object.baseline.must_resume = false);
    handler.mark_unsaved();
}
