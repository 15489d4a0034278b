//! Groups the clusters whose update is the same plain one, so that the hub works it out only for the first of each group.
//!
//! An update is plain if no object leaves a bundle, and it needs no permit. Any other cluster is a group by itself.

use std::collections::BTreeMap;

use hub_releases::facts::{Application, Cluster, Clusters, Flag, Union, Version, places};

use super::scene::Scene;
use super::steps::Step;
use crate::facts::{Bundle, BundleId, Delivery, Status};

/// The first cluster of each group, with the others.
type Cohorts = BTreeMap<Cluster, Clusters>;

impl Scene<'_> {
    pub(super) fn cohorts(self, app: &Application, due: &Clusters) -> Cohorts {
        let members = self.delivery.members(app.id);
        let with_several_places =
            Clusters::from_iter(places::extra(&app.deployments.stage.all()).map(places::cluster_of));
        let special = members.clone().map(|(_, bundle)| special(bundle, due)).union();
        let ordinary = due - special - with_several_places - &self.now.leaving;
        let (mut cohorts, mut single) = (Cohorts::new(), due.clone());
        for (version, own) in app.deployments.runs.split(&ordinary) {
            for mut alike in self.divide(app, *version, own) {
                let Some(first) = alike.min() else { continue };
                if members.clone().all(|(id, _)| self.is_plain(app, *version, id, first)) {
                    single -= &alike;
                    alike.remove(first);
                    cohorts.insert(first, alike);
                }
            }
        }
        cohorts.extend(single.iter().map(|cluster| (cluster, Clusters::new())));
        cohorts
    }

    /// By everything that a plain step depends on.
    fn divide(self, app: &Application, version: Version, mut among: Clusters) -> Vec<Clusters> {
        let mut sets = Vec::from_iter(app.deployments.stage.split(&among).map(|(_, own)| own));
        sets.push(app.deployments.flags.get(&Flag::Returned) & &among);
        for (_, bundle) in self.delivery.members(app.id) {
            let (goal, entries) = (bundle.goals.get(&version.content), bundle.entries.get(&bundle.spec.name));
            for pairs in goal.into_iter().chain(entries.map(|entries| &entries.released)) {
                among -= pairs.with_own_variant(&among);
                sets.extend(pairs.variants(&among).map(|(_, own)| own));
            }
            sets.extend(entries.map(|entries| entries.status.get(&Status::Fresh) & &among));
            sets.extend(goal.zip(entries).map(|(goal, entries)| goal.with_other_table(&entries.released, &among)));
        }
        sets.iter().fold(vec![among], |parts, set| {
            parts.iter().flat_map(|part| [part & set, part - set]).filter(|part| !part.is_empty()).collect()
        })
    }

    fn is_plain(self, app: &Application, version: Version, id: BundleId, cluster: Cluster) -> bool {
        let bundle = &self.delivery.bundles[&id];
        let loses_nothing = match (bundle.released(cluster), bundle.goal(version.content, cluster)) {
            (Some(from), Some(to)) => {
                self.library.removals(from.variant, Some(to.variant)).is_some_and(|all| all.is_empty())
            }
            (from, _) => from.is_none(),
        };
        loses_nothing && self.delivery.spec_in(app.id, version, id).policy.revert_if_cut_off.is_none()
    }
}

/// Those of the clusters about which the bundle stores more than an ordinary entry.
fn special(bundle: &Bundle, among: &Clusters) -> Clusters {
    let mut special = (bundle.approved.all() | places::clusters_of(&bundle.pulls.all())) & among;
    special.extend(among.iter().filter(|cluster| bundle.pull_progress.contains_key(cluster)));
    for (name, entries) in &bundle.entries {
        let statuses = [Status::Removing, Status::Compared, Status::Stray, Status::CutOff];
        special |= statuses.iter().map(|status| entries.status.get(status) & among).union();
        special.extend(among.iter().filter(|cluster| {
            entries.permits.contains_key(cluster)
                || entries.fitted.contains_key(cluster)
                || entries.listed.contains_key(cluster)
                || entries.shelved.contains_key(cluster)
                || *name != bundle.spec.name && entries.generations.contains_key(cluster)
        }));
    }
    special
}

impl Delivery {
    /// Gives the rest of a group the update that its first cluster has just been given.
    pub(super) fn repeat(&mut self, scene: Scene<'_>, step: &Step, others: &Clusters) {
        if others.is_empty() {
            return;
        }
        let before = &scene.delivery.bundles[&step.bundle];
        let entries = &mut self.bundle_mut(step.bundle).entries[&before.spec.name];
        entries.released.copy(&before.goals[&step.version.content], others);
        entries.status.clear(others);
        entries.status.add(Status::Fresh, others);
        entries.generations.extend(others.iter().map(|cluster| (cluster, scene.now.next_generation(cluster))));
    }
}
