//! Words the changes that no Pod tries, where Git itself means it so.

use proto_model::Identity;

use super::bundle_state::Bundle;
use super::neighbours::AdmissionScope;
use super::object_state::ObjectState;
use crate::object::workload_owner::is_cron_job;

const UNTRIED_ADMISSION: &str = "has had no successful Job since the release, which changes an account, quota or policy \
                                 that its Pods may depend on";

pub(super) struct UntriedChanges<'a> {
    /// The workloads that keep running.
    workloads: Vec<(&'a Identity, &'a ObjectState)>,
    admission: &'a AdmissionScope,
}

impl<'a> UntriedChanges<'a> {
    pub(super) fn of(bundle: &'a Bundle) -> Self {
        Self {
            workloads: bundle.targets().filter(|(_, object)| object.judged().lasting_workload().is_some()).collect(),
            admission: &bundle.release.admission,
        }
    }

    pub(super) fn note(&self, identity: &Identity, object: &ObjectState) -> Option<String> {
        if !object.is_applied() || !object.is_healthy() {
            return None;
        }
        if !object.baseline.is_changed {
            let has_not_run =
                is_cron_job(identity) && object.baseline.cron_job.as_ref().is_some_and(|runs| !runs.has_run);
            return (has_not_run && self.admission.covers(&identity.namespace)).then(|| UNTRIED_ADMISSION.to_owned());
        }
        if is_delegated(object) || object.readiness.is_stopped_by_hand {
            return None;
        }
        if identity.kind.is("", "ConfigMap") || identity.kind.is("", "Secret") {
            return self.configuration_note(identity);
        }
        object_note(identity, object).map(str::to_owned)
    }

    fn configuration_note(&self, configuration: &Identity) -> Option<String> {
        let consumer = self.workloads.iter().find(|(identity, object)| {
            keeps_its_pods(object)
                && identity.namespace == configuration.namespace
                && object.workload().is_some_and(|workload| workload.template.reads(configuration))
        });
        // A Pod can also read it through the API.
        let restarts_nothing =
            || !self.workloads.is_empty() && self.workloads.iter().all(|(_, object)| keeps_its_pods(object));
        let place = match consumer {
            Some((identity, _)) => format!(" in {} {}", identity.kind.kind, identity.name),
            None => restarts_nothing().then(String::new)?,
        };
        Some(format!("changed without a restart, so no Pod has tried starting with it{place}; see restartOnChange"))
    }
}

fn keeps_its_pods(object: &ObjectState) -> bool {
    object.is_applied() && !object.judged().has_new_template() && !is_delegated(object)
}

/// A Rollout or Canary runs the Pods of such a workload.
pub(super) fn is_delegated(object: &ObjectState) -> bool {
    object.target.as_ref().is_some_and(|target| target.delegation.is_some())
}

fn object_note(identity: &Identity, object: &ObjectState) -> Option<&'static str> {
    match object.workload() {
        Some(workload) if workload.is_job() || workload.pods.updated > 0 || !object.judged().has_new_template() => None,
        Some(workload) if workload.pods.desired == 0 => Some("has no Pods, so no Pod has tried the change"),
        Some(workload) if workload.is_paused => Some("is paused in Git, so no Pod has tried the change"),
        Some(workload) => workload
            .keeps_old_pods
            .then_some("keeps its Pods (OnDelete or a partition), so no Pod has tried the change"),
        None if identity.kind.is("batch", "CronJob") => match object.baseline.cron_job.as_deref() {
            Some(runs) if runs.has_run => runs.was_failing.then_some("has failing Jobs, as it had before the release"),
            _ => Some("runs on its schedule, so no Pod has tried the change for the rollout"),
        },
        None if object.judged().behind().next().is_some() => None,
        None => object.live().is_some_and(|live| !live.assessment.is_understood).then_some(
            "has a status that no health rule understands, so it counts as Healthy; add a HealthCheck for it",
        ),
    }
}
