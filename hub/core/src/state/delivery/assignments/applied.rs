//! Remembers the content that each cluster has applied, which can be older than its assignment.
//!
//! A spoke reports only on its newest assignment, so the hub must keep the rest:
//!
//! | event | applied | partial |
//! |---|---|---|
//! | A is reported as Applied | A | |
//! | B is assigned | A | |
//! | B is reported as Failed | A | B |
//! | C is assigned | A | B |
//! | C is reported as Applied | C | |

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use proto_model::Sync;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::BundleHead;
use crate::state::delivery::DeliveryHandler;
use crate::state::is_only_claimed;
use crate::state::{Assignments, Bundle, ClusterId, Column, Delivery, PairId};

/// Unfinished assignments that are kept per cluster. It decides what is stored.
pub(in crate::state::delivery) const ABANDONED_MAX: usize = 4;

/// In a settled fleet, this is one bitmap.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AppliedContent {
    /// Clusters that have reported their assignment as Applied, whatever they reported afterwards.
    current: Bits,
    /// Other clusters that have reported working on their assignment.
    started: Bits,
    /// The last pair that the clusters outside `current` applied.
    earlier: Column<PairId>,
    earlier_commits: BTreeMap<String, Bits>,
    /// The pairs and commits that they started since, and that were replaced before they were Applied. Oldest first.
    abandoned: Column<Vec<(PairId, String)>>,
    /// Clusters with more of those than are kept.
    truncated: Bits,
}

/// A pair, and the commit that gave it to a cluster; empty if that is unknown.
pub type Deployed<'a> = (Pair, &'a str);

impl AppliedContent {
    pub fn is_empty(&self) -> bool {
        self.current.is_empty() && self.started.is_empty() && self.earlier.is_empty() && self.abandoned.is_empty()
    }

    /// The pairs that must be kept although they may be assigned nowhere.
    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &PairId> {
        self.earlier.values().chain(self.abandoned.values().flatten().map(|(pair, _)| pair))
    }

    /// The clusters that have applied their current assignment.
    #[must_use]
    pub fn current(&self) -> &RoaringBitmap {
        &self.current.0
    }

    /// Those of `clusters` that have not begun to apply their assignment.
    #[must_use]
    pub fn not_started(&self, clusters: &RoaringBitmap) -> RoaringBitmap {
        clusters - &self.current.0 - &self.started.0
    }

    /// Whether the cluster has begun to apply anything before its assignment.
    pub(crate) fn has_earlier(&self, cluster: ClusterId) -> bool {
        self.earlier.contains_key(&cluster) || self.abandoned.contains_key(&cluster)
    }

    pub fn is_truncated(&self, cluster: ClusterId) -> bool {
        self.truncated.contains(cluster)
    }

    pub fn changed_clusters(&self, new: &Self) -> RoaringBitmap {
        let mut changed = (&self.current.0 ^ &new.current.0) | (&self.started.0 ^ &new.started.0);
        changed.extend(self.earlier.changed_keys(&new.earlier).chain(self.abandoned.changed_keys(&new.abandoned)));
        changed
    }
}

/// Call it after a report on the cluster's assignment was stored.
pub(in crate::state::delivery) fn record_applied(bundle: &mut Bundle, cluster: ClusterId) {
    if bundle.assignments.applied.current.contains(cluster) {
        return;
    }
    match bundle.reports.sync(cluster) {
        Sync::Applied => {
            bundle.assignments.forget_applied(cluster);
            Arc::make_mut(&mut bundle.assignments.applied).current.0.insert(cluster);
        }
        Sync::Applying | Sync::Waiting | Sync::Failed if !bundle.reports.suspended().contains(cluster) => {
            Arc::make_mut(&mut bundle.assignments.applied).started.0.insert(cluster);
        }
        _ => {}
    }
}

impl Delivery {
    /// The pairs that a cluster may hold before it reports on its assignment.
    pub(crate) fn received_pairs(&self, bundle: &Bundle, cluster: ClusterId) -> Vec<Pair> {
        let abandoned = bundle.assignments.applied.abandoned.get(&cluster).into_iter().flatten().map(|(pair, _)| pair);
        let all = abandoned
            .chain(bundle.assignments.applied.earlier.get(&cluster))
            .chain(bundle.assignments.pairs.get(&cluster));
        all.filter_map(|pair| self.pairs.pair(*pair)).filter(|_| !is_only_claimed(self, bundle, cluster)).collect()
    }

