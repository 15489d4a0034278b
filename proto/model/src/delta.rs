//! The messages of the sync protocol, in which a hub sends assignment changes and a spoke acknowledges them and reports
//! status.
//!
//! These are the domain types; `proto/wire` converts them to protobuf messages and chunks.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::annotations::Prune;
use crate::ansible::Backend;
use crate::assign::{Entry, Fence};
use crate::live_fields::{FieldReport, FieldRequest};
use crate::query::{Capabilities, Query, QueryResult};
use crate::receipt::{Returned, SealedReceipts};
use crate::report::Report;
use crate::resume::{Interrupted, ReceivedVariants};
use crate::suspend::Suspensions;
use crate::{Digest, Identity, RuleVersions};

/// A spoke's first message on a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The fence stored in the spoke's ledger.
    pub fence: Fence,
    /// The hub's MAC over that fence, as received; empty before the first delta.
    pub fence_mac: Vec<u8>,
    /// Digest of the spoke's entries; see `assign::root`.
    pub root: Digest,
    /// Digest of the spoke's current reports; see [`reports_digest`].
    pub reports_digest: Digest,
    /// The token of the previous session; empty on the first connection.
    pub session_token: Vec<u8>,
    /// uid of the namespace `kube-system`. A host spoke sends a random id that it keeps in its state folder.
    pub cluster_uid: String,
    /// The rule versions that the spoke supports.
    pub rules: RuleVersions,
    /// The spoke's release version, for display.
    pub version: String,
    pub queries: Capabilities,
    /// Whether the spoke has stored suspensions from the hub. If so, the hub must send its list even when it is empty.
    pub suspended: bool,
    /// Its age public keys; empty from a spoke that cannot decrypt.
    pub age_recipients: crate::encrypted::AgeRecipients,
    /// Whether the spoke runs with `--observe`.
    pub is_observing: bool,
    /// The newest [`APPLY_RULES`](crate::variant::APPLY_RULES) that it supports; 0 from a spoke that predates this field.
    pub apply_rules: u32,
    pub backend: Backend,
    pub interrupted: Interrupted,
    /// The [`sum`](crate::receipt::sum) of its receipts; `None` from a spoke that keeps none.
    pub receipts: Option<u64>,
}

/// From the hub to a spoke.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToSpoke {
    /// The response to a Hello.
    Welcome {
        /// Token of this session, to present at the next Hello.
        session_token: Vec<u8>,
        /// The hub does not recognize the spoke's root and needs its list of entries.
        want_holding: bool,
        /// The hub does not recognize the spoke's reports digest and needs all reports.
        want_reports: bool,
        /// The hub lost state and needs a [`Recount`] of each bundle before the list of entries.
        want_recount: bool,
        /// Addresses of the hub's replicas; empty if unchanged.
        addresses: Vec<String>,
    },
    /// Requests [`ToHub::Resume`]. Sent only to a spoke whose Hello announced kept parts.
    ResumeRequest,
    /// A change of assignments. Variants and bodies follow, and the change takes effect once all have arrived.
    Delta(Delta),
    /// A variant, in full or as a difference from one that the spoke already has.
    Variant(VariantPart),
    /// The bytes of one object.
    Body(BodyPart),
    /// The renewed certificate chain in PEM, leaf first.
    Certificate(Vec<u8>),
    /// The hub is ending the session.
    Refused(Refusal),
    /// All of the hub's suspensions for this cluster. Replaces the previous list.
    Suspensions(Suspensions),
    /// Each replaces its bundle's previous receipt.
    Receipts {
        receipts: SealedReceipts,
        /// Whether they replace those of all other bundles too.
        is_complete: bool,
    },
    /// Requests [`ToHub::Returned`].
    ReceiptRequest,
    FieldRequest(FieldRequest),
    RolloutNotice(crate::verdict::RolloutNotice),
    /// The spoke replies with a [`ToHub::Answer`] that has the same id.
    Query {
        id: u64,
        query: Query,
    },
    /// A query that this version does not understand. The spoke replies with a refusal.
    UnknownQuery {
        id: u64,
    },
}

/// The header of an assignment change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    /// The fence after the change.
    pub fence: Fence,
    /// The hub's MAC over that fence.
    pub fence_mac: Vec<u8>,
    /// The root before the change. The spoke sends a Nack if its own root differs.
    pub base: Digest,
    /// The root after the change.
    pub root: Digest,
    /// Entries that are new or changed, by full bundle name.
    pub set: BTreeMap<String, Entry>,
    /// Bundles to drop from the ledger, because the spoke has reported their removal as complete.
    pub forget: Vec<String>,
}

/// A variant on the wire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VariantPart {
    pub digest: Digest,
    /// The variant against which `bytes` were compressed, if any.
    pub base: Option<Digest>,
    /// `Variant::encode`, zstd, with the base's bytes as prefix where there is a base.
    pub bytes: Arc<[u8]>,
}

