//! Plans the first installations and catch-ups of clusters that are still waiting for their wave. `decisions` in the state
//! chooses their content.
//!
//! A fallback move deletes nothing that the guard counts and takes no objects from other bundles, except from
//! the stage that a relabelled cluster has left. If it would, the cluster waits for the goal instead. So it does if the
//! release has failed somewhere and is healthy nowhere.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use hub_desired::source::catalog::Guard;
use proto_model::{Digest, Permit};
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use super::decision::{Reason, Route};
use super::dependencies;
use super::holds::stored_holds;
use super::inputs::PlannerInputs;
use super::slots::Slots;
use super::succession::RevertFinder;
use crate::limits;
use crate::planner::guard::{self, Facts};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Fleet};

#[derive(Clone, Debug, Default)]
pub(super) struct Fallback {
    /// The clusters that get each pair.
    pub(super) assignments: BTreeMap<(Route, Pair), RoaringBitmap>,
    /// Whether a cluster waits because another bundle has some of the objects.
    pub(super) awaits_other_bundle: bool,
    /// As in [`crate::state::command::BundleMoves`].
    pub(super) permits: Vec<(u32, Permit, u64)>,
}

/// Plans the fallback moves of a bundle.
pub(super) fn plan_fallback(
    fleet: &Fleet,
    (facts, hub): (&dyn Facts, &Guard),
    inputs: &PlannerInputs,
    plan: &BundlePlan<'_>,
    slots: &mut Slots,
) -> Fallback {
    let bundle = plan.bundle;
    // The goal of a restored stage reaches nobody, even if its rollout had ended.
    let is_unfinished = |rollout: &Rollout| {
        bundle.goals.stale()
            || rollout.is_in_progress() && !rollout.is_rollback
            || matches!(rollout.state, State::Aborted(_))
    };
    let Some(rollout) = bundle.rollout.as_deref() else { return Fallback::default() };
    if bundle.proofs.proven().is_empty() && bundle.past.rollouts().is_empty() && bundle.past.before_rename().is_empty()
    {
        return Fallback::default();
    }
    // No dependency holds a cluster that is to lose the bundle, so it must not catch up either.
    let behind = &plan.members.off_goal & &bundle.proofs.missed().0 & &plan.members.targeted;
    let mut waiting = (&plan.members.off_goal - &plan.members.deployed) | behind;
    if !is_unfinished(rollout) {
        waiting &= bundle.proofs.track_record().reverted_on(bundle.goal());
    }
    if waiting.is_empty() || rollout.is_rollback && !is_unfinished(rollout) {
        return Fallback::default();
    }
    waiting -= plan.moving().clusters();
    // An expedite lets only the goal itself through a freeze or a closed window.
    waiting -= &bundle.assignments.frozen().clusters.0;
    waiting -= inputs.windowed(&rollout.policy, plan.members.waves()).closed;
    let disproven = LazyCell::new(|| Disproven::of(fleet, bundle));
    let mut fallback = Fallback::default();
    let new =
        plan.holds.admit(Route::FirstInstall, &(&waiting - &plan.members.deployed - &bundle.assignments.removing().0));
    let installs = fleet.targets_outside_wave(bundle, plan.members.groups(), new.clusters()).into_iter().filter(
        |(cluster, pair)| {
            let is_free = is_free_to_install(fleet, facts, plan, *cluster, pair);
            fallback.awaits_other_bundle |= !is_free;
            is_free && can_run(fleet, facts, *cluster, pair) && !disproven.rules_out(fleet, bundle, *cluster, pair)
        },
    );
    let installs: BTreeMap<ClusterId, Pair> = installs.collect();
    for cluster in &with_slots(plan, rollout, slots, installs.keys().copied().collect()) {
        let Some(pair) = installs.get(&cluster) else { continue };
        fallback.assignments.entry((Route::FirstInstall, *pair)).or_default().insert(cluster);
    }
    let missed =
        (waiting & &bundle.proofs.missed().0) - dependencies::lacking_proven(fleet, plan.name, bundle, &plan.holds);
    let missed =
        plan.holds.admit(Route::CatchUp, &(missed - bundle.goals.relabels().outdated_in(bundle.proofs.proven())));
    let mut catch_ups = for_reconnected_clusters(fleet, (facts, hub), plan, rollout, missed.clusters());
    catch_ups.retain(|cluster, (pair, _)| !disproven.rules_out(fleet, bundle, *cluster, pair));
    for cluster in &with_slots(plan, rollout, slots, catch_ups.keys().copied().collect()) {
        let Some((pair, permit)) = catch_ups.remove(&cluster) else { continue };
        fallback.assignments.entry((Route::CatchUp, pair)).or_default().insert(cluster);
        fallback.permits.extend((permit != Permit::default()).then_some((cluster, permit, 0)));
    }
    fallback
}

