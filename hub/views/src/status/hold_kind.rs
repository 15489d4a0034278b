//! A hold and its kinds. `hold` finds the one that applies.

use hub_desired::source::catalog::DefectReason;
use hub_releases::facts::Clusters;
use hub_releases::rules::holds::Hold as EngineHold;

use super::message::Message;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hold {
    pub kind: HoldKind,
    /// The explanation for operators, with the next step.
    pub message: Message,
    pub since_unix_millis: Option<u64>,
    /// Set for holds that end on their own: soaks, windows and suspensions.
    pub until_unix_millis: Option<u64>,
    /// The operator who caused the hold.
    pub by: Option<String>,
    /// For rollout holds: the cluster's wave and group.
    pub wave: Option<String>,
    /// For `Wave` and `Failed`: the wave that is running or has failed.
    pub blocking_wave: Option<String>,
    /// For `Defect`: its reason.
    pub defect: Option<DefectReason>,
    /// For `Slot`: the concurrency limit.
    pub slots: Option<u64>,
    /// For `Dependency`, `Neighbour` and `Owner`: the full name of the other bundle.
    pub bundle: Option<String>,
    /// For `Guard`: the objects that would be deleted, at most [`OBJECTS_SHOWN`].
    pub objects: Vec<String>,
    /// For `Guard`: the total number of those objects.
    pub objects_total: u64,
}

/// The clusters of one wave that wait for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HoldGroup {
    pub(super) cause: EngineHold,
    /// Its position among the waves of the newest release.
    pub(super) wave: Option<usize>,
    pub(super) hold: Hold,
    pub(super) clusters: Clusters,
}

/// The maximum number of objects listed in a hold.
pub const OBJECTS_SHOWN: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldKind {
    /// The deletion guard needs an approval.
    Guard,
    /// A bundle in `dependsOn` is not ready.
    Dependency,
    Offline,
    /// Git no longer declares the cluster.
    DeclarationRemoved,
    /// The cluster's identity is quarantined.
    DuplicateIdentity,
    /// The spoke does not support the apply rules that the release needs.
    SpokeTooOld,
    /// The spoke rejected its assignments.
    Refused,
    Revoked,
    /// An object belongs to another bundle or to none, or is waiting to be transferred.
    Owner,
    Suspended,
    Leaving,
    /// The bundle has an error in Git.
    Defect,
    Recovery,
    /// The cluster's wave has not started, or waits for a cluster that is in doubt or tries a change first.
    Wave,
    /// The wave's concurrency limit is reached.
    Slot,
    Approval,
    Window,
    Frozen,
    /// An operator excluded the cluster from the rollout.
    Skipped,
    /// The rollout exceeded its failure budget.
    Failed,
    Paused,
    Aborted,
    Pinned,
    /// The bundle is for Kubernetes and the spoke runs Ansible, or the other way round.
    WrongBackend,
    /// A value that the cluster must supply is missing or invalid.
    ClusterValue,
    /// The spoke runs with `--observe`.
    Observing,
    /// The newest commit has not been promoted to this stage.
    Promotion,
    /// The cluster is pulling the release's images, or cannot.
    Images,
    /// The cluster's generated or late values are not rendered yet, for this bundle or one that may take over its objects.
    Rendering,
    /// The cluster has the release, and cannot try it.
    NoEvidence,
    /// `may.rollouts` does not offer the rollout's policy to the bundle's source.
    ForbiddenPolicy,
    /// Another bundle is failing and this release is a suspect, or the other way round.
    Neighbour,
}

impl HoldKind {
    /// The value used in JSON output and tables.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Guard => "guard",
            Self::Dependency => "dependency",
            Self::Offline => "offline",
            Self::DeclarationRemoved => "declarationRemoved",
            Self::DuplicateIdentity => "duplicateIdentity",
            Self::SpokeTooOld => "spokeTooOld",
            Self::Refused => "refused",
            Self::Revoked => "revoked",
            Self::Owner => "owner",
            Self::Suspended => "suspended",
            Self::Leaving => "leaving",
            Self::Defect => "defect",
            Self::Recovery => "recovery",
            Self::Wave => "wave",
            Self::Slot => "slot",
            Self::Approval => "approval",
            Self::Window => "window",
            Self::Frozen => "frozen",
            Self::Skipped => "skipped",
            Self::Failed => "failed",
            Self::Paused => "paused",
            Self::Aborted => "aborted",
            Self::Pinned => "pinned",
            Self::WrongBackend => "wrongBackend",
            Self::ClusterValue => "clusterValue",
            Self::Observing => "observing",
            Self::Promotion => "promotion",
            Self::Images => "images",
            Self::Rendering => "rendering",
            Self::NoEvidence => "noEvidence",
            Self::ForbiddenPolicy => "forbiddenPolicy",
            Self::Neighbour => "neighbour",
        }
    }
}

pub(super) fn hold(kind: HoldKind, since: Option<u64>, message: impl Into<Message>) -> Hold {
    hold_with(kind, since, message.into())
}

pub(super) fn hold_with(kind: HoldKind, since: Option<u64>, message: Message) -> Hold {
    Hold {
        kind,
        message,
        since_unix_millis: since,
        until_unix_millis: None,
        by: None,
        wave: None,
        blocking_wave: None,
        defect: None,
        slots: None,
        bundle: None,
        objects: Vec::new(),
        objects_total: 0,
    }
}
