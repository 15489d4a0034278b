//! The objects that one move removes from a bundle, split into deleted, orphaned and transferred.
//!
//! The planner and `drover plan` share these rules. If a bundle has the objects on the left, and the next commit only
//! `web-7k4m2h9t6b`:
//!
//! | Object | Result |
//! |---|---|
//! | ConfigMap `settings` | deleted, and counted by the [guard](BundleGuard) |
//! | ConfigMap `web-5h2k9d8fct` | deleted but not counted, because a successor replaces it |
//! | Namespace `shop`, in which the bundle still has objects | orphaned |
//! | Secret `keys`, with the prune policy `Keep` | orphaned |
//! | Service `web`, which another bundle now declares | transferred |

mod guard;
mod identities;
mod namespace_changes;
mod skipped;
mod successors;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::annotations::Prune;
use proto_model::protected_kinds::stands_for_machines_or_data;
use proto_model::{GroupKind, Identity, Permit, assign, crd};

pub use guard::{BundleGuard, Limit, UnapprovedMove, fleet_allowance};
pub use identities::{Crd, Identities};
pub use namespace_changes::namespace_changes;
pub use skipped::SkippedReleases;
pub use successors::series;

use crate::source::catalog::Guard;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removals {
    /// Objects to delete, sorted.
    pub objects: Vec<Identity>,
    /// Objects that are orphaned, because of their own or the bundle's prune policy, or because the bundle needs them.
    pub kept: Vec<Identity>,
    /// Objects that a rollback leaves in the bundle, instead of waiting for an approval to delete them.
    pub spared: Vec<Identity>,
    /// The objects to delete whose prune policy requires confirmation.
    pub to_confirm: BTreeSet<Identity>,
    /// The objects to delete whose last prune policy in Git is unknown.
    pub unverified: BTreeSet<Identity>,
    /// The ConfigMaps, Secrets and Jobs to delete that the same move replaces.
    pub replaced: BTreeSet<Identity>,
    /// The custom resources that the bundle now has in another namespace; see [`Self::without_cluster_scoped`].
    pub in_other_namespace: BTreeSet<Identity>,
    /// Whether the cluster's Jobs are known to have finished.
    pub are_jobs_finished: bool,
    /// The fields and versions that CRDs lose.
    pub dropped_fields: BTreeMap<Identity, Vec<String>>,
    /// Objects that are transferred, by the full name of the new owner.
    pub transferred: BTreeMap<String, Vec<Identity>>,
    /// New owners that are not assigned those objects yet. This move must not precede theirs.
    pub pending_owners: BTreeSet<String>,
    /// The number of deletions that count against the guard. Replaced objects and finished Jobs are exempt.
    pub counted: u64,
    /// The number of deletions whose prune policy requires confirmation.
    pub confirms: u64,
    /// Whether the move deletes all of the bundle's objects and adds none.
    pub empties: bool,
    /// Whether a bundle that stays would lose its last workload, as after a typo in a file name.
    pub is_last_workload: bool,
    /// Whether the bundle is removed and all its objects are orphaned.
    pub orphans: bool,
    /// The number of objects before the move.
    pub before: u64,
}

/// Kinds that keep pods running. Jobs and bare Pods are transient.
fn is_workload(identity: &Identity) -> bool {
    matches!(
        (identity.kind.group.as_str(), identity.kind.kind.as_str()),
        ("apps", "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet")
            | ("batch", "CronJob")
            | ("", "ReplicationController")
            | ("argoproj.io", "Rollout")
            | ("apps.openshift.io", "DeploymentConfig")
    )
}

impl Removals {
    /// Compares two object lists. `after` is `None` if the bundle is removed.
    #[must_use]
    pub fn between(before: &Identities, after: Option<&Identities>) -> Self {
        Self::with_transfers(before, after, BTreeMap::new(), BTreeSet::new())
    }

    /// Like [`Self::between`], with some objects transferred to other bundles.
    #[must_use]
    pub fn with_transfers(
        before: &Identities,
        after: Option<&Identities>,
        transferred: BTreeMap<String, Vec<Identity>>,
        pending_owners: BTreeSet<String>,
    ) -> Self {
        let none = BTreeMap::new();
        let named = after.map_or(&none, |after| &after.objects);
        let orphans = after.is_none() && before.orphans;
        let moved_out: BTreeSet<&Identity> = transferred.values().flatten().collect();
        let mut removals = Self { before: before.objects.len() as u64, orphans, ..Self::default() };
        // Both lists are sorted.
        let mut staying = named.keys().peekable();
        for (id, prune) in &before.objects {
            while staying.next_if(|other| *other < id).is_some() {}
            if staying.next_if(|other| *other <= id).is_some() || moved_out.contains(id) {
                continue;
            }
            if orphans || *prune == Prune::Keep || after.is_some_and(|after| after.need(id, before)) {
                removals.kept.push(id.clone());
                continue;
            }
            removals.to_confirm.extend((*prune == Prune::Confirm).then(|| id.clone()));
            removals.objects.push(id.clone());
        }
        if let Some(after) = after {
            removals.replaced = successors::replaced(&removals.objects, before, after);
            if !removals.objects.is_empty() || !removals.kept.is_empty() {
                removals.in_other_namespace = namespace_changes(&before.objects, named).into_keys().collect();
            }
            let dropped = before.crds.iter().filter_map(|(id, crd)| Some((id, crd.dropped_by(after.crds.get(id)?))));
            removals.dropped_fields =
                dropped.filter(|(_, paths)| !paths.is_empty()).map(|(id, paths)| (id.clone(), paths)).collect();
        }
        let has_survivors = !removals.kept.is_empty() || !transferred.is_empty();
        removals.empties = named.is_empty() && !has_survivors && !before.objects.is_empty();
        removals.is_last_workload =
            !named.is_empty() && removals.objects.iter().any(is_workload) && !named.keys().any(is_workload);
        Self { transferred, pending_owners, ..removals }.recounted()
    }

