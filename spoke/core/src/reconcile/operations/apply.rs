//! Applies an object with server-side apply, and records the result.

use proto_model::annotations::Replace;
use proto_model::{Digest, Identity, ObjectPolicy};
use serde_json::Value as Json;

use super::adopt::{defer_transfer, yield_to_bundle};
use super::overridden::{self, Differences};
use super::preflight::DryRun;
use super::remedies::with_remedy;
use super::shared_crds::{await_rival_creation, rivals};
use super::update::{self, UpdateMode};
use super::upgrade::{self, Stepped, await_upgrade_step};
use super::{ObjectHandler, Task, marks};
use crate::ledger::trial::Provenance;
use crate::object::diff::{ApplyReason, LiveState, SyncAction};
use crate::object::{kept_values, lost_fields, managed_fields, platform_entries};
use crate::port::{Failure, Live, MUST_NOT_EXIST, Op, Outcome, Reason};
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::{ObjectState, SingleWrite};
use crate::reconcile::request::{Action, into_failure};
use crate::reconcile::{admission, drift, ownership};
use crate::retry_state::Operation;
use crate::status::recorder::EventReason;

enum Write {
    Apply(Stepped),
    /// A create-only object is taken over without an apply.
    OwnerMarks(Op),
    /// The API server would accept the apply and keep an old value.
    Recreate(Recreation),
}

/// The values to record in the inventory if an apply succeeds.
struct AppliedState {
    digest: Digest,
    version: String,
    order: i32,
    policy: ObjectPolicy,
    /// The status message, if the manifest has an intermediate version of its upgrade path.
    upgrade_step: Option<String>,
    single_write: Option<Box<SingleWrite>>,
    manifest: Json,
}

/// The work that the response to an apply leaves.
enum FollowUp {
    Note(Differences),
    Recreate(Recreation),
}

struct Recreation {
    dry_run: DryRun,
    apply_error: String,
}

pub(in crate::reconcile) async fn run(task: Task, reason: ApplyReason) -> Option<()> {
    task.step(move |handler| may_begin(handler, reason).then_some(())).await?;
    let write = match task.step(update::required_read).await.filter(|_| reason != ApplyReason::Missing) {
        Some(get) => {
            let live = update::prepare(&task, UpdateMode::Apply(reason), get).await?;
            task.step_with(&live, move |handler, live| write_for_live_object(handler, reason, live)).await?
        }
        None => Write::Apply(task.step(|handler| upgrade::without_live_object(handler, Operation::Apply)).await?),
    };
    let Recreation { dry_run, apply_error } = match write {
        Write::Apply(stepped) => {
            let (op, applied) = task.step(move |handler| begin_request(handler, reason, stepped)).await?;
            let outcome = task.send(Action::Apply, op).await;
            match task.step(|handler| on_response(handler, applied, outcome)).await? {
                FollowUp::Note(differences) => return overridden::note(&task, differences).await,
                FollowUp::Recreate(recreation) => recreation,
            }
        }
        Write::OwnerMarks(patch) => return marks::add(&task, patch).await,
        Write::Recreate(recreation) => recreation,
    };

    // An immutable field has changed. If the object can be created again, the next pass deletes it.
    let result = dry_run.check_recreation(&task, &apply_error).await?;
    task.step(|handler| on_recreation_checked(handler, result)).await
}

fn may_begin(handler: &mut ObjectHandler<'_>, reason: ApplyReason) -> bool {
    if let Some(other) =
        handler.owners().earlier_creator(handler.name, handler.identity, handler.requests).map(str::to_owned)
    {
        yield_to_bundle(handler, other);
    } else if !await_rival_creation(handler) {
        return prepare_apply(handler, reason) && !defer_transfer(handler);
    }
    // The next pass sets the retry timer.
    handler.queue.push(handler.name);
    false
}

