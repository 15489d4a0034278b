//! Deletes obsolete objects, the objects of a removed bundle, and objects that must be recreated.
//!
//! Every deletion is approved by [`crate::object::prune`] right after a GET, and is sent with the UID and resourceVersion of that
//! response as preconditions.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::annotations::Replace;
use proto_model::assign::{Assignment, Entry};
use proto_model::report::ProblemReason;
use proto_model::{Identity, ObjectProblem, Permit};

use super::{BundleReconciler, revert};
use crate::ledger::inventory::PreviousOwner;
use crate::object::contents::Contents;
use crate::object::diff::LiveState;
use crate::object::order::Stage;
use crate::object::prune::{self, Justification, OtherBundles, PruneRequest, PruneVerdict};
use crate::port::{Live, Op, Outcome};
use crate::reconcile::bundle_state::{Bundle, Plan, Step};
use crate::reconcile::leftovers::{UserSearch, Users};
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::permit::{self, PruneAction, PruneScope};
use crate::reconcile::request::{Action, Request, into_failure};
use crate::reconcile::{dependencies, ownership};
use crate::retry_state::{Operation, RetryState};

impl BundleReconciler<'_> {
    pub(super) fn reconcile_removal(&mut self, permit: &Permit) {
        self.cancel_delete_hooks_if_kept(permit);
        // Orphaning deletes nothing, so it need not wait for dependents.
        let dependent = dependencies::blocking_removal(self.bundles, self.ledger, self.name).filter(|_| !permit.orphan);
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
                permit.orphan || is_removal && permit.keep.contains(identity),
            )
        };
        let stage_of = |identity: &Identity, object: &ObjectState| Stage::of(&identity.kind, object.tracked.order);
        let (mut steps, mut all_confirmed, mut last_stage) = (Vec::new(), true, None);
        for (identity, object) in bundle.objects.iter_mut().filter(|(_, object)| scope.includes(object)) {
            let is_confirmed = object.live().is_some() && object.tracked.uid.is_some() && object.is_durable;
            let action = action_for(identity, object);
            if action == PruneAction::Delete {
                all_confirmed &= is_confirmed;
                last_stage = last_stage.max(Some(stage_of(identity, object)));
            } else if let PruneAction::Transfer(new_owner) = action {
                wait_for_transfer(object, identity, new_owner, now);
            }
            let is_blocked = object.requests.is_in_flight() || !object.is_durable || steps.len() >= budget;
            if is_blocked || action == PruneAction::Orphan && wait_while_disabled(object, is_confirmed, now) {
                continue;
            }
            let is_transfer = matches!(action, PruneAction::Transfer(_));
            match object.requests.retry.as_ref().filter(|retry| retry.retry_at > now) {
                // The transfer may have completed. A failed GET, however, still backs off.
                Some(retry) if is_transfer && object.requests.needs_get && retry.operation == Operation::Delete => {
                    steps.push(Step::Get(identity.clone()));
                }
                Some(retry) => bundle.timer.wake_at(retry.retry_at),
                None if action == PruneAction::Orphan => steps.push(Step::Orphan(identity.clone())),
                None if object.requests.needs_get || !is_confirmed => steps.push(Step::Get(identity.clone())),
                None => {}
            }
        }
        // The GETs above run even if the permit is exceeded: objects that are already gone no longer count against it.
        if all_confirmed
            && last_stage.is_some()
            && check_permit(bundle, permit, used, &new_owners, |object| scope.includes(object))
        {
            bundle.may_prune = true;
            let due = bundle.objects.iter().filter(|(identity, object)| {
                let is_idle = !object.requests.is_in_flight()
                    && !object.requests.needs_get
                    && object.requests.retry_pending_at(now).is_none();
                let is_deleted = scope.includes(object) && action_for(identity, object) == PruneAction::Delete;
                is_idle && is_deleted && Some(stage_of(identity, object)) == last_stage
            });
            // A removal and `prune: first` do not wait for Pods, which may be what they are meant to stop.
            let users = (!is_removal && scope == PruneScope::All).then_some(&bundle.users);
            let due = due.filter(|(identity, _)| !permit.keep.contains(identity));
            steps.extend(deletion_steps(due, users).take(budget.saturating_sub(steps.len())));
        }
        bundle.new_owners = Some(new_owners);
        steps
    }

    /// Looks for the Pods that need `due` objects, or that needed others at the last search.
    pub(super) fn find_users(&mut self, due: &[Identity]) {
        let may_act = self.may_act();
        let bundle = self.bundles.get_mut(self.name).filter(|_| may_act);
        if let Some(search) = bundle.and_then(|bundle| bundle.start_user_search(due, self.now)) {
            let op = search.page(None);
            self.requests.send(
                &mut self.env,
                self.bundles,
                Request::Users { bundle: self.name.to_owned(), search },
                op,
            );
        }
    }

    pub(in crate::reconcile) fn on_users(&mut self, mut search: UserSearch, outcome: Outcome) {
        if let Some(op) =
            self.bundles.get_mut(self.name).and_then(|bundle| bundle.on_user_page(&mut search, outcome, self.now))
        {
            self.requests.send(
                &mut self.env,
                self.bundles,
                Request::Users { bundle: self.name.to_owned(), search },
                op,
            );
        }
    }

    /// An obsolete shared object that another bundle claims leaves this inventory and stays in the cluster.
    fn untrack_objects_claimed_by_others(&mut self) {
        let objects = self.bundles.get(self.name).into_iter().flat_map(|bundle| &bundle.objects);
        let claimed = objects.filter(|(identity, object)| {
            let is_obsolete = object.target.is_none() && identity.kind.is_shared() && !object.requests.is_in_flight();
            is_obsolete && self.owners().claimants(identity).any(|other| other != self.name)
        });
        for identity in claimed.map(|(identity, _)| identity.clone()).collect::<Vec<_>>() {
            self.untrack(&identity);
        }
    }

    /// Returns whether deletions must wait: the pending change, or a lost entry that the hub will resend, may want the objects.
    pub(super) fn defer_deletions(&mut self) -> bool {
        let must_wait = self.env.store.has_pending_change() || !self.ledger.lost.is_empty();
        if must_wait {
            self.queue.wait_for_commit(self.name);
        }
        must_wait
    }

    /// Deletes an object that was just read, if the prune rules allow it.
    pub(super) fn try_delete(&mut self, identity: &Identity, live: &Live, contents: Option<&Contents>) {
        if self.ledger.is_suspended(self.name) || self.defer_deletions() {
            return;
        }
        let (Some(verdict), Some(object)) = (self.verdict(identity, live, contents), self.object(identity)) else {
            return;
        };
        match verdict {
            PruneVerdict::ScanContents | PruneVerdict::Delete { .. } if !self.may_act() => {}
            PruneVerdict::ScanContents => self.list_contents(live),
            PruneVerdict::Delete { uid, resource_version } => {
                // `replace: orphan` keeps the object's dependents for its successor.
                let orphan =
                    object.needs_recreate() && object.policy().replace_policy(&identity.kind) == Replace::Orphan;
                let version = object.tracked.version.clone();
                let op = Op::Delete { identity: identity.clone(), version, uid, resource_version, orphan };
                self.send(identity, Action::Delete, op);
            }
            PruneVerdict::Gone | PruneVerdict::Release => {
                let lost_marks = live.owners.is_empty() && !live.deleting && object.has_uid(&live.uid);
                if object.needs_recreate() && (object.tracked.previous_owner.is_some() || lost_marks) {
                    // Only a marked object may be deleted, and the apply that would mark it is the one that is rejected.
                    self.add_owner_marks(live);
                } else if object.target.is_none() {
                    self.untrack(identity);
                } else {
                    self.update_object(identity, |object| {
                        (object.requests.needs_get, object.preflight.recreate) = (true, false)
                    });
                    let message = "cannot be recreated: it no longer has this bundle's owner marks";
                    self.block(identity, Operation::Apply, message.into(), false);
                }
            }
            PruneVerdict::Keep => self.remove_owner_marks(live),
            PruneVerdict::Disabled => self.block_for(
                identity,
                Operation::Delete,
                ProblemReason::ReconcileDisabled,
                prune::RECONCILE_DISABLED.into(),
            ),
            PruneVerdict::Wait(message) => self.block(identity, Operation::Delete, message, false),
            PruneVerdict::Refuse(message) => self.block(identity, Operation::Delete, message, true),
        }
    }

    fn verdict(&self, identity: &Identity, live: &Live, contents: Option<&Contents>) -> Option<PruneVerdict> {
        let (bundle, object, owners) = (self.bundles.get(self.name)?, self.object(identity)?, self.owners());
        if let Some(trial) = self.ledger.reverted(self.name) {
            if object.target.is_none() && !revert::is_deletable(trial, identity, object) {
                return None;
            }
            if trial.terms.protects(&identity.kind) {
                return Some(PruneVerdict::Refuse(
                    "is not reverted, because that would delete a protected kind".into(),
                ));
            }
        }
        let justification = match self.ledger.entries.get(self.name)? {
            _ if self.has_desired_state() && object.needs_recreate() => Justification::Recreate,
            _ if self.has_desired_state() && object.needs_cleanup() => Justification::FinishedHook,
            // A change may have arrived during the GET.
            _ if !bundle.may_prune => return None,
            Entry::Run(Assignment { permit, .. }) | Entry::Remove(permit) if permit.keep.contains(identity) => {
                return None;
            }
            Entry::Run(assignment) => {
                Justification::Complete { is_in_variant: object.target.is_some(), permit: &assignment.permit }
            }
            Entry::Remove(permit) => Justification::Tombstone { permit },
        };
        let (needed_by, is_claimed) = owners.needed_by(self.name, identity, live).unzip();
        let new_owner = if object.target.is_none() { owners.new_owner(self.name, identity) } else { None };
        Some(prune::decide(&PruneRequest {
            owner: owners.owner(self.name),
            identity,
            tracked: Some(&object.tracked),
            live: Some(live),
            justification,
            policy: *object.policy(),
            others: OtherBundles { needed_by, is_claimed: is_claimed.unwrap_or(false), new_owner },
            contents,
        }))
    }

    /// Looks for objects outside the inventories that deleting a Namespace or CRD would also delete.
    fn list_contents(&mut self, live: &Live) {
        // Objects that are about to be orphaned must survive, so they count as foreign.
        let is_orphaned = |object: &ObjectState| {
            object.leftover.is_some()
                || object.target.is_none() && PruneAction::of(object, None, false) == PruneAction::Orphan
        };
        let is_kept = |identity| {
            self.ledger
                .entries
                .values()
                .any(|(Entry::Run(Assignment { permit, .. }) | Entry::Remove(permit))| permit.keep.contains(identity))
        };
        let objects =
            self.bundles.all_objects().filter(|(identity, object)| !is_orphaned(object) && !is_kept(identity));
        let inventoried = Arc::new(objects.filter_map(|(_, object)| object.tracked.uid.clone()).collect());
        let op = Op::Contents { of: live.identity.clone(), inventoried };
        self.send(&live.identity, Action::ListContents(Box::new(live.clone())), op);
    }

    pub(super) fn on_contents(&mut self, live: &Live, outcome: Outcome) {
        match outcome {
            _ if self.object(&live.identity).is_none() => {}
            Outcome::Contents(contents) => self.try_delete(&live.identity, live, Some(&contents)),
            other => self.fail(&live.identity, Operation::Delete, &into_failure(other)),
        }
    }

    pub(super) fn on_deleted(&mut self, identity: &Identity, outcome: Outcome) {
        // A deletion for the sake of recreation is not reported.
        if outcome == Outcome::Deleted && self.object(identity).is_none_or(|object| object.target.is_none()) {
            self.env.recorder.count_deletion(self.name, self.now);
        }
        let Some(object) = self.object_mut(identity) else { return };
        // Finalizers can delay an accepted deletion, and a failed one may mean that the object changed.
        object.requests.needs_get = true;
        if outcome == Outcome::Deleted {
            (object.was_deleted, object.requests.retry) = (object.target.is_none(), None);
        } else {
            let operation = object.pending_operation();
            self.fail(identity, operation, &into_failure(outcome));
        }
    }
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
    let must_wait = is_confirmed && object.is_reconcile_disabled() && !object.requests.needs_get;
    if must_wait {
        let retry = RetryState::blocked(None, Operation::Delete, prune::RECONCILE_DISABLED.into(), false, "", now);
        object.requests.retry = Some(RetryState { problem: Some(ProblemReason::ReconcileDisabled), ..retry });
    } else {
        object.requests.retry.take_if(|retry| retry.problem == Some(ProblemReason::ReconcileDisabled));
    }
    must_wait
}

/// The new owner signals when it has taken the object, so the object is only polled at the longest interval.
fn wait_for_transfer(object: &mut ObjectState, identity: &Identity, new_owner: &str, now: u64) {
    if object.requests.needs_get || object.requests.retry_pending_at(now).is_some() {
        return;
    }
    // An object that this bundle never applied may not be its to transfer, and then the new owner may never touch it.
    let is_unproven = object.tracked.uid.is_none() || object.tracked.previous_owner == Some(PreviousOwner::People);
    object.requests.needs_get = object.requests.retry.is_some() || object.observed == LiveState::Foreign || is_unproven;
    let message = prune::awaiting_adoption(new_owner);
    object.requests.retry = Some(RetryState {
        is_final: false,
        ..RetryState::blocked(None, Operation::Delete, message, true, &identity.name, now)
    });
}
