//! Publishes a team's commits with the hub's own parser and goals, in the same order as the server.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use hub_core::leader::freezes;
use hub_core::per_cluster::PerClusterPlan;
use hub_core::publish;
use hub_core::state::command::{Command, OperatorAction, Publish};
use hub_delivery::{Desired, NewBodies, Origin, SourceGoals};
use hub_desired::desired::{
    self, ClusterFacts, GoalCache, Goals, Inputs, PreviousGoals, Purpose, RenderInput, RenderPlan, Renderings,
    SharedDeclarations, SourceRecipes, Tools,
};
use hub_desired::source::catalog::{self, Catalog, Guard};
use hub_desired::source::tree::{File, Mode, Snapshot, is_declaration};
use hub_views::status::HeadDefects;
use proto_model::Digest;

use crate::guarantees::event::Event;
use crate::guarantees::git::{Cluster, Commit, commit_id, commit_number};
use crate::repo::SOURCE;
use crate::team::files::files;
use crate::world::World;

#[derive(Debug, Default)]
pub(in crate::world) struct Source {
    pub(super) head: Rc<Commit>,
    pub(in crate::world) defects: HeadDefects,
    /// Indexed by commit number.
    pub(super) commits: Vec<Rc<ParsedCommit>>,
    parsed_files: catalog::Cache,
    pub(super) renderings: Renderings,

    /// The clusters for which goals were last computed.
    clusters: Vec<ClusterFacts>,
    computed: Option<Computed>,
    /// The bundles that have been held since an edit, which counts when they are published.
    unpublished: BTreeSet<String>,
    /// Whether an earlier commit has been rendered since the last publish.
    pub(in crate::world) has_backfilled: bool,
    /// The cluster whose late values are not checked for now.
    pub(super) delayed: Option<Cluster>,
    /// How often the hub has begun to render the same files differently.
    renderer_changes: u32,
}

/// The inputs of the last goals.
#[derive(Debug)]
struct Computed {
    parsed: Rc<ParsedCommit>,
    clusters: Vec<ClusterFacts>,
    cache: GoalCache,
}

#[derive(Debug, Default)]
pub(in crate::world) struct ParsedCommit {
    pub(super) snapshot: Snapshot,
    pub(in crate::world) catalog: Catalog,
    pub(super) recipes: SourceRecipes,
}

impl Source {
    pub(in crate::world) fn parsed_head(&self) -> Rc<ParsedCommit> {
        self.commits.last().cloned().unwrap_or_default()
    }

    pub(in crate::world) fn catalog(&self) -> Option<&Catalog> {
        self.commits.last().map(|head| &head.catalog)
    }
}

impl World {
    pub(crate) fn push(&mut self, commit: Rc<Commit>) {
        self.record(Event::Pushed(Rc::clone(&commit)));
        let files = files(&self.script.setup, &commit.tree).into_iter().map(|(path, text)| {
            let id = Digest::of(text.as_bytes()).to_string();
            (path, File { id, mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) })
        });
        let source = &mut self.script.source;
        let snapshot = Snapshot { commit: commit_id(commit.number), files: files.collect(), ..Snapshot::default() };
        let parsed = catalog::parse(&snapshot, SOURCE, None, &mut source.parsed_files);
        let recipes = desired::source_recipes(&parsed.catalog, &snapshot, "1.33".into());
        let error = parsed.defects.iter().chain(&recipes.defects).find(|defect| !defect.note).cloned();
        source.head = commit;

        source.commits.push(Rc::new(ParsedCommit { snapshot, catalog: parsed.catalog, recipes }));
        match error {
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
        let parsed = self.script.source.parsed_head();
        self.approve_force_push();
        self.commit_commands(freezes::additions(&self.hub.committed, parsed.catalog.freezes.values()));
        self.commit_commands(publish::declare_catalog(&self.hub.committed, SOURCE, &parsed.catalog));
        self.script.source.clusters = self.assignable_clusters();
        // Half of the checks at a time, so that goals are published unchecked and filled.
        while self.violation.is_none() {
            let mut checks = self.publish_goals(&parsed);
            let delayed = self.script.source.delayed;
            checks.retain(|input| input.instance.as_ref().is_some_and(|instance| Some(&*instance.cluster) != delayed));
            if checks.is_empty() {
                break;
            }
            self.render_manifests(&parsed.snapshot, &checks[..checks.len().div_ceil(2)]);
        }
        self.commit_commands(freezes::removals(&self.hub.committed, &parsed.catalog));
    }

