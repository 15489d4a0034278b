//! Chooses the obsolete objects to delete, orphan or hand over, and their order.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::report::ProblemReason;
use proto_model::{Identity, ObjectProblem, Permit};

use super::BundleReconciler;
use crate::ledger::inventory::PreviousOwner;
use crate::object::diff::LiveState;
use crate::object::order::Stage;
use crate::object::prune::{self};
use crate::reconcile::bundle_state::{Bundle, Plan, Step};
use crate::reconcile::leftovers::Users;
use crate::reconcile::object_state::{ObjectState, Phase};
use crate::reconcile::operations::delete;
use crate::reconcile::permit::{self, PruneAction, PruneScope};
use crate::reconcile::{dependencies, ownership};
use crate::retry_state::{Operation, RetryState};

impl BundleReconciler<'_> {
    pub(super) fn reconcile_removal(&mut self, permit: &Permit) {
        self.cancel_delete_hooks_if_kept(permit);
        // Orphaning deletes nothing, so it need not wait for dependents.
        let dependent =
            dependencies::blocking_removal(self.bundles, self.env.store, self.name).filter(|_| !permit.orphan);
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let may_proceed = dependent.is_none();
        bundle.problems = dependent.into_iter().collect();
        bundle.may_prune = false;
        bundle.is_pruning = !bundle.objects.is_empty();
        if !bundle.is_running_delete_hooks() {
            self.drop_targets();
        }
        if may_proceed && self.run_delete_hooks(permit) {
            let steps = self.prune_steps(permit, PruneScope::All);
            self.execute(steps);
        }
    }

    pub(super) fn drop_targets(&mut self) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let had_targets = bundle.targets().next().is_some();
        bundle.plan = Plan::None;
        bundle.objects.values_mut().for_each(|object| (object.target, object.preflight.recreate) = (None, false));
        if had_targets {
            bundle.objects.keys().for_each(|identity| self.queue.claims_changed(identity));
            ownership::invalidate_transfers(self.bundles, self.queue, self.now);
        }
    }

    /// First reads all obsolete objects, then checks the permit once for all of them, then deletes them in reverse stage order.
    pub(super) fn prune_steps(&mut self, permit: &Permit, scope: PruneScope) -> Vec<Step> {
        self.untrack_objects_claimed_by_others();
        ownership::find_new_owners(self.bundles, self.queue, self.env.store, self.name);
        let (now, budget, used) = (self.now, self.requests.step_budget(), self.permit_used());
        let is_removal = !self.ledger.is_assigned(self.name);
        let Some(bundle) = self.bundle_mut() else { return Vec::new() };
        bundle.is_pruning = bundle.has_obsolete_objects();
        let new_owners = bundle.new_owners.take().unwrap_or_default();
        // `orphan` is also set on the assignment of a bundle that was orphaned and assigned again before this spoke saw the removal.
        let action_for = |identity: &Identity, object: &ObjectState| {
            PruneAction::of(
                object,
                new_owners.get(identity),
                permit.orphans(identity) || is_removal && permit.keep.contains(identity),
            )
        };
        let (mut steps, mut all_confirmed, mut has_deletions) = (Vec::new(), true, false);
        for (identity, object) in bundle.objects.iter_mut().filter(|(_, object)| scope.includes(object)) {
            let is_confirmed = object.live().is_some() && object.tracked.uid.is_some() && object.stored.is_current();
            let action = action_for(identity, object);
            if action == PruneAction::Delete {
                all_confirmed &= is_confirmed;
                has_deletions = true;
            } else if let PruneAction::Transfer(new_owner) = action {
                wait_for_transfer(object, identity, new_owner, now);
            }
            let is_blocked = matches!(Phase::of(object, now), Phase::Busy | Phase::Unsaved) || steps.len() >= budget;
            if is_blocked || action == PruneAction::Orphan && wait_while_disabled(object, is_confirmed, now) {
                continue;
            }
            let is_transfer = matches!(action, PruneAction::Transfer(_));
            match object.requests.retry.as_ref().filter(|retry| retry.retry_at > now) {
                // The transfer may have completed. A failed GET, however, still backs off.
                Some(retry) if is_transfer && object.requests.needs_get() && retry.operation == Operation::Delete => {
                    steps.push(Step::Get(identity.clone()));
                }
                Some(retry) => bundle.timer.wake_at(retry.retry_at),
                None if action == PruneAction::Orphan => steps.push(Step::Orphan(identity.clone())),
                None if object.requests.needs_get() || !is_confirmed => steps.push(Step::Get(identity.clone())),
                None => {}
            }
        }
        // The GETs above run even if the permit is exceeded: objects that are already gone no longer count against it.
        if all_confirmed
            && has_deletions
            && check_permit(bundle, permit, used, &new_owners, |object| scope.includes(object))
        {
            bundle.may_prune = true;
            let deleted = bundle.objects.iter().filter(|(identity, object)| {
                scope.includes(object) && action_for(identity, object) == PruneAction::Delete
            });
            let is_idle =
                |object: &ObjectState| Phase::of(object, now) == Phase::Obsolete && !object.requests.needs_get();
            let due = next_to_delete(deleted).into_iter().filter(|(_, object)| is_idle(object));
            // A removal and `prune: first` do not wait for Pods, which may be what they are meant to stop.
            let users = (!is_removal && scope == PruneScope::All).then_some(&bundle.users);
            let due = due.filter(|(identity, _)| !permit.keep.contains(identity));
            steps.extend(deletion_steps(due, users).take(budget.saturating_sub(steps.len())));
        }
        bundle.new_owners = Some(new_owners);
        steps
    }

    /// An obsolete shared object that another bundle claims leaves this inventory and stays in the cluster.
    fn untrack_objects_claimed_by_others(&mut self) {
        let objects = self.bundles.get(self.name).into_iter().flat_map(|bundle| &bundle.objects);
        let claimed = objects.filter(|(identity, object)| {
            let is_obsolete = object.target.is_none() && identity.kind.is_shared() && !object.requests.is_in_flight();
            is_obsolete && self.owners().claimants(identity).any(|other| other != self.name)
        });
        for identity in claimed.map(|(identity, _)| identity.clone()).collect::<Vec<_>>() {
            self.handler(&identity).untrack();
        }
    }

    pub(super) fn defer_deletions(&mut self) -> bool {
        delete::defer(self.env.store, self.queue, self.name)
    }
}

