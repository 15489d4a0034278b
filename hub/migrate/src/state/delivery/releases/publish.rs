//! Gives the bundles the goals of a published commit.
//!
//! | the commit | the bundle |
//! |---|---|
//! | changes `web` | gets the staged goal; `rollouts::supersede` starts or queues its rollout |
//! | changes `web-prod`, a later stage | gets a candidate for promotion |
//! | adds a cluster | gets the goal that it had, amended by the staged parts |
//! | no longer declares `mailer` | gets an empty goal, and is dropped once no cluster has it |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::command::{BundleHead, GoalPart, Publish};
use crate::state::delivery::assignments::applied::record_charts;
use crate::state::delivery::garbage::sweep;
use crate::state::delivery::releases::changes::record_change;
use crate::state::delivery::releases::commit_results::record_result;
use crate::state::delivery::releases::overrides::record_overrides;
use crate::state::delivery::releases::promotion::record::publish_stages;
use crate::state::delivery::releases::relabels::follow_relabels;
use crate::state::delivery::releases::rename::inherit_history;
use crate::state::delivery::releases::revisions::record_behind;
use crate::state::delivery::restores::lost_bodies::forget_lost;
use crate::state::delivery::restores::strays::welcome_back;
use crate::state::delivery::rollouts::approvals::update_exemptions;
use crate::state::delivery::rollouts::history::record_release;
use crate::state::delivery::rollouts::policies::replace_outdated_rollouts;
use crate::state::delivery::rollouts::proven::withdraw_completed;
use crate::state::delivery::rollouts::supersede::{handle_new_goal, start_queued};
use crate::state::delivery::rollouts::withdrawal::follow_rendering;
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::sources::staging::AcceptedPublish;
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Refused, Staged, is_same_source};

impl Bundle {
    /// The goal of the last publish; `None` if it is unknown, as after a hub recovery.
    pub(crate) fn published_goal(&self) -> Option<&Column<PairId>> {
        match self.goals.stage.as_deref().filter(|stage| stage.from.is_some()) {
            _ if !self.declaration.declared => None,
            Some(stage) => Some(&stage.latest()?.goal),
            None => (!self.goals.stale).then(|| self.goals.wanted().0),
        }
    }
}

/// Records each cluster's variant in the bundle's newest release.
pub(in crate::state::delivery) fn list_goal_in_release(delivery: &Delivery, bundle: &mut Bundle) {
    if let Some(release) = bundle.past.releases.back_mut() {
        let targeted: RoaringBitmap = bundle.goals.in_force.keys().copied().collect();
        release.clusters.values_mut().for_each(|clusters| clusters.0 -= &targeted);
        for (cluster, pair) in &bundle.goals.in_force {
            let Some(pair) = delivery.pairs.pair(*pair) else { continue };
            release.variants.insert(pair.variant);
            release.clusters.entry(pair.variant).or_default().0.insert(*cluster);
        }
    }
}

pub(in crate::state::delivery) fn publish(
    handler: &mut DeliveryHandler<'_>,
    publish: &Publish,
    accepted: &AcceptedPublish,
) -> Result<(), Refused> {
    let AcceptedPublish { staged, is_rewritten } = accepted;
    let before = handler.delivery.bundles.clone();
    publish_goals(handler, publish, staged, *is_rewritten)?;
    mark_removed_revisions(handler, &publish.source, &publish.push.removed);
    withdraw_removed_commits(handler, &publish.source, &publish.push.removed);
    for head in staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles) {
        before.get(&head.bundle).into_iter().for_each(|before| follow_relabels(handler, head, before));
        if head.is_settings_only {
            store_settings(handler, head);
            continue;
        }
        record_behind(handler, &head.bundle, before.get(&head.bundle).map(|bundle| &**bundle), &publish.commit);
    }
    let heads = || staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles);
    let gone = || staged.heads.iter().flat_map(|part| &part.gone).chain(&publish.gone);
    let only_adds = gone().next().is_none() && heads().all(|head| head.replaces.is_empty());
    for name in heads().map(|head| &head.bundle).chain(gone()) {
        record_result(handler, name, before.get(name).map(|bundle| &**bundle), only_adds);
    }
    Ok(())
}

