//! Undoes a change that cut the site off: restores the previous content, and then deletes the objects that the change created.
//!
//! Unlike an update, it waits for no dependency, hook or health, and not for long for an object that keeps failing, because the
//! change may be the cause of each. Other obsolete objects stay in the inventory, for the permit of the hub's next assignment.

use proto_model::Identity;
use proto_model::annotations::Prune;
use proto_model::variant::Settings;

use super::prune::next_to_delete;
use super::steps::{self, StepInputs};
use super::{BundleReconciler, begin_pass};
use crate::ledger::trial::{Fallback, Provenance, Trial};
use crate::reconcile::bundle_state::{Bundle, Step};
use crate::reconcile::object_state::{ObjectState, Phase};
use crate::retry_state::RetryState;
use crate::status::report;

impl BundleReconciler<'_> {
    pub(super) fn reconcile_reverted(&mut self) {
        let (Some(trial), now) = (self.ledger.reverted(self.name), self.now) else { return };
        let (mut steps, may_delete) = match self.env.store.settings(self.name) {
            Some(settings) => self.restore(settings),
            None => (Vec::new(), self.give_up_installation(trial)),
        };
        let budget = self.requests.step_budget();
        let Some(bundle) = self.bundle_mut() else { return };
        bundle.may_prune = may_delete;
        steps.extend(obsolete_steps(bundle, trial, budget, now));
        let stays = bundle.objects.iter().filter(|(identity, object)| {
            let is_new = object.tracked.provenance.is_some_and(|provenance| provenance.trial() == trial.id);
            is_new && object.target.is_none() && object.exists() && !is_deletable(trial, identity, object)
        });
        let message = "stays after the revert, because it is protected or existed before the change";
        bundle.problems.extend(stays.map(|(identity, _)| report::problem(identity, false, message)));
        self.execute(steps);
        self.release_manifests();
    }

    /// Returns the steps towards the previous content, and whether deletions may start. They come second, because a new object
    /// may have replaced one that the spoke needs, such as its role binding.
    fn restore(&mut self, settings: &Settings) -> (Vec<Step>, bool) {
        self.monitor_pods();
        self.poll_unwatched();
        self.monitor(|monitor| monitor.check_storage_classes());
        let mut problems = Vec::new();
        let is_discovered =
            self.discovery.discover(&mut self.env, self.bundles, self.requests, self.name, &mut problems);
        let namespace = settings.namespace.as_ref();
        let inputs = StepInputs {
            now: self.now,
            drift: settings.drift,
            may_apply: is_discovered || !problems.is_empty(),
            may_create_namespace: !namespace.is_some_and(|own| self.owners().provides_namespace(self.name, own)),
            skips_preflight: true,
            budget: self.requests.step_budget(),
            is_removal: false,
            is_revert: true,
        };
        let Some(bundle) = self.bundle_mut() else { return (Vec::new(), false) };
        problems.extend_from_slice(bundle.plan_problems());
        begin_pass(bundle, inputs.now);
        (bundle.problems, bundle.has_started_writing) = (problems, true);
        let (steps, _) = steps::compute(bundle, &inputs);
        let is_restored = bundle.desired().is_some_and(|desired| {
            desired.namespace_retry.as_ref().is_some_and(RetryState::is_stuck)
                || bundle.targets().all(|(_, object)| object.is_restored_or_stuck())
        });
        (steps, inputs.may_apply && is_restored)
    }

    /// Returns whether deletions may start. An adopted workload has no content to return to, and may need the new objects.
    fn give_up_installation(&mut self, trial: &Trial) -> bool {
        self.drop_targets();
        let Some(bundle) = self.bundles.get_mut(self.name) else { return false };
        begin_pass(bundle, self.now);
        bundle.problems.clear();
        let is_new =
            |(identity, object): (&Identity, &ObjectState)| identity.kind.is_shared() || is_created(trial, object);
        let may_delete = trial.fallback == Fallback::Uninstall && bundle.objects.iter().all(is_new);
        // The next release must run its install hooks.
        if may_delete && std::mem::take(&mut bundle.installed) {
            bundle.mark_unsaved(self.now);
        }
        may_delete
    }
}

fn is_created(trial: &Trial, object: &ObjectState) -> bool {
    object.tracked.provenance == Some(Provenance::Created(trial.id))
}

pub(in crate::reconcile) fn is_deletable(trial: &Trial, identity: &Identity, object: &ObjectState) -> bool {
    let is_kept = !matches!(object.tracked.policy.prune, Prune::Delete | Prune::First)
        || object.live().is_some_and(|live| live.is_kept);
    object.target.is_none() && is_created(trial, object) && !is_kept && !trial.terms.protects(&identity.kind)
}

/// Reads the obsolete objects, and deletes those that the change created in reverse stage order.
fn obsolete_steps(bundle: &mut Bundle, trial: &Trial, budget: usize, now: u64) -> Vec<Step> {
    let unknown: Vec<_> = bundle.desired().iter().flat_map(|desired| desired.unknown_kinds.keys().cloned()).collect();
    // An object of an unknown kind may turn out to be desired.
    let is_deleted = |identity: &Identity, object: &ObjectState| {
        is_deletable(trial, identity, object) && unknown.iter().all(|kind| kind.kind != identity.kind)
    };
    let next = next_to_delete(
        bundle.objects.iter().filter(|(identity, object)| is_deleted(identity, object) && !object.is_stuck()),
    );
    let mut steps = Vec::new();
    for (identity, object) in &bundle.objects {
        if object.target.is_some() || steps.len() >= budget {
            continue;
        }
        let is_unconfirmed = object.requests.needs_get() || object.live().is_none_or(|live| live.deleting.is_some());
        let is_retried = object.is_stuck() && is_deleted(identity, object);
        let is_due = bundle.may_prune && (next.contains_key(identity) || is_retried);
        match Phase::of(object, now) {
            Phase::BackingOff { until } => bundle.timer.wake_at(until),
            Phase::Obsolete if is_unconfirmed => steps.push(Step::Get(identity.clone())),
            Phase::Obsolete if is_due => steps.push(Step::Delete(identity.clone())),
            _ => {}
        }
    }
    steps
}
