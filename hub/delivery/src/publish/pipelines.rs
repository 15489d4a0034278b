//! Rule 8: what belongs together is declared. Groups a source's bundles into applications and stages.
//!
//! Bundles are one stage if they have the same `application`, the same policy and the same stage before them. A first stage
//! and all that are promoted from it are one application of the rules.
//!
//! Bundles and stages can come and go. But when a bundle moves to another application or stage, the releases so far no
//! longer describe either. Both then start afresh from what the clusters run, as after a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::limits::STAGES_MAX;
use hub_releases::facts::{AppId, Clusters, Union, places};
use hub_releases::policy::Stage;
use hub_releases::rules::commits;

use super::head::Defect;
use crate::content::fields;
use crate::facts::{BundleId, Delivery, Home, Record, Spec};

/// The key that the bundles of a stage share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Application { name: String, policy: String },
    Alone(BundleId),
}

/// The bundles of each stage, by the groups from the first stage to that one. So a stage follows its upstream.
type Pipeline = BTreeMap<Vec<Group>, Vec<BundleId>>;

#[derive(Default)]
pub(crate) struct Grouped {
    pub(super) defects: Vec<Defect>,
    /// The applications that are new.
    pub(super) fresh: Vec<AppId>,
}

impl Delivery {
    pub(crate) fn group(&mut self, source: &str) -> Grouped {
        let mut grouped = Grouped::default();
        let pipelines = self.pipelines(source, &mut grouped.defects);
        let mut claims = BTreeMap::<AppId, usize>::new();
        pipelines
            .iter()
            .flat_map(|pipeline| self.apps_of(pipeline))
            .for_each(|app| *claims.entry(app).or_default() += 1);
        let (kept, changed): (Vec<_>, Vec<_>) = pipelines.into_iter().partition(|pipeline| {
            self.is_continued(pipeline) && self.apps_of(pipeline).iter().all(|app| claims[app] == 1)
        });
        for app in BTreeSet::from_iter(changed.iter().flat_map(|pipeline| self.apps_of(pipeline))) {
            self.dissolve(app);
        }
        for pipeline in kept.iter().chain(&changed) {
            let known = self.apps_of(pipeline).first().copied();
            let app = known.unwrap_or_else(|| self.add_app(&mut grouped.fresh));
            pipeline.values().for_each(|members| self.settle_stage(app, members));
        }
        // A bundle that has left Git is removed by itself.
        let own =
            self.bundles.iter().filter(|(_, bundle)| bundle.spec.source() == source && bundle.spec.home.is_none());
        let strays = own.filter(|(_, bundle)| !bundle.spec.is_declared && !bundle.entries.is_empty());
        for id in Vec::from_iter(strays.map(|(id, _)| *id)) {
            let app = self.add_app(&mut grouped.fresh);
            self.settle_stage(app, &[id]);
        }
        grouped
    }

    /// Leaves out those that have a defect, or a stage that the hub knows nothing of yet.
    fn pipelines(&self, source: &str, defects: &mut Vec<Defect>) -> Vec<Pipeline> {
        let mut pipelines = BTreeMap::<Group, Pipeline>::new();
        let mut starts = BTreeMap::<&str, (Group, &Spec)>::new();
        let mut split = BTreeSet::new();
        for (id, bundle) in
            self.bundles.iter().filter(|(_, bundle)| bundle.spec.source() == source && bundle.spec.is_declared)
        {
            let spec = &bundle.spec;
            let path = match self.path(*id) {
                Ok(path) => path,
                Err(other) => {
                    defects.push(Defect::Awaits { bundle: spec.name.clone(), other });
                    continue;
                }
            };
            if let Some(application) = &spec.application {
                let (start, other) = starts.entry(application).or_insert_with(|| (path[0].clone(), spec));
                if *start != path[0] {
                    split.extend([start.clone(), path[0].clone()]);
                    for (bundle, other) in [(&spec.name, &other.name), (&other.name, &spec.name)] {
                        let (bundle, other, application) = (bundle.clone(), other.clone(), application.clone());
                        defects.push(Defect::SplitApplication { bundle, other, application });
                    }
                }
            }
            pipelines.entry(path[0].clone()).or_default().entry(path).or_default().push(*id);
        }
        pipelines.into_iter().filter(|(start, _)| !split.contains(start)).map(|(_, pipeline)| pipeline).collect()
    }

    /// The error names an earlier stage that has no valid declaration.
    fn path(&self, id: BundleId) -> Result<Vec<Group>, String> {
        let mut path = Vec::new();
        let mut next = Some(id);
        while let Some(id) = next {
            let spec = self.bundles.get(&id).map(|bundle| &bundle.spec).ok_or("its earlier stage")?;
            if !spec.is_declared || path.len() > STAGES_MAX {
                return Err(spec.name.clone());
            }
            let application = spec.application.clone();
            path.push(
                application
                    .map_or(Group::Alone(id), |name| Group::Application { name, policy: spec.policy_name.clone() }),
            );
            next = spec.promoted_from;
        }
        path.reverse();
        Ok(path)
    }