pub(in crate::state::delivery) fn store_settings(handler: &mut DeliveryHandler<'_>, head: &BundleHead) {
    let Some(bundle) = handler.delivery.bundles.get_mut(&head.bundle).map(Arc::make_mut) else { return };
    bundle.declaration.depends_on.clone_from(&head.depends_on);
    bundle.declaration.keeps_stuck_pods = head.keeps_stuck_pods;
    record_overrides(handler, &head.bundle, &head.overrides, None);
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
        if head.recovered_goal.is_some() || before.as_ref().is_none_or(|before| before.past.release != head.release) {
            let mut bundle = handler.delivery.bundle_or_new(&head.bundle);
            list_goal_in_release(handler.delivery, &mut bundle);
            handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
        }
    }
    heads().filter(|head| !head.chart.is_empty()).for_each(|head| record_charts(handler, head));
    for (head, before) in all().zip(&heads_before) {
        let candidate = stages.get(&head.bundle).map(|(_, goal)| goal);

        record_head(handler, head, before.as_ref(), candidate, &publish.commit);
        if let Some(before) = before.as_ref().filter(|_| head.is_rerendering) {
            follow_rendering(handler, &head.bundle, before, candidate, &publish.commit);
        }
    }
    let rerendered = BTreeSet::from_iter(heads().filter(|head| head.is_rerendering).map(|head| &head.bundle));
    for (name, before) in names().zip(&before) {
        handle_new_goal(handler, name, before.as_deref(), &publish.commit, rerendered.contains(name));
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

pub(in crate::state::delivery) fn undeclare(handler: &mut DeliveryHandler<'_>, name: &str, commit: &str) {
    let mut bundle = handler.delivery.bundle_or_new(name);
    bundle.declaration.declared = false;
    bundle.goals.stage = None;
    bundle.goals.stale = false;
    bundle.goals.in_force.clear();
    record_release(&mut bundle, Digest::default(), commit, handler.header.at_unix_millis());
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

/// `candidate` is the goal of a later stage.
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
    let has_edited = bundle.past.changes.last_commit() == Some(commit);
    record_change(handler, &head.bundle, &mut bundle, [before, &now], commit, &head.image_policies);
    let is_joining = |cluster: ClusterId| {
        let earlier = before.get(&cluster);
        let lacked_values = handler.delivery.is_withheld(earlier) && !handler.delivery.is_pending(earlier);
        (earlier.is_none() || lacked_values) && !bundle.assigned().contains_key(&cluster)
    };
    let is_recorded = !has_edited && bundle.past.changes.last_commit() == Some(commit);
    if is_recorded && (head.is_rerendering || before.changed_keys(&now).all(is_joining)) {
        Arc::make_mut(&mut bundle.past.changes).mark_as_incidental();
    }
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
}

/// The goal that a bundle's staged parts are added to.
pub(in crate::state::delivery) fn kept_goal(
    handler: &DeliveryHandler<'_>,
    head: &BundleHead,
) -> Result<Column<PairId>, Refused> {
    let Some(removed) = &head.amends_without else { return Ok(Column::new()) };
    let goal = handler.delivery.bundles.get(&head.bundle).and_then(|bundle| match head.recovered_goal {
        Some(expected) => {
            let (goal, digest) = bundle.goals.recovered(&handler.delivery.pairs)?;
            (digest == expected).then_some(goal)
        }
        None => bundle.published_goal(),
    });
    let mut goal = goal.cloned().ok_or_else(|| {
        Refused::Invalid(format!("bundle {} has no goal to amend; the commit will be published again", head.bundle))
    })?;
    for cluster in &removed.0 {
        goal.remove(&cluster);
    }
    Ok(goal)
}

/// Resets a bundle's goal to `kept`, which the staged parts then fill in.
pub(in crate::state::delivery) fn begin_goal(
    handler: &mut DeliveryHandler<'_>,
    head: &BundleHead,
    kept: Column<PairId>,
    commit: &str,
) {
    let mut bundle = handler.delivery.bundle_or_new(&head.bundle);
    bundle.goals.in_force = kept;
    bundle.declaration.declared = true;
    bundle.goals.set_role(head);
    bundle.declaration.has_late_checks |= head.has_late_checks;
    bundle.goals.stale = false;
    bundle.declaration.path.clone_from(&head.path);
    bundle.goals.guard = head.guard.clone();
    bundle.goals.policy.clone_from(&head.policy);
    bundle.declaration.site_dependencies.clone_from(&head.site_dependencies);
    bundle.declaration.depends_on.clone_from(&head.depends_on);
    bundle.declaration.keeps_stuck_pods = head.keeps_stuck_pods;
    if bundle.past.releases.is_empty() {
        bundle.deletions.guard = head.guard.clone();
    }
    record_release(&mut bundle, head.release, commit, handler.header.at_unix_millis());
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
}

pub(in crate::state::delivery) fn read_part(
    handler: &mut DeliveryHandler<'_>,
    part: &GoalPart,
    staying: &RoaringBitmap,
    goal: &mut Column<PairId>,
) -> Result<(), Refused> {
    let pairs: Vec<PairId> = part.pairs.iter().map(|pair| handler.delivery.pairs.intern(*pair)).collect();
    // The bodies of a pair are stored before it is published, so it is no longer lost.
    for pair in &part.pairs {
        handler.delivery.lost.remove(pair);
    }
    for (cluster, index) in &part.clusters {
        let pair = usize::try_from(*index).ok().and_then(|index| pairs.get(index));
        let pair = pair.ok_or_else(|| {
            Refused::Invalid(format!("the goal of bundle {} refers to unknown pair {index}", part.bundle))
        })?;
        if staying.contains(*cluster) {
            goal.insert(*cluster, *pair);
        }
    }
    Ok(())
}

pub(in crate::state::delivery) fn add_goals(
    handler: &mut DeliveryHandler<'_>,
    part: &GoalPart,
    staying: &RoaringBitmap,
) -> Result<(), Refused> {
    let mut bundle = handler.delivery.bundle_or_new(&part.bundle);
    read_part(handler, part, staying, &mut bundle.goals.in_force)?;
    if let Some(release) = bundle.past.releases.back_mut() {
        release.variants.extend(part.pairs.iter().map(|pair| pair.variant));
        // The same release can be published again for a different set of clusters.
        let listed: RoaringBitmap = part.clusters.iter().map(|(cluster, _)| *cluster).collect();
        release.clusters.values_mut().for_each(|clusters| clusters.0 -= &listed);
        for (cluster, index) in &part.clusters {
            let pair = usize::try_from(*index).ok().and_then(|index| part.pairs.get(index));
            let variant = pair.map(|pair| pair.variant).unwrap_or_default();
            release.clusters.entry(variant).or_default().0.insert(*cluster);
        }
    }
    handler.delivery.bundles.insert(part.bundle.clone(), Arc::new(bundle));
    Ok(())
}

/// New and returning clusters get no unfinished revision of these commits, and a rollback to any of them warns.
fn mark_removed_revisions(handler: &mut DeliveryHandler<'_>, source: &str, commits: &BTreeSet<String>) {
    for name in
        handler.delivery.bundles.clone().keys().filter(|name| !commits.is_empty() && is_same_source(name, source))
    {
        handler.delivery.edit(name, |bundle| bundle.past.mark_force_pushed(commits));
    }
}

/// Gives new clusters the last completed revision that is still in the branch, if there is one.
fn withdraw_removed_commits(handler: &mut DeliveryHandler<'_>, source: &str, commits: &BTreeSet<String>) {
    let is_own = |name: &str| !commits.is_empty() && name.split('/').next() == Some(source);
    for (name, known) in handler.delivery.bundles.clone().iter().filter(|(name, _)| is_own(name)) {
        let removed = known.past.revisions.completed().take_while(|revision| commits.contains(&revision.commit));
        let removed = Vec::from_iter(removed.map(|revision| revision.id));
        let is_replaced = |cluster: ClusterId| {
            known.proofs.proven.contains_key(&cluster) && known.goals.latest_goal().contains_key(&cluster)
        };
        if removed.is_empty() || !known.proofs.proven.changed_keys(known.goals.latest_goal()).any(is_replaced) {
            continue;
        }
        let mut bundle = Bundle::clone(known);
        withdraw_completed(handler.delivery, &mut bundle, &removed);
        // An observer would apply the removed commit when it stops observing, so the planner must recall that.
        for (&cluster, &pair) in
            known.assigned().iter().filter(|(cluster, _)| handler.membership.is_observing(**cluster))
        {
            if known.proofs.proven.get(&cluster) == Some(&pair)
                && known.goals.latest_goal().get(&cluster) != Some(&pair)
            {
                bundle.proofs.reject_in(cluster, pair);
            }
        }
        update_exemptions(handler.delivery, &mut bundle);
        handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
    }
}

/// Keeps the goals from before a force-push from reaching more clusters. Call it once the bundle has the new one.
pub(super) fn withdraw_force_pushed(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(known) = handler.delivery.bundles.get(name) else {
        return;
    };
    let mut bundle = Bundle::clone(known);
    bundle.proofs.missed.0 -= known.proofs.proven.changed_set(known.goals.latest_goal());
    if bundle.goals.promoted_from().is_some() {
        bundle.goals.mark_force_pushed();
    } else if !bundle.is_rolling_back() {
        start_queued(handler, &mut bundle);
    }
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}
