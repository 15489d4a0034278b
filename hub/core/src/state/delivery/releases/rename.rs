//! Gives a bundle the history of the one that it `replaces`, so that a rename keeps the way back. From level 10.

use std::sync::Arc;

use hub_desired::feature::Feature;
use roaring::RoaringBitmap;

use crate::state::command::BundleHead;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{ApprovalScope, Bundle, Column, Delivery};

impl Bundle {
    /// Whether this is a renamed stage before its first promotion. Its goal has only the clusters that have come since.
    pub fn has_only_inherited_content(&self) -> bool {
        let is_unpromoted = self.stage.as_ref().is_some_and(|stage| stage.from.is_some() && stage.promoted == 0);
        is_unpromoted && self.releases.is_empty() && !self.proven.is_empty()
    }
}

impl Delivery {
    /// A recovered hub can find a bundle in the clusters before it reads the commit that declares it.
    fn is_new_name(&self, name: &str) -> bool {
        self.bundles.get(name).is_none_or(|bundle| !bundle.declared && bundle.revisions.is_empty())
    }

    /// The former names of a bundle that clusters still run. They share revisions with it.
    pub fn renamed_from<'a>(&'a self, bundle: &'a Bundle) -> impl Iterator<Item = (&'a String, &'a Arc<Bundle>)> {
        let is_inherited = |old: &Bundle| {
            old.revisions
                .completed()
                .any(|revision| bundle.revisions.get(&revision.id).is_some_and(|own| own.release == revision.release))
        };
        self.bundles
            .iter()
            .filter(move |(_, old)| bundle.declared && !old.declared && !old.assigned.is_empty() && is_inherited(old))
    }

    /// The clusters for which Git asks a replaced bundle for withdrawn content. Call it before `inherit_history`.
    pub(super) fn withdrawn_before_rename(&self, head: &BundleHead) -> RoaringBitmap {
        let mut clusters = RoaringBitmap::new();
        let replaced = head.replaces.iter().filter_map(|name| self.bundles.get(name));
        for old in replaced.filter(|old| old.declared && self.is_new_name(&head.bundle)) {
            let latest = old.latest_goal();
            let rejected = old.rejected_in.iter().filter(|(cluster, pair)| latest.get(cluster) == Some(pair));
            clusters.extend(rejected.map(|(cluster, _)| *cluster));
            if let Some(rollout) = old.rollout.as_ref().filter(|rollout| matches!(rollout.state, State::Failed(_))) {
                clusters
                    .extend(rollout.failed.0.iter().filter(|cluster| latest.get(cluster) == old.assigned.get(cluster)));
            }
        }
        clusters
    }
}

impl DeliveryView<'_> {
    /// Whether a cluster that runs a bundle under a former name is healthy on the inherited proven revision, which may
    /// have been rolled back since.
    pub(super) fn is_proven_under_former_name(&self, bundle: &Bundle) -> bool {
        let runs_proven = |old: &Bundle| {
            bundle.proven.iter().any(|(cluster, pair)| {
                old.assigned.get(cluster) == Some(pair)
                    && !old.rejected_in.contains(&(*cluster, *pair))
                    && self.membership.by_number(*cluster).is_some_and(|(_, known)| self.is_healthy(old, known))
            })
        };
        self.delivery.renamed_from(bundle).any(|(_, old)| runs_proven(old))
    }
}

impl DeliveryHandler<'_> {
    /// Call it before the publish changes either bundle. A merge of several bundles has no single past to return to.
    pub(super) fn inherit_history(&mut self, head: &BundleHead, commit: &str) {
        let replaced = head.replaces.iter().filter_map(|name| self.delivery.bundles.get_key_value(name));
        let mut replaced = replaced.filter(|(_, old)| old.declared);
        let (Some((old_name, old)), None) = (replaced.next(), replaced.next()) else { return };
        if !self.delivery.is_new_name(&head.bundle) {
            return;
        }
        // Revisions lead back from the bundle's goal, which is empty at first.
        let mut emptied = Bundle { goal: Column::new(), release: proto_model::Digest::default(), ..Bundle::clone(old) };
        for cluster in old.assigned.changed_keys(&old.proven) {
            emptied.record_last_good(cluster);
        }
        self.archive_rollout(&mut emptied);
        self.record_revision(&mut emptied, Some(old), commit);
        let Bundle {
            revisions,
            history,
            proven,
            rejected,
            rejected_in,
            charts,
            has_late_checks,
            track_record,
            past_transfers,
            changes,
            ..
        } = emptied;
        let old_name = old_name.clone();
        let renamed = Bundle {
            revisions,
            history,
            proven,
            rejected,
            rejected_in,
            charts,
            has_late_checks,
            track_record,
            past_transfers,
            changes,
            withdrawal: old.withdrawal.as_ref().map(|withdrawal| withdrawal.moved_from(&old_name, commit)),
            ..self.delivery.bundle_or_new(&head.bundle)
        };
        self.delivery.bundles.insert(head.bundle.clone(), Arc::new(renamed));
        self.rename_in_past_transfers(&old_name, &head.bundle);
    }

    /// A finished rollout of the inherited revision, with which new clusters catch up under the policy's limits.
    pub(super) fn inherited_rollout(&self, bundle: &Bundle) -> Option<Arc<Rollout>> {
        let completed = bundle.revisions.completed().next()?;

        Some(Arc::new(Rollout {
            state: State::Done,
            revision: Some(completed.id),
            commit: completed.commit.clone(),
            approval_scope: Some(ApprovalScope { is_waived: true, ..ApprovalScope::default() }),
            ..self.new_rollout(bundle, 0, bundle.policy.as_deref()?.clone())
        }))
    }

    /// A rename changes every digest, so the hub cannot tell whether the same commit has a fix, and assumes that it has
    /// none. From level 11, the planner compares the objects instead. `candidate` is the goal of a later stage.
    pub(super) fn reject_renamed(&mut self, name: &str, clusters: &RoaringBitmap, candidate: Option<&Column<u32>>) {
        if self.header.supports(Feature::TrackRecords) {
            return;
        }
        let Some(bundle) = self.delivery.bundles.get_mut(name).filter(|_| !clusters.is_empty()).map(Arc::make_mut)
        else {
            return;
        };
        for cluster in clusters {
            if let Some(pair) = candidate.unwrap_or(&bundle.goal).get(&cluster).copied() {
                bundle.reject_in(cluster, pair);
            }
        }
    }
}
