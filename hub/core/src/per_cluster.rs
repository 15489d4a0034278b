//! Decides in which order the clusters of a bundle with generated or late values are rendered, and whether it is
//! published before all of them are.
//!
//! If it is, the remaining clusters get [pending](hub_desired::goal::pending) goals. Otherwise the bundle is held.

#[cfg(test)]
mod late_tests;
mod progress;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::{
    ClusterFacts, Goals, Inputs, PerCluster, Purpose, RenderInput, RenderPlan, Renderings, SharedDeclarations,
    Unrendered,
};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::catalog::{Catalog, DefectReason, full_name};
use hub_desired::waves::{Candidate, assign_groups};
pub use progress::{STILL_RENDERING, describe_late_checks, describe_rendering, rendering_progress};
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::publish::DesiredBundle;
use crate::state::Fleet;
use crate::state::command::Command;

/// The per-cluster renderings of one bundle that start with a commit. The leader requests the others.
const FIRST_CLUSTERS_MAX: usize = 16;
/// The renderings of one bundle that are requested at a time. Each has a copy of the chart's file list.
const REQUESTED_MAX: usize = 500;
/// Up to this many new clusters are taken for joins, during which a held bundle is not marked as rendering.
const JOINING_MAX: u64 = 100;
const PAIRS_PER_COMMAND: usize = 400;
const _: () = assert!(PAIRS_PER_COMMAND * 128 < crate::limits::ENTRY_BYTES_MAX);

/// How many inputs of a bundle to list.
#[derive(Clone, Copy)]
enum Extent {
    UpTo(usize),
    /// Checks beyond the first group would only delay it.
    FirstGroup,
}

/// The first inputs of each bundle in `parts`, among those that have no result.
#[must_use]
pub fn first_clusters(
    plan: &RenderPlan,
    (fleet, catalog, all): (&Fleet, &Catalog, &[ClusterFacts]),
    parts: Vec<Unrendered>,
    renderings: &Renderings,
) -> Vec<RenderInput> {
    let has_result = |input: &Digest| renderings.done.contains_key(input) || renderings.failed.contains(input);
    let mut bundles: BTreeMap<String, Vec<Unrendered>> = BTreeMap::new();
    for mut part in parts {
        part.clusters.retain(|(_, input)| !has_result(input));
        if !part.clusters.is_empty() {
            bundles.entry(part.input.bundle.clone()).or_default().push(part);
        }
    }
    let inputs = bundles.iter().flat_map(|(name, parts)| {
        let numbers = plan.targets(name);
        let targets = Vec::from_iter(all.iter().filter(|cluster| numbers.contains(cluster.number)));
        let extent = if are_checks(parts) { Extent::FirstGroup } else { Extent::UpTo(FIRST_CLUSTERS_MAX) };
        next_inputs(fleet, (&expected_policy(fleet, catalog, name), &targets), parts, extent)
    });
    inputs.collect()
}

fn are_checks(parts: &[Unrendered]) -> bool {
    parts.iter().all(|part| part.purpose == Purpose::LateCheck)
}

/// Whether a goal is withheld for a cause, such as a failed check. Those causes are not stored.
fn is_refusal(pair: &Pair) -> bool {
    pair.is_withheld() && !pair.is_pending()
}

/// Only the leader knows a default policy that another source declares.
fn expected_policy(fleet: &Fleet, catalog: &Catalog, name: &str) -> RolloutPolicySpec {
    let named = catalog.bundles.get(name).and_then(|item| catalog.policy_of(item)).map(|policy| policy.spec.clone());
    named
        .or_else(|| SharedDeclarations::of([catalog]).default_policy().cloned())
        .or_else(|| fleet.bundles().get(name)?.goals.policy().as_deref().cloned())
        .unwrap_or_else(RolloutPolicySpec::built_in)
}

