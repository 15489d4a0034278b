//! Polls the hub for a result until a deadline, through leader changes and outages.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use proto_model::printable;
use proto_model::time::format_duration;
use proto_wire::status::GetCommitStatusRequest;

use crate::client::Client;
use crate::error::Error;
use crate::fleet::short;
use crate::output;
use crate::output::rollout::CommitStatus;

/// Keep this in sync with the exit codes in `drover --help`.
const TIMED_OUT: u8 = 9;
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the hub may be unreachable if there is no timeout.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Decides when to ask the hub again, and prints progress to stderr when it changes.
pub(crate) struct Poller {
    started: Instant,
    timeout: Option<Duration>,
    /// The error of the last request if it did not reach the hub, and since when requests have failed.
    outage: Option<(Error, Instant)>,
    printed: String,
}

impl Poller {
    pub(crate) fn new(timeout: Option<Duration>) -> Self {
        Self { started: Instant::now(), timeout, outage: None, printed: String::new() }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn remaining(&self) -> Duration {
        self.timeout.map_or(Duration::MAX, |timeout| timeout.saturating_sub(self.elapsed()))
    }

    /// Runs one request. Returns `None` if the hub did not answer, or the timeout passed first.
    pub(crate) async fn ask<T>(&mut self, request: impl Future<Output = Result<T, Error>>) -> Result<Option<T>, Error> {
        match tokio::time::timeout(self.remaining(), request).await {
            Ok(Ok(response)) => {
                self.outage = None;
                Ok(Some(response))
            }
            Ok(Err(error)) if error.exit_code() == ExitCode::from(3) => {
                let since = self.outage.as_ref().map_or_else(Instant::now, |(_, since)| *since);
                if self.timeout.is_none() && since.elapsed() >= OUTAGE_MAX {
                    return Err(error);
                }
                self.progress(&format!("{}; retrying", error.to_string().lines().next().unwrap_or_default()));
                self.outage = Some((error, since));
                Ok(None)
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Sleeps until the next request is due. Returns false if the timeout has passed.
    pub(crate) async fn pause(&self) -> bool {
        tokio::time::sleep(INTERVAL.min(self.remaining())).await;
        !self.remaining().is_zero()
    }

    pub(crate) fn progress(&mut self, line: &str) {
        if self.printed != line {
            output::write_stderr(&printable::line(line));
            line.clone_into(&mut self.printed);
        }
    }

    /// Reports the timeout with the last known reason. If the hub is unreachable, that is the error instead.
    pub(crate) fn time_out(self, reason: Option<&str>) -> Result<ExitCode, Error> {
        if let Some((error, _)) = self.outage {
            return Err(error);
        }
        let after = format_duration(self.timeout.unwrap_or_default().as_secs());
        let reason = printable::line(reason.unwrap_or("the hub did not answer"));
        output::write_stderr(&format!("drover: timed out after {after}: {reason}"));
        Ok(ExitCode::from(TIMED_OUT))
    }
}

pub(crate) async fn commit_status(
    client: &mut Client,
    request: &GetCommitStatusRequest,
) -> Result<CommitStatus, Error> {
    let response = client.status_call(async |mut service| service.get_commit_status(request.clone()).await).await?;
    let mut status = CommitStatus::from(response);
    if status.commit.is_empty() {
        status.commit.clone_from(&request.commit);
    }
    Ok(status)
}

/// Prints the cause of a failed commit, and returns the exit code for it.
pub(crate) fn fail(status: &CommitStatus) -> ExitCode {
    let line = format!("drover: commit {} failed: {}", short(&status.commit), status.message);
    output::write_stderr(&printable::line(&line));
    ExitCode::FAILURE
}

/// Names the offline clusters; `None` if there are none.
pub(crate) fn describe_offline(status: &CommitStatus) -> Option<String> {
    let more = match u64::from(status.offline).saturating_sub(status.offline_clusters.len() as u64) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    (status.offline > 0).then(|| format!("offline: {}{more}", status.offline_clusters.join(", ")))
}

/// Checks a commit id, so that a branch name fails at once even if the hub is unreachable.
pub(crate) fn parse_commit(text: &str) -> Result<String, String> {
    let is_id = (7..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hint = "expected 7 to 64 hexadecimal digits, as printed by `git rev-parse HEAD`";
    if is_id { Ok(text.to_ascii_lowercase()) } else { Err(hint.into()) }
}
