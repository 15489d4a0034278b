//! Gives the bundles the goals of a published commit, below level 12.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Pair;
use hub_desired::goal::pending::{digest, unchecked_digest};
use roaring::RoaringBitmap;

use super::records::keeps_track_record;
use crate::state::command::{BundleHead, Publish};
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::applied::record_charts;
use crate::state::delivery::assignments::track_record::record_last_good;
use crate::state::delivery::garbage::sweep;
use crate::state::delivery::legacy::actions::reject;
use crate::state::delivery::legacy::records::{record_behind, record_change, record_revision};
use crate::state::delivery::legacy::restores::forget_lost;
use crate::state::delivery::legacy::rollouts::{
    archive_rollout, handle_new_goal, new_rollout, replace_outdated_rollouts, start_queued, tidy_bundle,
};
use crate::state::delivery::legacy::stages::publish_stages;
use crate::state::delivery::releases::overrides::record_overrides;
use crate::state::delivery::releases::publish::{
    add_goals, begin_goal, kept_goal, list_goal_in_release, read_part, store_settings, undeclare,
};
use crate::state::delivery::releases::rename::{is_new_name, with_past_of};
use crate::state::delivery::restores::strays::welcome_back;
use crate::state::delivery::rollouts::history::release_of;
use crate::state::delivery::rollouts::linked_rollback::rename_in_past_transfers;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::sources::staging::AcceptedPublish;
use crate::state::{ApprovalScope, Bundle, ClusterId, Column, Delivery, PairId, Refused, Since, Staged, stored_text};

fn fill_rollout(delivery: &Delivery, bundle: &mut Bundle) {
    let Some(mut rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback).cloned() else {
        return;
    };
    rollout.release = bundle.past.release;
    match &rollout.state {
        State::Aborted(by) if by.actor != stored_text::HUB => {
            let goal = bundle.goals.in_force.clone();
            reject(delivery, bundle, &goal, &rollout);
        }
        // Rejected content cannot be recognised until it is rendered.
        State::Running | State::Paused(_) | State::Done if delivery.is_rejected(bundle, &bundle.goals.in_force) => {
            let reason = stored_text::REPEATS_FAILED_CONTENT.to_owned();
            rollout.state = State::Aborted(Attribution { actor: stored_text::HUB.into(), reason });
        }
        _ => {}
    }
    bundle.rollout = Some(Arc::new(rollout));
}

pub(in crate::state::delivery) fn fill(handler: &mut DeliveryHandler<'_>, name: &str, pairs: &[(ClusterId, Pair)]) {
    let Some(mut bundle) = handler.delivery.bundles.get(name).map(|bundle| Bundle::clone(bundle)) else { return };
    let mut goal = bundle.goals.wanted().0.clone();
    for (cluster, pair) in pairs {
        let Some(promise) = handler.delivery.pair_of(goal.get(cluster).copied()).filter(Pair::is_pending) else {
            continue;
        };
        let chart = bundle.past.charts.get(&promise.variant).cloned();
        goal.insert(*cluster, handler.delivery.pairs.intern(*pair));
        handler.delivery.lost.remove(pair);
        bundle.past.charts.extend(chart.map(|chart| (pair.variant, chart)));
        if let Some(release) = bundle.past.releases.back_mut() {
            release.variants.insert(pair.variant);
            release.clusters.entry(promise.variant).or_default().0.remove(*cluster);
            release.clusters.entry(pair.variant).or_default().0.insert(*cluster);
        }
    }
    let before = bundle.goals.wanted().0.clone();
    let commit = bundle.past.last_commit().unwrap_or_default().to_owned();
    record_change(handler, name, &mut bundle, [&before, &goal], &commit, &std::collections::BTreeSet::new());
    let release = release_of(handler.delivery, &Bundle::new().with_goal(goal.clone()));
    bundle.past.release = release;
    Arc::make_mut(&mut bundle.past.revisions).set_newest_release(release);
    if let Some(newest) = bundle.past.releases.back_mut() {
        newest.release = release;
        for variant in [digest(), unchecked_digest()] {
            if newest.clusters.get(&variant).is_some_and(|clusters| clusters.is_empty()) {
                newest.clusters.remove(&variant);
                newest.variants.remove(&variant);
            }
        }
    }
    match &mut bundle.goals.queued {
        Some(queued) => Arc::make_mut(queued).goal = goal,
        None => {
            bundle.goals.in_force = goal;
            fill_rollout(handler.delivery, &mut bundle);
        }
    }
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    tidy_bundle(handler, name);
}