/// The first inputs of one bundle, in the order in which its rollout needs them. `targets` are all its clusters.
fn next_inputs(
    fleet: &Fleet,
    (policy, targets): (&RolloutPolicySpec, &[&ClusterFacts]),
    unrendered: &[Unrendered],
    extent: Extent,
) -> Vec<RenderInput> {
    let Some(first) = unrendered.first() else { return Vec::new() };
    let bundle = fleet.bundles().get(&first.input.bundle);
    let joined = fleet.clusters().values().filter(|known| known.key.is_some() && !known.observing);
    let mut available: RoaringBitmap = joined.map(|known| known.number).collect();
    if let Some(rollout) = bundle.and_then(|bundle| bundle.rollout.as_ref()) {
        available -= &rollout.deferred.0;
    }
    let candidates = targets.iter().map(|ClusterFacts { number, name, labels, .. }| Candidate {
        number: *number,
        name,
        labels,
        is_deferred: !available.contains(*number),
    });
    let groups = assign_groups(policy, &Vec::from_iter(candidates));
    // A few clusters that rejected a release come first, because their content shows whether this one repeats it.
    let mut rejected = Vec::from_iter(bundle.iter().flat_map(|bundle| bundle.proofs.rejected_in()).copied());
    rejected.sort_unstable_by_key(|(_, pair)| *pair);
    let rejected: RoaringBitmap = rejected.iter().rev().take(2).map(|(cluster, _)| *cluster).collect();
    let mut parts: BTreeMap<u32, Vec<(Digest, &Unrendered)>> = BTreeMap::new();
    for part in unrendered {
        part.clusters.iter().for_each(|(number, input)| parts.entry(*number).or_default().push((*input, part)));
    }
    let names: BTreeMap<u32, &str> = targets.iter().map(|cluster| (cluster.number, &*cluster.name)).collect();
    let count = match extent {
        Extent::UpTo(count) => count,
        Extent::FirstGroup if parts.len() <= FIRST_CLUSTERS_MAX => FIRST_CLUSTERS_MAX,
        Extent::FirstGroup => {
            let first = groups.values().map(|members| members & &available).find(|members| !members.is_empty());
            (first.unwrap_or_default() | &rejected).iter().count().clamp(1, FIRST_CLUSTERS_MAX)
        }
    };
    let order = groups.values().flatten().filter(|number| available.contains(*number));
    let order = rejected.iter().chain(order).chain(groups.values().flatten());
    let needed = order.filter_map(|number| Some((*names.get(&number)?, parts.remove(&number)?)));
    let needed = needed.flat_map(|(name, own)| own.into_iter().map(move |(input, part)| (name, input, part)));
    let mut seen = BTreeSet::new();
    needed.filter(|(_, input, _)| seen.insert(*input)).take(count).map(|(name, _, part)| part.input_for(name)).collect()
}

/// Collects the fills, requests and holds of one source's bundles.
pub struct PerClusterPlan<'a> {
    inputs: Inputs<'a>,
    fleet: Fleet,
    fills: Vec<Command>,
    missing: Vec<RenderInput>,
    incomplete: BTreeSet<String>,
    /// With the progress to show.
    held: Vec<(String, Option<String>)>,
}

impl<'a> PerClusterPlan<'a> {
    #[must_use]
    pub fn new(fleet: &Fleet, inputs: Inputs<'a>) -> Self {
        let (fills, missing, incomplete, held) = Default::default();
        Self { inputs, fleet: fleet.clone(), fills, missing, incomplete, held }
    }

    /// The state after the fills, which a bundle's goal must be compared with.
    #[must_use]
    pub fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    pub fn add(&mut self, name: &str, desired: &DesiredBundle, per_cluster: &PerCluster) {
        self.fill(name, desired, per_cluster);
        if per_cluster.unrendered.is_empty() {
            return;
        }
        self.incomplete.insert(name.to_owned());
        let has_cached = self.request(desired, &per_cluster.unrendered);
        let goal = self.fleet.bundles().get(name).map(|bundle| bundle.goals.latest_goal());
        let (mut total, mut pending, mut is_changed, mut displaces_content) = (0, 0, false, false);
        let mut is_under_way = false;
        // A withheld cluster shows neither that the chart renders nor that it has changed.
        for (pair, clusters) in desired.goal.iter().filter(|(pair, _)| pair.is_pending() || !pair.is_withheld()) {
            let mut old = clusters.iter().filter_map(|cluster| self.fleet.pair_of(goal?.get(&cluster).copied()));
            total += clusters.len();
            if pair.is_pending() {
                pending += clusters.len();
                is_under_way |= old.clone().any(|old| old.is_pending());
                // A new leader repeats the failed checks, which is no change either.
                displaces_content |=
                    old.any(|old| !old.is_withheld() || per_cluster.has_late_checks && is_refusal(&old));
            } else {
                is_changed |= old.any(|old| old != *pair);
            }
        }
        // A new comment or Helm version renders every cluster again, and must not start a rollout.
        let may_be_unchanged = displaces_content && !is_changed;
        if has_cached
            || pending == total
            || may_be_unchanged
            || !self.allows_pending(name, desired, is_changed || is_under_way)
        {
            let is_join = goal.is_some() && !displaces_content && !is_changed && pending <= JOINING_MAX;
            let describe = if are_checks(&per_cluster.unrendered) { describe_late_checks } else { describe_rendering };
            self.held.push((name.to_owned(), (!is_join).then(|| describe(pending, total))));
        }
    }

