//! Deletes an object that is obsolete, has finished as a hook, or must be recreated.
//!
//! Every deletion is approved by [`crate::object::prune`] right after a GET, and is sent with the UID and resourceVersion of that
//! response as preconditions.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::Identity;
use proto_model::annotations::Replace;
use proto_model::assign::{Assignment, Entry};
use proto_model::report::ProblemReason;

use super::{ObjectHandler, Task, marks, owned_shared, read};
use crate::ledger_store::LedgerStore;
use crate::object::contents::Contents;
use crate::object::prune::{self, Justification, OtherBundles, PruneRequest, PruneVerdict};
use crate::port::{Live, Op, Outcome};
use crate::reconcile::bundle::revert;
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::permit::PruneAction;
use crate::reconcile::queue::WorkQueue;
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

enum Next {
    FindOwned,
    ListContents(Vec<Op>),
    Delete(Op),
    AddOwnerMarks(Op),
    Orphan(Op),
}

/// What would be deleted together with the object, as far as it has been listed.
#[derive(Clone, Default)]
struct Cascade {
    owned: Option<Vec<Identity>>,
    contents: Option<Contents>,
}

pub(in crate::reconcile) async fn run(task: Task) -> Option<()> {
    let live = read::own_object(&task, Action::Other).await?;
    let mut cascade = Cascade::default();
    loop {
        let known = cascade.clone();
        match task.step_with(&live, move |handler, live| decide(handler, live, &known)).await? {
            Next::FindOwned => cascade.owned = Some(owned_shared::find(&task, &live.uid).await?),
            Next::ListContents(lists) => {
                for list in lists {
                    if cascade.contents.as_ref().is_none_or(Contents::is_empty) {
                        let outcome = task.send(Action::Other, list).await;
                        cascade.contents = Some(task.step(|handler| listed_contents(handler, outcome)).await?);
                    }
                }
            }
            Next::Delete(delete) => {
                let outcome = task.send(Action::Delete, delete).await;
                task.step(|handler| on_deleted(handler, outcome)).await;
                return Some(());
            }
            Next::AddOwnerMarks(patch) => return marks::add(&task, patch).await,
            Next::Orphan(patch) => return marks::remove(&task, patch).await,
        }
    }
}

/// Returns whether deletions must wait: the pending change, or a lost entry that the hub will resend, may want the objects.
pub(in crate::reconcile) fn defer(store: &LedgerStore, queue: &mut WorkQueue, name: &str) -> bool {
    let must_wait = store.has_pending_change() || !store.ledger().lost.is_empty();
    if must_wait {
        queue.wait_for_commit(name);
    }
    must_wait
}

fn decide(handler: &mut ObjectHandler<'_>, live: &Live, cascade: &Cascade) -> Option<Next> {
    let object = handler.bundles.object(handler.name, handler.identity)?;
    if handler.ledger.is_suspended(handler.name) || defer(handler.env.store, handler.queue, handler.name) {
        return None;
    }
    match verdict(handler, live, cascade)? {
        PruneVerdict::FindOwned | PruneVerdict::ScanContents | PruneVerdict::Delete { .. } if !handler.may_act() => {}
        PruneVerdict::FindOwned => return Some(Next::FindOwned),
        PruneVerdict::ScanContents => return Some(Next::ListContents(list_contents(handler, live, cascade))),
        PruneVerdict::Delete { uid, resource_version } => {
            let identity = handler.identity.clone();
            // `replace: orphan` keeps the object's dependents for its successor.
            let orphan = object.needs_recreate() && object.policy().replace_policy(&identity.kind) == Replace::Orphan;
            let version = object.tracked.version.clone();
            return Some(Next::Delete(Op::Delete { identity, version, uid, resource_version, orphan }));
        }
        PruneVerdict::Gone | PruneVerdict::Release => {
            let lost_marks = live.owners.is_empty() && !live.deleting && object.has_uid(&live.uid);
            if object.needs_recreate() && (object.tracked.previous_owner.is_some() || lost_marks) {
                // Only a marked object may be deleted, and the apply that would mark it is the one that is rejected.
                return marks::addition(handler, live).map(Next::AddOwnerMarks);
            } else if object.target.is_none() {
                handler.untrack();
            } else {
                handler.object_mut()?.cancel_recreation();
                let message = "cannot be recreated: it no longer has this bundle's owner marks";
                handler.block(Operation::Apply, message.into(), false);
            }
        }
        PruneVerdict::Keep => return marks::removal(handler, live).map(Next::Orphan),
        PruneVerdict::Disabled => {
            let message = live.reconcile_disabled.as_deref().unwrap_or_default();
            handler.block_for(Operation::Delete, ProblemReason::ReconcileDisabled, message.into());
        }
        PruneVerdict::Wait(message) => handler.block(Operation::Delete, message, false),
        PruneVerdict::Refuse(message) => handler.block(Operation::Delete, message, true),
    }
    None
}

