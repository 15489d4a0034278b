//! Judges a changed CronJob by the last of its new Jobs that has finished.
//!
//! The Jobs are first read just after the change is applied. Those that are created later have the new template.

use proto_model::time::parse_unix_secs;
use serde_json::Value as Json;

use super::outages::Outages;
use crate::ledger::release::CronJobRuns;

#[derive(Debug, Default)]
pub(crate) struct CronJobCheck {
    /// `None` while a read is in flight.
    pub(super) due_at: Option<u64>,
    pub(super) is_forbidden: bool,
    failure: Option<FailedRuns>,
}

#[derive(Debug)]
struct FailedRuns {
    last_created_at: u64,
    is_repeated: bool,
    message: String,
}

/// A summary of one CronJob's Jobs, from the pages of a list. Times are Unix seconds.
#[derive(Debug, Default)]
pub(super) struct JobScan {
    pub(super) pages: usize,
    newest_created_at: u64,
    last_finished: Option<FinishedJob>,
}

#[derive(Debug)]
struct FinishedJob {
    name: String,
    created_at: u64,
    /// The reason of its condition `Failed`.
    failure: Option<String>,
}

impl JobScan {
    pub(super) fn add_page(&mut self, cron_job_uid: &str, jobs: &[Json]) {
        self.pages += 1;
        for job in jobs {
            let metadata = &job["metadata"];
            let mut owners = metadata["ownerReferences"].as_array().into_iter().flatten();
            let is_owned = owners.any(|owner| owner["uid"] == cron_job_uid);
            let created_at = metadata["creationTimestamp"].as_str().and_then(parse_unix_secs);
            let Some(created_at) = created_at.filter(|_| is_owned) else { continue };
            self.newest_created_at = self.newest_created_at.max(created_at);
            let condition = |name: &str| {
                let mut all = job["status"]["conditions"].as_array().into_iter().flatten();
                all.find(|condition| condition["type"] == name && condition["status"] == "True")
            };
            let failure = condition("Failed").map(|failed| failed["reason"].as_str().unwrap_or("Failed").to_owned());
            let is_finished = failure.is_some() || condition("Complete").is_some();
            if is_finished && self.last_finished.as_ref().is_none_or(|last| last.created_at < created_at) {
                let name = metadata["name"].as_str().unwrap_or_default().to_owned();
                self.last_finished = Some(FinishedJob { name, created_at, failure });
            }
        }
    }

    /// The record to start with, if this is the first read since the last proven release.
    pub(super) fn baseline(&self) -> CronJobRuns {
        let was_failing = self.last_finished.as_ref().is_some_and(|job| job.failure.is_some());
        CronJobRuns { was_failing, ..CronJobRuns::default() }
    }
}

impl CronJobRuns {
    /// For a further change before the last one was proven.
    pub(super) fn restart(&mut self) {
        self.counted_after = None;
        self.has_run = false;
    }
}

impl CronJobCheck {
    pub(super) fn due(now: u64) -> Self {
        Self { due_at: Some(now), ..Self::default() }
    }

    pub(super) fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.message.as_str())
    }

    pub(super) fn keeps_failing(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.is_repeated)
    }

    /// A failure stays after its Job has been deleted, until a later Job succeeds.
    pub(super) fn on_read(&mut self, scan: JobScan, runs: &mut CronJobRuns, outages: &Outages) {
        let counted_after = *runs.counted_after.get_or_insert(scan.newest_created_at);
        let failed_at = self.failure.as_ref().map(|failure| failure.last_created_at);
        let counts = |job: &FinishedJob| job.created_at > counted_after && Some(job.created_at) >= failed_at;
        let Some(job) = scan.last_finished.filter(counts) else { return };
        let is_known = failed_at == Some(job.created_at);
        match job.failure {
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
            Some(reason) => {
                let message = format!("its Job {} has failed with the change: {reason}; see that Job's log", job.name);
                self.failure =
                    Some(FailedRuns { last_created_at: job.created_at, is_repeated: failed_at.is_some(), message });
            }
        }
        runs.has_run = true;
    }
}
