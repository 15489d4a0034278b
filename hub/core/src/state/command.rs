//! Log entries and the commands in them, which change the replicated [`Fleet`](crate::state::Fleet).
//!
//! An entry is a format byte followed by CBOR with field names. Unknown fields and commands fail to decode, so a
//! replica that cannot read an entry stops instead of skipping part of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::OverrideDigest;
use hub_desired::goal::{Bits, Pair, SiteDependency, StageRole, UnrenderedGap};
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::{RoleBindingSpec, RolloutPolicySpec};
use proto_model::ansible::Backend;
use proto_model::stored::is_default;
use proto_model::{Digest, Health, Permit, Sync};
use serde::{Deserialize, Serialize};

use crate::state::rollout::Step;
use crate::state::{Decision, GateResult};

mod access;
mod ca;
mod freeze;
mod operator;
mod provision;
mod push;
mod receipt;
mod restore;

pub use access::{AccessAction, Subject, SubjectKind};
pub use ca::{CaAction, CaEvent, CaKeys, CaStage, MovedOperator, PreviousCa, SealedCa};
pub use freeze::{FreezeAction, FreezeCommand, FreezePhase};
pub use operator::{BulkSuspension, OperatorAction, OperatorRequest, RolloutAction};
pub use provision::{ProvisionToken, TokenOrigin};
pub use push::{Push, PushedCommit};
pub use receipt::{
    BundleFacts, ClusterFacts, Moment, PassedRelease, Receipt, Returned, ReturnedSuspension, Stop, Withdrawn,
};
pub use restore::RestoreFinding;

pub const FORMAT: u8 = 2;

/// Commands that take effect together or not at all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The `Fleet` revision that the commands were built from. The entry is refused at any other revision.
    pub parent: u64,
    /// The leader's wall clock. Only [`Command::SetClock`] takes `Fleet` back in time.
    pub at_unix_millis: u64,
    pub commands: Vec<Command>,
}

#[derive(Debug, thiserror::Error)]
pub enum EntryDecodeError {
    #[error("log entry has format {0}, but this version reads format {FORMAT}; upgrade this replica")]
    Format(u8),
    #[error("cannot decode log entry: {0}")]
    Decode(String),
}

impl Entry {
    pub fn decisions(&self) -> impl Iterator<Item = &Decision> {
        self.commands.iter().flat_map(|command| match command {
            Command::Decided(decisions) => decisions.as_slice(),
            _ => &[],
        })
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        // Serializing plain data to memory cannot fail, and a truncated entry would not decode.
        let _ = ciborium::into_writer(self, &mut out);
        out
    }

