//! Per-bundle cluster counts: the aggregate of the views that `clusters` returns.

use std::collections::BTreeSet;

use hub_core::access::{Coverage, Visible};
use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, Status};
use hub_desired::source::selector::Selector;
use hub_releases::facts::{Clusters, Union, places};
use hub_releases::rules::holds::Hold as EngineHold;
use proto_model::verdict::Verdict;
use proto_model::{Digest, Health, Sync};

use super::bundle_stage::{BundleStage, behind, members};
use super::context::Context;
use super::hold;
use super::replica::StatusSource;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BundleSummary {
    pub bundle: String,
    /// The head of the bundle's source.
    pub commit: String,
    /// The last commit that changed the bundle; empty if unknown.
    pub change_commit: String,
    /// The bundle's folder in its source.
    pub path: String,
    pub clusters: u64,
    /// Target clusters that are assigned their goal.
    pub current: u64,
    /// Clusters whose last report is Applied.
    pub applied: u64,
    /// Clusters that are Healthy and connected.
    pub healthy: u64,
    /// Clusters with any kind of hold.
    pub held: u64,
    /// Identifies the deletions that the guard holds, if any.
    pub held_digest: Option<Digest>,
    /// Clusters whose last report is Failed.
    pub failed: u64,
}

/// The default selects everything.
#[derive(Default)]
pub struct BundleQuery {
    /// Full names.
    pub bundles: BTreeSet<String>,
    /// Counts only the matching clusters, and leaves out the bundles that have none.
    pub selector: Selector,
    pub visible: Option<Visible>,
}

/// Settled and waiting clusters are counted from bitmaps; only the others are examined one by one.
#[must_use]
pub fn bundles(fleet: &Fleet, replica: &dyn StatusSource, query: &BundleQuery) -> Vec<BundleSummary> {
    let context = Context::new(fleet, replica);
    let (mut matching, mut connected) = (Clusters::new(), Clusters::new());
    for (name, cluster) in fleet.clusters().iter().filter(|(_, cluster)| cluster.matches_filter(&query.selector)) {
        matching.insert(cluster.number);
        connected.extend(replica.connection(name).filter(|one| one.connected).map(|_| cluster.number));
    }
    let mut summaries = Vec::new();
    for (name, bundle) in fleet.bundles().filter(|(name, _)| query.bundles.is_empty() || query.bundles.contains(*name))
    {
        let coverage = query.visible.as_ref().map_or(Coverage::Full, |visible| visible.coverage(fleet, name));
        let mut counted = members(bundle) & &matching;
        match &coverage {
            Coverage::None => continue,
            Coverage::Part(covered) => counted &= covered,
            Coverage::Full => {}
        }
        if counted.is_empty() && query.selector != Selector::default() {
            continue;
        }
        let mut summary = summary(&context, bundle, &counted, &connected);
        if coverage == Coverage::Full {
            let held = context.held_deletions(name);
            summary.held_digest = (!held.is_empty()).then(|| hub_delivery::held_digest(&held));
        }
        summaries.push(summary);
    }
    summaries
}

fn summary(context: &Context<'_>, bundle: &Bundle, counted: &Clusters, connected: &Clusters) -> BundleSummary {
    let name = &bundle.spec.name;
    let head = context.fleet.sources().get(bundle.spec.source()).and_then(|source| source.head.as_ref());
    let with = |status: Status| bundle.with_status(status) & counted;
    let targeted = bundle.wanted.clusters() & counted;
    let current = &targeted - behind(context.delivery(), bundle);
    let (applied, healthy) = (with(Status::Sync(Sync::Applied)), with(Status::Health(Health::Healthy)) & connected);
    let stage = context.stage(name);
    let suspected = stage.map(|stage| places::clusters_of(&context.suspects(stage.app).undecided)).unwrap_or_default();
    let settled = (&current & &applied & &healthy & with(Status::Verdict(Verdict::Passing))) - suspected;
    let waiting = context.waiting(name);
    let waiting = waiting
        .iter()
        .filter(|one| !matches!(one.hold, EngineHold::Offline | EngineHold::Obstacle(_)))
        .map(|one| &one.clusters)
        .union();
    let waiting = waiting & (&targeted - &current);
    let is_held = |number: &u32| hold::view(context, name, *number).is_some_and(|view| view.hold.is_some());
    BundleSummary {
        bundle: name.clone(),
        commit: head.map(|head| head.commit.clone()).unwrap_or_default(),
        change_commit: stage.map(change_commit).unwrap_or_default().to_owned(),
        path: bundle.spec.path.clone(),
        clusters: targeted.len(),
        current: current.len(),
        applied: applied.len(),
        healthy: healthy.len(),
        // A defect holds settled clusters too, because the content at the head is unknown.
        held: match context.defect(name) {
            Some(_) => counted.len(),
            None => waiting.len() + (counted - settled - &waiting).iter().filter(is_held).count() as u64,
        },
        held_digest: None,
        failed: with(Status::Sync(Sync::Failed)).len(),
    }
}

/// The commit of the last release that changed this bundle, and not only others of its application.
fn change_commit(stage: BundleStage<'_>) -> &str {
    let goals =
        stage.app.releases.iter().rev().map(|release| (release.number, stage.bundle.goals.get(&release.content)));
    let newest = goals.clone().next().and_then(|(_, goal)| goal);
    let is_same = |goal: Option<&_>| newest.zip(goal).is_some_and(|(newest, goal)| newest.differences(goal).is_empty());
    let first = goals.clone().take_while(|(_, goal)| is_same(*goal)).last().or(goals.clone().next());
    first.map_or("", |(number, _)| stage.commit(number))
}
