//! The receipt that a spoke keeps for each of its bundles, and what it returns to a recovered hub.
//!
//! The hub seals a receipt, so a spoke can withhold it, but can neither read nor change it.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use proto_model::Digest;
use proto_model::stored::is_default;
use serde::{Deserialize, Serialize};

use crate::state::rollout::Attribution;

/// A position in the log. Those of a recovered hub come after all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Moment {
    pub epoch: u64,
    pub revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Receipt {
    pub issued: Moment,
    #[serde(default, skip_serializing_if = "is_default")]
    pub bundle: BundleFacts,
    pub cluster: ClusterFacts,
    /// As of `issued`. A release that changes nothing in the cluster is no reason for a new receipt.
    #[serde(default, skip_serializing_if = "is_default")]
    pub passed: Option<PassedRelease>,
}

/// The last release that has passed all waves of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PassedRelease {
    pub commit: String,
    pub release: Digest,
}

/// The part that is the same in all clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BundleFacts {
    #[serde(skip_serializing_if = "is_default")]
    pub stop: Option<Stop>,
    /// Whether any content is withdrawn. A retry ends all withdrawals of a bundle.
    #[serde(skip_serializing_if = "is_default")]
    pub has_withdrawals: bool,
    /// The last withdrawn release, until another has passed: one cluster that it was withdrawn from.
    /// That cluster may never report again.
    #[serde(skip_serializing_if = "is_default")]
    pub withdrawn_goal: Option<(String, Withdrawn)>,
}

/// Why the release in Git does not go on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Stop {
    /// An operator has paused this release or, without one, it has failed. `sample` is one cluster's goal, because a fix of
    /// the values has the same release.
    Paused { release: Digest, sample: Option<(String, Pair)>, by: Option<Attribution> },
    /// A rollback to this release is pinned, or has not ended.
    Rollback { release: Digest, commit: String, pinned_by: Option<Attribution> },
    /// A rollback has ended, and Git still asks for what it has undone.
    RolledBack,
    /// The bundle follows the rollback of another one.
    Following,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterFacts {
    #[serde(skip_serializing_if = "is_default")]
    pub assigned: Option<Pair>,
    /// The cluster's content of the last release that has passed all waves.
    #[serde(skip_serializing_if = "is_default")]
    pub passed: Option<Pair>,
    /// Whether the cluster was absent during that release, and runs an earlier one.
    #[serde(skip_serializing_if = "is_default")]
    pub has_missed: bool,
    /// What a rollback gives the cluster.
    #[serde(skip_serializing_if = "is_default")]
    pub target: Option<Pair>,
    #[serde(skip_serializing_if = "is_default")]
    pub withdrawn: Vec<Withdrawn>,
    #[serde(skip_serializing_if = "is_default")]
    pub failed: Vec<Pair>,
    /// The bundles that were not ready before the release arrived, each with whether it was broken.
    #[serde(skip_serializing_if = "is_default")]
    pub unready_before: Vec<(String, bool)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Withdrawn {
    pub pair: Pair,
    /// Whether its variant is withdrawn from all clusters.
    pub with_variant: bool,
}

impl Receipt {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        // Writing plain structs to memory cannot fail, and a receipt that cannot be decoded counts as missing.
        let _ = ciborium::into_writer(self, &mut bytes);
        bytes
    }

    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        ciborium::from_reader(bytes).ok()
    }

    /// The content that it names.
    pub fn pairs(&self) -> impl Iterator<Item = Pair> {
        let own = &self.cluster;
        let withdrawn = own.withdrawn.iter().chain(self.bundle.withdrawn_goal.as_ref().map(|(_, one)| one));
        own.passed.into_iter().chain(own.target).chain(own.failed.iter().copied()).chain(withdrawn.map(|one| one.pair))
    }
}

/// What a spoke has sent back to a recovered hub.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Returned {
    /// Whether the spoke has a receipt for every bundle that it runs. Otherwise the hub has to guess what it has forgotten.
    pub is_complete: bool,
    /// The receipts that are newer than the recovered state, by bundle.
    pub receipts: BTreeMap<String, Receipt>,
    /// The pairs in them whose bodies the hub does not have.
    pub missing: BTreeSet<Pair>,
    /// By scope.
    pub suspensions: BTreeMap<String, ReturnedSuspension>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReturnedSuspension {
    pub id: u64,
    pub remaining_millis: u64,
    pub by: Attribution,
}
