//! [`Fleet`], the replicated state: everything that must survive the loss of any process, and nothing else.
//!
//! **Stored:**
//! - accepted heads, to detect a rewind;
//! - digests of catalogs and variants, so that a new leader can continue without Git;
//! - goals and assignments, with the generations and sessions that form the fence;
//! - sync and health bitmaps, which rollouts depend on;
//! - join tokens, cluster keys, operator requests and guard holds;
//! - notifications that were reported or await delivery;
//! - credentials, revocations and role bindings;
//! - the CA, encrypted, once it has been rotated.
//!
//! **Not stored:** connections, report details and the reasons why a cluster waits. These are derived or kept in a
//! replica's memory.
//!
//! All collections are persistent data structures, so a snapshot is a cheap clone.

mod access;
mod age_recipients;
mod applied;
mod apply;
mod approvals;
mod backend;
pub mod backfill;
mod bundle;
mod ca;
mod cluster_removal;
mod column;
pub mod command;
mod freeze;
mod frozen;
mod git_reverts;
mod goal;
mod grouped;
mod history;
mod intern;
mod kept_objects;
mod level;
mod metric_gate;
mod moves;
pub mod notifications;
mod observers;
mod operator;
mod peers;
mod pending;
mod prepull;
mod profile;
mod promotion;
mod provision;
mod recovery;
mod relapses;
mod rename;
mod replica_tokens;
mod restores;
mod results;
mod reverts;
mod revisions;
mod rollback;
mod rollback_target;
pub mod rollout;
mod rollout_actions;
mod soaks;
mod sources;
pub mod stored_text;
mod supersede;
mod suspend;
mod template;
#[cfg(test)]
mod tests;
mod verdicts;
mod withheld;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::sync::Arc;

use hub_desired::goal::{Pair, UnrenderedGap};
use imbl::{OrdMap, OrdSet, Vector};
use proto_model::ansible::Backend;
use proto_model::stored::is_default;
use proto_model::variant::BASELINE_APPLY_RULES;
use proto_model::{Digest, Fence};
use serde::{Deserialize, Serialize};

pub use access::{Access, Credential};
pub use applied::{AppliedContent, Deployed};
pub use apply::{CommandOutput, Refused};
pub use approvals::ApprovalScope;
pub use bundle::Bundle;
pub use ca::CaRotation;
pub use cluster_removal::Leaving;
pub use column::Column;
pub use freeze::Freeze;
pub use frozen::Frozen;
pub use git_reverts::RevertedChange;
pub use grouped::Grouped;
pub use history::{FAILED_NAMED_MAX, FailedCluster, Release, RolloutRecord, WaveRecord};
pub use intern::Interner;
pub use level::{next_common_level, unsupported_level};
pub use metric_gate::{GateResult, GateVerdict};
pub use moves::{HeldDeletion, held, held_digest};
pub use prepull::{PrepullRecord, PrepullUpdate, Prepulls};
pub use profile::{ProfileUpdate, StoredProfile};
pub use promotion::{Candidate, CandidateContent, Eligibility, Outcome, Stage};
pub use recovery::Recovery;
pub use relapses::Relapses;
pub use replica_tokens::ReplicaToken;
pub use results::CommandResult;
pub use revisions::{Revision, Revisions};
pub use rollback_target::RollbackTarget;
pub use soaks::Soaks;
pub use stored_text::audit_message;
pub use supersede::QueuedGoal;
pub use suspend::{Suspension, Suspensions};
pub use verdicts::Verdicts;

use crate::state::command::{GoalPart, HeadsPart, Quarantine, Token, TokenOrigin};
pub use hub_desired::feature::LEVEL;

