//! The rows of the status index.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::state::StoredProfile;
use proto_model::ansible::Backend;
use proto_model::{Health, ProblemReason, Sync};
use serde::{Deserialize, Serialize};

use crate::status::{Hold, HoldKind, LiveField};

/// The order of lists, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Failed or Degraded.
    Degraded,
    /// Offline, or not reported yet.
    Unknown,
    Progressing,
    /// Healthy, but held, drifted or not up to date.
    Behind,
    Settled,
}

impl Severity {
    pub const ALL: [Self; 5] = [Self::Degraded, Self::Unknown, Self::Progressing, Self::Behind, Self::Settled];

    /// The health of a cluster or bundle whose worst deployment has this severity.
    #[must_use]
    pub fn health(self) -> Health {
        match self {
            Self::Degraded => Health::Degraded,
            Self::Unknown => Health::Unknown,
            Self::Progressing => Health::Progressing,
            Self::Behind | Self::Settled => Health::Healthy,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionState {
    Connected,
    Offline,
    NotJoined,
}

/// The first problem in a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub message: String,
    pub reason: Option<ProblemReason>,
    /// The message without values that are specific to the cluster.
    pub(super) folded: Arc<str>,
}

/// One bundle in one cluster. Rows with equal text share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentRow {
    pub sync: Sync,
    pub health: Health,
    /// The commit that last changed the assigned content, if it is known.
    pub commit: Option<Arc<str>>,
    pub is_up_to_date: bool,
    pub drifted: bool,
    pub suspended: bool,
    pub hold: Option<Arc<Hold>>,
    pub problem: Option<Arc<Problem>>,
    pub objects: u32,
    /// 0 if unknown.
    pub changed_unix_millis: u64,
    pub(super) fields: Option<Arc<Vec<LiveField>>>,
}

impl DeploymentRow {
    #[must_use]
    pub fn fields(&self) -> &[LiveField] {
        self.fields.as_deref().map(Vec::as_slice).unwrap_or_default()
    }

    /// Includes a suspension that an old spoke ignores, because the hub still holds back its updates.
    pub(super) fn is_suspended(&self) -> bool {
        self.suspended || self.hold.as_ref().is_some_and(|hold| hold.kind == HoldKind::Suspended)
    }

    #[must_use]
    pub fn is_unhealthy(&self) -> bool {
        (self.sync, self.health) != (Sync::Applied, Health::Healthy)
    }

    #[must_use]
    pub fn severity(&self) -> Severity {
        match (self.sync, self.health) {
            (Sync::Failed, _) | (_, Health::Degraded) => Severity::Degraded,
            (_, Health::Unknown) => Severity::Unknown,
            _ if self.is_unhealthy() => Severity::Progressing,
            _ if !self.is_up_to_date || self.drifted || self.suspended || self.hold.is_some() => Severity::Behind,
            _ => Severity::Settled,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterRow {
    pub name: Arc<str>,
    pub labels: BTreeMap<String, String>,
    /// Shared with Fleet.
    pub(super) profile: Option<Arc<StoredProfile>>,
    pub connection: ConnectionState,
    pub severity: Severity,
    pub hold: Option<Arc<Hold>>,
    /// Whether the hub has suspended the whole cluster. Another hold, such as being offline, hides that in `hold`.
    pub suspended: bool,
    pub deployments: u32,
    pub unhealthy_deployments: u32,
    /// The bundle and problem of its worst deployment; empty if there is none.
    pub message: String,
    pub spoke_version: String,
    pub backend: Backend,
    /// 0 unless the cluster is offline and was seen before.
    pub last_seen_unix_millis: u64,
}

impl ClusterRow {
    #[must_use]
    pub fn facts(&self) -> &BTreeMap<String, String> {
        StoredProfile::facts(self.profile.as_deref())
    }
}
