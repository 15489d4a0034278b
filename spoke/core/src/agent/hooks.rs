//! Drives install and upgrade hooks, and deletes hooks that ask for it. A result is stored before its hook is deleted, so that the
//! hook does not run again.

use proto_model::annotations::{Prune, Replace};
use proto_model::hook::{Event, Hook};
use serde_json::Value as Json;

use super::Agent;
use super::bundle::{Bundle, Plan};
use super::slot::Slot;
use crate::ledger::inventory::Hooks;
use crate::ledger::pack::Content;
use crate::object::diff::Sight;
use crate::object::hook_run::{self, HookRun, Phase, Role};

impl Agent {
    /// Moves an install or upgrade to the run or phase that is due, and plans the bundle for it.
    pub(super) fn advance_hook_run(&mut self, name: &str) {
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let Some(mut run) = bundle.hooks.run.clone() else { return };
        bundle.is_first_attempt &= !bundle.is_begun;
        if run.event == Some(Event::Install) && bundle.was_deployed_before() {
            (run.event, run.phase) = (Some(Event::Upgrade), Phase::Pre);
        } else if bundle.has_pending_hook_phase() && bundle.are_targets_healthy() {
            run.phase = Phase::Post;
        } else {
            return;
        }
        bundle.set_hook_run(run, self.now.mono_millis);
        self.plan(name);
    }
}

impl Slot {
    pub(super) fn is_idle_hook(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.role == Role::Idle)
    }

    /// Whether the live object is from an earlier run, and must be deleted before this run creates it again.
    pub(super) fn is_stale_hook(&self) -> bool {
        let (Some(target), Sight::Live(seen)) = (&self.target, &self.sight) else { return false };
        let may_recreate = target.wishes.replace == Some(Replace::Recreate) && !seen.is_kept && !self.is_applied();
        may_recreate && matches!(&target.role, Role::Active(run) if seen.hook_run.as_ref() != Some(run))
    }

    /// Whether it came to its end, and asks to be deleted then.
    pub(super) fn is_to_be_cleaned(&self) -> bool {
        let wishes = self.wishes();
        let asks = match self.tracked.finished {
            Some(true) => wishes.delete_succeeded,
            Some(false) => wishes.delete_failed,
            None => false,
        };
        asks && self.target.is_some() && self.is_applied() && matches!(self.sight, Sight::Live(_))
    }
}

impl Bundle {
    /// Continues the stored run, or starts one for new content.
    pub(super) fn choose_hook_run(&mut self, content: &Content, bound: &[Json], now: u64) {
        let stored = self.hooks.run.clone();
        if stored.as_ref().is_some_and(|run| run.event == Some(Event::Delete) && run.phase != Phase::Pre) {
            // The bundle came back after its objects were deleted.
            self.installed = false;
        }
        let stored_event = stored.as_ref().and_then(|run| run.event);
        let run = hook_run::content(bound, &content.variant().objects).map(|id| match stored {
            Some(run) if run.content == id && run.event != Some(Event::Delete) => run,
            None if self.variant == Some(content.digest()) => HookRun { content: id, event: None, phase: Phase::Post },
            _ if self.installed || stored_event == Some(Event::Upgrade) => HookRun::start(id, Event::Upgrade, bound),
            _ => {
                self.is_first_attempt = stored_event != Some(Event::Install);
                HookRun::start(id, Event::Install, bound)
            }
        });
        let on_delete = bound.iter().filter(|one| hook_run::hook_of(one).is_some_and(Hook::runs_on_delete));
        let hooks = Hooks { run, on_delete: on_delete.cloned().collect() };
        if hooks != self.hooks {
            self.hooks = hooks;
            self.unsaved(now);
        }
    }

    /// The change is stored before any hook is created for it, because a restart in the old phase would repeat that phase.
    pub(super) fn set_hook_run(&mut self, run: HookRun, now: u64) {
        self.hooks.run = Some(run);
        self.plan = Plan::None;
        self.slots.values_mut().for_each(|slot| slot.is_durable = false);
        self.unsaved(now);
    }

    pub(super) fn has_pending_hook_phase(&self) -> bool {
        self.hooks.run.as_ref().is_some_and(|run| run.phase != Phase::Post)
    }

    /// Whether ordinary objects existed before the first write: after a takeover, a rename or a lost ledger. Objects that survive an
    /// uninstall do not count.
    fn was_deployed_before(&self) -> bool {
        let existed = |slot: &Slot| slot.tracked.former.is_some() || self.is_first_attempt && slot.exists();
        let counts = |target: &crate::object::target::Target| {
            target.role == Role::Ordinary && target.wishes.prune != Prune::Keep && !target.wishes.create_only
        };
        let mut own = self.targets().filter(|(identity, _)| !proto_model::assign::is_protected(&identity.kind));
        let is_deployed =
            |slot: &Slot| slot.target.as_ref().is_some_and(counts) && (existed(slot) || slot.sight == Sight::Foreign);
        !self.is_begun && !self.installed && own.any(|(_, slot)| is_deployed(slot))
    }

    /// What is no Job has done its part once the bundle is Healthy.
    pub(super) fn mind_hooks(&mut self, now: u64) {
        if !self.slots.values().any(|slot| slot.wishes().delete_succeeded) || !self.is_healthy() {
            return;
        }
        let mut is_changed = false;
        for slot in self.slots.values_mut() {
            if slot.wishes().delete_succeeded && slot.exists() && slot.tracked.finished.is_none() {
                slot.finish(true);
                slot.is_durable = false;
                is_changed = true;
            }
        }
        if is_changed {
            self.unsaved(now);
        }
    }
}
