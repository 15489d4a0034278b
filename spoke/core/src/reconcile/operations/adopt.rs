//! Takes ownership of desired objects that already exist: by transfer from another bundle, or by adoption under the `adopt` policy.
//!
//! The checks here change no object's content. They end by adding the object to the inventory; the first apply then marks it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use proto_model::ProblemReason;
use proto_model::bind;
use proto_model::live_diff::{Change, compare};
use proto_model::variant::Adopt;
use serde_json::Value as Json;

use super::{ObjectHandler, Task, autoscaler, update};
use crate::ledger::inventory::PreviousOwner;
use crate::ledger::trial::Provenance;
use crate::object::diff::LiveState;
use crate::object::foreign_owner::{self, ForeignOwner};
use crate::object::owner::{self, NOT_OWNED, Ownership};
use crate::object::{generated_keys, managed_fields};
use crate::port::{Failure, Live, Op, Outcome, Reason};
use crate::reconcile::drift::list_pointers;
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

pub(super) async fn run(task: &Task, live: Arc<Live>, ownership: Ownership) -> Option<()> {
    let mut tools = task.step_with(&live, move |handler, live| begin(handler, live, &ownership)).await?;
    while let Some(tool) = tools.pop_front() {
        task.step(begin_check).await?;
        let ForeignOwner { kind, namespace, name, labels, .. } = tool.clone();
        let outcome = task.send(Action::Other, Op::List { kind, namespace, name, labels }).await;
        let further = task.step_with(&live, |handler, live| check_tool(handler, live, tool, outcome)).await?;
        further.into_iter().for_each(|tool| tools.push_front(tool));
    }

    task.step_with(&live, adopt_if_always).await?;
    if task.step_with(&live, autoscaler::is_undecided).await {
        task.step(begin_check).await?;
        autoscaler::find(task, Operation::Get).await?;
        task.step_with(&live, adopt_if_always).await?;
    }

    let dry_run = task.step_with(&live, begin_comparison).await?;
    match task.send(Action::Other, dry_run).await {
        Outcome::Applied(result) => {
            task.step_with(&live, move |handler, live| adopt_if_equal(handler, live, &result)).await
        }
        other => {
            let failure = into_failure(other);
            let patch =
                task.step_with(&live, move |handler, live| on_comparison_failed(handler, live, &failure)).await?;
            update::migrate_managed_fields(task, patch).await
        }
    }
}

/// Settles the cases that need no request. Otherwise returns the deployment tools that have marked the object.
fn begin(handler: &mut ObjectHandler<'_>, live: &Live, ownership: &Ownership) -> Option<VecDeque<ForeignOwner>> {
    if yield_to_earlier_adopter(handler, live) {
        return None;
    }
    match (ownership, live.object.as_deref()) {
        (Ownership::OtherBundle(other), _) if handler.owners().releases(other, handler.name, handler.identity) => {
            take_over(handler, live, PreviousOwner::Bundle(other.clone()));
        }
        (Ownership::Unmarked, _) if handler.object()?.policy().create_only => {
            let object = handler.object_mut()?;
            object.is_preexisting = true;
            object.requests.retry = None;
        }
        (Ownership::Unmarked, Some(body)) if adopt_policy(handler, live) != Some(Adopt::Never) && !live.deleting => {
            let mut tools = foreign_owner::foreign_owners(body);
            if let Some((namespace, release)) = helm_release(handler) {
                tools.retain(|owner| !owner.is_of_helm_release(namespace, release));
            }
            return Some(tools.into());
        }
        _ => reject_owned(handler, ownership),
    }
    None
}

/// The object stays foreign if the next request fails.
fn begin_check(handler: &mut ObjectHandler<'_>) -> Option<()> {
    handler.may_act().then(|| handler.update_object(|object| object.observed = LiveState::Foreign))
}