    /// Adds the requests and holds to the goals. Returns the commands that must precede their publish, and the bundles
    /// that have unrendered clusters.
    pub fn finish<B>(self, goals: &mut Goals<B>) -> (Vec<Command>, BTreeSet<String>) {
        let catalog = self.inputs.catalog;
        goals.missing.extend(self.missing);
        for (name, progress) in self.held {
            if let Some((item, progress)) = catalog.bundles.get(&name).zip(progress) {
                let defect = item.defect("spec.render", format!("{STILL_RENDERING}: {progress}"));
                goals.defects.push(defect.with_reason(DefectReason::Rendering).with_held_bundle(&name));
            }
            goals.hold_for_rendering(name, catalog);
        }
        (self.fills, self.incomplete)
    }

    fn fill(&mut self, name: &str, desired: &DesiredBundle, per_cluster: &PerCluster) {
        let promises = &per_cluster.promises;
        let Some(bundle) = self.fleet.bundles().get(name).filter(|_| !promises.is_empty()) else { return };
        let (goal, mut promised) = (bundle.goals.latest_goal(), RoaringBitmap::new());
        for (promise, clusters) in promises {
            promised.extend(
                clusters.iter().filter(|cluster| self.fleet.pair_of(goal.get(cluster).copied()) == Some(*promise)),
            );
        }
        // A failed check settles its promise too. A publish would add a revision, which a rollback would then return to.
        if per_cluster.has_late_checks {
            let refused = desired.goal.iter().filter(|(pair, _)| is_refusal(pair)).flat_map(|(_, clusters)| clusters);
            promised.extend(refused.filter(|cluster| self.fleet.delivery().is_pending(goal.get(cluster))));
        }
        let rendered = desired.goal.iter().filter(|(pair, _)| !pair.is_pending());
        let pairs = rendered.flat_map(|(pair, clusters)| clusters.iter().map(|cluster| (cluster, *pair)));
        let pairs: Vec<(u32, Pair)> = pairs.filter(|(cluster, _)| promised.contains(*cluster)).collect();
        for part in pairs.chunks(PAIRS_PER_COMMAND) {
            let command = Command::Fill { bundle: name.to_owned(), pairs: part.to_vec() };
            self.fleet.try_command(&command);
            self.fills.push(command);
        }
    }

    /// Requests the next renderings. If some only have to be looked up, requests all of those instead and returns true.
    fn request(&mut self, desired: &DesiredBundle, unrendered: &[Unrendered]) -> bool {
        let numbers: RoaringBitmap = desired.goal.iter().flat_map(|(_, clusters)| clusters).collect();
        let targets = Vec::from_iter(self.inputs.clusters.iter().filter(|cluster| numbers.contains(cluster.number)));
        let is_cached = |(_, input): &(u32, Digest)| self.fleet.renderings().contains_key(input);
        let cached = unrendered.iter().filter_map(|part| {
            let clusters: Vec<_> = part.clusters.iter().copied().filter(is_cached).collect();
            (!clusters.is_empty()).then(|| Unrendered { input: part.input.clone(), clusters, ..*part })
        });
        let cached: Vec<Unrendered> = cached.collect();
        let (parts, count) = if cached.is_empty() { (unrendered, REQUESTED_MAX) } else { (&cached[..], usize::MAX) };
        let policy = desired.policy.as_deref().cloned().unwrap_or_else(RolloutPolicySpec::built_in);
        self.missing.extend(next_inputs(&self.fleet, (&policy, &targets), parts, Extent::UpTo(count)));
        !cached.is_empty()
    }

    fn allows_pending(&self, name: &str, desired: &DesiredBundle, is_release: bool) -> bool {
        let fleet = &self.fleet;
        // A cluster that only joins a later stage has no candidate to hold up.
        let is_promoted = desired.stage.as_ref().is_some_and(|role| role.upstream().is_some());
        let awaits_all = is_promoted && !is_release;
        // In both cases, a goal that the publish would drop may be the only copy of a password.
        let is_recovering = fleet.bundles().get(name).is_some_and(|bundle| bundle.goals.stale());
        let takes_over = self.inputs.catalog.bundles.get(name).is_some_and(|item| {
            item.spec.replaces.iter().any(|old| fleet.bundles().contains_key(&full_name(&item.source, old)))
        });
        // Only the content for the clusters of a withdrawn release shows whether a new bundle repeats it.
        let may_be_withdrawn = !fleet.bundles().contains_key(name)
            && fleet.bundles().values().any(|other| other.proofs.withdrawal().is_some());
        !awaits_all && !is_recovering && !takes_over && !may_be_withdrawn
    }
}
