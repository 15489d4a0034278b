//! Implements Helm's hook lifecycle: selects the hooks that run for an install, upgrade, rollback or removal, and orders them.
//!
//! The run is stored in the inventory, and each of its hooks is annotated with it. A live object with a different
//! annotation is from an earlier run and is recreated; one with the same annotation is not. A restart of the spoke
//! therefore never repeats a hook.

use proto_model::annotations::{HOOK_ORDER_OFFSET, Prune, Replace};
use proto_model::hook::{CONTENT, Event, HELM_WEIGHT, Hook, RUN, Timing};
use proto_model::{Digest, GroupKind, Identity, ObjectPolicy, assign, object};
use serde_json::Value as Json;

pub use crate::ledger::inventory::{HookRun, Phase};
use crate::object::order::{SYNC_WAVE_ANNOTATION, Stage};
use crate::object::target::{DesiredObjects, Target};

/// An object's role in the current run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// An ordinary object, or a hook that is applied like one.
    #[default]
    Ordinary,
    /// A hook that does not run now. It is neither changed nor pruned, and created only if it is lasting and was deleted.
    Idle,
    /// A hook of the run with this annotation.
    Active(String),
}

/// A hook that runs a program, and so may change data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HookTask {
    /// It is a `pre-rollback` or `post-rollback` hook.
    pub reverts: bool,
}

impl HookTask {
    pub(crate) fn of(kind: &GroupKind, manifest: &Json) -> Option<Self> {
        let hook = runs_to_completion(kind).then(|| Hook::of(manifest))??;
        let timing = hook.timing(Event::Rollback);
        Some(Self { reverts: matches!(hook, Hook::Helm(_)) && (timing.pre || timing.post) })
    }
}

impl HookRun {
    /// The start of a run. Stages order pre and post hooks within one phase, so a separate `Pre` phase is needed only where
    /// one object runs twice.
    pub(crate) fn start(content: String, event: Event, manifests: &[Json]) -> Self {
        let runs_twice = |hook: Hook<'_>| {
            let timing = hook.timing(event);
            matches!(hook, Hook::Helm(_)) && timing.pre && timing.post
        };
        let has_two_phases = event == Event::Delete || manifests.iter().filter_map(hook_of).any(runs_twice);
        Self {
            content,
            attempt: None,
            event: Some(event),
            restores_state: event == Event::Rollback,
            phase: if has_two_phases { Phase::Pre } else { Phase::Post },
        }
    }

    /// Annotates the hooks of this run.
    pub(crate) fn annotate(&self, manifests: &mut [Json]) {
        for manifest in manifests {
            if let (Role::Active(run), _) = self.role(manifest) {
                manifest["metadata"]["annotations"][RUN] = run.into();
            }
        }
    }

    /// Gives each hook its role and stage.
    pub(crate) fn schedule(&self, desired: &mut DesiredObjects, manifests: &[Json]) {
        let mut position = 0;
        // Targets are ordered by kind and name, as Helm runs hooks of equal weight.
        for (identity, target) in &mut desired.targets {
            let Some(manifest) = manifests.get(target.index) else { continue };
            let (role, order) = self.role(manifest);
            if role == Role::Idle && self.restores_state && is_upgraded_state(identity, target, manifest) {
                restore(identity, target, manifest);
                continue;
            }
            target.is_post_hook =
                hook_of(manifest).zip(self.event).is_some_and(|(hook, event)| hook.timing(event).post);
            if let Some(order) = order {
                target.order = order;
                target.stage = Stage::of(&identity.kind, order);
                if runs_to_completion(&identity.kind) {
                    position += 1;
                    target.stage = target.stage.in_sequence(position);
                }
            }
            match role {
                Role::Ordinary => {}
                Role::Idle => {
                    target.policy.create_only = true;
                    target.is_lasting_hook =
                        self.event != Some(Event::Delete) && is_lasting(identity, target, manifest);
                }
                Role::Active(_) if may_recreate(identity, target) => {
                    target.policy.replace.get_or_insert(Replace::Recreate);
                }
                Role::Active(_) => {}
            }
            target.role = role;
        }
    }

    /// The role of an object, and its order where that differs from its annotation.
    fn role(&self, manifest: &Json) -> (Role, Option<i32>) {
        let Some(hook) = hook_of(manifest) else { return (Role::Ordinary, None) };
        let event = match self.event {
            Some(Event::Delete) => Event::Delete,
            Some(Event::Rollback) if matches!(hook, Hook::Helm(_)) => Event::Rollback,
            _ if hook.is_dormant() => return (Role::Idle, None),
            None => return (Role::Ordinary, None),
            Some(event) if matches!(hook, Hook::Helm(_)) => event,
            // Other hooks run for every content change. Those that persist in the cluster, like ConfigMaps, are updated
            // in place.
            Some(_) if manifest["kind"] == "Pod" || ObjectPolicy::read_live(manifest).delete_succeeded => {
                return (Role::Active(self.content.clone()), None);
            }
            Some(_) => return (Role::Ordinary, None),
        };
        let timing = hook.timing(event);
        let (name, offset) = match (self.phase, event) {
            (Phase::Post, Event::Delete) if timing.post => ("post-delete", HOOK_ORDER_OFFSET),
            (Phase::Pre, Event::Delete) if timing.pre => ("pre-delete", -HOOK_ORDER_OFFSET),
            (_, Event::Delete) => return (Role::Idle, None),
            (Phase::Post, _) if timing.post => ("post", HOOK_ORDER_OFFSET),
            _ if timing.pre => ("pre", -HOOK_ORDER_OFFSET),
            _ => return (Role::Idle, None),
        };
        let attempt = self.attempt.map(|attempt| format!("-{attempt}")).unwrap_or_default();
        (Role::Active(format!("{}{attempt}-{name}", self.content)), Some(offset + weight(manifest)))
    }
}

