//! Rule 9: no application waits for another's move or rename. A cluster's other bundles are adapted instead, in the same
//! delta.
//!
//! | In the cluster | A bundle's variant |
//! |---|---|
//! | Another bundle has adopted one of its objects | lacks that object, also after a rollback |
//! | Its dependency runs under another name, or in another stage | has that name |

use hub_desired::removals::Removals;
use hub_releases::facts::{Cluster, Clusters, Union};
use proto_model::{Digest, Identity, Permit, Variant};

use super::scene::Scene;
use crate::circumstances::Circumstances;
use crate::facts::{Bundle, BundleId, Delivery, Entries};
use crate::library::{BodyKind, Library};

/// A variant as one cluster needs it.
struct Fitting {
    variant: Digest,
    /// The objects that it lacks, each with its new bundle.
    ceded: Vec<(Identity, BundleId)>,
}

impl Delivery {
    /// Call it for the clusters whose entries have changed.
    pub(crate) fn fit(&mut self, library: Library<'_>, now: &Circumstances, clusters: &Clusters) {
        if clusters.is_empty() {
            return;
        }
        for (id, bundle) in self.bundles.clone() {
            for (name, entries) in &bundle.entries {
                for cluster in (Scene { delivery: self, now, library }).may_need_fitting(&bundle, entries, clusters) {
                    let scene = Scene { delivery: self, now, library };
                    let Some(Fitting { variant, ceded }) = scene.fitting(id, entries, cluster) else { continue };
                    if entries.pair(cluster).is_some_and(|pair| pair.variant == variant) {
                        continue;
                    }
                    let pending = if entries.has_pruned(cluster) { Permit::default() } else { entries.permit(cluster) };
                    let permit = Permit {
                        keep: scene.still_kept(entries, cluster),
                        revert: entries.permit(cluster).revert,
                        ..pending
                    };
                    let own = &mut self.bundle_mut(id).entries[name];
                    own.fitted.remove(&cluster);
                    if own.pair(cluster).is_some_and(|pair| pair.variant != variant) {
                        own.fitted.insert(cluster, variant);
                    }
                    own.issue(cluster, permit, now.next_generation(cluster));
                    ceded.iter().for_each(|(object, owner)| self.note_transfer(object, id, *owner));
                }
            }
        }
    }
}

impl Scene<'_> {
    /// It looks at no single cluster, so that an ordinary update costs nothing here.
    fn may_need_fitting(self, bundle: &Bundle, entries: &Entries, among: &Clusters) -> Clusters {
        let parts = entries.released.crossed(&bundle.wanted, among).into_iter().map(|(running, wanted, clusters)| {
            let loses = |removals: &Removals| removals.may_delete_wanted() || !removals.kept.is_empty();
            if self.library.removals(running, wanted).is_none_or(|removals| loses(&removals)) {
                return clusters;
            }
            let Some(loaded) = self.library.variant(&running) else { return Clusters::new() };
            let lacking = loaded.meta.depends_on.iter().map(|dependency| {
                let theirs =
                    self.delivery.named(&dependency.bundle).and_then(|other| other.entries.get(&dependency.bundle));
                &clusters
                    - theirs
                        .map(|theirs| theirs.released.variants(&clusters).map(|(_, own)| own).union())
                        .unwrap_or_default()
            });
            lacking.union()
        });
        parts.union() | Clusters::from_iter(entries.fitted.keys().filter(|cluster| among.contains(**cluster)))
    }

    /// `None` while a body is missing.
    fn fitting(self, id: BundleId, entries: &Entries, cluster: Cluster) -> Option<Fitting> {
        let pair = entries.released.get(cluster)?;
        let loaded = self.library.variant(&pair.variant)?;
        let mut settings = loaded.variant.settings.clone();
        for dependency in &mut settings.depends_on {
            if let Some(name) = self.name_in(cluster, &dependency.bundle) {
                dependency.bundle = name;
            }
        }
        let identities = loaded.meta.identities(&self.library.variables(&pair.variables)?).ok()?;
        let ceded = self.ceded(id, entries, cluster, &identities)?;
        if ceded.is_empty() && settings == loaded.variant.settings {
            return Some(Fitting { variant: pair.variant, ceded });
        }
        let is_kept = |index: &usize| ceded.iter().all(|(object, _)| identities.get(*index) != Some(object));
        let objects = (0..loaded.variant.objects.len()).filter(is_kept).map(|index| loaded.variant.objects[index]);
        Some(Fitting {
            variant: self.library.add(BodyKind::Variant, Variant { settings, objects: objects.collect() }.encode()),
            ceded,
        })
    }

    fn name_in(self, cluster: Cluster, dependency: &str) -> Option<String> {
        let named = self.delivery.named(dependency)?;
        if let Some((name, _)) = named.running(cluster) {
            return Some(name.clone());
        }
        if named.wanted.get(cluster).is_some() {
            return Some(named.spec.name.clone());
        }
        let mut stages =
            self.delivery.members(named.spec.home?.app).filter(|(_, other)| other.spec.line == named.spec.line);
        stages.find_map(|(_, other)| Some(other.running(cluster)?.0.clone()))
    }

    /// An object that Git's head gives back to the bundle returns only with a release.
    fn ceded(
        self,
        id: BundleId,
        entries: &Entries,
        cluster: Cluster,
        all: &[Identity],
    ) -> Option<Vec<(Identity, BundleId)>> {
        let bundle = &self.delivery.bundles[&id];
        let has = self.objects(entries, cluster)?;
        let wanted = match bundle.wanted.get(cluster) {
            // Without content at the head, nothing is known to have left.
            Some(pair) => self.library.identities(pair).unwrap_or_else(|| has.clone()),
            None => Default::default(),
        };
        let is_own = |object: &Identity| {
            object.kind.is_shared() || wanted.objects.contains_key(object) && has.objects.contains_key(object)
        };
        let mut open = Vec::from_iter(all.iter().filter(|object| !is_own(object)));
        let mut ceded = Vec::new();
        for (other_id, other) in self.delivery.bundles.iter().filter(|(other, _)| **other != id) {
            if open.is_empty() {
                break;
            }
            let Some((_, theirs)) = other.running(cluster) else { continue };
            let assigned = self.objects(theirs, cluster).unwrap_or_default();
            let is_kept = |object: &Identity| {
                other.taken_over.contains_key(object)
                    && theirs.permits.get(&cluster).is_some_and(|permit| permit.keep.contains(object))
            };
            let adopted = open.extract_if(.., |object| assigned.objects.contains_key(object) || is_kept(object));
            ceded.extend(adopted.map(|object| (object.clone(), *other_id)));
        }
        Some(ceded)
    }
}