/// Those of `waiting` that may start in this entry. A cluster that only observes needs no slot.
fn with_slots(plan: &BundlePlan<'_>, rollout: &Rollout, slots: &mut Slots, waiting: RoaringBitmap) -> RoaringBitmap {
    let mut starting = &waiting & plan.holds.of(Reason::Observing);
    let applying = waiting - &starting;
    for group in plan.members.groups().iter().filter(|(_, members)| !members.is_disjoint(&applying)) {
        starting |= slots.take(Route::CatchUp, &rollout.policy, group, &applying);
    }
    starting.into_iter().take(limits::FALLBACKS_PER_ENTRY_MAX).collect()
}

/// Variants that failed or were aborted in some cluster and are healthy in none. `proven` can contain them: a manual
/// rollback proves its release without waiting for healthy clusters, and a proven release can fail later.
#[derive(Default)]
struct Disproven {
    variants: BTreeSet<Digest>,
    /// Those that were withdrawn only together with new variables. A backfill renders the proven commit again, so after an
    /// upgrade of the hub it can yield such a variant, although the peers are healthy on that commit.
    with_new_variables: BTreeSet<Digest>,
}

impl Disproven {
    fn of(fleet: &Fleet, bundle: &Bundle) -> Self {
        let mut found = Self::default();
        for (cluster, id) in bundle.proofs.rejected_in() {
            let Some(rejected) = fleet.pair_of(Some(*id)) else { continue };
            match fleet.pair_of(bundle.proofs.proven().get(cluster).copied()) {
                // A new cluster's own variant is healthy nowhere, and only its variables may have been withdrawn.
                Some(proven) if proven != rejected && !bundle.assigned().contains_key(cluster) => continue,
                Some(proven) if proven.variables != rejected.variables => {
                    found.with_new_variables.insert(rejected.variant)
                }
                _ => found.variants.insert(rejected.variant),
            };
        }
        if found.variants.is_empty() && found.with_new_variables.is_empty() {
            return found;
        }
        // After a rename, the peers still run the bundle under its old name.
        let removed = fleet.bundles().values().map(|other| &**other).filter(|other| !other.declaration.declared());
        for owner in removed.chain([bundle]) {
            for pair in owner.reports.settled().iter().filter_map(|cluster| fleet.assigned(owner, cluster)) {
                found.variants.remove(&pair.variant);
                found.with_new_variables.remove(&pair.variant);
            }
        }
        found
    }

    fn rules_out(&self, fleet: &Fleet, bundle: &Bundle, cluster: ClusterId, pair: &Pair) -> bool {
        let is_proven = fleet.pair_of(bundle.proofs.proven().get(&cluster).copied()) == Some(*pair);
        self.variants.contains(&pair.variant) || !is_proven && self.with_new_variables.contains(&pair.variant)
    }
}

fn can_run(fleet: &Fleet, facts: &dyn Facts, cluster: ClusterId, pair: &Pair) -> bool {
    !pair.is_withheld()
        && !fleet.lost().contains_key(pair)
        && facts.has_all_variables(pair)
        && guard::unsupported_rules(fleet, facts, cluster, &pair.variant).is_none()
        && guard::missing_backend(fleet, facts, cluster, &pair.variant).is_none()
}

