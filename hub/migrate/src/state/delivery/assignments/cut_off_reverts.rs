//! The hub's side of `revertIfCutOff`: the permit that lets a site undo an assignment, and the retry of one that it undid.
//!
//! **Invariant:** an assignment's attempt changes only when an operator retries it, so a site never applies reverted
//! content again by itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::source::catalog::Guard;
use proto_model::Digest;
use proto_model::revert::RevertPermit;

use crate::state::command::RolloutAction;
use crate::state::delivery::rollouts::actions::apply_rollout_action;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::Attribution;
use crate::state::{Bundle, Cluster, ClusterId, PairId, Refused, results};

/// A rollback is exempt, because undoing it would bring the failed release back.
fn assigns_with_revert(bundle: &Bundle) -> bool {
    bundle.goals.policy.as_ref().is_some_and(|policy| policy.revert_if_cut_off.is_some()) && !bundle.is_rolling_back()
}

fn revert_permit(bundle: &Bundle, attempt: u64) -> Option<Box<RevertPermit>> {
    let after_secs = bundle.goals.policy.as_ref()?.revert_if_cut_off?.secs;
    let kinds = &bundle.deletions.guard.protected_kinds | &bundle.goals.guard.protected_kinds;
    let protected_kinds = &kinds - &Guard::default().protected_kinds;
    Some(Box::new(RevertPermit { after_secs, attempt, protected_kinds }))
}

/// The target of a rollback is new to a cluster that had missed it, and may cut that cluster off.
pub(in crate::state::delivery) fn grant_revert_in_rollback(bundle: &mut Bundle, cluster: &Cluster) {
    if bundle.assignments.pairs.contains_key(&cluster.number)
        && cluster.supported_rules() >= proto_model::revert::APPLY_RULES
    {
        bundle.assignments.set_revert_permit(cluster.number, revert_permit(bundle, cluster.generation + 1));
    }
}

impl DeliveryView<'_> {
    /// Returns the reason, if any, why an operator's command cannot change a cluster's permit.
    pub(in crate::state::delivery) fn obstacle_to_new_permit(
        &self,
        name: &str,
        bundle: &Bundle,
        number: u32,
    ) -> Option<&'static str> {
        let (cluster, known) = self.membership.by_number(number)?;
        let obstacles = [
            (bundle.is_frozen(number), "its freeze"),
            (self.holds.suspension(cluster, name).is_some(), "its suspension"),
            (self.recovery.pending().is_some() || !self.header.is_resynced(known), "the hub's recovery"),
        ];
        obstacles.into_iter().find(|(applies, _)| *applies).map(|(_, obstacle)| obstacle)
    }
}

/// Call it after a cluster was given a new assignment or removal.
pub(in crate::state::delivery) fn grant_revert(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    cluster: ClusterId,
    generation: u64,
) {
    let applies = assigns_with_revert(bundle)
        && bundle.assignments.pairs.contains_key(&cluster)
        && !handler.membership.is_observing(cluster);
    let revert = applies.then(|| revert_permit(bundle, generation)).flatten();
    bundle.assignments.set_revert_permit(cluster, revert);
}