    /// The content that a cluster has begun to apply since its last applied content, oldest first.
    pub fn partial_content<'a>(&self, bundle: &'a Bundle, cluster: ClusterId) -> Vec<Deployed<'a>> {
        let abandoned = bundle.assignments.applied.abandoned.get(&cluster).into_iter().flatten();
        let abandoned = abandoned.filter_map(|(pair, commit)| Some((self.pairs.pair(*pair)?, commit.as_str())));
        let started =
            bundle.assignments.applied.started.contains(cluster).then(|| assigned_content(self, bundle, cluster));
        abandoned.chain(started.flatten()).collect()
    }
}

/// A site that has undone its assignment runs what it had before, and nothing of the newer content.
pub(in crate::state::delivery) fn record_site_revert(delivery: &Delivery, bundle: &mut Bundle, cluster: ClusterId) {
    let earlier = bundle.assignments.applied.earlier.get(&cluster).copied().or_else(|| bundle.way_back(cluster));
    let commit = delivery.pair_of(earlier).and_then(|pair| delivery.commit_with(bundle, None, cluster, pair));
    let commit = commit.unwrap_or_default().to_owned();
    bundle.assignments.forget_applied(cluster);
    if let Some(pair) = earlier {
        let applied = Arc::make_mut(&mut bundle.assignments.applied);
        applied.earlier.insert(cluster, pair);
        applied.earlier_commits.entry(commit).or_default().0.insert(cluster);
    }
}

fn assigned_content<'a>(delivery: &Delivery, bundle: &'a Bundle, cluster: ClusterId) -> Option<Deployed<'a>> {
    Some((delivery.assigned(bundle, cluster)?, delivery.assigned_commit(bundle, cluster).unwrap_or_default()))
}

impl Delivery {
    /// `applied` are the clusters that have applied their assignment.
    pub(in crate::state) fn applied_content<'a>(
        &self,
        bundle: &'a Bundle,
        applied: &RoaringBitmap,
        cluster: ClusterId,
    ) -> Option<Deployed<'a>> {
        if applied.contains(cluster) {
            return assigned_content(self, bundle, cluster);
        }
        let pair = self.pairs.pair(*bundle.assignments.applied.earlier.get(&cluster)?)?;
        let (commit, _) =
            bundle.assignments.applied.earlier_commits.iter().find(|(_, clusters)| clusters.contains(cluster))?;
        Some((pair, commit))
    }
}

/// Records the chart of the variants in a bundle's new goal.
pub(in crate::state::delivery) fn record_charts(handler: &mut DeliveryHandler<'_>, head: &BundleHead) {
    let Some(bundle) = handler.delivery.bundles.get_mut(&head.bundle).map(Arc::make_mut) else { return };
    for variant in handler.delivery.pairs.variants(bundle.goals.in_force.values().copied()) {
        if let Some(chart) = head.chart_of(&variant).filter(|chart| bundle.past.charts.get(&variant) != Some(chart)) {
            bundle.past.charts.insert(variant, chart.clone());
        }
    }
}

impl Assignments {
    /// Call it before a cluster's assignment and commit are replaced.
    pub(in crate::state::delivery) fn retain_applied(&mut self, cluster: ClusterId) {
        let is_reported = self.applied.current.contains(cluster) || self.applied.started.contains(cluster);
        let Some(&pair) = self.pairs.get(&cluster).filter(|_| is_reported) else { return };
        let commit = self.commits.get(cluster).cloned().unwrap_or_default();
        let applied = Arc::make_mut(&mut self.applied);
        if applied.current.0.remove(cluster) {
            applied.earlier.insert(cluster, pair);
            applied.earlier_commits.entry(commit).or_default().0.insert(cluster);
            return;
        }
        applied.started.0.remove(cluster);
        let abandoned = applied.abandoned.get_or_insert(cluster, Vec::new());
        abandoned.retain(|(known, _)| *known != pair);
        abandoned.push((pair, commit));
        if abandoned.len() > ABANDONED_MAX {
            abandoned.remove(0);
            applied.truncated.0.insert(cluster);
        }
    }

    pub(in crate::state::delivery) fn forget_applied(&mut self, cluster: ClusterId) {
        let AppliedContent { current, started, earlier, earlier_commits, abandoned, truncated } =
            Arc::make_mut(&mut self.applied);
        for clusters in [current, started, truncated].into_iter().chain(earlier_commits.values_mut()) {
            clusters.0.remove(cluster);
        }
        earlier_commits.retain(|_, clusters| !clusters.is_empty());
        earlier.remove(&cluster);
        abandoned.remove(&cluster);
    }
}