    /// On an error the replica must stop: the entry is damaged or from a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, EntryDecodeError> {
        match bytes.split_first() {
            Some((&FORMAT, rest)) => {
                ciborium::from_reader(rest).map_err(|error| EntryDecodeError::Decode(error.to_string()))
            }
            Some((&other, _)) => Err(EntryDecodeError::Format(other)),
            None => Err(EntryDecodeError::Decode("no data".into())),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Command {
    /// Adds or updates a source. A changed URL, ref or path discards its accepted head.
    Source {
        source: String,
        url: String,
        /// The branch, tag or commit to follow.
        reference: String,
        /// Folder within the repository; empty for its root.
        path: String,
        /// Whether commits must be signed. Stored so that a restart without keys cannot silently disable verification.
        #[serde(default)]
        verified: bool,
    },
    /// Drops a source that is no longer declared and has no bundles left.
    Forget {
        source: String,
    },
    /// Holds a commit that does not descend from the accepted head until it is approved. Passing the accepted head
    /// clears the hold.
    Rewind {
        source: String,
        commit: String,
    },
    /// Updates cluster declarations. Must precede goals, which refer to clusters by number.
    Declare {
        source: String,
        /// The labels of new or relabelled clusters.
        declared: BTreeMap<String, BTreeMap<String, String>>,
        /// Clusters whose declaration was removed.
        undeclared: BTreeSet<String>,
    },
    /// Adds render results to the cache.
    Rendered {
        /// (input digest, variant digest).
        renderings: Vec<(Digest, Digest)>,
    },
    /// Drops unused render results, by input digest.
    Collect {
        renderings: Vec<Digest>,
    },
    /// Stages bundle metadata that does not fit into the final `Publish`.
    Heads(HeadsPart),
    /// Stages all or part of one bundle's goal.
    Goal(GoalPart),
    /// Commits the staged parts.
    Publish(Publish),
    Token(Token),
    /// A cluster enrolls with a token, or repeats its enrollment with the same key.
    Enrol {
        cluster: String,
        token: String,
        /// SHA-256 of the cluster's public key.
        key: Digest,
    },
    /// Opens a session for a spoke's stream.
    Attach {
        cluster: String,
        /// The session number, higher than the previous one.
        session: u64,
        /// The session whose token the spoke presented, or 0. From now on an older token indicates a clone.
        presented: u64,
        /// The UID of the cluster's kube-system namespace.
        uid: String,
        /// The admitted incarnation.
        #[serde(default, skip_serializing_if = "is_default")]
        incarnation: u64,
        #[serde(default, skip_serializing_if = "is_default")]
        backend: Backend,
    },
    /// Stops serving a cluster identity until an operator replaces it.
    Quarantine {
        cluster: String,
        reason: Quarantine,
        /// The affected incarnation.
        #[serde(default, skip_serializing_if = "is_default")]
        incarnation: u64,
    },
    /// Adopts the assignments that a spoke reports after a hub recovery.
    Recount(ResyncedCluster),
    /// Records status from spoke reports.
    Observe(Observations),
    /// Changes assignments.
    Move(BundleMoves),
    Operator(OperatorRequest),
    /// Ends suspensions that have expired by the leader's clocks.
    Lapse(Vec<ExpiredSuspension>),
    /// Completes a cluster's removal, after its spoke confirmed that it has no bundles left.
    Left {
        cluster: String,
    },
    JoinReplica {
        token: String,
        replica: u64,
    },
    Restore(RestoreFinding),
    /// Advances fleet time by this many milliseconds, measured on the leader's monotonic clock.
    Pass(u64),
    /// Stores the apply rules version of a spoke that connected with a different one.
    SpokeRules {
        cluster: String,
        incarnation: u64,
        /// The spoke's session. The command is refused once a later session exists.
        session: u64,
        /// The newest apply rules that the spoke supports.
        apply_rules: u32,
    },
    /// Stores the age public keys of a spoke that connected with different ones.
    AgeRecipients {
        cluster: String,
        incarnation: u64,
        session: u64,
        recipients: proto_model::encrypted::AgeRecipients,
    },
    /// Records a changed verdict of a wave's metric gates.
    MetricGate(GateResult),
    /// Records the commits between the accepted head and a newly fetched `head`, oldest first.
    Skipped {
        source: String,
        head: String,
        commits: Vec<String>,
    },
    /// Queues notifications, or records their delivery.
    Notify(crate::state::notifications::Notify),
    /// Stores or removes a role binding of the root source.
    RoleBinding {
        name: String,
        spec: Option<RoleBindingSpec>,
    },
    /// Stores the root's policies in a source's `may.rollouts`; `None` lifts the limit.
    PermitPolicies {
        source: String,
        policies: Option<Vec<RolloutPolicySpec>>,
    },
    /// Records the progress of a CA rotation.
    Ca(CaEvent),
    /// Stores a join token that a management cluster requested.
    ProvisionToken(Box<ProvisionToken>),
    Freeze(FreezeCommand),
    /// Records how far clusters have pulled a rollout's images.
    Prepull {
        bundle: String,
        updates: Vec<super::PrepullUpdate>,
    },
    /// Replaces the definitions of a bundle's live fields.
    LiveFields {
        bundle: String,
        fields: proto_model::live_fields::FieldDefinitions,
    },
    /// Stores the facts and variables that a spoke has reported.
    Profile {
        cluster: String,
        incarnation: u64,
        session: u64,
        profile: proto_model::profile::Profile,
    },
    /// Records that a spoke has entered or left observe mode.
    Observing {
        cluster: String,
        incarnation: u64,
        session: u64,
        observing: bool,
    },
    /// Replaces pending goals with the content that they promised.
    Fill {
        bundle: String,
        /// With the number of each cluster.
        pairs: Vec<(u32, Pair)>,
    },
    /// Adds clusters to the goals of earlier commits.
    Backfill(super::backfill::Backfill),
    /// Sets the log's time back to these Unix milliseconds, after a clock was ahead.
    SetClock(u64),
    /// Records when spokes were last connected.
    Departed(Vec<Departure>),
    /// Records that a backup was sent in full.
    BackedUp,
    /// Asks whether these bundles start their next rollout, after entries that the leader made no decisions for.
    Review {
        bundles: Vec<String>,
    },
    /// The answers to the questions that the entry's other commands ask.
    Decided(Vec<Decision>),
    /// Says that the leader cannot confirm its clock, so the log's time may be wrong.
    DoubtClock {
        /// The log's time before this entry.
        since_unix_millis: u64,
    },
    /// Ends that doubt.
    ConfirmClock,
}

/// The end of a session. It is ignored once the spoke has opened another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Departure {
    pub cluster: u32,
    pub incarnation: u64,
    pub session: u64,
    pub last_seen: LastSeen,
}

/// All fields are empty if no replica has seen the spoke since the hub started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastSeen {
    pub at_unix_millis: u64,
    pub version: String,
    pub acked_generation: u64,
}

