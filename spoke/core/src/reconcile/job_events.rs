//! Judges the Jobs and Pods that the API server refuses, which only `FailedCreate` Events show.
//!
//! A refusal pauses the soak until a Job has a Pod. If the release may be innocent, it only gets a note. Times are Unix seconds.

use std::collections::BTreeMap;

use proto_model::ProblemReason;
use proto_model::decrypted::Redactor;
use proto_model::report::truncate_message;
use proto_model::time::parse_unix_secs;
use serde_json::Value as Json;

use super::job_runs::created_at;
use super::outages::Outages;
use crate::ledger::release::CronJobRuns;

const FORBIDDEN: &str = "is not checked for refused Jobs, because listing events is forbidden";

/// The Events about one owner's Jobs. All Jobs must be added before the first Event.
#[derive(Debug, Default)]
pub(super) struct EventScan {
    /// The creation time of each Job that has had no Pod, by its uid.
    jobs_without_pods: BTreeMap<String, u64>,
    /// The creation time of the newest other Job.
    pub(super) last_started_at: u64,
    refusals: Vec<Refusal>,
    pub(super) is_forbidden: bool,
}

#[derive(Debug)]
struct Refusal {
    /// `None` if the Job itself was refused.
    job_created_at: Option<u64>,
    seen_at: u64,
    message: String,
}

/// The state of the release at the end of a scan.
pub(super) struct JobContext<'a> {
    pub(super) outages: &'a Outages,
    /// False for an owner that the release has not changed.
    pub(super) is_changed: bool,
    /// The release changes what the API server admits in the owner's namespace.
    pub(super) changes_admission: bool,
    /// When the release last had objects to apply or prune. An earlier Event must not hold up the change that ends its cause.
    pub(super) written_at: u64,
    pub(super) is_judging: bool,
    /// A watching release is on record for having blocked its Jobs, so a refusal at the first scan is not from before that.
    pub(super) was_blocked: bool,
}

#[derive(Debug, Default)]
pub(super) struct EventCheck {
    /// It pauses the soak.
    pub(super) problem: Option<(ProblemReason, String)>,
    pub(super) note: Option<String>,
    /// A Job from before the release had its Pods refused, and no later Job has started.
    was_refused: bool,
    /// A refusal that only a change of admission explains. Another bundle's release may answer for it.
    pub(super) refusal_without_change: Option<String>,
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

    pub(super) fn has_refused_job(&self, until: u64) -> bool {
        self.refusals.iter().any(|refusal| refusal.job_created_at.is_none() && refusal.seen_at <= until)
    }
}

impl EventCheck {
    pub(super) fn on_read(&mut self, scan: &EventScan, runs: &CronJobRuns, context: &JobContext<'_>) {
        self.problem = None;
        self.note = None;
        self.refusal_without_change = None;
        self.judge_refusals(scan, runs, context);
        if self.note.is_none() && scan.is_forbidden {
            self.note = Some(FORBIDDEN.to_owned());
        }
    }

    fn judge_refusals(&mut self, scan: &EventScan, runs: &CronJobRuns, context: &JobContext<'_>) {
        let mut refused_jobs = scan.refusals.iter().filter_map(|refusal| refusal.job_created_at);
        self.was_refused &= runs.is_earlier(scan.last_started_at);
        self.was_refused |= refused_jobs.any(|created_at| runs.is_earlier(created_at));
        let began_at = |refusal: &Refusal| refusal.job_created_at.unwrap_or(refusal.seen_at);
        let newest = scan.refusals.iter().max_by_key(|refusal| (began_at(refusal), refusal.seen_at));
        let Some(refusal) = newest else { return };
        let is_new = refusal.seen_at > context.written_at
            && !self.was_refused
            && runs.counts(began_at(refusal), context.outages);
        self.refusal_without_change = (is_new && !context.is_changed).then(|| truncate_message(&refusal.message));
        if is_new && (context.is_changed || context.changes_admission) {
            self.problem = Some((ProblemReason::ReplicaFailure, truncate_message(&refusal.message)));
        } else {
            self.note = Some(format!("had a problem that the release may not have caused: {}", refusal.message));
        }
    }
}
