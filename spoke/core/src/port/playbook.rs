//! The interface between the host backend and the program that runs `ansible-playbook`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The reason for a run. Earlier ones take precedence when several are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    Remove,
    Apply,
    /// The same playbook again, after a check found drift.
    Correct,
    Diff,
    Health,
    Check,
}

impl Purpose {
    /// Such a run is recorded before it starts, and is never cancelled for another.
    #[must_use]
    pub fn changes_hosts(self) -> bool {
        self <= Self::Correct
    }

    #[must_use]
    pub fn is_check_mode(self) -> bool {
        matches!(self, Self::Diff | Self::Check)
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct PlaybookRun {
    /// Full name of the bundle.
    pub bundle: String,
    pub purpose: Purpose,
    /// The bodies of the variant's objects, in order; see [`proto_model::ansible::file`].
    pub files: Vec<Arc<[u8]>>,
    pub playbook: String,
    /// `None` for the spoke's default.
    pub inventory: Option<String>,
    pub limit: Option<String>,
    pub omitted: OmittedHosts,
    /// A JSON document that may contain secrets.
    pub extra_vars: String,
    pub timeout_secs: u64,
}

/// Hosts on which a run executes no task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OmittedHosts {
    /// They leave each play after its facts are gathered, so other hosts can use those, and batches keep their size.
    pub skipped: BTreeSet<String>,
    /// They are not contacted, as with `--limit`.
    pub excluded: BTreeSet<String>,
}

impl fmt::Debug for PlaybookRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut run = f.debug_struct("PlaybookRun");
        run.field("bundle", &self.bundle).field("purpose", &self.purpose).field("playbook", &self.playbook);
        run.finish_non_exhaustive()
    }
}

/// The raw result of a run. Its text may contain secrets, which the core masks.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PlaybookOutput {
    pub end: End,
    pub hosts: BTreeMap<String, HostOutput>,
    /// The task that started last; empty if none did.
    pub last_task: String,
    /// The end of the output, as lines for people.
    pub transcript: String,
    /// Whether the inventory came from the bundle's `ansible.cfg`.
    pub is_config_inventory: bool,
}

impl fmt::Debug for PlaybookOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlaybookOutput").field("hosts", &self.hosts.keys()).finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum End {
    /// Ansible reached its recap, and any failure belongs to a host.
    #[default]
    Finished,
    /// Ansible or the bundle's files were rejected with this message, for example for a syntax error.
    Error(String),
    /// Nothing ran, because of this problem on the spoke's machine.
    NotStarted(String),
    TimedOut,
    /// By a signal, or by [`Effect::CancelPlaybook`](crate::Effect::CancelPlaybook).
    Killed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostOutput {
    /// Number of tasks that made a change or, in check mode, would.
    pub changed: u64,
    pub failure: Option<TaskFailure>,
    /// The first changes, and the number of further ones.
    pub changes: Vec<TaskChange>,
    pub changes_more: u64,
    pub coverage: Coverage,
}

/// How much of the playbook ran on a host that has no failure. Ansible's recap shows all three as a success.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    #[default]
    Complete,
    /// The playbook ended early because of another host.
    Unfinished,
    /// The host was unreachable with this message, and the playbook ignored that.
    Unreached(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskFailure {
    pub task: String,
    pub message: String,
    pub is_unreachable: bool,
}

/// One group of differing lines. Only `task` is set if the module shows no diff.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskChange {
    pub task: String,
    pub path: String,
    pub before: String,
    pub after: String,
}
