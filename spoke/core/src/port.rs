//! The interface between the spoke's I/O-free core and the cluster that it manages.
//!
//! `spoke/kube` implements [`Cluster`] for a real API server, and `spoke/memory` for an in-memory one. Both pass the
//! same conformance suite. Implementations retry only watches and reading the ledger; all other retries are scheduled
//! by the core, because a request that waited in a backend would hold up other bundles.

pub mod event;
pub mod log;
pub mod playbook;
pub mod read_only;

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use proto_model::Identity;
use proto_model::variant::ServiceAccount;
use serde_json::Value as Json;

pub use crate::facts::Nodes;
pub use crate::object::contents::Contents;
pub use crate::object::live::{
    Admission, Depth, Failure, FieldPath, Kind, Live, OWNER_ANNOTATION, OWNER_LABEL, OwnerMark, Reason,
};
pub use crate::object::pod::{Pod, PodPage};
pub use crate::port::event::{EventSubject, KubeEvent};

/// The namespace of the spoke's own objects.
pub const SYSTEM_NAMESPACE: &str = "drover-system";

/// The ConfigMap in [`SYSTEM_NAMESPACE`] that shows the cluster's status.
pub const STATUS_NAME: &str = "drover-status";

/// A resourceVersion that no object has. An apply with it creates a missing object, and conflicts with an existing one.
pub const MUST_NOT_EXIST: &str = "1";

/// A boxed future, so that [`Cluster`] can be a trait object.
pub type ClusterFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// One request to the cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    /// Checks whether a kind exists, and returns its scope.
    Discover(Kind),
    /// Reads one object. [`Reason::NoSuchKind`] means that its kind is not served at any version, so the object does
    /// not exist.
    Get {
        identity: Identity,
        /// The preferred API version. If the server no longer serves it, any other is used.
        version: String,
    },
    /// Server-side apply, with force.
    Apply {
        /// The whole bound manifest, with owner marks.
        manifest: Json,
        manager: String,
        dry_run: bool,
    },
    /// Checks that an object could be created if its name were free.
    DryRunCreate { manifest: Json, manager: String },
    /// Deletes one object with background propagation. The preconditions guard against a change of owner since it was
    /// checked.
    Delete {
        identity: Identity,
        version: String,
        /// Precondition.
        uid: String,
        /// Precondition.
        resource_version: String,
        /// Whether its dependents are orphaned instead of deleted.
        orphan: bool,
    },
    /// Applies a JSON merge patch (RFC 7386), provided that the object has not changed since it was read.
    Patch {
        identity: Identity,
        version: String,
        /// Precondition.
        uid: String,
        /// Precondition.
        resource_version: String,
        /// The patch, without the preconditions.
        patch: Json,
    },
    /// Lists whole objects of a kind, [`crate::limits::LIST_PAGES_MAX`] pages at most.
    List {
        kind: Kind,
        /// Empty for all namespaces.
        namespace: String,
        /// Empty for any name.
        name: String,
        /// Labels that must match.
        labels: BTreeMap<String, String>,
    },
    /// Lists one page of at most [`crate::limits::POD_PAGE_OBJECTS`] Pods, ordered by name.
    ListPods {
        namespace: String,
        /// Labels that must match.
        labels: BTreeMap<String, String>,
        /// [`PodPage::next`] of the previous page.
        page: Option<String>,
    },
    /// Lists one page of at most [`crate::limits::POD_PAGE_OBJECTS`] whole objects, ordered by name.
    ListPage(PageQuery),
    /// Lists the Jobs whose deletion has begun since an earlier request, each first as it was at that moment. It may repeat
    /// Jobs. The result is an [`Outcome::Page`].
    DeletedJobs {
        namespace: String,
        /// The `next` of the earlier result. Without it, the result is empty.
        since: Option<String>,
    },
    /// Opens a TCP connection to each of these addresses of Pods, and closes it at once.
    Connect(Vec<SocketAddr>),
    /// Runs the inner request while impersonating a service account.
    As(ServiceAccount, Box<Self>),
    /// Creates a namespace if it is missing. An existing one is left unchanged.
    EnsureNamespace(String),
    /// Scans for foreign objects that deleting a Namespace or CRD would also delete. Lists the metadata of every
    /// deletable kind, or of the kind that the CRD defines, and stops at the first page with a foreign object.
    Contents {
        /// A Namespace or a CustomResourceDefinition.
        of: Identity,
        /// The uids of all inventoried objects. They and their dependents are not foreign.
        inventoried: Arc<BTreeSet<String>>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageQuery {
    pub kind: Kind,
    pub namespace: String,
    /// Labels that must match.
    pub labels: BTreeMap<String, String>,
    /// Fields that must match, such as `involvedObject.uid`.
    pub fields: BTreeMap<String, String>,
    /// The token from the previous page.
    pub page: Option<String>,
    pub needs_only_metadata: bool,
}

/// It has no `Debug`, because the patch may have a Secret's values.
pub struct DryRunPatch {
    /// The account to impersonate; `None` for the spoke's own.
    pub account: Option<ServiceAccount>,
    pub identity: Identity,
    pub version: String,
    pub patch: Json,
}

/// The result of an [`Op`].
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The kind exists.
    Discovered {
        namespaced: bool,
        /// Such as `deployments.apps`. A CRD has the name of its resource.
        resource: String,
    },
    /// `None` if the object does not exist.
    Got(Option<Live>),
    /// The object after the apply (or as it would be, for a dry-run).
    Applied(Live),
    /// The deletion was accepted, or the object was already gone.
    Deleted,
    /// The object after the patch.
    Patched(Live),
    Listed(Vec<Arc<Json>>),
    Pods(PodPage),
    Page {
        items: Vec<Json>,
        /// The token that requests the next page; `None` on the last.
        next: Option<String>,
    },
    NamespaceReady,
    Creatable,
    Contents(Contents),
    /// One for each address.
    Connected(Vec<Reply>),
    Failed(Failure),
}

