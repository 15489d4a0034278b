//! The status that each spoke has reported for its assignment.

use std::borrow::Cow;

use hub_desired::goal::Bits;
use proto_model::verdict::Verdict;
use proto_model::{Health, Sync};
use roaring::RoaringBitmap;

use crate::state::command::Observed;
use crate::state::{ClusterId, Column, Verdicts};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Reports {
    /// The generation of each cluster's assignment, until a report at or above that generation arrives.
    pub(super) unconfirmed: Column<u64>,
    /// The same generation after such a report. It is kept because older reports can still arrive by a slower path.
    pub(super) confirmed: Column<u64>,
    /// Clusters by sync, in the order of `Sync::ALL`.
    pub(super) sync: Vec<Bits>,
    /// Clusters by health, in the order of `Health::ALL`.
    pub(super) health: Vec<Bits>,
    /// Clusters where an object was changed outside Drover.
    pub(crate) drifted: Bits,
    /// Clusters whose spoke reports the bundle as suspended.
    pub(super) suspended: Bits,
    /// Clusters where the bundle has been Healthy at least once.
    pub(super) installed: Bits,
    /// Clusters that report that an update keeps crashing.
    pub(super) crashing: Bits,
    /// Clusters that report that they have undone their assignment, because it cut them off.
    pub(super) reverted: Bits,
    pub(super) verdicts: Verdicts,
}

impl Reports {
    pub(super) fn new() -> Self {
        Self {
            sync: vec![Bits::default(); Sync::ALL.len()],
            health: vec![Bits::default(); Health::ALL.len()],
            ..Self::default()
        }
    }

    /// Call it when a cluster gets another assignment or permit. Reports from before that generation no longer count.
    pub(in crate::state::delivery) fn await_generation(&mut self, cluster: ClusterId, generation: u64) {
        self.unconfirmed.insert(cluster, generation);
        self.clear_status(cluster);
    }

    /// Call it when a cluster reports on its current assignment.
    pub(in crate::state::delivery) fn confirm(&mut self, cluster: ClusterId) {
        self.confirmed.extend(self.unconfirmed.remove(&cluster).map(|generation| (cluster, generation)));
    }

    pub(super) fn record(&mut self, cluster: ClusterId, Observed(sync, health, flags): Observed) {
        self.clear_status(cluster);
        if let Some(bits) = self.sync.get_mut(index_of(Sync::ALL, &sync)) {
            bits.0.insert(cluster);
        }
        if let Some(bits) = self.health.get_mut(index_of(Health::ALL, &health)) {
            bits.0.insert(cluster);
        }
        self.verdicts.record(cluster, flags);
        let sets =
            [&mut self.drifted, &mut self.suspended, &mut self.installed, &mut self.crashing, &mut self.reverted];
        for (flag, bits) in [1, 2, 4, 8, 16].into_iter().zip(sets) {
            if flags & flag != 0 {
                bits.0.insert(cluster);
            }
        }
    }

    /// Clears the status of a cluster that another one has replaced.
    pub(in crate::state::delivery) fn reset(&mut self, cluster: ClusterId) {
        self.clear_status(cluster);
        self.installed.0.remove(cluster);
    }

    pub(super) fn forget(&mut self, cluster: ClusterId) {
        self.reset(cluster);
        self.unconfirmed.remove(&cluster);
        self.confirmed.remove(&cluster);
    }

    pub(crate) fn unconfirmed(&self) -> &Column<u64> {
        &self.unconfirmed
    }

    pub(crate) fn suspended(&self) -> &Bits {
        &self.suspended
    }

    pub(crate) fn installed(&self) -> &Bits {
        &self.installed
    }

    pub(crate) fn crashing(&self) -> &Bits {
        &self.crashing
    }

    pub(crate) fn reverted(&self) -> &Bits {
        &self.reverted
    }

    pub(crate) fn verdicts(&self) -> &Verdicts {
        &self.verdicts
    }

    /// Pending if the cluster has not reported.
    pub(crate) fn sync(&self, cluster: ClusterId) -> Sync {
        let found = self.sync.iter().position(|bits| bits.0.contains(cluster));
        found.and_then(|at| Sync::ALL.get(at)).copied().unwrap_or(Sync::Pending)
    }

