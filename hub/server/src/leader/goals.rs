//! Computes the log commands that give a source's bundles their goals. It blocks, so the publisher runs it beside the
//! leader's loop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::per_cluster::PerClusterPlan;
use hub_core::publish::{self, BundleUpdate, DesiredBundle, Head};
use hub_core::state::command::Command;
use hub_core::state::{Cluster, Fleet};
use hub_desired::desired::{
    self, BundleGoals, ClusterFacts, GoalCache, Goals, Inputs, RenderInput, SharedDeclarations,
};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::{Catalog, Defect, Guard};
use hub_store::{Kind, StoreError};
use proto_model::Digest;

use super::cluster_changes::gets_goals;
use super::edits::{Edited, new_commits};
use super::inherited::Inherited;
use super::publisher::PreparedCommit;
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::{BodyCache, Defects, commit_notes};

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
    /// The bundles that were held, so that their goals still lack an edit.
    pub(super) held_edits: BTreeSet<String>,
    pub(super) inherited: Inherited,
    /// Whether a bundle is held until it is rendered.
    pub(super) awaits_rendering: bool,
    cache: GoalCache,
    /// The number of defects, excluding notes.
    pub(super) error_count: usize,
}

pub(super) enum Planned {
    Declaration(Box<Command>),
    /// `missing` must be rendered before the goals are complete.
    Goals {
        commands: Vec<Command>,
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
    // The per-cluster bundle limit needs the goals of all bundles, but only if the fleet has enough bundles to exceed
    // it.
    let is_below_limit = bundle_count(fleet, &head.catalog) <= limits::BUNDLES_PER_CLUSTER_MAX;
    let mut computed = GoalInputs::new(fleet, head, all);
    let edited = Edited::of(fleet, bodies, &computed, last);
    let mut inherited = match inherited {
        Some(inherited) => inherited.after(new_commits(fleet, &computed).unwrap_or_default()),
        None => Inherited::at_start(fleet, &computed.head.source, &edited),
    };
    let mut gated = BTreeSet::new();
    let common = computed.common();
    let before =
        last.filter(|_| is_below_limit).map(|last| (last, last.common(), publish::verified(fleet, &last.cache)));
    let last =
        before.as_ref().map(|(last, common, cache)| desired::PreviousGoals { inputs: last.inputs(common), cache });
    let mut new_bodies = NewBodies::new();
    let mut per_cluster = PerClusterPlan::new(fleet, computed.inputs(&common));
    let reduce = |name: &str, mut goal: BundleGoals| {
        let chart = computed.head.wanted.recipes.get(name).and_then(|recipe| recipe.chart());
        let reads_edit = goal.reads_from.iter().any(|dependency| edited.names(dependency));
        let (clusters, mut desired) = (std::mem::take(&mut goal.per_cluster), by_digest(goal, &mut new_bodies));
        per_cluster.add(name, &desired, &clusters);
        if inherited.contains(name) && !reads_edit && desired.require_approval_if_changed(per_cluster.fleet(), name) {
            gated.insert(name.to_owned());
        }
        BundleUpdate::new(per_cluster.fleet(), name, &desired)
            .with_chart(chart)
            .with_other_charts(computed.other_charts(per_cluster.fleet(), name, &desired))
            .with_late_checks(clusters.has_late_checks)
            .with_edit(fleet, edited.contains(name) || reads_edit)
    };
    let mut goals = desired::goals_after(computed.inputs(&common), guard, last, reduce);
    let (fills, _) = per_cluster.finish(&mut goals);
    let (missing, awaits_rendering) = (std::mem::take(&mut goals.missing), !goals.rendering.is_empty());
    if !is_below_limit {
        hold_crowded(fleet, &computed.head.catalog, &mut goals);
    }
    let held_edits = goals.held.keys().filter(|name| edited.contains(name)).cloned().collect();
    goals.defects.extend(inherited.settle(fleet, &computed.head.catalog, &goals, &gated));
    let cache = goals.take_cache();
    let (defects, error_count) = all_defects(fleet, &computed.head, std::mem::take(&mut goals.defects), bodies);
    let wanted = store(&computed, goals, &defects, new_bodies, bodies).map_err(|error| error.to_string())?;
    let mut commands = rendered(fleet, &computed.head);
    commands.extend(fills);
    commands.extend(publish::live_fields::commands(fleet, &computed.head.source, &computed.head.catalog));
    commands.extend(publish::publish_updates(fleet, wanted));
    if let Some(Command::Publish(publish)) = commands.last_mut() {
        publish::add_removed_commits(publish, fleet, &computed.head.push.removed);
    }
    drop(common);
    computed.inherited = inherited;
    computed.held_edits = held_edits;
    (computed.cache, computed.error_count, computed.awaits_rendering) = (cache, error_count, awaits_rendering);
    Ok(Planned::Goals { commands, missing, computed: Arc::new(computed) })
}

/// Adds the commit's defects to those of its goals. Also returns the number of errors.
fn all_defects(fleet: &Fleet, head: &PreparedCommit, mut defects: Vec<Defect>, bodies: &BodyCache) -> (Defects, usize) {
    let known = fleet.sources().get(&head.source).and_then(|source| source.head.as_ref());
    let before = known.and_then(|known| bodies.defects(&known.defects));
    defects.extend(head.defects.iter().cloned());
    defects.sort();
    defects.dedup();
    let error_count = defects.iter().filter(|defect| !defect.note).count();
    let defects = Defects::of(defects, before.as_ref(), unix_millis()).with_notes(head.notes.clone());
    let before = before.unwrap_or_default();
    let commits = commit_notes::retained(fleet, &head.source, &head.push, before.commits);
    let earlier = publish::earlier_heads(fleet, &head.source, &head.commit, &before.defects, before.earlier);
    (Defects { commits, earlier, ..defects }, error_count)
}

/// The number of bundles that are in the fleet or in the catalog.
fn bundle_count(fleet: &Fleet, catalog: &Catalog) -> usize {
    let mut known = fleet.bundles().keys().peekable();
    let is_new = |name: &&String| {
        while known.next_if(|other| *other < *name).is_some() {}
        known.next_if_eq(name).is_none()
    };
    fleet.bundles().len() + catalog.bundles.keys().filter(is_new).count()
}

impl GoalInputs {
    /// The inputs before any goal has been computed from them.
    fn new(fleet: &Fleet, head: Arc<PreparedCommit>, all: Vec<Arc<Catalog>>) -> Self {
        let clusters = assignable(fleet, &head.used_facts()).collect();
        Self {
            head,
            all,
            clusters,
            held_edits: BTreeSet::new(),
            inherited: Inherited::default(),
            awaits_rendering: false,
            cache: GoalCache::default(),
            error_count: 0,
        }
    }

