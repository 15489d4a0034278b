//! Resumes a Deployment that a rollback has found paused by hand, because the pause would keep the undone release's Pods.
//!
//! It happens once, after the earlier template is back. A pause during the rollback is respected.

use proto_model::Identity;
use serde_json::json;

use super::BundleReconciler;
use crate::port::Op;
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::operations::unpause;

impl BundleReconciler<'_> {
    pub(super) fn resume_paused_deployments(&mut self) {
        let Some(bundle) = self.bundles.get_mut(self.name).filter(|bundle| bundle.release.state.rollback.is_some())
        else {
            return;
        };
        if self.now < bundle.release.resume_due_at {
            return bundle.timer.wake_at(bundle.release.resume_due_at);
        }
        let due = bundle.targets().filter(|(_, object)| {
            object.baseline.must_resume
                && object.is_applied()
                && !object.requests.is_in_flight()
                && object.workload().is_some_and(|workload| workload.is_observed)
        });
        let due: Vec<_> = due.map(|(identity, object)| (identity.clone(), resume(identity, object))).collect();
        for (identity, op) in due {
            match op {
                Some(op) => drop(self.start(
                    &identity,
                    |_, _| ("resume", "its pause holds up the rollback"),
                    |task| unpause::run(task, op),
                )),
                None => unpause::end_resuming(&mut self.handler(&identity)),
            }
        }
    }
}

/// `None` if the pause holds nothing back, or is not Drover's to end.
fn resume(identity: &Identity, object: &ObjectState) -> Option<Op> {
    let pods = object.judged().manually_paused()?.pods;
    let target = object.target.as_ref()?;
    let live = object.live()?;
    let is_left_alone = object.is_reconcile_disabled() || target.ignored.iter().any(|field| field == "/spec/paused");
    let is_held_back = pods.outdated > 0 || pods.updated < pods.desired;
    (is_held_back && !is_left_alone).then(|| Op::Patch {
        identity: identity.clone(),
        version: target.version.clone(),
        uid: live.uid.clone(),
        resource_version: live.resource_version.to_string(),
        patch: json!({"spec": {"paused": null}}),
    })
}