/// Returns `false` if the inventory must be written or the object must be read before the apply.
fn prepare_apply(handler: &mut ObjectHandler<'_>, reason: ApplyReason) -> bool {
    let identity = handler.identity;
    record_creations(handler);
    let Some(bundle) = handler.bundles.get_mut(handler.name) else { return false };
    let Some(object) = bundle.objects.get_mut(identity).filter(|object| object.target.is_some()) else {
        return false;
    };
    if reason == ApplyReason::Content && object.has_outdated_content() {
        clear_applied_digests(bundle, identity);
        bundle.has_started_writing = true;
        bundle.mark_unsaved(handler.now);
        return false;
    }
    if object.forget_deleted_uid() {
        bundle.mark_unsaved(handler.now);
        return false;
    }
    // Without a watch, only a GET shows whether reconciliation of the object has been disabled.
    let is_unobserved = handler.watches.failure(&identity.kind).is_some() && !object.requests.was_read_since_apply();
    if object.stored.is_current() && is_unobserved && object.tracked.uid.is_some() {
        object.requests.request_get();
        handler.queue.push(handler.name);
        return false;
    }
    object.stored.is_current()
}

/// Marks the objects that a trial is about to create, if this is one. The inventory is written before they are applied.
fn record_creations(handler: &mut ObjectHandler<'_>) {
    let Some(trial) = handler.ledger.trials.get(handler.name).filter(|trial| trial.reverted.is_none()) else { return };
    let is_new = |object: &ObjectState| {
        let is_marked = object.tracked.provenance.is_some_and(|provenance| provenance.trial() == trial.id);
        !is_marked && object.target.is_some() && object.observed == LiveState::Absent
    };
    let Some(bundle) = handler.bundles.get_mut(handler.name) else { return };
    if bundle.objects.get(handler.identity).is_some_and(is_new) {
        for object in bundle.objects.values_mut().filter(|object| is_new(object)) {
            object.tracked.provenance = Some(Provenance::Created(trial.id));
            object.stored.invalidate();
        }
        bundle.mark_unsaved(handler.now);
    }
}

/// Clears the record of the last apply before new content is sent. If the response is lost and the old content is assigned again, even
/// after a restart, the object must not pass as up to date.
///
/// Other objects with new content are cleared in the same inventory write. Finished Jobs wait for their own turn, so that they do not
/// run again if the change is reverted first.
fn clear_applied_digests(bundle: &mut Bundle, first: &Identity) {
    for (identity, object) in &mut bundle.objects {
        let is_batched = object.target.is_some()
            && object.stored.is_current()
            && object.tracked.finished.is_none()
            && object.next_action() == SyncAction::Apply(ApplyReason::Content);
        if object.has_outdated_content() && (identity == first || is_batched) {
            object.tracked.applied = None;
            object.stored.invalidate();
        }
    }
}

fn write_for_live_object(handler: &mut ObjectHandler<'_>, reason: ApplyReason, live: &Live) -> Option<Write> {
    let mut manifest = handler.manifest_for_update(live)?;
    if !rivals(handler).is_empty() {
        // The copy was compared with this version of the CRD.
        manifest["metadata"]["resourceVersion"] = live.resource_version.as_str().into();
    }
    let kept = handler.kept_field(&manifest, live);
    let object = handler.object_mut()?;
    // Newer content may have arrived since the GET, and then the inventory must be written first.
    if !object.stored.is_current() || reason == ApplyReason::Content && object.has_outdated_content() {
        return None;
    }
    if object.needs_only_owner_marks() {
        return marks::addition(handler, live).map(Write::OwnerMarks);
    }
    if let Some(field) = kept.filter(|_| reason == ApplyReason::Content) {
        let digest = object.desired_digest;
        let single_write = object.preflight.single_write.take();
        return on_rejected(handler, digest, single_write.as_deref(), kept_values::failure(field)).map(Write::Recreate);
    }
    let mut stepped = upgrade::next_step(handler, Operation::Apply, manifest, live.object.as_deref())?;
    if stepped.message.is_none() {
        stepped.manifest = without_tolerated_drift(handler, reason, live, stepped.manifest)?;
    }
    Some(Write::Apply(stepped))
}

