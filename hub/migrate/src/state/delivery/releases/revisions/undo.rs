//! The difference that leads from one revision's goal back to the goal before it.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::{Bits, Pair};
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::{ClusterId, Grouped};

/// A cluster's content, and the commit that last changed it.
pub(crate) type Content<'a> = (Pair, &'a str);
/// A goal in full, by cluster.
pub(crate) type Goal<'a> = BTreeMap<u32, Content<'a>>;

/// Variants and variables are kept apart, because a commit seldom changes both, and variables often differ per cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::state::delivery) struct Undo {
    /// Clusters that the earlier goal lacks.
    pub(super) added: Bits,
    /// The earlier values where they differ. A cluster that only the earlier goal has is in both.
    variants: Grouped<Digest>,
    variables: Grouped<Digest>,
    /// Has every cluster that is in either of those.
    commits: Grouped<String>,
}

impl Undo {
    /// `changes` has the earlier content and the later pair of each cluster in which they may differ.
    pub(super) fn of<'a>(changes: impl IntoIterator<Item = (u32, Option<Content<'a>>, Option<Pair>)>) -> Self {
        let (mut added, mut changed) = (RoaringBitmap::new(), Vec::new());
        for (cluster, earlier, later) in changes {
            match earlier {
                // A pending pair is replaced in place, so no part of the earlier one can be taken from it.
                Some((pair, commit)) => changed.push((cluster, pair, commit, later.filter(|pair| !pair.is_pending()))),
                None if later.is_some() => drop(added.insert(cluster)),
                None => {}
            }
        }
        let differing = |field: fn(&Pair) -> &Digest| {
            let differs =
                changed.iter().filter(|(_, earlier, _, later)| later.as_ref().map(field) != Some(field(earlier)));
            Grouped::of(differs.map(|(cluster, earlier, ..)| (*cluster, field(earlier))))
        };
        Self {
            added: Bits(added),
            variants: differing(|pair| &pair.variant),
            variables: differing(|pair| &pair.variables),
            commits: Grouped::of(changed.iter().map(|(cluster, _, commit, _)| (*cluster, *commit))),
        }
    }

    /// Replaces the step of one cluster.
    pub(super) fn set(&mut self, cluster: ClusterId, earlier: Option<Content<'_>>, later: Option<Content<'_>>) {
        let own = RoaringBitmap::from([cluster]);
        self.added.0.remove(cluster);
        self.variants.remove(&own);
        self.variables.remove(&own);
        self.commits.remove(&own);
        if earlier != later {
            self.extend(Self::of([(cluster, earlier, later.map(|(pair, _)| pair))]));
        }
    }

    pub(super) fn only_adds(&self) -> bool {
        self.commits.is_empty()
    }

    pub(super) fn apply_to<'a>(&'a self, cluster: ClusterId, later: Option<Content<'a>>) -> Option<Content<'a>> {
        match self.commits.get(cluster) {
            _ if self.added.contains(cluster) => None,
            Some(commit) => Some((self.earlier_pair(cluster, later)?, commit)),
            None => later,
        }
    }

    pub(super) fn apply<'a>(&'a self, goal: &mut Goal<'a>) {
        for cluster in &self.added.0 {
            goal.remove(&cluster);
        }
        for (cluster, commit) in self.commits.iter() {
            let earlier = self.earlier_pair(cluster, goal.remove(&cluster));
            goal.extend(earlier.map(|pair| (cluster, (pair, &**commit))));
        }
    }

    /// `None` if a part is unknown, because the cluster was taken out of the goal when it left the fleet.
    fn earlier_pair(&self, cluster: ClusterId, later: Option<Content<'_>>) -> Option<Pair> {
        let later = later.map(|(pair, _)| pair);
        Some(Pair {
            variant: self.variants.get(cluster).copied().or(later.map(|pair| pair.variant))?,
            variables: self.variables.get(cluster).copied().or(later.map(|pair| pair.variables))?,
        })
    }

    /// Extends it by the step before, so that the revision between the two can be dropped.
    pub(super) fn extend(&mut self, earlier: Self) {
        self.added.0 -= earlier.variants.clusters() & earlier.variables.clusters();
        self.added.0 |= earlier.added.0;
        self.variants.merge(earlier.variants);
        self.variables.merge(earlier.variables);
        self.commits.merge(earlier.commits);
        self.variants.remove(&self.added.0);
        self.variables.remove(&self.added.0);
        self.commits.remove(&self.added.0);
    }

    pub(super) fn variants(&self) -> impl Iterator<Item = Digest> {
        self.variants.values().copied()
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = Digest> {
        self.variables.values().copied()
    }

    pub(super) fn needs_any(&self, bodies: &BTreeSet<Digest>) -> bool {
        self.variants().chain(self.variables()).any(|digest| bodies.contains(&digest))
    }
}