pub(in crate::state::delivery) fn publish(
    handler: &mut DeliveryHandler<'_>,
    publish: &Publish,
    accepted: &AcceptedPublish,
) -> Result<(), Refused> {
    let AcceptedPublish { staged, is_rewritten } = accepted;
    let before = handler.delivery.bundles.clone();
    publish_goals(handler, publish, staged, *is_rewritten)?;

    for head in staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles) {
        if head.is_settings_only {
            store_settings(handler, head);
            continue;
        }
        record_behind(handler, &head.bundle, before.get(&head.bundle).map(|bundle| &**bundle), &publish.commit);
    }
    Ok(())
}

fn publish_goals(
    handler: &mut DeliveryHandler<'_>,
    publish: &Publish,
    staged: &Staged,
    is_rewritten: bool,
) -> Result<(), Refused> {
    let listed = || staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles);
    let all = || listed().filter(|head| !head.is_settings_only);
    let heads = || all().filter(|head| head.sets_goal());
    let kept = all().map(|head| Ok((&head.bundle, (head, kept_goal(handler, head)?))));
    let (kept, mut stages): (BTreeMap<_, _>, BTreeMap<_, _>) =
        kept.collect::<Result<Vec<_>, Refused>>()?.into_iter().partition(|(_, (head, _))| head.sets_goal());
    let gone = || staged.heads.iter().flat_map(|part| &part.gone).chain(&publish.gone);
    let names = || heads().map(|head| &head.bundle).chain(gone());
    staged.parts.iter().for_each(|part| welcome_back(handler, part));
    let heads_before: Vec<_> = all()
        .map(|head| handler.delivery.bundles.get(&head.bundle).map(|bundle| bundle.goals.latest_goal().clone()))
        .collect();
    let withdrawn: Vec<_> = all().map(|head| withdrawn_before_rename(handler.delivery, head)).collect();
    all().for_each(|head| inherit_history(handler, head, &publish.commit));
    let before: Vec<_> = names().map(|name| handler.delivery.bundles.get(name).map(Arc::clone)).collect();
    kept.into_values().for_each(|(head, goal)| begin_goal(handler, head, goal, &publish.commit));
    gone().for_each(|name| undeclare(handler, name, &publish.commit));
    // A cluster's removal may have started after the goals were computed.
    let staying = handler
        .membership
        .clusters()
        .values()
        .filter(|known| known.leaving.is_none())
        .map(|known| known.number)
        .collect();
    for part in &staged.parts {
        match stages.get_mut(&part.bundle) {
            Some((_, goal)) => read_part(handler, part, &staying, goal)?,
            None => add_goals(handler, part, &staying)?,
        }
    }
    for (head, before) in heads().zip(&before).filter(|(head, _)| head.amends_without.is_some()) {
        if before.as_ref().is_none_or(|before| before.past.release != head.release) {
            let mut bundle = handler.delivery.bundle_or_new(&head.bundle);
            list_goal_in_release(handler.delivery, &mut bundle);
            handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
        }
    }
    heads().filter(|head| !head.chart.is_empty()).for_each(|head| record_charts(handler, head));
    for ((head, clusters), before) in all().zip(&withdrawn).zip(&heads_before) {
        let candidate = stages.get(&head.bundle).map(|(_, goal)| goal);
        reject_renamed(handler, &head.bundle, clusters, candidate);
        record_head(handler, head, before.as_ref(), candidate, &publish.commit);
    }
    for (name, before) in names().zip(&before) {
        handle_new_goal(handler, name, before.as_deref(), &publish.commit);
        if is_rewritten {
            withdraw_force_pushed(handler, name);
        }
        tidy_bundle(handler, name);
    }
    publish_stages(handler, publish, &Vec::from_iter(stages.into_values()), is_rewritten);
    replace_outdated_rollouts(handler, &publish.source);
    forget_lost(handler);
    sweep(handler);
    Ok(())
}

fn record_head(
    handler: &mut DeliveryHandler<'_>,
    head: &BundleHead,
    before: Option<&Column<PairId>>,
    candidate: Option<&Column<PairId>>,
    commit: &str,
) {
    if head.is_held {
        return;
    }
    let goal = candidate.or_else(|| Some(&handler.delivery.bundles.get(&head.bundle)?.goals.in_force));
    let changed_by = (goal != before).then_some(commit);
    record_overrides(handler, &head.bundle, &head.overrides, changed_by);
    let Some(before) = before else { return };
    let mut bundle = handler.delivery.bundle_or_new(&head.bundle);
    let now = candidate.unwrap_or(&bundle.goals.in_force).clone();
    record_change(handler, &head.bundle, &mut bundle, [before, &now], commit, &head.image_policies);
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
}