/// `None` if a drift leaves nothing to correct.
fn without_tolerated_drift(
    handler: &mut ObjectHandler<'_>,
    reason: ApplyReason,
    live: &Live,
    manifest: Json,
) -> Option<Json> {
    let manager = handler.field_manager();
    let now = handler.now;
    let object = handler.object_mut()?;
    let has_claimed_fields = std::mem::take(&mut object.drift.has_claimed_fields);
    if reason != ApplyReason::Drifted {
        return Some(manifest);
    }
    let owns_all_fields =
        drift::fields_owned(live, &manager).is_some_and(|owned| lost_fields::lacking(owned, &manifest).is_empty());
    if has_claimed_fields || !owns_all_fields {
        return object.drift.omit_contested(live, &manager, manifest, now);
    }
    // Only ignored fields changed their manager, so the live state becomes the new baseline.
    object.tracked.managed = live.managed.get(&manager).copied();
    handler.mark_unsaved();
    None
}

fn begin_request(handler: &mut ObjectHandler<'_>, reason: ApplyReason, stepped: Stepped) -> Option<(Op, AppliedState)> {
    if !handler.has_desired_state() {
        return None;
    }
    let bundle = handler.bundles.get_mut(handler.name)?;
    let object = bundle.objects.get_mut(handler.identity)?;
    let target = object.target.as_ref()?;
    let applied = AppliedState {
        digest: object.desired_digest,
        version: target.version.clone(),
        order: target.order,
        policy: target.policy,
        upgrade_step: stepped.message,
        single_write: object.preflight.single_write.take(),
        manifest: stepped.manifest.clone(),
    };
    let manifest = with_precondition(handler.identity, &object.observed, stepped.manifest);
    object.drift.on_apply_sent(&object.observed, reason, handler.now);
    object.requests.on_apply_sent();
    if reason == ApplyReason::Content {
        bundle.has_started_writing = true;
    } else {
        // An autoscaler may have been added or removed since the last check.
        object.preflight.is_autoscaled = None;
    }
    Some((Op::Apply { manifest, manager: handler.field_manager(), dry_run: false }, applied))
}

/// Makes the apply fail if someone has created or replaced the object since it was last seen.
fn with_precondition(identity: &Identity, observed: &LiveState, mut manifest: Json) -> Json {
    // Kubernetes and OpenShift create these in a new namespace, at the same time as the bundle that configures them.
    let comes_with_namespace =
        identity.kind.is("", "ServiceAccount") && ["default", "builder", "deployer"].contains(&identity.name.as_str());
    match observed {
        LiveState::Live(live) => manifest["metadata"]["uid"] = live.uid.as_str().into(),
        LiveState::Absent if !comes_with_namespace => manifest["metadata"]["resourceVersion"] = MUST_NOT_EXIST.into(),
        _ => {}
    }
    manifest
}

fn on_response(handler: &mut ObjectHandler<'_>, applied: AppliedState, outcome: Outcome) -> Option<FollowUp> {
    let follow_up = if let Outcome::Applied(live) = outcome {
        let differences = overridden::find(handler, &applied.manifest, &live);
        on_apply_succeeded(handler, applied, &live);
        differences.map(FollowUp::Note)
    } else {
        let failure = into_failure(outcome);
        on_rejected(handler, applied.digest, applied.single_write.as_deref(), failure).map(FollowUp::Recreate)
    };
    report_correction(handler);
    follow_up
}

fn report_correction(handler: &mut ObjectHandler<'_>) {
    let Some(object) = handler.object_mut() else { return };
    let Some(reason) = object.drift.take_correction().filter(|_| object.requests.retry.is_none()) else { return };
    let message = match (reason, object.drift.changed_by.take()) {
        (ApplyReason::Missing, _) => "was missing and has been recreated".to_owned(),
        // Its entries have stayed.
        (_, Some(manager)) if platform_entries::is_platform(&manager) => return,
        (_, Some(manager)) => format!("had drifted (last modified by field manager {manager}) and has been restored"),
        (_, None) => "had drifted and has been restored".to_owned(),
    };
    handler.record_event(EventReason::DRIFT_CORRECTED, &message);
    if reason == ApplyReason::Missing
        && let Some(bundle) = handler.bundle_mut()
    {
        // No watch covers them, and they may have gone with the same namespace.
        bundle.objects.values_mut().for_each(|object| object.requests.request_get_if(object.is_preexisting));
    }
}

