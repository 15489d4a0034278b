//! A bundle's objects with their descendants, and one object's events and manifest. The spoke reads them from its cluster
//! for each question, and masks secrets before it answers.

use crate::Identity;
use crate::object_list::{ObjectHealth, ObjectQuery};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TreeQuery {
    /// A page of the bundle's objects.
    Page(ObjectQuery),
    /// One object of the bundle, or a descendant of one. See [`is_named`].
    Object(Identity),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectTree {
    /// Each node is followed by its descendants, worst first. Empty if the requested object was not found.
    pub nodes: Vec<TreeNode>,
    /// What is missing from the answer and why, such as a refused read.
    pub gaps: Vec<String>,
    /// For a page: the number of the bundle's own objects on all pages.
    pub total: u64,
    pub has_more: bool,
    /// For one object: its owners, starting with the bundle's own object.
    pub owners: Vec<Identity>,
    /// For one object: its warnings and those of its descendants, newest first.
    pub events: Vec<WarningEvent>,
    /// For one object: JSON, or empty if it could not be read.
    pub manifest: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeNode {
    pub status: ObjectHealth,
    pub depth: u32,
    /// Children or containers that were left out at a limit.
    pub omitted_children: u32,
    /// 0 if the object was not read.
    pub created_unix_millis: u64,
    pub pod: Option<PodSummary>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodSummary {
    /// `status.phase`, or `Terminating`.
    pub phase: String,
    /// Empty until it is scheduled.
    pub node: String,
    /// Worst first. Among equals, kubectl's default container leads and init containers come last.
    pub containers: Vec<ContainerSummary>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerSummary {
    pub name: String,
    pub image: String,
    /// An init container that is not a sidecar.
    pub is_init: bool,
    pub is_ready: bool,
    pub restarts: u32,
    /// Such as `Running`, `CrashLoopBackOff` or `Completed`.
    pub state: String,
    /// Such as `OOMKilled, exit code 137`; empty if it has never exited.
    pub last_exit: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WarningEvent {
    pub object: Identity,
    pub reason: String,
    pub message: String,
    pub count: u32,
    pub last_unix_millis: u64,
}

impl From<ObjectHealth> for TreeNode {
    fn from(status: ObjectHealth) -> Self {
        Self { status, depth: 0, omitted_children: 0, created_unix_millis: 0, pod: None }
    }
}

impl PodSummary {
    #[must_use]
    pub fn restarts(&self) -> u32 {
        self.containers.iter().fold(0, |sum, container| sum.saturating_add(container.restarts))
    }
}

/// Whether `wanted` names the object. Its kind may be in any case, and its group and namespace may be empty.
#[must_use]
pub fn is_named(object: &Identity, wanted: &Identity) -> bool {
    object.name == wanted.name
        && object.kind.kind.eq_ignore_ascii_case(&wanted.kind.kind)
        && (wanted.kind.group.is_empty() || object.kind.group == wanted.kind.group)
        && (wanted.namespace.is_empty() || object.namespace == wanted.namespace)
}
