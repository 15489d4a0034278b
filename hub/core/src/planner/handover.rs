//! Orders moves that transfer objects between bundles: which must wait, and which go into the same entry.
//!
//! Example: a commit moves a Service from bundle `shop` to bundle `infra`, and `shop`'s wave reaches cluster berlin first.
//!
//! 1. [`align_transfers`] lets `shop` *pull* `infra` along, so that both move in berlin. If `infra` is paused, lacks an
//!    approval or is still testing the commit in an earlier wave, `shop` waits instead.
//! 2. [`delay_until_owners_move`] holds `shop` wherever `infra` still does not move, so the Service always has an owner.
//! 3. [`groups`] puts both moves into one log entry, so that berlin's spoke gets them in one delta.
//!
//! Plans are named by their index. A *link* is the pair (previous owner, new owner), here (`shop`, `infra`).

use std::collections::{BTreeMap, BTreeSet};

use super::bundle_plan::{BundlePlan, Pull};
use super::decision::Reason;
use super::guard::{Facts, RemovalCache};
use crate::limits;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, Fleet};

/// (plan index, cluster) of a move that gives objects to a bundle that is not assigned them yet.
type OutgoingTransfer = (usize, u32);

/// Pending transfers as (previous owner, new owner), by cluster.
pub type PendingTransfers<'a> = BTreeMap<u32, Vec<(&'a str, &'a str)>>;

pub fn pending_transfers<'a>(fleet: &'a Fleet, facts: &dyn Facts) -> PendingTransfers<'a> {
    let (mut cache, mut transfers) = (RemovalCache::new(fleet, facts), PendingTransfers::new());
    for (old_owner, bundle) in fleet.bundles().iter().filter(|(_, bundle)| !bundle.is_at_goal()) {
        let off_goal = bundle.assigned().keys().copied().filter(|cluster| !bundle.has_goal(*cluster));
        for (cluster, removals) in cache.for_clusters(old_owner, bundle, off_goal) {
            for (new_owner, _) in
                removals.pending_owners.iter().filter_map(|new_owner| fleet.bundles().get_key_value(new_owner))
            {
                transfers.entry(cluster).or_default().push((old_owner, new_owner));
            }
        }
    }
    transfers
}