fn on_apply_succeeded(handler: &mut ObjectHandler<'_>, applied: AppliedState, live: &Live) {
    let identity = handler.identity;
    handler.discovery.on_kind_served(&identity.kind);
    let managed = live.managed.get(&handler.field_manager()).copied();
    let Some(bundle) = handler.bundles.get_mut(handler.name) else { return };
    let Some(object) = bundle.objects.get_mut(identity) else { return };
    let (was_healthy, previous) = (object.is_healthy(), object.tracked.clone());
    let (is_new_content, is_same_uid) = (previous.applied != Some(applied.digest), object.has_uid(&live.uid));
    if !is_same_uid {
        verify_creation(object, live);
    }
    if is_new_content {
        object.clear_completion();
    }
    if (previous.uid.is_none() || previous.version != applied.version)
        && !handler.watches.is_watched(&identity.kind, &applied.version)
    {
        handler.watches.invalidate();
    }
    let tracked = &mut object.tracked;
    (tracked.version, tracked.order, tracked.policy) = (applied.version, applied.order, applied.policy);
    let digest = applied.upgrade_step.is_none().then_some(applied.digest);
    (tracked.uid, tracked.applied, tracked.previous_owner) = (Some(live.uid.clone()), digest, None);
    if object.drift.on_applied(managed) {
        tracked.managed = managed;
    }
    // An object must not be deleted while the stored inventory has another UID for it.
    if previous.uid.is_some() && !is_same_uid {
        object.stored.invalidate();
    }
    object.was_deleted = false;
    object.requests.on_applied();
    object.preflight.on_applied();
    if object.observed == LiveState::Foreign {
        object.observed = LiveState::Unknown;
    }
    object.observe(live, handler.name, &bundle.checks);
    object.record_completion();
    object.begin_status_wait(live, is_new_content || !is_same_uid, handler.now);
    let became_healthy = !was_healthy && object.is_healthy();
    // A drift correction usually leaves the inventory unchanged.
    if object.tracked != previous {
        bundle.mark_unsaved(handler.now);
    }
    if previous.managed.is_none() {
        // The first apply of a shared object can change whose manifest wins.
        handler.queue.claims_changed(identity);
    }
    if became_healthy {
        handler.discovery.on_became_healthy(handler.bundles, handler.queue, identity, handler.now);
    }
    if previous.previous_owner.is_some() {
        ownership::on_transferred(handler.bundles, handler.queue, handler.name, identity);
    }
    if let Some(message) = applied.upgrade_step {
        await_upgrade_step(handler, message);
    }
}

/// Call it with the response to an apply that should have created the object. Another field manager shows that someone else
/// was faster.
fn verify_creation(object: &mut ObjectState, live: &Live) {
    let has_other_manager =
        |body: &Json| managed_fields::entries(body).filter(|entry| entry.subresource().is_empty()).count() > 1;
    if let Some(Provenance::Created(id)) = object.tracked.provenance
        && live.object.as_deref().is_some_and(has_other_manager)
    {
        object.tracked.provenance = Some(Provenance::Adopted(id));
    }
}

fn on_rejected(
    handler: &mut ObjectHandler<'_>,
    digest: Digest,
    single_write: Option<&SingleWrite>,
    failure: Failure,
) -> Option<Recreation> {
    let Some(before) = single_write else { return on_apply_failed(handler, failure) };
    on_single_write_failed(handler, digest, before, failure);
    None
}