fn verdict(handler: &ObjectHandler<'_>, live: &Live, cascade: &Cascade) -> Option<PruneVerdict> {
    let identity = handler.identity;
    let (bundle, object, owners) = (handler.bundles.get(handler.name)?, handler.object()?, handler.owners());
    if let Some(trial) = handler.ledger.reverted(handler.name) {
        if object.target.is_none() && !revert::is_deletable(trial, identity, object) {
            return None;
        }
        if trial.terms.protects(&identity.kind) {
            return Some(PruneVerdict::Refuse("is not reverted, because that would delete a protected kind".into()));
        }
    }
    let justification = match handler.ledger.entries.get(handler.name)? {
        _ if handler.has_desired_state() && object.needs_recreate() => Justification::Recreate,
        _ if handler.has_desired_state() && object.needs_cleanup() => Justification::FinishedHook,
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
    let (needed_by, is_claimed) = owners.needed_by(handler.name, identity, live).unzip();
    let new_owner = if object.target.is_none() { owners.new_owner(handler.name, identity) } else { None };
    Some(prune::decide(&PruneRequest {
        owner: owners.owner(handler.name),
        identity,
        tracked: Some(&object.tracked),
        live: Some(live),
        justification,
        policy: *object.policy(),
        others: OtherBundles { needed_by, is_claimed: is_claimed.unwrap_or(false), new_owner },
        owned: cascade.owned.as_deref(),
        contents: cascade.contents.as_ref(),
    }))
}

/// Looks for objects outside the inventories that deleting a Namespace or CRD would also delete.
fn list_contents(handler: &ObjectHandler<'_>, live: &Live, cascade: &Cascade) -> Vec<Op> {
    if let Some(owned) = cascade.owned.as_ref().filter(|owned| !owned.is_empty()) {
        // Nothing else has checked whether a bundle needs what is in them, so only the owner's dependents may go.
        let inventoried = Arc::new(BTreeSet::from([live.uid.clone()]));
        return owned.iter().map(|of| Op::Contents { of: of.clone(), inventoried: Arc::clone(&inventoried) }).collect();
    }
    // Objects that are about to be orphaned must survive, so they count as foreign.
    let is_orphaned = |object: &ObjectState| {
        object.leftover.is_some()
            || object.target.is_none() && PruneAction::of(object, None, false) == PruneAction::Orphan
    };
    let is_kept = |identity| {
        handler
            .ledger
            .entries
            .values()
            .any(|(Entry::Run(Assignment { permit, .. }) | Entry::Remove(permit))| permit.keep.contains(identity))
    };
    let objects = handler.bundles.all_objects().filter(|(identity, object)| !is_orphaned(object) && !is_kept(identity));
    let inventoried = Arc::new(objects.filter_map(|(_, object)| object.tracked.uid.clone()).collect());
    vec![Op::Contents { of: live.identity.clone(), inventoried }]
}

fn listed_contents(handler: &mut ObjectHandler<'_>, outcome: Outcome) -> Option<Contents> {
    if let Outcome::Contents(contents) = outcome {
        return Some(contents);
    }
    handler.fail(Operation::Delete, &into_failure(outcome));
    None
}

fn on_deleted(handler: &mut ObjectHandler<'_>, outcome: Outcome) {
    // A deletion for the sake of recreation is not reported.
    if outcome == Outcome::Deleted && handler.object().is_none_or(|object| object.target.is_none()) {
        handler.env.recorder.count_deletion(handler.name, handler.now);
    }
    let Some(object) = handler.object_mut() else { return };
    // Finalizers can delay an accepted deletion, and a failed one may mean that the object changed.
    object.requests.request_get();
    if outcome == Outcome::Deleted {
        (object.was_deleted, object.requests.retry) = (object.target.is_none(), None);
    } else {
        let operation = object.pending_operation();
        handler.fail(operation, &into_failure(outcome));
    }
}
