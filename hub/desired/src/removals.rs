//! The objects that one move removes from a bundle, split into deleted, orphaned and transferred.
//!
//! The planner and `drover plan` share these rules. If a bundle has the objects on the left, and the next commit only
//! `web-7k4m2h9t6b`:
//!
//! | Object | Result |
//! |---|---|
//! | ConfigMap `settings` | deleted, and counted by the [guard](BundleGuard) |
//! | ConfigMap `web-5h2k9d8fct` | deleted but not counted, because a generated successor replaces it |
//! | Secret `keys`, with the prune policy `Keep` | orphaned |
//! | Service `web`, which another bundle now declares | transferred |

mod guard;
mod identities;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::annotations::Prune;
use proto_model::protected_kinds::stands_for_machines_or_data;
use proto_model::{GroupKind, Identity, Permit, assign};

pub use guard::{BundleGuard, UnapprovedMove};
pub use identities::Identities;

use crate::source::catalog::Guard;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removals {
    /// Objects to delete, sorted.
    pub objects: Vec<Identity>,
    /// Objects that are orphaned, because of their own or the bundle's prune policy.
    pub kept: Vec<Identity>,
    /// Objects that a rollback leaves in the bundle, instead of waiting for an approval to delete them.
    pub spared: Vec<Identity>,
    /// The objects to delete whose prune policy requires confirmation.
    pub to_confirm: BTreeSet<Identity>,
    /// Objects that are transferred, by the full name of the new owner.
    pub transferred: BTreeMap<String, Vec<Identity>>,
    /// New owners that are not assigned those objects yet. This move must not precede theirs.
    pub pending_owners: BTreeSet<String>,
    /// The number of deletions that count against the guard. Generated ConfigMaps and Secrets that the same move
    /// replaces are exempt.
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
        let stems: BTreeSet<(&GroupKind, &str, &str)> =
            named.keys().filter_map(|id| Some((&id.kind, &*id.namespace, stem(id)?))).collect();
        let moved_out: BTreeSet<&Identity> = transferred.values().flatten().collect();
        let mut removals = Self { before: before.objects.len() as u64, orphans, ..Self::default() };
        // Both lists are sorted.
        let mut staying = named.keys().peekable();
        for (id, prune) in &before.objects {
            while staying.next_if(|other| *other < id).is_some() {}
            if staying.next_if(|other| *other <= id).is_some() || moved_out.contains(id) {
                continue;
            }
            if orphans || *prune == Prune::Keep {
                removals.kept.push(id.clone());
                continue;
            }
            removals.confirms += u64::from(*prune == Prune::Confirm);
            removals.to_confirm.extend((*prune == Prune::Confirm).then(|| id.clone()));
            let has_successor = stem(id).is_some_and(|stem| stems.contains(&(&id.kind, &*id.namespace, stem)));
            removals.counted += u64::from(!has_successor);
            removals.objects.push(id.clone());
        }
        let has_survivors = !removals.kept.is_empty() || !transferred.is_empty();
        removals.empties = named.is_empty() && !has_survivors && !before.objects.is_empty();
        removals.is_last_workload =
            !named.is_empty() && removals.objects.iter().any(is_workload) && !named.keys().any(is_workload);
        Self { transferred, pending_owners, ..removals }
    }

    /// The permit for exactly these deletions.
    #[must_use]
    pub fn permit(&self, guard: &Guard) -> Permit {
        let protected = self.objects.iter().map(|id| &id.kind);
        Permit {
            deletions: self.objects.len() as u64,
            protected: protected.filter(|kind| assign::is_protected(kind) || guard.protects(kind)).cloned().collect(),
            // Safe to set, because the guard holds such a move until it is approved.
            confirmed: self.confirms > 0,
            orphan: self.orphans,
            revert: None,
            keep: self.spared.iter().cloned().collect(),
        }
    }

    /// Whether any deletion needs approval regardless of the count: a protected kind, or an object that requires
    /// confirmation.
    #[must_use]
    pub fn is_protected(&self, guard: &Guard) -> bool {
        self.objects.iter().any(|id| self.protects(id, guard))
    }

    /// Whether the deletion of this object needs approval regardless of the count.
    #[must_use]
    pub fn protects(&self, id: &Identity, guard: &Guard) -> bool {
        // Not in the default `Guard`, because that value is part of the replicated state.
        let is_always_protected = id.kind.is("apps", "StatefulSet") || stands_for_machines_or_data(&id.kind);
        is_always_protected || guard.protects(&id.kind) || self.to_confirm.contains(id)
    }

    /// The same move without some deletions.
    #[must_use]
    pub fn sparing(&self, is_spared: impl Fn(&Identity) -> bool) -> Self {
        let (spared, objects): (Vec<_>, Vec<_>) = self.objects.iter().cloned().partition(is_spared);
        let counted = self
            .counted
            .saturating_sub(spared.iter().filter(|id| stem(id).is_none()).count() as u64)
            .min(objects.len() as u64);
        let confirms = objects.iter().filter(|id| self.to_confirm.contains(id)).count() as u64;
        Self { objects, spared, counted, confirms, ..self.clone() }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        let is_less = self.orphans || self.empties || !self.objects.is_empty();
        !is_less && self.kept.is_empty() && self.transferred.is_empty()
    }

    /// The number of objects that leave the bundle without being deleted.
    #[must_use]
    pub fn surviving(&self) -> u64 {
        (self.kept.len() + self.transferred.values().map(Vec::len).sum::<usize>()) as u64
    }
}

