//! Prepares an apply or its dry-run that depends on the live object: reads it, and settles who owns its fields.

use std::sync::Arc;

use proto_model::variant::Adopt;
use proto_model::{Identity, name as names};
use serde_json::{Value as Json, json};

use super::adopt::{abort_cancelled_transfer, adopt_policy, defer_transfer, is_of_helm_release};
use super::marks::patch_op;
use super::shared_crds::check_crd_copy;
use super::{ObjectHandler, Task, autoscaler, read, reclaim};
use crate::ledger::inventory::PreviousOwner;
use crate::object::diff::ApplyReason;
use crate::object::field_rules::{self, Known};
use crate::object::managed_fields::{self, Entry, TakeoverScope};
use crate::object::owner::Ownership;
use crate::object::{leftover_fields, order, recreation};
use crate::port::{Live, Op, Outcome, Reason};
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UpdateMode {
    Preflight,
    Apply(ApplyReason),
}

impl UpdateMode {
    pub(super) fn operation(self) -> Operation {
        if self == Self::Preflight { Operation::Preflight } else { Operation::Apply }
    }
}

/// The GET with which an update must begin; `None` if the manifest can be sent as it is.
pub(super) fn required_read(handler: &mut ObjectHandler<'_>) -> Option<Op> {
    let identity = handler.identity;
    let object = handler.object().filter(|object| object.tracked.uid.is_some())?;
    let target = object.target.as_ref()?;
    let was_scaled = object.live().is_some_and(|live| live.scaled) && object.preflight.is_autoscaled != Some(false);
    let known = Known {
        identity,
        target,
        ignore: handler.env.store.settings(handler.name).map_or(&[], |settings| &settings.ignore),
        is_applied: object.is_applied(),
        may_be_autoscaled: was_scaled || object.drops_replicas() || handler.bundles.has_autoscaler_for(identity),
    };
    let is_required =
        field_rules::need_live_object(&known) || may_change_field_owners(object) || order::is_crd(&identity.kind);
    is_required.then(|| Op::Get { identity: identity.clone(), version: target.version.clone() })
}

/// Whether the update takes fields from another manager, or leaves contested ones to it.
fn may_change_field_owners(object: &ObjectState) -> bool {
    let takes_object = object.tracked.previous_owner.is_some() || object.pending_reclaim().is_some();
    let removes_fields = object.preflight.rejection.message.is_some()
        || object.is_strict() && object.manual_fields().next().is_some()
        || object.live().is_some_and(|live| live.has_shared_fields);
    takes_object || removes_fields || object.drift.has_conflict()
}

/// Returns the live object, ready for the manifest.
pub(super) async fn prepare(task: &Task, mode: UpdateMode, get: Op) -> Option<Arc<Live>> {
    let outcome = task.send(Action::Other, get).await;
    let live = task.step(|handler| read::found(handler, outcome)).await?;
    if !task.step_with(&live, |handler, live| is_updatable(handler, live)).await {
        read::establish_owner(task, live).await;
        return None;
    }

    // After either repair, the next pass starts the update again.
    let has_dropped_version = task.step_with(&live, record_live).await?;
    if has_dropped_version && let Some(patch) = migration(&live) {
        migrate_managed_fields(task, patch).await;
        return None;
    }
    if mode != UpdateMode::Preflight
        && let Some(stopped) = task.step_with(&live, reclaim::stopped_workload).await
    {
        reclaim::resume(task, &live, stopped).await;
        return None;
    }

    if task.step_with(&live, autoscaler::is_undecided).await {
        autoscaler::find(task, mode.operation()).await?;
    }
    let mut scope = None;
    if mode != UpdateMode::Preflight {
        if let Some(manifest) = task.step_with(&live, partly_adopted_manifest).await {
            let defaulted = server_defaults(task, &live, manifest.clone()).await?;
            scope = Some(TakeoverScope { manifest, defaulted });
        }
        task.step_with(&live, confirm_transfer).await?;
    }
    let entries =
        task.step_with(&live, move |handler, live| new_managed_fields(handler, mode, live, scope.as_ref())).await;
    let Some(entries) = entries else { return Some(live) };
    let outcome = task.send(Action::TakeOwnership, managed_fields_patch(&live, &entries)).await;
    task.step(move |handler| on_managed_fields_patched(handler, mode, outcome)).await
}

/// Whether the live object is the tracked one, is not terminating, and was not taken by a third bundle during a transfer.
fn is_updatable(handler: &ObjectHandler<'_>, live: &Live) -> bool {
    let identity = handler.identity;
    let is_taken = handler.object().and_then(ObjectState::previous_bundle).is_some_and(|previous| {
        matches!(handler.owners().ownership(handler.name, live), Ownership::OtherBundle(other)
                if other != previous && handler.bundles.tracks(&other, identity, &live.uid))
    });
    handler.bundles.tracks(handler.name, identity, &live.uid) && !live.deleting && !is_taken
}

