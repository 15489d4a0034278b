//! Computes a source's goals, and the commands that publish them. It blocks, so the publisher runs it beside the leader's
//! loop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::decisions::publish::{DefectsBody, Publication};
use hub_core::per_cluster::PerClusterPlan;
use hub_core::publish::{self, Findings};
use hub_core::state::command::{Command, Publish};
use hub_core::state::{Cluster, Fleet};
use hub_delivery::facts::Pairs;
use hub_delivery::{BodyKind, Desired, NewBodies, Origin, SourceGoals};
use hub_desired::desired::{
    self, BundleGoals, ClusterFacts, GoalCache, Goals, Inputs, RenderInput, SharedDeclarations,
};
use hub_desired::source::catalog::{Catalog, Defect, Guard};
use hub_desired::source::selector::Index;
use hub_store::StoreError;
use proto_model::Digest;

use super::cluster_changes::gets_goals;
use super::edits::{Edited, ForeignInputs, new_commits};
use super::inherited::Inherited;
use super::publisher::PreparedCommit;
use super::pushes::add_push;
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::commit_notes::{self, CommitNote};
use crate::storage::{BodyCache, Defects, stored_kind};

/// Keeps a command far below the size limit of an entry.
pub(super) const RENDERINGS_PER_COMMAND: usize = 400;
const _: () = assert!(RENDERINGS_PER_COMMAND * 2 * 40 < limits::ENTRY_BYTES_MAX);

pub(crate) fn assignable(fleet: &Fleet, used: &BTreeSet<&str>) -> impl Iterator<Item = ClusterFacts> {
    let clusters = fleet.clusters().iter().filter(|(_, cluster)| gets_goals(cluster));
    clusters.map(move |(name, cluster)| used_facts_of(name, cluster, used))
}

/// Leaves out other facts, so that a node count that nothing uses recomputes no goal.
pub(crate) fn used_facts_of(name: &str, cluster: &Cluster, used: &BTreeSet<&str>) -> ClusterFacts {
    let facts = cluster.facts().iter().filter(|(key, _)| used.contains(key.as_str()));
    ClusterFacts {
        number: cluster.number,
        name: name.to_owned(),
        labels: cluster.labels(),
        facts: facts.map(|(key, value)| (key.clone(), value.clone())).collect(),
        variables: cluster.reported_variables().cloned(),
    }
}

/// The inputs from which a source's goals were computed.
pub(super) struct GoalInputs {
    pub(super) head: Arc<PreparedCommit>,
    pub(super) all: Vec<Arc<Catalog>>,
    /// Sorted by name.
    pub(super) clusters: Vec<ClusterFacts>,
    /// The edits of the bundles that got no new goal.
    pub(super) unpublished: Edited,
    pub(super) inherited: Inherited,
    /// Whether a bundle is held until it is rendered.
    pub(super) awaits_rendering: bool,
    cache: GoalCache,
}

pub(super) enum Planned {
    Declaration(Box<Command>),
    /// `missing` must be rendered before the goals are complete.
    Goals {
        commands: Vec<Command>,
        publication: Box<Publication>,
        missing: Vec<RenderInput>,
        computed: Arc<GoalInputs>,
    },
}

pub(super) fn plan(
    fleet: &Fleet,
    head: Arc<PreparedCommit>,
    all: Vec<Arc<Catalog>>,
    bodies: &BodyCache,
    guard: &Guard,
    last: Option<&GoalInputs>,
    inherited: Option<Inherited>,
) -> Result<Planned, String> {
    if let Some(command) = publish::declare_catalog(fleet, &head.source, &head.catalog) {
        return Ok(Planned::Declaration(Box::new(command)));
    }
    let mut computed = GoalInputs::new(fleet, head, all);
    computed.unpublished = Edited::of(fleet, bodies, &computed, last);
    computed.inherited = match inherited {
        Some(inherited) => inherited.after(new_commits(fleet, &computed).unwrap_or_default()),
        None => Inherited::at_start(fleet, &computed.head.source, &computed.unpublished),
    };
    let mut new_bodies = NewBodies::new();
    let mut goals = computed.goals(fleet, guard, last, &mut new_bodies);
    let head = Arc::clone(&computed.head);
    computed.unpublished.retain(|name| head.catalog.bundles.contains_key(name) && !goals.bundles.contains_key(name));
    computed.inherited.settle(&goals);
    computed.cache = goals.take_cache();
    computed.awaits_rendering = !goals.rendering.is_empty();

    let missing = std::mem::take(&mut goals.missing);
    let (defects, notes) = defects_body(fleet, &head, std::mem::take(&mut goals.defects), bodies);
    let body = defects(&Findings::default());
    let mut publish = Publish {
        source: head.source.clone(),
        commit: head.commit.clone(),
        catalog: head.catalog_digest,
        defects: Digest::of(&body),
        gap: goals.gap(&head.catalog, &computed.clusters),
        ..Publish::default()
    };
    new_bodies.insert(publish.defects, (BodyKind::Defects, body));
    store_bodies(bodies, &new_bodies).map_err(|error| error.to_string())?;
    let labels: Index = computed.clusters.iter().map(|cluster| (cluster.number, &cluster.labels)).collect();
    let goals = SourceGoals::new(goals, &head.catalog);
    let mut publication = Publication { goals, labels: Some(Arc::new(labels)), defects: Some(defects) };
    add_push((&mut publish, &mut publication), fleet, &head, &notes);

    let mut commands = rendered(fleet, &head);
    commands.extend(publish::live_fields::commands(fleet, &head.source, &head.catalog));
    commands.push(Command::Publish(publish));
    Ok(Planned::Goals { commands, publication: Box::new(publication), missing, computed: Arc::new(computed) })
}

