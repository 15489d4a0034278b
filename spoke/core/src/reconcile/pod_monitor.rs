//! Decides when to read a workload's Pods, and what they mean for its health.
//!
//! Pods are read only while their workload is not Healthy, or while a rollout watches its bundle. A finding replaces the
//! workload's message, and makes it Degraded once it is unlikely to pass. A workload that has never worked gets longer, because it may be waiting for a
//! database, a Secret or a node.
//!
//! A crash loop without a readiness probe makes a workload available for moments. Once a crash was seen, the workload
//! therefore stays unhealthy until its Pods show that they have recovered.

use proto_model::report::truncate_message;
use proto_model::{Digest, Health, ProblemReason};

use super::exposure::Exposure;
use crate::effect::Now;
use crate::limits;
use crate::object::health::pods::{
    Cause, Evictions, Finding, InPlaceUpdates, PodFacts, RestartScan, Restarts, Revision,
};
use crate::object::health::{Assessment, Explanation, Workload};

#[derive(Debug, Default)]
pub(super) struct PodMonitor {
    /// It was Healthy with a readiness probe, or for long enough to rule out a crash at its start.
    is_proven: bool,
    /// It worked before the current release was assigned.
    ran_before: bool,
    pub(super) is_reading: bool,
    /// A rollout has brought a release since the last read.
    pub(super) is_stale: bool,
    pub(super) in_place: InPlaceUpdates,
    subject: Digest,
    state: SubjectState,
}

/// The observed state of one object with one Pod template.
#[derive(Debug, Default)]
struct SubjectState {
    /// The object's own health and message, and since when it has had them.
    assessed: Option<(Health, Explanation, u64)>,
    /// With the [`Workload::revision_marker`] that it was found for.
    revision: Option<(String, Revision)>,
    read_due_at: Option<u64>,
    last_read_at: Option<u64>,
    read_interval: u64,
    pods: Pods,
    facts: PodFacts,
    job: JobProgress,
    evictions: Evictions,
    restarts: Restarts,
    /// The shortest run that has ended by design.
    planned_run_secs: Option<u64>,
    /// It lacks ready Pods only because of such exits.
    is_between_runs: bool,
    /// Why the API server refused to delete a stuck Pod.
    deletion_refusal: Option<String>,
    diagnosis: Option<Diagnosis>,
}

/// The result of the last read.
#[derive(Debug, Default)]
enum Pods {
    #[default]
    Unread,
    /// Names the missing permission.
    Forbidden(String),
    Read(Option<Finding>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum JobProgress {
    #[default]
    Unseen,
    Running,
    /// Its Pods have yet to be read for the exit code.
    Failed {
        was_seen_running: bool,
    },
    Explained,
}

/// A workload's health with its Pods taken into account.
#[derive(Debug)]
pub(super) struct Diagnosis {
    pub(super) health: Health,
    pub(super) message: Explanation,
    pub(super) reason: Option<ProblemReason>,
    pub(super) is_crashing_update: bool,
    /// It applies even while the workload's own status is Healthy.
    overrides_healthy: bool,
}

/// How a read of the Pods ended.
#[derive(Debug)]
pub(super) enum ReadResult {
    Found { finding: Option<Box<Finding>>, facts: PodFacts, pages: usize },
    Forbidden(String),
    Failed { retry_after_millis: Option<u64> },
}

#[derive(Clone, Copy)]
pub(super) struct MonitorInputs<'a> {
    pub(super) workload: &'a Workload,
    pub(super) assessment: &'a Assessment,
    /// An earlier process saw the bundle Healthy and tracked this object.
    pub(super) was_installed: bool,
    /// The release's record says that it, or a workload that it replaces, worked before.
    pub(super) has_predecessor: bool,
    /// The release has changed which nodes can take its Pods.
    pub(super) has_new_placement: bool,
    /// Its release has passed, and no rollout watches it.
    pub(super) is_established: bool,
    /// Someone has paused it after Pods of its template were created.
    pub(super) runs_behind_pause: bool,
    pub(super) exposure: Exposure,
    pub(super) replaces_stuck_pods: bool,
    pub(super) is_soaking: bool,
    pub(super) has_new_template: bool,
    pub(super) now: Now,
}

impl PodMonitor {
    pub(super) fn diagnosis(&self, workload: &Workload, assessment: &Assessment) -> Option<&Diagnosis> {
        let applies = |diagnosis: &&Diagnosis| diagnosis.overrides_healthy || assessment.health != Health::Healthy;
        self.state.diagnosis.as_ref().filter(|_| self.subject == workload.subject).filter(applies)
    }

