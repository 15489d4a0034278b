//! Finds what is wrong with one Pod.
//!
//! A finding stays the same while the kubelet retries. A container that keeps exiting is reported as `CrashLoopBackOff`
//! whether it is waiting, running or has just exited, and `ErrImagePull` is reported as `ImagePullBackOff`.

use proto_model::decrypted::Redactor;
use proto_model::{Digest, ProblemParts, ProblemReason};

use super::wording;
use crate::limits;
use crate::object::health::Explanation;
use crate::object::pod::{Container, ContainerExit, ContainerStatus, ContainerWaiting, Pod, RuntimeError};

/// From the least to the most telling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// Such Pods are replaced but not deleted, so they may be old.
    Evicted,
    /// It says nothing about the template, so any trouble on a live node comes first.
    NodeNotReady,
    Starting,
    NotReady,
    Exited {
        is_out_of_memory: bool,
    },
    Stuck,
    Unschedulable,
    Config,
    ImagePull,
    CrashLoop {
        is_out_of_memory: bool,
    },
}

impl Cause {
    pub(crate) fn reason(self) -> ProblemReason {
        match self {
            Self::Exited { is_out_of_memory: true } | Self::CrashLoop { is_out_of_memory: true } => {
                ProblemReason::OutOfMemory
            }
            Self::Evicted => ProblemReason::PodFailed,
            Self::NodeNotReady => ProblemReason::NodeNotReady,
            Self::Starting => ProblemReason::PodStarting,
            Self::NotReady => ProblemReason::NotReady,
            Self::Exited { .. } => ProblemReason::ContainerExited,
            Self::Stuck => ProblemReason::StuckPod,
            Self::Unschedulable => ProblemReason::Unschedulable,
            Self::Config => ProblemReason::ContainerConfig,
            Self::ImagePull => ProblemReason::ImagePull,
            Self::CrashLoop { .. } => ProblemReason::CrashLoop,
        }
    }

    pub(crate) fn is_exit(self) -> bool {
        matches!(self, Self::Exited { .. } | Self::CrashLoop { .. })
    }

    /// Whether Pods also pass through this state when nothing is wrong with their template.
    pub(crate) fn is_routine(self) -> bool {
        self <= Self::NotReady
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) cause: Cause,
    pub(crate) pod: String,
    pub(crate) message: Explanation,
    /// When the trouble began, in Unix seconds by the cluster's clock.
    pub(crate) since: Option<u64>,
    /// The status lacks a detail that it shows at other moments, such as the registry's error during a back-off.
    pub(crate) is_vague: bool,
    /// The Pod has an earlier revision of its workload.
    pub(crate) is_outdated: bool,
    /// Identifies the container that exited, and its exit code.
    pub(crate) exit: Option<Digest>,
    /// That code is 0.
    pub(crate) is_clean_exit: bool,
    /// That container has been ready for a while since.
    pub(crate) is_recovering: bool,
    /// How often it has exited.
    pub(crate) exits: u32,
    /// When its last failed run began, in Unix seconds.
    pub(crate) run_started_at: Option<u64>,
    pub(crate) run_ended_at: Option<u64>,
    /// The Pod was evicted for exceeding its own limits.
    pub(crate) is_over_limit: bool,
    /// The Pod's uid, if its Events may say more.
    pub(super) unexplained_pod: Option<String>,
    /// The Pod is Unschedulable, and no node is down or being added.
    pub(crate) fits_no_node: bool,
}

impl Finding {
    /// A finding about the Pod as a whole.
    pub(super) fn of_pod(cause: Cause, pod: &str, state: &str, detail: &str) -> Self {
        let parts = ProblemParts {
            pod: wording::pod_name(pod),
            state: state.into(),
            detail: detail.into(),
            ..ProblemParts::default()
        };
        Self::new(cause, pod, Explanation::of(parts))
    }

    pub(super) fn new(cause: Cause, pod: &str, message: Explanation) -> Self {
        Self {
            cause,
            pod: pod.to_owned(),
            message,
            since: None,
            is_vague: false,
            is_outdated: false,
            exit: None,
            is_clean_exit: false,
            is_recovering: false,
            exits: 0,
            run_started_at: None,
            run_ended_at: None,
            is_over_limit: false,
            unexplained_pod: None,
            fits_no_node: false,
        }
    }
}

