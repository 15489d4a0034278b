//! Puts each cluster into the stages that target it.
//!
//! | Git's head | The cluster |
//! |---|---|
//! | targets it in another stage instead | takes its place along, and keeps what it runs until that stage has something for it |
//! | targets it in a further stage | gets a further place |
//! | no longer targets it | keeps its place if it has run anything, because the removal is a release, and can be rolled back |

use hub_releases::facts::{AppId, Clusters, Column, Union, places};
use hub_releases::policy::Stage;
use hub_releases::reports;
use hub_releases::rules::commits;

use crate::facts::{Delivery, unrendered};
use crate::library::Library;

impl Delivery {
    /// Returns whether any place has changed.
    pub(crate) fn place(&mut self, library: Library<'_>, app: AppId) -> bool {
        let stages = self.stages(app);
        let has_changed = stages != self.app(app).deployments.stage;
        if has_changed {
            self.set_stages(library, app, stages);
        }
        has_changed
    }

    fn stages(&self, app: AppId) -> Column<Stage> {
        let before = &self.app(app).deployments.stage;
        let mut targeted = Column::default();
        self.members(app).for_each(|(_, bundle)| targeted.add(bundle.spec.stage(), &bundle.wanted.clusters()));
        let mut stages = Column::default();
        before.iter().for_each(|(stage, own)| stages.set(*stage, places::within(own, targeted.get(stage))));
        let mut vacated = before.all() - stages.all();
        let mut taken = before.all();
        for (stage, clusters) in targeted.iter() {
            let entering = clusters - places::clusters_of(stages.get(stage));
            let mut found = &entering - places::clusters_of(&taken);
            for cluster in entering - &found {
                let own = places::find(&vacated, cluster);
                found.extend(own.or_else(|| places::of_cluster(cluster).find(|place| !taken.contains(*place))));
            }
            vacated -= &found;
            taken |= &found;
            stages.add(*stage, &found);
        }
        for (stage, own) in before.split(&vacated) {
            stages.add(*stage, &self.still_needed(app, *stage, &own));
        }
        // A restored hub can find a bundle in a cluster that it knew nothing of.
        for (_, bundle) in self.members(app) {
            stages.add(bundle.spec.stage(), &(bundle.assigned() - places::clusters_of(&stages.all())));
        }
        stages
    }

    fn still_needed(&self, app: AppId, stage: Stage, among: &Clusters) -> Clusters {
        let bundles = self.members(app).map(|(_, bundle)| bundle);
        let entries = bundles.clone().flat_map(|bundle| bundle.entries.values());
        let entries = entries.flat_map(|entries| {
            among.iter().filter(|place| entries.generations.contains_key(&places::cluster_of(*place)))
        });
        let own = bundles.clone().filter(|bundle| bundle.spec.stage() == stage);
        let is_declared = own.clone().any(|bundle| bundle.spec.is_declared);
        let released = own.flat_map(|bundle| bundle.goals.values()).map(|goal| goal.clusters() & among).union();
        let deployed = Clusters::from_iter(entries) & &released;
        let has_run = &released & self.app(app).deployments.runs.all();
        if is_declared { has_run | deployed } else { deployed }
    }

    /// A place that enters a stage lacks that stage's content in every release.
    pub(crate) fn set_stages(&mut self, library: Library<'_>, id: AppId, stages: Column<Stage>) {
        let before = self.clone();
        let mut app = self.app(id).clone();
        let moved = app.deployments.stage.difference(&stages).all();
        self.note_brought(id, &places::clusters_of(&moved));
        let gone = &moved - stages.all();
        reports::emptied(&mut app, &gone);
        app.deployments.unconfirmed.clear(&gone);
        for (member, bundle) in before.members(id) {
            let entering = stages.get(&bundle.spec.stage()) & &moved;
            bundle
                .goals
                .keys()
                .for_each(|content| self.bundle_mut(member).edit_goal(*content, |goal| goal.set(&moved, None)));
            for release in app
                .releases
                .iter()
                .filter(|release| before.records[&id].releases[&release.number].members.contains_key(&member))
            {
                self.bundle_mut(member).edit_goal(release.content, |goal| goal.set(&entering, Some(unrendered())));
            }
            self.refresh(member, &entering);
        }
        commits::place(&mut app, stages, |release, moved| self.rendering(library, id, release.content, moved));
        // The rules have copied what those places run.
        for (adopted, own) in app.deployments.runs.split(&moved) {
            for (original, own) in before.app(id).deployments.runs.split(&own) {
                for (member, bundle) in before.members(id) {
                    let Some(pairs) = bundle.goals.get(&original.content) else { continue };
                    self.bundle_mut(member).edit_goal(adopted.content, |goal| goal.copy(pairs, &own));
                }
            }
        }
        self.records[&id].starting.clear(&moved);
        self.rules.applications[id] = app;
    }
}
