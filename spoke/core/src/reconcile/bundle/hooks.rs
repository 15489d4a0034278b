//! Runs install, upgrade, rollback and delete hooks.
//!
//! The current run and its phase are stored in the inventory, and a hook's result is stored before the hook is deleted, so a restart
//! repeats no hook.
//!
//! During a removal the delete hooks are the bundle's only targets, which keeps them and their namespace from being pruned. They are
//! pruned last.

use std::collections::BTreeMap;

use proto_model::annotations::Prune;
use proto_model::hook::{Event, Hook};
use proto_model::variant::Drift;
use proto_model::{Health, Identity, ObjectProblem, Permit};
use serde_json::Value as Json;

use super::BundleReconciler;
use super::helm_release::{self, Change};
use super::prune::check_permit;
use super::steps::{self, StepInputs};
use crate::ledger::inventory::Hooks;
use crate::ledger::pack::Content;
use crate::object::diff::LiveState;
use crate::object::hook_run::{self, HookRun, Phase, Role};
use crate::object::target::{self, Target};
use crate::reconcile::bundle_state::{Bundle, Plan};
use crate::reconcile::object_state::ObjectState;
use crate::status::report;

impl BundleReconciler<'_> {
    /// Moves an install or upgrade to the run or phase that is due, and plans the bundle for it.
    pub(super) fn advance_hook_run(&mut self) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let Some(mut run) = bundle.hooks.run.clone() else { return };
        bundle.is_first_attempt &= !bundle.has_started_writing;
        if run.event == Some(Event::Install) && was_deployed_before(bundle) {
            (run.event, run.phase) = (Some(Event::Upgrade), Phase::Pre);
        } else if bundle.has_pending_hook_phase() && is_ready_for_post_hooks(bundle) {
            run.phase = Phase::Post;
        } else {
            return;
        }
        set_run(bundle, run, self.now);
        self.plan();
    }

    /// Cancels the delete hooks of a bundle that is orphaned, transfers objects or never deployed any: its workload is not being
    /// uninstalled.
    pub(super) fn cancel_delete_hooks_if_kept(&mut self, permit: &Permit) {
        let Some(bundle) = self.bundles.get(self.name).filter(|bundle| !bundle.hooks.on_delete.is_empty()) else {
            return;
        };
        let owners = self.owners();
        let is_replaced = self.env.store.contents().keys().any(|other| owners.replaces(other, self.name));
        let transfers = bundle.objects.keys().any(|identity| owners.new_owner(self.name, identity).is_some());
        let is_ours = |object: &ObjectState| object.tracked.uid.is_some() && object.tracked.previous_owner.is_none();
        let is_undeployed = !bundle.is_running_delete_hooks() && !bundle.objects.values().any(is_ours);
        if (permit.orphan || is_replaced || transfers || is_undeployed)
            && let Some(bundle) = self.bundles.get_mut(self.name)
        {
            bundle.hooks.on_delete.clear();
            bundle.mark_unsaved(self.now);
        }
    }

    /// Advances the delete hooks. Returns whether the bundle's other objects may be deleted now.
    pub(super) fn run_delete_hooks(&mut self, permit: &Permit) -> bool {
        if self.bundles.get(self.name).is_none_or(|bundle| bundle.hooks.on_delete.is_empty()) {
            return true;
        }
        // A pending change may bring the bundle back, or bring a new owner for its objects.
        if self.defer_deletions() || !self.start_delete_run(permit) {
            return false;
        }
        let (now, budget) = (self.now, self.requests.step_budget());
        loop {
            self.plan_delete_hooks();
            self.monitor_pods();
            let Some(bundle) = self.bundles.get_mut(self.name) else { return false };
            let Some(run) = bundle.hooks.run.clone() else { return false };
            let may_remain =
                |(identity, object): (&Identity, &ObjectState)| object.target.is_some() || identity.kind.is_shared();
            let phase = match run.phase {
                Phase::Deleting if bundle.objects.iter().all(may_remain) => Phase::Post,
                Phase::Deleting => return true,
                _ if pending_delete_hooks(bundle).next().is_some() => {
                    bundle.refresh_objects(now);
                    bundle.problems = pending_delete_hooks(bundle).filter_map(hook_problem).collect();
                    let inputs = StepInputs {
                        now,
                        drift: Drift::Correct,
                        may_apply: true,
                        may_create_namespace: false,
                        skips_preflight: false,
                        budget,
                        is_removal: true,
                        is_revert: false,
                    };
                    let (steps, _) = steps::compute(bundle, &inputs);
                    self.execute(steps);
                    return false;
                }
                Phase::Pre => Phase::Deleting,
                Phase::Post => {
                    bundle.hooks.on_delete.clear();
                    set_run(bundle, run, now);
                    self.queue.push(self.name);
                    return false;
                }
            };
            set_run(bundle, HookRun { phase, ..run }, now);
        }
    }

    /// Starts the run, unless the permit would stop the deletion that follows it.
    fn start_delete_run(&mut self, permit: &Permit) -> bool {
        let used = self.permit_used();
        let Some(bundle) = self.bundles.get_mut(self.name) else { return false };
        if bundle.is_running_delete_hooks() {
            return true;
        }
        let is_permitted = check_permit(bundle, permit, used, &BTreeMap::new(), ObjectState::exists);
        if is_permitted {
            // The generation distinguishes this removal from an earlier one that was reverted.
            set_run(bundle, HookRun::start(bundle.generation.to_string(), Event::Delete, &[]), self.now);
        }
        is_permitted
    }

    fn plan_delete_hooks(&mut self) {
        let Some(bundle) = self.bundle_mut() else { return };
        let is_planned = bundle.desired().is_some_and(|desired| desired.manifests.is_some());
        let Some(run) = bundle.hooks.run.as_ref().filter(|_| !is_planned) else { return };
        let mut manifests = bundle.hooks.on_delete.clone();
        run.annotate(&mut manifests);
        // They were valid when the bundle was last planned.
        let mut objects = target::desired_objects(&manifests, None, &target::scopes_of(&manifests)).unwrap_or_default();
        run.schedule(&mut objects, &manifests);
        // A failed hook stays, so that an operator can retry or skip it.
        objects.targets.values_mut().for_each(|target| target.policy.delete_failed = false);
        bundle.has_started_writing = true;
        self.set_desired_state(objects, manifests);
    }
}