/// `digest` is the desired state that was sent, which may have been superseded since.
fn on_single_write_failed(handler: &mut ObjectHandler<'_>, digest: Digest, before: &SingleWrite, failure: Failure) {
    let identity = handler.identity;
    let Some(bundle) = handler.bundles.get_mut(handler.name) else { return };
    let Some(object) = bundle.objects.get_mut(identity) else { return };
    let is_current = object.desired_digest == digest && object.target.is_some();
    if is_current {
        (object.preflight.is_required, object.preflight.single_write) = (true, None);
        bundle.has_started_writing = false;
    }
    handler.queue.push(handler.name);
    if !failure.reason.is_final() {
        // The write may have happened. The dry-run waits for its backoff.
        on_apply_failed(handler, failure);
        let retry = handler.object_mut().and_then(|object| object.requests.retry.as_mut());
        if let Some(retry) = retry.filter(|_| is_current) {
            retry.operation = Operation::Preflight;
        }
    } else if before.applied.is_some() && object.tracked.applied.is_none() && object.tracked.uid == before.uid {
        // The object is unchanged. A rollback must not need another write, which the same policy could reject.
        object.tracked.applied = before.applied;
        bundle.mark_unsaved(handler.now);
    }
}

fn on_apply_failed(handler: &mut ObjectHandler<'_>, mut failure: Failure) -> Option<Recreation> {
    let identity = handler.identity;
    if failure.reason == Reason::NoSuchNamespace
        && let Some(desired) = handler.bundle_mut().and_then(Bundle::desired_mut)
        && desired.namespace.as_ref() == Some(&identity.namespace)
    {
        desired.namespace_exists = false;
    }
    if admission::put_cause_first(handler.bundle_mut()?, &failure) {
        // The retry follows that change, so a denial is not final yet.
        failure.reason = Reason::Webhook;
    }
    let object = handler.object_mut()?;
    if object.exists() && object.preflight.rejection.retry(&failure) {
        object.drift.on_apply_failed();
        handler.queue.push(handler.name);
        return None;
    }
    // If the same object accepted this content before, the cause is an admission policy rather than an immutable field.
    let may_be_immutable = failure.reason == Reason::Invalid
        && object.exists()
        && (object.tracked.applied != Some(object.desired_digest) || !object.exists_with_tracked_uid());
    let may_recreate = may_be_immutable
        && !object.preflight.recreate
        && object.policy().replace_policy(&identity.kind) != Replace::Never;
    if may_be_immutable && !failure.is_admission_denial && leave_unreverted(handler) {
        return None;
    }
    if let Some(bundle) = handler.bundles.get(handler.name) {
        failure.message = with_remedy(bundle, identity, &failure);
    }
    if may_recreate && let Some(dry_run) = DryRun::of_recreation(handler) {
        return Some(Recreation { dry_run, apply_error: failure.message });
    }
    handler.fail(Operation::Apply, &failure);
    handler.update_object(|object| {
        object.drift.on_apply_failed();
        // Someone else may create a missing object before the retry.
        object.requests.request_get_if(failure.reason == Reason::Conflict || object.observed == LiveState::Absent);
    });
    None
}

/// A claim cannot shrink, and must not be recreated. Returns whether a rollback goes on with the object as it is.
fn leave_unreverted(handler: &mut ObjectHandler<'_>) -> bool {
    let identity = handler.identity;
    let holds_data = proto_model::assign::is_protected(&identity.kind);
    let Some(bundle) =
        handler.bundles.get_mut(handler.name).filter(|bundle| holds_data && bundle.release.state.rollback.is_some())
    else {
        return false;
    };
    let Some(object) = bundle
        .objects
        .get_mut(identity)
        .filter(|object| object.exists_with_tracked_uid() && object.tracked.previous_owner.is_none())
    else {
        return false;
    };
    object.tracked.applied = Some(object.desired_digest);
    object.tracked.managed = object.live().map_or(object.tracked.managed, |live| live.managed);
    object.baseline.is_unreverted = true;
    object.requests.on_applied();
    object.drift.on_apply_failed();
    bundle.mark_unsaved(handler.now);
    true
}

/// Only an explicit success allows the deletion.
fn on_recreation_checked(handler: &mut ObjectHandler<'_>, result: Result<(), Failure>) -> Option<()> {
    if let Err(failure) = result {
        handler.fail(Operation::Apply, &failure);
        return None;
    }
    let object = handler.object_mut()?;
    object.preflight.recreate = true;
    object.requests.on_recreation_allowed(object.live().is_some());
    Some(())
}
