//! Questions that concern several parts of the state, and shortcuts for the most common ones about a single part.

use std::collections::BTreeSet;

use hub_delivery::facts::Bundle;
use hub_delivery::{Circumstances, Delivery, Row};
use hub_desired::source::selector::Index;
use proto_model::{Digest, Fence};
use roaring::RoaringBitmap;

use super::Fleet;
use crate::state::holds::suspensions::can_suspend;
use crate::state::{Cluster, Source, Suspension, Suspensions};

impl Fleet {
    /// The bundle that has this full name, or had it before a rename.
    #[must_use]
    pub fn bundle(&self, name: &str) -> Option<&Bundle> {
        self.delivery().named(name).filter(|bundle| bundle.spec.is_declared || !bundle.entries.is_empty())
    }

    /// In the order of their current names.
    pub fn bundles(&self) -> impl Iterator<Item = (&str, &Bundle)> + Clone {
        self.delivery().by_name()
    }

    /// The labels of the clusters that get goals. It visits every cluster.
    #[must_use]
    pub fn labels(&self) -> Index {
        let mut index = Index::default();
        for cluster in self.clusters().values().filter(|one| one.is_assignable() && !one.declaration_removed) {
            index.insert(cluster.number, &cluster.labels());
        }
        index
    }

    /// What the log knows of the circumstances. All clusters that have resynchronized count as connected.
    pub(crate) fn stored_circumstances(&self) -> Circumstances {
        let freezes = self.freezes().values().filter(|freeze| freeze.is_active());
        Circumstances {
            guard_window: self.header.guard_window(),
            awaits_resume: self.recovery().is_some(),
            freezes: freezes.map(|freeze| (freeze.clusters.0.clone(), freeze.spec.except_bundles.clone())).collect(),
            permitted_policies: self.permitted_policies().clone().into_iter().collect(),
            ..self.roster.sets().clone()
        }
    }

    /// The rows that a log entry needs to give this state these facts; `None` if it needs none.
    pub(crate) fn rows_to(&self, next: &Delivery) -> Option<Vec<Row>> {
        self.delivery.rows_to(next)
    }

    #[must_use]
    pub fn can_suspend(&self, cluster: u32, bundle: &str) -> bool {
        self.bundle(bundle).is_some_and(|bundle| can_suspend(bundle, cluster))
    }

    /// Whether a release is on its way through the bundle's stage, and nothing waits for `resume`.
    #[must_use]
    pub fn is_running(&self, bundle: &str) -> bool {
        let Some(home) = self.bundle(bundle).and_then(|bundle| bundle.spec.home) else { return false };
        let app = &self.delivery().rules.applications[home.app];
        let newest = app.live().iter().rfind(|release| release.has_arrived(home.stage));
        !app.header.paused.contains(&home.stage)
            && app.deployments.unconfirmed.all().is_disjoint(app.deployments.stage.get(&home.stage))
            && newest.is_some_and(|release| release.is_open(home.stage) && !release.has_finished(home.stage))
    }

    /// The variants of entries, releases and the render cache. It includes [lost](Self::lost) ones.
    #[must_use]
    pub fn variants(&self) -> BTreeSet<Digest> {
        let mut all = self.delivery().variants();
        all.extend(self.renderings().values());
        all
    }

    /// The bodies that garbage collection must keep, excluding the objects listed in variants. It includes
    /// [lost](Self::lost) ones, which can be rendered again.
    #[must_use]
    pub fn referenced(&self) -> BTreeSet<Digest> {
        let mut all = self.delivery().referenced();
        all.extend(self.renderings().values());
        for head in self.sources().values().filter_map(|source| source.head.as_ref()) {
            all.extend([head.catalog, head.defects]);
        }
        all
    }

    /// The fence of a cluster's current assignments.
    #[must_use]
    pub fn fence(&self, cluster: &Cluster) -> Fence {
        self.header.fence(cluster)
    }

    #[must_use]
    pub fn was_recovered(&self) -> bool {
        self.header.was_recovered()
    }

    /// Whether a source has been published since the last recovery, if there was one.
    #[must_use]
    pub fn is_published(&self, source: &Source) -> bool {
        self.header.is_published(source)
    }

    /// Whether the hub knows a cluster's assignments: it has resynchronized since the last recovery, if there was one.
    #[must_use]
    pub fn is_resynced(&self, cluster: &Cluster) -> bool {
        self.header.is_resynced(cluster)
    }

    #[must_use]
    pub fn by_number(&self, number: u32) -> Option<(&str, &Cluster)> {
        self.membership.by_number(number)
    }

    /// The clusters with these numbers, in no particular order.
    #[must_use]
    pub fn with_numbers(&self, numbers: &RoaringBitmap) -> Vec<(&str, &Cluster)> {
        self.membership.with_numbers(numbers)
    }

    /// The scope and suspension that cover a bundle in a cluster: its own or the whole cluster's, whichever lasts
    /// longer.
    #[must_use]
    pub fn suspension(&self, cluster: &str, bundle: &str) -> Option<(&str, &Suspension)> {
        self.holds.suspension(cluster, bundle)
    }

    /// The clusters that the end of the CA's overlap cuts off, or has cut off, sorted by name.
    #[must_use]
    pub fn clusters_on_old_ca(&self) -> Vec<&str> {
        self.access.clusters_on_old_ca(&self.membership)
    }

    /// Enrolled clusters that have not resynchronized yet.
    pub fn unsynced(&self) -> impl Iterator<Item = &str> {
        let clusters = self.clusters().iter().filter(|(_, one)| one.key.is_some() && !self.header.is_resynced(one));
        clusters.map(|(name, _)| &**name)
    }

    /// The suspensions to send to a spoke. `None` until a recovered hub is resumed and the spoke has reported: the hub may
    /// have forgotten some, and the spoke must keep honouring them.
    #[must_use]
    pub fn suspensions_to_send(&self, cluster: &str) -> Option<Suspensions> {
        let has_reported = self.clusters().get(cluster).is_none_or(|known| self.is_resynced(known));
        (self.recovery().is_none() && has_reported).then(|| self.holds.suspensions_of(cluster))
    }
}