/// The objects of the last stage. One whose owner is also being deleted gives its place to that owner, whose controller
/// may need it until the end, as Cluster API needs a Cluster's infrastructure.
pub(super) fn next_to_delete<'a>(
    deleted: impl Iterator<Item = (&'a Identity, &'a ObjectState)> + Clone,
) -> BTreeMap<&'a Identity, &'a ObjectState> {
    let stage_of =
        |(identity, object): (&Identity, &ObjectState)| Stage::for_deletion(&identity.kind, object.tracked.order);
    let last_stage = deleted.clone().map(stage_of).max();
    // A workload may be the operator that finalizes the object, and a Namespace or CRD waits for its contents.
    let may_go_first = |identity: &Identity| !identity.kind.is_shared() && identity.kind.group != "apps";
    let owners = deleted.clone().filter(|(identity, _)| may_go_first(identity));
    let by_uid: BTreeMap<&str, _> = owners.filter_map(|owner| Some((owner.1.live()?.uid.as_str(), owner))).collect();
    let first_owner = |mut found: (&'a Identity, &'a ObjectState)| {
        let mut visited = BTreeSet::from([found.0]);
        while let Some(owner) =
            found.1.live().and_then(|live| live.owner_uids.iter().find_map(|uid| by_uid.get(uid.as_str())))
            && visited.insert(owner.0)
        {
            found = *owner;
        }
        found
    };
    deleted.filter(|object| Some(stage_of(*object)) == last_stage).map(first_owner).collect()
}

fn deletion_steps<'a>(
    due: impl Iterator<Item = (&'a Identity, &'a ObjectState)>,
    users: Option<&Users>,
) -> impl Iterator<Item = Step> {
    let (unused, awaited): (Vec<_>, Vec<_>) =
        due.partition(|(identity, _)| users.is_none_or(|users| users.allow_deletion(identity)));
    let deletions = unused.into_iter().map(|(identity, object)| {
        let is_terminating = object.live().is_some_and(|live| live.deleting.is_some());
        if is_terminating { Step::Get(identity.clone()) } else { Step::Delete(identity.clone()) }
    });
    let awaited: Vec<Identity> = awaited.into_iter().map(|(identity, _)| identity.clone()).collect();
    deletions.chain((!awaited.is_empty()).then_some(Step::FindUsers(awaited)))
}

/// Returns whether the permit covers the selected objects, and reports a problem if it does not.
pub(super) fn check_permit(
    bundle: &mut Bundle,
    permit: &Permit,
    used: u64,
    new_owners: &BTreeMap<Identity, String>,
    is_selected: impl Fn(&ObjectState) -> bool,
) -> bool {
    let Err(message) = permit::check(bundle, permit, used, new_owners, is_selected) else { return true };
    bundle.exceeds_permit = true;
    bundle.problems.push(ObjectProblem::new(None, true, message));
    false
}

/// Returns whether orphaning has to wait because reconciliation of the object is disabled. The watch shows when that ends.
fn wait_while_disabled(object: &mut ObjectState, is_confirmed: bool, now: u64) -> bool {
    let must_wait = is_confirmed && object.is_reconcile_disabled() && !object.requests.needs_get();
    if must_wait {
        let message = object.disabled_message().unwrap_or_default();
        let retry = RetryState::blocked(None, Operation::Delete, message.into(), false, "", now);
        object.requests.retry = Some(RetryState { problem: Some(ProblemReason::ReconcileDisabled), ..retry });
    } else {
        object.requests.retry.take_if(|retry| retry.problem == Some(ProblemReason::ReconcileDisabled));
    }
    must_wait
}

/// The new owner signals when it has taken the object, so the object is only polled at the longest interval.
fn wait_for_transfer(object: &mut ObjectState, identity: &Identity, new_owner: &str, now: u64) {
    if object.requests.needs_get() || object.requests.retry_pending_at(now).is_some() {
        return;
    }
    // An object that this bundle never applied may not be its to transfer, and then the new owner may never touch it.
    let is_unproven = object.tracked.uid.is_none() || object.tracked.previous_owner == Some(PreviousOwner::People);
    object
        .requests
        .request_get_if(object.requests.retry.is_some() || object.observed == LiveState::Foreign || is_unproven);
    let message = prune::awaiting_adoption(new_owner);
    object.requests.retry = Some(RetryState {
        is_final: false,
        ..RetryState::blocked(None, Operation::Delete, message, true, &identity.name, now)
    });
}