    pub(super) fn finding(&self) -> Option<&Finding> {
        if let Pods::Read(finding) = &self.state.pods { finding.as_ref() } else { None }
    }

    pub(super) fn facts(&self) -> &PodFacts {
        &self.state.facts
    }

    pub(super) fn evictions(&mut self) -> &mut Evictions {
        &mut self.state.evictions
    }

    pub(super) fn cannot_count_evictions(&self) -> bool {
        self.state.evictions.is_forbidden
    }

    pub(super) fn restarts(&mut self) -> &mut Restarts {
        &mut self.state.restarts
    }

    /// Whether a container of an unchanged template has restarted since the release.
    pub(super) fn has_restarted_since_release(&self) -> bool {
        self.state.restarts.has_restarted
    }

    /// Whether its containers ran without exits when the watch began.
    pub(super) fn was_quiet(&self) -> bool {
        self.state.restarts.was_quiet()
    }

    /// Returns whether the finding of this read counts. A workload that was restarting before the release is judged as
    /// outside a rollout, where only its own status can begin a diagnosis.
    pub(super) fn on_restarts(&mut self, scan: &RestartScan, facts: &PodFacts) -> bool {
        self.state.restarts.finish_scan(scan, facts);
        let reads_healthy = matches!(self.state.assessed, Some((Health::Healthy, ..))) && self.finding().is_none();
        !(reads_healthy && self.state.restarts.was_restarting())
    }

    pub(super) fn planned_run_secs(&self) -> Option<u64> {
        self.state.planned_run_secs
    }

    pub(super) fn is_between_runs(&self) -> bool {
        self.state.is_between_runs
    }

    pub(super) fn ran_before(&self) -> bool {
        self.ran_before
    }

    pub(super) fn cause(&self) -> Option<Cause> {
        self.finding().map(|finding| finding.cause)
    }

    pub(super) fn has_read(&self) -> bool {
        !matches!(self.state.pods, Pods::Unread)
    }

    pub(super) fn awaits_first_read(&self) -> bool {
        self.state.last_read_at.is_none()
    }

    /// The permission that the last read lacked.
    pub(super) fn missing_permission(&self) -> Option<&str> {
        if let Pods::Forbidden(permission) = &self.state.pods { Some(permission) } else { None }
    }

    pub(super) fn is_about(&self, workload: &Workload) -> bool {
        self.subject == workload.subject
    }

    /// Whether the Pods of a failed Job have been read, so that it may be deleted.
    pub(super) fn has_explained(&self, workload: &Workload) -> bool {
        self.subject == workload.subject && self.state.job == JobProgress::Explained
    }

    pub(super) fn revision(&self, workload: &Workload) -> Option<Revision> {
        let (marker, revision) = self.state.revision.as_ref()?;
        (*marker == workload.revision_marker).then(|| revision.clone())
    }

    pub(super) fn set_revision(&mut self, workload: &Workload, revision: Revision) {
        self.state.revision = Some((workload.revision_marker.clone(), revision));
    }

    pub(super) fn on_new_release(&mut self, is_working: bool) {
        self.ran_before |= is_working || self.is_proven;
    }

    /// Recomputes the diagnosis. Returns when the Pods are to be read next.
    pub(super) fn update(&mut self, inputs: &MonitorInputs<'_>) -> Option<u64> {
        if !inputs.runs_behind_pause || !inputs.workload.is_unfinished() {
            return self.diagnose(inputs);
        }
        // A paused Deployment's own status is always Healthy. Only a failure of its Pods says more than the pause.
        let due_at = self.diagnose(&MonitorInputs { assessment: &Assessment::progressing("is paused"), ..*inputs });
        let is_degraded = self.state.diagnosis.as_ref().is_some_and(|diagnosis| diagnosis.health == Health::Degraded);
        let is_failing = match self.cause() {
            Some(Cause::CrashLoop { .. }) => true,
            Some(Cause::ImagePull | Cause::Config) => is_degraded,
            _ => self.state.facts.has_lost_readiness && inputs.workload.is_down(),
        };
        let diagnosis = self.state.diagnosis.take().filter(|_| is_failing);
        self.state.diagnosis = diagnosis.map(|diagnosis| Diagnosis { overrides_healthy: true, ..diagnosis });
        due_at
    }

