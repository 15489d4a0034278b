//! Plans a bundle: binds its content to the cluster's variables and records the desired state of each object.

use proto_model::assign::Entry;
use proto_model::{Digest, HealthCheck, Identity, verdict};
use serde_json::Value as Json;

use super::{BundleReconciler, hooks};
use crate::ledger::inventory::Tracked;
use crate::object::diff::LiveState;
use crate::object::health::{Assessment, Checks};
use crate::object::hook_run;
use crate::object::target::{self, DesiredObjects, UnboundObjects};
use crate::reconcile::bundle_state::{Bundle, DesiredState, Plan};
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::{dependencies, ownership};

impl BundleReconciler<'_> {
    /// Does nothing if the bundle is not assigned or already has a plan.
    pub(in crate::reconcile) fn plan(&mut self) {
        let Some(Entry::Run(assignment)) = self.ledger.entries.get(self.name) else { return };
        let Some(content) = self.env.store.contents().get(self.name) else { return };
        if !self.bundles.get(self.name).is_some_and(|bundle| matches!(bundle.plan, Plan::None)) {
            return;
        }
        ownership::invalidate_transfers(self.bundles, self.queue, self.now);
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let (settings, scopes) = (&content.variant().settings, self.discovery.scopes());
        let inputs = verdict::release_id(content.digest(), assignment.variables.digest());
        bundle.begin_release(inputs, content.digest(), self.notice, self.now);
        if bundle.checks.definitions() != settings.health {
            replace_health_checks(bundle, &settings.health);
            self.watches.invalidate();
        }
        if bundle.account != settings.service_account {
            bundle.account.clone_from(&settings.service_account);
            bundle.mark_unsaved(self.now);
        }
        bundle.runs_post_hooks_after_apply = settings.runs_post_hooks_after_apply;
        dependencies::record(bundle, &settings.depends_on, self.now);
        let keys = &self.env.cx.age_keys().for_bundle(self.name);
        // A revert leaves the stored hook run and its variant to the hub's assignment.
        let is_reverted = self.ledger.reverted(self.name).is_some();
        let result = target::bind_all(content, &assignment.variables, scopes, keys).and_then(|mut manifests| {
            if !is_reverted {
                hooks::choose_run(bundle, content, &manifests, self.now);
                bundle.hooks.run.iter().for_each(|run| run.annotate(&mut manifests));
            }
            let mut objects = target::desired_objects(&manifests, settings.namespace.as_deref(), scopes)?;
            objects.apply_settings(settings, &manifests);
            if is_reverted {
                hook_run::schedule_revert(&mut objects, &manifests);
            } else {
                bundle.hooks.run.iter().for_each(|run| run.schedule(&mut objects, &manifests));
            }
            Ok((objects, manifests))
        });
        let (objects, manifests) = match result {
            Ok(planned) => planned,
            Err(problems) => return bundle.plan = Plan::Failed(problems, UnboundObjects::of(content)),
        };
        // New inputs get a new preflight.

        let previous = bundle.planned_inputs.replace(inputs);
        bundle.has_started_writing &= previous == Some(inputs);
        if previous.is_some_and(|previous| previous != inputs) {
            bundle.objects.values_mut().for_each(ObjectState::on_new_release);
        }
        // With unknown kinds another plan follows, and one inventory write covers both.
        if !is_reverted
            && bundle.variant.replace(content.digest()) != Some(content.digest())
            && objects.unknown.is_empty()
        {
            bundle.mark_unsaved(self.now);
        }
        if !self.ledger.trials.contains_key(self.name) {
            // Older spokes cannot read an inventory that has them.
            bundle.objects.values_mut().for_each(|object| object.tracked.provenance = None);
        }
        bundle.objects.keys().chain(objects.targets.keys()).for_each(|identity| self.queue.claims_changed(identity));
        self.set_desired_state(objects, manifests);
    }

    pub(super) fn set_desired_state(&mut self, objects: DesiredObjects, manifests: Vec<Json>) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        super::reclaim::begin(bundle, &objects, self.now);
        let mut order: Vec<Identity> = objects.targets.keys().cloned().collect();
        order.sort_by_key(|identity| objects.targets.get(identity).map(|target| target.stage));
        for object in bundle.objects.values_mut() {
            object.preflight.single_write = None;
            object.target = None;
        }
        let count = bundle.objects.len();
        for (identity, target) in objects.targets {
            let object = bundle.objects.entry(identity).or_insert_with(|| {
                let tracked = Tracked { version: target.version.clone(), order: target.order, ..Tracked::default() };
                ObjectState { tracked, ..ObjectState::default() }
            });
            object.target = Some(target);
        }
        bundle.objects.values_mut().for_each(|object| object.preflight.recreate &= object.target.is_some());
        if bundle.objects.len() > count {
            bundle.mark_unsaved(self.now);
        }
        // A live object proves that its namespace exists, which saves a request before the first apply.
        let namespace_exists = bundle.objects.iter().any(|(identity, object)| {
            objects.namespace.as_ref() == Some(&identity.namespace)
                && object.live().is_some_and(|live| live.deleting.is_none())
        });
        bundle.plan = Plan::Ready(Box::new(DesiredState {
            order: order.clone(),
            unknown_kinds: objects.unknown,
            unscoped_objects: objects.unplaced,
            namespace: objects.namespace,
            namespace_exists,
            own_namespaces: objects.own_namespaces,
            crds: objects.defines,
            autoscaled: objects.scales,
            manifests: Some(manifests),
            ..DesiredState::default()
        }));
        order.iter().for_each(|identity| self.update_desired_digest(identity));
    }

    pub(in crate::reconcile) fn update_desired_digest(&mut self, identity: &Identity) {
        let (label, annotation) = self.owners().marks(self.name, identity);
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return };
        let Some(target) = &object.target else { return };
        // A create-only object is not updated when its content or its ignore rules change.
        let is_updated = !target.policy.create_only;
        let content = if is_updated { target.content } else { Digest::default() };
        // The rules are included so that a field is applied again when it is no longer ignored.
        let rules = self.env.store.settings(self.name).into_iter().flat_map(|settings| &settings.ignore);
        let rules: Vec<_> = rules.filter(|rule| is_updated && rule.may_select(identity)).collect();
        // Serializing plain structs cannot fail.
        let rules = (!rules.is_empty()).then(|| serde_json::to_vec(&rules).unwrap_or_default());
        let parts = [&content.0[..], label.as_bytes(), annotation.as_bytes()];
        if object.set_desired_digest(Digest::of_parts(parts.into_iter().chain(rules.as_deref()))) {
            self.queue.push(self.name);
        }
    }
}

/// Objects that an old or a new check applies to are Progressing until they have been read again.
fn replace_health_checks(bundle: &mut Bundle, checks: &[HealthCheck]) {
    let previous = std::mem::replace(&mut bundle.checks, Checks::of(checks));
    for (identity, object) in &mut bundle.objects {
        if let LiveState::Live(live) = &mut object.observed
            && (previous.applies_to_kind(&identity.kind) || bundle.checks.applies_to_kind(&identity.kind))
        {
            live.assessment = Assessment::progressing("has not been evaluated since its health checks changed");
            live.workload = None;
            live.signal = None;
            object.requests.request_get();
        }
    }
}
