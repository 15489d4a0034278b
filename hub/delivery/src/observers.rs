//! Gives observing spokes Git's head to compare with, and takes that back when they stop observing.
//!
//! A spoke that is restarted without `--observe` applies its ledger before it reaches the hub. So the head that it gets
//! depends on [`UNMET_DEPENDENCY`], and a spoke of any version waits for that.
//!
//! | The cluster | Its entries | The rules |
//! |---|---|---|
//! | starts to observe | are shelved | forget its trials |
//! | observes | follow the head | leave it out, because it is not managed |
//! | stops observing | are the shelved ones, usually none | adopt those, and treat it as a new cluster |

use hub_desired::goal::Pair;
use hub_releases::facts::{Cluster, Clusters, Union, places};
use hub_releases::reports;
use proto_model::variant::{Dependency, Until};
use proto_model::{Digest, Sync};

use crate::circumstances::Circumstances;
use crate::facts::{BundleId, Delivery, Entries, Status};
use crate::library::{BodyKind, Library};

/// No bundle can have this name.
const UNMET_DEPENDENCY: &str = "(end of observe mode)";

impl Delivery {
    /// Call it before anything else is decided about a cluster whose mode has changed.
    pub fn serve_observers(&mut self, library: Library<'_>, now: &Circumstances) {
        let observers = &now.observing - &now.leaving;
        let returning = self.bundles.values().map(|bundle| bundle.with_status(Status::Compared)).union() - &observers;
        if !returning.is_empty() {
            self.end_observing(library, now, &returning);
        }
        if observers.is_empty() {
            return;
        }
        for app in self.rules.applications.iter_mut() {
            let own = places::within(&app.deployments.stage.all(), &observers);
            reports::emptied(app, &own);
            app.deployments.unconfirmed.clear(&own);
            self.records[&app.id].starting.clear(&own);
        }
        for id in Vec::from_iter(self.bundles.keys().copied()) {
            self.shelve(id, &observers);
            if !now.awaits_resume {
                let served = (&observers & &now.online) - now.suspended(&self.bundles[&id].spec.name);
                self.offer_head(library, now, id, &served);
            }
        }
    }

    fn shelve(&mut self, id: BundleId, observers: &Clusters) {
        let before = self.bundles[&id].clone();
        if !before.unassigned.get(&()).is_disjoint(observers) {
            self.bundle_mut(id).unassigned.clear(observers);
        }
        for (name, entries) in &before.entries {
            for cluster in (entries.released.clusters() & observers) - entries.status.get(&Status::Compared) {
                if entries.has(cluster, Status::Sync(Sync::Waiting)) && !entries.has(cluster, Status::Installed) {
                    self.bundle_mut(id).forget_entry(name, cluster);
                } else {
                    let own = &mut self.bundle_mut(id).entries[name];
                    own.shelved.extend(entries.pair(cluster).map(|pair| (cluster, pair)));
                    own.status.put(&Status::Compared, cluster, true);
                }
            }
        }
    }

    fn offer_head(&mut self, library: Library<'_>, now: &Circumstances, id: BundleId, served: &Clusters) {
        let before = self.bundles[&id].clone();
        let wanted = before.wanted.clusters() & served;
        let mut behind = wanted.clone();
        for (name, entries) in &before.entries {
            let mut own = entries.released.clusters() & served;
            let outdated = if *name == before.spec.name { &own - &wanted } else { own.clone() };
            for cluster in outdated.iter().filter(|cluster| !entries.shelved.contains_key(cluster)) {
                self.bundle_mut(id).forget_entry(name, cluster);
                own.remove(cluster);
            }
            if !own.is_empty() {
                behind -= own - entries.released.differences(&before.wanted);
            }
        }
        for (variant, clusters) in before.wanted.variants(&behind) {
            let Some(loaded) = library.variant(&variant) else { continue };
            let able = &clusters - now.unable(loaded.meta.backend(), loaded.meta.apply_rules, &clusters);
            if able.is_empty() {
                continue;
            }
            let mut inert = loaded.variant.clone();
            inert.settings.depends_on.push(Dependency { bundle: UNMET_DEPENDENCY.into(), until: Until::Installed });
            let inert = library.add(BodyKind::Variant, inert.encode());
            able.iter().for_each(|cluster| self.offer(now, id, cluster, inert));
        }
    }

    fn offer(&mut self, now: &Circumstances, id: BundleId, cluster: Cluster, inert: Digest) {
        let bundle = self.bundle_mut(id);
        let name = bundle.running(cluster).map_or(&bundle.spec.name, |(name, _)| name).clone();
        let entries = bundle.entries.entry(name).or_insert_with(|| Entries::like(&bundle.wanted));
        entries.released.put(cluster, bundle.wanted.get(cluster));
        entries.fitted.insert(cluster, inert);
        entries.status.take(cluster, |status| matches!(status, Status::Removing | Status::Stray));
        entries.status.put(&Status::Compared, cluster, true);
        entries.issue(cluster, entries.permit(cluster), now.next_generation(cluster));
    }

    fn end_observing(&mut self, library: Library<'_>, now: &Circumstances, returning: &Clusters) {
        for (id, before) in self.bundles.clone() {
            for (name, entries) in &before.entries {
                for cluster in entries.status.get(&Status::Compared) & returning {
                    match entries.shelved.get(&cluster) {
                        Some(pair) => unshelve(&mut self.bundle_mut(id).entries[name], now, cluster, *pair),
                        None => self.bundle_mut(id).forget_entry(name, cluster),
                    }
                }
            }
        }
        for app in self.rules.applications.ids() {
            self.adopt(library, app, returning, &Clusters::new());
        }
    }
}

fn unshelve(entries: &mut Entries, now: &Circumstances, cluster: Cluster, pair: Pair) {
    // A spoke does not report again on an entry that has not changed.
    let unchanged = if entries.pair(cluster) == Some(pair) { entries.generations.get(&cluster).copied() } else { None };
    let listed = entries.listed.get(&cluster).copied();
    entries.assign(cluster, Some(pair));
    entries.listed.extend(listed.map(|objects| (cluster, objects)));
    entries.issue(cluster, entries.permit(cluster), unchanged.unwrap_or_else(|| now.next_generation(cluster)));
}
