//! The health of one object, and the checks and waits that it depends on besides its own status.

use proto_model::{Health, Identity, ProblemParts, ProblemReason};

use super::{Judgement, Loss, ObjectState};
use crate::limits;
use crate::object::diff::LiveState;
use crate::object::health::Workload;
use crate::object::health::pods::Restarts;
use crate::object::order;
use crate::port::Live;
use crate::reconcile::bundle::reclaim::Reclaim;
use crate::reconcile::cross_checks::CrossCheck;
use crate::reconcile::exposure::Exposure;
use crate::reconcile::monitor::chart_job::ChartJob;
use crate::reconcile::outages::Outage;
use crate::reconcile::owned::OwnedWorkloads;
use crate::reconcile::pod_monitor::{Diagnosis, PodMonitor};
use crate::reconcile::release::EndpointCheck;

const FAILED_AND_DELETED: &str = "failed and was deleted; change it in Git to run it again";

#[derive(Debug, Default)]
pub(in crate::reconcile) struct Readiness {
    /// For an admission object with an order, the time by which the API servers should have loaded it.
    pub(crate) in_force_at: u64,
    pub(crate) storage_class: StorageClassCheck,
    /// The Services that this webhook configuration calls have endpoints, or the wait timed out.
    pub(crate) endpoints_ready: bool,
    /// Set for a Rollout, Canary or Plan, and for an expired certificate.
    pub(in crate::reconcile) cross_check: Option<Box<CrossCheck>>,
    /// Set for a k3s HelmChart.
    pub(in crate::reconcile) chart_job: Option<Box<ChartJob>>,
    /// Set for an object whose Rollout or Canary has left the bundle.
    pub(in crate::reconcile) reclaim: Option<Box<Reclaim>>,
    endpoint_wait_since: Option<u64>,
    /// When to stop waiting for a controller to write the first status.
    status_deadline: Option<u64>,
    /// Set for a workload.
    pub(crate) pods: Option<Box<PodMonitor>>,
    /// Set for a Service whose endpoints are being read.
    pub(crate) endpoints: Option<Box<EndpointCheck>>,
    pub(crate) loss: Option<Loss>,
    /// The release may have sent a port of this Service to a wrong number. It outlasts the rollout, for a note.
    pub(crate) has_unknown_port: bool,
    /// Set for a workload.
    pub(crate) exposure: Option<Exposure>,
    /// Set for a custom resource or CronJob whose workloads are being followed.
    pub(crate) owned: Option<Box<OwnedWorkloads>>,
    /// From the Events of its Jobs. It outlasts the rollout.
    pub(crate) job_note: Option<String>,
    /// Its controller is busy with routine work, which the release has not caused.
    pub(crate) is_routine: bool,
    /// The outage that explains why it does not work.
    pub(crate) excuse: Option<Box<Outage>>,
    /// Since when an object that was broken before the release has been Healthy.
    pub(crate) repaired_at: Option<u64>,
    /// Someone has scaled it to zero while its new template is being judged.
    pub(crate) is_stopped_by_hand: bool,
    /// It has been Healthy with its desired content.
    pub(crate) has_run: bool,
    /// The message for a failed Job or hook Pod once it has been deleted.
    pub(super) message_when_deleted: Option<Box<str>>,
}

/// For a Pending PersistentVolumeClaim: whether its StorageClass really waits for the first consumer.
#[derive(Debug)]
pub(crate) struct StorageClassCheck {
    /// Why the claim is Progressing. `None` if it waits for a consumer or the class cannot be read.
    pub(crate) message: Option<String>,
    /// When to read the class. `None` while a read is in flight or once the result is final.
    pub(crate) due_at: Option<u64>,
}

impl Default for StorageClassCheck {
    fn default() -> Self {
        Self { message: Some("is Pending; checking its StorageClass".into()), due_at: Some(0) }
    }
}

impl Readiness {
    /// Repeats the checks of other objects for a new desired state.
    pub(super) fn reset(&mut self) {
        self.has_run = false;
        self.storage_class = StorageClassCheck::default();
        (self.endpoints_ready, self.endpoint_wait_since) = (false, None);
    }

    /// Starts or continues the wait, and returns how long it has lasted.
    pub(crate) fn wait_for_endpoints(&mut self, now: u64) -> u64 {
        now.saturating_sub(*self.endpoint_wait_since.get_or_insert(now))
    }
}