    fn homes_of(&self, members: &[BundleId]) -> BTreeSet<Home> {
        members.iter().filter_map(|id| self.bundles[id].spec.home).collect()
    }

    fn apps_of(&self, pipeline: &Pipeline) -> BTreeSet<AppId> {
        pipeline.values().flat_map(|members| self.homes_of(members)).map(|home| home.app).collect()
    }

    /// Whether its known bundles are together as before, and its new ones run nowhere.
    fn is_continued(&self, pipeline: &Pipeline) -> bool {
        let homes = Vec::from_iter(pipeline.values().map(|members| self.homes_of(members)));
        let mut bundles = pipeline.values().flatten().map(|id| &self.bundles[id]);
        self.apps_of(pipeline).len() <= 1
            && homes.iter().all(|own| own.len() <= 1)
            && BTreeSet::from_iter(homes.iter().flatten()).len() == homes.iter().flatten().count()
            && bundles.all(|bundle| bundle.spec.home.is_some() || bundle.entries.is_empty())
    }

    fn add_app(&mut self, fresh: &mut Vec<AppId>) -> AppId {
        self.counters.app += 1;
        commits::declare(&mut self.rules, self.counters.app, Arc::default());
        self.records.insert(self.counters.app, Record::default());
        fresh.push(self.counters.app);
        self.counters.app
    }

    fn dissolve(&mut self, app: AppId) {
        self.note_brought(app, &places::clusters_of(&self.app(app).deployments.stage.all()));
        commits::remove(&mut self.rules, app);
        for id in self.records.remove(&app).unwrap_or_default().members {
            let bundle = self.bundle_mut(id);
            bundle.goals.clear();
            bundle.approved = Default::default();
            bundle.pulls = Default::default();
            bundle.pull_progress.clear();
            bundle.edit_spec(|spec| spec.home = None);
            if !bundle.spec.is_declared && bundle.entries.is_empty() {
                self.remove_bundle(id);
            }
        }
    }

    /// Gives the new bundles of a stage their home.
    fn settle_stage(&mut self, app: AppId, members: &[BundleId]) {
        let stage = self.homes_of(members).first().map_or_else(|| self.free_stage(app), |home| home.stage);
        for id in members.iter().filter(|id| self.bundles[*id].spec.home.is_none()).copied().collect::<Vec<_>>() {
            let spec = &self.bundles[&id].spec;
            let inherited =
                spec.promoted_from.and_then(|upstream| self.bundles.get(&upstream)).map(|bundle| bundle.spec.line);
            let mut peers = self.members(app).filter(|(_, bundle)| bundle.spec.stage() == stage);
            let mut line = inherited.unwrap_or_else(|| fields::child(0, &spec.name));
            if peers.any(|(_, bundle)| bundle.spec.line == line) {
                line = fields::child(line, id.to_be_bytes());
            }
            drop(peers);
            self.bundle_mut(id).edit_spec(|spec| (spec.home, spec.line) = (Some(Home { app, stage }), line));
            self.records[&app].members.insert(id);
        }
    }

    /// One that no member, release or pause names.
    fn free_stage(&self, app: AppId) -> Stage {
        let released = self.app(app).releases.iter().map(|release| release.marks.stages.len());
        let paused = self.app(app).header.paused.iter().map(|stage| stage + 1);
        self.members(app).map(|(_, bundle)| bundle.spec.stage() + 1).chain(released).chain(paused).max().unwrap_or(0)
    }

    /// The clusters of a new application that must wait for a person, because something kept them from Git's last head or
    /// would have kept them from the next. `self` is the state before the publish.
    pub(super) fn unfinished(&self, members: &BTreeSet<BundleId>) -> Clusters {
        let bundles = members.iter().filter_map(|id| self.bundles.get(id));
        let clusters = bundles.map(|bundle| {
            let assigned = bundle.assigned();
            let all = bundle.wanted.clusters() | &assigned;
            let Some(app) = bundle.spec.home.map(|home| self.app(home.app)) else { return assigned };
            let mut stops = app.header.stops.iter().filter(|stop| stop.lifted_from.is_none());
            if !app.header.paused.is_empty() || stops.any(|stop| app.last_finished(stop.stage) <= Some(stop.release)) {
                return all;
            }
            let behind = all.iter().filter(|cluster| bundle.released(*cluster) != bundle.wanted.get(*cluster));
            Clusters::from_iter(behind) | places::clusters_of(&app.deployments.unconfirmed.all())
        });
        clusters.union()
    }
}
