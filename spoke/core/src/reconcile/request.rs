//! The purpose of each API request in flight, with the state needed to handle its response.

use std::sync::Arc;

use proto_model::{Digest, GroupKind, Identity};
use serde_json::Value as Json;

use crate::limits;
use crate::object::health::pods::PodScan;
use crate::object::health::signal::ChartRevision;
use crate::port::{Failure, Kind, Outcome, Reason};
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
        operation: super::operations::Running,
    },
    /// The class of this Pending claim.
    StorageClass {
        bundle: String,
        identity: Identity,
    },
    /// The Job that installs this HelmChart.
    ChartJob {
        bundle: String,
        identity: Identity,
        revision: ChartRevision,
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
    /// A step in trying the ports of a Service.
    Ports {
        bundle: String,
        identity: Identity,
        release: Digest,
        step: super::port_checks::PortStep,
    },
    /// A step in the search for the workloads behind changed resources.
    Owned {
        bundle: String,
        scan: Box<super::owner_scan::OwnerScan>,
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
    /// Lists the Events of the Pending Pod with this uid.
    ListPodEvents {
        scan: Box<PodScan>,
        pod_uid: String,
        is_complete: bool,
    },
    /// Deletes the stuck Pod with this name.
    Delete(String),
}

/// The class of an operation's request, as far as it matters outside that operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// A read that precedes no write.
    Get,
    DryRun,
    Apply,
    /// A patch of the owner marks or `managedFields`, which may take the object from another bundle.
    TakeOwnership,
    Delete,
    /// A read of a kind's definition, with the spoke's own account, because that of a bundle can rarely read CRDs.
    Definition,
    Other,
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
            | Self::Ports { bundle, .. }
            | Self::Owned { bundle, .. }
            | Self::StorageClass { bundle, .. }
            | Self::ChartJob { bundle, .. }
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
            (Action::Apply | Action::DryRun, Outcome::Applied(_)) | (Action::Get, Outcome::Got(_))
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
