//! Adds new clusters to earlier goals, below level 12.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use roaring::RoaringBitmap;

use crate::state::backfill::Standing;
use crate::state::delivery::legacy::publish::inherited_rollout;
use crate::state::delivery::legacy::records::{has_confirmed_backup, keeps_track_record};
use crate::state::delivery::legacy::rollback::is_pinned_to_unproven;
use crate::state::delivery::releases::backfill::{Backfill, GoalId, Newcomer, backfilled_revisions, fill_revisions};
use crate::state::delivery::releases::peers::{differences_between_peers, proven_peers};
use crate::state::delivery::releases::revisions::completed_variant;
use crate::state::delivery::rollouts::approvals::has_unapproved_proof;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Revision};

fn fill_goals(
    delivery: &Delivery,
    bundle: &mut Bundle,
    cluster: ClusterId,
    standings: &[Standing],
    own: &BTreeMap<GoalId, PairId>,
) {
    let fill = |goal: &mut Column<PairId>, pair: Option<PairId>| {
        let missing = pair.filter(|_| delivery.lacks(goal, cluster));
        goal.extend(missing.map(|pair| (cluster, pair)));
    };
    let in_revision = |revision: Option<&Revision>| own.get(&GoalId::Revision(revision?.id)).copied();
    let proven = standings.iter().find(|goal| goal.is_proven).and_then(|goal| own.get(&goal.id)).copied();
    let proven = proven.filter(|_| !has_unapproved_proof(bundle));
    if !bundle.assignments.pairs.contains_key(&cluster) {
        fill(&mut bundle.proofs.proven, proven);
    }
    // A rollback passes every gate, and its revision may never have completed. Nor has the commit of a rename.
    let is_unproven = bundle.goals.pinned.is_none() && bundle.is_rolling_back()
        || is_pinned_to_unproven(bundle)
        || bundle.has_only_inherited_content();
    // A goal that lacked the cluster would remove the bundle, so each one at least keeps the content before it.
    let current = in_revision(bundle.current_revision()).filter(|_| !is_unproven).or(proven);
    // What a bundle has proven may be from after the transfer that it follows back.
    let is_completed = |revision: &&Revision| bundle.past.revisions.completed().any(|done| done.id == revision.id);
    let followed = bundle.followed_rollback().map(|_| in_revision(bundle.current_revision().filter(is_completed)));
    let newest = in_revision(bundle.past.revisions.newest()).or(current);
    let completed = in_revision(bundle.past.revisions.completed().next());
    fill(&mut bundle.goals.in_force, followed.unwrap_or(current));
    if let Some(queued) = &mut bundle.goals.queued {
        fill(&mut Arc::make_mut(queued).goal, newest);
    }
    for candidate in bundle.goals.stage.iter_mut().flat_map(|stage| &mut Arc::make_mut(stage).candidates) {
        if let Some(content) = &mut candidate.content {
            fill(&mut Arc::make_mut(content).goal, own.get(&GoalId::Candidate(candidate.number)).copied());
        }
    }
    let rejected = standings.iter().filter(|goal| goal.is_rejected).filter_map(|goal| own.get(&goal.id));
    rejected.filter(|pair| Some(**pair) != completed).for_each(|pair| bundle.proofs.reject_in(cluster, *pair));
}

fn accepts_backfill(view: &DeliveryView<'_>, bundle: &Bundle) -> bool {
    !bundle.goals.stale || has_confirmed_backup(view, bundle)
}

