//! Compares one object with its state before the release.
//!
//! Example: the release changes the image of `web`, and `printer` was crashing before it.
//!
//! | object | now | standing |
//! |---|---|---|
//! | `web` | its new Pods are starting | `Waits` |
//! | `web` | it was Healthy with the new image, and one of two Pods was evicted | `Works` |
//! | `web` | its new Pods crash | `Fails` |
//! | `web` | someone has paused it | `Untried(Paused)` |
//! | `printer` | it still crashes | `Unrelated(AlreadyBroken)` |

use proto_model::{Digest, Health, ProblemReason};

use super::Judgement;
use crate::ledger::release::{JobFailure, Symptom};
use crate::limits;
use crate::object::health::Workload;
use crate::object::health::pods::{Cause, Controller, Finding};
use crate::reconcile::pod_monitor::PodMonitor;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Works,
    /// It does not work, and the release has not changed it.
    Unrelated(Obstacle),
    /// It cannot try what the release has changed.
    Untried(Obstacle),
    Waits,
    Fails,
}

impl Standing {
    /// Decides between a resource and the workloads behind it.
    pub(crate) fn severity(self) -> u8 {
        match self {
            Self::Works => 0,
            Self::Unrelated(_) => 1,
            Self::Waits => 2,
            Self::Untried(_) => 3,
            Self::Fails => 4,
        }
    }
}

/// A cause in the cluster, for which no release is to blame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Paused,
    ScaledToZero,
    /// A node is NotReady, or none has room for a template that had room before.
    Node,
    AlreadyBroken,
    /// A Job has used up its attempts while a dependency was down.
    Dependency,
    /// Flagger has not started on a Canary's change.
    Unanalysed,
    /// Its change takes effect only when someone restarts it.
    Restart,
}

/// What a release has taken from an object whose own status looks fine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Nodes,
    /// The Service's selector matches none of the bundle's Pod templates.
    Selection,
    Port,
    /// A port still has endpoints, but at a number that the Pods neither declare nor probe.
    PortNumber,
    /// The Pods may be another controller's, and only restarting.
    Endpoints,
}

impl<'a> Judgement<'a> {
    /// A problem that the object's status does not show.
    pub(super) fn hidden_problem(self) -> Option<(Health, ProblemReason, &'a str)> {
        if let Some(problem) = self.job_problem().or_else(|| self.recreations()?.problem()) {
            return Some(problem);
        }
        if self.is_held_by_pause() {
            let message = "is paused in the cluster, not in Git, and has not finished its update; run `kubectl rollout resume` for it";
            return Some((Health::Progressing, ProblemReason::Paused, message));
        }
        Some(match self.object.readiness.loss? {
            Loss::Nodes => (
                Health::Degraded,
                ProblemReason::NoNodes,
                "has lost all its nodes; check its nodeSelector, affinity and tolerations, or annotate it \
                 drover.dev/allow-empty: \"true\"",
            ),
            Loss::Selection => (
                Health::Degraded,
                ProblemReason::NoEndpoints,
                "has lost all its endpoints: its selector matches no Pod template; correct it, or annotate it \
                 drover.dev/allow-empty: \"true\"",
            ),
            Loss::Port => (
                Health::Degraded,
                ProblemReason::NoEndpoints,
                "has lost the endpoints of a port: no Pod has a container port with the name in its targetPort",
            ),
            Loss::PortNumber => (
                Health::Degraded,
                ProblemReason::NoEndpoints,
                "has a targetPort that its Pods neither declare nor probe, unlike before the release; correct it, or \
                 declare it as a containerPort",
            ),
            Loss::Endpoints => (
                Health::Progressing,
                ProblemReason::NoEndpoints,
                "has lost all its endpoints; check its selector and Pods, or annotate it drover.dev/allow-empty: \"true\"",
            ),
        })
    }

    pub(crate) fn is_paused_by_hand(self) -> bool {
        self.manually_paused().is_some_and(Workload::is_unfinished)
    }

    /// A pause does not hide Pods that fail.
    fn is_held_by_pause(self) -> bool {
        self.is_paused_by_hand() && self.diagnosis().is_none()
    }

