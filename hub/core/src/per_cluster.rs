//! Decides in which order the clusters of a bundle with generated or late values are rendered, and whether it is
//! published before all of them are.
//!
//! If it is, the remaining clusters get [pending](hub_desired::goal::pending) goals. Otherwise the bundle is held.

#[cfg(test)]
mod late_tests;
mod progress;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hub_delivery::Desired;
use hub_desired::desired::{
    ClusterFacts, Goals, Inputs, PerCluster, Purpose, RenderInput, RenderPlan, Renderings, SharedDeclarations,
    Unrendered,
};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::catalog::{Catalog, DefectReason};
use hub_desired::waves::{Candidate, assign_groups};
use hub_releases::facts::{Site, places};
pub use progress::{describe_late_checks, describe_rendering, rendering_progress};
use proto_model::Digest;
use roaring::RoaringBitmap;

pub use crate::publish::STILL_RENDERING;
use crate::state::Fleet;

/// The per-cluster renderings of one bundle that start with a commit. The leader requests the others.
const FIRST_CLUSTERS_MAX: usize = 16;
/// The renderings of one bundle that are requested at a time. Each has a copy of the chart's file list.
const REQUESTED_MAX: usize = 500;
/// Up to this many new clusters are taken for joins, during which a held bundle is not marked as rendering.
const JOINING_MAX: u64 = 100;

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
        .or_else(|| Some(RolloutPolicySpec::clone(&fleet.bundle(name)?.spec.policy)))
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
    let joined = fleet.clusters().values().filter(|known| known.key.is_some() && !known.observing);
    let mut available: RoaringBitmap = joined.map(|known| known.number).collect();
    let online = fleet.delivery().rules.sites.get(&Site::Online);
    if !available.is_disjoint(online) {
        available &= online;
    }
    let candidates = targets.iter().map(|ClusterFacts { number, name, labels, .. }| Candidate {
        number: *number,
        name,
        labels,
        is_deferred: !available.contains(*number),
    });
    let groups = assign_groups(policy, &Vec::from_iter(candidates));
    // A few clusters in which a release has failed come first, because they get the next one first.
    let home = fleet.bundle(&first.input.bundle).and_then(|bundle| bundle.spec.home);
    let troubled = home.map(|home| fleet.delivery().rules.applications[home.app].deployments.trouble.all());
    let rejected: RoaringBitmap = places::clusters_of(&troubled.unwrap_or_default()).iter().take(2).collect();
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

/// Collects the requests and holds of one source's bundles.
pub struct PerClusterPlan<'a> {
    inputs: Inputs<'a>,
    fleet: &'a Fleet,
    missing: Vec<RenderInput>,
    /// With the progress to show.
    held: Vec<(String, Option<String>)>,
    /// The refusals that stay while a new leader repeats their checks.
    refusals: Vec<(String, u32, Pair)>,
}

/// How a goal differs from the published one. A withheld cluster shows neither that the chart renders nor that it has changed.
#[derive(Default)]
struct Comparison {
    total: u64,
    pending: u64,
    is_changed: bool,
    displaces_content: bool,
}

impl<'a> PerClusterPlan<'a> {
    #[must_use]
    pub fn new(fleet: &'a Fleet, inputs: Inputs<'a>) -> Self {
        Self { inputs, fleet, missing: Vec::new(), held: Vec::new(), refusals: Vec::new() }
    }

    /// `per_cluster` is that of the goals from which `desired` was made.
    pub fn add(&mut self, name: &str, desired: &Desired, per_cluster: &PerCluster) {
        if per_cluster.unrendered.is_empty() {
            return;
        }
        let has_cached = self.request(desired, &per_cluster.unrendered);
        if per_cluster.has_late_checks && !desired.inputs.is_edited {
            self.keep_refusals(name, desired);
        }
        let Comparison { total, pending, is_changed, displaces_content } = self.compare(name, desired, per_cluster);
        // A new comment or Helm version renders every cluster again, and must not start a rollout.
        let may_be_unchanged = displaces_content && !is_changed;
        if has_cached || pending == total || may_be_unchanged || !self.allows_pending(name, desired) {
            let is_join =
                self.fleet.bundle(name).is_some() && !displaces_content && !is_changed && pending <= JOINING_MAX;
            let describe = if are_checks(&per_cluster.unrendered) { describe_late_checks } else { describe_rendering };
            self.held.push((name.to_owned(), (!is_join).then(|| describe(pending, total))));
        }
    }

