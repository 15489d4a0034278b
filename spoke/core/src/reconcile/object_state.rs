//! The desired, recorded and observed state of one object, and the status that follows from them.

mod blame;
mod phase;
mod preflight;
mod readiness;
mod requests;
mod sample;
mod standing;

use proto_model::annotations::{Prune, Replace};
use proto_model::{Digest, Health, ObjectPolicy, name as names};

use super::drift::DriftState;
use super::leftovers::Leftover;
use crate::ledger::inventory::{PreviousOwner, Tracked};
use crate::ledger::release::Baseline;
use crate::ledger::removed_fields::FieldSet;
use crate::object::diff::{self, ApplyReason, LiveState, LiveSummary, SyncAction};
use crate::object::health::Checks;
use crate::object::hook_run::Role;
use crate::object::manual_fields;
use crate::object::target::Target;
use crate::port::{FieldPath, Live};
use crate::retry_state::{Operation, RetryState};
pub(super) use phase::{Phase, StoredEntry};
use preflight::Preflight;
pub(super) use preflight::{Deferral, SingleWrite, SkippedCopy};
use readiness::Readiness;
pub(super) use readiness::StorageClassCheck;
use requests::Requests;
use sample::Sample;
pub(super) use standing::{Loss, Obstacle, Standing};

#[derive(Debug, Default)]
pub(super) struct ObjectState {
    /// `None` if the object is obsolete, that is, no longer in the desired state.
    pub(super) target: Option<Target>,
    /// Digest of the desired manifest, its owner marks and its ignore rules.
    pub(super) desired_digest: Digest,
    /// The fields that Git has removed, until an apply shows that they are gone.
    pub(super) removed_fields: FieldSet,
    /// The inventory entry.
    pub(super) tracked: Tracked,
    pub(super) stored: StoredEntry,
    /// The entry was loaded from the ledger, so an earlier process may have acted on it.
    pub(super) is_from_ledger: bool,

    pub(super) observed: LiveState,
    /// Set if a live field reads the object.
    pub(super) sample: Option<Box<Sample>>,
    /// The watch run that last reported the object.
    pub(super) seen_in_run: Option<u32>,
    /// We deleted it, or an earlier process may have. It counts against the permit once it is gone.
    pub(super) was_deleted: bool,
    /// A create-only object that already existed without our marks and is left as it is.
    pub(super) is_preexisting: bool,
    pub(super) overridden: Override,
    /// It is not in the bundle, but a workload behind one of the bundle's objects; see [`super::owned`].
    pub(super) is_owned: bool,

    pub(super) requests: Requests,
    pub(super) preflight: Preflight,
    pub(super) readiness: Readiness,
    pub(super) drift: DriftState,
    pub(super) baseline: Baseline,
    /// Set for an obsolete object that must not be deleted yet.
    pub(super) leftover: Option<Leftover>,
    /// A CRD or Namespace that it owned when it was about to be deleted.
    pub(super) owned_shared: Option<Box<proto_model::Identity>>,
}

/// Whether another bundle's manifest for a shared object is applied instead of this bundle's. Holds the status message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Override {
    #[default]
    None,
    Confirmed(String),
    /// The other bundle applied the object and has not been planned yet.
    Possible(String),
}

/// An object's health, and its meaning for the release.
#[derive(Clone, Copy)]
pub(super) struct Judgement<'a> {
    pub(super) object: &'a ObjectState,
}