    fn counts(&self, id: &Identity) -> bool {
        let is_finished = self.are_jobs_finished && successors::is_job(id);
        !is_finished && !self.replaced.contains(id)
    }

    fn recounted(mut self) -> Self {
        self.counted = self.objects.iter().filter(|id| self.counts(id)).count() as u64;
        self.confirms = self.objects.iter().filter(|id| self.to_confirm.contains(id)).count() as u64;
        self
    }

    /// The same move in a cluster whose Jobs have all finished; `None` if it deletes no Job.
    #[must_use]
    pub fn with_finished_jobs(&self) -> Option<Self> {
        let deletes_job = self.objects.iter().any(successors::is_job);
        deletes_job.then(|| Self { are_jobs_finished: true, ..self.clone() }.recounted())
    }

    /// The same move in a cluster where these kinds are cluster-scoped, so that a resource outlasts a change of its namespace.
    #[must_use]
    pub fn without_cluster_scoped(&self, kinds: &BTreeSet<GroupKind>) -> Self {
        let is_removed = |id: &Identity| !(self.in_other_namespace.contains(id) && kinds.contains(&id.kind));
        let mut rest = self.clone();
        rest.objects.retain(is_removed);
        rest.kept.retain(is_removed);
        rest.recounted()
    }

    /// Whether it deletes an object that another bundle or commit may want, counted or not. The name of a generated one
    /// belongs to its old content.
    #[must_use]
    pub fn may_delete_wanted(&self) -> bool {
        self.objects.iter().any(|id| !self.replaced.contains(id) || !successors::is_generated(id))
    }

    /// The permit for exactly these deletions.
    #[must_use]
    pub fn permit(&self, guard: &Guard) -> Permit {
        let kinds = self.objects.iter().map(|id| &id.kind);
        let mut protected: BTreeSet<GroupKind> =
            kinds.filter(|kind| assign::is_protected(kind) || guard.protects(kind)).cloned().collect();
        protected.extend((!self.dropped_fields.is_empty()).then(crd::field_kind));
        Permit {
            deletions: self.objects.len() as u64,
            protected,
            // Safe to set, because the guard holds such a move until it is approved.
            confirmed: self.confirms > 0,
            orphan: self.orphans,
            revert: None,
            keep: self.spared.iter().cloned().collect(),
        }
    }

    /// Whether any deletion needs approval regardless of the count: a protected kind, an object that requires
    /// confirmation, or a field of a CRD.
    #[must_use]
    pub fn is_protected(&self, guard: &Guard) -> bool {
        !self.dropped_fields.is_empty() || self.objects.iter().any(|id| self.protects(id, guard))
    }

    /// Whether the deletion of this object needs approval regardless of the count.
    #[must_use]
    pub fn protects(&self, id: &Identity, guard: &Guard) -> bool {
        is_protected_kind(&id.kind, guard) || self.to_confirm.contains(id) || self.unverified.contains(id)
    }

    /// The same move without some deletions.
    #[must_use]
    pub fn sparing(&self, is_spared: impl Fn(&Identity) -> bool) -> Self {
        let (spared, objects): (Vec<_>, Vec<_>) = self.objects.iter().cloned().partition(is_spared);
        Self { objects, spared, ..self.clone() }.recounted()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        let is_less = self.orphans || self.empties || !self.objects.is_empty() || !self.dropped_fields.is_empty();
        !is_less && self.kept.is_empty() && self.transferred.is_empty()
    }

    /// The number of objects that leave the bundle without being deleted.
    #[must_use]
    pub fn surviving(&self) -> u64 {
        (self.kept.len() + self.transferred.values().map(Vec::len).sum::<usize>()) as u64
    }
}

fn is_protected_kind(kind: &GroupKind, guard: &Guard) -> bool {
    // Not in the default `Guard`, because that value is part of the replicated state.
    kind.is("apps", "StatefulSet") || stands_for_machines_or_data(kind) || guard.protects(kind)
}

#[cfg(test)]
mod tests;