/// Adds the commit's defects to those of its goals. Also returns the notes of the commits that are stored with them.
fn defects_body(
    fleet: &Fleet,
    head: &PreparedCommit,
    mut defects: Vec<Defect>,
    bodies: &BodyCache,
) -> (DefectsBody, Vec<CommitNote>) {
    let known = fleet.sources().get(&head.source).and_then(|source| source.head.as_ref());
    let mut before = known.and_then(|known| bodies.defects(&known.defects)).unwrap_or_default();
    defects.extend(head.defects.iter().cloned());
    let commits = commit_notes::retained(fleet, &head.source, &head.push, std::mem::take(&mut before.commits));
    let earlier = std::mem::take(&mut before.earlier);
    let earlier = publish::earlier_heads(fleet, &head.source, &head.commit, &before.defects, earlier);
    let rest = Defects { commits: commits.clone(), earlier, ..Defects::default() }.with_notes(head.notes.clone());
    let (catalog, now) = (Arc::clone(&head.catalog), unix_millis());
    let encode = move |findings: &Findings| {
        let all = [defects.clone(), findings.describe(&catalog, &defects)].concat();
        let Defects { defects, more, since, .. } = Defects::of(all, Some(&before), now);
        // Serializing to memory cannot fail, and an empty body would be rejected on decoding.
        serde_json::to_vec(&Defects { defects, more, since, ..rest.clone() }).unwrap_or_default()
    };
    (Arc::new(encode), commits)
}

/// The number of bundles that are in the fleet or in the catalog.
fn bundle_count(fleet: &Fleet, catalog: &Catalog) -> usize {
    fleet.delivery().bundles.len() + catalog.bundles.keys().filter(|name| fleet.bundle(name).is_none()).count()
}

impl GoalInputs {
    /// The inputs before any goal has been computed from them.
    fn new(fleet: &Fleet, head: Arc<PreparedCommit>, all: Vec<Arc<Catalog>>) -> Self {
        let clusters = assignable(fleet, &head.used_facts()).collect();
        Self {
            head,
            all,
            clusters,
            unpublished: Edited::default(),
            inherited: Inherited::default(),
            awaits_rendering: false,
            cache: GoalCache::default(),
        }
    }

    fn goals(&self, fleet: &Fleet, guard: &Guard, last: Option<&Self>, new_bodies: &mut NewBodies) -> Goals<Desired> {
        let catalog = &self.head.catalog;
        // The limit on a cluster's bundles needs the goals of all of them, but only if the fleet has enough to exceed it.
        let is_below_limit = bundle_count(fleet, catalog) <= limits::BUNDLES_PER_CLUSTER_MAX;
        let common = self.common();
        let before =
            last.filter(|_| is_below_limit).map(|last| (last, last.common(), publish::verified(fleet, &last.cache)));
        let last =
            before.as_ref().map(|(last, common, cache)| desired::PreviousGoals { inputs: last.inputs(common), cache });
        let mut per_cluster = PerClusterPlan::new(fleet, self.inputs(&common));
        let foreign = ForeignInputs::of(self);
        let reduce = |name: &str, mut goal: BundleGoals| {
            let (inputs, clusters) = (self.edits_of(name, &goal), std::mem::take(&mut goal.per_cluster));
            let mut desired = Desired::new(fleet.delivery(), catalog, name, goal, new_bodies);
            let chart = self.head.wanted.recipes.get(name).and_then(|recipe| recipe.chart());
            desired.inputs = inputs;
            desired.inputs.foreign = catalog.bundles.get(name).map(|item| foreign.digest_for(&item.spec));
            desired.has_late_checks = clusters.has_late_checks;
            desired.chart = chart.unwrap_or_default().to_owned();
            desired.other_charts = self.other_charts(name, &desired.wanted);
            per_cluster.add(name, &desired, &clusters);
            desired
        };
        let mut goals = desired::goals_after(self.inputs(&common), guard, last, reduce);
        per_cluster.finish(&mut goals);
        if !is_below_limit {
            hold_crowded(fleet, catalog, &mut goals);
        }
        goals
    }

