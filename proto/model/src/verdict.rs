//! A spoke's verdict on a release, and what the hub tells it about the release's rollout.
//!
//! Health says what is true now. The verdict compares that with the cluster before the update:
//!
//! | in the cluster | health | verdict |
//! |---|---|---|
//! | an autoscaler adds a Pod to the updated Deployment | Progressing | `Passing` |
//! | its only Pod was evicted, and the next is starting | Progressing | `Pending` |
//! | its Pods keep restarting | Degraded | `Failing` |
//! | they did so before the update too | Degraded | `NoEvidence` |

use serde::{Deserialize, Serialize};

use crate::stored::is_default;
use crate::{Digest, Identity, status_enum};

/// The first apply rules with verdicts, [`RolloutNotice`] and [`Permit::keep`](crate::Permit::keep).
pub const APPLY_RULES: u32 = 6;
/// The first apply rules whose verdicts allow for a bundle's dependencies, and stay current outside rollouts.
pub const APPLICATION_RULES: u32 = 7;
/// The length of a SHA-256 commit id.
pub const COMMIT_BYTES_MAX: usize = 64;
/// Notes in one report.
pub const NOTES_MAX: usize = 5;
/// Images in one report.
pub const IMAGES_MAX: usize = 8;
/// Objects that a rollback can leave in one cluster.
pub const KEPT_OBJECTS_MAX: usize = 100;

status_enum! {
    /// The hub turns it into a result: `Passing` for a whole soak has passed, and anything but that or `NoEvidence` for a
    /// whole deadline has failed.
    Verdict {
        /// What the release changed runs, and nothing that worked before is broken.
        Passing,
        /// The cluster cannot try the release. The first note says why.
        NoEvidence,
        /// It is starting, or was interrupted.
        Pending,
        Failing,
    }
}

/// The part of a report that is about the release. Empty from a spoke that gives no verdicts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReleaseStatus {
    /// `None` leaves the decision to health.
    pub verdict: Option<Verdict>,
    pub notes: Vec<Note>,
    /// Images that were applied, and that no Pod runs.
    pub idle_images: Vec<String>,
    /// Whether Pods still need an obsolete object, so that the next assignment must permit its deletion too.
    pub has_postponed_deletions: bool,
    /// Whether any object of [`Permit::keep`](crate::Permit::keep) exists.
    pub has_kept_objects: bool,
    /// Whether a hook of this release has failed permanently. This and the following fields are from [`APPLICATION_RULES`].
    #[serde(skip_serializing_if = "is_default")]
    pub has_failed_hook: bool,
    /// Whether an install or upgrade hook has run that may have changed data, and that no hook of a rollback would revert.
    #[serde(skip_serializing_if = "is_default")]
    pub has_unreverted_hook: bool,
    /// Whether no other bundle can have caused the failure, as when a new image cannot be pulled.
    #[serde(skip_serializing_if = "is_default")]
    pub is_own_fault: bool,
}

/// Something that the verdict does not cover, or the cause of `NoEvidence`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Note {
    pub object: Identity,
    /// Continues the object's name.
    pub message: String,
}

impl std::fmt::Display for Note {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.object, self.message)
    }
}

/// Identifies a variant together with the digest of its variables.
#[must_use]
pub fn release_id(variant: Digest, variables: Digest) -> Digest {
    Digest::of_parts([&variant.0[..], &variables.0[..]])
}

/// Precedes the assignment that it is about. It is no part of the assignment, so that a spoke can be rolled back to a
/// version that knows nothing of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolloutNotice {
    pub bundle: String,
    /// See [`release_id`].
    pub release: Digest,
    /// What the cluster ran before this rollout and any unfinished ones that it replaced.
    pub compared_with: Option<Digest>,
    /// Whether to watch for restarts and lost endpoints. It ends with the stream.
    pub is_soaking: bool,
    /// Whether any other bundle can hold the rollout, and not only a dependent.
    pub watches_all: bool,
    pub rollback: Option<Rollback>,
    /// The commit that last changed the release, only for the spoke's log. Empty if unknown.
    pub commit: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// Whether Helm's upgrade hooks run instead of its rollback hooks.
    pub runs_upgrade_hooks: bool,
    /// False if an operator asked for it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_automatic: bool,
    /// Whether Git says `replaceStuckPods: false`. The variant does not tell that from the default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_stuck_pods: bool,
}