/// Ends the adoption if the tool still has the object. Otherwise returns further things to look for.
fn check_tool(
    handler: &mut ObjectHandler<'_>,
    live: &Live,
    tool: ForeignOwner,
    outcome: Outcome,
) -> Option<Vec<ForeignOwner>> {
    let owner = &tool.owner;
    let cause = match outcome {
        _ if !handler.confirm_desired() => return None,
        Outcome::Listed(found) if found.is_empty() => return Some(Vec::new()),
        Outcome::Listed(_) if !tool.and_any.is_empty() => return Some(tool.and_any),
        Outcome::Listed(_) => {
            // Keep this short: reports truncate long messages, and the remedy comes last.
            let hint = if tool.is_helm() { ", or set `takeOverHelmRelease`" } else { "; see `drover compare`" };
            format!("belongs to {owner}, which still exists; remove it but keep its objects{hint}")
        }
        Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind => {
            if adopt_policy(handler, live) == Some(Adopt::Always) {
                return Some(Vec::new());
            }
            format!(
                "is tracked by {owner}, which may run in another cluster; remove it but keep its objects, then set `adopt: always`"
            )
        }
        other => {
            format!("is tracked by {owner}; cannot check whether that owner still exists: {}", into_failure(other))
        }
    };
    reject_foreign(handler, ProblemReason::NotOwned, format!("{NOT_OWNED}: {} {cause}", handler.identity));
    None
}