    fn edits_of(&self, name: &str, goal: &BundleGoals) -> hub_delivery::Inputs {
        let edited = &self.unpublished;
        let origin = if goal.reads_from.iter().any(|dependency| edited.names(dependency)) {
            Origin::Commit
        } else if self.inherited.contains(name) {
            Origin::Inherited
        } else if edited.names(name) {
            Origin::Commit
        } else {
            Origin::Untouched
        };
        let reads_edit = goal.reads_from.iter().any(|dependency| edited.contains(dependency));
        hub_delivery::Inputs { is_edited: edited.contains(name) || reads_edit, foreign: None, origin }
    }

    /// The charts that overrides have chosen for a bundle's variants.
    fn other_charts(&self, name: &str, wanted: &Pairs) -> BTreeMap<Digest, String> {
        let recipe = self.head.wanted.recipes.get(name).filter(|recipe| recipe.has_chart_overrides());
        let Some((recipe, declared)) = recipe.zip(self.head.catalog.bundles.get(name)) else { return BTreeMap::new() };
        let clusters = wanted.clusters();
        let examples = wanted.variants(&clusters).filter_map(|(variant, own)| Some((variant, own.min()?)));
        let examples = BTreeMap::from_iter(examples);
        let variants: BTreeMap<u32, Digest> = examples.into_iter().map(|(variant, at)| (at, variant)).collect();
        let charts = self
            .clusters
            .iter()
            .filter_map(|cluster| Some((*variants.get(&cluster.number)?, recipe.chart_of(&declared.spec, cluster)?)));
        charts
            .filter(|(_, chart)| Some(*chart) != recipe.chart())
            .map(|(variant, chart)| (variant, chart.into()))
            .collect()
    }

    fn common(&self) -> SharedDeclarations<'_> {
        SharedDeclarations::of(self.all.iter().map(|catalog| &**catalog))
    }

    fn inputs<'a>(&'a self, common: &'a SharedDeclarations<'a>) -> Inputs<'a> {
        let PreparedCommit { catalog, wanted, renderings, tools, .. } = &*self.head;
        Inputs { catalog, common, source_recipes: wanted, clusters: &self.clusters, renderings, tools }
    }
}

/// Holds bundles that would put a cluster over its bundle limit.
fn hold_crowded(fleet: &Fleet, catalog: &Catalog, goals: &mut Goals<Desired>) {
    for name in publish::over_bundle_limit(fleet, goals) {
        let max = limits::BUNDLES_PER_CLUSTER_MAX;
        let message = format!("a selected cluster would run more than {max} bundles; select fewer clusters");
        if let Some(item) = catalog.bundles.get(&name) {
            goals.defects.push(item.defect("spec.targets", message.clone()).with_held_bundle(&name));
        }
        goals.bundles.remove(&name);
        goals.held.insert(name, message);
    }
    goals.await_successors(catalog);
}

/// Commands that record renderings not yet in the log.
fn rendered(fleet: &Fleet, prepared: &PreparedCommit) -> Vec<Command> {
    let unrecorded: Vec<(Digest, Digest)> = prepared
        .renderings
        .done
        .iter()
        .filter(|(input, rendering)| fleet.renderings().get(*input) != Some(&rendering.variant))
        .map(|(input, rendering)| (*input, rendering.variant))
        .collect();
    unrecorded.chunks(RENDERINGS_PER_COMMAND).map(|chunk| Command::Rendered { renderings: chunk.to_vec() }).collect()
}

/// The bodies are durable on return.
pub(crate) fn store_bodies(bodies: &BodyCache, new: &NewBodies) -> Result<(), StoreError> {
    bodies.put(&Vec::from_iter(new.iter().map(|(digest, (own, body))| (*digest, stored_kind(*own), body.as_slice()))))
}
