//! The root of the facts.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::UnrenderedGap;
use hub_releases::Hub;
use hub_releases::facts::{AppId, Application, Column, Commit, ContentId, Version};
use hub_releases::rules::commits;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::bundle::{Bundle, BundleId, Spec};
use super::entries::Status;
use super::record::{Notes, Record};

/// All bundles of a hub.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delivery {
    pub rules: Hub,
    /// One for each application of the rules.
    pub records: OrdMap<AppId, Record>,
    pub bundles: OrdMap<BundleId, Arc<Bundle>>,
    /// The current and former full names of the bundles.
    pub names: OrdMap<String, BundleId>,
    pub sources: OrdMap<String, Arc<Source>>,
    pub counters: Counters,
    /// The clusters that have reported to a restored hub since the last plan.
    pub resynced: Column<()>,
}

/// The last numbers that were given out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    pub app: AppId,
    pub bundle: BundleId,
    pub commit: Commit,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// Its recent heads with their numbers, oldest first.
    pub heads: Vec<(Commit, String)>,
    pub gap: Option<UnrenderedGap>,
}

impl Delivery {
    /// The bundle that has this full name, or had it before a rename.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Bundle> {
        Some(&self.bundles[self.names.get(name)?])
    }

    /// The bundles that are in Git or in a cluster, in the order of their current names.
    pub fn by_name(&self) -> impl Iterator<Item = (&str, &Bundle)> + Clone {
        let all = self.names.iter().map(|(name, id)| (name.as_str(), &*self.bundles[id]));
        all.filter(|(name, bundle)| {
            bundle.spec.name == *name && (bundle.spec.is_declared || !bundle.entries.is_empty())
        })
    }

    /// The names under which the cluster runs a bundle, or is removing it.
    pub fn names_in(&self, cluster: hub_releases::facts::Cluster) -> impl Iterator<Item = &str> {
        let all = self.bundles.values().flat_map(|bundle| &bundle.entries);
        all.filter(move |(_, entries)| entries.generations.contains_key(&cluster)).map(|(name, _)| name.as_str())
    }

    /// A dependent of the bundle that the cluster is still removing. Its finalizers may need the bundle.
    #[must_use]
    pub fn departing_dependent(&self, id: BundleId, cluster: hub_releases::facts::Cluster) -> Option<&Bundle> {
        self.bundles.values().map(Arc::as_ref).find(|other| {
            let mut local = other.spec.depends_on.iter().filter(|own| own.same_label.is_none());
            other.entries.values().any(|entries| entries.has(cluster, Status::Removing))
                && local.any(|own| self.names.get(&own.bundle) == Some(&id))
        })
    }

    /// The bundles of an application, in all its stages.
    pub fn members(&self, app: AppId) -> impl Iterator<Item = (BundleId, &Bundle)> + Clone {
        self.records[&app].members.iter().map(|id| (*id, &*self.bundles[id]))
    }

    /// `None` for content that a cluster brought along.
    #[must_use]
    pub fn notes(&self, app: AppId, version: Version) -> Option<&Notes> {
        Some(self.records[&app].releases.get(&version.release?)?)
    }

    /// The bundle's settings in that version, or else those of Git's head.
    #[must_use]
    pub fn spec_in(&self, app: AppId, version: Version, id: BundleId) -> &Spec {
        self.notes(app, version).and_then(|notes| notes.members.get(&id)).unwrap_or(&self.bundles[&id].spec)
    }

    /// For an id that a fact names.
    pub fn bundle_mut(&mut self, id: BundleId) -> &mut Bundle {
        Arc::make_mut(&mut self.bundles[&id])
    }

    /// Adds a bundle that is in no application yet.
    pub fn add_bundle(&mut self, name: &str) -> BundleId {
        self.counters.bundle += 1;
        let spec = Arc::new(Spec { name: name.to_owned(), ..Spec::default() });
        self.bundles.insert(self.counters.bundle, Arc::new(Bundle { spec, ..Bundle::default() }));
        self.names.insert(name.to_owned(), self.counters.bundle);
        self.counters.bundle
    }

    pub(crate) fn remove_bundle(&mut self, id: BundleId) {
        let home = self.bundles.remove(&id).and_then(|bundle| bundle.spec.home);
        if let Some(record) = home.and_then(|home| self.records.get_mut(&home.app)) {
            record.members.remove(&id);
        }
        for name in Vec::from_iter(self.names.iter().filter(|(_, own)| **own == id).map(|(name, _)| name.clone())) {
            self.names.remove(&name);
        }
    }

    pub(crate) fn app(&self, id: AppId) -> &Application {
        &self.rules.applications[id]
    }

    /// Drops the bundles that have left Git and all clusters, once no release has them or their application is gone.
    pub(crate) fn drop_departed(&mut self) {
        let is_gone = |bundle: &Bundle| !bundle.spec.is_declared && bundle.entries.is_empty();
        for app in self.rules.applications.ids() {
            let gone = Vec::from_iter(self.members(app).filter(|(_, bundle)| is_gone(bundle)).map(|(id, _)| id));
            let is_all = gone.len() == self.records[&app].members.len();
            for id in gone {
                if is_all || self.bundles[&id].goals.is_empty() {
                    self.remove_bundle(id);
                }
            }
            if is_all {
                commits::remove(&mut self.rules, app);
                self.records.remove(&app);
            }
        }
        let awaited = BTreeSet::from_iter(self.bundles.values().filter_map(|bundle| bundle.spec.promoted_from));
        let unknown = self
            .bundles
            .iter()
            .filter(|(id, bundle)| bundle.spec.home.is_none() && is_gone(bundle) && !awaited.contains(id));
        Vec::from_iter(unknown.map(|(id, _)| *id)).into_iter().for_each(|id| self.remove_bundle(id));
    }

    /// Drops what is stored beside the releases and contents that the rules have forgotten.
    pub(crate) fn drop_forgotten(&mut self, id: AppId) {
        let app = self.app(id).clone();
        let contents = BTreeSet::from_iter(app.versions().map(|version| version.content));
        let is_known = |content: &ContentId| contents.contains(content) || *content == ContentId::default();
        for member in self.records[&id].members.clone() {
            let forgotten = Vec::from_iter(self.bundles[&member].goals.keys().copied().filter(|one| !is_known(one)));
            let bundle = self.bundle_mut(member);
            forgotten.iter().for_each(|content| _ = bundle.goals.remove(content));
            bundle.approved.retain(|consent| is_known(&consent.content));
            bundle.pulls.retain(|(content, _)| is_known(content));
        }
        let releases = &mut self.records[&id].releases;
        for number in Vec::from_iter(releases.keys().copied().filter(|number| app.releases.find(*number).is_none())) {
            releases.remove(&number);
        }
    }
}