/// Queries.
impl ObjectState {
    pub(super) fn judged(&self) -> Judgement<'_> {
        Judgement { object: self }
    }

    pub(super) fn live(&self) -> Option<&LiveSummary> {
        if let LiveState::Live(live) = &self.observed { Some(live) } else { None }
    }

    pub(super) fn has_uid(&self, uid: &str) -> bool {
        self.tracked.uid.as_deref() == Some(uid)
    }

    /// Whether the bundle owns a live object, as far as is known.
    pub(super) fn exists(&self) -> bool {
        self.tracked.uid.is_some() && !matches!(self.observed, LiveState::Absent | LiveState::Foreign)
    }

    /// Like [`Self::exists`], but false if an object with another UID was seen, which may be another bundle's.
    pub(super) fn exists_with_tracked_uid(&self) -> bool {
        self.exists() && self.live().is_none_or(|live| self.has_uid(&live.uid))
    }

    /// The bundle from which the object is being transferred.
    pub(super) fn previous_bundle(&self) -> Option<&str> {
        if let Some(PreviousOwner::Bundle(name)) = &self.tracked.previous_owner { Some(name) } else { None }
    }

    /// The desired policy annotations or, for an obsolete object, the last applied ones.
    pub(super) fn policy(&self) -> &ObjectPolicy {
        self.target.as_ref().map_or(&self.tracked.policy, |target| &target.policy)
    }

    /// The operation that brings the object to its desired state.
    pub(super) fn pending_operation(&self) -> Operation {
        if self.target.is_some() { Operation::Apply } else { Operation::Delete }
    }

    /// Whether the desired state was applied or needs no apply.
    pub(super) fn is_applied(&self) -> bool {
        self.tracked.applied == Some(self.desired_digest)
            || self.is_created_once()
            || self.has_completed_and_vanished()
            || self.is_overridden()
            || self.is_idle_hook() && self.observed == LiveState::Absent
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.requests.retry.as_ref().is_some_and(RetryState::is_stuck)
    }

    /// Whether a revert goes on to the next objects.
    pub(super) fn is_restored_or_stuck(&self) -> bool {
        self.is_applied() || self.is_reconcile_disabled() || self.is_idle_hook() || self.is_stuck()
    }

    pub(super) fn has_outdated_content(&self) -> bool {
        self.tracked.applied.is_some_and(|applied| applied != self.desired_digest)
    }

    /// Whether a Job ran with the desired content and was removed. A change of owner marks alone does not run it again.
    fn has_completed_and_vanished(&self) -> bool {
        self.observed == LiveState::Absent
            && !self.requests.has_unconfirmed_apply()
            && self.tracked.finished.is_some()
            && self.target.as_ref().is_some_and(|target| self.tracked.finished_content == Some(target.content))
    }

    fn is_create_only(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.policy.create_only)
    }

    /// Whether a create-only object exists and is therefore never updated.
    fn is_created_once(&self) -> bool {
        let is_ours = self.live().is_some() && self.tracked.uid.is_some() && self.tracked.previous_owner.is_none();
        self.is_create_only() && (self.is_preexisting || is_ours)
    }

    /// Whether a create-only object is being taken over, which changes only its owner marks.
    pub(super) fn needs_only_owner_marks(&self) -> bool {
        self.is_create_only() && self.tracked.previous_owner.is_some() && self.live().is_some()
    }

    fn is_overridden(&self) -> bool {
        let is_skipped = self.preflight.skipped_copy.as_ref().is_some_and(|copy| !copy.holds_release);
        (is_skipped || self.overridden != Override::None) && self.live().is_some() && self.tracked.uid.is_some()
    }

    /// The reason that the release waits for this copy of a CRD.
    pub(super) fn held_copy(&self) -> Option<&str> {
        let copy = self.preflight.skipped_copy.as_ref()?;
        (self.live().is_some() && !self.is_overridden()).then_some(&copy.message)
    }

    /// Explains why another bundle's manifest is in force.
    pub(super) fn override_note(&self) -> Option<&str> {
        match (&self.preflight.skipped_copy, &self.overridden) {
            (Some(SkippedCopy { message, .. }), _)
            | (_, Override::Confirmed(message) | Override::Possible(message)) => Some(message),
            (None, Override::None) => None,
        }
    }

    /// The reason to report the bundle as Waiting: its manifest was never applied, and the other bundle's is not known yet
    /// or conflicts with it.
    pub(super) fn unconfirmed_override(&self) -> Option<&str> {
        let Override::Possible(message) = &self.overridden else { return self.held_copy() };
        (self.is_overridden() && self.tracked.applied != Some(self.desired_digest)).then_some(message)
    }

    /// Whether the live object is annotated `drover.dev/reconcile: disabled`.
    pub(super) fn is_reconcile_disabled(&self) -> bool {
        self.disabled_message().is_some()
    }

    pub(super) fn disabled_message(&self) -> Option<&str> {
        self.live()?.reconcile_disabled.as_deref()
    }

    /// Whether the object is blocked because it has another owner. `observed` is no guide, because the watch overwrites it.
    pub(super) fn is_blocked_by_owner(&self) -> bool {
        let is_blocked = self.requests.retry.as_ref().is_some_and(|retry| retry.operation == Operation::Get);
        // The inventory keeps the UID of an object whose transfer to this bundle was cancelled.
        is_blocked && self.target.is_some() && (self.tracked.uid.is_none() || self.observed == LiveState::Foreign)
    }

    /// Whether the object is pruned before the new objects are applied.
    pub(super) fn is_pruned_first(&self) -> bool {
        self.awaits_pruning() && (self.tracked.policy.prune == Prune::First || super::admission::goes_first(self))
    }

    pub(super) fn awaits_pruning(&self) -> bool {
        self.target.is_none() && self.leftover.is_none()
    }

    pub(super) fn needs_recreate(&self) -> bool {
        self.preflight.recreate && self.target.is_some() || self.is_stale_hook()
    }

    pub(super) fn is_idle_hook(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.role == Role::Idle)
    }

    fn is_lasting_hook(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.is_lasting_hook) && self.tracked.finished.is_none()
    }

    /// Whether an object that an earlier run left for the workloads is gone. One that never existed here is not missing.
    pub(super) fn is_missing_hook(&self) -> bool {
        self.is_lasting_hook() && self.observed == LiveState::Absent && self.tracked.managed.is_some()
    }

    /// Whether the live object is from an earlier run, and must be deleted before this run creates it again.
    pub(super) fn is_stale_hook(&self) -> bool {
        let (Some(target), Some(live)) = (&self.target, self.live()) else { return false };
        let may_recreate = target.policy.replace == Some(Replace::Recreate) && !live.is_kept && !self.is_applied();
        may_recreate && matches!(&target.role, Role::Active(run) if live.hook_run.as_ref() != Some(run))
    }

    /// Whether the object has completed and its delete policy asks for its deletion.
    pub(super) fn needs_cleanup(&self) -> bool {
        let policy = self.policy();
        let is_requested =
            self.tracked.finished.is_some_and(|ok| if ok { policy.delete_succeeded } else { policy.delete_failed });
        is_requested && self.target.is_some() && self.is_applied() && self.live().is_some()
    }

    pub(super) fn next_action(&self) -> SyncAction {
        self.action(self.requests.needs_get())
    }

    fn action(&self, needs_get: bool) -> SyncAction {
        match diff::sync_action(self.desired_digest, &self.tracked, &self.observed, needs_get) {
            SyncAction::Get if self.is_preexisting && !needs_get => SyncAction::InSync,
            SyncAction::Apply(ApplyReason::Content) if self.has_completed_and_vanished() => SyncAction::InSync,
            SyncAction::Apply(ApplyReason::Content | ApplyReason::Drifted)
                if self.is_created_once() || self.is_overridden() || self.held_copy().is_some() =>
            {
                SyncAction::InSync
            }
            SyncAction::Apply(ApplyReason::Drifted) if self.tolerates_drift() => SyncAction::InSync,
            SyncAction::Apply(_) if self.is_missing_hook() => SyncAction::Apply(ApplyReason::Missing),
            SyncAction::Apply(_) if self.is_idle_hook() && self.observed == LiveState::Absent => SyncAction::InSync,
            SyncAction::InSync if self.is_strict() && self.manual_fields().next().is_some() => {
                SyncAction::Apply(ApplyReason::Drifted)
            }
            action => action,
        }
    }

    /// A replaced object and one without the owner label are still applied, because the spoke would lose track of them.
    fn tolerates_drift(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.tolerates_drift)
            && self.live().is_some_and(|live| self.has_uid(&live.uid) && !live.is_unlabelled)
    }

    pub(super) fn is_drifted(&self) -> bool {
        matches!(self.action(false), SyncAction::Apply(ApplyReason::Drifted | ApplyReason::Missing))
            || self.has_only_manual_drift()
    }

    /// Whether another field manager keeps reverting the fields that are drifted now.
    pub(super) fn is_contested(&self) -> bool {
        self.drift.is_repeated(&self.observed) && self.next_action() == SyncAction::Apply(ApplyReason::Drifted)
    }

    pub(super) fn conflict_message(&self) -> Option<&str> {
        self.drift.conflict_message(&self.observed)
    }

    pub(super) fn is_strict(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.is_strict)
    }

    /// Fields that were set with kubectl and that the bundle neither sets nor ignores.
    pub(super) fn manual_fields(&self) -> impl Iterator<Item = &FieldPath> {
        let (fields, ignored) = match (self.live(), &self.target) {
            (Some(live), Some(target)) if !target.policy.create_only && !target.tolerates_drift => {
                (&*live.manual_fields, &*target.ignored)
            }
            _ => (&[][..], &[][..]),
        };
        fields.iter().filter(|path| !ignored.iter().any(|pointer| manual_fields::is_covered(path, pointer)))
    }

    pub(super) fn has_only_manual_drift(&self) -> bool {
        self.manual_fields().next().is_some() && !self.drift.has_conflict() && self.action(false) == SyncAction::InSync
    }

    /// Whether the next apply would give up `spec.replicas`, which resets it to one.
    pub(super) fn drops_replicas(&self) -> bool {
        self.live().is_some_and(|live| live.owns_replicas)
            && self.target.as_ref().is_some_and(|target| !target.sets_replicas)
    }
}