pub const FORMAT: u8 = 1;
const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;
/// The level at which every log starts. It must not follow [`LEVEL`]: a replica without a snapshot replays the log from
/// the first entry and must reach the same state as older replicas did.
const FIRST_LEVEL: u32 = 3;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fleet {
    /// The fleet level that all voters support.
    pub level: u32,
    /// 32 hexadecimal digits.
    pub hub_id: String,
    /// Increases only when the hub is restored or force-recovered.
    pub epoch: u64,
    /// The number of applied entries; the parent of the next one.
    pub revision: u64,
    /// The latest wall-clock time in the log.
    pub at_unix_millis: u64,
    /// Fleet time, which drives soaks and deadlines. It stops while there is no leader.
    #[serde(default)]
    pub clock_millis: u64,
    /// The fleet time until which an operator has overridden the "hub impaired" check, so that disconnected clusters
    /// count as offline.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "trusts_silence_until")]
    pub impairment_ignored_until: u64,
    pub sources: OrdMap<String, Source>,
    pub clusters: OrdMap<String, Cluster>,
    pub names: OrdMap<u32, String>,
    /// Cluster numbers are never reused.
    pub next_number: u32,
    /// Higher than the incarnation of any removed cluster, so that a reused name never matches an old fence.
    pub next_incarnation: u64,
    /// Bundles by full name.
    pub bundles: OrdMap<String, Arc<Bundle>>,
    pub pairs: Interner,
    /// The render cache: variant digests by input digest.
    pub renderings: OrdMap<Digest, Digest>,
    /// The parts of a publish in progress.
    pub staged: Option<Staged>,
    pub tokens: OrdMap<String, TokenState>,
    /// Results of operator requests, by request id.
    pub requests: OrdMap<String, Request>,
    /// Oldest first.
    pub audit: Vector<Audit>,
    /// Active suspensions, by cluster.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub suspensions: OrdMap<String, Suspensions>,
    /// Join tokens for hub replicas, by id.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub replica_tokens: OrdMap<String, ReplicaToken>,
    /// Set from a hub recovery until an operator resumes the hub. No assignment changes in between.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// Pairs whose bodies were lost. The value is the digest of their object list, if a spoke has reported it.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub lost: OrdMap<Pair, Option<Digest>>,
    #[serde(default, skip_serializing_if = "notifications::Notifications::is_unused")]
    pub notifications: notifications::Notifications,
    /// Replaced on each change, so comparing pointers detects one.
    #[serde(default, skip_serializing_if = "Access::is_empty")]
    pub access: Arc<Access>,
    /// `None` while the hub has the CA from `init`. From level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<Arc<CaRotation>>,
    /// An operator's freezes by name, and those from Git by name and version. From level 9.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub freezes: OrdMap<String, Arc<Freeze>>,
    /// The definitions of live fields, by bundle. Their values are never stored. From level 9.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub live_fields: OrdMap<String, proto_model::live_fields::FieldDefinitions>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    pub url: String,
    /// A branch, tag or commit.
    pub reference: String,
    /// Folder within the repository; empty for its root.
    pub path: String,
    /// Whether commits must be signed.
    #[serde(default)]
    pub verified: bool,
    /// The accepted head.
    pub head: Option<Head>,
    /// Recently accepted commits, oldest first.
    pub heads: Vector<String>,
    /// Recent commits that were never the head, oldest first, each with the fetched commit that includes it.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub skipped: Vector<(String, String)>,
    pub rewind: Option<Rewind>,
    /// The epoch of the last publish.
    #[serde(default)]
    pub published_in: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Head {
    pub commit: String,
    /// Digest of the catalog body.
    pub catalog: Digest,
    /// Digest of the defects body.
    pub defects: Digest,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<UnrenderedGap>,
    /// When it was accepted.
    pub at_unix_millis: u64,
}

/// A commit that does not descend from the accepted head, and therefore needs approval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rewind {
    pub commit: String,
    pub since_unix_millis: u64,
    pub approved: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Identifies the cluster in bitmaps.
    pub number: u32,
    /// Increases when the cluster behind the name is replaced.
    pub incarnation: u64,
    /// Increases with each change of the cluster's assignments.
    pub generation: u64,
    /// Labels from Git.
    pub declared: Option<BTreeMap<String, String>>,
    pub declared_by: Option<String>,
    /// Whether its declaration was removed from Git. Labels and assignments then stay unchanged.
    pub declaration_removed: bool,
    /// Shared, because every new generation copies the record.
    pub token_labels: Arc<BTreeMap<String, String>>,
    /// SHA-256 of its public key; `None` until it enrolls.
    pub key: Option<Digest>,
    /// The id of its join token.
    pub token: Option<String>,
    /// The UID of its kube-system namespace; `None` until it first connects.
    pub uid: Option<String>,
    /// The number of its latest session.
    pub session: u64,
    /// The newest session whose token the spoke has presented. An older token indicates a clone. This can lag behind
    /// `session`, because Welcome messages can be lost.
    pub presented: u64,
    pub revoked: bool,
    /// The revision of the last revocation, or 0. Join tokens created before it may be compromised too, so they cannot
    /// enroll this name even after a replacement.
    pub revoked_at: u64,
    pub quarantine: Option<Quarantine>,
    /// When the cluster was added or last replaced.
    pub since_unix_millis: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaving: Option<Leaving>,
    /// The age public keys that its spoke last reported. From level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_recipients: Option<Arc<proto_model::encrypted::AgeRecipients>>,
    /// Whether its spoke last connected with `--observe`. From level 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observing: bool,
    /// The epoch in which its spoke last resynchronized. This happens once after each hub recovery.
    #[serde(default)]
    #[serde(rename = "counted_in")]
    pub resynced_in: u64,
    /// The newest apply rules that its spoke supports; `None` until a spoke reports more than the baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply_rules: Option<u32>,
    /// From its spoke's last Hello; see [`Cluster::backend`]. From level 7.
    #[serde(default, skip_serializing_if = "is_default")]
    pub spoke_backend: Backend,
    /// From level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<Arc<StoredProfile>>,
    /// When its certificate expired, if the hub has refused to renew it since the last connection. From level 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_unix_millis: Option<u64>,
}