impl Command {
    /// Whether the leader generates this command itself, so that no caller waits for its result.
    #[must_use]
    pub fn is_leader_generated(&self) -> bool {
        match self {
            Self::Operator(request) => request.actor == super::stored_text::DEADLOCK_DETECTION,
            Self::Freeze(FreezeCommand::Enter { .. } | FreezeCommand::Unpark)
            | Self::Review { .. }
            | Self::DoubtClock { .. }
            | Self::ConfirmClock
            | Self::Decided(_) => true,
            _ => matches!(self, Self::Observe(_) | Self::Move(_) | Self::Lapse(_) | Self::Pass(_) | Self::SetClock(_)),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpiredSuspension {
    pub cluster: String,
    /// Full name of the bundle, or `*` for the whole cluster.
    pub scope: String,
    /// Distinguishes it from a newer suspension of the same scope, which stays in force.
    pub id: u64,
}

/// All or part of one bundle's goal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GoalPart {
    /// Identifies the publish. Staged parts of any other publish are discarded.
    pub publish: Digest,
    pub bundle: String,
    pub pairs: Vec<Pair>,
    /// (cluster number, index into `pairs`).
    pub clusters: Vec<(u32, u32)>,
}

/// The overflow of a [`Publish`]'s bundle lists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeadsPart {
    /// Identifies the publish. Staged parts of any other publish are discarded.
    pub publish: Digest,
    pub bundles: Vec<BundleHead>,
    pub gone: Vec<String>,
}

/// The final command of a publish.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Publish {
    pub publish: Digest,
    pub source: String,
    pub commit: String,
    /// Digest of the catalog body.
    pub catalog: Digest,
    /// Digest of the defects body.
    pub defects: Digest,
    /// Bundles whose goal changed, in addition to those in [`HeadsPart`]s.
    pub bundles: Vec<BundleHead>,
    /// Bundles that are no longer declared, in addition to those in [`HeadsPart`]s.
    pub gone: Vec<String>,
    /// The number of staged parts. If one is missing the publish is refused, because a partial goal would look like a
    /// removal.
    pub parts: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<UnrenderedGap>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub push: Push,
}

/// A bundle's metadata in a publish.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BundleHead {
    pub bundle: String,
    pub release: Digest,
    /// The bundle's folder in its source.
    pub path: String,
    /// Takes effect once the release is assigned to every cluster.
    pub guard: Guard,
    /// `None`: all clusters at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<RolloutPolicySpec>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub site_dependencies: Vec<SiteDependency>,
    /// The full names of its dependencies in the same cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<String>,
    /// Whether it has an explicit `replaceStuckPods: false`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_stuck_pods: bool,
    /// Empty unless the policy has `cover`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<OverrideDigest>,
    /// Marks a head of which only `depends_on`, `overrides` and `keeps_stuck_pods` count. It starts no rollout, so that an upgrade can
    /// fill them in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_settings_only: bool,
    /// The ImagePolicies whose commits alone changed the goal; empty if anything else did.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub image_policies: BTreeSet<String>,
    /// Whether nobody has edited the bundle, so that the goal can only be another rendering of the last one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_rerendering: bool,
    /// The relabelled clusters for which the goal was computed with the new labels.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub relabelled: Bits,
    /// The name and version of its Helm chart.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub chart: String,
    /// The chart of each variant for which an override has chosen another one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub other_charts: BTreeMap<Digest, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageRole>,
    /// Marks a stage whose content at this commit is unknown. Only `bundle` counts then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_held: bool,
    /// The full names of the bundles that it takes over from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// Whether each cluster's late values are checked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_late_checks: bool,
    /// If set, the parts amend [`Bundle::published_goal`](super::Bundle::published_goal), which loses these clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amends_without: Option<Bits>,
    /// If set too, they amend the goal of a recovered hub instead, which must have this digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered_goal: Option<Digest>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    pub id: String,
    /// SHA-256 of the secret.
    pub secret: Digest,
    /// Globs for the cluster names that may join.
    pub names: Vec<String>,
    /// Labels given to clusters that join with this token.
    pub labels: BTreeMap<String, String>,
    pub uses: u32,
    pub expires_unix_millis: u64,
}

/// The reason why a cluster identity is no longer served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quarantine {
    /// Two spokes use the same identity.
    DuplicateIdentity,
    /// The identity was used from a different Kubernetes cluster.
    OtherCluster,
    /// The spoke presented a fence that this hub never issued.
    ForeignFence,
}

