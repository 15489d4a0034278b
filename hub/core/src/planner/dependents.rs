//! Keeps a bundle in a cluster while a bundle that depends on it is still there.
//!
//! Example: one commit removes `operator` and `queues`, which depends on it. The operator's deletion is approved first. Its
//! spoke goes on reconciling it until `queues` is gone, so that something removes the finalizers of those resources.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::removals::Removals;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::decision::{Holds, Reason};
use super::guard::{Facts, RemovalCache};
use super::holds::Subject;
use crate::state::{Bundle, ClusterId, Fleet};

/// Returns each dependent with the clusters that wait for it. Call it after the holds of transfers are added.
pub(super) fn hold(subject: &Subject<'_>, facts: &dyn Facts, holds: &mut Holds) -> Vec<(String, RoaringBitmap)> {
    let Subject { fleet, name, bundle, members, .. } = *subject;
    let mut removed = &members.off_goal - &members.targeted;
    if removed.is_empty() || bundle.is_rolling_back() {
        return Vec::new();
    }
    removed -= holds.of(Reason::Transfer) | holds.of(Reason::TransferLeftBehind);
    let mut graph = AssignedDependencies { fleet, facts, by_variant: BTreeMap::new() };
    let mut waits = Vec::new();
    for (other_name, other) in fleet.bundles().iter().filter(|(other, _)| *other != name) {
        // The variant of a bundle that is being removed is no longer known.
        let is_declared = other.declaration.depends_on().iter().any(|dependency| dependency == name);
        let mut clusters = if is_declared { &other.assignments.removing().0 & &removed } else { RoaringBitmap::new() };
        for cluster in &removed {
            let is_dependent = graph.direct(other, cluster).iter().any(|dependency| dependency == name);
            // Bundles in a cycle do not wait for each other.
            if is_dependent && !graph.reaches(bundle, other_name, cluster) {
                clusters.insert(cluster);
            }
        }
        if !clusters.is_empty() {
            waits.push((other_name.clone(), clusters));
        }
    }
    let waiting = waits.iter().fold(RoaringBitmap::new(), |all, (_, clusters)| all | clusters);
    let removals = RemovalCache::new(fleet, facts).for_clusters(name, bundle, &waiting);
    let is_held = |cluster: &ClusterId| {
        !bundle.goals.is_in_other_stage(*cluster) && removals.get(cluster).is_some_and(|removals| uninstalls(removals))
    };
    holds.add(Reason::Dependent, waiting.iter().filter(is_held).collect());
    waits
}

/// Objects that are orphaned or move to another bundle go on serving the dependents.
fn uninstalls(removals: &Removals) -> bool {
    !removals.objects.is_empty() && removals.transferred.values().flatten().all(|object| object.kind.is_shared())
}

struct AssignedDependencies<'a> {
    fleet: &'a Fleet,
    facts: &'a dyn Facts,
    by_variant: BTreeMap<Digest, Vec<String>>,
}

impl AssignedDependencies<'_> {
    fn direct(&mut self, bundle: &Bundle, cluster: ClusterId) -> &[String] {
        let Some(pair) = self.fleet.assigned(bundle, cluster) else { return &[] };
        let facts = self.facts;
        self.by_variant.entry(pair.variant).or_insert_with(|| {
            facts.depends_on(&pair.variant).into_iter().flatten().map(|dependency| dependency.bundle).collect()
        })
    }

    fn reaches(&mut self, from: &Bundle, to: &str, cluster: ClusterId) -> bool {
        let fleet = self.fleet;
        let mut open = self.direct(from, cluster).to_vec();
        let mut visited = BTreeSet::new();
        while let Some(name) = open.pop() {
            let bundle = fleet.bundles().get(&name);
            if visited.insert(name)
                && let Some(bundle) = bundle
            {
                open.extend_from_slice(self.direct(bundle, cluster));
            }
        }
        visited.contains(to)
    }
}