    /// Adds the requests and holds to the goals.
    pub fn finish(self, goals: &mut Goals<Desired>) {
        let catalog = self.inputs.catalog;
        goals.missing.extend(self.missing);
        for (name, cluster, refusal) in self.refusals {
            goals.bundles.get_mut(&name).into_iter().for_each(|desired| desired.wanted.put(cluster, Some(refusal)));
        }
        for (name, progress) in self.held {
            if let Some((item, progress)) = catalog.bundles.get(&name).zip(progress) {
                let defect = item.defect("spec.render", format!("{STILL_RENDERING}: {progress}"));
                goals.defects.push(defect.with_reason(DefectReason::Rendering).with_held_bundle(&name));
            }
            goals.hold_for_rendering(name, catalog);
        }
    }

    fn keep_refusals(&mut self, name: &str, desired: &Desired) {
        let Some(bundle) = self.fleet.bundle(name) else { return };
        for cluster in bundle.wanted.differences(&desired.wanted) {
            let is_pending = desired.wanted.get(cluster).is_some_and(|pair| pair.is_pending());
            let refusal = bundle.wanted.get(cluster).filter(|old| is_pending && is_refusal(old));
            self.refusals.extend(refusal.map(|old| (name.to_owned(), cluster, old)));
        }
    }

    fn compare(&self, name: &str, desired: &Desired, per_cluster: &PerCluster) -> Comparison {
        let published = |cluster| self.fleet.bundle(name)?.wanted.get(cluster);
        let promised = per_cluster.promises.iter().flat_map(|(promise, clusters)| {
            clusters.iter().filter(move |cluster| published(*cluster) == Some(*promise))
        });
        let promised = RoaringBitmap::from_iter(promised);
        let mut found = Comparison::default();
        for cluster in desired.wanted.clusters() {
            let Some(pair) = desired.wanted.get(cluster).filter(|pair| !is_refusal(pair)) else { continue };
            let old = published(cluster);
            found.total += 1;
            if pair.is_pending() {
                found.pending += 1;
                // An edit may leave a refusal as it is too.
                let is_checked_again = per_cluster.has_late_checks && desired.inputs.is_edited;
                found.displaces_content |=
                    old.is_some_and(|old| !old.is_withheld() || is_checked_again && is_refusal(&old));
            } else {
                found.is_changed |= old.is_some_and(|old| old != pair) && !promised.contains(cluster);
            }
        }
        found
    }

    /// Requests the next renderings. If some only have to be looked up, requests all of those instead and returns true.
    fn request(&mut self, desired: &Desired, unrendered: &[Unrendered]) -> bool {
        let numbers = desired.wanted.clusters();
        let targets = Vec::from_iter(self.inputs.clusters.iter().filter(|cluster| numbers.contains(cluster.number)));
        let is_cached = |(_, input): &(u32, Digest)| self.fleet.renderings().contains_key(input);
        let cached = unrendered.iter().filter_map(|part| {
            let clusters: Vec<_> = part.clusters.iter().copied().filter(is_cached).collect();
            (!clusters.is_empty()).then(|| Unrendered { input: part.input.clone(), clusters, ..*part })
        });
        let cached: Vec<Unrendered> = cached.collect();
        let (parts, count) = if cached.is_empty() { (unrendered, REQUESTED_MAX) } else { (&cached[..], usize::MAX) };
        self.missing.extend(next_inputs(self.fleet, (&desired.policy, &targets), parts, Extent::UpTo(count)));
        !cached.is_empty()
    }

    /// After a restore or a rename, only the content shows whether the clusters have it already. And a goal that the
    /// publish would drop may be the only copy of a password.
    fn allows_pending(&self, name: &str, desired: &Desired) -> bool {
        let source = self.fleet.sources().get(name.split('/').next().unwrap_or_default());
        let is_recovering = source.is_some_and(|source| !self.fleet.is_published(source));
        let takes_over =
            desired.replaces.iter().any(|old| self.fleet.bundle(old).is_some_and(|bundle| bundle.spec.name == *old));
        !is_recovering && !takes_over
    }
}