/// The reply to a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Accepted,
    Refused,
    /// None came in time, or the spoke is outside the cluster's network.
    Missing,
}

/// A watch event.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "nearly all values are `Seen`, so a box would only add allocations")]
pub enum Observation {
    /// An object was added or changed.
    Seen(Live),
    /// An object was deleted or lost our label. Read it before acting on this.
    Gone {
        identity: Identity,
        /// Its last known uid.
        uid: String,
    },
    /// The initial list of a kind is complete. Any object not seen since the last `Restarted` of that kind does not
    /// exist.
    Listed(Kind),
    /// The watch of a kind restarted. Its objects follow, and then `Listed`.
    Restarted(Kind),
    /// The watch failed. The backend keeps retrying.
    Lost { kind: Kind, failure: Failure },
}

/// A write to the ledger. Puts run in order, each durable before the next, followed by the deletes. After a failure, a
/// prefix of these operations has taken effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Write {
    /// Keys and contents. Keys consist of lower-case letters, digits, `-`, `.` and `/`.
    pub puts: Vec<(String, Vec<u8>)>,
    /// Keys to delete; a missing record is not an error.
    pub deletes: Vec<String>,
}

/// Receives watch events. Must never block.
pub type Sink = Arc<dyn Fn(Observation) + Send + Sync>;

/// Keeps a spoke's ledger: in its cluster, or in the state folder of a host spoke.
pub trait LedgerStorage: Send + Sync + 'static {
    /// uid of the namespace `kube-system`, or the random id of a host spoke.
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>>;

    /// Reads all records of the ledger.
    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>>;

    /// Writes ledger records durably. If another client changed or deleted a record since this backend last read or
    /// wrote it, fails with [`Reason::Conflict`], and the ledger must be reloaded. If the records were deleted and not
    /// replaced, fails with [`Reason::Gone`], and all of them must be written again.
    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>>;

    /// The reason that ledger records are spilled to the volume instead of stored in the cluster; empty if none are.
    fn ledger_spill_reason(&self) -> String {
        String::new()
    }
}