/// Identifies a spoke's session. Later sessions compare greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId {
    pub incarnation: u64,
    pub number: u64,
}

impl Cluster {
    #[must_use]
    pub fn session_id(&self) -> SessionId {
        SessionId { incarnation: self.incarnation, number: self.session }
    }

    /// The newest apply rules that variants assigned to this cluster may need.
    #[must_use]
    pub fn supported_rules(&self) -> u32 {
        // The highest number marks a withheld goal.
        self.apply_rules.unwrap_or(BASELINE_APPLY_RULES).min(u32::MAX - 1)
    }

    /// The labels that selectors match. Labels from Git override those from the join token.
    #[must_use]
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = (*self.token_labels).clone();
        labels.extend(self.declared.clone().unwrap_or_default());
        labels
    }

    /// Whether the cluster can receive bundles: it is declared or has token labels, and is not being removed.
    #[must_use]
    pub fn is_assignable(&self) -> bool {
        self.leaving.is_none() && (self.declared.is_some() || !self.token_labels.is_empty())
    }

    /// Whether Git no longer declares the cluster and no operator has removed it yet.
    #[must_use]
    pub fn is_undeclared(&self) -> bool {
        self.declaration_removed && self.leaving.is_none()
    }
}

/// The parts of a publish that has not been committed yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Staged {
    pub publish: Digest,
    pub parts: Vector<Arc<GoalPart>>,
    pub heads: Vector<Arc<HeadsPart>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenState {
    pub token: Token,
    /// The revision that created it.
    pub made_at: u64,
    /// Clusters that joined with it.
    pub used: OrdSet<String>,
    /// `None` for an operator's token. From level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TokenOrigin>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    pub at_unix_millis: u64,
    pub answer: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Audit {
    pub at_unix_millis: u64,
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "what")]
    pub action: String,
    /// The operator's reason; may be empty.
    #[serde(rename = "why")]
    pub reason: String,
}

#[derive(Debug, thiserror::Error)]
pub enum FleetDecodeError {
    #[error("snapshot has format {0}, but this version reads only up to format {FORMAT}; upgrade this replica")]
    Format(u8),
    #[error("the hub is at fleet level {0}, but this version supports only up to level {LEVEL}; upgrade this replica")]
    Level(u32),
    #[error("cannot decode snapshot: {0}")]
    Decode(String),
}

impl Fleet {
    #[must_use]
    pub fn new(hub_id: impl Into<String>) -> Self {
        Self {
            level: FIRST_LEVEL,
            hub_id: hub_id.into(),
            epoch: 1,
            revision: 0,
            at_unix_millis: 0,
            clock_millis: 0,
            impairment_ignored_until: 0,
            sources: OrdMap::new(),
            clusters: OrdMap::new(),
            names: OrdMap::new(),
            next_number: 0,
            next_incarnation: 1,
            bundles: OrdMap::new(),
            pairs: Interner::default(),
            renderings: OrdMap::new(),
            staged: None,
            tokens: OrdMap::new(),
            requests: OrdMap::new(),
            audit: Vector::new(),
            suspensions: OrdMap::new(),
            replica_tokens: OrdMap::new(),
            recovery: None,
            lost: OrdMap::new(),
            freezes: OrdMap::new(),
            live_fields: OrdMap::new(),
            notifications: notifications::Notifications::default(),
            access: Arc::default(),
            ca: None,
        }
    }