/// The name of a generated ConfigMap or Secret without Kustomize's hash suffix, a dash and ten letters or digits.
fn stem(identity: &Identity) -> Option<&str> {
    let generated = identity.kind.is("", "ConfigMap") || identity.kind.is("", "Secret");
    let (stem, hash) = identity.name.rsplit_once('-')?;
    let is_hash = hash.len() == 10
        && hash.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
        && hash.bytes().any(|byte| byte.is_ascii_digit());
    (generated && is_hash).then_some(stem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_map(name: &str) -> Identity {
        Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: name.into() }
    }

    fn config_maps(names: &[&str]) -> Identities {
        names.iter().map(|name| config_map(name)).collect()
    }

    fn with_policies(policies: &[(&str, Prune)]) -> Identities {
        Identities {
            objects: policies.iter().map(|(name, prune)| (config_map(name), *prune)).collect(),
            orphans: false,
        }
    }

    #[test]
    fn replaced_generated_objects_do_not_count() {
        let removals =
            Removals::between(&config_maps(&["web-5h2k9d8fct", "plain-name"]), Some(&config_maps(&["web-7k4m2h9t6b"])));
        assert_eq!((removals.objects.len(), removals.counted, removals.empties), (2, 1, false));
    }

    #[test]
    fn reported_identities_round_trip() {
        let reported = Identities { orphans: true, ..with_policies(&[("a", Prune::Keep), ("b", Prune::Delete)]) };
        assert_eq!(Identities::decode(&reported.encode()), Some(reported));
        assert_eq!(Identities::decode(b"{}"), None);
    }

    #[test]
    fn identities_from_two_clusters_are_merged() {
        let mut one = with_policies(&[("a", Prune::Keep), ("b", Prune::Delete)]);
        one.join(&with_policies(&[("a", Prune::Delete), ("c", Prune::Delete)]));
        assert_eq!(one, with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete), ("c", Prune::Delete)]));
    }

    #[test]
    fn deleting_every_object_empties_the_bundle() {
        assert!(Removals::between(&config_maps(&["a"]), None).empties);
        assert!(Removals::between(&config_maps(&["a"]), Some(&config_maps(&[]))).empties);
        assert!(!Removals::between(&config_maps(&[]), None).empties);
    }

    #[test]
    fn prune_keep_objects_are_not_deleted() {
        let before = with_policies(&[("a", Prune::Keep), ("b", Prune::Delete), ("c", Prune::First)]);
        let removals = Removals::between(&before, None);
        assert_eq!((removals.objects.len(), removals.counted, removals.kept.len(), removals.before), (2, 2, 1, 3));
        assert!(!removals.empties, "one object is kept");
        assert_eq!(removals.permit(&Guard::default()).deletions, 2);
        let all = Removals::between(&with_policies(&[("a", Prune::Keep)]), None);
        assert_eq!((all.objects.len(), all.empties, all.permit(&Guard::default())), (0, false, Permit::default()));
    }

    #[test]
    fn prune_confirm_needs_approval_and_sets_the_permit_flag() {
        let removals = Removals::between(
            &with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete)]),
            Some(&config_maps(&["b"])),
        );
        assert!(removals.is_protected(&Guard::default()));
        let permit = removals.permit(&Guard::default());
        assert!(permit.confirmed && permit.deletions == 1, "{permit:?}");
        // An object that is not deleted needs no confirmation.
        assert!(
            !Removals::between(&with_policies(&[("a", Prune::Confirm)]), Some(&config_maps(&["a"])))
                .is_protected(&Guard::default())
        );
    }

    #[test]
    fn a_cluster_needs_approval_and_a_rollback_spares_it() {
        let cluster = Identity { kind: GroupKind::of("cluster.x-k8s.io/v1beta2", "Cluster"), ..config_map("oslo") };
        let before = [cluster.clone(), config_map("a"), config_map("b")].into_iter().collect();
        let (removals, guard) = (Removals::between(&before, Some(&config_maps(&["b"]))), Guard::default());
        assert!(removals.is_protected(&guard));
        assert_eq!(removals.permit(&guard).protected, [cluster.kind.clone()].into());
        let permit = removals.sparing(|id| removals.protects(id, &guard)).permit(&guard);
        assert_eq!(permit, Permit { deletions: 1, keep: [cluster].into(), ..Permit::default() });
    }

    #[test]
    fn removing_an_orphaning_bundle_deletes_nothing() {
        let before = Identities { orphans: true, ..with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete)]) };
        let removals = Removals::between(&before, None);
        assert_eq!((removals.objects.len(), removals.kept.len(), removals.empties), (0, 2, false));
        let permit = removals.permit(&Guard::default());
        assert_eq!(permit, Permit { orphan: true, ..Permit::default() });
        // While the bundle exists, objects that it no longer declares are deleted.
        let less = Removals::between(&before, Some(&config_maps(&["a"])));
        assert_eq!((less.objects.len(), less.orphans), (1, false));
    }

    #[test]
    fn transferred_objects_are_not_deleted() {
        let transferred: BTreeMap<String, Vec<Identity>> = [("main/new".to_owned(), vec![config_map("a")])].into();
        let removals = Removals::with_transfers(&config_maps(&["a", "b"]), None, transferred, BTreeSet::new());
        assert_eq!((removals.objects, removals.counted, removals.empties), (vec![config_map("b")], 1, false));
    }
}