/// Examines one Pod.
pub(crate) struct Inspector<'a> {
    pub(crate) pod: &'a Pod,
    /// Whether messages name the Pod. They need not if it is the reported object.
    pub(crate) names_pod: bool,
    pub(crate) redactor: Option<&'a Redactor>,
    /// In Unix seconds. Without it, a running container counts as recovered.
    pub(crate) now: Option<u64>,
}

/// A container with its status.
struct Subject<'a> {
    spec: Option<&'a Container>,
    status: &'a ContainerStatus,
    is_init: bool,
    /// Whether any exit is a failure, also with code 0.
    must_keep_running: bool,
}

impl Inspector<'_> {
    /// The worst finding; `None` if the Pod works or has succeeded.
    pub(crate) fn inspect(&self) -> Option<Finding> {
        let status = &self.pod.status;
        match status.phase.as_str() {
            "Succeeded" => return None,
            "Failed" if !status.reason.is_empty() => {
                let detail = status.message.split(". ").next().unwrap_or_default();
                return Some(self.finding(Cause::Evicted, None, &status.reason, detail));
            }
            _ => {}
        }
        if let Some(scheduled) = self.pod.condition("PodScheduled").filter(|condition| condition.status == "False") {
            let label = if scheduled.reason.is_empty() { "Unschedulable" } else { &scheduled.reason };
            return Some(self.finding(Cause::Unschedulable, None, label, wording::scheduling(&scheduled.message)));
        }
        // Of equals the first wins: an init container holds up those after it.
        let findings = self.containers().filter_map(|container| self.container(&container));
        findings.reduce(|worst, next| if next.cause > worst.cause { next } else { worst }).or_else(|| self.whole_pod())
    }

    /// A container that keeps restarting after runs that are too long for a back-off, as with a memory leak.
    pub(super) fn slow_crash_loop(&self) -> Option<Finding> {
        self.containers().filter(|container| container.status.restart_count >= limits::SLOW_CRASH_RESTARTS).find_map(
            |container| {
                let exit = container.status.last_state.terminated.as_ref()?;
                let run = run_secs(exit)
                    .filter(|run| (limits::CRASH_RECOVERY_SECS_MAX..limits::SLOW_CRASH_RUN_SECS_MAX).contains(run))?;
                let running = self.now?.saturating_sub(container.status.state.running.as_ref()?.started_at.0?);
                let is_recovering = running >= limits::CRASH_FRESH_SECS;
                (running < 2 * run).then(|| Finding { is_recovering, ..self.exit(&container, exit, true) })
            },
        )
    }

    /// A container from before the release that has exited soon after it, and has not run for long since.
    pub(super) fn early_exit(&self, released_at: u64) -> Option<Finding> {
        self.containers().filter(|container| container.must_keep_running).find_map(|container| {
            let exit = container.status.last_state.terminated.as_ref().filter(|exit| !exit.was_lost_with_its_node())?;
            let run =
                exit.finished_at.0?.checked_sub(released_at).filter(|run| *run < limits::CRASH_RECOVERY_SECS_MAX)?;
            let running = self.now?.saturating_sub(container.status.state.running.as_ref()?.started_at.0?);
            (running < recovery_secs(run)).then(|| self.exit(&container, exit, false))
        })
    }

    /// A replacement for an evicted Pod is a restart by other means.
    pub(super) fn eviction_loop(&self, evictions: u32) -> Finding {
        let cause = Cause::CrashLoop { is_out_of_memory: false };
        Finding {
            exits: evictions,
            is_over_limit: true,
            since: self.pod.metadata.creation_timestamp.0,
            ..self.finding(cause, None, "evicted like others before it", self.pod.status.message.trim())
        }
    }

    /// The finding of a Pod whose own status is no longer updated.
    pub(super) fn on_lost_node(&self) -> Finding {
        self.worded(Cause::NodeNotReady, None, "", &format!("node {} is NotReady", self.pod.spec.node_name))
    }

    /// What is wrong with one container, if anything.
    pub(crate) fn container_cause(&self, name: &str) -> Option<Cause> {
        let container = self.containers().find(|container| container.status.name == name)?;
        self.container(&container).filter(|_| self.pod.status.phase != "Succeeded").map(|finding| finding.cause)
    }

    fn containers(&self) -> impl Iterator<Item = Subject<'_>> {
        let Pod { spec, status, .. } = self.pod;
        let is_restarted = matches!(spec.restart_policy.as_str(), "" | "Always");
        let init = status.init_container_statuses.iter().map(|status| (status, true));
        init.chain(status.container_statuses.iter().map(|status| (status, false))).map(move |(status, is_init)| {
            let spec = spec.init_containers.iter().chain(&spec.containers).find(|spec| spec.name == status.name);
            let is_sidecar = spec.is_some_and(|spec| spec.restart_policy == "Always");
            Subject { spec, status, is_init, must_keep_running: is_restarted && (!is_init || is_sidecar) }
        })
    }

    fn whole_pod(&self) -> Option<Finding> {
        match self.pod.status.phase.as_str() {
            _ if self.pod.is_ready() => None,
            "Failed" => Some(self.finding(Cause::Evicted, None, "phase Failed", "")),
            "" | "Pending" => Some(self.finding(Cause::Starting, None, "Pending", "")),
            _ => {
                let detail = self.pod.condition("Ready").map_or("", |ready| &ready.message);
                Some(self.finding(Cause::NotReady, None, "not ready", detail))
            }
        }
    }

    fn container(&self, container: &Subject<'_>) -> Option<Finding> {
        let ContainerStatus { state, last_state, restart_count, .. } = container.status;
        let is_failure = |exit: &&ContainerExit| container.must_keep_running || exit.exit_code != 0;
        let last_exit = last_state.terminated.as_ref().filter(is_failure);
        if let Some(waiting) = &state.waiting {
            return Some(self.waiting(container, waiting, last_exit));
        }
        if let Some(exit) = &state.terminated {
            // A Job's sidecars are stopped when its other containers have ended.
            let is_stopped_sidecar =
                container.spec.is_some_and(|spec| spec.restart_policy == "Always") && self.pod.status.phase == "Failed";
            let is_repeated = *restart_count >= 1 && short_run_secs(exit).is_some();
            return (is_failure(&exit) && !is_stopped_sidecar).then(|| self.exit(container, exit, is_repeated));
        }
        let running_secs = self.now?.saturating_sub(state.running.as_ref()?.started_at.0.unwrap_or(0));
        let is_recent =
            |exit: &&ContainerExit| short_run_secs(exit).is_some_and(|run| running_secs < recovery_secs(run));
        match last_exit.filter(is_recent) {
            Some(exit) => {
                let is_recovering = container.status.ready && running_secs >= limits::CRASH_FRESH_SECS;
                Some(Finding { is_recovering, ..self.exit(container, exit, *restart_count >= 2) })
            }
            None => self.running(container),
        }
    }

    fn waiting(
        &self,
        container: &Subject<'_>,
        waiting: &ContainerWaiting,
        last_exit: Option<&ContainerExit>,
    ) -> Finding {
        let (reason, of) = (waiting.reason.as_str(), Some(container));
        match (reason, last_exit) {
            ("CrashLoopBackOff", Some(exit)) => self.exit(container, exit, true),
            ("CrashLoopBackOff", None) => {
                let cause = Cause::CrashLoop { is_out_of_memory: false };
                Finding { is_vague: true, ..self.finding(cause, of, reason, "") }
            }
            ("RunContainerError", Some(exit)) => self.exit(container, exit, container.status.restart_count >= 1),
            ("ImagePullBackOff" | "ErrImagePull", _) => self.image_pull(container, "ImagePullBackOff", waiting),
            ("InvalidImageName" | "ErrImageNeverPull" | "ImageInspectError" | "RegistryUnavailable", _)
            | ("SignatureValidationFailed", _) => self.image_pull(container, reason, waiting),
            ("CreateContainerConfigError", _) => {
                self.finding(Cause::Config, of, reason, wording::config_error(&waiting.message))
            }
            ("" | "ContainerCreating", _) => {
                self.finding(Cause::Starting, of, "ContainerCreating", "waiting for its image, volumes or network")
            }
            ("PodInitializing", _) => self.finding(Cause::Starting, of, reason, ""),
            // The message of a runtime or of a lifecycle hook may quote a command and its output.
            _ => self.finding(Cause::Config, of, reason, RuntimeError::of(&waiting.message).0.unwrap_or_default()),
        }
    }

    fn running(&self, container: &Subject<'_>) -> Option<Finding> {
        if container.status.ready || self.pod.is_ready() {
            return None;
        }
        let spec = container.spec?;
        let startup = spec.startup_probe.as_ref().filter(|_| container.status.started != Some(true));
        let probe = startup.map(|probe| ("startup", probe)).or(spec.readiness_probe.as_ref().map(|p| ("readiness", p)));
        match probe {
            Some((kind, probe)) => {
                let detail = format!("its {kind} probe{} is not passing", self.redact(&wording::probe(probe)));
                Some(self.worded(Cause::NotReady, Some(container), "not ready", &detail))
            }
            None => container.is_init.then(|| self.worded(Cause::Starting, Some(container), "", "has not finished")),
        }
    }

    fn exit(&self, container: &Subject<'_>, exit: &ContainerExit, is_repeated: bool) -> Finding {
        let is_out_of_memory = exit.reason == "OOMKilled";
        let has_liveness_probe = container.spec.is_some_and(|spec| spec.liveness_probe.is_some());
        let detail = wording::exit(exit, has_liveness_probe);
        let finding = match is_repeated {
            true => {
                let cause = Cause::CrashLoop { is_out_of_memory };
                self.worded(cause, Some(container), "CrashLoopBackOff", &detail)
            }
            false => self.worded(Cause::Exited { is_out_of_memory }, Some(container), "", &detail),
        };
        // Each restart can make the Pod ready for a moment.
        Finding {
            exit: Some(Digest::of_parts([container.status.name.as_bytes(), &exit.exit_code.to_be_bytes()])),
            is_clean_exit: exit.exit_code == 0,
            run_started_at: exit.started_at.0.filter(|started| *started > 0).or(exit.finished_at.0),
            run_ended_at: exit.finished_at.0,
            exits: container.status.restart_count + u32::from(container.status.state.running.is_none()),
            since: self.pod.metadata.creation_timestamp.0,
            ..finding
        }
    }

    fn image_pull(&self, container: &Subject<'_>, label: &str, waiting: &ContainerWaiting) -> Finding {
        let image = container.spec.map_or("", |spec| &spec.image);
        let error = self.redact(&wording::pull_error(&waiting.message, image));
        let place = self.place(Some(container));
        let room = limits::PROBLEM_BYTES_MAX.saturating_sub(place.place().len() + label.len() + 2 * ": ".len());
        let (image, detail) = wording::image_and_error(&self.redact(image), &error, room);
        let parts = ProblemParts { state: label.into(), image, detail, ..place };
        Finding { is_vague: error.is_empty(), ..self.with_parts(Cause::ImagePull, parts) }
    }

    /// `detail` comes from Kubernetes, and may quote the workload.
    fn finding(&self, cause: Cause, container: Option<&Subject<'_>>, label: &str, detail: &str) -> Finding {
        self.worded(cause, container, label, &self.redact(detail))
    }

    fn worded(&self, cause: Cause, container: Option<&Subject<'_>>, label: &str, detail: &str) -> Finding {
        self.with_parts(cause, ProblemParts { state: label.into(), detail: detail.into(), ..self.place(container) })
    }

    fn with_parts(&self, cause: Cause, parts: ProblemParts) -> Finding {
        Finding { since: self.pod.not_ready_since(), ..Finding::new(cause, self.pod.name(), Explanation::of(parts)) }
    }

    fn place(&self, container: Option<&Subject<'_>>) -> ProblemParts {
        ProblemParts {
            pod: if self.names_pod { wording::pod_name(self.pod.name()) } else { String::new() },
            container: container.map(|container| container.status.name.clone()).unwrap_or_default(),
            is_init_container: container.is_some_and(|container| container.is_init),
            ..ProblemParts::default()
        }
    }

    fn redact(&self, text: &str) -> String {
        self.redactor.map_or_else(|| text.to_owned(), |redactor| redactor.redact(text))
    }
}

/// How long a container ran, unless that was too long for a crash loop.
fn short_run_secs(exit: &ContainerExit) -> Option<u64> {
    run_secs(exit).filter(|secs| *secs < limits::CRASH_RECOVERY_SECS_MAX)
}

/// `None` if the container did not end by itself.
fn run_secs(exit: &ContainerExit) -> Option<u64> {
    // A container that could not be started has the epoch as its start time.
    let started = exit.started_at.0.filter(|started| *started > 0);
    let secs = started.zip(exit.finished_at.0).map_or(0, |(started, finished)| finished.saturating_sub(started));
    (!exit.was_lost_with_its_node()).then_some(secs)
}

/// How long a container must run to make up for an exit after this long.
fn recovery_secs(run_secs: u64) -> u64 {
    (2 * run_secs + limits::CRASH_RECOVERY_SECS_MIN).min(limits::CRASH_RECOVERY_SECS_MAX)
}
