//! Assigns the last proven release to clusters that are still waiting for their wave, if they are new or missed that
//! release.
//!
//! A fallback move deletes nothing that the guard counts and takes no objects from other bundles. If it would, the
//! cluster waits for the goal instead. So it does if the release has failed somewhere and is healthy nowhere.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Digest, Permit};
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use super::inputs::PlannerInputs;
use super::rollout;
use crate::limits;
use crate::planner::guard::{self, Facts};
use crate::source::catalog::Guard;
use crate::state::command::{Bits, Pair};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Fleet};

#[derive(Clone, Debug, Default)]
pub(super) struct Fallback {
    /// The clusters that get each pair.
    pub(super) assignments: Vec<(Pair, Bits)>,
    /// As in [`crate::state::command::BundleMoves`].
    pub(super) permits: Vec<(u32, Permit, u64)>,
}

/// Plans the fallback moves of a bundle. The clusters in `start` get the goal itself.
pub(super) fn plan_fallback(
    fleet: &Fleet,
    (facts, hub): (&impl Facts, &Guard),
    inputs: &PlannerInputs,
    plan: &BundlePlan<'_>,
    start: &RoaringBitmap,
) -> Fallback {
    let bundle = plan.bundle;
    let is_unfinished =
        |one: &&Rollout| one.is_in_progress() && !one.is_rollback || matches!(one.state, State::Aborted(_));
    let Some(rollout) = bundle.rollout.as_deref().filter(is_unfinished) else { return Fallback::default() };
    if bundle.proven.is_empty() {
        return Fallback::default();
    }
    let mut waiting = &plan.eligible - &plan.held;
    waiting -= &plan.awaiting_transfer;
    waiting -= start;
    // An admin lets only the goal itself through a freeze.
    waiting -= &bundle.frozen.clusters.0;
    waiting -= &inputs.connectivity.disconnected;
    waiting -= inputs.windowed(&rollout.policy, plan.members.waves()).closed;
    let mut assignments: BTreeMap<Pair, RoaringBitmap> = BTreeMap::new();
    let mut permits = Vec::new();
    let new = for_new_clusters(fleet, plan, &waiting).into_iter();
    let new = new.filter(|(cluster, pair)| can_run(fleet, facts, *cluster, pair));
    let reconnected = for_reconnected_clusters(fleet, (facts, hub), inputs, plan, rollout, waiting);
    let disproven = LazyCell::new(|| disproven_variants(fleet, bundle));
    let all = new.map(|(cluster, pair)| (cluster, pair, Permit::default())).chain(reconnected);
    for (cluster, pair, permit) in all.filter(|(_, pair, _)| !disproven.contains(&pair.variant)) {
        assignments.entry(pair).or_default().insert(cluster);
        permits.extend((permit != Permit::default()).then_some((cluster, permit, 0)));
    }
    Fallback { assignments: assignments.into_iter().map(|(pair, clusters)| (pair, Bits(clusters))).collect(), permits }
}

/// Variants that failed or were aborted in some cluster and are healthy in none. `proven` can contain them: a manual
/// rollback proves its release without waiting for healthy clusters, and a proven release can fail later.
fn disproven_variants(fleet: &Fleet, bundle: &Bundle) -> BTreeSet<Digest> {
    let rejected = bundle.rejected_in.iter().filter_map(|(_, pair)| fleet.pair_of(Some(*pair)));
    let mut variants: BTreeSet<Digest> = rejected.map(|pair| pair.variant).collect();
    if !variants.is_empty() {
        for pair in bundle.settled().iter().filter_map(|cluster| fleet.assigned(bundle, cluster)) {
            variants.remove(&pair.variant);
        }
    }
    variants
}

fn can_run(fleet: &Fleet, facts: &impl Facts, cluster: u32, pair: &Pair) -> bool {
    !pair.is_withheld()
        && facts.has_all_variables(pair)
        && guard::unsupported_rules(fleet, facts, cluster, &pair.variant).is_none()
        && guard::missing_backend(fleet, facts, cluster, &pair.variant).is_none()
}