/// State transitions.
impl ObjectState {
    /// Records a live object from a response, unless a newer version is already known.
    pub(super) fn observe(&mut self, live: &Live, bundle: &str, checks: &Checks) {
        let new = LiveSummary::of(live, &names::field_manager(bundle), &self.observed, checks);
        if !self.live().is_some_and(|known| known.uid == new.uid && known.resource_version > new.resource_version) {
            self.observed = LiveState::Live(new);
            if let Some(sample) = &mut self.sample {
                sample.update(live);
            }
        }
    }

    /// Resets everything that was learned about the previous desired state. Returns whether the digest changed.
    pub(super) fn set_desired_digest(&mut self, digest: Digest) -> bool {
        if std::mem::replace(&mut self.desired_digest, digest) == digest {
            return false;
        }
        self.requests.retry = None;
        self.is_preexisting = false;
        self.preflight = Preflight::default();
        self.readiness.reset();
        self.drift.reset();
        true
    }

    /// Records the UID of a live object with our marks. Returns whether the inventory changed.
    pub(super) fn record_uid(&mut self, uid: &str) -> bool {
        // The object was replaced, for example by a restore, so the record of the last apply does not describe it. Its
        // managedFields can match that record although its values do not. The old UID is gone if the deletion was seen.
        let is_recorded = self.tracked.uid.is_some() || self.tracked.applied.is_some();
        if self.target.is_some() && is_recorded && !self.has_uid(uid) {
            self.forget_instance();
        }
        if self.tracked.uid.is_some() {
            return false;
        }
        self.tracked.uid = Some(uid.to_owned());
        self.clear_completion();
        true
    }

