//! Judges a changed CronJob or custom resource by the last of its new Jobs that has finished.
//!
//! A CronJob's Jobs are first read just after the change is applied. Those that are created later have the new template.
//! An operator may delete a Job at any time, so such a Job counts as it was when its deletion began.

use proto_model::decrypted::Redactor;
use proto_model::time::parse_unix_secs;
use proto_model::{Health, ProblemReason};
use serde_json::Value as Json;

use super::job_events::{EventCheck, EventScan};
use super::outages::Outages;
use crate::ledger::release::{CronJobRuns, FinishedJob};

/// The reasons of the Event with which the Job controller gives up.
const FAILURE_REASONS: [&str; 5] =
    ["BackoffLimitExceeded", "DeadlineExceeded", "PodFailurePolicy", "FailedIndexes", "MaxFailedIndexesExceeded"];

#[derive(Debug, Default)]
pub(crate) struct JobCheck {
    failure: Option<FailedRuns>,
    pub(super) events: EventCheck,
}

#[derive(Debug)]
struct FailedRuns {
    last_created_at: u64,
    is_repeated: bool,
    message: String,
}

/// A summary of one owner's Jobs, from the pages of a list. Times are Unix seconds.
#[derive(Debug, Default)]
pub(super) struct JobScan {
    newest_created_at: u64,
    finished: Vec<FinishedJob>,
    deleted: Vec<FinishedJob>,
    /// The name and scheduled time of a CronJob's last Job, if that may have been deleted between two reads.
    unseen: Option<(String, u64)>,
    pub(super) events: EventScan,
}

pub(super) fn created_at(object: &Json) -> u64 {
    object["metadata"]["creationTimestamp"].as_str().and_then(parse_unix_secs).unwrap_or_default()
}

fn condition<'a>(job: &'a Json, name: &str) -> Option<&'a Json> {
    let mut all = job["status"]["conditions"].as_array().into_iter().flatten();
    all.find(|condition| condition["type"] == name && condition["status"] == "True")
}

fn failure_reason(job: &Json) -> Option<&str> {
    condition(job, "Failed").map(|failed| failed["reason"].as_str().unwrap_or("Failed"))
}

impl JobScan {
    /// An operator may have its result before the Job's status shows it, so only a failure needs proof.
    pub(super) fn add_deleted_job(&mut self, job: &Json) {
        let has = |count: &str| job["status"][count].as_u64() > Some(0);
        let has_only_failed_pods = has("failed") && !has("active") && !has("succeeded");
        let cause = failure_reason(job).or(has_only_failed_pods.then_some("its Pod failed"));
        self.deleted.push(FinishedJob {
            name: job["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            created_at: created_at(job),
            failure: cause.map(|cause| format!("{cause}; the Job has been deleted, so see its controller's log")),
        });
    }

    /// Returns whether the Job has finished.
    pub(super) fn add_job(&mut self, job: &Json) -> bool {
        self.newest_created_at = self.newest_created_at.max(created_at(job));
        self.events.add_job(job);
        self.unseen.take_if(|(name, _)| job["metadata"]["name"] == **name);
        let reason = failure_reason(job);
        let is_finished = reason.is_some() || condition(job, "Complete").is_some();
        if is_finished {
            let name = job["metadata"]["name"].as_str().unwrap_or_default().to_owned();
            let failure = reason.map(|reason| format!("{reason}; see that Job's log"));
            self.finished.push(FinishedJob { name, created_at: created_at(job), failure });
        }
        is_finished
    }

    /// Call it before its Jobs are added. Only its status shows the runs of a CronJob whose Jobs are deleted.
    pub(super) fn add_cron_job(&mut self, cron_job: &Json) {
        let spec = &cron_job["spec"];
        let time = |field: &str| cron_job["status"][field].as_str().and_then(parse_unix_secs);
        let has_ttl = spec["jobTemplate"]["spec"]["ttlSecondsAfterFinished"].is_number();
        if (has_ttl || spec["successfulJobsHistoryLimit"] == 0)
            && let Some(ended_at) = time("lastSuccessfulTime")
        {
            self.newest_created_at = self.newest_created_at.max(ended_at);
            self.events.last_started_at = self.events.last_started_at.max(ended_at);
            self.finished.push(FinishedJob { name: String::new(), created_at: ended_at, failure: None });
        }
        if (has_ttl || spec["failedJobsHistoryLimit"] == 0)
            && let Some(scheduled_at) = time("lastScheduleTime")
            && time("lastSuccessfulTime") < Some(scheduled_at)
        {
            self.newest_created_at = self.newest_created_at.max(scheduled_at);
            let name = cron_job["metadata"]["name"].as_str().unwrap_or_default();
            self.unseen = Some((format!("{name}-{}", scheduled_at / 60), scheduled_at));
        }
    }

    /// For a `FailedCreate` Event. `is_about_owner` is whether it is about the owner's CronJob.
    pub(super) fn add_refusal(&mut self, event: &Json, is_about_owner: bool, redactor: Option<&Redactor>) {
        if is_about_owner {
            self.events.add_refused_job(event, self.newest_created_at, redactor);
        } else {
            self.events.add_refused_pod(event, redactor);
        }
    }

    pub(super) fn ignore_failed_jobs(&mut self) {
        self.finished.retain(|job| job.failure.is_none());
    }

    /// The Job whose Events are to be read. The controller can miss a success, so only they prove a failure.
    pub(super) fn unseen_job(&self) -> Option<&str> {
        self.unseen.as_ref().map(|(name, _)| name.as_str())
    }

    pub(super) fn add_events_of_unseen_job(&mut self, events: &[Json]) {
        let Some((name, created_at)) = self.unseen.take() else { return };
        let own = events.iter().filter(|event| event["involvedObject"]["name"] == name);
        let mut reasons = own.filter_map(|event| event["reason"].as_str());
        if let Some(reason) = reasons.find(|reason| FAILURE_REASONS.contains(reason)) {
            let failure = Some(format!("{reason}; the Job has been deleted"));
            self.finished.push(FinishedJob { name, created_at, failure });
        }
    }

    /// For a Job that was failing, and no longer runs. If it is gone and `created_at` is known, it counts as failed: it was
    /// replaced, or no failed Jobs are kept.
    pub(super) fn add_failing(&mut self, name: &str, created_at: Option<u64>, cause: String) {
        if let Some(job) = self.finished.iter_mut().find(|job| job.name == name) {
            job.failure = job.failure.take().and(Some(cause));
        } else if let Some(created_at) = created_at {
            self.finished.push(FinishedJob { name: name.to_owned(), created_at, failure: Some(cause) });
        }
    }

    /// The record to start with, if this is the first read since the last proven release.
    pub(super) fn baseline(&self, changed_at: Option<u64>) -> CronJobRuns {
        let until = changed_at.unwrap_or(u64::MAX);
        let was_failing =
            self.last_finished(until).is_some_and(|job| job.failure.is_some()) || self.events.has_refused_job(until);
        CronJobRuns { was_failing, counted_after: changed_at, has_run: false, last_deleted: None }
    }

    fn last_finished(&self, until: u64) -> Option<&FinishedJob> {
        self.finished.iter().filter(|job| job.created_at <= until).max_by_key(|job| job.created_at)
    }
}

impl CronJobRuns {
    /// For a further change before the last one was proven. An operator creates its Jobs at once, so those count from
    /// `changed_at`.
    pub(super) fn restart(&mut self, changed_at: Option<u64>) {
        self.counted_after = changed_at;
        self.has_run = false;
    }