/// An object's body on the wire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BodyPart {
    pub digest: Digest,
    /// The body against which `bytes` were compressed, if any.
    pub base: Option<Digest>,
    /// The canonical JSON, zstd, with the base's bytes as prefix where there is a base.
    pub bytes: Arc<[u8]>,
}

/// The reason a hub ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Revoked,
    DuplicateIdentity,
    /// The name is registered to a different Kubernetes cluster.
    OtherCluster,
    /// A newer stream from the same spoke replaced this one.
    Displaced,
    Removed,
    /// The hub is busy or shutting down; reconnect.
    Retry,
    /// The spoke belongs to another hub, or presented a fence that this hub never issued.
    ForeignFence,
}

impl Refusal {
    /// The cause and the next step, for operators.
    #[must_use]
    pub fn message(self) -> &'static str {
        match self {
            Self::Revoked => {
                "the certificate was revoked, or is newer than a restored hub's backup; join again with a new token"
            }
            Self::DuplicateIdentity => {
                "duplicate identity: two spokes use this cluster name, or the cluster was restored from a backup; run \
                 `drover cluster replace`, and join again with a new key: first delete the Secret drover-identity, or \
                 empty the spoke's directory"
            }
            Self::OtherCluster => {
                "cluster was reinstalled or cloned: this name is registered to another cluster; run `drover \
                 cluster replace`, and join again with a new key: first delete the Secret drover-identity, or empty \
                 the spoke's directory"
            }
            Self::Displaced => "a newer connection from this spoke replaced this one",
            Self::Removed => "the cluster was removed from the fleet",
            Self::Retry => "the hub is busy; retrying",
            Self::ForeignFence => {
                "the cluster is managed by another hub; keep using that hub (for `drover up`, pass its \
                     --dir), remove the cluster from it with `drover cluster remove`, or first delete the \
                     deployed objects and the Secrets in drover-system"
            }
        }
    }
}

/// From a spoke to the hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToHub {
    Hello(Hello),
    /// The entries in the spoke's ledger, by bundle.
    Holding(BTreeMap<String, HeldEntry>),
    Recount(Recount),
    Returned(Returned),
    Strays(Strays),
    /// Why the spoke cannot renew its Lease; empty once it can again. Sent only to a hub that asks for it.
    ClusterError(String),
    /// The parts that the spoke kept from an interrupted delta.
    Resume(ReceivedVariants),
    /// The variants and bodies that the spoke still needs to complete the current delta.
    Need {
        variants: Vec<Digest>,
        bodies: Vec<Digest>,
    },
    /// The ledger has durably stored this generation and root.
    Ack {
        generation: u64,
        root: Digest,
    },
    /// The spoke rejected the delta and keeps its previous assignments.
    Nack {
        generation: u64,
        message: String,
    },
    /// The status of one bundle. Supersedes earlier reports.
    Report(Report),
    /// Sent only for a bundle whose fields were requested on this stream.
    Fields(FieldReport),
    /// Sent only to a hub that asks for it. Supersedes earlier profiles.
    Profile(Box<crate::profile::Profile>),
    /// A certificate signing request, PEM, for a renewal.
    Renew(Vec<u8>),
    Answer {
        id: u64,
        result: QueryResult,
    },
}

/// A summary of one ledger entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldEntry {
    /// `Entry::digest`.
    pub digest: Digest,
    /// The bundle's current variant, if any. The hub uses it as the compression base.
    pub variant: Option<Digest>,
}

/// A spoke's full record of one bundle, sent to a hub that was restored from an older state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recount {
    /// Full name of the bundle.
    pub bundle: String,
    /// The entry, as received.
    pub entry: Entry,
    /// The objects that the bundle owns or is about to create, each with its prune policy.
    pub objects: BTreeMap<Identity, Prune>,
    /// Whether all objects are kept when the bundle is removed.
    pub orphans: bool,
}

/// Objects with a bundle's owner marks that no assignment accounts for, as after a restore of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Strays {
    /// Full name of the bundle, which need not be assigned.
    pub bundle: String,
    /// The generation of the spoke's assignments.
    pub generation: u64,
    /// Replaces the last list for this bundle.
    pub objects: BTreeMap<Identity, Prune>,
}

/// Digest of all of a spoke's current reports, ordered by bundle.
#[must_use]
pub fn reports_digest<'a>(reports: impl IntoIterator<Item = &'a Report>) -> Digest {
    let by_name: BTreeMap<&str, Digest> =
        reports.into_iter().map(|report| (report.bundle.as_str(), report.digest())).collect();
    Digest::of_parts(by_name.iter().flat_map(|(name, digest)| [name.as_bytes(), &digest.0[..]]))
}