    /// The restored hub has none of the lost one's goals.
    pub(super) fn publish_after_restore(&mut self) {
        self.script.source.computed = None;
        self.publish_head();
    }

    /// Publishes again after a backfill, or if a spoke has brought a bundle that the restored hub did not know.
    pub(super) fn publish_if_due(&mut self) {
        let has_unplaced = self.hub.committed.bundles().any(|(_, bundle)| bundle.spec.home.is_none());
        if std::mem::take(&mut self.script.source.has_backfilled) || has_unplaced {
            self.publish_head();
        }
    }

    /// Renders every Deployment with another annotation from now on, as after an upgrade of the hub or of Helm.
    pub(crate) fn change_rendering(&mut self) {
        let source = &mut self.script.source;
        source.renderer_changes += 1;

        source.renderings = Renderings::default();
        source.computed = None;
        self.record(Event::RenderingChanged);
        self.publish_head();
    }

    pub(crate) fn delay_late_checks(&mut self, cluster: Option<Cluster>) -> Option<()> {
        (std::mem::replace(&mut self.script.source.delayed, cluster) != cluster).then(|| self.publish_head())
    }

    /// Returns the renderings that are missing.
    fn publish_goals(&mut self, parsed: &Rc<ParsedCommit>) -> Vec<RenderInput> {
        let mut goals = self.compute_goals(parsed);
        let (commit, source) = (&parsed.snapshot.commit, &mut self.script.source);
        let publish = Publish {
            source: SOURCE.into(),
            commit: commit.clone(),
            catalog: Digest::of(commit.as_bytes()),
            defects: Digest::of(format!("{:?}", goals.defects).as_bytes()),
            gap: goals.gap(&parsed.catalog, &source.clusters),
            ..Publish::default()
        };
        let (missing, mut defects) = (std::mem::take(&mut goals.missing), std::mem::take(&mut goals.defects));
        let before = std::mem::take(&mut source.defects);
        let earlier = publish::earlier_heads(&self.hub.committed, SOURCE, commit, &before.defects, before.earlier);
        let removed_commits =
            (0..source.head.number).filter(|number| !source.head.includes(*number)).map(commit_id).collect();
        let publication =
            self.publication(SourceGoals { removed_commits, ..SourceGoals::new(goals, &parsed.catalog) }.into());
        if let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) {
            lead.is_publishing = true;
            lead.push_publication(publish, publication);
        }
        self.await_commands();
        defects.extend(self.findings().describe(&parsed.catalog, &defects));
        self.script.source.defects = HeadDefects { defects, earlier };
        if let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) {
            lead.is_publishing = false;
        }
        missing
    }

    fn is_head_accepted(&self) -> bool {
        let accepted = self.hub.committed.sources().get(SOURCE).and_then(|source| source.head.as_ref());
        accepted.is_some_and(|accepted| accepted.commit == commit_id(self.script.source.head.number))
    }

    fn approve_force_push(&mut self) {
        let accepted =
            self.hub.committed.sources().get(SOURCE).and_then(|source| commit_number(&source.head.as_ref()?.commit));
        if accepted.is_none_or(|accepted| self.script.source.head.includes(accepted)) {
            return;
        }
        let commit = commit_id(self.script.source.head.number);
        self.commit_commands([Command::Rewind { source: SOURCE.into(), commit: commit.clone() }]);
        if let Err(refusal) = self.request(OperatorAction::ApproveRewind { source: SOURCE.into(), commit }) {
            self.record_violation("repository", refusal);
        }
    }

    pub(super) fn assignable_clusters(&self) -> Vec<ClusterFacts> {
        let assignable = self.hub.committed.clusters().iter().filter(|(_, cluster)| cluster.is_assignable());
        assignable.map(|(name, cluster)| publish::cluster_facts(name, cluster)).collect()
    }

    fn compute_goals(&mut self, parsed: &Rc<ParsedCommit>) -> Goals<Desired> {
        let inputs = Inputs {
            catalog: &parsed.catalog,
            common: &SharedDeclarations::of([&parsed.catalog]),
            source_recipes: &parsed.recipes,
            clusters: &self.script.source.clusters.clone(),
            renderings: &Renderings::default(),
            tools: &Tools::default(),
        };
        let plan = RenderPlan::of(inputs, |input| !self.script.source.renderings.done.contains_key(&input.digest));
        self.render_manifests(&parsed.snapshot, &plan.inputs());
        let inputs = Inputs { renderings: &self.script.source.renderings.clone(), ..inputs };
        let mut plan = PerClusterPlan::new(&self.hub.committed, inputs);
        let computed = self.script.source.computed.take();
        let before = computed.as_ref().map(|last| {
            let common = SharedDeclarations::of([&last.parsed.catalog]);
            (last, common, publish::verified(&self.hub.committed, &last.cache))
        });
        let last = before.as_ref().map(|(Computed { parsed, clusters, .. }, common, cache)| PreviousGoals {
            inputs: Inputs { catalog: &parsed.catalog, common, source_recipes: &parsed.recipes, clusters, ..inputs },
            cache,
        });
        // Without an earlier computation, the hub has been upgraded or restored.
        let origin = if last.is_none() && self.is_head_accepted() { Origin::Inherited } else { Origin::Commit };
        let is_new = last.is_none() || !self.is_head_accepted();
        let unpublished = std::mem::take(&mut self.script.source.unpublished);
        let is_edited = |name: &str| is_new || unpublished.contains(name);
        let mut bodies = NewBodies::new();
        let mut goals = desired::goals_after(inputs, &Guard::default(), last, |name, goal| {
            let per_cluster = goal.per_cluster.clone();
            let mut desired = Desired::new(self.hub.committed.delivery(), &parsed.catalog, name, goal, &mut bodies);
            desired.inputs = hub_delivery::Inputs { is_edited: is_edited(name), origin, foreign: None };
            plan.add(name, &desired, &per_cluster);
            desired
        });
        plan.finish(&mut goals);
        let held = goals.held.keys().chain(goals.awaited.keys());
        self.script.source.unpublished = held.filter(|name| is_edited(name)).cloned().collect();
        bodies.into_values().for_each(|(_, body)| _ = self.bodies.add(body));
        let clusters = inputs.clusters.to_vec();
        self.script.source.computed = Some(Computed { parsed: Rc::clone(parsed), clusters, cache: goals.take_cache() });
        goals
    }

    pub(super) fn render_manifests(&mut self, snapshot: &Snapshot, inputs: &[RenderInput]) {
        let renderer_changes = self.script.source.renderer_changes;
        for input in inputs {
            let files =
                input.files.iter().filter(|file| !file.path.ends_with("Chart.yaml") && !is_declaration(&file.path));
            let manifests = files.filter_map(|file| serde_json::from_slice(snapshot.read(&file.path)?).ok());
            let instance = input.instance.as_ref().filter(|instance| instance.purpose != Purpose::LateCheck);
            let manifests = manifests.map(|mut manifest: serde_json::Value| {
                if let Some(instance) = instance.filter(|_| manifest["kind"] == "Secret") {
                    manifest["metadata"]["annotations"] = serde_json::json!({"password-of": instance.cluster});
                }
                if renderer_changes > 0 && manifest["kind"] == "Deployment" {
                    manifest["metadata"]["annotations"] = serde_json::json!({"renderer": renderer_changes.to_string()});
                }
                manifest
            });
            let rendering = self.bodies.add_rendering(&input.settings, manifests);
            self.script.source.renderings.done.extend(rendering.map(|rendering| (input.digest, rendering)));
        }
    }
}
