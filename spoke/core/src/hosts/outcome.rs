//! Turns the raw output of a run into the result that is stored and reported.

use proto_model::printable;
use proto_model::report::truncate_message;
use proto_model::time::format_duration;

use super::mask::Mask;
use crate::ledger::hosts::{FailureCause, HostResult, RunFailure, RunResult};
use crate::port::playbook::{End, HostOutput, PlaybookOutput, Purpose, TaskFailure};

pub(super) struct Interpreter {
    pub(super) purpose: Purpose,
    pub(super) timeout_secs: u64,
    pub(super) mask: Mask,
}

impl Interpreter {
    pub(super) fn result(&self, output: &PlaybookOutput) -> RunResult {
        let host = |output: &HostOutput| HostResult {
            failure: output.failure.as_ref().map(|failure| self.host_failure(failure)),
            drift: (self.purpose == Purpose::Check && output.changed > 0).then(|| self.drift(output)),
        };
        let hosts = output.hosts.iter().map(|(name, output)| (name.clone(), host(output))).collect();
        RunResult { error: self.error(output), hosts }
    }

    fn error(&self, output: &PlaybookOutput) -> Option<RunFailure> {
        let place = match output.last_task.as_str() {
            "" => "before its first task".to_owned(),
            task => format!("in task \"{}\"", self.text(task)),
        };
        let (cause, message) = match &output.end {
            // Ansible counts this as a success, which would let a typo pass every wave.
            End::Finished if output.hosts.is_empty() && self.purpose != Purpose::Remove => (
                FailureCause::Playbook,
                "no task ran on any host; check the `hosts` of each play against the inventory and the limit".into(),
            ),
            End::Finished => return None,
            End::Error(message) => (FailureCause::Playbook, self.text(message)),
            End::NotStarted(message) => (FailureCause::Setup, message.clone()),
            End::TimedOut => {
                let limit = format_duration(self.timeout_secs);
                (
                    FailureCause::Playbook,
                    format!("timed out after {limit} {place}; fix it or raise the bundle's timeout"),
                )
            }
            End::Killed => (FailureCause::Interrupted, format!("ansible-playbook was killed {place}")),
        };
        Some(self.failure(cause, &message))
    }

    fn host_failure(&self, failure: &TaskFailure) -> RunFailure {
        let (task, message) = (self.text(&failure.task), self.text(&failure.message));
        match failure.is_unreachable {
            true => self.failure(FailureCause::Unreachable, &format!("is unreachable: {message}")),
            false => self.failure(FailureCause::Playbook, &format!("task \"{task}\" failed: {message}")),
        }
    }

    fn failure(&self, cause: FailureCause, message: &str) -> RunFailure {
        let prefix = match self.purpose {
            Purpose::Apply | Purpose::Diff => "",
            Purpose::Remove => "removal playbook: ",
            Purpose::Correct => "drift correction: ",
            Purpose::Health => "health playbook: ",
            Purpose::Check => "drift check: ",
        };
        RunFailure { cause, message: truncate_message(&format!("{prefix}{message}")) }
    }

    fn drift(&self, output: &HostOutput) -> String {
        let task = output.changes.first().map_or_else(String::new, |change| self.text(&change.task));
        let others = if output.changed > 1 { format!(" and {} more", output.changed - 1) } else { String::new() };
        truncate_message(&format!("has drifted: task \"{task}\"{others} would make changes"))
    }

    /// Ansible's text, masked and on one line.
    fn text(&self, text: &str) -> String {
        printable::line(&self.mask.apply(text)).split_whitespace().collect::<Vec<_>>().join(" ")
    }
}