    pub(super) fn observe_absence(&mut self) {
        // A hook that was found rather than applied has no record that would outlast its UID.
        if self.is_lasting_hook() && (self.is_preexisting || self.tracked.uid.is_some()) {
            self.tracked.managed.get_or_insert_default();
        }
        self.observed = LiveState::Absent;
        self.is_preexisting = false;
        self.preflight.skipped_copy = None;
    }

    /// Call when the live CRD or another bundle's copy has changed. Returns whether the object must be read again.
    pub(super) fn recheck_skipped_copy(&mut self) -> bool {
        let is_skipped = self.preflight.skipped_copy.is_some();
        if is_skipped {
            self.requests.on_changed();
        }
        is_skipped
    }

    /// Drops the UID of a deleted object before it is recreated. If the response to the creation is lost, the new object can then be
    /// recognized by its marks. Returns whether the inventory changed.
    pub(super) fn forget_deleted_uid(&mut self) -> bool {
        let had_uid = self.observed == LiveState::Absent && self.tracked.uid.take().is_some();
        if had_uid {
            self.tracked.previous_owner = None;
            self.stored.invalidate();
        }
        had_uid
    }

    /// Forgets the tracked object after another with the same name replaced it.
    pub(super) fn forget_instance(&mut self) {
        self.preflight.recreate = false;
        self.tracked.uid = None;
        self.tracked.applied = None;
        self.tracked.managed = None;
        self.clear_completion();
    }

    pub(super) fn cancel_recreation(&mut self) {
        self.preflight.recreate = false;
        self.requests.request_get();
    }

    pub(super) fn clear_completion(&mut self) {
        self.tracked.finished = None;
        self.tracked.finished_content = None;
        self.readiness.message_when_deleted = None;
    }

    pub(super) fn complete(&mut self, has_succeeded: bool) {
        self.tracked.finished = Some(has_succeeded);
        self.tracked.finished_content = self.target.as_ref().map(|target| target.content);
    }

    /// Records the result of a Job that has finished with the desired content. Returns whether the inventory changed.
    pub(super) fn record_completion(&mut self) -> bool {
        let Some(live) = self.live() else { return false };
        // An object that is deleted on failure must not run again because of that deletion.
        let has_failed = self.policy().delete_failed && live.assessment.health == Health::Degraded;
        let result = live.assessment.finished.or(has_failed.then_some(false));
        let Some(has_succeeded) = result.filter(|_| self.is_applied() && self.tracked.finished != result) else {
            return false;
        };
        self.complete(has_succeeded);
        // The result must be durable before the cleanup.
        if self.needs_cleanup() {
            self.stored.invalidate();
        }
        true
    }

    /// A Job with a TTL that disappeared while it was not watched counts as succeeded. Its result is unknown, and running it again
    /// could do harm.
    pub(super) fn assume_completion_if_expired(&mut self, watch_run: Option<u32>) {
        let was_watched = self.seen_in_run.is_some() && self.seen_in_run == watch_run;
        let has_ttl = self.target.as_ref().is_some_and(|target| target.expires);
        let existed = self.tracked.uid.is_some()
            && self.tracked.applied == Some(self.desired_digest)
            && !self.requests.has_unconfirmed_apply();
        if has_ttl && existed && !was_watched && self.tracked.finished.is_none() {
            self.complete(true);
        }
    }
}
