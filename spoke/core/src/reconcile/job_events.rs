//! Judges the troubles of Jobs that only their Warning Events show.
//!
//! | Event | meaning | it pauses the soak |
//! |---|---|---|
//! | `FailedCreate` of a CronJob or Job | the API server refuses its Job or Pod | until a Job has a Pod |
//! | the failure of a Job that is gone | its controller has deleted it | for a minute, because a retry may succeed unseen |
//!
//! If the release may be innocent, either only gets a note. Times are Unix seconds.

use std::collections::BTreeMap;

use proto_model::ProblemReason;
use proto_model::decrypted::Redactor;
use proto_model::report::truncate_message;
use proto_model::time::parse_unix_secs;
use serde_json::Value as Json;

use super::job_runs::{FAILURE_REASONS, created_at};
use super::outages::Outages;
use crate::ledger::release::CronJobRuns;
use crate::limits;

const FORBIDDEN: &str = "is not checked for refused or deleted Jobs, because listing events is forbidden";

/// The Events about one owner's Jobs. All Jobs must be added before the first Event.
#[derive(Debug, Default)]
pub(super) struct EventScan {
    /// The creation time of each Job that has had no Pod, by its uid.
    jobs_without_pods: BTreeMap<String, u64>,
    /// The creation time of the newest other Job.
    pub(super) last_started_at: u64,
    refusals: Vec<Refusal>,
    deleted: Vec<DeletedJob>,
    pub(super) is_forbidden: bool,
}

#[derive(Debug)]
struct Refusal {
    /// `None` if the Job itself was refused.
    job_created_at: Option<u64>,
    seen_at: u64,
    message: String,
}

#[derive(Debug)]
struct DeletedJob {
    name: String,
    reason: String,
    failed_at: u64,
    /// An Event does not name the Job's owner, so this is the only link.
    has_owners_name: bool,
}

/// The state of the release at the end of a scan.
pub(super) struct JobContext<'a> {
    pub(super) outages: &'a Outages,
    /// False for a CronJob that the release has not changed.
    pub(super) is_changed: bool,
    /// See [`super::release::ReleaseTracker::changes_admission`].
    pub(super) changes_admission: bool,
    /// When the release last had objects to apply or prune. An earlier Event must not hold up the change that ends its cause.
    pub(super) written_at: u64,
    pub(super) now: u64,
}

#[derive(Debug, Default)]
pub(super) struct EventCheck {
    /// It pauses the soak.
    pub(super) problem: Option<(ProblemReason, String)>,
    pub(super) note: Option<String>,
    /// A Job from before the release had its Pods refused, and no later Job has started.
    was_refused: bool,
    /// It stays after its Event has expired.
    deletion_note: Option<String>,
}

fn text<'a>(event: &'a Json, pointer: &str) -> &'a str {
    event.pointer(pointer).and_then(Json::as_str).unwrap_or_default()
}

fn seen_at(event: &Json) -> u64 {
    parse_unix_secs(text(event, "/lastTimestamp")).unwrap_or_default()
}

/// Drops the name of the refused object, which changes with each attempt.
fn cause(event: &Json, redactor: Option<&Redactor>) -> String {
    let message = text(event, "/message");
    let parts = message.split_once(" is forbidden: ").or_else(|| message.split_once(": "));
    let cause = parts.map_or(message, |(_, cause)| cause);
    redactor.map_or_else(|| cause.to_owned(), |redactor| redactor.redact(cause))
}

impl EventScan {
    pub(super) fn add_job(&mut self, job: &Json) {
        if ["active", "succeeded", "failed"].iter().any(|count| job["status"][count].as_u64() > Some(0)) {
            self.last_started_at = self.last_started_at.max(created_at(job));
        } else if job["spec"]["suspend"] != true {
            self.jobs_without_pods.insert(text(job, "/metadata/uid").to_owned(), created_at(job));
        }
    }

