//! The spokes' assignments under one name, and their reports.

use hub_desired::goal::Pair;
use hub_releases::facts::{Cluster, Column};
use imbl::OrdMap;
use proto_model::verdict::Verdict;
use proto_model::{Digest, Health, Permit, Sync};
use serde::{Deserialize, Serialize};

use super::pairs::Pairs;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// As the release has it. A cluster that has a generation and no pair is removing the bundle, unless it is a stray.
    pub released: Pairs,
    /// The variant that a cluster gets instead, because of moved objects, renamed dependencies or observe mode.
    pub fitted: OrdMap<Cluster, Digest>,
    /// The objects that a spoke has listed for a variant which a restored hub lacks, or for a stray bundle.
    pub listed: OrdMap<Cluster, Digest>,
    /// An observing cluster's earlier assignment. It gets that back when it stops observing.
    pub shelved: OrdMap<Cluster, Pair>,
    /// A cluster without one may delete nothing.
    pub permits: OrdMap<Cluster, Permit>,
    /// The generation that last changed each entry. Older reports do not count.
    pub generations: OrdMap<Cluster, u64>,
    pub status: Column<Status>,
}

/// One entry of a spoke, as it has reported that to a restored hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recounted {
    pub bundle: String,
    /// `None` if the bundle is being removed.
    pub run: Option<Pair>,
    pub permit: Permit,
    /// The digest of a body that lists the objects, if the hub lacks the variant.
    pub objects: Option<Digest>,
}

/// A property of an entry. Those after `Fresh` come from the last report on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Status {
    Removing,
    /// The cluster observes, so it only compares with the entry.
    Compared,
    /// The spoke has found the bundle's objects without having an entry. It is told nothing until a person removes them.
    Stray,
    /// Its content has not worked since it was assigned.
    Fresh,
    Sync(Sync),
    Health(Health),
    Verdict(Verdict),
    Installed,
    Drifted,
    Suspended,
    /// Something that worked before the update is known to be broken.
    Outage,
    /// A hook has no retries left.
    FailedHook,
    /// No other bundle can be the cause of its failure.
    OwnFault,
    /// The spoke waits for a dependency.
    Dependency,
    /// The change cut the site off, so its spoke undid it.
    CutOff,
    /// An object that the permit keeps still exists.
    KeptObjects,
    /// Pods still need an obsolete object.
    PostponedDeletions,
    /// A hook has run that no rollback would revert.
    UnrevertedHook,
    /// It has an image that no Pod runs.
    IdleImages,
    /// The report has a note on what its verdict does not cover.
    Noted,
}

impl Entries {
    /// None yet. They begin with the head's variable tables, so that the two share the memory of those.
    pub(crate) fn like(wanted: &Pairs) -> Self {
        Self { released: Pairs { tables: wanted.tables.clone(), ..Pairs::default() }, ..Self::default() }
    }

    /// The cluster's assignment.
    #[must_use]
    pub fn pair(&self, cluster: Cluster) -> Option<Pair> {
        let pair = self.released.get(cluster)?;
        Some(Pair { variant: *self.fitted.get(&cluster).unwrap_or(&pair.variant), ..pair })
    }

    #[must_use]
    pub fn permit(&self, cluster: Cluster) -> Permit {
        self.permits.get(&cluster).cloned().unwrap_or_default()
    }

    #[must_use]
    pub fn has(&self, cluster: Cluster, status: Status) -> bool {
        self.status.get(&status).contains(cluster)
    }

    /// Whether the cluster's spoke is told to run or remove the bundle.
    #[must_use]
    pub fn is_sent_to(&self, cluster: Cluster) -> bool {
        self.generations.contains_key(&cluster) && !self.has(cluster, Status::Stray)
    }

    /// Whether the spoke has carried out the deletions of its permit.
    pub(crate) fn has_pruned(&self, cluster: Cluster) -> bool {
        self.has(cluster, Status::Sync(Sync::Applied))
            && self.has(cluster, Status::Verdict(Verdict::Passing))
            && !self.has(cluster, Status::PostponedDeletions)
    }

    /// Call it for every change of an entry. It forgets the reports so far.
    pub(crate) fn issue(&mut self, cluster: Cluster, permit: Permit, generation: u64) {
        if permit == Permit::default() {
            self.permits.remove(&cluster);
        } else {
            self.permits.insert(cluster, permit);
        }
        self.generations.insert(cluster, generation);
        self.set_reported(cluster, &[]);
    }

    pub(crate) fn set_reported(&mut self, cluster: Cluster, reported: &[Status]) {
        self.status.take(cluster, |status| *status > Status::Fresh && !reported.contains(status));
        reported.iter().for_each(|status| self.status.put(status, cluster, true));
    }

    /// Tells the cluster to run this pair, or to remove the bundle.
    pub(crate) fn assign(&mut self, cluster: Cluster, pair: Option<Pair>) {
        self.released.put(cluster, pair);
        self.fitted.remove(&cluster);
        self.listed.remove(&cluster);
        self.shelved.remove(&cluster);
        self.status.put(&Status::Compared, cluster, false);
        self.status.put(&Status::Stray, cluster, false);
        self.status.put(&Status::Fresh, cluster, pair.is_some());
        self.status.put(&Status::Removing, cluster, pair.is_none());
    }

    pub(crate) fn forget(&mut self, cluster: Cluster) {
        self.assign(cluster, None);
        self.permits.remove(&cluster);
        self.generations.remove(&cluster);
        self.status.take(cluster, |_| true);
    }
}
