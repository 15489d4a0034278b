//! The purpose of each API request in flight, with the state needed to handle its response.

use std::collections::VecDeque;
use std::sync::Arc;

use proto_model::{Digest, GroupKind, Identity, ObjectPolicy};
use serde_json::Value as Json;

use super::object_state::SingleWrite;
use crate::limits;
use crate::object::diff::ApplyReason;
use crate::object::foreign_owner::ForeignOwner;
use crate::object::health::pods::PodScan;
use crate::object::health::signal::ChartRevision;
use crate::port::{Failure, Kind, Live, Outcome, Reason};
use crate::retry_state::RetryState;

#[derive(Debug)]
pub(super) enum Request {
    Discover {
        kind: Kind,
        previous: Option<RetryState>,
    },
    ListApiServices {
        bundle: String,
        kind: GroupKind,
    },
    CreateNamespace {
        bundle: String,
    },
    Diff(Comparison),
    Object {
        bundle: String,
        identity: Identity,
        action: Action,
    },
    Pods {
        bundle: String,
        identity: Identity,
        read: PodRead,
        step: PodStep,
    },
    Nodes,
    /// The endpoints of a Service, for the verdict on this release.
    Endpoints {
        bundle: String,
        identity: Identity,
        release: Digest,
    },
    /// A page of the Jobs in a CronJob's namespace.
    Jobs {
        bundle: String,
        identity: Identity,
        desired_digest: Digest,
        scan: super::cron_jobs::JobScan,
    },
    /// A page of the Pods that may need obsolete objects.
    Users {
        bundle: String,
        search: super::leftovers::UserSearch,
    },
}

/// The state of a workload when a read of its Pods began.
#[derive(Clone, Copy, Debug)]
pub(super) struct PodRead {
    pub(super) subject: Digest,
    /// It was a failed Job.
    pub(super) had_failed: bool,
}

#[derive(Debug)]
pub(super) enum PodStep {
    ListRevisions(GroupKind),
    ListPods(Box<PodScan>),
    /// Lists the Events that say why Pods have gone since the last scan.
    ListEvictions {
        scan: Box<PodScan>,
        pages: usize,
    },
    /// Deletes the stuck Pod with this name.
    Delete(String),
}

/// A request on behalf of one object of a bundle.
#[derive(Debug)]
pub(super) enum Action {
    Get,
    /// The GET before a deletion.
    GetForDelete,
    /// The GET before the owner marks are removed.
    GetForOrphan,
    /// The GET before a read-modify-apply.
    GetForUpdate(UpdateMode),
    GetStorageClass,
    GetChartJob(ChartRevision),
    /// Reads the replicas of the object whose Pods have served in place of this workload's.
    GetStandIn(Box<Live>),
    /// Starts the Pods that a Rollout or Canary has stopped.
    Resume,
    /// Lists the endpoints of the webhook Service with this index.
    ListEndpoints(usize),
    /// Lists one autoscaler kind; `remaining` are the kinds to try next.
    ListAutoscalers {
        remaining: VecDeque<Kind>,
        then: AfterAutoscalerCheck,
    },
    /// Lists what a Namespace or CRD contains before it is deleted.
    ListContents(Box<Live>),
    /// Checks whether another deployment tool still tracks the object.
    ListForeignOwner {
        owner: Box<ForeignOwner>,
        adoption: Adoption,
    },
    /// Dry-runs the manifest to compare it with the object to adopt.
    DryRunAdoption(Box<Live>),
    /// Dry-runs a creation to learn which live values are server defaults.
    DryRunDefaults {
        mode: UpdateMode,
        live: Box<Live>,
        manifest: Json,
    },
    DryRun {
        desired_digest: Digest,
        purpose: DryRunPurpose,
    },
    Apply(AppliedState),
    PatchManagedFields(UpdateMode),
    /// Moves `managedFields` off API versions that the CRD has dropped.
    MigrateManagedFields,
    AddOwnerMarks,
    RemoveOwnerMarks,
    /// Ends the pause of a Deployment.
    Unpause,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UpdateMode {
    Preflight,
    Apply(ApplyReason),
}

#[derive(Debug)]
pub(super) enum AfterAutoscalerCheck {
    Update(UpdateMode, Box<Live>),
    Adopt(Adoption),
}

#[derive(Debug)]
pub(super) struct Adoption {
    pub(super) live: Box<Live>,
    /// Labels and annotations of other deployment tools that are still to be checked.
    pub(super) foreign_owners: VecDeque<ForeignOwner>,
}

#[derive(Debug)]
pub(super) enum DryRunPurpose {
    Preflight,
    /// The preflight update was invalid. Checks whether the object could be recreated instead.
    PreflightRecreate,
    /// A real apply failed with this message. Checks whether the object could be recreated.
    Recreate(String),
}

/// The values to record in the inventory if an apply succeeds.
#[derive(Debug)]
pub(super) struct AppliedState {
    pub(super) digest: Digest,
    pub(super) version: String,
    pub(super) order: i32,
    pub(super) policy: ObjectPolicy,
    /// The status message, if the manifest has an intermediate version of its upgrade path.
    pub(super) upgrade_step: Option<String>,
    pub(super) single_write: Option<Box<SingleWrite>>,
}

/// One object of a live diff.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) diff_token: u64,
    pub(super) bundle: String,
    pub(super) identity: Identity,
    pub(super) step: ComparisonStep,
}

#[derive(Debug)]
pub(super) enum ComparisonStep {
    Get,
    DryRunCreate,
    /// Has the live object.
    DryRunUpdate(Option<Arc<Json>>),
}

impl Request {
    pub(super) fn bundle(&self) -> Option<&str> {
        match self {
            Self::Discover { .. } | Self::Nodes => None,
            Self::ListApiServices { bundle, .. }
            | Self::CreateNamespace { bundle }
            | Self::Diff(Comparison { bundle, .. })
            | Self::Pods { bundle, .. }
            | Self::Endpoints { bundle, .. }
            | Self::Jobs { bundle, .. }
            | Self::Users { bundle, .. }
            | Self::Object { bundle, .. } => Some(bundle),
        }
    }

    pub(super) fn is_diff(&self) -> bool {
        matches!(self, Self::Diff(_))
    }

    /// Whether the response is the expected one, so that it affects no other object of the bundle.
    pub(super) fn is_routine(&self, outcome: &Outcome) -> bool {
        let Self::Object { action, .. } = self else { return false };
        matches!(
            (action, outcome),
            (Action::Apply(_) | Action::DryRun { .. }, Outcome::Applied(_)) | (Action::Get, Outcome::Got(_))
        )
    }
}

/// Converts an outcome that the caller did not expect into a failure.
pub(super) fn into_failure(outcome: Outcome) -> Failure {
    if let Outcome::Failed(failure) = outcome {
        return failure;
    }
    let secs = limits::RETRY_MILLIS_MAX / 1000;
    let message = format!("the API server's response does not match the request; retrying within {secs} s");
    Failure::new(Reason::Server, message)
}