fn is_ready_for_post_hooks(bundle: &Bundle) -> bool {
    if !bundle.runs_post_hooks_after_apply {
        return bundle.are_targets_healthy();
    }
    let is_ordinary = |object: &ObjectState| object.target.as_ref().is_some_and(|target| target.role == Role::Ordinary);
    bundle.is_applied() && bundle.targets().all(|(_, object)| is_ordinary(object) || object.is_healthy())
}

/// Continues the stored run, or starts one for new content.
pub(super) fn choose_run(bundle: &mut Bundle, content: &Content, manifests: &[Json], now: u64) {
    let stored = bundle.hooks.run.clone();
    if stored.as_ref().is_some_and(|run| run.event == Some(Event::Delete) && run.phase != Phase::Pre) {
        // The bundle came back after its objects were deleted.
        bundle.installed = false;
    }
    let stored_event = stored.as_ref().and_then(|run| run.event);
    let is_rollback = bundle.release.state.rollback.is_some_and(|rollback| !rollback.runs_upgrade_hooks);
    let event = if is_rollback { Event::Rollback } else { Event::Upgrade };
    let follows_rollback = stored.as_ref().is_some_and(|run| run.attempt.is_some());
    let attempt = (is_rollback || follows_rollback).then_some(bundle.generation);
    let change = helm_release::follow(bundle, content, manifests, now);
    let is_same_release = matches!(change, Change::None | Change::StillInstalling);
    let run = hook_run::content(manifests, &content.variant().objects).map(|id| match stored {
        Some(run) if is_same_release && run.content == id && run.event != Some(Event::Delete) => run,
        None if bundle.variant == Some(content.digest()) => {
            HookRun { content: id, event: None, phase: Phase::Post, attempt: None, restores_state: false }
        }
        _ if matches!(change, Change::NewRelease | Change::StillInstalling) => {
            HookRun { attempt: Some(bundle.generation), ..HookRun::start(id, Event::Install, manifests) }
        }
        _ if bundle.installed || matches!(stored_event, Some(Event::Upgrade | Event::Rollback)) => {
            HookRun { attempt, ..HookRun::start(id, event, manifests) }
        }
        _ => {
            bundle.is_first_attempt = stored_event != Some(Event::Install);
            HookRun::start(id, Event::Install, manifests)
        }
    });
    let on_delete = manifests.iter().filter(|manifest| hook_run::hook_of(manifest).is_some_and(Hook::runs_on_delete));
    let hooks = Hooks { run, on_delete: on_delete.cloned().collect() };
    if hooks != bundle.hooks {
        bundle.hooks = hooks;
        bundle.mark_unsaved(now);
    }
}

