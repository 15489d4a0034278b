//! Looks up which bundles contain an object in a cluster, so that a transfer between bundles is not shown as a
//! deletion.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::removals::{Identities, Removals};
use proto_model::{GroupKind, Identity};
use roaring::RoaringBitmap;

use super::super::Worktree;

pub(super) struct Owners<'a> {
    tree: &'a Worktree,
    /// Built for the first object that is added or removed.
    index: OnceCell<OwnerIndex<'a>>,
    cluster_scoped_kinds: OnceCell<BTreeSet<GroupKind>>,
}

struct OwnerIndex<'a> {
    numbers: BTreeMap<&'a str, u32>,
    by_object: BTreeMap<Identity, Vec<(&'a str, RoaringBitmap)>>,
}

impl<'a> OwnerIndex<'a> {
    fn of(tree: &'a Worktree) -> Self {
        let mut by_object: BTreeMap<Identity, Vec<(&str, RoaringBitmap)>> = BTreeMap::new();
        for (bundle_name, identities, clusters) in tree.owned() {
            for identity in identities {
                by_object.entry(identity).or_default().push((bundle_name, clusters.clone()));
            }
        }
        let numbers = tree.clusters.iter().map(|cluster| (&*cluster.name, cluster.number)).collect();
        Self { numbers, by_object }
    }
}

impl<'a> Owners<'a> {
    pub(super) fn of(tree: &'a Worktree) -> Self {
        Self { tree, index: OnceCell::new(), cluster_scoped_kinds: OnceCell::new() }
    }

    /// By the CRDs of all bundles.
    pub(super) fn cluster_scoped_kinds(&self) -> &BTreeSet<GroupKind> {
        self.cluster_scoped_kinds.get_or_init(|| {
            let renderings = self.tree.rendered.values().flat_map(|variants| variants.values());
            let objects = renderings.flat_map(|rendered| &rendered.meta.objects);
            objects.filter_map(|object| object.crd.as_ref()?.cluster_scoped_kind()).collect()
        })
    }

    /// A bundle other than `except` that contains the object in this cluster.
    pub(super) fn other(&self, object: &Identity, cluster: &str, except: &str) -> Option<&'a str> {
        let index = self.index.get_or_init(|| OwnerIndex::of(self.tree));
        let number = *index.numbers.get(cluster)?;
        let all = index.by_object.get(object)?.iter();
        all.filter(|(bundle, _)| *bundle != except)
            .find(|(_, clusters)| clusters.contains(number))
            .map(|(bundle, _)| *bundle)
    }

    /// The objects that a cluster loses from a bundle. Those that another bundle contains count as transferred.
    pub(super) fn loss(
        &self,
        bundle: &str,
        cluster: &str,
        before: &Identities,
        after: Option<&Identities>,
    ) -> Removals {
        let removed = before.objects.keys().filter(|id| after.is_none_or(|after| !after.objects.contains_key(id)));
        let mut transferred: BTreeMap<String, Vec<Identity>> = BTreeMap::new();
        for id in removed {
            if let Some(to) = self.other(id, cluster, bundle) {
                transferred.entry(to.to_owned()).or_default().push(id.clone());
            }
        }
        let mut removals = Removals::with_transfers(before, after, transferred, BTreeSet::new());
        if !removals.in_other_namespace.is_empty() {
            removals = removals.without_cluster_scoped(self.cluster_scoped_kinds());
        }
        // A plan assumes that the earlier release has been fully applied.
        removals.with_finished_jobs().unwrap_or(removals)
    }
}
