//! Records the objects that a cluster's own backup has brought back, and offers them for deletion.
//!
//! A *stray* has a bundle's owner marks, but no entry accounts for it. Git drops a worker and the bundle `mailer`, and then
//! a backup of the cluster brings both back:
//!
//! - the worker joins the objects that its bundle's permit keeps, like those that a rollback leaves;
//! - `mailer` gets an entry that only lists its objects. If Git wants the bundle again, it takes them back.
//!
//! **Invariant:** a stray is deleted only after a person has approved a list with its name.

use std::collections::BTreeSet;

use hub_desired::removals::{Identities, Removals};
use hub_releases::facts::Cluster;
use proto_model::verdict::KEPT_OBJECTS_MAX;
use proto_model::{Digest, Identity, Permit, limits};

use crate::circumstances::Circumstances;
use crate::facts::{Bundle, BundleId, Delivery, Entries, Status};
use crate::library::Library;
use crate::moves::Scene;

impl Delivery {
    /// Those of the objects that the cluster's entry can keep, and does not yet.
    #[must_use]
    pub fn new_stray_objects<'a>(
        &self,
        cluster: Cluster,
        name: &str,
        objects: impl Iterator<Item = &'a Identity>,
    ) -> BTreeSet<Identity> {
        // A new permit would make a spoke that has undone its update try it again.
        let is_open = |entries: &&Entries| entries.pair(cluster).is_some() && !entries.has(cluster, Status::CutOff);
        let Some(entries) = self.named(name).and_then(|bundle| bundle.entries.get(name)).filter(is_open) else {
            return BTreeSet::new();
        };
        let kept = entries.permit(cluster).keep;
        objects
            .filter(|object| !kept.contains(object))
            .take(KEPT_OBJECTS_MAX.saturating_sub(kept.len()))
            .cloned()
            .collect()
    }

    /// Whether the cluster neither has the bundle nor waits for it, and has room for another.
    #[must_use]
    pub fn may_be_stray(&self, cluster: Cluster, name: &str) -> bool {
        let has_entry =
            |bundle: &Bundle| bundle.entries.values().any(|entries| entries.generations.contains_key(&cluster));
        self.named(name).is_none_or(|bundle| !has_entry(bundle) && bundle.wanted.get(cluster).is_none())
            && self.bundles.values().filter(|bundle| has_entry(bundle)).count() < limits::BUNDLES_PER_CLUSTER_MAX
    }

    pub fn record_stray_objects(
        &mut self,
        now: &Circumstances,
        cluster: Cluster,
        name: &str,
        objects: &BTreeSet<Identity>,
    ) {
        let objects = self.new_stray_objects(cluster, name, objects.iter());
        if let Some(id) = self.names.get(name).copied()
            && !objects.is_empty()
        {
            let entries = &mut self.bundle_mut(id).entries[name];
            let mut permit = entries.permit(cluster);
            permit.keep.extend(objects);
            entries.issue(cluster, permit, now.next_generation(cluster));
        }
    }

    /// `objects` is the digest of the list that the spoke has sent.
    pub fn record_stray_bundle(&mut self, cluster: Cluster, name: &str, objects: Digest) {
        if self.may_be_stray(cluster, name) {
            let id = self.found_bundle(name);
            let entries = self.bundle_mut(id).entries.entry(name.to_owned()).or_default();
            entries.listed.insert(cluster, objects);
            entries.generations.insert(cluster, 0);
            entries.status.put(&Status::Stray, cluster, true);
        }
    }

    /// The clusters in which the bundle is a stray that can be removed now, with the objects that this would delete.
    #[must_use]
    pub fn strays(&self, library: Library<'_>, now: &Circumstances, id: BundleId) -> Vec<(Cluster, Vec<Identity>)> {
        let (scene, bundle) = (Scene { delivery: self, now, library }, &self.bundles[&id]);
        let held = now.frozen(&bundle.spec.name) | scene.suspended(bundle) | bundle.wanted.clusters();
        let clusters = (bundle.with_status(Status::Stray) & &now.managed) - held;
        let strays = clusters.iter().filter(|_| !now.awaits_resume).filter_map(|cluster| {
            let entries = bundle.entries.values().find(|entries| entries.has(cluster, Status::Stray))?;
            let listed = Identities::decode(&library.body(entries.listed.get(&cluster)?)?)?;
            // The spoke would delete an object whose new bundle has yet to adopt it.
            let is_awaited = self.bundles.values().any(|other| {
                let Some(wanted) = scene.wanted(other, cluster) else { return false };
                let assigned = scene.assigned(other, cluster).unwrap_or_default();
                listed.objects.keys().any(|one| wanted.objects.contains_key(one) && !assigned.objects.contains_key(one))
            });
            (!is_awaited).then(|| (cluster, Removals::between(&listed, None).objects))
        });
        strays.collect()
    }

    /// Tells the spoke to remove a stray bundle. A person must have approved the deletion of `objects`.
    pub(crate) fn remove_stray(&mut self, now: &Circumstances, id: BundleId, cluster: Cluster, objects: &[Identity]) {
        let mut all = self.bundles[&id].entries.iter();
        let Some(name) = all.find(|(_, entries)| entries.has(cluster, Status::Stray)).map(|(name, _)| name.clone())
        else {
            return;
        };
        let protected = objects.iter().map(|object| object.kind.clone()).collect();
        let permit = Permit { deletions: objects.len() as u64, protected, confirmed: true, ..Permit::default() };
        let entries = &mut self.bundle_mut(id).entries[&name];
        entries.assign(cluster, None);
        entries.issue(cluster, permit, now.next_generation(cluster));
    }
}