    pub(super) fn is_earlier(&self, created_at: u64) -> bool {
        self.counted_after.is_none_or(|after| created_at <= after)
    }

    /// Whether an unfinished Job has the change, and can tell anything about it.
    pub(super) fn counts(&self, created_at: u64, outages: &Outages) -> bool {
        !self.is_earlier(created_at) && !self.was_failing && !outages.cover(created_at)
    }
}

impl JobCheck {
    pub(super) fn problem(&self) -> Option<(Health, ProblemReason, &str)> {
        if let Some(failure) = &self.failure {
            return Some((Health::Degraded, ProblemReason::JobFailed, &failure.message));
        }
        let (reason, message) = self.events.problem.as_ref()?;
        Some((Health::Progressing, *reason, message))
    }

    pub(super) fn keeps_failing(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.is_repeated)
    }

    /// Adds the newest deleted Job to a scan. Once the release is no longer judged, deleting a failed Job ends its failure.
    pub(super) fn add_deleted(&mut self, scan: &mut JobScan, runs: &mut CronJobRuns, is_judging: bool) {
        for job in scan.deleted.drain(..) {
            if runs.last_deleted.as_ref().is_none_or(|last| last.created_at < job.created_at) {
                runs.last_deleted = Some(job);
            }
        }
        if is_judging {
            scan.finished.extend(runs.last_deleted.clone());
        } else {
            self.failure.take_if(|failure| scan.finished.iter().all(|job| job.created_at != failure.last_created_at));
        }
    }

    /// A failure stays after its Job has been deleted, until a later Job succeeds.
    pub(super) fn on_read(&mut self, scan: &JobScan, runs: &mut CronJobRuns, outages: &Outages) {
        let counted_after = *runs.counted_after.get_or_insert(scan.newest_created_at);
        let failed_at = self.failure.as_ref().map(|failure| failure.last_created_at);
        let counts = |job: &&FinishedJob| job.created_at > counted_after && Some(job.created_at) >= failed_at;
        let Some(job) = scan.last_finished(u64::MAX).filter(counts) else { return };
        let is_known = failed_at == Some(job.created_at);
        match &job.failure {
            None => {
                self.failure = None;
                runs.was_failing = false;
            }
            Some(_) if outages.cover(job.created_at) => {
                // A Job can notice an outage before a probe does.
                self.failure.take_if(|failure| is_known && !failure.is_repeated);
                runs.counted_after = Some(job.created_at);
                return;
            }
            Some(_) if is_known || runs.was_failing => {}
            Some(cause) => {
                let message = format!("its Job {} has failed with the change: {cause}", job.name);
                self.failure =
                    Some(FailedRuns { last_created_at: job.created_at, is_repeated: failed_at.is_some(), message });
            }
        }
        runs.has_run = true;
    }
}