pub(super) fn withdraw_force_pushed(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(known) = handler.delivery.bundles.get(name).filter(|_| handler.header.supports(Feature::Guarantees))
    else {
        return;
    };
    let mut bundle = Bundle::clone(known);
    bundle.proofs.missed.0 -= known.proofs.proven.changed_keys(known.goals.latest_goal()).collect::<RoaringBitmap>();
    if bundle.goals.promoted_from().is_some() {
        bundle.goals.mark_force_pushed();
    } else if !bundle.is_rolling_back() {
        start_queued(handler, &mut bundle);
    }
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

fn inherit_history(handler: &mut DeliveryHandler<'_>, head: &BundleHead, commit: &str) {
    let replaced = head.replaces.iter().filter_map(|name| handler.delivery.bundles.get_key_value(name));
    let mut replaced = replaced.filter(|(_, old)| old.declaration.declared);
    let (Some((old_name, old)), None) = (replaced.next(), replaced.next()) else { return };
    if !is_new_name(handler.delivery, &head.bundle) {
        return;
    }
    // Revisions lead back from the bundle's goal, which is empty at first.
    let mut emptied = old.with_goal(Column::new());
    emptied.past.release = proto_model::Digest::default();
    for cluster in old.assignments.pairs.changed_keys(&old.proofs.proven) {
        if keeps_track_record(&emptied) {
            record_last_good(&mut emptied, cluster);
        }
    }
    archive_rollout(handler, &mut emptied);
    record_revision(handler, &mut emptied, Some(old), commit);
    let old_name = old_name.clone();
    let mut renamed = with_past_of(handler.delivery.bundle_or_new(&head.bundle), emptied);
    renamed.proofs.withdrawal =
        old.proofs.withdrawal.as_ref().map(|withdrawal| withdrawal.moved_from(&old_name, commit));
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(renamed));
    rename_in_past_transfers(handler, &old_name, &head.bundle);
}

pub(super) fn inherited_rollout(handler: &DeliveryHandler<'_>, bundle: &Bundle) -> Option<Arc<Rollout>> {
    let completed = bundle.past.revisions.completed().next()?;

    Some(Arc::new(Rollout {
        state: State::Done,
        revision: Some(completed.id),
        commit: completed.commit.clone(),
        approval_scope: Since::new(ApprovalScope { is_waived: true, ..ApprovalScope::default() }),
        ..new_rollout(handler, bundle, 0, bundle.goals.policy.as_deref()?.clone())
    }))
}

fn reject_renamed(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    clusters: &RoaringBitmap,
    candidate: Option<&Column<PairId>>,
) {
    if handler.header.supports(Feature::TrackRecords) {
        return;
    }
    let Some(bundle) = handler.delivery.bundles.get_mut(name).filter(|_| !clusters.is_empty()).map(Arc::make_mut)
    else {
        return;
    };
    for cluster in clusters {
        if let Some(pair) = candidate.unwrap_or(&bundle.goals.in_force).get(&cluster).copied() {
            bundle.proofs.reject_in(cluster, pair);
        }
    }
}

/// The clusters for which Git asks a replaced bundle for withdrawn content. Call it before `inherit_history`.
fn withdrawn_before_rename(delivery: &Delivery, head: &BundleHead) -> RoaringBitmap {
    let mut clusters = RoaringBitmap::new();
    let replaced = head.replaces.iter().filter_map(|name| delivery.bundles.get(name));
    for old in replaced.filter(|old| old.declaration.declared && is_new_name(delivery, &head.bundle)) {
        let latest = old.goals.latest_goal();
        let rejected = old.proofs.rejected_in.iter().filter(|(cluster, pair)| latest.get(cluster) == Some(pair));
        clusters.extend(rejected.map(|(cluster, _)| *cluster));
        if let Some(rollout) = old.rollout.as_ref().filter(|rollout| matches!(rollout.state, State::Failed(_))) {
            clusters.extend(
                rollout.failed.0.iter().filter(|cluster| latest.get(cluster) == old.assignments.pairs.get(cluster)),
            );
        }
    }
    clusters
}
