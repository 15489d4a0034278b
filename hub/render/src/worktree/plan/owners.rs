//! Looks up which bundles contain an object in a cluster, so that a transfer between bundles is not shown as a
//! deletion.

use std::collections::BTreeMap;

use hub_desired::removals::{Identities, Removals};
use proto_model::Identity;
use roaring::RoaringBitmap;

use super::super::Worktree;

pub(super) struct Owners<'a> {
    numbers: BTreeMap<&'a str, u32>,
    by_object: BTreeMap<Identity, Vec<(&'a str, RoaringBitmap)>>,
}

impl<'a> Owners<'a> {
    pub(super) fn of(tree: &'a Worktree) -> Self {
        let mut by_object: BTreeMap<Identity, Vec<(&str, RoaringBitmap)>> = BTreeMap::new();
        for (bundle_name, identities, clusters) in tree.owned() {
            for identity in identities {
                by_object.entry(identity).or_default().push((bundle_name, clusters.clone()));
            }
        }
        let numbers = tree.clusters.iter().map(|cluster| (&*cluster.name, cluster.number)).collect();
        Self { numbers, by_object }
    }

    /// A bundle other than `except` that contains the object in this cluster.
    pub(super) fn other(&self, object: &Identity, cluster: &str, except: &str) -> Option<&'a str> {
        let number = *self.numbers.get(cluster)?;
        let all = self.by_object.get(object)?.iter();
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
        Removals::with_transfers(before, after, transferred, std::collections::BTreeSet::new())
    }
}
