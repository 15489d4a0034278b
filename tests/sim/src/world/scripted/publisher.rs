//! Publishes a team's commits with the hub's own parser and goals, in the same order as the server.

use std::rc::Rc;
use std::sync::Arc;

use hub_core::desired::publish::{self, DesiredBundle, Head};
use hub_core::desired::{
    self, BundleGoals, ClusterFacts, Goals, Inputs, RenderPlan, Renderings, SharedDeclarations, SourceRecipes, Tools,
};
use hub_core::leader::freezes;
use hub_core::source::catalog::{self, Catalog, Defect, Guard};
use hub_core::source::tree::{File, Mode, Snapshot};
use hub_core::state::command::{Command, OperatorAction, Pair};
use proto_model::Digest;

use crate::guarantees::event::Event;
use crate::guarantees::git::{Commit, commit_id, commit_number};
use crate::repo::SOURCE;
use crate::team::files::files;
use crate::world::World;

/// The head of the branch, parsed.
#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) head: Rc<Commit>,
    pub(super) defects: Vec<Defect>,
    snapshot: Snapshot,
    parsed_files: catalog::Cache,
    catalog: Catalog,
    recipes: SourceRecipes,
    renderings: Renderings,
    /// The clusters for which goals were last computed.
    clusters: Vec<ClusterFacts>,
}

impl World {
    pub(crate) fn push(&mut self, commit: Rc<Commit>) {
        self.record(Event::Pushed(Rc::clone(&commit)));
        let files = files(&self.script.setup, &commit.tree).into_iter().map(|(path, text)| {
            let id = Digest::of(text.as_bytes()).to_string();
            (path, File { id, mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) })
        });
        let source = &mut self.script.source;
        source.snapshot = Snapshot { commit: commit_id(commit.number), files: files.collect(), ..Snapshot::default() };
        source.head = commit;
        let parsed = catalog::parse(&source.snapshot, SOURCE, None, &mut source.parsed_files);
        source.recipes = desired::source_recipes(&parsed.catalog, &source.snapshot, "1.33".into());
        source.catalog = parsed.catalog;
        match parsed.defects.iter().chain(&source.recipes.defects).find(|defect| !defect.note).cloned() {
            Some(defect) => self.record_violation("repository", format!("{defect:?}")),
            None => self.publish_head(),
        }
    }

    pub(super) fn publish_if_clusters_changed(&mut self) {
        if self.assignable_clusters() != self.script.source.clusters {
            self.publish_head();
        }
    }

    pub(super) fn publish_head(&mut self) {
        self.approve_force_push();
        self.commit_commands(freezes::additions(&self.hub.committed, self.script.source.catalog.freezes.values()));
        let declared = self.script.source.catalog.clusters.iter();
        let labels = declared.map(|(name, cluster)| (name.clone(), cluster.labels.clone())).collect();
        self.commit_commands(publish::declare(&self.hub.committed, SOURCE, &labels));
        self.script.source.clusters = self.assignable_clusters();
        let goals = self.compute_goals();
        let source = &self.script.source;
        let head = Head {
            source: SOURCE.into(),
            commit: source.snapshot.commit.clone(),
            catalog: Digest::of(source.snapshot.commit.as_bytes()),
            defects: Digest::of(format!("{:?}", goals.defects).as_bytes()),
            gap: goals.gap(&source.catalog, &source.clusters),
            held: goals.held.into_keys().chain(goals.awaited.into_keys()).collect(),
            bundles: goals.bundles.into_iter().map(|(name, goal)| (name, self.store_goal(goal))).collect(),
            ..Head::default()
        };
        self.script.source.defects = goals.defects;
        self.commit_commands(publish::publish(&self.hub.committed, &head));
        self.commit_commands(freezes::removals(&self.hub.committed, &self.script.source.catalog));
    }

    fn approve_force_push(&mut self) {
        let accepted =
            self.hub.committed.sources.get(SOURCE).and_then(|source| commit_number(&source.head.as_ref()?.commit));
        if accepted.is_none_or(|accepted| self.script.source.head.includes(accepted)) {
            return;
        }
        let commit = self.script.source.snapshot.commit.clone();
        self.commit_commands([Command::Rewind { source: SOURCE.into(), commit: commit.clone() }]);
        if let Err(refusal) = self.request(OperatorAction::ApproveRewind { source: SOURCE.into(), commit }) {
            self.record_violation("repository", refusal);
        }
    }

    fn assignable_clusters(&self) -> Vec<ClusterFacts> {
        let assignable = self.hub.committed.clusters.iter().filter(|(_, cluster)| cluster.is_assignable());
        assignable.map(|(name, cluster)| ClusterFacts::of(name, cluster)).collect()
    }

    fn compute_goals(&mut self) -> Goals {
        let Source { catalog, recipes, clusters, renderings, snapshot, .. } = &mut self.script.source;
        let inputs = Inputs {
            catalog,
            common: &SharedDeclarations::of([&*catalog]),
            source_recipes: recipes,
            clusters,
            renderings: &Renderings::default(),
            tools: &Tools::default(),
        };
        for input in RenderPlan::of(inputs, |input| !renderings.done.contains_key(&input.digest)).inputs() {
            let manifests =
                input.files.iter().filter_map(|file| serde_json::from_slice(snapshot.read(&file.path)?).ok());
            let rendering = self.bodies.add_rendering(&input.settings, manifests);
            renderings.done.extend(rendering.map(|rendering| (input.digest, rendering)));
        }
        desired::goals(Inputs { renderings, ..inputs }, &Guard::default())
    }

    fn store_goal(&mut self, goal: BundleGoals) -> DesiredBundle {
        goal.checked.values().for_each(|checked| self.bodies.add_checked(checked));
        let pairs = goal.pairs.into_iter().map(|(content, clusters)| {
            (Pair { variant: content.variant, variables: self.bodies.add_variables(content.variables) }, clusters)
        });
        DesiredBundle {
            path: goal.path,
            guard: goal.guard,
            policy: Some(goal.policy),
            goal: pairs.collect(),
            site_dependencies: goal.site_dependencies,
            stage: goal.stage,
        }
    }
}
