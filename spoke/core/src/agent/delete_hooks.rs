//! Runs pre-delete and post-delete hooks around the removal of a bundle.
//!
//! The hooks are the bundle's only targets meanwhile, which keeps them and their namespace from being pruned. They are pruned last.

use proto_model::hook::Event;
use proto_model::{Health, Identity, ObjectProblem, Permit};

use super::bundle::{Bundle, Plan};
use super::slot::Slot;
use super::{Agent, act, permit, plan};
use crate::object::hook_run::{HookRun, Phase};
use crate::object::target;
use crate::status::report;

impl Agent {
    /// Cancels the delete hooks of a bundle that is orphaned, transfers objects or never deployed any: its workload is not being
    /// uninstalled.
    pub(super) fn cancel_delete_hooks_if_kept(&mut self, name: &str, permit: &Permit) {
        let Some(bundle) = self.bundles.get(name).filter(|bundle| !bundle.hooks.on_delete.is_empty()) else { return };
        let is_replaced =
            self.contents.values().any(|one| one.variant().settings.replaces.iter().any(|old| old == name));
        let transfers = bundle.slots.keys().any(|identity| self.heir(name, identity).is_some());
        let is_ours = |slot: &Slot| slot.tracked.uid.is_some() && slot.tracked.former.is_none();
        let is_undeployed = bundle.delete_phase().is_none() && !bundle.slots.values().any(is_ours);
        if (permit.orphan || is_replaced || transfers || is_undeployed)
            && let Some(bundle) = self.bundles.get_mut(name)
        {
            bundle.hooks.on_delete.clear();
            bundle.unsaved(self.now.mono_millis);
        }
    }

    /// Advances the delete hooks. Returns whether the bundle's other objects may be deleted now.
    pub(super) fn run_delete_hooks(&mut self, name: &str, permit: &Permit) -> bool {
        if self.bundles.get(name).is_none_or(|bundle| bundle.hooks.on_delete.is_empty()) {
            return true;
        }
        // A pending change may bring the bundle back, or bring a new owner for its objects.
        if self.removals_wait(name) || !self.start_delete_run(name, permit) {
            return false;
        }
        let (now, steps_max) = (self.now.mono_millis, self.steps_max());
        loop {
            self.plan_delete_hooks(name);
            let Some(bundle) = self.bundles.get_mut(name) else { return false };
            let Some(run) = bundle.hooks.run.clone() else { return false };
            let is_pruned = |(identity, slot): (&Identity, &Slot)| slot.target.is_some() || identity.kind.is_shared();
            let phase = match run.phase {
                Phase::Deleting if bundle.slots.iter().all(is_pruned) => Phase::Post,
                Phase::Deleting => return true,
                _ if bundle.pending_delete_hooks().next().is_some() => {
                    bundle.forget_mended();
                    bundle.mind_statuses(now);
                    bundle.problems = bundle.pending_delete_hooks().filter_map(hook_problem).collect();
                    let steps = act::decide_hooks(bundle, now, steps_max);
                    self.perform(name, steps);
                    return false;
                }
                Phase::Pre => Phase::Deleting,
                Phase::Post => {
                    bundle.hooks.on_delete.clear();
                    bundle.set_hook_run(run, now);
                    self.dirty.insert(name.to_owned());
                    return false;
                }
            };
            bundle.set_hook_run(HookRun { phase, ..run }, now);
        }
    }

    /// Starts the run, unless the permit would stop the deletion that follows it.
    fn start_delete_run(&mut self, name: &str, permit: &Permit) -> bool {
        let spent = self.spent(name);
        let Some(bundle) = self.bundles.get_mut(name) else { return false };
        if bundle.delete_phase().is_some() {
            return true;
        }
        if let Err(message) = permit::allowed(bundle, (permit, spent), Slot::exists, &Default::default(), false) {
            bundle.problems.push(ObjectProblem { object: None, is_final: true, message });
            return false;
        }
        // The generation tells this removal from an earlier one that was reverted.
        let run = HookRun::start(bundle.generation.to_string(), Event::Delete, &[]);
        bundle.set_hook_run(run, self.now.mono_millis);
        true
    }

    fn plan_delete_hooks(&mut self, name: &str) {
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let is_planned = matches!(&bundle.plan, Plan::Ready(ready) if ready.bound.is_some());
        let Some(run) = bundle.hooks.run.as_ref().filter(|_| !is_planned) else { return };
        let mut manifests = bundle.hooks.on_delete.clone();
        run.annotate(&mut manifests);
        // They were valid when the bundle was last planned.
        let mut wanted = target::wanted(&manifests, None, &target::scopes_of(&manifests)).unwrap_or_default();
        run.schedule(&mut wanted, &manifests);
        // A failed hook stays, so that an operator can retry or skip it.
        wanted.targets.values_mut().for_each(|target| target.wishes.delete_failed = false);
        let identities: Vec<Identity> = wanted.targets.keys().cloned().collect();
        plan::want(bundle, wanted, manifests, self.now.mono_millis);
        bundle.is_begun = true;
        self.set_bounds(name, &identities);
    }
}

impl Bundle {
    /// The phase of the delete hooks, while they run.
    pub(super) fn delete_phase(&self) -> Option<Phase> {
        let run = self.hooks.run.as_ref().filter(|run| run.event == Some(Event::Delete));
        run.filter(|_| !self.hooks.on_delete.is_empty()).map(|run| run.phase)
    }

    fn pending_delete_hooks(&self) -> impl Iterator<Item = (&Identity, &Slot)> {
        let is_done = |slot: &Slot| slot.is_applied() && slot.health().0 == Health::Healthy;
        self.targets().filter(move |(_, slot)| !slot.is_idle_hook() && !slot.is_hands_off() && !is_done(slot))
    }
}

fn hook_problem((identity, slot): (&Identity, &Slot)) -> Option<ObjectProblem> {
    let (is_final, message) = match (&slot.trouble, slot.health()) {
        (Some(trouble), _) => (trouble.is_final, format!("delete hook cannot be applied: {}", trouble.message)),
        _ if !slot.is_applied() => return None,
        (None, (Health::Degraded, cause)) => {
            let next_step = "delete it to retry, or annotate it drover.dev/reconcile=disabled to skip it";
            (true, format!("delete hook failed; {next_step}. Cause: {cause}"))
        }
        (None, (_, state)) => (false, format!("delete hook is running: {state}")),
    };
    Some(report::problem(identity, is_final, &message))
}