/// For a revert at the site: state goes back, and all other hooks stay as they are.
pub(crate) fn schedule_revert(desired: &mut DesiredObjects, manifests: &[Json]) {
    for (identity, target) in &mut desired.targets {
        let Some(manifest) = manifests.get(target.index).filter(|manifest| hook_of(manifest).is_some()) else {
            continue;
        };
        if is_upgraded_state(identity, target, manifest) {
            restore(identity, target, manifest);
        } else {
            (target.role, target.policy.create_only) = (Role::Idle, true);
        }
    }
}

/// Whether a hook is state that an upgrade changes. An install hook keeps the content of its installation.
fn is_upgraded_state(identity: &Identity, target: &Target, manifest: &Json) -> bool {
    let is_upgraded =
        |hook: Hook<'_>| !matches!(hook, Hook::Helm(_)) || hook.timing(Event::Upgrade) != Timing::default();
    hook_of(manifest).is_some_and(is_upgraded) && is_lasting(identity, target, manifest)
}

/// Applies a hook like an ordinary object. Configuration goes first, because the restored Pods may need it to get Healthy.
fn restore(identity: &Identity, target: &mut Target, manifest: &Json) {
    let timing = hook_of(manifest).map(|hook| hook.timing(Event::Upgrade)).unwrap_or_default();
    let is_configuration = identity.kind.is("", "ConfigMap") || identity.kind.is("", "Secret");
    if timing.pre || is_configuration {
        target.order = weight(manifest) - HOOK_ORDER_OFFSET;
        target.stage = Stage::of(&identity.kind, target.order);
    }
    if may_recreate(identity, target) {
        target.policy.replace.get_or_insert(Replace::Recreate);
    }
}

/// Namespaces and CRDs are ordinary objects even when annotated as hooks: recreating one would delete its contents.
pub(crate) fn hook_of(manifest: &Json) -> Option<Hook<'_>> {
    Hook::of(manifest).filter(|_| object::identity(manifest).is_ok_and(|identity| !identity.kind.is_shared()))
}

/// Identifies the content that hooks run for; `None` if there are no hooks. `digests` are those of the unbound manifests, so
/// neither a setting nor a variable starts a run.
pub(crate) fn content(manifests: &[Json], digests: &[Digest]) -> Option<String> {
    manifests.iter().find_map(hook_of)?;
    let from_hub = manifests.iter().find_map(|item| object::annotation(item.pointer("/spec/template")?, CONTENT));
    Some(from_hub.map_or_else(
        || {
            let counts = |item: &Json| {
                !hook_of(item).is_some_and(Hook::is_dormant) && !ObjectPolicy::read_live(item).create_only
            };
            let counted = manifests.iter().zip(digests).filter(|(manifest, _)| counts(manifest));
            Digest::of_parts(counted.map(|(_, digest)| &digest.0[..])).short()
        },
        str::to_owned,
    ))
}

pub(crate) fn runs_to_completion(kind: &GroupKind) -> bool {
    kind.is("batch", "Job") || kind.is("", "Pod")
}

/// Whether a hook is state that workloads may need, such as a Secret, rather than a task that its creation would run again.
fn is_lasting(identity: &Identity, target: &Target, manifest: &Json) -> bool {
    const TASKS: [&str; 6] = ["Job", "Run", "Workflow", "Backup", "Restore", "Migration"];
    let is_task = runs_to_completion(&identity.kind) || TASKS.iter().any(|task| identity.kind.kind.ends_with(task));
    !is_task && !target.policy.delete_succeeded && !hook_of(manifest).is_some_and(Hook::is_dormant)
}

/// Hooks that hold data are updated in place: volumes, kept objects, and objects with ignored fields such as generated passwords.
fn may_recreate(identity: &Identity, target: &Target) -> bool {
    let keeps_live_fields = !target.ignored.is_empty() && !runs_to_completion(&identity.kind);
    let is_deletable = matches!(target.policy.prune, Prune::Delete | Prune::First);
    is_deletable && !keeps_live_fields && !assign::is_protected(&identity.kind)
}

/// As in Argo CD, a sync wave takes precedence over Helm's weight.
fn weight(manifest: &Json) -> i32 {
    let number = |name| object::annotation(manifest, name)?.trim().parse::<i32>().ok();
    let limit = HOOK_ORDER_OFFSET / 2;
    number(SYNC_WAVE_ANNOTATION).or_else(|| number(HELM_WEIGHT)).unwrap_or(0).clamp(-limit, limit)
}
