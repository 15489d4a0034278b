//! Gives a bundle the history of the one that it `replaces`, so that a rename keeps the way back.

use std::sync::Arc;

use crate::state::command::BundleHead;
use crate::state::delivery::assignments::track_record::record_last_good;
use crate::state::delivery::releases::revisions::record_revision;
use crate::state::delivery::rollouts::history::archive_rollout;
use crate::state::delivery::rollouts::linked_rollback::rename_in_past_transfers;
use crate::state::delivery::rollouts::supersede::new_rollout;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{ApprovalScope, Bundle, Column, Delivery, Past, Proofs, Since};

impl Bundle {
    /// Whether this is a renamed stage before its first promotion. Its goal has only the clusters that have come since.
    pub fn has_only_inherited_content(&self) -> bool {
        let is_unpromoted = self.goals.stage.as_ref().is_some_and(|stage| stage.from.is_some() && stage.promoted == 0);
        is_unpromoted && self.past.releases.is_empty() && !self.proofs.proven.is_empty()
    }
}

impl Delivery {
    /// The former names of a bundle that clusters still run. They share revisions with it.
    pub fn renamed_from<'a>(&'a self, bundle: &'a Bundle) -> impl Iterator<Item = (&'a String, &'a Arc<Bundle>)> {
        let is_inherited = |old: &Bundle| {
            old.past.revisions.completed().any(|revision| {
                bundle.past.revisions.get(&revision.id).is_some_and(|own| own.release == revision.release)
            })
        };
        self.bundles.iter().filter(move |(_, old)| {
            bundle.declaration.declared
                && !old.declaration.declared
                && !old.assignments.pairs.is_empty()
                && is_inherited(old)
        })
    }

    /// The bundle that `replaces` this one, while clusters still have this one.
    pub(in crate::state::delivery) fn renamed_to(&self, name: &str) -> Option<(&str, &Bundle)> {
        self.bundles.get(name).filter(|old| !old.declaration.declared)?;
        let (new, bundle) = self.bundles.iter().find(|(_, new)| self.renamed_from(new).any(|(old, _)| old == name))?;
        Some((new, bundle))
    }
}

/// A recovered hub can find a bundle in the clusters before it reads the commit that declares it.
pub(in crate::state::delivery) fn is_new_name(delivery: &Delivery, name: &str) -> bool {
    delivery.bundles.get(name).is_none_or(|bundle| !bundle.declaration.declared && bundle.past.revisions.is_empty())
}

impl DeliveryView<'_> {
    /// Whether a cluster that runs a bundle under a former name is healthy on the inherited proven revision, which may
    /// have been rolled back since.
    pub(super) fn is_proven_under_former_name(&self, bundle: &Bundle) -> bool {
        let runs_proven = |old: &Bundle| {
            bundle.proofs.proven.iter().any(|(cluster, pair)| {
                old.assignments.pairs.get(cluster) == Some(pair)
                    && !old.proofs.rejected_in.contains(&(*cluster, *pair))
                    && self.membership.by_number(*cluster).is_some_and(|(_, known)| self.is_healthy(old, known))
            })
        };
        self.delivery.renamed_from(bundle).any(|(_, old)| runs_proven(old))
    }
}

/// Call it before the publish changes either bundle. A merge of several bundles has no single past to return to.
pub(super) fn inherit_history(handler: &mut DeliveryHandler<'_>, head: &BundleHead, commit: &str) {
    let replaced = head.replaces.iter().filter_map(|name| handler.delivery.bundles.get_key_value(name));
    let mut replaced = replaced.filter(|(_, old)| old.declaration.declared);
    let (Some((old_name, old)), None) = (replaced.next(), replaced.next()) else { return };
    if !is_new_name(handler.delivery, &head.bundle) {
        return;
    }
    // Revisions lead back from the bundle's goal, which is empty at first.
    let mut emptied = old.with_goal(Column::new());
    emptied.past.release = proto_model::Digest::default();
    for cluster in old.assignments.pairs.changed_keys(&old.proofs.proven) {
        record_last_good(&mut emptied, cluster);
    }
    archive_rollout(handler, &mut emptied);
    record_revision(handler, &mut emptied, Some(old), commit);
    let old_name = old_name.clone();
    let mut renamed = with_past_of(handler.delivery.bundle_or_new(&head.bundle), emptied);
    renamed.proofs.withdrawal =
        old.proofs.withdrawal.as_ref().map(|withdrawal| withdrawal.moved_from(&old_name, commit));
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(renamed));
    rename_in_past_transfers(handler, &old_name, &head.bundle);
}

/// A finished rollout of the inherited revision, with which new clusters catch up under the policy's limits.
pub(super) fn inherited_rollout(handler: &DeliveryHandler<'_>, bundle: &Bundle) -> Option<Arc<Rollout>> {
    let completed = bundle.past.revisions.completed().next()?;

    Some(Arc::new(Rollout {
        state: State::Done,
        revision: Some(completed.id),
        commit: completed.commit.clone(),
        approval_scope: Since::new(ApprovalScope { is_waived: true, ..ApprovalScope::default() }),
        ..new_rollout(handler, bundle, 0, bundle.goals.policy.as_deref()?.clone())
    }))
}

/// Gives a bundle the revisions, rollouts and proofs of its former name.
pub(in crate::state::delivery) fn with_past_of(mut bundle: Bundle, former: Bundle) -> Bundle {
    let Past { revisions, rollouts, charts, transfers, changes, .. } = former.past;
    let Proofs { mut proven, mut rejected, mut rejected_in, mut track_record, .. } = former.proofs;
    if bundle.proofs.recalled.is_some() {
        // Spokes have returned receipts under the new name, which are newer.
        proven.extend(bundle.proofs.proven.iter().map(|(cluster, pair)| (*cluster, *pair)));
        rejected.append(&mut bundle.proofs.rejected);
        rejected_in.extend(bundle.proofs.rejected_in.iter().copied());
        for cluster in bundle.assignments.pairs.keys().copied() {
            bundle
                .proofs
                .track_record
                .failures_in(cluster)
                .iter()
                .for_each(|pair| track_record.add_failure(cluster, *pair));
        }
    }
    bundle.past = Past { revisions, rollouts, charts, transfers, changes, ..bundle.past };
    bundle.proofs = Proofs { proven, rejected, rejected_in, track_record, ..bundle.proofs };
    bundle.declaration.has_late_checks = former.declaration.has_late_checks;
    bundle
}