impl<'a> Judgement<'a> {
    /// The StorageClass of a PersistentVolumeClaim that appears to wait for its first consumer.
    pub(crate) fn pending_storage_class(self) -> Option<&'a str> {
        self.object.live()?.assessment.storage_class.as_deref()
    }

    /// The health of the live object, whichever content it has, and the reason.
    pub(crate) fn health(self) -> (Health, &'a str) {
        self.culprit().own_health()
    }

    /// Without the workloads behind it.
    pub(crate) fn own_health(self) -> (Health, &'a str) {
        if let Some((health, _, message)) = self.hidden_problem() {
            return (health, message);
        }

        if let Some(diagnosis) = self.diagnosis() {
            return (diagnosis.health, &diagnosis.message);
        }
        match &self.object.observed {
            _ if self.object.is_preexisting || self.object.is_idle_hook() && !self.object.is_missing_hook() => {
                (Health::Healthy, "")
            }
            LiveState::Unknown => (Health::Unknown, "has not been observed since the spoke started"),
            LiveState::Foreign => (Health::Degraded, ""),
            LiveState::Live(_) if let Some(found) = self.cross_checked() => (found.health, &found.message),
            LiveState::Live(_) if let Some(found) = self.chart_health() => found,
            LiveState::Live(live) if self.object.tracked.awaits_status && live.assessment.lacks_status => {
                (Health::Progressing, "is waiting for its controller to write a status")
            }
            LiveState::Live(live) => {
                match (&self.object.readiness.storage_class.message, self.object.override_note()) {
                    (Some(message), _) if self.pending_storage_class().is_some() => (Health::Progressing, message),
                    (_, Some(message)) if live.assessment.message.is_empty() => (live.assessment.health, message),
                    _ => (live.assessment.health, &live.assessment.message),
                }
            }
            LiveState::Absent => match self.object.tracked.finished {
                Some(true) => (Health::Healthy, ""),
                Some(false) => (
                    Health::Degraded,
                    self.object.readiness.message_when_deleted.as_deref().unwrap_or(FAILED_AND_DELETED),
                ),
                None => (Health::Progressing, "is missing"),
            },
        }
    }

    /// The facts behind the message of [`Self::health`].
    pub(crate) fn parts(self) -> Option<&'a ProblemParts> {
        let culprit = self.culprit();
        let (_, shown) = culprit.own_health();
        let assessments = culprit.cross_checked().into_iter().chain(culprit.object.live().map(|live| &live.assessment));
        let diagnosis = culprit.diagnosis().map(|diagnosis| &diagnosis.message);
        let mut sources = diagnosis.into_iter().chain(assessments.map(|assessment| &assessment.message));
        sources.find(|source| source.as_str() == shown)?.parts()
    }

    /// The code for the message of [`Self::health`].
    pub(crate) fn reason(self) -> Option<ProblemReason> {
        self.culprit().own_reason()
    }

    pub(super) fn own_reason(self) -> Option<ProblemReason> {
        if let Some((_, reason, _)) = self.hidden_problem() {
            return Some(reason);
        }

        match (self.diagnosis(), &self.object.observed) {
            (Some(diagnosis), _) => diagnosis.reason,
            _ if self.own_health().0 == Health::Healthy => None,
            (None, LiveState::Live(live)) => live.assessment.reason,
            (None, LiveState::Absent) => self.object.tracked.finished.map(|_| ProblemReason::JobFailed),
            (None, _) => None,
        }
    }

    /// A workload whose Pods keep running, unlike a Job's.
    pub(crate) fn lasting_workload(self) -> Option<&'a Workload> {
        self.object.workload().filter(|workload| !workload.is_job())
    }

    pub(crate) fn exposure(self) -> Exposure {
        self.object.readiness.exposure.unwrap_or_default()
    }

    /// Whether its Pods are read, if it has any.
    pub(crate) fn is_monitored(self) -> bool {
        self.object.is_owned
            || self.object.target.is_some() && !self.object.is_preexisting && !self.object.is_idle_hook()
    }

    pub(super) fn diagnosis(self) -> Option<&'a Diagnosis> {
        let monitor = self.object.readiness.pods.as_ref().filter(|_| self.is_monitored())?;
        monitor.diagnosis(self.object.workload()?, &self.object.live()?.assessment)
    }

    /// Whether it is a Job that has not failed. Such a Job can be Degraded by its Pods, and can still succeed.
    pub(crate) fn is_running_job(self) -> bool {
        self.object.workload().is_some_and(|workload| workload.is_job() && !workload.is_failed_job())
    }

    /// Whether it is a failed Job whose Pods have not been read. Deleting it would delete them.
    pub(crate) fn has_unexplained_failure(self) -> bool {
        let failed = self.object.workload().filter(|workload| workload.is_failed_job());
        failed
            .zip(self.object.readiness.pods.as_ref())
            .is_some_and(|(workload, monitor)| !monitor.has_explained(workload))
    }

    /// CRDs and APIServices must be Healthy, not just applied, before the next stage starts.
    pub(crate) fn blocks_next_stage(self, identity: &Identity) -> bool {
        (order::is_crd(&identity.kind) || order::is_api_service(&identity.kind)) && !self.object.is_healthy()
    }
}

