//! Reads the output of `ansible-playbook`: the events of `callback/drover.py`, and Ansible's own errors.
//!
//! Text is shortened only by whole lines, because the core could not mask part of a secret.

use std::collections::BTreeMap;

use serde::Deserialize;
use spoke_core::port::playbook::{Coverage, End, HostOutput, PlaybookOutput, TaskChange, TaskFailure};

use crate::command::Inventory;
use crate::transcript::Transcript;
use crate::{limits, vault};

#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum CallbackEvent {
    Task {
        task: String,
    },
    Changed {
        host: String,
        task: String,
        #[serde(default)]
        path: String,
        #[serde(default)]
        before: String,
        #[serde(default)]
        after: String,
    },
    /// The host may still be rescued.
    Failed {
        host: String,
        task: String,
        message: String,
    },
    /// For the transcript. Only `text` can have vault content.
    Output {
        heading: String,
        text: String,
    },
    /// A line of the recap.
    Host {
        host: String,
        changed: u64,
        failures: u64,
        unreachable: u64,
        /// See [`Coverage`].
        is_unfinished: bool,
        is_unreached: bool,
    },
    /// Ansible has a vault password. It precedes all tasks.
    Vault,
    Finished,
    /// From the supervisor.
    NotStarted {
        message: String,
    },
}

#[derive(Default)]
pub(crate) struct Events {
    output: PlaybookOutput,
    /// Hosts that the recap has not listed yet.
    pending: BTreeMap<String, HostOutput>,
    change_bytes: usize,
    transcript: Transcript,
    is_finished: bool,
    uses_vault: bool,
}

impl Events {
    pub(crate) fn new(inventory: &Inventory, uses_vault: bool) -> Self {
        let is_config_inventory = matches!(inventory, Inventory::Configured(_));
        Self {
            output: PlaybookOutput { is_config_inventory, ..PlaybookOutput::default() },
            uses_vault,
            ..Self::default()
        }
    }

    pub(crate) fn uses_vault(&self) -> bool {
        self.uses_vault
    }

    /// Ignores lines that are not events, such as the output of other callback plugins.
    pub(crate) fn read(&mut self, line: &[u8]) {
        let Ok(event) = serde_json::from_slice(line) else { return };
        match event {
            CallbackEvent::Task { task } => {
                self.output.last_task = shorten(task);
                self.transcript.push(format!("TASK [{}]", self.output.last_task));
            }
            CallbackEvent::Output { heading, text } => self.transcript.push(match shorten(heading) {
                heading if text.is_empty() => heading,
                heading if self.uses_vault => format!("{heading} => {}", vault::hide_message(&text)),
                heading => format!("{heading} => {}", shorten(text)),
            }),
            CallbackEvent::Vault => self.uses_vault = true,
            CallbackEvent::Changed { host, task, .. } if self.uses_vault => {
                self.add_change(host, vault::hide_change(shorten(task)));
            }
            CallbackEvent::Changed { host, task, path, before, after } => {
                // The core hides the old lines if the new ones hold a secret, so it must see all of those or none of these.
                let before = if after.len() > limits::ANSIBLE_TEXT_BYTES_MAX { String::new() } else { before };
                let [task, path, before, after] = [task, path, before, after].map(shorten);
                self.add_change(host, TaskChange { task, path, before, after });
            }
            CallbackEvent::Failed { host, task, message } => {
                let message = if self.uses_vault { vault::hide_message(&message) } else { message };
                let failure = TaskFailure { task: shorten(task), message: shorten(message), is_unreachable: false };
                self.pending.entry(host).or_default().failure = Some(failure);
            }
            CallbackEvent::Host { mut host, changed, failures, unreachable, is_unfinished, is_unreached } => {
                let mut output = self.pending.remove(&host).unwrap_or_default();
                let unknown = || TaskFailure { message: "its message is too long".into(), ..TaskFailure::default() };
                let failure =
                    TaskFailure { is_unreachable: failures == 0, ..output.failure.take().unwrap_or_else(unknown) };
                if failures > 0 || unreachable > 0 {
                    output.failure = Some(failure);
                } else if is_unfinished {
                    output.coverage = Coverage::Unfinished;
                } else if is_unreached {
                    output.coverage = Coverage::Unreached(failure.message);
                }
                host.truncate(host.floor_char_boundary(limits::ANSIBLE_HOST_NAME_BYTES_MAX));
                self.output.hosts.insert(host, HostOutput { changed, ..output });
            }
            CallbackEvent::Finished => self.is_finished = true,
            CallbackEvent::NotStarted { message } => self.output.end = End::NotStarted(message),
        }
    }

