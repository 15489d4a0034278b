//! The images that a hub asks a spoke to pull ahead of an update, and the spoke's progress.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::printable;
use crate::stored::is_default;
use crate::variant::ServiceAccount;

/// The first apply rules whose spokes pull images ahead, and decode `extraImages`.
pub const APPLY_RULES: u32 = 5;
/// For one bundle in one cluster.
pub const PULLS_MAX: usize = 100;
pub const MESSAGE_BYTES_MAX: usize = 512;

/// All that a spoke should pull for a bundle. It deletes the Pods of any other pull, so an empty query cleans up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrepullQuery {
    pub pulls: Vec<Pull>,
    /// Creates the Pods; `None` for the spoke's own.
    pub account: Option<ServiceAccount>,
}

/// One image, as one workload will pull it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pull {
    pub image: String,
    pub namespace: String,
    /// Empty for the namespace's default.
    pub service_account: String,
    pub secrets: Vec<String>,
    /// The Pod's `nodeName`, `nodeSelector` and `tolerations`, and the `nodeSelectorTerms` of its required affinity.
    pub placement: Json,
    /// Whether the workload runs on every node that it matches.
    pub is_daemon: bool,
    /// Whether the release itself brings a pull secret, so that a failed pull must not hold it.
    pub is_optional: bool,
}

/// The counts are of images on nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Progress {
    pub pulled: u32,
    pub total: u32,
    /// The first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
    /// The first reason why the update will still need the registry; empty if there is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub note: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Problem {
    pub cause: Cause,
    /// Empty if it concerns all images.
    pub image: String,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    NotFound,
    Denied,
    DiskPressure,
    /// The kubelet waits to try again, and does not repeat why.
    BackOff,
    /// The API server rejected the Pod.
    Rejected,
    Other,
}

impl Progress {
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.pulled == self.total && self.problem.is_none()
    }

    /// Keeps an earlier note.
    pub fn add_note(&mut self, note: &str) {
        if self.note.is_empty() {
            self.note = bounded(note);
        }
    }
}

impl Problem {
    #[must_use]
    pub fn new(cause: Cause, image: &str, detail: &str) -> Self {
        Self { cause, image: bounded(image), detail: bounded(detail) }
    }
}

fn bounded(text: &str) -> String {
    printable::truncate(printable::line(text), MESSAGE_BYTES_MAX)
}
