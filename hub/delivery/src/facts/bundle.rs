//! One bundle: its declaration, its goals, and its entries in the clusters.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::desired::OverrideDigest;
use hub_desired::goal::Pair;
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::{DependsOn, RolloutPolicySpec};
use hub_releases::facts::{AppId, Cluster, Clusters, Column, Commit, ContentId, Union};
use hub_releases::policy::Stage;
use imbl::OrdMap;
use proto_model::{Digest, Identity};
use serde::{Deserialize, Serialize};

use super::entries::{Entries, Status};
use super::pairs::Pairs;

/// Names a bundle. It survives a rename, and is never used again.
pub type BundleId = u64;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bundle {
    pub spec: Arc<Spec>,
    /// Each cluster's goal at Git's head.
    pub wanted: Pairs,
    /// Its part of each content of its application, by place.
    pub goals: OrdMap<ContentId, Pairs>,
    /// By name. After a rename, a cluster has the old name until its next update.
    pub entries: OrdMap<String, Entries>,
    /// The clusters that the rules have moved, and whose entry has yet to follow.
    pub unassigned: Column<()>,
    /// The clusters in which a person has approved the deletions on the way to a content.
    pub approved: Column<Consent>,
    /// By place: how far the images of a content are pulled.
    pub pulls: Column<(ContentId, Pull)>,
    /// By place: what the spoke has last said about the images of a content.
    pub pull_progress: OrdMap<Cluster, (ContentId, proto_model::prepull::Progress)>,
    /// By the hour, and the number of objects that a cluster has lost in it.
    pub deleted: Column<(u64, u64)>,
    /// By the hour in which a cluster has lost all objects.
    pub emptied: Column<u64>,
    /// The objects that have come from another application, with their former bundle. No rollback deletes them.
    pub taken_over: OrdMap<Identity, BundleId>,
    /// The variant that Git had given a cluster before it entered its stage or application. No release records that.
    pub brought: OrdMap<Cluster, Digest>,
}

/// The subject of an approval of deletions. It does not cover a move that has come to delete other objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Consent {
    pub content: ContentId,
    /// The digest of the objects that the person saw. `None` after a migration, which has no such list.
    pub objects: Option<Digest>,
}

impl Consent {
    pub(crate) fn new(content: ContentId, objects: &[Identity]) -> Self {
        // Serializing plain data to memory cannot fail.
        Self { content, objects: Some(Digest::of(&serde_json::to_vec(objects).unwrap_or_default())) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Pull {
    Ready,
    /// It was due for a whole deadline without being ready.
    Late,
}

/// A bundle's declaration at one commit, apart from its content. Names are full.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Spec {
    pub name: String,
    /// False once it has left Git. It then keeps its other settings, so that its removal has waves.
    pub is_declared: bool,
    /// Counts the edits of its inputs. Two releases with the same count would give a new cluster the same.
    pub edition: u64,
    /// Identifies the inputs that come from other sources, if they are known.
    pub foreign_inputs: Option<Digest>,
    /// The last commit that may have marked an object to be kept, and that the hub has not rendered.
    pub unrendered_keep: Commit,
    /// The same for all stages of a component, so that one stage proves a field for the next.
    pub line: u64,
    /// `None` until its source is published, for one that a restored hub knows only from a spoke.
    pub home: Option<Home>,
    pub application: Option<String>,
    pub promoted_from: Option<BundleId>,
    pub policy_name: String,
    pub policy: Arc<RolloutPolicySpec>,
    pub guard: Guard,
    pub depends_on: Vec<DependsOn>,
    pub overrides: Vec<OverrideDigest>,
    pub keeps_stuck_pods: bool,
    /// Its folder in the source.
    pub path: String,
    /// The name and version of its Helm chart; empty if it has none.
    pub chart: String,
    /// The chart of each variant for which an override has chosen another one.
    pub other_charts: BTreeMap<Digest, String>,
    /// Whether each cluster's late values are checked.
    pub has_late_checks: bool,
    /// The hub, and not Git, has changed its content, so the first wave of its stage needs an approval.
    pub is_rerendered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Home {
    pub app: AppId,
    pub stage: Stage,
}

impl Spec {
    #[must_use]
    pub fn source(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// The name and version of a variant's chart; `None` if the bundle has no chart.
    #[must_use]
    pub fn chart_of(&self, variant: &Digest) -> Option<&String> {
        self.other_charts.get(variant).or(Some(&self.chart)).filter(|chart| !chart.is_empty())
    }

    /// A bundle without a home is in no application, so no rule asks for its stage.
    #[must_use]
    pub fn stage(&self) -> Stage {
        self.home.map_or(0, |home| home.stage)
    }
}

impl Bundle {
    /// The name under which the cluster is told to run it, and the entries of that name.
    #[must_use]
    pub fn running(&self, cluster: Cluster) -> Option<(&String, &Entries)> {
        self.entries.iter().find(|(_, entries)| entries.released.get(cluster).is_some())
    }

    /// The cluster's assignment, as its release has it.
    #[must_use]
    pub fn released(&self, cluster: Cluster) -> Option<Pair> {
        self.entries.values().find_map(|entries| entries.released.get(cluster))
    }

    /// The clusters that are told to run it.
    #[must_use]
    pub fn assigned(&self) -> Clusters {
        self.entries.values().map(|entries| entries.released.clusters()).union()
    }

    /// The clusters whose entry has the status, under any name.
    #[must_use]
    pub fn with_status(&self, status: Status) -> Clusters {
        self.entries.values().map(|entries| entries.status.get(&status)).union()
    }

    #[must_use]
    pub fn goal(&self, content: ContentId, place: Cluster) -> Option<Pair> {
        self.goals.get(&content)?.get(place)
    }

    /// Changes its part of a content. An empty part is not stored.
    pub fn edit_goal(&mut self, content: ContentId, edit: impl FnOnce(&mut Pairs)) {
        let mut pairs = self.goals.get(&content).cloned().unwrap_or_default();
        edit(&mut pairs);
        if pairs.is_empty() {
            self.goals.remove(&content);
        } else {
            self.goals.insert(content, pairs);
        }
    }

    pub(crate) fn forget_entries(&mut self, cluster: Cluster) {
        let names = self.entries.iter().filter(|(_, entries)| entries.generations.contains_key(&cluster));
        for name in Vec::from_iter(names.map(|(name, _)| name.clone())) {
            self.forget_entry(&name, cluster);
        }
        self.brought.remove(&cluster);
        self.unassigned.clear(&[cluster].into());
        self.approved.clear(&[cluster].into());
    }

    pub(crate) fn forget_entry(&mut self, name: &str, cluster: Cluster) {
        let Some(entries) = self.entries.get_mut(name) else { return };
        entries.forget(cluster);
        if entries.generations.is_empty() {
            self.entries.remove(name);
        }
    }

    pub(crate) fn edit_spec(&mut self, edit: impl FnOnce(&mut Spec)) {
        let mut spec = Spec::clone(&self.spec);
        edit(&mut spec);
        if spec != *self.spec {
            self.spec = Arc::new(spec);
        }
    }
}
