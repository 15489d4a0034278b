//! Derives revisions from what older releases of Drover stored.
//!
//! They kept variables only for the current goal, a queued one, and what clusters had before the last rollout. Those
//! become revisions when the fleet reaches level 9. Older releases can be restored only if they need no variables.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::{Goal, Revision, Revisions, Undo};
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::legacy::rollback::record_unrestored;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, Column, Delivery, Grouped, PairId};

/// Adds a revision before all others, for a goal that an older release of Drover recorded.
fn prepend_revision(delivery: &Delivery, bundle: &mut Bundle, id: Digest, commit: &str, goal: &Goal<'_>) {
    let Some(later) = bundle.past.revisions.iter().next().and_then(|oldest| delivery.goal_at(bundle, &oldest.id))
    else {
        return;
    };
    let clusters: BTreeSet<u32> = goal.keys().chain(later.keys()).copied().collect();
    let differing = clusters.into_iter().filter(|cluster| goal.get(cluster) != later.get(cluster));
    let undo = Undo::of(differing.map(|at| (at, goal.get(&at).copied(), later.get(&at).map(|(pair, _)| *pair))));
    let variants: BTreeSet<Digest> = goal.values().map(|(pair, _)| pair.variant).collect();
    let release = Digest::of_parts(variants.iter().map(|digest| &digest.0[..]));
    let list = &mut Arc::make_mut(&mut bundle.past.revisions).list;
    list.first_mut().into_iter().for_each(|oldest| Arc::make_mut(oldest).undo = undo.clone());
    list.insert(0, Arc::new(Revision::new(id, commit, release, Undo::default())));
}

/// The goal before the bundle's rollout, and the position of that goal's rollout in the history.
fn goal_before_rollout(bundle: &Bundle) -> Option<(Column<PairId>, Option<usize>)> {
    let rollout = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback)?;
    let before = match rollout.state {
        State::Done => {
            let mut before = bundle.assignments.pairs.clone();
            for (cluster, pair) in &rollout.previous_pairs {
                before.remove(cluster);
                before.extend(pair.map(|pair| (*cluster, pair)));
            }
            before
        }
        _ => bundle.proofs.proven.clone(),
    };
    let differs = before.iter().any(|(cluster, pair)| bundle.goals.in_force.get(cluster) != Some(pair));
    let last = bundle.past.rollouts.iter().rposition(|record| record.state == State::Done);
    let last = last.filter(|at| bundle.past.rollouts.get(*at).is_some_and(|record| !record.is_rollback));
    differs.then_some((before, last))
}

fn uses_variables(delivery: &Delivery, goal: &Column<PairId>) -> bool {
    goal.values().filter_map(|pair| delivery.pairs.pair(*pair)).any(|pair| pair.has_variables())
}

/// `commit` has this goal. Where a pair has no variables, its release names the commit that introduced it.
fn seeded_goal<'a>(delivery: &Delivery, bundle: &'a Bundle, goal: &Column<PairId>, commit: &'a str) -> Goal<'a> {
    let content = |pair: Pair| {
        (pair, bundle.past.introducing_commit(&pair.variant).filter(|_| !pair.has_variables()).unwrap_or(commit))
    };
    goal.iter().filter_map(|(cluster, pair)| Some((*cluster, content(delivery.pairs.pair(*pair)?)))).collect()
}

/// Turns a release that has no revision into one, with the release's digest as its id.
pub(in crate::state::delivery) fn adopt_release(
    delivery: &Delivery,
    bundle: &mut Bundle,
    id: Digest,
    commit: &str,
    pairs: &[(ClusterId, Pair)],
) {
    let goal: Goal<'_> = pairs.iter().map(|(cluster, pair)| (*cluster, (*pair, commit))).collect();
    prepend_revision(delivery, bundle, id, commit, &goal);
}

pub(in crate::state::delivery) fn seed_revisions(handler: &DeliveryHandler<'_>, name: &str, old: &Bundle) -> Bundle {
    let mut bundle = old.clone();
    let id = |role: &str| Digest::of_parts([name.as_bytes(), role.as_bytes()]);
    let newest = id("newest");
    let rollout = old.rollout.as_deref();
    let commit = wanted_commit(handler, name, old);
    let goal = seeded_goal(handler.delivery, old, old.goals.wanted().0, commit);
    let revision = Revision::new(newest, commit, old.past.release, <_>::default());
    bundle.past.revisions = Arc::new(Revisions {
        list: vec![Arc::new(revision)],
        commits: Grouped::of(goal.iter().map(|(cluster, (_, commit))| (*cluster, *commit))),
        since_unix_millis: handler.header.at_unix_millis(),
        ..Revisions::default()
    });
    let mut current = newest;
    if let Some(rollout) = rollout.filter(|_| old.goals.queued.is_some()) {
        // The commit of an old rollback is that of its release, whatever the variables were.
        let is_known = !rollout.is_rollback || !uses_variables(handler.delivery, &old.goals.in_force);
        let commit = if is_known { &*rollout.commit } else { "" };
        current = id("current");
        prepend_revision(
            handler.delivery,
            &mut bundle,
            current,
            commit,
            &seeded_goal(handler.delivery, old, &old.goals.in_force, commit),
        );
    }
    if let Some((before, record)) = goal_before_rollout(old) {
        let record = record.and_then(|at| bundle.past.rollouts.get_mut(at));
        let commit = record.map_or_else(String::new, |record| {
            record.revision = Some(id("before"));
            record.commit.clone()
        });
        prepend_revision(
            handler.delivery,
            &mut bundle,
            id("before"),
            &commit,
            &seeded_goal(handler.delivery, old, &before, &commit),
        );
        bundle.past.mark_completed(id("before"));
    }
    if rollout.is_none_or(|rollout| rollout.is_rollback || rollout.state == State::Done) {
        bundle.past.mark_completed(current);
    }
    if let Some(rollout) = &mut bundle.rollout {
        Arc::make_mut(rollout).revision = Some(current);
    }
    let assigned: RoaringBitmap = old.assignments.pairs.keys().copied().collect();
    handler.delivery.record_commits(&mut bundle, None, &assigned);
    if old.is_rolling_back() {
        record_unrestored(handler, &mut bundle, &RoaringBitmap::new());
    }
    bundle
}

/// A commit that has the goal from Git.
fn wanted_commit<'a>(handler: &'a DeliveryHandler<'_>, name: &str, bundle: &'a Bundle) -> &'a str {
    let own = match (&bundle.goals.queued, &bundle.rollout) {
        (Some(queued), _) => Some(&queued.commit),
        (None, Some(rollout)) if rollout.goal == handler.delivery.goal_digest(bundle) && !rollout.is_rollback => {
            Some(&rollout.commit)
        }
        _ if !uses_variables(handler.delivery, &bundle.goals.in_force) => {
            bundle.past.releases.back().map(|release| &release.commit)
        }
        _ => None,
    };
    let head = || Some(&handler.sources.by_name().get(name.split('/').next()?)?.head.as_ref()?.commit);
    own.or_else(head).map_or("", String::as_str)
}