/// Retries a rollout or one of its clusters, and makes the sites that reverted its goal apply that again.
pub(in crate::state::delivery) fn retry_rollout(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    goal: Digest,
    only: Option<&String>,
    by: Attribution,
    moved: &mut BTreeSet<u32>,
) -> Result<String, Refused> {
    if let Some(cluster) = only
        && let Some(number) = handler.membership.clusters().get(cluster).map(|known| known.number)
        && let Some(bundle) =
            handler.delivery.bundles.get_mut(name).filter(|bundle| bundle.is_spared_by_rollback(number))
        && bundle.rollout.as_ref().is_some_and(|rollout| rollout.goal == goal)
        && let Some(&pair) = bundle.goals.in_force.get(&number)
    {
        Arc::make_mut(bundle).proofs.track_record.clear_failure(number, pair);
        return Ok(results::failed_release_allowed(name, cluster));
    }
    let allowed = forgive_reverts(handler, name, goal, only);
    // A site that reverted an earlier rollout's content, or a fallback, has not failed in this rollout.
    for cluster in reverted_goals(handler, name, only) {
        let rollout = handler.delivery.bundles.get_mut(name).and_then(|bundle| Arc::make_mut(bundle).rollout.as_mut());
        if let Some(rollout) = rollout.map(Arc::make_mut) {
            rollout.moved.0.insert(cluster);
            rollout.failed.0.insert(cluster);
        }
    }
    let result = apply_rollout_action(handler, name, goal, &RolloutAction::Retry { cluster: only.cloned() }, by, &[]);
    // Such a site need not be among the rollout's failures.
    let result = result
        .or_else(|refused| allowed.map(|cluster| results::failed_release_allowed(name, &cluster)).ok_or(refused))?;
    for cluster in reverted_goals(handler, name, only) {
        renew_attempt(handler, name, cluster, moved)?;
    }
    Ok(result)
}

/// The clusters that have reverted their goal. A rollback leaves rejected content where it has nothing better.
pub(in crate::state::delivery) fn reverted_goals(
    handler: &DeliveryHandler<'_>,
    name: &str,
    only: Option<&String>,
) -> Vec<u32> {
    let Some(bundle) = handler.delivery.bundles.get(name) else { return Vec::new() };
    let is_selected = |cluster: &ClusterId| match only {
        Some(only) => handler.membership.clusters().get(only).is_some_and(|known| known.number == *cluster),
        None => bundle.rollout.as_ref().is_some_and(|rollout| !rollout.skipped.contains(*cluster)),
    };
    let is_wanted = |cluster: &ClusterId| {
        let is_rejected =
            |pair: &PairId| bundle.is_rolling_back() && bundle.proofs.rejected_in.contains(&(*cluster, *pair));
        bundle.has_goal(*cluster) && bundle.assignments.pairs.get(cluster).is_some_and(|pair| !is_rejected(pair))
    };
    bundle.reports.reverted().0.iter().filter(is_selected).filter(is_wanted).collect()
}

pub(in crate::state::delivery) fn renew_attempt(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    number: u32,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let Some((cluster, known)) = handler.membership.by_number(number) else { return Ok(()) };
    let mut bundle = handler.delivery.bundle_or_new(name);
    let generation = known.generation + 1;
    if let Some(obstacle) = handler.view().obstacle_to_new_permit(name, &bundle, number) {
        return Err(Refused::Invalid(format!(
            "cluster {cluster} has reverted {name}, and cannot apply it again during {obstacle}; retry afterwards, or \
                 name other clusters with --cluster"
        )));
    }
    if bundle.assignments.set_revert_permit(number, revert_permit(&bundle, generation)) {
        bundle.reports.await_generation(number, generation);
        // The old failure is cleared, so a new one counts at once.
        if let Some(rollout) = &mut bundle.rollout {
            Arc::make_mut(rollout).retried.0.remove(number);
        }
        handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
        moved.insert(number);
    }
    Ok(())
}

/// Lets the replaced sites that had undone the goal have it. Returns the name of one.
fn forgive_reverts(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    goal: Digest,
    only: Option<&String>,
) -> Option<String> {
    let bundle = handler
        .delivery
        .bundles
        .get(name)
        .filter(|bundle| bundle.rollout.as_ref().is_some_and(|rollout| rollout.goal == goal))?;
    let mut sites = handler.membership.with_numbers(&bundle.proofs.track_record.reverted_on(bundle.goal()));
    sites.retain(|(site, _)| only.is_none_or(|only| only == site));
    for (_, site) in &sites {
        handler.delivery.edit(name, |bundle| bundle.proofs.track_record.forgive_revert(site.number));
    }
    sites.iter().map(|(site, _)| (*site).to_owned()).min()
}