    pub(crate) fn with_sync(&self, sync: Sync) -> Cow<'_, RoaringBitmap> {
        self.sync.get(index_of(Sync::ALL, &sync)).map_or_else(Cow::default, |bits| Cow::Borrowed(&bits.0))
    }

    pub(crate) fn with_health(&self, health: Health) -> Cow<'_, RoaringBitmap> {
        self.health.get(index_of(Health::ALL, &health)).map_or_else(Cow::default, |bits| Cow::Borrowed(&bits.0))
    }

    /// Unknown if the cluster has not reported.
    pub(crate) fn health(&self, cluster: ClusterId) -> Health {
        let found = self.health.iter().position(|bits| bits.0.contains(cluster));
        found.and_then(|at| Health::ALL.get(at)).copied().unwrap_or(Health::Unknown)
    }

    /// Whether a report predates the cluster's current assignment. Such a report is ignored even if the content is the
    /// same.
    pub(crate) fn is_stale_report(&self, cluster: ClusterId, generation: u64) -> bool {
        self.generation(cluster).is_some_and(|at| generation < at)
    }

    /// The cluster's generation when it got its assignment. It orders the assignments of different bundles.
    pub(crate) fn generation(&self, cluster: ClusterId) -> Option<u64> {
        self.unconfirmed.get(&cluster).or_else(|| self.confirmed.get(&cluster)).copied()
    }

    /// Whether the cluster reported its current assignment as Applied and Healthy.
    pub(crate) fn is_settled(&self, cluster: ClusterId) -> bool {
        !self.unconfirmed.contains_key(&cluster)
            && self.sync(cluster) == Sync::Applied
            && self.health(cluster) == Health::Healthy
    }

    /// Whether the cluster has carried out the deletions and transfers of its assignment.
    pub(in crate::state::delivery) fn has_pruned(&self, cluster: ClusterId) -> bool {
        (self.is_settled(cluster) || self.is_passing_alone(cluster))
            && !self.verdicts.with_postponed_deletions.contains(cluster)
    }

    /// Clears the reported status, except for `installed`.
    pub(in crate::state::delivery) fn clear_status(&mut self, cluster: ClusterId) {
        for bits in self.sync.iter_mut().chain(&mut self.health) {
            bits.0.remove(cluster);
        }
        self.drifted.0.remove(cluster);
        self.suspended.0.remove(cluster);
        self.crashing.0.remove(cluster);
        self.reverted.0.remove(cluster);
        self.verdicts.record(cluster, 0);
    }

    pub(crate) fn observed_status(&self, cluster: ClusterId) -> Observed {
        let flag = |bits: &Bits, flag| if bits.contains(cluster) { flag } else { 0 };
        let flags =
            flag(&self.drifted, 1) | flag(&self.suspended, 2) | flag(&self.installed, 4) | flag(&self.crashing, 8);
        Observed(
            self.sync(cluster),
            self.health(cluster),
            flags | flag(&self.reverted, 16) | self.verdicts.flags(cluster),
        )
    }

    /// Clusters that reported that their current assignment cannot be applied.
    pub(crate) fn apply_failed(&self) -> RoaringBitmap {
        self.confirmed_with_sync(Sync::Failed)
    }

    pub(in crate::state::delivery) fn confirmed_with_sync(&self, sync: Sync) -> RoaringBitmap {
        let mut clusters = self.with_sync(sync).into_owned();
        if !clusters.is_empty() {
            clusters -= self.unconfirmed.keys().copied().collect::<RoaringBitmap>();
        }
        clusters
    }

    /// Like [`Self::is_passing`], by the bundle's own verdict.
    pub(crate) fn is_passing_alone(&self, cluster: ClusterId) -> bool {
        match self.verdicts.of(cluster) {
            Some(Verdict::Passing) => !self.unconfirmed.contains_key(&cluster) && self.sync(cluster) == Sync::Applied,
            Some(_) => false,
            None => self.is_settled(cluster),
        }
    }

    pub(crate) fn passing_alone(&self) -> RoaringBitmap {
        let Verdicts { passing, pending, failing, no_evidence, .. } = &self.verdicts;
        let by_health = &*self.with_health(Health::Healthy) - &pending.0 - &failing.0 - &no_evidence.0;
        self.confirmed_with_sync(Sync::Applied) & (by_health | &passing.0)
    }

    pub(crate) fn failing_alone(&self) -> RoaringBitmap {
        let Verdicts { passing, pending, failing, no_evidence, .. } = &self.verdicts;
        (&*self.with_health(Health::Degraded) - &passing.0 - &pending.0 - &no_evidence.0) | &failing.0
    }
}

fn index_of<T: PartialEq>(all: &[T], value: &T) -> usize {
    all.iter().position(|one| one == value).unwrap_or_default()
}