/// Returns whether the last attempt was rejected for an API version in `managedFields`.
fn record_live(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<bool> {
    if handler.observe(live)?.is_reconcile_disabled() || !handler.may_act() {
        return None;
    }
    let has_dropped_version = handler.object_mut()?.preflight.rejection.take_dropped_version();
    (!check_crd_copy(handler, live)).then_some(has_dropped_version)
}

/// The patch that moves `managedFields` off API versions which the CRD has dropped.
pub(super) fn migration(live: &Live) -> Option<Op> {
    Some(managed_fields_patch(live, &managed_fields::at_current_version(live.object.as_deref()?)?))
}

pub(super) async fn migrate_managed_fields(task: &Task, patch: Op) -> Option<()> {
    let Outcome::Failed(failure) = task.send(Action::Other, patch).await else { return Some(()) };
    task.step(move |handler| {
        handler.fail(Operation::Get, &failure);
        handler.object_mut()?.requests.request_get();
        None
    })
    .await
}

fn managed_fields_patch(live: &Live, entries: &Json) -> Op {
    patch_op(live, json!({"metadata": {"managedFields": entries}}))
}

/// Fields of an adopted object that Git never had stay with their managers, unless the policy is `adopt: always`.
fn partly_adopted_manifest(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Json> {
    let is_adopted = handler.object()?.tracked.previous_owner == Some(PreviousOwner::People);
    if is_adopted && adopt_policy(handler, live)? != Adopt::Always { handler.manifest() } else { None }
}

/// Live values that a newly created object would also have are server defaults, not someone's choice.
async fn server_defaults(task: &Task, live: &Live, manifest: Json) -> Option<Json> {
    let is_manual = |entry: Entry<'_>| managed_fields::is_deployment_tool(entry.manager());
    if !live.object.as_ref().is_some_and(|body| managed_fields::own_list_items(body, is_manual)) {
        return Some(Json::Null);
    }
    let dry_run = task
        .step(|handler| handler.dry_run_op(recreation::as_new_object(handler.name, handler.identity, manifest)))
        .await;
    let outcome = task.send(Action::Other, dry_run).await;
    task.step(|handler| match outcome {
        _ if !handler.confirm_desired() || !handler.may_act() => None,
        Outcome::Applied(Live { object: Some(body), .. }) => Some(Json::clone(&body)),
        Outcome::Failed(failure) if matches!(failure.reason, Reason::Throttled | Reason::Unreachable) => {
            handler.fail(Operation::Apply, &failure);
            None
        }
        // If the dry-run is rejected, no value counts as a default and the fields keep their managers.
        _ => Some(Json::Null),
    })
    .await
}

/// From here until the apply has ended, `transfers_in_flight` blocks ledger commits.
fn confirm_transfer(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<()> {
    (!abort_cancelled_transfer(handler, live) && !defer_transfer(handler)).then_some(())
}

/// Moves fields to our manager, so that the apply removes those that the manifest lacks. `scope` limits which fields move.
fn new_managed_fields(
    handler: &mut ObjectHandler<'_>,
    mode: UpdateMode,
    live: &Live,
    scope: Option<&TakeoverScope>,
) -> Option<Json> {
    let manager = handler.field_manager();
    let body = live.object.as_deref()?;
    let moved = match (&handler.object()?.tracked.previous_owner, mode) {
        (Some(previous_owner), UpdateMode::Apply(_)) => {
            let is_of_release = is_of_helm_release(handler, live);
            let is_previous = |entry: Entry<'_>| match previous_owner {
                PreviousOwner::Bundle(bundle) => entry.is_applied_by(&names::field_manager(bundle)),
                // As with `helm upgrade`, fields that were added by hand stay.
                PreviousOwner::People if is_of_release && entry.manager().starts_with("kubectl") => false,
                PreviousOwner::People => managed_fields::is_deployment_tool(entry.manager()),
            };
            let version = api_version(handler.identity, &live.version);
            managed_fields::after_takeover(body, &manager, &version, scope, is_previous)
        }
        // A field that was removed from Git is removed even if someone has also applied it by hand.
        (None, UpdateMode::Apply(ApplyReason::Content)) => {
            handler.manifest().and_then(|manifest| managed_fields::after_dropping_co_owners(body, &manager, &manifest))
        }
        _ => None,
    };
    moved.or_else(|| claim_unwanted_fields(handler, mode, live))
}

/// The `managedFields` with which the next apply removes leftover fields, and added ones under `drift: strict`.
fn claim_unwanted_fields(handler: &mut ObjectHandler<'_>, mode: UpdateMode, live: &Live) -> Option<Json> {
    let (body, object) = (live.object.as_ref()?, handler.object_mut()?);
    let removes_added = object.is_strict() && mode != UpdateMode::Preflight && !object.drift.has_conflict();
    let mut paths: Vec<_> = object.manual_fields().filter(|_| removes_added).cloned().collect();
    if let Some(message) = object.preflight.rejection.message.take() {
        paths.extend(leftover_fields::find(&message, &handler.manifest()?, body));
    }
    let claimed = managed_fields::after_claiming(body, &handler.field_manager(), &paths)?;
    handler.object_mut()?.drift.has_claimed_fields = true;
    Some(claimed)
}

fn on_managed_fields_patched(handler: &mut ObjectHandler<'_>, mode: UpdateMode, outcome: Outcome) -> Option<Arc<Live>> {
    let Outcome::Patched(live) = outcome else {
        let failure = into_failure(outcome);
        handler.fail(mode.operation(), &failure);
        handler.object_mut()?.requests.request_get_if(failure.reason == Reason::Conflict);
        return None;
    };
    let is_cancelled = mode != UpdateMode::Preflight && abort_cancelled_transfer(handler, &live);
    (!is_cancelled && handler.may_act()).then(|| Arc::new(live))
}

fn api_version(identity: &Identity, version: &str) -> String {
    match identity.kind.group.as_str() {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    }
}
