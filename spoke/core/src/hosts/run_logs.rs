//! Keeps the masked output of a bundle's last runs in memory, for `drover logs`.

use std::collections::BTreeMap;

use proto_model::logs::LogQuery;
use proto_model::time::utc;

use crate::effect::Now;
use crate::ledger::hosts::RunResult;
use crate::logs::{LogError, LogSource};
use crate::port::log::tail;
use crate::port::playbook::Purpose;

/// One run of each kind, so that a periodic check does not replace the run that changed the hosts.
#[derive(Default)]
pub(super) struct RunLogs(BTreeMap<&'static str, RunLog>);

struct RunLog {
    is_ok: bool,
    ended_unix_millis: u64,
    text: String,
}

impl RunLogs {
    /// `text` must be masked.
    pub(super) fn record(&mut self, purpose: Purpose, mut text: String, result: &RunResult, now: Now) {
        if purpose.changes_hosts() {
            self.0.clear();
        }
        let kind = match purpose {
            Purpose::Remove | Purpose::Apply | Purpose::Correct => "apply",
            Purpose::Health => "health",
            Purpose::Diff | Purpose::Check => "check",
        };
        text.extend(result.error.iter().map(|error| format!("ERROR: {}\n", error.message)));
        self.0.insert(kind, RunLog { is_ok: result.is_ok(), ended_unix_millis: now.unix_millis, text });
    }

    /// By default a run that failed, or else the one that changed the hosts.
    pub(super) fn read(&self, query: &LogQuery) -> Result<(LogSource, Vec<u8>), LogError> {
        if !query.pod.is_empty() {
            return Err(LogError::NotFound("an Ansible bundle has no Pods; omit the Pod".into()));
        }
        let kinds: Vec<String> = self.0.keys().map(ToString::to_string).collect();
        let named = self.0.iter().filter(|(kind, _)| query.container.is_empty() || **kind == query.container);
        let Some((kind, run)) = named.min_by_key(|(_, run)| run.is_ok) else {
            return Err(LogError::NotFound(match kinds.is_empty() {
                true => {
                    "no run of the bundle has ended since the spoke started; `drover explain` shows its state".into()
                }
                false => {
                    format!("the spoke has no {:?} run of the bundle; it has {}", query.container, kinds.join(", "))
                }
            }));
        };
        let source = LogSource {
            container: (*kind).to_owned(),
            has_ended: true,
            state: format!("{} on {}", if run.is_ok { "succeeded" } else { "failed" }, utc(run.ended_unix_millis)),
            containers: kinds,
            ..LogSource::default()
        };
        Ok((source, tail(run.text.as_bytes(), query.tail_lines).to_vec()))
    }
}
