//! The status that a spoke reports for a bundle. A report always refers to one generation, variant and set of
//! variables.

use serde::{Deserialize, Serialize};

use crate::verdict::{ReleaseStatus, Verdict};
use crate::{Digest, Identity, ProblemParts};

/// Defines an enum whose variant names appear in the API. The caller imports `Serialize` and `Deserialize`.
#[macro_export]
macro_rules! status_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[$variant_doc])* $variant),+ }

        impl $name {
            /// Every variant, in declaration order. Stored bitmaps depend on this order.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The variant's name, which appears in the API and in metrics.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => stringify!($variant)),+ }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

status_enum! {
    /// The progress of applying a bundle's objects.
    Sync {
        /// Assigned, but not reported on yet.
        Pending,
        /// Objects are being applied.
        Applying,
        /// Every object matches the assignment.
        Applied,
        /// Blocked on a dependency, a kind that does not exist yet, or a webhook.
        Waiting,
        /// The cluster rejected an object, and retrying will not help.
        Failed,
        /// The bundle is being removed.
        Removing,
    }
}

status_enum! {
    /// The health of a bundle's objects.
    Health {
        /// Not ready yet.
        Progressing,
        Healthy,
        Degraded,
        Unknown,
    }
}

status_enum! {
    /// The class of an [`ObjectProblem`], for programs. A newer spoke may send values that this build does not know.
    ProblemReason {
        /// A container keeps exiting, or keeps being killed by its liveness probe.
        CrashLoop,
        /// A container exceeded its memory limit.
        OutOfMemory,
        /// A container exited, and is not known to do so repeatedly.
        ContainerExited,
        /// A container's image cannot be pulled.
        ImagePull,
        /// A container cannot be created, for example because a Secret is missing.
        ContainerConfig,
        /// No node can run a Pod.
        Unschedulable,
        /// A Pod is waiting for its images, volumes or init containers.
        PodStarting,
        /// A Pod is running but not ready.
        NotReady,
        /// A Pod was evicted or ended by its node.
        PodFailed,
        /// A StatefulSet's Pod is not ready on a revision that is no longer wanted, and Kubernetes will not replace it.
        StuckPod,
        /// A controller cannot create Pods, for example because of a quota or a missing service account.
        ReplicaFailure,
        /// A Deployment exceeded its progress deadline, and no Pod shows why.
        ProgressDeadline,
        /// A Job or hook failed.
        JobFailed,
        /// A workload is not Healthy, and the spoke is forbidden to read its Pods.
        PodsForbidden,
        /// The bundle waits for another, because of `dependsOn`.
        Dependency,
        /// Another bundle owns the object.
        OwnedByBundle,
        /// The object exists and may not be adopted.
        NotOwned,
        /// The object has the annotation `drover.dev/reconcile: disabled`.
        ReconcileDisabled,
        /// The bundle was suspended with `drover-spoke suspend`.
        SuspendedLocally,
        /// The bundle was suspended with `drover suspend`.
        SuspendedAtHub,
        /// The change is applied and Healthy, and waits for a new connection to the hub, because of `revertIfCutOff`.
        Unconfirmed,
        /// The spoke has given up the change, because it could not connect to the hub afterwards.
        CutOff,
        /// A Pod is on a node that is NotReady, or waits for one.
        NodeNotReady,
        /// A Deployment was paused in the cluster before it finished its update.
        Paused,
        /// A Service has lost its endpoints with the release.
        NoEndpoints,
        /// A DaemonSet has lost its nodes with the release.
        NoNodes,
    }
}

impl ProblemReason {
    /// The inverse of [`Self::as_str`]. `None` for an empty or unknown name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.as_str() == name)
    }
}

