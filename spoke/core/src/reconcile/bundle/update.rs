//! Read-modify-apply, for updates that depend on the live object: ignored fields, autoscaled replicas and fields of a previous owner.
//!
//! The sequence is a GET, an optional search for autoscalers, an optional patch of `managedFields`, and the apply or its dry-run.

use proto_model::variant::Adopt;
use proto_model::{Identity, name as names};
use serde_json::{Value as Json, json};

use super::BundleReconciler;
use super::marks::patch_op;
use crate::ledger::inventory::PreviousOwner;
use crate::object::diff::ApplyReason;
use crate::object::managed_fields::{self, Entry, TakeoverScope};
use crate::object::owner::Ownership;
use crate::object::{kept_values, leftover_fields, lost_fields, order, recreation};
use crate::port::{Failure, Live, Op, Outcome, Reason};
use crate::reconcile::drift;
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::request::{Action, AfterAutoscalerCheck, DryRunPurpose, UpdateMode, into_failure};
use crate::retry_state::Operation;

impl BundleReconciler<'_> {
    /// Reads the object if the manifest depends on it, and otherwise sends the manifest directly.
    pub(super) fn begin_update(&mut self, identity: &Identity, mode: UpdateMode) {
        let Some(object) = self.object(identity) else { return };
        let Some(target) = &object.target else { return };
        if mode != UpdateMode::Apply(ApplyReason::Missing) && self.depends_on_live_object(identity, object) {
            let op = Op::Get { identity: identity.clone(), version: target.version.clone() };
            return self.send(identity, Action::GetForUpdate(mode), op);
        }
        let Some(manifest) = self.manifest(identity) else { return };
        let Some(manifest) = self.follow_upgrade_path(identity, mode, manifest, None) else { return };
        match mode {
            UpdateMode::Preflight => self.dry_run(identity, manifest, DryRunPurpose::Preflight),
            UpdateMode::Apply(reason) => self.send_apply(identity, manifest, reason),
        }
    }

    fn depends_on_live_object(&self, identity: &Identity, object: &ObjectState) -> bool {
        let settings = self.env.store.settings(self.name);
        object.tracked.uid.is_some()
            && (object.tracked.previous_owner.is_some()
                || object.drift.has_conflict()
                || order::is_crd(&identity.kind)
                || settings.is_some_and(|settings| settings.ignore.iter().any(|rule| rule.may_select(identity)))
                || self.bundles.has_autoscaler_for(identity)
                || object.preflight.rejection.message.is_some()
                || object.drops_replicas()
                || object.pending_reclaim().is_some()
                || kept_values::may_keep(&identity.kind) && !object.is_applied()
                || object.target.as_ref().is_some_and(|target| !target.ignored.is_empty() || target.has_upgrade_path)
                || object.target.as_ref().is_some_and(|target| target.delegation.is_some())
                || identity.kind.is("config.openshift.io", "ClusterVersion")
                || object.is_strict() && object.manual_fields().next().is_some()
                || object.live().is_some_and(|live| {
                    live.has_shared_fields || live.scaled && object.preflight.is_autoscaled != Some(false)
                }))
    }

    pub(super) fn on_get_for_update(&mut self, identity: &Identity, mode: UpdateMode, outcome: Outcome) {
        let live = match outcome {
            Outcome::Got(Some(live)) if self.is_updatable(identity, &live) => live,
            other => return drop(self.on_get(identity, other)),
        };
        if self.observe(identity, &live).is_none_or(|object| object.is_reconcile_disabled()) || !self.may_act() {
            return;
        }
        let has_dropped_version =
            self.object_mut(identity).is_some_and(|object| object.preflight.rejection.take_dropped_version());
        if self.check_crd_copy(identity, &live) || has_dropped_version && self.migrate_managed_fields(&live) {
            return;
        }
        if mode != UpdateMode::Preflight && self.resume_reclaimed(identity, &live) {
            return;
        }
        if self.needs_autoscaler_check(identity, &live) {
            self.find_autoscaler(identity, AfterAutoscalerCheck::Update(mode, Box::new(live)));
        } else {
            self.resolve_field_owners(identity, mode, live);
        }
    }

    /// Returns whether a request was sent. The next pass then starts the update again.
    pub(super) fn migrate_managed_fields(&mut self, live: &Live) -> bool {
        let Some(entries) = live.object.as_deref().and_then(managed_fields::at_current_version) else { return false };
        let op = patch_op(&live.identity, live, json!({"metadata": {"managedFields": entries}}));
        self.send(&live.identity, Action::MigrateManagedFields, op);
        true
    }

    pub(super) fn on_managed_fields_migrated(&mut self, identity: &Identity, outcome: Outcome) {
        if let Outcome::Failed(failure) = outcome {
            self.fail(identity, Operation::Get, &failure);
            self.update_object(identity, |object| object.requests.needs_get = true);
        }
    }

    /// Whether the live object is the tracked one, is not terminating, and was not taken by a third bundle during a transfer.
    fn is_updatable(&self, identity: &Identity, live: &Live) -> bool {
        let is_taken = self.object(identity).and_then(ObjectState::previous_bundle).is_some_and(|previous| {
            matches!(self.owners().ownership(self.name, live), Ownership::OtherBundle(other)
                if other != previous && self.bundles.tracks(&other, identity, &live.uid))
        });
        self.bundles.tracks(self.name, identity, &live.uid) && !live.deleting && !is_taken
    }

    /// Decides which fields of an adopted object to take over. Fields that Git never had stay with their managers, unless the policy
    /// is `adopt: always`.
    pub(super) fn resolve_field_owners(&mut self, identity: &Identity, mode: UpdateMode, live: Live) {
        let is_adopted =
            self.object(identity).is_some_and(|object| object.tracked.previous_owner == Some(PreviousOwner::People));
        let takes_all = self.adopt_policy(&live).is_none_or(|policy| policy == Adopt::Always);
        let is_partial = is_adopted && !takes_all && mode != UpdateMode::Preflight;
        let Some(manifest) = is_partial.then(|| self.manifest(identity)).flatten() else {
            return self.patch_managed_fields(identity, mode, &live, None);
        };
        let is_manual = |entry: Entry<'_>| managed_fields::is_deployment_tool(entry.manager());
        if !live.object.as_ref().is_some_and(|body| managed_fields::own_list_items(body, is_manual)) {
            let scope = TakeoverScope { manifest, defaulted: Json::Null };
            return self.patch_managed_fields(identity, mode, &live, Some(&scope));
        }
        // Live values that a newly created object would also have are server defaults, not someone's choice.
        let as_new = recreation::as_new_object(self.name, identity, manifest.clone());
        let op = Op::Apply { manifest: as_new, manager: self.field_manager(), dry_run: true };
        self.send(identity, Action::DryRunDefaults { mode, live: Box::new(live), manifest }, op);
    }

    pub(super) fn on_defaults(
        &mut self,
        identity: &Identity,
        mode: UpdateMode,
        live: &Live,
        manifest: Json,
        outcome: Outcome,
    ) {
        if !self.confirm_desired(identity) || !self.may_act() {
            return;
        }
        let defaulted = match outcome {
            Outcome::Applied(Live { object: Some(body), .. }) => Json::clone(&body),
            Outcome::Failed(failure) if matches!(failure.reason, Reason::Throttled | Reason::Unreachable) => {
                return self.fail_update(identity, mode, &failure);
            }
            // If the dry-run is rejected, no value counts as a default and the fields keep their managers.
            _ => Json::Null,
        };
        self.patch_managed_fields(identity, mode, live, Some(&TakeoverScope { manifest, defaulted }));
    }

    /// Moves fields to our manager, so that the apply removes those that the manifest lacks. `scope` limits which fields move.
    fn patch_managed_fields(
        &mut self,
        identity: &Identity,
        mode: UpdateMode,
        live: &Live,
        scope: Option<&TakeoverScope>,
    ) {
        // From the patch until the apply, `transfers_in_flight` blocks ledger commits.
        if mode != UpdateMode::Preflight
            && (self.abort_cancelled_transfer(identity, live) || self.defer_transfer(identity))
        {
            return;
        }
        let manager = self.field_manager();
        let previous_owner = self.object(identity).and_then(|object| object.tracked.previous_owner.clone());
        let moved = match (previous_owner, &live.object, mode) {
            (Some(previous_owner), Some(body), UpdateMode::Apply(_)) => {
                let is_of_release = self.is_of_helm_release(live);
                let is_previous = |entry: Entry<'_>| match &previous_owner {
                    PreviousOwner::Bundle(bundle) => entry.is_applied_by(&names::field_manager(bundle)),
                    // As with `helm upgrade`, fields that were added by hand stay.
                    PreviousOwner::People if is_of_release && entry.manager().starts_with("kubectl") => false,
                    PreviousOwner::People => managed_fields::is_deployment_tool(entry.manager()),
                };
                let version = api_version(identity, &live.version);
                managed_fields::after_takeover(body, &manager, &version, scope, is_previous)
            }
            // A field that was removed from Git is removed even if someone has also applied it by hand.
            (None, Some(body), UpdateMode::Apply(ApplyReason::Content)) => self
                .manifest(identity)
                .and_then(|manifest| managed_fields::after_dropping_co_owners(body, &manager, &manifest)),
            _ => None,
        };
        match moved.or_else(|| self.claim_unwanted_fields(identity, mode, live)) {
            Some(entries) => {
                let op = patch_op(identity, live, json!({"metadata": {"managedFields": entries}}));
                self.send(identity, Action::PatchManagedFields(mode), op);
            }
            None => self.finish_update(identity, mode, live),
        }
    }

    /// The `managedFields` with which the next apply removes leftover fields, and added ones under `drift: strict`.
    fn claim_unwanted_fields(&mut self, identity: &Identity, mode: UpdateMode, live: &Live) -> Option<Json> {
        let (body, object) = (live.object.as_ref()?, self.object_mut(identity)?);
        let removes_added = object.is_strict() && mode != UpdateMode::Preflight && !object.drift.has_conflict();
        let mut paths: Vec<_> = object.manual_fields().filter(|_| removes_added).cloned().collect();
        if let Some(message) = object.preflight.rejection.message.take() {
            paths.extend(leftover_fields::find(&message, &self.manifest(identity)?, body));
        }
        let claimed = managed_fields::after_claiming(body, &self.field_manager(), &paths)?;
        self.object_mut(identity)?.drift.has_claimed_fields = true;
        Some(claimed)
    }

    pub(super) fn on_managed_fields_patched(&mut self, identity: &Identity, mode: UpdateMode, outcome: Outcome) {
        let Outcome::Patched(live) = outcome else {
            let failure = into_failure(outcome);
            self.fail_update(identity, mode, &failure);
            return self
                .update_object(identity, |object| object.requests.needs_get |= failure.reason == Reason::Conflict);
        };
        if (mode == UpdateMode::Preflight || !self.abort_cancelled_transfer(identity, &live)) && self.may_act() {
            self.finish_update(identity, mode, &live);
        }
    }

    fn finish_update(&mut self, identity: &Identity, mode: UpdateMode, live: &Live) {
        let Some(mut manifest) = self.manifest_for_update(identity, live) else { return };
        if mode != UpdateMode::Preflight && !self.rivals(identity).is_empty() {
            // The copy was compared with this version of the CRD.
            manifest["metadata"]["resourceVersion"] = live.resource_version.as_str().into();
        }
        let kept =
            self.object(identity).and_then(|object| object.kept_field(&manifest, live)).map(kept_values::failure);
        let UpdateMode::Apply(reason) = mode else {
            let Some(manifest) = self.follow_upgrade_path(identity, mode, manifest, live.object.as_deref()) else {
                return;
            };
            return match kept {
                Some(failure) => self.on_preflight_failed(identity, true, failure),
                None => self.dry_run(identity, manifest, DryRunPurpose::Preflight),
            };
        };
        let manager = self.field_manager();
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return };
        // Newer content may have arrived since the GET, and then the inventory must be written first.
        if !object.is_durable || reason == ApplyReason::Content && object.has_outdated_content() {
            return;
        }
        if object.needs_only_owner_marks() {
            return self.add_owner_marks(live);
        }
        if let Some(failure) = kept.filter(|_| reason == ApplyReason::Content) {
            let digest = object.desired_digest;
            return match object.preflight.single_write.take() {
                Some(before) => self.on_single_write_failed(identity, digest, &before, failure),
                None => self.on_apply_failed(identity, failure),
            };
        }
        let Some(manifest) = self.follow_upgrade_path(identity, mode, manifest, live.object.as_deref()) else { return };
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return };
        let has_claimed_fields = std::mem::take(&mut object.drift.has_claimed_fields);
        let owns_all_fields = || {
            drift::fields_owned(live, &manager).is_some_and(|owned| lost_fields::lacking(owned, &manifest).is_empty())
        };
        if reason != ApplyReason::Drifted {
            self.send_apply(identity, manifest, reason);
        } else if !has_claimed_fields && owns_all_fields() {
            // Only ignored fields changed their manager, so the live state becomes the new baseline.
            object.tracked.managed = live.managed.get(&manager).copied();
            self.mark_unsaved();
        } else if let Some(manifest) = object.drift.omit_contested(live, &manager, manifest, self.now) {
            self.send_apply(identity, manifest, reason);
        }
    }

    pub(super) fn fail_update(&mut self, identity: &Identity, mode: UpdateMode, failure: &Failure) {
        let operation = if mode == UpdateMode::Preflight { Operation::Preflight } else { Operation::Apply };
        self.fail(identity, operation, failure);
    }
}

fn api_version(identity: &Identity, version: &str) -> String {
    match identity.kind.group.as_str() {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    }
}