pub(in crate::state::delivery) fn backfill(handler: &mut DeliveryHandler<'_>, command: &Backfill) {
    let Some(before) = handler
        .delivery
        .bundles
        .get(&command.bundle)
        .filter(|bundle| accepts_backfill(&handler.view(), bundle))
        .cloned()
    else {
        return;
    };
    if !backfilled_revisions(&before).all(|revision| command.goals.contains(&GoalId::Revision(revision.id))) {
        return;
    }
    let standings = Vec::from_iter(command.goals.iter().map(|id| handler.delivery.standing(&before, *id)));
    let mut bundle = Bundle::clone(&before);
    for Newcomer { cluster, latest, pairs } in &command.newcomers {
        if handler.delivery.pair_of(before.goals.latest_goal().get(cluster).copied()) != Some(*latest) {
            continue;
        }
        let mut own = BTreeMap::new();
        for (standing, pair) in standings.iter().zip(pairs) {
            let Some(pair) = *pair else { continue };
            own.insert(standing.id, handler.delivery.pairs.intern(pair));
            handler.delivery.lost.remove(&pair);
            if let Some(chart) = &standing.chart {
                bundle.past.charts.entry(pair.variant).or_insert_with(|| chart.clone());
            }
        }
        fill_goals(handler.delivery, &mut bundle, *cluster, &standings, &own);
        fill_revisions(handler.delivery, &mut bundle, &before, *cluster, &own);
    }
    if bundle.goals.in_force != before.goals.in_force {
        if bundle.rollout.is_none() && bundle.has_only_inherited_content() {
            bundle.rollout = inherited_rollout(handler, &bundle);
        }
        let goal = handler.delivery.goal_digest(&bundle);
        bundle.rollout.iter_mut().for_each(|rollout| Arc::make_mut(rollout).goal = goal);
    }
    update_exemptions(handler.delivery, &mut bundle);
    handler.delivery.bundles.insert(command.bundle.clone(), Arc::new(bundle));
}

fn first_installs(delivery: &Delivery, bundle: &Bundle, clusters: &RoaringBitmap) -> Vec<(ClusterId, Pair)> {
    if bundle.proofs.proven.is_empty() || has_unapproved_proof(bundle) {
        return Vec::new();
    }
    let peers = std::cell::LazyCell::new(|| proven_peers(delivery, bundle, clusters));
    let differences = std::cell::LazyCell::new(|| differences_between_peers(delivery, bundle));
    let first_install = |cluster: ClusterId| {
        let goal = delivery.goal(bundle, cluster)?;
        let derived = || {
            // The only proven peer may have come from another group since.
            let is_own =
                |pair: &Pair| completed_variant(delivery, bundle, cluster).is_none_or(|then| then == pair.variant);
            // Where peers differ, only the backfill can tell which of them this cluster would have been like.
            let is_certain = |pair: &Pair| {
                *pair == goal
                    || !keeps_track_record(bundle)
                    || !differences.in_variants && (pair.variables == goal.variables || !differences.in_variables)
            };
            peers.earlier_pair(goal).filter(is_own).filter(is_certain)
        };
        let pair = delivery.pair_of(bundle.proofs.proven.get(&cluster).copied()).or_else(derived)?;
        Some((cluster, pair))
    };
    clusters.iter().filter_map(first_install).collect()
}

fn installing_goal(delivery: &Delivery, bundle: &Bundle, clusters: &RoaringBitmap) -> RoaringBitmap {
    if has_unapproved_proof(bundle) {
        return RoaringBitmap::new();
    }
    let unproven = bundle.goals.in_force.changed_keys(&bundle.proofs.proven).collect::<RoaringBitmap>() & clusters;
    let installs = first_installs(delivery, bundle, &unproven).into_iter();
    let derived = installs.filter(|(cluster, pair)| delivery.goal(bundle, *cluster) == Some(*pair));
    (clusters - &unproven) | derived.map(|(cluster, _)| cluster).collect::<RoaringBitmap>()
}

pub(super) fn update_exemptions(delivery: &Delivery, bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback) else { return };
    let Some(scope) = rollout.approval_scope.stored() else { return };
    let off_goal: RoaringBitmap = bundle.goals.in_force.changed_keys(&bundle.assignments.pairs).collect();
    let mut exempt = &scope.exempt.0 - &off_goal;
    let new = off_goal.iter().filter(|cluster| !bundle.assignments.pairs.contains_key(cluster)).collect();
    exempt |= installing_goal(delivery, bundle, &new);
    // A finished rollout has made its own goal the proven one.
    let behind = if rollout.state == State::Done { &scope.exempt.0 } else { &bundle.proofs.missed.0 };
    let is_proven = |cluster: &ClusterId| {
        bundle.proofs.proven.get(cluster).is_some_and(|pair| bundle.goals.in_force.get(cluster) == Some(pair))
    };
    exempt.extend((&off_goal & behind).iter().filter(is_proven));
    exempt |= &off_goal & &bundle.goals.other_stages.0;
    if exempt != scope.exempt.0 {
        let mut rollout = rollout.clone();
        rollout.approval_scope.edit(|scope| scope.exempt = Bits(exempt));
        bundle.rollout = Some(Arc::new(rollout));
    }
}