    fn diagnose(&mut self, inputs: &MonitorInputs<'_>) -> Option<u64> {
        let MonitorInputs { workload, assessment, now, .. } = *inputs;
        let now = now.mono_millis;
        let was_healthy = self.record_proof(workload, now);
        self.ran_before |= inputs.has_predecessor || inputs.is_established && self.is_proven;
        if std::mem::replace(&mut self.subject, workload.subject) != workload.subject {
            self.state = SubjectState::default();
        }
        let unchanged_millis = self.state.record_assessment(assessment, now);
        let is_healthy = assessment.health == Health::Healthy;
        let is_crashing = self.finding().is_some_and(|finding| finding.cause.is_exit());
        // The limit ends the wait if Pods can no longer be read, or if a node's clock is ahead.
        let has_recovered =
            is_healthy && !inputs.is_soaking && unchanged_millis > limits::CRASH_RECOVERY_SECS_MAX * 1_000;
        let is_idle = workload.is_idle && !inputs.runs_behind_pause;
        let may_relapse = !(workload.is_job() || is_idle || has_recovered);
        self.state.is_between_runs = !is_healthy && self.state.awaits_planned_restart(workload, unchanged_millis);
        if is_healthy && !(is_crashing && may_relapse) {
            (self.state.diagnosis, self.state.read_due_at) = (None, None);
            if !matches!(self.state.pods, Pods::Forbidden(_)) {
                self.state.pods = Pods::Unread;
            }
            self.state.facts = PodFacts::default();
            let is_watched = inputs.is_soaking && may_relapse && workload.is_observed && !self.is_reading;
            return is_watched.then(|| self.next_soak_read(inputs.has_new_template, unchanged_millis));
        }
        self.state.schedule_read(workload, was_healthy, now);
        self.state.diagnosis = self.judge(inputs, unchanged_millis);
        if let Some(diagnosis) = &mut self.state.diagnosis {
            diagnosis.overrides_healthy = is_crashing && may_relapse;
        }
        self.state.read_due_at.filter(|_| workload.is_observed && !self.is_reading)
    }

    fn next_soak_read(&self, has_new_template: bool, unchanged_millis: u64) -> u64 {
        if !has_new_template && self.is_stale {
            // Restarts count from this read on.
            return 0;
        }
        let is_quiet = !has_new_template || unchanged_millis >= limits::SOAK_QUIET_MILLIS;
        let slowest = if is_quiet { limits::SOAK_QUIET_READ_MILLIS } else { 0 };
        self.state.last_read_at.map_or(0, |at| at + self.state.read_interval.max(slowest))
    }

    /// Returns whether the same template was Healthy until now.
    fn record_proof(&mut self, workload: &Workload, now: u64) -> bool {
        let Some((Health::Healthy, _, since)) = self.state.assessed else { return false };
        let has_lasted = workload.has_readiness_probe || now.saturating_sub(since) >= limits::WORKLOAD_PROVEN_MILLIS;
        self.is_proven |= has_lasted && self.state.diagnosis.is_none() && !workload.is_idle;
        self.subject == workload.subject
    }

    /// `had_failed` is whether the workload was a failed Job when the read began.
    pub(super) fn on_read(&mut self, result: ReadResult, had_failed: bool, now: u64) {
        let is_degraded = self.state.diagnosis.as_ref().is_some_and(|diagnosis| diagnosis.health == Health::Degraded);
        let delay = match result {
            ReadResult::Found { finding, facts, pages } => {
                let finding = finding.map(|finding| *finding);
                self.state.planned_run_secs =
                    self.state.planned_run_secs.into_iter().chain(facts.planned_run_secs).min();
                self.state.facts = facts;
                self.state.record_finding(finding, had_failed);
                if is_degraded || pages > 1 { limits::POD_READ_SLOW_MILLIS } else { limits::POD_READ_MILLIS }
            }
            ReadResult::Forbidden(message) => {
                self.state.pods = Pods::Forbidden(message);
                limits::POD_READ_FORBIDDEN_MILLIS
            }
            ReadResult::Failed { retry_after_millis } => {
                retry_after_millis.unwrap_or(0).clamp(limits::POD_READ_SLOW_MILLIS, limits::RETRY_AFTER_MILLIS_MAX)
            }
        };
        self.is_stale = false;
        if had_failed {
            self.state.job = JobProgress::Explained;
        }
        // The Job failed during this read, which may have missed the exit.
        let delay = if matches!(self.state.job, JobProgress::Failed { .. }) { 0 } else { delay };
        self.state.read_interval = delay;
        (self.state.last_read_at, self.state.read_due_at) = (Some(now), Some(now + delay));
    }

