//! Remembers which hooks have run, because a rollback restores objects and not the data that a hook has changed.

use proto_model::{Identity, ProblemReason};

use super::bundle_state::Bundle;
use super::object_state::{ObjectState, Standing};
use crate::limits;
use crate::object::health::pods::Cause;
use crate::object::hook_run::HookTask;

/// Returns whether the release's record has changed.
pub(super) fn record(bundle: &mut Bundle) -> bool {
    let release = &mut bundle.release.state;
    if bundle.hooks.run.is_none() || release.rollback.is_some() {
        return false;
    }
    let count = release.hooks_run.len();
    for (identity, _) in bundle.objects.iter().filter(|(_, object)| is_of_release(object) && has_started(object)) {
        if release.hooks_run.len() < limits::UNREVERTED_HOOKS_MAX && !release.hooks_run.contains(identity) {
            release.hooks_run.push(identity.clone());
        }
    }
    release.hooks_run.len() > count
}

pub(super) fn has_failed_hook(bundle: &Bundle) -> bool {
    let mut hooks = bundle.objects.values().filter(|object| is_of_release(object));
    hooks.any(|hook| hook.judged().has_failed_for_good() && hook.judged().standing() == Standing::Fails)
}

/// As in Helm, a rollback runs the hooks of the release that it returns to.
pub(super) fn would_stay_unreverted(bundle: &Bundle) -> bool {
    let release = &bundle.release.state;
    release.rollback.is_none() && !release.hooks_run.is_empty() && !release.can_revert_hooks
}

/// In a rollback, a note for each hook of the undone release.
pub(super) fn notes(bundle: &Bundle) -> impl Iterator<Item = (&Identity, String)> {
    const NOTE: &str = "of the undone release ran, and nothing reverted it; check that the earlier release works with the data that it left";
    let release = &bundle.release.state;
    let is_unreverted =
        release.rollback.is_some_and(|rollback| rollback.runs_upgrade_hooks || !has_rollback_hook(bundle));
    release.hooks_run.iter().filter(move |_| is_unreverted).map(|hook| (hook, NOTE.to_owned()))
}

/// One that has failed does not count.
pub(super) fn has_rollback_hook(bundle: &Bundle) -> bool {
    bundle
        .objects
        .values()
        .any(|object| task(object).is_some_and(|task| task.reverts) && !object.judged().has_failed_for_good())
}

fn task(object: &ObjectState) -> Option<HookTask> {
    object.target.as_ref()?.hook_task
}

fn is_of_release(object: &ObjectState) -> bool {
    task(object).is_some() && object.baseline.is_changed && object.is_applied() && !object.is_idle_hook()
}

/// True if in doubt.
fn has_started(hook: &ObjectState) -> bool {
    use ProblemReason::{ContainerConfig, ImagePull, Unschedulable};
    match hook.judged().pods() {
        _ if hook.is_healthy() => true,
        Some((_, monitor)) => {
            let is_waiting = matches!(
                monitor.cause(),
                Some(Cause::Starting | Cause::Unschedulable | Cause::Config | Cause::ImagePull)
            );
            (monitor.has_read() || hook.judged().has_failed_for_good()) && !is_waiting
        }
        None if hook.live().is_none() => hook.tracked.finished.is_some(),
        None => !matches!(hook.judged().reason(), Some(Unschedulable | ContainerConfig | ImagePull)),
    }
}