/// The differences between a spoke's assignments and the recovered hub's record of them. May span several commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResyncedCluster {
    pub cluster: String,
    /// The session in which the spoke reported them.
    pub session: u64,
    /// The spoke's generation. New assignments get a higher one, so that earlier reports stay stale.
    pub generation: u64,
    /// Bundles whose assignment differs from the hub's record.
    pub held: Vec<ResyncedBundle>,
    /// Bundles in the hub's record that the spoke does not have.
    pub gone: Vec<String>,
    pub is_last: bool,
    /// `None` for a spoke that keeps no receipts. A receipt is in the same command as its bundle's assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<Returned>,
}

/// A spoke's assignment of one bundle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResyncedBundle {
    pub bundle: String,
    /// `None`: the bundle is being removed.
    pub run: Option<Pair>,
    pub permit: Permit,
    /// Digest of a body that lists the objects, if the hub has lost the variant.
    pub objects: Option<Digest>,
}

/// Reports from many clusters, batched into one command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observations {
    pub bundles: Vec<String>,
    pub items: Vec<Observation>,
}

/// One cluster's report on one bundle. The leader has checked that it matches the current assignment, and the entry's
/// parent revision guarantees that it still does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observation {
    #[serde(rename = "c")]
    pub cluster: u32,
    /// Index into `Observations::bundles`.
    #[serde(rename = "b")]
    pub bundle: u32,
    #[serde(rename = "g")]
    pub generation: u64,
    /// `None` when the bundle is gone from the cluster.
    #[serde(rename = "s")]
    pub status: Option<Observed>,
}

/// The part of a report that is replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed(
    pub Sync,
    pub Health,
    /// Flags: 1 drifted, 2 suspended, 4 installed, 8 an update keeps crashing, 16 reverted.
    /// The higher ones are those of [`Verdicts`](super::Verdicts).
    pub u16,
);

/// The moves of one bundle. A move assigns a cluster its goal, or the bundle's removal if it has none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BundleMoves {
    pub bundle: String,
    /// The clusters that move.
    pub clusters: Bits,
    /// (cluster, permit, deletions that count against the guard). Clusters without an entry may delete nothing.
    pub permits: Vec<(u32, Permit, u64)>,
    /// Moves that the guard holds, grouped by the number of objects to delete. Replaces the previous list.
    pub held: Vec<(u64, Bits)>,
    /// Moving clusters that lose the bundle but keep or transfer some of its objects, and so do not count as emptied.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "stays")]
    pub keeps_objects: Bits,
    /// Moving clusters in which objects are transferred to another bundle.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "hands")]
    pub transfers: Bits,
    /// The bundles that become the sole owner of those objects, and in which clusters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "takers")]
    pub new_owners: BTreeMap<String, Bits>,
    /// Moving clusters in which objects are orphaned because of their prune policy.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "leaves")]
    pub orphans: Bits,
    /// Clusters that get the last proven release while they wait for their wave, because they are new or missed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "joins")]
    pub fallbacks: Vec<(Pair, Bits)>,
    /// Rollout steps, applied before the moves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
    /// Why each cluster fails in these steps, if known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "words")]
    pub causes: Vec<(u32, Arc<proto_model::failure::Failure>)>,
    /// Clusters of the first wave that get the queued goal while the rollout waits for windows.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub head_starts: Bits,
    /// Observing clusters that lose a withdrawn release before they can apply it.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub recalls: Bits,
    /// The bundle whose withdrawn release the goal repeats, with its objects in other bundles than before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn_in: Option<String>,
    /// Offline clusters that must not get their assignment, because Git has taken it back.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub parks: Bits,
}

impl Command {
    /// The bundles that it publishes.
    pub fn bundle_heads_mut(&mut self) -> &mut [BundleHead] {
        match self {
            Self::Publish(Publish { bundles, .. }) | Self::Heads(HeadsPart { bundles, .. }) => bundles,
            _ => &mut [],
        }
    }
}

impl BundleMoves {
    /// Whether it gives a cluster something else than the goal, or withdraws the goal.
    pub(crate) fn has_side_moves(&self) -> bool {
        !self.fallbacks.is_empty()
            || !self.head_starts.is_empty()
            || !self.recalls.is_empty()
            || !self.parks.is_empty()
            || self.withdrawn_in.is_some()
    }
}

impl BundleHead {
    /// The name and version of a variant's chart; `None` if the bundle has no chart.
    pub(crate) fn chart_of(&self, variant: &Digest) -> Option<&String> {
        self.other_charts.get(variant).or(Some(&self.chart)).filter(|chart| !chart.is_empty())
    }
}