    /// For the `FailedCreate` of any Job in the namespace.
    pub(super) fn add_refused_pod(&mut self, event: &Json, redactor: Option<&Redactor>) {
        let job_created_at = self.jobs_without_pods.get(text(event, "/involvedObject/uid")).copied();
        if job_created_at >= Some(self.last_started_at) {
            let job = text(event, "/involvedObject/name");
            let message = format!("its Job {job} cannot create a Pod: {}", cause(event, redactor));
            self.refusals.push(Refusal { job_created_at, seen_at: seen_at(event), message });
        }
    }

    /// For the `FailedCreate` of the owner's CronJob, whose newest Job was created at `last_job_at`.
    pub(super) fn add_refused_job(&mut self, event: &Json, last_job_at: u64, redactor: Option<&Redactor>) {
        if seen_at(event) > last_job_at {
            let message = format!("cannot create a Job: {}", cause(event, redactor));
            self.refusals.push(Refusal { job_created_at: None, seen_at: seen_at(event), message });
        }
    }

    /// For any Warning about a Job that no longer exists.
    pub(super) fn add_deleted_job(&mut self, event: &Json, owner: &str) {
        let (name, reason) = (text(event, "/involvedObject/name"), text(event, "/reason"));
        if FAILURE_REASONS.contains(&reason) {
            self.deleted.push(DeletedJob {
                name: name.to_owned(),
                reason: reason.to_owned(),
                failed_at: seen_at(event),
                has_owners_name: format!("-{name}-").contains(&format!("-{owner}-")),
            });
        }
    }

    pub(super) fn has_refused_job(&self, until: u64) -> bool {
        self.refusals.iter().any(|refusal| refusal.job_created_at.is_none() && refusal.seen_at <= until)
    }
}

impl EventCheck {
    pub(super) fn on_read(&mut self, scan: &EventScan, runs: &CronJobRuns, context: &JobContext<'_>) {
        self.problem = None;
        self.note = None;
        self.judge_deleted_jobs(&scan.deleted, runs, context);
        self.judge_refusals(scan, runs, context);
        if self.note.is_none() {
            self.note = self.deletion_note.clone().or_else(|| scan.is_forbidden.then(|| FORBIDDEN.to_owned()));
        }
    }

    fn judge_refusals(&mut self, scan: &EventScan, runs: &CronJobRuns, context: &JobContext<'_>) {
        let mut refused_jobs = scan.refusals.iter().filter_map(|refusal| refusal.job_created_at);
        self.was_refused &= runs.is_earlier(scan.last_started_at);
        self.was_refused |= refused_jobs.any(|created_at| runs.is_earlier(created_at));
        let began_at = |refusal: &Refusal| refusal.job_created_at.unwrap_or(refusal.seen_at);
        let newest = scan.refusals.iter().max_by_key(|refusal| (began_at(refusal), refusal.seen_at));
        let Some(refusal) = newest else { return };
        let may_be_cause = (context.is_changed || context.changes_admission) && refusal.seen_at > context.written_at;
        if may_be_cause && !self.was_refused && runs.counts(began_at(refusal), context.outages) {
            self.problem = Some((ProblemReason::ReplicaFailure, truncate_message(&refusal.message)));
        } else {
            self.note = Some(format!("had a problem that the release may not have caused: {}", refusal.message));
        }
    }

    fn judge_deleted_jobs(&mut self, jobs: &[DeletedJob], runs: &CronJobRuns, context: &JobContext<'_>) {
        let new = jobs.iter().filter(|job| !runs.is_earlier(job.failed_at));
        let Some(job) = new.max_by_key(|job| (job.has_owners_name, job.failed_at)) else { return };
        let message = format!(
            "may own the Job {}, which failed after the change and was deleted: {}; see its controller's log",
            job.name, job.reason
        );
        self.deletion_note = Some(message.clone());
        let was_failing =
            runs.was_failing || jobs.iter().any(|job| job.has_owners_name && runs.is_earlier(job.failed_at));
        let is_recent =
            job.failed_at > context.written_at && context.now < job.failed_at + limits::DELETED_JOB_PAUSE_SECS;
        if job.has_owners_name && is_recent && !was_failing && !context.outages.cover(job.failed_at) {
            self.problem = Some((ProblemReason::JobFailed, truncate_message(&message)));
        }
    }
}