/// Fallbacks for clusters that do not have the bundle yet. Each gets the proven variant of the clusters that share its
/// goal variant. Those disagree after a change of labels or overrides, and then only its own proven variant is safe.
fn for_new_clusters(fleet: &Fleet, plan: &BundlePlan<'_>, waiting: &RoaringBitmap) -> Vec<(u32, Pair)> {
    let bundle = plan.bundle;
    let new = waiting - &plan.members.deployed - &bundle.removing.0;
    if new.is_empty() {
        return Vec::new();
    }
    let proven = bundle.proven.iter().filter_map(|(cluster, pair)| {
        let now = fleet.goal(bundle, *cluster)?;
        Some((now.variant, fleet.pair_of(Some(*pair))?.variant))
    });
    let completed = fleet.completed_variants(bundle);
    let mut agreed: BTreeMap<Digest, Option<Digest>> = BTreeMap::new();
    for (now, then) in proven {
        agreed.entry(now).or_insert(Some(then)).take_if(|other| *other != then);
    }
    let pair = |cluster: u32| {
        let goal = fleet.goal(bundle, cluster)?;
        let own = || fleet.pair_of(bundle.proven.get(&cluster).copied()).map(|pair| pair.variant);
        let variant = agreed.get(&goal.variant)?.or_else(own)?;
        // The only proven peer may have come from another group since.
        let is_its_own = own() == Some(variant) || completed.get(&cluster).is_none_or(|then| *then == variant);
        is_its_own.then_some((cluster, Pair { variant, ..goal }))
    };
    new.into_iter().filter_map(pair).take(limits::FALLBACKS_PER_ENTRY_MAX).collect()
}

/// Fallbacks for clusters that were offline during the last completed rollout and have reconnected.
fn for_reconnected_clusters(
    fleet: &Fleet,
    (facts, hub): (&impl Facts, &Guard),
    inputs: &PlannerInputs,
    plan: &BundlePlan<'_>,
    rollout: &Rollout,
    waiting: RoaringBitmap,
) -> Vec<(u32, Pair, Permit)> {
    let bundle = plan.bundle;
    let reconnected = waiting & (&bundle.missed.0 - &rollout.skipped.0);
    if reconnected.is_empty() {
        return Vec::new();
    }
    let groups = plan.members.groups();
    let mut eligible = Vec::new();
    for (group, members) in groups {
        // These clusters are about to get the goal.
        let is_current = rollout.current.as_ref() == Some(group) && rollout.state == State::Running;
        if is_current && !rollout.needs_approval(group) {
            continue;
        }
        // Only the goal's images are pulled ahead.
        if rollout.prepulls_in(group) {
            continue;
        }
        // A connected cluster that has not reported on its assignment occupies a slot.
        let is_busy = |cluster: &u32| {
            bundle.unconfirmed.contains_key(cluster) && !inputs.connectivity.disconnected.contains(*cluster)
        };
        let busy = members.iter().filter(is_busy).count() as u64;
        let free = rollout::slots(&rollout.policy, group, members.len()).saturating_sub(busy);
        eligible.extend((members & &reconnected).iter().take(usize::try_from(free).unwrap_or(usize::MAX)));
    }
    eligible.truncate(limits::FALLBACKS_PER_ENTRY_MAX);
    let with_proven = guard::with_proven_goal(bundle, eligible.iter().copied());
    let all_removals = guard::RemovalCache::new(fleet, facts).for_clusters(plan.name, &with_proven, eligible);
    let harmless = all_removals.into_iter().filter(|(_, removals)| guard::is_harmless(removals, [hub, &bundle.guard]));
    let moves = harmless.filter_map(|(cluster, removals)| {
        let pair =
            fleet.pair_of(bundle.proven.get(&cluster).copied()).filter(|pair| can_run(fleet, facts, cluster, pair))?;
        let is_free = !takes_from_others(fleet, facts, plan.name, cluster, &pair);
        is_free.then(|| (cluster, pair, removals.permit(hub)))
    });
    moves.collect()
}

/// Whether another bundle owns some of the pair's objects in a cluster. It releases them only with its own goal.
fn takes_from_others(fleet: &Fleet, facts: &impl Facts, name: &str, cluster: u32, pair: &Pair) -> bool {
    let Some(named) = facts.identities(pair) else { return true };
    let named: BTreeSet<_> = named.objects.keys().filter(|one| !one.kind.is_shared()).collect();
    let others = fleet.bundles.iter().filter(|(other, _)| *other != name);
    others.filter_map(|(_, other)| fleet.assigned(other, cluster)).any(|pair| {
        let theirs = facts.identities(&pair);
        theirs.is_none_or(|theirs| theirs.objects.keys().any(|one| named.contains(one)))
    })
}
