//! Reads from the hub's facts what spokes are told, and which updates a log entry starts.

use std::collections::BTreeMap;

use hub_core::state::Fleet;
use hub_delivery::facts::Entries;
use hub_releases::facts::{Application, Clusters, Flag, Release, places};
use hub_releases::policy::Wave;

/// The entries that a cluster's spoke is sent, by name.
pub(crate) fn entries_in(fleet: &Fleet, cluster: u32) -> BTreeMap<&str, &Entries> {
    let all = fleet.delivery().bundles.values().flat_map(|bundle| &bundle.entries);
    let own = all.filter(|(_, entries)| entries.is_sent_to(cluster));
    own.map(|(name, entries)| (name.as_str(), entries)).collect()
}

/// Some clusters of one wave move forward to a release. The facts are those after the entry.
pub(super) struct Update<'a> {
    pub(super) app: &'a Application,
    pub(super) release: &'a Release,
    pub(super) index: usize,
    pub(super) places: Clusters,
    /// The full names of the stage's bundles.
    pub(super) bundles: Vec<&'a str>,
}

impl Update<'_> {
    pub(super) fn wave(&self) -> &Wave {
        &self.release.declaration.waves[self.index]
    }

    pub(super) fn clusters(&self) -> Clusters {
        places::clusters_of(&self.places)
    }
}

impl std::fmt::Display for Update<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { release, places, bundles, .. } = self;
        write!(f, "{places:?} of wave {:?} got release {} of {bundles:?}", self.wave().name, release.number)
    }
}

pub(super) fn updates<'a>(before: &Fleet, after: &'a Fleet) -> Vec<Update<'a>> {
    let delivery = after.delivery();
    let mut all = Vec::new();
    for app in delivery.rules.applications.iter() {
        let earlier = before.delivery().rules.applications.find(app.id);
        for (version, running) in app.deployments.runs.iter() {
            let Some(number) = version.release else { continue };
            let ahead = earlier.map(|earlier| earlier.deployments.runs.select(|old| old.release >= Some(number)));
            let moved = running - ahead.unwrap_or_default() - app.deployments.flags.get(&Flag::Returned);
            if moved.is_empty() {
                continue;
            }
            let release = &*app.releases[number];
            for (index, places) in hub_releases::waves_of(&delivery.rules, app, number, moved) {
                let specs = delivery.members(app.id).map(|(_, bundle)| &*bundle.spec);
                let own = specs.filter(|spec| spec.stage() == release.declaration.waves[index].stage);
                all.push(Update { app, release, index, places, bundles: own.map(|spec| spec.name.as_str()).collect() });
            }
        }
    }
    all
}
