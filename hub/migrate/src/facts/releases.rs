//! Makes one list of releases from the steps of all stages of an application.
//!
//! | Commit | Step of dev | Step of prod | Release |
//! |---|---|---|---|
//! | A | 0 | 0 | 0 |
//! | B | 1 | | 1, with step 0 for prod |
//! | C | | 1 | 2, with step 1 for dev |

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_delivery::facts::{BundleId, Home, Notes, Pairs, Spec, unrendered};
use hub_delivery::{Cache, Delivery, Library};
use hub_desired::source::selector::Index;
use hub_releases::facts::{AppId, Clusters, Commit, Number, Rendering, Union, places};
use hub_releases::rules::commits;

use super::commits::Commits;
use super::steps::History;

/// A commit, and the count of a bundle's earlier steps with that commit.
type Position = (Commit, usize);

/// One bundle in its application.
pub(super) struct Stage<'a> {
    pub(super) id: BundleId,
    pub(super) home: Home,
    pub(super) history: &'a History<'a>,
    pub(super) places: Clusters,
    /// The step that each release has for it. `None` before its first.
    pub(super) steps: Vec<Option<usize>>,
    /// For each step, the newest release that has its marks.
    pub(super) releases: Vec<Number>,
}

/// Adds the releases, without marks. Returns the stages, each after its upstream.
pub(super) fn add_all<'a>(
    delivery: &mut Delivery,
    app: AppId,
    histories: &'a BTreeMap<BundleId, History<'a>>,
    numbers: &Commits<'_>,
    labels: &Index,
) -> Vec<Stage<'a>> {
    let mut stages = place(delivery, app, histories);
    let mut all = BTreeMap::new();
    let own = Vec::from_iter(stages.iter().map(|stage| positions(stage.history, numbers)));
    for (stage, positions) in stages.iter().zip(&own) {
        all.extend(positions.iter().copied().zip(stage.history.steps.iter().map(|step| step.commit)));
    }
    for (stage, positions) in stages.iter_mut().zip(&own) {
        stage.steps = all.keys().map(|at| positions.partition_point(|own| own <= at).checked_sub(1)).collect();
    }
    let heads = Vec::from_iter(stages.iter().map(|stage| Arc::clone(&delivery.bundles[&stage.id].spec)));
    let library = Library { bodies: &BTreeMap::new(), cache: &Cache::default() };
    for (number, ((commit, _), commit_id)) in all.into_iter().enumerate() {
        for (stage, head) in stages.iter().zip(&heads) {
            delivery.bundle_mut(stage.id).spec = Arc::new(spec_in(stage, number, head));
        }
        delivery.declare(library, app, labels);
        add(delivery, app, &stages, (commit, commit_id));
    }
    for (stage, head) in stages.iter().zip(heads) {
        let bundle = delivery.bundle_mut(stage.id);
        let is_released =
            stage.history.steps.last().is_some_and(|last| last.goal.differences(&bundle.wanted).is_empty());
        let edition = stage.history.steps.len() as u64 + u64::from(!is_released);
        bundle.spec = Arc::new(Spec { edition, ..Spec::clone(&head) });
    }
    delivery.declare(library, app, labels);
    stages
}

/// A cluster on its way from one stage to another has a place in both.
fn place<'a>(delivery: &mut Delivery, app: AppId, histories: &'a BTreeMap<BundleId, History<'a>>) -> Vec<Stage<'a>> {
    let targeted = delivery.members(app).map(|(_, bundle)| bundle.wanted.clusters()).union();
    let mut members = Vec::from_iter(delivery.members(app).filter_map(|(id, own)| Some((own.spec.home?, id, own))));
    members.sort_by_key(|(home, ..)| *home);
    let mut taken = Clusters::new();
    let mut stages = Vec::new();
    for (home, id, bundle) in members {
        let history = &histories[&id];
        let deployed = Clusters::from_iter(bundle.entries.values().flat_map(|entries| entries.generations.keys()));
        // A rollback can return to a cluster that Git no longer targets.
        let former = history.steps.iter().map(|step| step.goal.clusters()).union() - &targeted;
        let clusters = bundle.wanted.clusters() | deployed | former;
        let free = clusters.iter().filter_map(|cluster| places::of_cluster(cluster).find(|one| !taken.contains(*one)));
        let places = Clusters::from_iter(free);
        taken |= &places;
        stages.push(Stage { id, home, history, places, steps: Vec::new(), releases: Vec::new() });
    }
    for stage in &stages {
        delivery.rules.applications[app].deployments.stage.set(stage.home.stage, stage.places.clone());
    }
    stages
}

/// They ascend, even where a commit is unknown.
fn positions(history: &History<'_>, numbers: &Commits<'_>) -> Vec<Position> {
    let mut all: Vec<Position> = Vec::new();
    for step in &history.steps {
        let next = all.last().map_or((0, 0), |(commit, count)| (*commit, count + 1));
        all.push(next.max((numbers.get(history.old.name, step.commit), 0)));
    }
    all
}

fn spec_in(stage: &Stage<'_>, number: Number, head: &Spec) -> Spec {
    let Some(index) = stage.steps[number] else { return head.clone() };
    let step = &stage.history.steps[index];
    let mut spec =
        Spec { edition: index as u64 + 1, policy: Arc::clone(&step.policy), guard: step.guard.clone(), ..head.clone() };
    // No release has finished yet, so `cover` would take every override for a changed one.
    if let Some(rollout) = step.rollout.filter(|rollout| rollout.is_in_progress()) {
        spec.overrides.retain(|own| rollout.changed_overrides.contains(&own.selector));
    }
    spec
}

fn add(delivery: &mut Delivery, app: AppId, stages: &[Stage<'_>], (commit, commit_id): (Commit, &str)) {
    let rules = &mut delivery.rules.applications[app];
    let number = rules.releases.next_number();
    let all = rules.deployments.stage.all();
    let content = commits::release(rules, commit, &all, &Rendering { unknown: all.clone(), ..Rendering::default() });
    for stage in stages {
        delivery.bundle_mut(stage.id).edit_goal(content, |goal| match stage.steps[number] {
            Some(index) => *goal = at_places(&stage.history.steps[index].goal, &stage.places),
            None => goal.set(&stage.places, Some(unrendered())),
        });
    }
    let notes = Notes {
        commit: commit_id.to_owned(),
        members: delivery.members(app).map(|(id, bundle)| (id, Arc::clone(&bundle.spec))).collect(),
        waves: delivery.records[&app].waves.clone(),
        ..Notes::default()
    };
    delivery.records[&app].releases.insert(number, Arc::new(notes));
}

fn at_places(by_cluster: &Pairs, own: &Clusters) -> Pairs {
    let mut pairs = by_cluster.clone();
    pairs.set(&(by_cluster.clusters() - own), None);
    pairs.copy_by_cluster(by_cluster, &places::extra(own).collect());
    pairs
}