    fn add_change(&mut self, host: String, change: TaskChange) {
        let host = self.pending.entry(host).or_default();
        if host.changes.len() < limits::LIVE_DIFF_FIELDS_MAX && self.change_bytes < limits::ANSIBLE_CHANGES_BYTES_MAX {
            self.change_bytes += change.task.len() + change.path.len() + change.before.len() + change.after.len();
            host.changes.push(change);
        } else {
            host.changes_more += 1;
        }
    }

    /// `code` is `None` after a signal. `stopped` is the reason if the spoke stopped the run.
    pub(crate) fn finish(mut self, code: Option<i32>, stopped: Option<End>, error: String) -> PlaybookOutput {
        self.output.transcript = self.transcript.finish();
        let is_explained = code == Some(0) || self.output.hosts.values().any(|host| host.failure.is_some());
        self.output.end = match (stopped, code) {
            _ if matches!(self.output.end, End::NotStarted(_)) => return self.output,
            _ if self.is_finished && is_explained => End::Finished,
            (Some(reason), _) => reason,
            // Ansible exits with 99 after SIGINT, and the supervisor adds 128 to a signal.
            (None, None | Some(99 | 129..=192)) => End::Killed,
            (None, Some(code)) if error.is_empty() => {
                End::Error(format!("ansible-playbook exited with code {code} and no recap"))
            }
            (None, Some(_)) => End::Error(error),
        };
        self.output
    }
}

fn shorten(text: String) -> String {
    if text.len() <= limits::ANSIBLE_TEXT_BYTES_MAX {
        return text;
    }
    let end = text.as_bytes()[..limits::ANSIBLE_TEXT_BYTES_MAX].iter().rposition(|byte| *byte == b'\n');
    end.map_or_else(|| format!("({} bytes)", text.len()), |end| format!("{}\n…", &text[..end]))
}

/// Finds the first error in Ansible's standard error, without the source lines that it quotes.
#[derive(Default)]
pub(crate) struct Errors {
    /// The error's first paragraph or, until there is one, the last line.
    message: String,
    origin: Option<String>,
    is_found: bool,
    is_complete: bool,
}

impl Errors {
    pub(crate) fn read(&mut self, line: &[u8]) {
        let line = shorten(String::from_utf8_lossy(line).trim().to_owned());
        if !self.is_found {
            let error = ["[ERROR]:", "ERROR!", "ERROR:"].iter().find_map(|prefix| line.strip_prefix(prefix));
            self.is_found = error.is_some();
            if !line.is_empty() {
                error.unwrap_or(&line).trim().clone_into(&mut self.message);
            }
        } else if let Some(origin) = line.strip_prefix("Origin: ") {
            self.origin.get_or_insert_with(|| origin.to_owned());
            self.is_complete = true;
        } else if let Some(origin) = line.strip_prefix("The error appears to be in '") {
            // Before ansible-core 2.19: `PATH': line 4, column 5, but may`.
            let place = origin.replace("': line ", ":").replace(", column ", ":");
            self.origin.get_or_insert_with(|| place.trim_end_matches(", but may").to_owned());
        } else if line.is_empty() || self.message.len() > limits::ANSIBLE_TEXT_BYTES_MAX {
            self.is_complete = true;
        } else if !self.is_complete {
            self.message = format!("{}\n{line}", self.message);
        }
    }

    /// Keeps only the error's place.
    pub(crate) fn hide(&mut self) {
        if !self.message.is_empty() {
            self.message = vault::hide_message(&self.message);
        }
    }

    /// Paths below `folder` become relative, as they are in Git.
    pub(crate) fn message(self, folder: &str) -> String {
        let origin = self.origin.map(|origin| format!("{origin}: ")).unwrap_or_default();
        (origin + &self.message).replace(&format!("{folder}/"), "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_error_and_its_place_in_old_and_new_formats() {
        let new = "[WARNING]: a\n[ERROR]: no such module\nOrigin: /b/site.yml:4:5\n\n4   - nope: {}\n";
        let old = "ERROR! no such module\n\nThe error appears to be in '/b/site.yml': line 4, column 5, but may\nbe elsewhere\n";
        for text in [new, old] {
            let mut errors = Errors::default();
            text.lines().for_each(|line| errors.read(line.as_bytes()));
            assert_eq!(errors.message("/b"), "site.yml:4:5: no such module");
        }
    }

    #[test]
    fn shortens_only_by_whole_lines() {
        let long = "ü".repeat(limits::ANSIBLE_TEXT_BYTES_MAX);
        assert_eq!(shorten(format!("a\n{long}")), "a\n…");
        assert_eq!(shorten(long.clone()), format!("({} bytes)", long.len()));
    }
}