/// The change is stored before any hook is created for it, because a restart in the old phase would repeat that phase.
fn set_run(bundle: &mut Bundle, run: HookRun, now: u64) {
    bundle.hooks.run = Some(run);
    bundle.plan = Plan::None;
    bundle.objects.values_mut().for_each(|object| object.stored.invalidate());
    bundle.mark_unsaved(now);
}

/// Whether ordinary objects existed before the first write: after a takeover, a rename or a lost ledger. Objects that survive an
/// uninstall do not count.
fn was_deployed_before(bundle: &Bundle) -> bool {
    let counts = |target: &Target| {
        target.role == Role::Ordinary && target.policy.prune != Prune::Keep && !target.policy.create_only
    };
    let existed = |(identity, object): (&Identity, &ObjectState)| {
        !identity.kind.is_shared()
            && !identity.kind.is("", "PersistentVolumeClaim")
            && object.target.as_ref().is_some_and(counts)
            && (object.tracked.previous_owner.is_some()
                || bundle.is_first_attempt && object.exists()
                || object.observed == LiveState::Foreign)
    };
    !bundle.has_started_writing && !bundle.installed && bundle.targets().any(existed)
}

/// Hooks other than Jobs have no completion status. They count as succeeded once the bundle is Healthy.
pub(super) fn complete_non_job_hooks(bundle: &mut Bundle, now: u64) {
    let is_pending =
        |object: &ObjectState| object.policy().delete_succeeded && object.exists() && object.tracked.finished.is_none();
    if !bundle.objects.values().any(is_pending) || !bundle.is_current() {
        return;
    }
    for object in bundle.objects.values_mut().filter(|object| is_pending(object)) {
        object.complete(true);
        object.stored.invalidate();
    }
    bundle.mark_unsaved(now);
}

fn pending_delete_hooks(bundle: &Bundle) -> impl Iterator<Item = (&Identity, &ObjectState)> {
    let is_done = |hook: &ObjectState| {
        hook.is_idle_hook() || hook.is_reconcile_disabled() || hook.is_applied() && hook.is_healthy()
    };
    bundle.targets().filter(move |(_, hook)| !is_done(hook))
}

fn hook_problem((identity, hook): (&Identity, &ObjectState)) -> Option<ObjectProblem> {
    let (is_final, message) = match (&hook.requests.retry, hook.judged().health()) {
        (Some(retry), _) => (retry.is_final, format!("delete hook cannot be applied: {}", retry.message)),
        _ if !hook.is_applied() => return None,
        (None, (Health::Degraded, cause)) if !hook.judged().is_running_job() => {
            let next_step = "delete it to retry, or annotate it drover.dev/reconcile=disabled to skip it";
            (true, format!("delete hook failed; {next_step}. Cause: {cause}"))
        }
        (None, (_, state)) => (false, format!("delete hook is running: {state}")),
    };
    let reason = hook.judged().reason().filter(|_| hook.requests.retry.is_none());
    Some(report::problem(identity, is_final, &message).with_reason(reason))
}
