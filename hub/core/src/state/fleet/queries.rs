//! Questions that concern several parts of the state, and shortcuts for the most common ones about a single part.
//!
//! Ask the others of their part, as in `fleet.delivery().is_rejected(bundle, goal)`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use hub_desired::waves::GroupMembers;
use proto_model::delta::Strays;
use proto_model::{Digest, Fence};
use roaring::RoaringBitmap;

use super::Fleet;
use crate::state::backfill::BackfillRequest;
use crate::state::command::{BundleFacts, ClusterFacts, RestoreFinding, RolloutAction};
use crate::state::delivery::releases::commit_results;
use crate::state::rollout::Rollout;
use crate::state::{
    Bundle, Cluster, ClusterId, Deployed, HeldDeletion, MissingPart, PairId, RollbackTarget, RolloutRecord, Source,
    Suspension, Suspensions,
};

impl Fleet {
    /// The bundles for which a decision may be due. `reviewed` are the bundles as of the last call.
    pub(crate) fn bundles_to_review(&self, reviewed: &imbl::OrdMap<String, std::sync::Arc<Bundle>>) -> Vec<String> {
        self.delivery_view().bundles_to_review(reviewed)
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

    #[must_use]
    pub fn goal(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.delivery.goal(bundle, number)
    }

    #[must_use]
    pub fn assigned(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.delivery.assigned(bundle, number)
    }

    #[must_use]
    pub fn pair_of(&self, number: Option<PairId>) -> Option<Pair> {
        self.delivery.pair_of(number)
    }

    /// The scope and suspension that cover a bundle in a cluster: its own or the whole cluster's, whichever lasts
    /// longer.
    #[must_use]
    pub fn suspension(&self, cluster: &str, bundle: &str) -> Option<(&str, &Suspension)> {
        self.holds.suspension(cluster, bundle)
    }

    /// The commits that a dependent's `updates` have, and whose other part the dependency lacks there or fails on.
    pub(crate) fn missing_parts(
        &self,
        dependent: &Bundle,
        dependency: &Bundle,
        updates: &RoaringBitmap,
    ) -> Vec<MissingPart> {
        self.delivery_view().missing_parts(dependent, dependency, updates)
    }

    pub(crate) fn is_one_change(&self, bundles: [&Bundle; 2], cluster: u32) -> bool {
        self.delivery_view().is_one_change(bundles, cluster)
    }

    /// Whether that commit is also the last that changed the first bundle.
    pub(crate) fn answers_for(&self, bundles: [&Bundle; 2], cluster: u32) -> bool {
        self.delivery_view().answers_for(bundles, cluster)
    }

    /// A commit, and a cluster that keeps it in `bundle`, although its part in `stopped` is rolled back.
    #[must_use]
    pub fn split_commit(&self, bundle: &Bundle, stopped: &Bundle) -> Option<(String, u32)> {
        self.delivery_view().split_commit(bundle, stopped)
    }

    /// Orders two commits of a bundle's source. One that the source no longer remembers counts as the oldest.
    pub fn commit_order(&self, bundle: &str, left: &str, right: &str) -> Ordering {
        self.sources.commit_order(bundle, left, right)
    }

    /// Whether another bundle is promoted from this one.
    pub fn has_later_stage(&self, name: &str, bundle: &Bundle) -> bool {
        bundle.goals.stage().is_some() && self.bundles().values().any(|other| other.goals.promoted_from() == Some(name))
    }

    /// Whether the head has returned to a goal from before the one in force.
    #[must_use]
    pub fn is_goal_reverted(&self, bundle: &Bundle) -> bool {
        self.delivery_view().is_goal_reverted(bundle)
    }

    /// The new clusters of a restored stage that can get what their peers run, although it has promoted nothing yet.
    pub(crate) fn newcomers_before_promotion(&self, bundle: &Bundle) -> RoaringBitmap {
        self.delivery_view().newcomers_before_promotion(bundle)
    }

    /// The content for clusters whose wave the running rollout has not reached.
    pub(crate) fn targets_outside_wave(
        &self,
        bundle: &Bundle,
        groups: &GroupMembers,
        clusters: &RoaringBitmap,
    ) -> BTreeMap<ClusterId, Pair> {
        self.delivery_view().targets_outside_wave(bundle, groups, clusters)
    }

    /// A request stays as long as a commit has no content for one of its newcomers.
    #[must_use]
    pub fn backfill_requests(&self, source: &str) -> Vec<BackfillRequest> {
        self.delivery_view().backfill_requests(source)
    }

    /// Builds the history record of a rollout. Pass 0 as the end time if it is still in progress.
    #[must_use]
    pub fn rollout_record(&self, bundle: &Bundle, rollout: &Rollout, ended_unix_millis: u64) -> RolloutRecord {
        self.delivery_view().rollout_record(bundle, rollout, ended_unix_millis)
    }

    /// The bundle's earlier rollouts and its current one, oldest first.
    #[must_use]
    pub fn rollout_records(&self, bundle: &Bundle) -> Vec<RolloutRecord> {
        self.delivery_view().rollout_records(bundle)
    }

    /// The clusters that had passed an earlier head of the bundle's source when a later one changed the bundle.
    #[must_use]
    pub fn passed(&self, name: &str, bundle: &Bundle, head: &str) -> RoaringBitmap {
        commit_results::passed(&self.sources, name, bundle, head)
    }

    /// The clusters whose assignment lacks a change that a commit includes.
    #[must_use]
    pub fn lacking(&self, bundle: &Bundle, commit: &str) -> RoaringBitmap {
        commit_results::lacking(&self.sources, bundle, commit)
    }

    /// Resolves a prefix of a commit, release digest or revision id to the `to` of a rollback. An empty text selects the
    /// last completed revision before what the clusters run, or the target of the current rollback.
    ///
    /// # Errors
    /// Nothing matches, several revisions do, or the target cannot be restored. The text is meant for the operator.
    pub fn find_rollback_target(&self, bundle: &Bundle, text: &str) -> Result<Digest, String> {
        self.delivery_view().find_rollback_target(bundle, text)
    }

    /// The target of a rollback to a revision, or to a release without one. `None` if it is not retained.
    #[must_use]
    pub fn rollback_target(&self, bundle: &Bundle, to: &Digest) -> Option<RollbackTarget> {
        self.delivery_view().rollback_target(bundle, to)
    }

    /// The digest that ties an operator's action to the state that was reviewed: the rollout's goal or, for a rollback,
    /// the pairs that clusters would get. The check that those pairs have all their variables ran earlier, possibly on
    /// a replica that is behind.
    #[must_use]
    pub fn action_digest(&self, bundle: &Bundle, action: &RolloutAction) -> Digest {
        self.delivery_view().action_digest(bundle, action)
    }

    /// The last content that a cluster reported as Applied.
    #[must_use]
    pub fn applied_content<'a>(&self, bundle: &'a Bundle, cluster: u32) -> Option<Deployed<'a>> {
        self.delivery.applied_content(bundle, bundle.assignments.applied().current(), cluster)
    }

    /// Those of `missing` that the hub can do without. A cluster's assignment is not among them, because only a resync says
    /// which objects it has.
    #[must_use]
    pub fn dispensable_bodies(&self, missing: &[Digest]) -> BTreeSet<Digest> {
        self.delivery_view().dispensable_bodies(missing)
    }

    /// Whether a cluster reported that its assignment is applied and works. Reports from before a recovery do not count.
    #[must_use]
    pub fn is_healthy(&self, bundle: &Bundle, cluster: &Cluster) -> bool {
        self.delivery_view().is_healthy(bundle, cluster)
    }

    /// Converts a spoke's message for the log. Returns `None` if it is outdated, already recorded, or has to wait.
    #[must_use]
    pub fn finding_of(&self, cluster: &str, strays: &Strays) -> Option<RestoreFinding> {
        self.delivery_view().finding_of(cluster, strays)
    }

    /// The variants that garbage collection must keep: those of assignments, goals, recent releases, staged parts and
    /// the render cache.
    #[must_use]
    pub fn variants(&self) -> BTreeSet<Digest> {
        self.delivery_view().variants()
    }

    /// The clusters that the end of the CA's overlap cuts off, or has cut off, sorted by name.
    #[must_use]
    pub fn clusters_on_old_ca(&self) -> Vec<&str> {
        self.access.clusters_on_old_ca(&self.membership)
    }

    /// The part of a bundle's receipt that is the same in all clusters.
    pub(crate) fn bundle_facts(&self, bundle: &Bundle) -> BundleFacts {
        self.delivery_view().bundle_facts(bundle)
    }

    pub(crate) fn cluster_facts(&self, bundle: &Bundle, cluster: ClusterId) -> ClusterFacts {
        self.delivery_view().cluster_facts(bundle, cluster)
    }

    /// The clusters whose receipt may have changed although their assignment has not. `then` is the bundle in `before`.
    #[must_use]
    pub fn changed_receipts(&self, now: &Bundle, before: &Self, then: &Bundle) -> RoaringBitmap {
        self.delivery_view().changed_receipts(now, &before.delivery_view(), then)
    }

    /// Whether a spoke has reported the objects of a lost pair. Other lost pairs are only named, as by a withdrawal.
    #[must_use]
    pub fn runs_lost_content(&self) -> bool {
        self.lost().values().any(Option::is_some)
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

    /// The bodies that garbage collection must keep, excluding the objects listed in variants.
    #[must_use]
    pub fn referenced(&self) -> BTreeSet<Digest> {
        let mut out = self.delivery_view().variants();
        for head in self.sources().values().filter_map(|source| source.head.as_ref()) {
            out.extend([head.catalog, head.defects]);
        }
        let unreported = self.lost().iter().filter(|(_, objects)| objects.is_none());
        let unreported = unreported.filter_map(|(pair, _)| self.pairs().number(pair)).collect();
        out.extend(self.pairs().tables_without(&unreported));
        out.extend(self.lost().values().flatten());
        out.extend(self.delivery.revision_variables());
        let staged = self.staged().into_iter().flat_map(|staged| &staged.parts);
        out.extend(staged.flat_map(|part| &part.pairs).map(|pair| pair.variables));
        out
    }
}

/// The deletions of a bundle that await approval, by cluster.
#[must_use]
pub fn held(fleet: &Fleet, bundle: &Bundle) -> Vec<(u32, HeldDeletion)> {
    bundle.held_deletions(&fleet.delivery)
}