/// A cluster, real or in memory. Watches carry only objects with [`OWNER_LABEL`].
pub trait Cluster: LedgerStorage {
    /// Executes one request.
    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome>;

    /// Sets the kinds to watch. Existing watches of those kinds continue, and all others stop. Every call passes the
    /// same `sink`.
    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink);

    /// Acquires or renews the Lease in [`SYSTEM_NAMESPACE`] for `secs` seconds. Returns `Ok(false)` while another
    /// holder's lease is valid. With `secs` 0, releases the Lease if `holder` has it, so that the next spoke acquires
    /// it immediately.
    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>>;

    /// The listable kinds, used to find owned objects when the ledger is lost.
    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>>;

    /// The metadata of all objects of a kind that have [`OWNER_LABEL`].
    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>>;

    /// Watches one ConfigMap or Secret, and calls `changed` at the start and whenever it may have changed. Ends with the
    /// watch, or at once if there can be none.
    fn watch_object<'a>(&'a self, _: &'a Identity, _changed: &'a (dyn Fn() + Sync)) -> ClusterFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Like [`Op::ListPage`] in all namespaces, but the items may have only metadata. The limit is a hint.
    fn list_metadata(&self, kind: Kind, _limit: usize, page: Option<String>) -> ClusterFuture<'_, Outcome> {
        let (labels, fields) = Default::default();
        self.execute(Op::ListPage(PageQuery {
            kind,
            namespace: String::new(),
            labels,
            fields,
            page,
            needs_only_metadata: true,
        }))
    }

    /// The object as it would be after a JSON merge patch, with defaults and admission.
    fn dry_run_patch(&self, _request: DryRunPatch) -> ClusterFuture<'_, Result<Json, Failure>> {
        Box::pin(async { Err(Failure::new(Reason::Server, "this cluster cannot dry-run a patch".to_owned())) })
    }

    /// The API server's `gitVersion`.
    fn version(&self) -> ClusterFuture<'_, Result<String, Failure>>;

    fn nodes(&self) -> ClusterFuture<'_, Result<Nodes, Failure>>;

    /// Opens a container's log, without a time limit. Fails with [`Reason::Gone`] if the Pod does not exist.
    fn open_log(&self, _request: log::LogRequest) -> ClusterFuture<'_, Result<Box<dyn log::LogReader>, Failure>> {
        Box::pin(async { Err(Failure::new(Reason::Invalid, "this cluster keeps no logs".to_owned())) })
    }

    /// Records a Kubernetes Event, best effort.
    fn record_event(&self, event: KubeEvent) -> ClusterFuture<'_, Result<(), Failure>> {
        drop(event);
        Box::pin(async { Ok(()) })
    }

    /// Writes the ConfigMap [`STATUS_NAME`], best effort.
    fn publish_status(&self, data: BTreeMap<String, String>) -> ClusterFuture<'_, Result<(), Failure>> {
        drop(data);
        Box::pin(async { Ok(()) })
    }
}

/// The result of a search for objects with [`OWNER_LABEL`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marked {
    /// The matching objects, metadata only.
    pub found: Vec<Live>,
    /// Kinds that could not be listed. They may or may not have matching objects.
    pub unlisted: BTreeMap<Kind, Failure>,
}

/// Searches for objects with [`OWNER_LABEL`] in the kinds in `only`, or in all kinds if that is empty. Fails only if
/// discovery fails.
pub async fn marked(cluster: &dyn Cluster, only: BTreeSet<Kind>) -> Result<Marked, Failure> {
    let kinds = if only.is_empty() { cluster.kinds().await? } else { only };
    let mut marked = Marked::default();
    for kind in kinds {
        match cluster.owned(kind.clone()).await {
            Ok(objects) => marked.found.extend(objects),
            Err(failure) if failure.reason == Reason::NoSuchKind => {}
            Err(failure) => drop(marked.unlisted.insert(kind, failure)),
        }
    }
    Ok(marked)
}
