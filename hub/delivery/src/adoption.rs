//! Rule 10: a restore adopts, and asks. So does an application whose bundles come from others.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_releases::facts::{AppId, Cluster, Clusters, Site, Union, places};
use hub_releases::rules::restore;
use proto_model::Digest;
use proto_model::assign::Entry;
use proto_model::delta::Recount;

use crate::content::Renderer;
use crate::facts::{BundleId, Delivery, Pairs, Recounted, Status};
use crate::library::{BodyKind, Library};

impl Delivery {
    /// Turns a backup into the state of a running hub. Every cluster is held until it has [reported](Self::resync), and
    /// each source's next publish makes new releases.
    pub fn restore(&mut self) {
        let managed = self.rules.sites.get(&Site::Managed).clone();
        for id in self.rules.applications.ids() {
            let app = &mut self.rules.applications[id];
            restore::end_history(app);
            app.deployments.unconfirmed.set((), app.deployments.stage.all() & &managed);
        }
    }

    /// Holds a new application if the lost hub may have known it, and stopped it. `before` is the state before the publish.
    pub(crate) fn hold_if_restored(&mut self, before: &Self, source: &str, id: AppId) {
        let mut unread =
            before.rules.applications.iter().filter(|app| app.header.first_release > 0 && app.live().is_empty());
        if before.rules.awaits_resume
            || unread.any(|app| before.members(app.id).any(|(_, bundle)| bundle.spec.source() == source))
        {
            let own = self.app(id).deployments.stage.all();
            let managed = places::within(&own, &places::clusters_of(self.rules.sites.get(&Site::Managed)));
            self.rules.applications[id].deployments.unconfirmed.add((), &managed);
        }
    }

    /// Takes a spoke's word for the entries that differ from the hub's. [`Self::finish_resync`] must follow the last call.
    pub fn resync(&mut self, cluster: Cluster, held: &[Recounted], gone: &[String]) {
        for name in gone {
            if let Some(id) = self.names.get(name).copied() {
                self.bundle_mut(id).forget_entry(name, cluster);
            }
        }
        for Recounted { bundle: name, run, permit, objects } in held {
            let id = self.found_bundle(name);
            let entries = self.bundle_mut(id).entries.entry(name.clone()).or_default();
            entries.assign(cluster, *run);
            entries.issue(cluster, permit.clone(), 0);
            entries.listed.extend(objects.map(|objects| (cluster, objects)));
        }
    }

    /// For a spoke that has lost its ledger. The hub may not send it what only that spoke had named, so it starts afresh
    /// without those entries.
    pub fn forget_claims(&mut self, cluster: Cluster) {
        let all = self.bundles.values().flat_map(|bundle| bundle.entries.iter().map(move |named| (bundle, named)));
        let claimed = all.filter(|(bundle, (_, entries))| !self.is_own_content(bundle, entries, cluster));
        let gone = Vec::from_iter(claimed.map(|(_, (name, _))| name.clone()));
        if !gone.is_empty() {
            self.resync(cluster, &[], &gone);
            self.finish_resync(cluster);
        }
    }

    /// Adds a bundle that only a spoke has named. Unless Git declares it, its removal has no waves: the hub does not know
    /// its policy, and a person approves each deletion.
    pub(crate) fn found_bundle(&mut self, name: &str) -> BundleId {
        if let Some(id) = self.names.get(name) {
            return *id;
        }
        let id = self.add_bundle(name);
        self.bundle_mut(id).edit_spec(|spec| spec.policy = Arc::new(RolloutPolicySpec::single_wave()));
        id
    }

    /// The next plan adopts the cluster's entries. If it has a bundle that the hub did not know, publish that source again.
    pub fn finish_resync(&mut self, cluster: Cluster) {
        for (id, before) in self.bundles.clone() {
            for (name, entries) in before.entries.iter().filter(|(_, entries)| entries.is_sent_to(cluster)) {
                let own = &mut self.bundle_mut(id).entries[name];
                // The spoke has had this entry all along, so its reports count whatever their generation.
                own.issue(cluster, entries.permit(cluster), 0);
                own.status.put(&Status::Fresh, cluster, entries.released.get(cluster).is_some());
            }
            if before.approved.key_of(cluster).is_some() {
                self.bundle_mut(id).approved.clear(&[cluster].into());
            }
        }
        self.resynced.put(&(), cluster, true);
    }

    /// Compares what a spoke runs with the hub's record. Returns the arguments of [`Self::resync`].
    /// `store` gets the variable tables and object lists that they name.
    pub fn compare_recounts(
        &self,
        cluster: Cluster,
        recounts: Vec<Recount>,
        has_variant: impl Fn(&Digest) -> bool,
        mut store: impl FnMut(BodyKind, Vec<u8>) -> Digest,
    ) -> (Vec<Recounted>, Vec<String>) {
        let all = self.bundles.values().flat_map(|bundle| &bundle.entries);
        let mut recorded = BTreeMap::from_iter(all.filter(|(_, entries)| entries.generations.contains_key(&cluster)));
        let mut held = Vec::new();
        for Recount { bundle, entry, objects, orphans } in recounts {
            let known = recorded.remove(&bundle).filter(|entries| entries.is_sent_to(cluster));
            let (run, permit) = match entry {
                Entry::Run(run) => {
                    let variables = store(BodyKind::Variables, run.variables.encode());
                    (Some(Pair { variant: run.variant, variables }), run.permit)
                }
                Entry::Remove(permit) => (None, permit),
            };
            let is_lost = run.is_some_and(|pair| !has_variant(&pair.variant));
            if is_lost || known.is_none_or(|entries| entries.pair(cluster) != run || entries.permit(cluster) != permit)
            {
                let listed = Identities { objects, orphans, ..Identities::default() };
                let objects = is_lost.then(|| store(BodyKind::Identities, listed.encode()));
                held.push(Recounted { bundle, run, permit, objects });
            }
        }
        (held, recorded.into_keys().cloned().collect())
    }

    /// Call it before the application's releases stop describing these clusters.
    pub(crate) fn note_brought(&mut self, id: AppId, clusters: &Clusters) {
        let before = self.clone();
        for (member, bundle) in before.members(id) {
            for entries in bundle.entries.values() {
                let running = entries.released.clusters() & clusters;
                let own = running.iter().filter(|cluster| before.is_own_content(bundle, entries, *cluster));
                let own = own.filter_map(|cluster| Some((cluster, entries.released.get(cluster)?.variant)));
                self.bundle_mut(member).brought.extend(own);
            }
        }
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
            for cluster in (bundle.assigned() & clusters) - bundle.with_status(Status::Compared) {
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