    pub(super) fn on_deletion_refused(&mut self, message: String) {
        self.state.deletion_refusal = Some(message);
    }

    fn judge(&self, inputs: &MonitorInputs<'_>, unchanged_millis: u64) -> Option<Diagnosis> {
        let MonitorInputs { workload, assessment, .. } = *inputs;
        let own = |health, message: Explanation| Diagnosis {
            health,
            message,
            reason: assessment.reason,
            is_crashing_update: false,
            overrides_healthy: false,
        };
        if self.state.job == (JobProgress::Failed { was_seen_running: true }) {
            // `drover wait` ends at the first Degraded report, so that report must have the exit code.
            return Some(Diagnosis { reason: None, ..own(Health::Progressing, "has failed; reading its Pods".into()) });
        }
        if self.state.is_between_runs {
            return Some(match inputs.exposure {
                Exposure::Unselected => Diagnosis { reason: None, ..own(Health::Healthy, Explanation::default()) },
                _ => own(Health::Progressing, "has exited with code 0, and is waiting for its restart".into()),
            });
        }
        let finding = match &self.state.pods {
            Pods::Unread => return None,
            Pods::Forbidden(permission) => {
                let diagnosis = own(assessment.health, with_missing_permission(&assessment.message, permission).into());
                return Some(Diagnosis {
                    reason: assessment.reason.or(Some(ProblemReason::PodsForbidden)),
                    ..diagnosis
                });
            }
            Pods::Read(finding) => finding.as_ref(),
        };
        let is_stalled = workload.lacks_ready_pods && unchanged_millis >= workload.deadline_secs.saturating_mul(1_000);
        let is_degraded = is_stalled || assessment.health == Health::Degraded;
        let cannot_create_pods = assessment.reason == Some(ProblemReason::ReplicaFailure);
        let Some(finding) = finding.filter(|finding| !(cannot_create_pods && finding.cause.is_routine())) else {
            let is_outage = cannot_create_pods
                && self.ran_before
                && workload.is_down()
                && unchanged_millis >= limits::OUTAGE_START_FAILURE_SECS * 1_000;
            return (is_stalled || is_outage).then(|| own(Health::Degraded, assessment.message.clone()));
        };
        if workload.is_failed_job() {
            return Some(own(Health::Degraded, finding.message.followed_by(&assessment.message)));
        }
        if let Some(refusal) = self.state.deletion_refusal.as_ref().filter(|_| finding.cause == Cause::Stuck) {
            let message =
                format!("Pod {} is stuck on an abandoned revision and cannot be deleted: {refusal}", finding.pod);
            return Some(Diagnosis {
                reason: Some(finding.cause.reason()),
                ..own(Health::Degraded, Explanation::about_pod(finding.pod.clone(), &message))
            });
        }
        let is_update = !workload.is_job() && (self.ran_before || inputs.was_installed && workload.is_revised);
        // The second exit starts the grace period, and only a further one can end it for a ready Pod.
        let is_recovering = finding.is_recovering || assessment.health == Health::Healthy && finding.exits <= 2;
        let is_lasting = is_lasting(finding, inputs, is_update || self.is_proven && !workload.is_job());
        Some(Diagnosis {
            reason: Some(finding.cause.reason()),
            is_crashing_update: is_update
                && !finding.is_outdated
                && !is_recovering
                && matches!(finding.cause, Cause::CrashLoop { .. }),
            ..own(
                if is_degraded || is_lasting { Health::Degraded } else { Health::Progressing },
                finding.message.clone(),
            )
        })
    }
}

/// Shortens the message so that the permission still fits.
fn with_missing_permission(message: &str, permission: &impl std::fmt::Display) -> String {
    let suffix = format!("; cannot read its Pods: {permission}");
    let end = message.floor_char_boundary(limits::PROBLEM_BYTES_MAX.saturating_sub(suffix.len()));
    truncate_message(&format!("{}{suffix}", &message[..end]))
}

/// Whether the trouble is unlikely to pass by itself.
fn is_lasting(finding: &Finding, inputs: &MonitorInputs<'_>, has_worked: bool) -> bool {
    let secs = finding.since.map_or(0, |since| (inputs.now.unix_millis / 1_000).saturating_sub(since));
    let start_failure_secs =
        if inputs.workload.is_down() { limits::OUTAGE_START_FAILURE_SECS } else { limits::POD_START_FAILURE_SECS };
    let is_misplaced = finding.fits_no_node && inputs.has_new_placement && secs >= limits::OUTAGE_SCHEDULING_SECS;
    match finding.cause {
        Cause::Evicted | Cause::Exited { .. } => false,
        // A Job's init container may rightly take long.
        Cause::Starting if inputs.workload.is_job() => false,
        Cause::Stuck => !inputs.replaces_stuck_pods,
        Cause::CrashLoop { .. } if has_worked => true,
        Cause::ImagePull | Cause::Config if has_worked && secs >= start_failure_secs => true,
        Cause::Unschedulable if has_worked && is_misplaced => true,
        _ => secs >= inputs.workload.deadline_secs,
    }
}

impl SubjectState {
    /// Returns for how long the assessment has been the same.
    fn record_assessment(&mut self, assessment: &Assessment, now: u64) -> u64 {
        match &self.assessed {
            Some((health, message, since)) if (*health, message) == (assessment.health, &assessment.message) => {
                now.saturating_sub(*since)
            }
            _ => {
                self.assessed = Some((assessment.health, assessment.message.clone(), now));
                0
            }
        }
    }