/// The status of one bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Report {
    /// Full name of the bundle.
    pub bundle: String,
    pub generation: u64,
    /// `None` once the bundle is removed.
    pub variant: Option<Digest>,
    /// Digest of the variables.
    pub variables: Digest,
    pub sync: Sync,
    pub health: Health,
    /// Whether an object has drifted and has not been corrected yet.
    pub drifted: bool,
    /// Whether reconciliation is suspended.
    pub suspended: bool,
    /// Whether the bundle was Healthy in this cluster at least once.
    pub installed: bool,
    /// Number of objects that the bundle owns in the cluster.
    pub objects: u64,
    /// Most severe first; at most `limits::PROBLEMS_PER_REPORT_MAX`.
    pub problems: Vec<ObjectProblem>,
    /// Number of further problems that were omitted.
    pub problems_more: u64,
    /// When this state began, by the spoke's clock.
    pub since_unix_millis: u64,
    /// Not serialized, for the same reason as [`ObjectProblem::reason`].
    #[serde(skip)]
    pub release: ReleaseStatus,
}

/// A problem with one object or with the whole bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectProblem {
    /// The object; `None` for the bundle as a whole.
    pub object: Option<Identity>,
    /// True if retrying will not help.
    pub is_final: bool,
    /// At most `limits::PROBLEM_BYTES_MAX` bytes. Never includes object content.
    pub message: String,
    /// `None` if no reason applies, or if the spoke predates it.
    ///
    /// Hubs and spokes of all versions must compute the same [`Report::digest`], so this and later fields are not serialized.
    #[serde(skip)]
    pub reason: Option<ProblemReason>,
    /// See [`Report::has_crashing_update`].
    #[serde(skip)]
    pub is_crashing_update: bool,
    /// For `Dependency` and `OwnedByBundle`: the other bundle's full name.
    #[serde(skip)]
    pub other_bundle: Option<String>,
    /// `None` if the message is all there is to say.
    #[serde(skip)]
    pub parts: Option<Box<ProblemParts>>,
}

impl ObjectProblem {
    /// A problem without a reason.
    #[must_use]
    pub fn new(object: Option<Identity>, is_final: bool, message: String) -> Self {
        Self { object, is_final, message, reason: None, is_crashing_update: false, other_bundle: None, parts: None }
    }

    #[must_use]
    pub fn with_reason(self, reason: impl Into<Option<ProblemReason>>) -> Self {
        Self { reason: reason.into(), ..self }
    }
}

impl Report {
    /// Whether the release is applied and works: by the verdict or, without one, by health.
    #[must_use]
    pub fn is_passing(&self) -> bool {
        let works = self.release.verdict.map_or(self.health == Health::Healthy, |verdict| verdict == Verdict::Passing);
        self.sync == Sync::Applied && works
    }

    /// Whether something that worked before this release is known to be broken, so that `crashGrace` applies: a workload
    /// or its successor keeps crashing, a Service has lost its endpoints, or a DaemonSet its nodes. False for a first
    /// installation and for a slow start.
    #[must_use]
    pub fn has_crashing_update(&self) -> bool {
        self.problems.iter().any(|problem| problem.is_crashing_update)
    }

    #[must_use]
    pub fn has_reason(&self, reason: ProblemReason) -> bool {
        self.problems.iter().any(|problem| problem.reason == Some(reason))
    }

    /// Used to avoid sending the same report twice.
    #[must_use]
    pub fn digest(&self) -> Digest {
        // Serializing plain maps to memory cannot fail.
        Digest::of(&serde_json::to_vec(self).unwrap_or_default())
    }

    /// Whether the report is about exactly this content.
    #[must_use]
    pub fn is_about(&self, variant: Digest, variables: Digest) -> bool {
        self.variant == Some(variant) && self.variables == variables
    }
}

/// Truncates a message to `limits::PROBLEM_BYTES_MAX` bytes, at a character boundary.
#[must_use]
pub fn truncate_message(text: &str) -> String {
    text[..text.floor_char_boundary(crate::limits::PROBLEM_BYTES_MAX)].to_owned()
}

/// Like [`truncate_message`], but cuts in the middle and marks the cut, because an error ends with its cause or remedy.
#[must_use]
pub fn abridge_message(text: &str) -> String {
    const MAX: usize = crate::limits::PROBLEM_BYTES_MAX;
    const CUT: &str = " … ";
    if text.len() <= MAX {
        return text.to_owned();
    }
    let (head, tail) =
        (text.floor_char_boundary(MAX - MAX / 3 - CUT.len()), text.ceil_char_boundary(text.len() - MAX / 3));
    format!("{}{CUT}{}", &text[..head], &text[tail..])
}
