//! Recognizes containers that exit with 0 in order to be restarted, such as a queue worker with a time limit.
//!
//! The kubelet treats that as a crash loop, and leaves such a container in `CrashLoopBackOff` for up to five minutes.

use super::{ContainerState, ContainerStatus, Pod};

/// Which exits with code 0 are by design.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedExits {
    pub(crate) run_secs_min: u64,
    /// A container that a probe has killed exits with 0 too, if it shuts down gracefully.
    pub(crate) suspects_probes: bool,
}

impl PlannedExits {
    /// The Pod as it would be without such exits, and the shortest of those runs. `None` if it has none.
    pub(crate) fn remove_from(self, pod: &Pod) -> Option<(Pod, u64)> {
        let statuses = &pod.status.container_statuses;
        let shortest = statuses.iter().filter_map(|status| self.run_secs(pod, status)).min()?;
        let mut rest = pod.clone();
        rest.status.container_statuses.retain_mut(|status| {
            if self.run_secs(pod, status).is_none() {
                return true;
            }
            status.last_state = ContainerState::default();
            status.restart_count = 0;
            status.state.running.is_some()
        });
        let others = &rest.status.container_statuses;
        if others.len() < statuses.len() && others.iter().all(|status| status.ready) {
            for ready in rest.status.conditions.iter_mut().filter(|condition| condition.name == "Ready") {
                ready.status = "True".into();
            }
        }
        Some((rest, shortest))
    }

    fn run_secs(self, pod: &Pod, status: &ContainerStatus) -> Option<u64> {
        let exit = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref())?;
        let spec = pod.spec.containers.iter().find(|spec| spec.name == status.name)?;
        let may_be_killed = self.suspects_probes && (spec.liveness_probe.is_some() || spec.startup_probe.is_some());
        let will_restart = !pod.is_terminating()
            && !pod.has_ended()
            && status.state.waiting.as_ref().is_none_or(|waiting| waiting.reason == "CrashLoopBackOff");
        let is_clean = exit.exit_code == 0 && exit.reason != "OOMKilled";
        // A probe may have stopped a container that never got ready. The Pod's condition changes when a ready one exits.
        let was_ready = spec.readiness_probe.is_none()
            || status.ready
            || pod.is_ready()
            || pod.not_ready_since() > exit.started_at.0;
        let secs = exit.finished_at.0?.saturating_sub(exit.started_at.0?);
        (is_clean && was_ready && will_restart && !may_be_killed && secs >= self.run_secs_min).then_some(secs)
    }
}