/// Goes on only if the object has to be compared with its manifest.
fn adopt_if_always(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<()> {
    if handler.may_act() && adopt_policy(handler, live) == Some(Adopt::Always) {
        take_over(handler, live, PreviousOwner::People);
        return None;
    }
    handler.may_act().then_some(())
}

fn begin_comparison(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Op> {
    // Ignored fields and autoscaled replicas do not count as differences.
    let manifest = handler.manifest_for_update(live)?;
    begin_check(handler)?;
    Some(handler.dry_run_op(manifest))
}

/// Returns a patch with which the next attempt may succeed.
fn on_comparison_failed(handler: &mut ObjectHandler<'_>, live: &Live, failure: &Failure) -> Option<Op> {
    if !handler.confirm_desired() {
        return None;
    }
    handler.fail(Operation::Get, failure);
    update::migration(live).filter(|_| managed_fields::names_dropped_version(&failure.message) && handler.may_act())
}

fn adopt_if_equal(handler: &mut ObjectHandler<'_>, live: &Live, result: &Live) -> Option<()> {
    // Another bundle may have run the same comparison at the same time.
    if !handler.confirm_desired() || yield_to_earlier_adopter(handler, live) {
        return None;
    }
    let current = live.object.as_deref()?;
    let desired = result.object.as_deref()?;
    let mut pointers = differences(current, desired);
    let kept = handler.manifest().and_then(|manifest| handler.kept_field(&manifest, live));
    pointers.extend(kept.map(|field| format!("/spec/{field}")));
    pointers.extend(managed_fields::abandoned_entries(current, desired, &handler.field_manager()));
    if pointers.is_empty() {
        take_over(handler, live, PreviousOwner::People);
        return Some(());
    }
    let remedy = match generated_keys::has_generated_values(desired) {
        // Adopting it would replace a password that is in use.
        true => "its chart generates values; set the live ones in the chart's values",
        false if bind::is_stamped(desired) && !bind::is_stamped(current) => {
            "it lacks the annotation that restarts Pods for a new configuration; set `restartOnChange: false` to adopt it \
             without a restart, or `adopt: always`"
        }
        false => "make it match the manifest, delete it, or set `adopt: always`",
    };
    let message = format!("{NOT_OWNED}: {} differs at {}; {remedy}", handler.identity, list_pointers(&pointers));
    reject_foreign(handler, ProblemReason::NotOwned, message);
    None
}

/// Adds the object to the inventory, which is written before the first apply.
fn take_over(handler: &mut ObjectHandler<'_>, live: &Live, previous_owner: PreviousOwner) {
    let provenance = handler.ledger.trials.get(handler.name).map(|trial| Provenance::Adopted(trial.id));
    let Some(object) = handler.observe(live) else { return };
    object.requests.on_read_unowned();
    object.requests.retry = None;
    object.stored.invalidate();
    object.tracked.uid = Some(live.uid.clone());
    object.tracked.previous_owner = Some(previous_owner);
    object.tracked.applied = None;
    object.tracked.provenance = provenance;
    handler.mark_unsaved();
    handler.watches.invalidate();
    handler.queue.push(handler.name);
}

/// The namespace and name of the Helm release that the bundle takes over.
fn helm_release<'a>(handler: &ObjectHandler<'a>) -> Option<(&'a str, &'a str)> {
    let settings = handler.env.store.settings(handler.name)?;
    Some((settings.namespace.as_deref().unwrap_or("default"), settings.helm_release.as_deref()?))
}

/// Whether an object belongs to the Helm release that the bundle takes over.
pub(super) fn is_of_helm_release(handler: &ObjectHandler<'_>, live: &Live) -> bool {
    helm_release(handler).zip(live.object.as_deref()).is_some_and(|((namespace, release), body)| {
        foreign_owner::belongs_to_release(&live.identity.kind, body, namespace, release)
    })
}

pub(super) fn adopt_policy(handler: &ObjectHandler<'_>, live: &Live) -> Option<Adopt> {
    if is_of_helm_release(handler, live) {
        Some(Adopt::Always)
    } else {
        Some(handler.env.store.settings(handler.name)?.adopt)
    }
}

/// Returns whether a transfer must wait for the pending change, which may assign the object to its previous bundle again.
pub(super) fn defer_transfer(handler: &mut ObjectHandler<'_>) -> bool {
    let must_wait =
        handler.env.store.has_pending_change() && handler.object().and_then(ObjectState::previous_bundle).is_some();
    if must_wait {
        handler.queue.wait_for_commit(handler.name);
    }
    must_wait
}

/// Returns whether the previous bundle wants the object back. An object that already has our marks was transferred by an apply
/// whose response was lost.
pub(super) fn abort_cancelled_transfer(handler: &mut ObjectHandler<'_>, live: &Live) -> bool {
    let identity = handler.identity;
    let owners = handler.owners();
    let is_cancelled = handler.object().and_then(ObjectState::previous_bundle).is_some_and(|previous| {
        owners.ownership(handler.name, live) != Ownership::Ours && !owners.releases(previous, handler.name, identity)
    });
    handler.update_object(|object| object.requests.request_get_if(is_cancelled));
    is_cancelled
}

fn yield_to_earlier_adopter(handler: &mut ObjectHandler<'_>, live: &Live) -> bool {
    let identity = handler.identity;
    let Some(other) = handler.owners().earlier_adopter(handler.name, identity, &live.uid).map(str::to_owned) else {
        return false;
    };
    yield_to_bundle(handler, other);
    true
}

pub(super) fn yield_to_bundle(handler: &mut ObjectHandler<'_>, other: String) {
    reject_owned(handler, &Ownership::OtherBundle(other));
}

fn reject_owned(handler: &mut ObjectHandler<'_>, ownership: &Ownership) {
    let identity = handler.identity;
    let is_bundle = matches!(ownership, Ownership::OtherBundle(_));
    let reason = if is_bundle { ProblemReason::OwnedByBundle } else { ProblemReason::NotOwned };
    reject_foreign(handler, reason, owner::conflict_message(ownership, identity).unwrap_or_default());
    if let Ownership::OtherBundle(other) = ownership {
        handler.update_object(|object| {
            object.requests.retry.iter_mut().for_each(|retry| retry.other_bundle = Some(other.clone()))
        });
    }
}

/// Reports that the object has another owner, and checks again after a delay.
fn reject_foreign(handler: &mut ObjectHandler<'_>, reason: ProblemReason, message: String) {
    handler.update_object(|object| object.observed = LiveState::Foreign);
    handler.block_for(Operation::Get, reason, message);
}

/// The JSON pointers at which two objects differ, ignoring metadata and status.
fn differences(current: &Json, desired: &Json) -> BTreeSet<String> {
    let strip = |object: &Json| {
        let mut object = object.clone();
        if let Some(map) = object.as_object_mut() {
            map.remove("metadata");
            map.remove("status");
        }
        object
    };
    match compare(&strip(current), &strip(desired)) {
        Change::Fields { fields, .. } => fields.into_iter().map(|field| field.pointer).collect(),
        _ => BTreeSet::new(),
    }
}