/// Delays each move whose new owners are neither in place nor moving with it.
pub(super) fn delay_until_owners_move(plans: &mut [BundlePlan<'_>]) {
    let by_name = index_by_name(plans);
    let mut open = outgoing_transfers(plans);
    // Repeat, because a delayed move may be one that another move depends on.
    loop {
        let moves_too = |to: &String, cluster: ClusterId| {
            by_name.get(to.as_str()).and_then(|at| plans.get(*at)).is_some_and(|plan| plan.moves_in(cluster))
        };
        let (ready, delayed): (Vec<OutgoingTransfer>, Vec<OutgoingTransfer>) =
            open.into_iter().partition(|(at, cluster)| {
                let removals = plans.get(*at).and_then(|plan| plan.removals.get(cluster));
                removals.is_none_or(|removals| removals.pending_owners.iter().all(|to| moves_too(to, *cluster)))
            });
        if delayed.is_empty() {
            return;
        }
        delay(plans, &delayed);
        open = ready;
    }
}

/// The links of each cluster.
fn links(plans: &[BundlePlan<'_>]) -> BTreeMap<u32, Vec<(usize, usize)>> {
    let by_name = index_by_name(plans);
    let mut links: BTreeMap<u32, Vec<(usize, usize)>> = BTreeMap::new();
    for (at, plan) in plans.iter().enumerate() {
        for (cluster, removals) in plan.removals.iter().filter(|(_, removals)| !removals.pending_owners.is_empty()) {
            let new_owners = removals.pending_owners.iter().filter_map(|to| by_name.get(to.as_str()));
            links.entry(*cluster).or_default().extend(new_owners.map(|new_owner| (at, *new_owner)));
        }
    }
    links
}

/// Where one side of a transfer cannot move for a cause of its own, the waves of all sides go on without the cluster.
/// Elsewhere they wait, also for a side that has stopped.
pub(super) fn leave_behind(fleet: &Fleet, plans: &mut [BundlePlan<'_>]) {
    for (cluster, links) in links(plans) {
        let is_stuck = |(old, new): &&(usize, usize)| {
            plans.get(*old).zip(plans.get(*new)).is_some_and(|(old, new)| {
                old.is_left_behind(cluster)
                    || new.is_left_behind(cluster)
                    || is_step_back(fleet, old.bundle, new.name, new.bundle, cluster)
            })
        };
        let stuck: BTreeSet<usize> =
            links.iter().filter(is_stuck).flat_map(|(old, _)| connected(&links, *old)).collect();
        for at in stuck {
            if let Some(plan) = plans.get_mut(at).filter(|plan| !plan.is_left_behind(cluster)) {
                plan.hold(Reason::TransferLeftBehind, cluster);
            }
        }
        mark_stopped_partners(plans, cluster, &links);
    }
}

fn mark_stopped_partners(plans: &mut [BundlePlan<'_>], cluster: ClusterId, links: &[(usize, usize)]) {
    let has_stopped = |plan: &BundlePlan<'_>| {
        let release = plan.bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback);
        release.is_some_and(|rollout| !matches!(rollout.state, State::Running | State::Done))
    };
    for (own, partner) in links.iter().flat_map(|(old, new)| [(*old, *new), (*new, *old)]) {
        if plans.get(partner).is_some_and(has_stopped)
            && let Some(plan) = plans.get_mut(own).filter(|plan| !plan.is_left_behind(cluster))
            && let Some(rollout) = &plan.bundle.rollout
        {
            plan.has_stopped_partner |= rollout.members.contains(cluster) && !rollout.deferred.contains(cluster);
        }
    }
}

/// Whether the new owner's goal predates the commit that moves the objects, with a newer one to follow.
/// A cluster that changes stages is meant to get what its new stage runs.
pub fn is_step_back(fleet: &Fleet, old: &Bundle, new_name: &str, new: &Bundle, cluster: ClusterId) -> bool {
    let is_outdated = !new.assigned().contains_key(&cluster)
        && new.goals.latest_goal().get(&cluster).is_some_and(|latest| new.goal().get(&cluster) != Some(latest));
    let commits = || new.current_revision().zip(old.current_revision());
    is_outdated
        && !old.goals.is_in_other_stage(cluster)
        && commits().is_some_and(|(goal, release)| fleet.commit_order(new_name, &goal.commit, &release.commit).is_lt())
}

/// Makes both sides of a transfer move together in each cluster, because either would fail alone. Returns whether it
/// had to hold a cluster whose turn it was.
///
/// A cluster moves when its wave has begun in both bundles. If their waves are in opposite orders, that never happens,
/// so a stalled rollout is pulled along, though never past a missing approval. A bundle without windows waits for the
/// other's window. Both wait if either rollout is stopped.
pub(super) fn align_transfers(plans: &mut [BundlePlan<'_>]) -> bool {
    let mut links = links(plans);
    if !links.is_empty() {
        link_new_clusters(plans, &mut links);
        mark_stalled(plans, &links);
    }
    let mut has_held = false;
    for (cluster, links) in links {
        start_awaited_rollbacks(plans, cluster, &links);
        has_held |= align_in_cluster(plans, cluster, &links);
    }
    has_held
}

/// A cluster that is about to install the previous owner takes part in the transfer like its peers.
fn link_new_clusters(plans: &[BundlePlan<'_>], links: &mut BTreeMap<u32, Vec<(usize, usize)>>) {
    for link in links.values().flatten().copied().collect::<BTreeSet<_>>() {
        let Some((old, new)) = plans.get(link.0).zip(plans.get(link.1)) else { continue };
        for cluster in (&old.members.targeted - &old.members.deployed) & &new.members.off_goal {
            if awaits_first_install(old.bundle, new.bundle, cluster) && !old.is_left_behind(cluster) {
                links.entry(cluster).or_default().push(link);
            }
        }
    }
}

/// Whether the new owner's goal could keep a cluster from installing what the previous owner's peers run.
pub fn awaits_first_install(old: &Bundle, new: &Bundle, cluster: ClusterId) -> bool {
    // The commit that its peers run may not have the new owner at all, as in a split.
    let is_first_release = new.proofs.proven().is_empty() && new.is_soaking();
    !old.assigned().contains_key(&cluster)
        && old.starts_with_proven(cluster)
        && (is_first_release || new.starts_with_proven(cluster))
}

fn mark_stalled(plans: &mut [BundlePlan<'_>], links: &BTreeMap<u32, Vec<(usize, usize)>>) {
    let mut stalled = BTreeSet::new();
    for (cluster, links) in links {
        let is_later = |at: &usize| plans.get(*at).is_some_and(|plan| plan.holds.has(Reason::Wave, *cluster));
        let is_awaited = |at: &usize| {
            !is_later(at)
                && plans.get(*at).is_some_and(|plan| {
                    let is_deferred =
                        plan.bundle.rollout.as_ref().is_some_and(|rollout| rollout.deferred.contains(*cluster));
                    !is_deferred && !plan.is_left_behind(*cluster)
                })
        };
        // A bundle that is only being removed or rolled back follows at any time.
        let brings_revision =
            |plan: &BundlePlan<'_>| plan.members.targeted.contains(*cluster) && !plan.bundle.is_rolling_back();
        let blocks = |at: &usize| is_later(at) && plans.get(*at).is_some_and(brings_revision);
        for later in links.iter().flat_map(|(old, new)| [*old, *new]).filter(blocks) {
            stalled.extend(connected(links, later).into_iter().filter(is_awaited));
        }
    }
    let bundles: BTreeMap<&str, &Bundle> = plans.iter().map(|plan| (plan.name, plan.bundle)).collect();
    for (at, plan) in plans.iter_mut().enumerate() {
        // A dependency that is busy with an older commit can be superseded, which skips no wave.
        let awaits_older_rollout = |cluster: ClusterId| {
            let waits = plan.dependencies.iter().filter(|wait| wait.clusters.contains(cluster));
            waits.filter_map(|wait| bundles.get(&*wait.bundle)).any(|other| other.has_goal(cluster))
        };
        let dependents = (plan.holds.of(Reason::Dependency)
            | plan.holds.of(Reason::SiteDependency)
            | plan.holds.of(Reason::SharedCommit))
            - plan.holds.of(Reason::Wave);
        let awaits_dependency =
            dependents.iter().any(|cluster| !links.contains_key(&cluster) && !awaits_older_rollout(cluster))
                || plan
                    .bundle
                    .rollout
                    .as_ref()
                    .is_some_and(|rollout| !rollout.blocked.0.is_disjoint(&plan.holds.of(Reason::DependencyInCluster)));
        plan.is_stalled = stalled.contains(&at) || awaits_dependency;
    }
}

/// A rollback goes through the waves in reverse. Where a bundle waits for it as a dependency and so cannot pull it
/// along, it takes that bundle's turn.
fn start_awaited_rollbacks(plans: &mut [BundlePlan<'_>], cluster: ClusterId, links: &[(usize, usize)]) {
    for (dependent, rollback) in links.iter().flat_map(|(old, new)| [(*old, *new), (*new, *old)]) {
        let is_due = |plan: &&BundlePlan<'_>| {
            !plan.holds.has(Reason::Wave, cluster)
                && plan.dependencies.iter().any(|wait| wait.clusters.contains(cluster))
        };
        let pull = plans.get(dependent).filter(is_due).map(|plan| plan.pull(cluster));
        if let Some((plan, pull)) = plans.get_mut(rollback).filter(|plan| plan.bundle.is_rolling_back()).zip(pull) {
            plan.try_joint_move(cluster, pull);
        }
    }
}

fn align_in_cluster(plans: &mut [BundlePlan<'_>], cluster: ClusterId, links: &[(usize, usize)]) -> bool {
    let mut has_held = false;
    loop {
        // A bundle that waits for a third one pulls nothing along.
        let starts = |at: usize| plans.get(at).is_some_and(|plan| plan.moves_in(cluster));
        let mut both_ways = links.iter().flat_map(|(old, new)| [(*old, *new), (*new, *old)]);
        let Some((moving, waiting)) = both_ways.find(|(from, to)| starts(*from) && !starts(*to)) else {
            return has_held;
        };
        // Include indirect links: two bundles that never move at the same time may be linked only through a third.
        let pulls = connected(links, moving).into_iter().filter(|at| starts(*at)).filter_map(|at| plans.get(at));
        let pull = pulls.map(|plan| plan.pull(cluster)).reduce(Pull::and);
        // A dependency cannot go first if it is part of the transfer. Any other still must.
        let together: Vec<&str> =
            connected(links, moving).into_iter().filter_map(|at| Some(plans.get(at)?.name)).collect();
        let follows = plans.get_mut(waiting).zip(pull).is_some_and(|(plan, pull)| {
            let mut awaited = plan.dependencies.iter().filter(|wait| wait.clusters.contains(cluster));
            (plan.bundle.is_rolling_back() || awaited.all(|wait| together.contains(&&*wait.bundle)))
                && plan.try_joint_move(cluster, pull)
        });
        if follows {
            if plans.get(waiting).is_some_and(|plan| plan.exceeds_concurrency_in(cluster)) {
                for at in connected(links, moving) {
                    plans.get_mut(at).into_iter().for_each(|plan| plan.postpone(cluster));
                }
            }
            continue;
        }
        if !plans.get_mut(moving).is_some_and(|plan| plan.hold(Reason::Transfer, cluster)) {
            return has_held;
        }
        has_held = true;
    }
}

/// The connected component of `one`, including itself.
pub fn connected<T: Copy + Ord>(links: &[(T, T)], one: T) -> BTreeSet<T> {
    let mut all = BTreeSet::from([one]);
    let is_open = |all: &BTreeSet<T>, (one, two): &&(T, T)| all.contains(one) != all.contains(two);
    while let Some((one, two)) = links.iter().find(|link| is_open(&all, link)) {
        all.extend([*one, *two]);
    }
    all
}

/// Partitions the plans into groups that must each go into a single entry.
pub(super) fn groups(plans: &mut [BundlePlan<'_>]) -> Vec<Vec<usize>> {
    loop {
        let groups = linked(plans);
        let Some(oversized) = groups.iter().find(|group| group.len() > limits::MOVES_TOGETHER_MAX) else {
            return groups;
        };
        // The group is too large for one entry, so the new owners move first and the previous owners later.
        let delayed: Vec<OutgoingTransfer> =
            outgoing_transfers(plans).into_iter().filter(|(at, _)| oversized.contains(at)).collect();
        delay(plans, &delayed);
        delay_until_owners_move(plans);
    }
}

fn linked(plans: &[BundlePlan<'_>]) -> Vec<Vec<usize>> {
    let by_name = index_by_name(plans);
    let mut group_of: Vec<usize> = (0..plans.len()).collect();
    for (at, cluster) in outgoing_transfers(plans) {
        let Some(removals) = plans.get(at).and_then(|plan| plan.removals.get(&cluster)) else { continue };
        for other in removals.pending_owners.iter().filter_map(|to| by_name.get(to.as_str())) {
            let (Some(one), Some(two)) = (group_of.get(at).copied(), group_of.get(*other).copied()) else { continue };
            if one != two {
                group_of.iter_mut().filter(|group| **group == one.max(two)).for_each(|group| *group = one.min(two));
            }
        }
    }
    let mut groups: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (at, group) in group_of.into_iter().enumerate() {
        groups.entry(group).or_default().push(at);
    }
    groups.into_values().collect()
}

fn index_by_name<'a>(plans: &[BundlePlan<'a>]) -> BTreeMap<&'a str, usize> {
    plans.iter().enumerate().map(|(at, plan)| (plan.name, at)).collect()
}

/// The moves that could go now and give objects to a bundle that is not assigned them yet.
fn outgoing_transfers(plans: &[BundlePlan<'_>]) -> Vec<OutgoingTransfer> {
    let all = plans.iter().enumerate();
    let transfers = all.flat_map(|(at, plan)| {
        let giving = plan.moving_removals().filter(|(_, removals)| !removals.pending_owners.is_empty());
        giving.map(move |(cluster, _)| (at, cluster))
    });
    transfers.collect()
}

fn delay(plans: &mut [BundlePlan<'_>], delayed: &[OutgoingTransfer]) {
    for (at, cluster) in delayed {
        if let Some(plan) = plans.get_mut(*at) {
            plan.hold(Reason::Transfer, *cluster);
        }
    }
}