    /// The workload, if it is paused in the cluster and not in Git.
    pub(crate) fn manually_paused(self) -> Option<&'a Workload> {
        let is_wanted =
            self.object.target.as_ref().is_some_and(|target| !target.is_paused && !target.policy.create_only);
        self.object.workload().filter(|workload| workload.is_paused && is_wanted)
    }

    /// Zero replicas are intended if Git, an autoscaler or another controller has set them.
    pub(crate) fn is_scaled_to_zero_by_hand(self) -> bool {
        let is_wanted =
            self.object.target.as_ref().is_some_and(|target| {
                !target.has_no_replicas && !target.policy.create_only && target.delegation.is_none()
            });
        let is_scalable = |workload: &Workload| workload.controller != Controller::DaemonSet && !workload.is_job();
        is_wanted
            && self.object.workload().is_some_and(|workload| is_scalable(workload) && workload.pods.desired == 0)
            && self.object.live().is_some_and(|live| !live.scaled)
    }

    /// Also true for a workload whose earlier template is unknown.
    pub(crate) fn has_new_template(self) -> bool {
        let before = self.object.baseline.workload.as_ref().map(|before| before.subject);
        self.object.workload().is_some_and(|workload| Some(workload.subject) != before)
    }

    pub(crate) fn has_new_placement(self) -> bool {
        let both = self.object.workload().zip(self.object.baseline.workload.as_ref());
        both.is_some_and(|(workload, before)| workload.template.placement != before.placement)
    }

    /// Whether its update is done, and only the Pods that an autoscaler has added meanwhile are missing.
    pub(crate) fn is_only_scaling_up(self) -> bool {
        let Some((workload, before)) = self.lasting_workload().zip(self.object.baseline.workload.as_ref()) else {
            return false;
        };
        let is_autoscaled = self.object.live().is_some_and(|live| live.scaled)
            || self.object.target.as_ref().is_some_and(|target| !target.sets_replicas);
        let is_updated = workload.is_observed && workload.pods.outdated == 0 && self.has_new_template();
        is_autoscaled && is_updated && before.replicas > 0 && workload.pods.ready >= before.replicas
    }

    pub(crate) fn finding(self) -> Option<&'a Finding> {
        self.pods()?.1.finding()
    }

    pub(crate) fn has_lost_its_nodes(self) -> bool {
        let Some((workload, before)) = self.object.workload().zip(self.object.baseline.workload.as_ref()) else {
            return false;
        };
        let is_empty =
            workload.controller == Controller::DaemonSet && workload.is_observed && workload.pods.desired == 0;
        let is_declared =
            self.object.target.as_ref().is_none_or(|target| target.allows_empty || target.delegation.is_some());
        is_empty && before.had_pods && before.placement != workload.template.placement && !is_declared
    }

    pub(crate) fn pods(self) -> Option<(&'a Workload, &'a PodMonitor)> {
        self.object
            .workload()
            .zip(self.object.readiness.pods.as_deref())
            .filter(|(workload, monitor)| monitor.is_about(workload))
    }

    /// For an object that has been applied.
    pub(crate) fn standing(self) -> Standing {
        match self.standing_unexcused() {
            Standing::Fails if self.object.readiness.excuse.is_some() => Standing::Waits,
            standing => standing,
        }
    }

    pub(crate) fn standing_unexcused(self) -> Standing {
        let is_unread = self
            .object
            .readiness
            .owned
            .as_ref()
            .is_some_and(|owned| owned.current_from.is_some() && !owned.is_current());
        match self.culprit().own_standing() {
            Standing::Works | Standing::Unrelated(_) if is_unread => Standing::Waits,
            standing => standing,
        }
    }

    /// Without the workloads behind it.
    pub(crate) fn own_standing(self) -> Standing {
        if self.object.readiness.is_stopped_by_hand {
            return Standing::Untried(Obstacle::ScaledToZero);
        }
        let (health, _) = self.own_health();
        if health == Health::Healthy {
            let is_unchecked = self.object.readiness.endpoints.as_ref().is_some_and(|check| !check.has_result);
            return if is_unchecked { Standing::Waits } else { Standing::Works };
        }
        if self.is_held_by_pause() {
            return if self.object.baseline.must_resume {
                Standing::Waits
            } else {
                Standing::Untried(Obstacle::Paused)
            };
        }
        if self.is_unanalysed() {
            return Standing::Untried(Obstacle::Unanalysed);
        }
        if self.object.readiness.is_routine && health == Health::Progressing {
            return Standing::Works;
        }
        if self.object.live().is_some_and(|live| live.assessment.awaits_restart) {
            return self.held_by(Obstacle::Restart);
        }
        if let Some(JobFailure::Dependency(_)) = self.object.baseline.job_failure.as_deref() {
            return self.held_by(Obstacle::Dependency);
        }
        if self.is_broken_as_before() {
            return self.held_by(Obstacle::AlreadyBroken);
        }
        let by_health = if health == Health::Degraded { Standing::Fails } else { Standing::Waits };
        self.pods().and_then(|(workload, monitor)| self.by_pods(workload, monitor, health)).unwrap_or(by_health)
    }

    /// A new label gives a workload's Pods nothing new to run. A rollback has the earlier template, and Pods to replace.
    pub(crate) fn has_change_to_try(self) -> bool {
        let releases_another = self.object.target.as_ref().is_some_and(|target| target.subject.is_some());
        let Some(workload) = self.object.workload() else { return self.object.baseline.is_changed || releases_another };
        let is_updating =
            !workload.is_observed || workload.pods.outdated > 0 || workload.pods.updated < workload.pods.desired;
        self.has_new_template() || self.object.baseline.is_changed && is_updating
    }

    fn held_by(self, obstacle: Obstacle) -> Standing {
        let is_changed = self.has_change_to_try() || obstacle == Obstacle::Node && self.object.baseline.is_changed;
        if is_changed { Standing::Untried(obstacle) } else { Standing::Unrelated(obstacle) }
    }

    /// `None` if the Pods add nothing to the health.
    fn by_pods(self, workload: &Workload, monitor: &PodMonitor, health: Health) -> Option<Standing> {
        let facts = monitor.facts();
        // Outdated Pods are then being replaced by a restart, or by an edit in the cluster.
        let is_updated = workload.pods.outdated == 0 || workload.keeps_old_pods;
        let stays_available = self.object.readiness.has_run && workload.pods.ready > 0 && is_updated;
        let could_be_placed = self
            .object
            .baseline
            .workload
            .as_ref()
            .is_some_and(|before| before.placement == workload.template.placement);
        match monitor.finding().map(|finding| finding.cause) {
            Some(Cause::NodeNotReady) if workload.controller == Controller::DaemonSet && self.has_change_to_try() => {
                // A new network or storage agent can be what took its node down.
                let is_done_elsewhere = facts.has_working && !facts.has_outdated && !facts.has_lost_node;
                Some(if is_done_elsewhere { Standing::Works } else { Standing::Untried(Obstacle::Node) })
            }
            Some(Cause::NodeNotReady | Cause::Unschedulable) if stays_available => Some(Standing::Works),
            Some(Cause::NodeNotReady) => Some(self.held_by(Obstacle::Node)),
            Some(Cause::Unschedulable)
                if self.object.readiness.has_run || could_be_placed && facts.unusable_node.is_some() =>
            {
                Some(self.held_by(Obstacle::Node))
            }
            _ if workload.is_job() => None,
            None if monitor.is_between_runs() => Some(Standing::Works),
            Some(Cause::CrashLoop { .. }) => Some(Standing::Fails),
            _ if facts.has_lost_readiness => (workload.pods.ready == 0).then_some(Standing::Fails),
            // The old Pods of a rolling update have stopped answering, so this is more than a slow start.
            Some(Cause::NotReady) if workload.pods.outdated > 0 && self.is_outage() => Some(Standing::Fails),
            Some(cause) if !cause.is_routine() => None,
            _ => (stays_available && health == Health::Progressing).then_some(Standing::Works),
        }
    }

    fn symptom(self) -> Symptom {
        // A crash loop passes through single exits.
        let reason = self
            .own_reason()
            .map(|reason| if reason == ProblemReason::ContainerExited { ProblemReason::CrashLoop } else { reason });
        let exit = self.pods().and_then(|(_, monitor)| monitor.finding()?.exit);
        Symptom {
            reason,
            detail: exit.or_else(|| reason.is_none().then(|| Digest::of(self.own_health().1.as_bytes()))),
            is_partial: self.pods().is_some_and(|(_, monitor)| monitor.facts().has_working),
        }
    }

    /// The symptom to remember when a release begins. `None` if the object works, or is probably about to.
    pub(crate) fn lasting_symptom(self, now_unix_secs: u64) -> Option<Symptom> {
        let is_lasting = match (self.own_health().0, self.pods()) {
            (Health::Healthy | Health::Unknown, _) => false,
            _ if self.object.live().is_some_and(|live| live.assessment.is_routine) => false,
            _ if self.hidden_problem().is_some()
                || self.object.live().is_none() && self.object.tracked.finished.is_none() =>
            {
                false
            }
            (health, Some((_, monitor))) => match monitor.finding() {
                Some(finding) if finding.cause == Cause::NodeNotReady => false,
                Some(finding) if finding.cause.is_routine() => {
                    finding.since.is_some_and(|since| since + limits::BASELINE_STARTING_SECS <= now_unix_secs)
                }
                Some(finding) => !matches!(finding.cause, Cause::Exited { .. }),
                None => health == Health::Degraded,
            },
            // A Rollout or Canary that is busy with the previous release is not broken.
            (Health::Progressing, None)
                if self.object.target.as_ref().is_some_and(|target| target.subject.is_some()) =>
            {
                false
            }
            // Changing an object makes it Progressing anyway.
            (health, None) => health == Health::Degraded || self.object.is_applied(),
        };
        // A Job that runs again is a new attempt.
        let runs_again = !self.object.is_applied()
            && (self.object.tracked.finished.is_some() || self.object.workload().is_some_and(Workload::is_job));
        (is_lasting && !runs_again).then(|| self.symptom())
    }

    fn is_broken_as_before(self) -> bool {
        let Some(before) = self.object.baseline.symptom.as_ref().filter(|_| self.own_health().0 != Health::Unknown)
        else {
            return false;
        };
        let now = self.symptom();
        let is_worse = before.is_partial && !now.is_partial;
        let is_same = before.reason == now.reason && before.detail.zip(now.detail).is_none_or(|(old, new)| old == new);
        !is_worse && (is_same || !self.has_change_to_try())
    }
}