    /// The charts that overrides have chosen for a bundle's variants.
    fn other_charts(&self, fleet: &Fleet, name: &str, desired: &DesiredBundle) -> BTreeMap<Digest, String> {
        let recipe = self.head.wanted.recipes.get(name).filter(|recipe| recipe.has_chart_overrides());
        let Some((recipe, declared)) = recipe.zip(self.head.catalog.bundles.get(name)) else { return BTreeMap::new() };
        let examples: BTreeMap<Digest, u32> = desired.pairs(fleet, name).map(|(at, pair)| (pair.variant, at)).collect();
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
fn hold_crowded(fleet: &Fleet, catalog: &Catalog, goals: &mut Goals<BundleUpdate>) {
    for name in publish::over_bundle_limit(fleet, goals, BundleUpdate::clusters) {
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

/// Bodies to store. Bundles usually share a cluster's table of variables, which is then here once.
pub(crate) type NewBodies = BTreeMap<Digest, (Kind, Vec<u8>)>;

/// Replaces the contents of a goal with their digests, and adds the bodies to `new_bodies`.
pub(crate) fn by_digest(goal: BundleGoals, new_bodies: &mut NewBodies) -> DesiredBundle {
    new_bodies.extend(goal.checked.iter().map(|(digest, one)| (*digest, (Kind::Variant, one.variant.encode()))));
    let pairs = goal.pairs.into_iter().map(|(content, clusters)| {
        let table = content.variables.encode();
        let variables = Digest::of(&table);
        new_bodies.entry(variables).or_insert((Kind::Variables, table));
        (Pair { variant: content.variant, variables }, clusters)
    });
    DesiredBundle {
        path: goal.path,
        guard: goal.guard,
        policy: Some(goal.policy),
        goal: pairs.collect(),
        scope: goal.scope,
        site_dependencies: goal.site_dependencies,
        depends_on: goal.depends_on,
        keeps_stuck_pods: goal.keeps_stuck_pods,
        overrides: goal.overrides,
        stage: goal.stage,
        replaces: goal.replaces,
    }
}

/// Stores the bodies that the goals reference, and returns the head to publish.
fn store(
    computed: &GoalInputs,
    goals: Goals<BundleUpdate>,
    defects: &Defects,
    mut new_bodies: NewBodies,
    bodies: &BodyCache,
) -> Result<Head<BundleUpdate>, StoreError> {
    let prepared = &computed.head;
    let gap = goals.gap(&prepared.catalog, &computed.clusters);
    // Serializing to memory cannot fail, and an empty body would be rejected on decoding.
    let defects = serde_json::to_vec(defects).unwrap_or_default();
    let defects_digest = Digest::of(&defects);
    new_bodies.insert(defects_digest, (Kind::Catalog, defects));
    let put: Vec<_> = new_bodies.iter().map(|(digest, (kind, body))| (*digest, *kind, body.as_slice())).collect();
    bodies.put(&put)?;
    Ok(Head {
        source: prepared.source.clone(),
        commit: prepared.commit.clone(),
        catalog: prepared.catalog_digest,
        defects: defects_digest,
        bundles: goals.bundles,
        // Unchanged bundles keep their goals, like held ones.
        held: goals.held.into_keys().chain(goals.unchanged.clone()).chain(goals.awaited.into_keys()).collect(),
        unchanged: goals.unchanged,
        gap,
    })
}