    /// Writes a snapshot: a format byte followed by CBOR with field names. It is several times as large as the state in
    /// memory.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, out);
        out.write_all(&[FORMAT])?;
        ciborium::into_writer(self, &mut out).map_err(|error| match error {
            ciborium::ser::Error::Io(error) => error,
            ciborium::ser::Error::Value(reason) => io::Error::other(reason),
        })?;
        out.flush()
    }

    /// Reads a snapshot. On an error the replica must stop: the snapshot is damaged or from a newer version.
    pub fn read(from: &mut dyn Read) -> Result<Self, FleetDecodeError> {
        let mut from = BufReader::with_capacity(SNAPSHOT_BUFFER_BYTES, from);
        match from.by_ref().bytes().next() {
            Some(Ok(FORMAT)) => {
                let fleet: Self =
                    ciborium::from_reader(from).map_err(|error| FleetDecodeError::Decode(error.to_string()))?;
                if fleet.level > LEVEL { Err(FleetDecodeError::Level(fleet.level)) } else { Ok(fleet) }
            }
            Some(Ok(other)) => Err(FleetDecodeError::Format(other)),
            Some(Err(error)) => Err(FleetDecodeError::Decode(error.to_string())),
            None => Err(FleetDecodeError::Decode("no data".into())),
        }
    }

    /// [`Self::write`] to memory.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        // Serializing plain data to memory cannot fail, and a truncated snapshot would not decode.
        let _ = self.write(&mut out);
        out
    }

    /// [`Self::read`] from memory.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, FleetDecodeError> {
        Self::read(&mut bytes)
    }

    #[must_use]
    pub fn by_number(&self, number: u32) -> Option<(&str, &Cluster)> {
        let name = self.names.get(&number)?;
        Some((name, self.clusters.get(name)?))
    }

    /// The fence of a cluster's current assignments.
    #[must_use]
    pub fn fence(&self, cluster: &Cluster) -> Fence {
        Fence {
            hub_id: self.hub_id.clone(),
            epoch: self.epoch,
            incarnation: cluster.incarnation,
            generation: cluster.generation,
        }
    }

    #[must_use]
    pub fn assigned(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.pairs.pair(*bundle.assigned.get(&number)?)
    }

    #[must_use]
    pub fn goal(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.pairs.pair(*bundle.goal.get(&number)?)
    }

    /// The variants that garbage collection must keep: those of assignments, goals, recent releases, staged parts and
    /// the render cache.
    #[must_use]
    pub fn variants(&self) -> BTreeSet<Digest> {
        // Lost variants may exist only in clusters.
        let pairs = self.pairs.iter().filter(|pair| !self.lost.contains_key(pair));
        // Not `collect`, which would first buffer a digest for every pair.
        let mut out = BTreeSet::new();
        out.extend(pairs.map(|pair| pair.variant));
        out.extend(self.renderings.values().copied());
        let releases = self.bundles.values().flat_map(|bundle| &bundle.releases);
        out.extend(releases.flat_map(|release| &release.variants).copied());
        out.extend(self.bundles.values().flat_map(|bundle| bundle.revisions.variants()));
        let staged = self.staged.iter().flat_map(|staged| &staged.parts);
        out.extend(staged.flat_map(|part| &part.pairs).map(|pair| pair.variant));
        out
    }

    /// The variable tables that only a rollback needs.
    pub fn revision_variables(&self) -> impl Iterator<Item = Digest> {
        self.bundles.values().flat_map(|bundle| bundle.revisions.variables())
    }

    /// The bodies that garbage collection must keep, excluding the objects listed in variants.
    #[must_use]
    pub fn referenced(&self) -> BTreeSet<Digest> {
        let mut out = self.variants();
        for head in self.sources.values().filter_map(|source| source.head.as_ref()) {
            out.extend([head.catalog, head.defects]);
        }
        let is_unreported = |pair: &Pair| self.lost.get(pair) == Some(&None);
        out.extend(self.pairs.iter().filter(|pair| !is_unreported(pair)).map(|pair| pair.variables));
        out.extend(self.lost.values().flatten());
        out.extend(self.revision_variables());
        let staged = self.staged.iter().flat_map(|staged| &staged.parts);
        out.extend(staged.flat_map(|part| &part.pairs).map(|pair| pair.variables));
        out
    }
}
