//! Rule 10: a restore adopts, and asks. So does an application whose bundles come from others.

use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_releases::facts::{AppId, Cluster, Clusters, Union, places};
use hub_releases::rules::restore;
use proto_model::assign::Entry;
use proto_model::delta::Recount;

use crate::content::Renderer;
use crate::facts::{Delivery, Pairs};
use crate::library::Library;

impl Delivery {
    /// Turns a backup into the state of a running hub. Every cluster is held until it has [reported](Self::resync), and
    /// each source's next publish makes new releases.
    pub fn restore(&mut self) {
        for id in self.rules.applications.ids() {
            let app = &mut self.rules.applications[id];
            restore::end_history(app);
            app.deployments.unconfirmed.set((), app.deployments.stage.all());
        }
    }

    /// Takes a spoke's word for all that it runs. `generation` is the next one that it will be sent.
    /// If it has a bundle that the hub does not know, publish that source again.
    pub fn resync(&mut self, library: Library<'_>, cluster: Cluster, generation: u64, recounts: &[Recount]) {
        for id in Vec::from_iter(self.bundles.keys().copied()) {
            self.bundle_mut(id).forget_entries(cluster);
        }
        for Recount { bundle: name, entry, objects, orphans } in recounts {
            let id = self.names.get(name).copied().unwrap_or_else(|| self.add_bundle(name));
            let entries = self.bundle_mut(id).entries.entry(name.clone()).or_default();
            let (pair, permit) = match entry {
                Entry::Run(run) => {
                    (Some(Pair { variant: run.variant, variables: library.add(run.variables.encode()) }), &run.permit)
                }
                Entry::Remove(permit) => (None, permit),
            };
            entries.assign(cluster, pair);
            entries.issue(cluster, permit.clone(), generation);
            if pair.is_some_and(|pair| library.identities(pair).is_none()) {
                let listed = Identities { objects: objects.clone(), orphans: *orphans, ..Identities::default() };
                entries.listed.insert(cluster, library.add(listed.encode()));
            }
        }
        self.resynced.put(&(), cluster, true);
    }

    pub(crate) fn adopt_resynced(&mut self, library: Library<'_>) {
        let clusters = std::mem::take(&mut self.resynced).all();
        if clusters.is_empty() {
            return;
        }
        for app in self.rules.applications.ids() {
            self.place(library, app);
            self.adopt(library, app, &clusters, &clusters);
        }
    }

    /// Lets the clusters start afresh with their entries. The `unconfirmed` ones wait unless they run Git's head.
    pub fn adopt(&mut self, library: Library<'_>, id: AppId, clusters: &Clusters, unconfirmed: &Clusters) {
        let stages = self.app(id).deployments.stage.clone();
        let own = places::within(&stages.all(), clusters);
        let mut renderer = Renderer::new(self, library);
        let mut goals = Vec::new();
        for (member, bundle) in self.members(id) {
            let mut goal = Pairs::default();
            for cluster in bundle.assigned() & clusters {
                // A cluster that has changed stages can still run the bundles of its former one.
                let in_stage = places::find(stages.get(&bundle.spec.stage()), cluster);
                let place = in_stage.or_else(|| places::find(&own, cluster));
                place.into_iter().for_each(|place| goal.put(place, bundle.released(cluster)));
            }
            renderer.add(bundle.spec.line, &goal, &own);
            goals.push((member, goal));
        }
        let rendering = renderer.finish();
        let running = goals.iter().map(|(_, goal)| goal.clusters()).union();
        let app = &mut self.rules.applications[id];
        let content = restore::adopt(app, &own, (&running, &rendering), &places::within(&own, unconfirmed));
        for (member, adopted) in goals {
            let bundle = self.bundle_mut(member);
            bundle.edit_goal(content, |goal| goal.copy(&adopted, &running));
            bundle.unassigned.clear(clusters);
        }
        self.records[&id].starting.clear(&own);
    }
}