/// Whether a first installation leaves no object with two owners. Objects of another bundle may be newer than `pair`.
fn is_free_to_install(
    fleet: &Fleet,
    facts: &dyn Facts,
    plan: &BundlePlan<'_>,
    cluster: ClusterId,
    pair: &Pair,
) -> bool {
    // The bundle's former name is still to be installed there.
    if fleet.delivery().renamed_from(plan.bundle).any(|(_, old)| old.goal().contains_key(&cluster)) {
        return false;
    }
    owners(fleet, facts, plan.name, cluster, pair).all(|(name, owner)| {
        // The earlier stage gives way as soon as the bundles of the new one have all the objects that it hands over.
        let gives_way = || {
            let removals = guard::removals_for(fleet, (name, owner), cluster, facts)?;

            let is_free =
                stored_holds(fleet, name, owner, &[cluster].into()).against(Route::Relabel, cluster).next().is_none();
            let first = |other: &Bundle| {
                fleet
                    .assigned(other, cluster)
                    .or_else(|| Some(fleet.delivery().first_installs(other, &[cluster].into()).pop()?.1))
            };
            Some(is_free && guard::have_new_owners(fleet, facts, cluster, &removals, first))
        };
        owner.goals.is_in_other_stage(cluster)
            && !owner.deletions.held().contains_key(&cluster)
            && gives_way() == Some(true)
    })
}

/// Fallbacks for clusters that were offline during an earlier rollout and have reconnected.
fn for_reconnected_clusters(
    fleet: &Fleet,
    (facts, hub): (&dyn Facts, &Guard),
    plan: &BundlePlan<'_>,
    rollout: &Rollout,
    reconnected: &RoaringBitmap,
) -> BTreeMap<ClusterId, (Pair, Permit)> {
    let bundle = plan.bundle;
    if reconnected.is_empty() {
        return BTreeMap::new();
    }
    let groups = plan.members.groups();
    let targets = fleet.targets_outside_wave(bundle, groups, reconnected);
    // The guard compares pairs by their ids, which older content may lack.
    let fleet = &fleet.with_pairs(targets.values().copied());
    let mut goal = bundle.goal().clone();
    goal.extend(targets.iter().filter_map(|(cluster, pair)| Some((*cluster, fleet.pairs().number(pair)?))));
    let mut eligible = Vec::new();
    let mut reverts = RevertFinder::default();
    for (group, members) in groups {
        // These clusters are about to get the goal.
        let is_current = rollout.current.as_ref() == Some(group) && rollout.state == State::Running;
        if is_current && !rollout.needs_approval(group) {
            continue;
        }
        // Only the goal's images are pulled ahead.
        if !rollout.prepulling(group, members).is_empty() {
            continue;
        }
        let is_wanted = |cluster: &ClusterId| {
            // An observer would otherwise apply its older assignment, which a force-push may have removed.
            let is_observing = plan.holds.has(Reason::Observing, *cluster);
            targets.contains_key(cluster)
                && (is_observing || !reverts.is_taken_back(fleet, facts, bundle, &goal, *cluster))
        };
        eligible.extend((members & reconnected).iter().filter(is_wanted).take(limits::FALLBACKS_PER_ENTRY_MAX));
    }

    let all_removals =
        guard::RemovalCache::new(fleet, facts).for_clusters(plan.name, &bundle.with_goal(goal), eligible);
    let harmless =
        all_removals.into_iter().filter(|(_, removals)| guard::is_harmless(removals, [hub, bundle.deletions.guard()]));
    let moves = harmless.filter_map(|(cluster, removals)| {
        let pair = targets.get(&cluster).copied().filter(|pair| can_run(fleet, facts, cluster, pair))?;
        let is_free = owners(fleet, facts, plan.name, cluster, &pair).next().is_none();
        is_free.then(|| (cluster, (pair, removals.permit(hub))))
    });
    moves.collect()
}

/// The other bundles that own some of the pair's objects in a cluster, or may. They release them only with their own goals.
pub(super) fn owners<'a>(
    fleet: &'a Fleet,
    facts: &'a dyn Facts,
    name: &'a str,
    cluster: ClusterId,
    pair: &Pair,
) -> impl Iterator<Item = (&'a str, &'a Bundle)> {
    let wanted = facts.identities(pair);
    let overlaps = move |theirs: Pair| {
        let Some((wanted, theirs)) = wanted.as_ref().zip(guard::identities(fleet, facts, &theirs)) else { return true };
        wanted.objects.keys().any(|object| !object.kind.is_shared() && theirs.objects.contains_key(object))
    };
    let others =
        fleet.bundles().iter().filter(move |(other, _)| *other != name).map(|(name, other)| (name.as_str(), &**other));
    others.filter(move |(_, other)| fleet.assigned(other, cluster).is_some_and(&overlaps))
}