    fn awaits_planned_restart(&self, workload: &Workload, unchanged_millis: u64) -> bool {
        let has_all_pods = workload.pods.outdated == 0 && workload.pods.updated >= workload.pods.desired;
        let is_planned = match self.pods {
            // Otherwise each exit would interrupt the verdict until the read returns.
            Pods::Unread => self.planned_run_secs.is_some() && unchanged_millis < limits::POD_READ_MILLIS,
            Pods::Read(None) => self.facts.planned_run_secs.is_some(),
            Pods::Read(Some(_)) | Pods::Forbidden(_) => false,
        };
        is_planned && workload.is_observed && has_all_pods
    }

    fn schedule_read(&mut self, workload: &Workload, was_healthy: bool, now: u64) {
        self.job = match self.job {
            JobProgress::Unseen | JobProgress::Running if workload.is_failed_job() => {
                self.read_due_at = Some(now);
                JobProgress::Failed { was_seen_running: self.job == JobProgress::Running }
            }
            JobProgress::Unseen if workload.is_job() => JobProgress::Running,
            JobProgress::Explained => return self.read_due_at = None,
            unchanged => unchanged,
        };
        // After a crash the Pod may be ready again within a second, so a relapse is examined at once.
        let first = if was_healthy { now } else { now + limits::POD_FIRST_READ_MILLIS };
        let allowed = self.last_read_at.map_or(0, |at| at + limits::POD_FIRST_READ_MILLIS);
        self.read_due_at.get_or_insert(first.max(allowed));
    }

    fn record_finding(&mut self, found: Option<Finding>, is_failed_job: bool) {
        let previous = if let Pods::Read(previous) = std::mem::take(&mut self.pods) { previous } else { None };
        let says_more = |previous: &Finding| match &found {
            Some(found) => found.is_vague && (found.cause, &found.pod) == (previous.cause, &previous.pod),
            // A Job that exceeds its deadline deletes its Pods.
            None => is_failed_job && !previous.cause.is_routine(),
        };
        self.deletion_refusal.take_if(|_| found.as_ref().is_none_or(|found| found.cause != Cause::Stuck));
        self.pods = Pods::Read(previous.filter(says_more).or(found));
    }
}