impl ObjectState {
    pub(crate) fn workload(&self) -> Option<&Workload> {
        self.live()?.workload.as_deref()
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.judged().health().0 == Health::Healthy
    }

    pub(crate) fn monitored(&mut self) -> Option<(&Workload, &mut PodMonitor)> {
        let LiveState::Live(live) = &self.observed else { return None };
        live.workload.as_deref().zip(self.readiness.pods.as_deref_mut())
    }

    pub(crate) fn on_new_release(&mut self) {
        self.preflight.skipped_copy = None;
        let is_healthy = self.is_healthy();
        let is_working = is_healthy && self.workload().is_some_and(|workload| !workload.is_idle);
        if let Some(monitor) = &mut self.readiness.pods {
            monitor.on_new_release(is_working);
        }
    }

    /// Also for the workloads behind it.
    pub(crate) fn reset_restarts(&mut self) {
        if let Some(monitor) = &mut self.readiness.pods {
            monitor.restarts().on_new_release();
            monitor.in_place.on_new_release();
        }
        self.owned_mut().for_each(|(_, workload)| workload.reset_restarts());
    }

    /// Also for the workloads behind it.
    pub(crate) fn forget_earlier_exits(&mut self) {
        if let Some(monitor) = &mut self.readiness.pods {
            *monitor.restarts() = Restarts::default();
        }
        self.owned_mut().for_each(|(_, workload)| workload.forget_earlier_exits());
    }

    /// Keeps the cause of a failed Job or hook Pod that is about to be deleted.
    pub(crate) fn remember_failure(&mut self, identity: &Identity) {
        let Some(live) = self.live().filter(|live| self.tracked.finished == Some(false) && live.deleting.is_none())
        else {
            return;
        };
        let cause = match self.readiness.pods.as_ref().and_then(|monitor| monitor.finding()) {
            Some(finding) => &finding.message,
            None if identity.kind.is("", "Pod") => &live.assessment.message,
            None => return,
        };
        self.readiness.message_when_deleted = Some(format!("{FAILED_AND_DELETED}. Cause: {cause}").into());
    }

    /// After an apply, waits for the first status of a new or changed custom resource that has a status subresource.
    pub(crate) fn begin_status_wait(&mut self, applied: &Live, is_new: bool, now: u64) {
        if is_new
            && self.target.as_ref().is_some_and(|target| target.stage.is_ordered_admission(&applied.identity.kind))
        {
            self.readiness.in_force_at = now + limits::ADMISSION_LOAD_MILLIS;
        }
        if !applied.has_status || !self.live().is_some_and(|live| live.assessment.lacks_status) {
            self.tracked.awaits_status = self.judged().awaits_analysis();
        } else if is_new {
            self.tracked.awaits_status = true;
            self.readiness.status_deadline = Some(now + limits::STATUS_WAIT_MILLIS);
        }
    }

    /// Returns the deadline, or `None` if the wait has ended. It times out because not every controller writes a status, and starts
    /// over after a restart.
    pub(crate) fn poll_status_wait(&mut self, now: u64) -> Option<u64> {
        let deadline = self.readiness.status_deadline.unwrap_or(now + limits::STATUS_WAIT_MILLIS);
        self.tracked.awaits_status = now < deadline && self.live().is_none_or(|live| live.assessment.lacks_status);
        self.readiness.status_deadline = self.tracked.awaits_status.then_some(deadline);
        self.readiness.status_deadline
    }
}
