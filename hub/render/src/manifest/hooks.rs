//! Validates the hooks of Helm, Argo CD and Drover, and annotates them for the spoke.
//!
//! A hook gets the `drover.dev/order` of an install, and a Job's pod template gets a digest of the whole rendering, which starts a
//! new run when it changes. The spoke chooses the phase of each run (`spoke_core::object::hook_run`). Changing these annotations for
//! unchanged input would rerun hooks on an upgrade of Drover.

use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{Data, Key, Node};
use proto_model::annotations::{HOOK_DELETE, HOOK_ORDER_OFFSET};
pub(crate) use proto_model::hook::HOOK;
use proto_model::hook::{ARGO_HOOK, CONTENT, HELM_HOOK, HELM_WEIGHT, Hook};
use proto_model::object::identity;
use proto_model::{Digest, ObjectPolicy};
use serde_json::Value as Json;

use crate::manifest::document::Manifest;

/// Annotation that orders objects inside a bundle.
pub(crate) const ORDER: &str = "drover.dev/order";
/// Argo CD's equivalent of [`ORDER`].
pub(crate) const SYNC_WAVE: &str = "argocd.argoproj.io/sync-wave";

const HELM_DELETE: &str = "helm.sh/hook-delete-policy";
const HELM_POLICIES: [&str; 3] = ["before-hook-creation", "hook-succeeded", "hook-failed"];
const ARGO_DELETE: &str = "argocd.argoproj.io/hook-delete-policy";

/// The number of digest digits in a generated hook name.
const NAME_DIGITS: usize = 8;

/// The objects to apply, and notes on those that were left out.
pub(crate) struct Mapped {
    pub(crate) manifests: Vec<Manifest>,
    pub(crate) notes: Vec<Defect>,
}

/// When a hook runs, relative to the other objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Pre,
    Main,
    Post,
}

/// How an object's hook annotations are translated.
#[derive(Clone, Debug, PartialEq, Eq)]
enum HookMapping {
    /// Not a hook.
    Plain,
    /// The phase, the weight and the [`HOOK_DELETE`] policy, which is empty to keep the hook.
    Hook(Phase, i32, String),
    /// Runs only when the bundle is removed or rolled back.
    Dormant,
    /// Not applied, with the reason.
    LeftOut(String),
    /// The name of an invalid annotation, and the problem.
    Invalid(&'static str, String),
}

/// Translates the hooks of a rendering into Drover's annotations.
pub(crate) fn map(manifests: Vec<Manifest>, defects: &mut Vec<Defect>) -> Mapped {
    let (mut kept, mut dormant, mut notes) = (Vec::new(), Vec::new(), Vec::new());
    for object in manifests {
        let mapping = classify(&object.node);
        match mapping {
            HookMapping::Dormant => dormant.push(object),
            HookMapping::Plain => kept.push((object, None)),
            HookMapping::Hook(phase, order, policy) => {
                note_unknown_policy(&object, &mut notes);
                kept.push((object, Some((phase, order, policy))));
            }
            HookMapping::LeftOut(reason) => {
                let message = format!("{} is left out: {reason}", object.display_name());
                notes.push(object.defect(["metadata", "annotations"], message).as_note());
            }
            HookMapping::Invalid(annotation, reason) => {
                let message = format!("{}: annotation {annotation} {reason}", object.display_name());
                defects.push(object.defect(["metadata", "annotations", annotation], message));
            }
        }
    }
    let has_hooks = kept.iter().any(|(_, hook)| hook.is_some());
    let content = has_hooks.then(|| {
        let all: Json = kept.iter().map(|(object, _)| digest_content(object)).collect();
        Digest::of_json(&all).short()
    });
    let manifests = kept.into_iter().map(|(mut object, hook)| {
        if let (Some((phase, order, policy)), Some(content)) = (hook, &content) {
            annotate(&mut object.node, phase, order, content);
            if !policy.is_empty() {
                set(&mut object.node, &["metadata", "annotations"], HOOK_DELETE, &policy);
            }
        }
        object
    });
    let mut manifests: Vec<Manifest> = manifests.collect();
    for mut hook in dormant {
        let is_for_rollback = Hook::of(&hook.node.to_json()).is_some_and(|hook| !hook.runs_on_delete());
        if let Some(policy) = delete_policy(&hook.node).ok().filter(|policy| is_for_rollback && !policy.is_empty()) {
            set(&mut hook.node, &["metadata", "annotations"], HOOK_DELETE, &policy);
        }
        let is_shared = identity(&hook.node.to_json()).is_ok_and(|identity| identity.kind.is_shared());
        if is_shared || manifests.iter().any(|other| other.display_name() == hook.display_name()) {
            let reason =
                if is_shared { "namespaces and CRDs cannot be hooks" } else { "another object has the same name" };
            let event = if is_for_rollback { "rollback" } else { "delete" };
            let message = format!("{event} hook {} is left out: {reason}", hook.display_name());
            notes.push(hook.defect(["metadata", "name"], message).as_note());
        } else {
            manifests.push(hook);
        }
    }
    Mapped { manifests, notes }
}

/// Whether an object is never applied, like a chart's test.
pub(crate) fn is_left_out(node: &Node) -> bool {
    matches!(classify(node), HookMapping::LeftOut(_))
}

/// An object's contribution to the digest that reruns hooks. A create-only object contributes only its identity.
fn digest_content(item: &Manifest) -> Json {
    let object = item.node.to_json();
    match identity(&object) {
        Ok(identity) if ObjectPolicy::read(&object).is_ok_and(|policy| policy.create_only) => {
            identity.to_string().into()
        }
        _ => object,
    }
}

/// Replaces a hook's `generateName` with a stable name. Argo CD uses `generateName` to create a new object per run; in
/// Drover, the content digest in the Job triggers the new run.
pub(crate) fn assign_name(node: &mut Node) {
    let is_hook = [HOOK, ARGO_HOOK, HELM_HOOK].iter().any(|annotation| annotation_value(node, annotation).is_some());
    let named = |field: &str| node.at(["metadata", field]).and_then(Node::text);
    let Some(prefix) = named("generateName").filter(|_| is_hook && named("name").is_none()) else { return };
    let name = format!("{prefix}{}", &Digest::of_json(&node.to_json()).to_string()[..NAME_DIGITS]);
    set(node, &["metadata"], "name", &name);
    if let Some(metadata) = map_at(node, &["metadata"]) {
        metadata.retain(|(key, _)| key.text != "generateName");
    }
}

/// Helm ignores an unknown policy, and users cannot edit a chart that they take by version.
fn note_unknown_policy(object: &Manifest, notes: &mut Vec<Defect>) {
    let policies = annotation_value(&object.node, HELM_DELETE).unwrap_or_default().split(',').map(str::trim);
    for policy in policies.filter(|policy| !policy.is_empty() && !HELM_POLICIES.contains(policy)) {
        let message = format!("{}: unknown {HELM_DELETE} {policy:?} is ignored, as in Helm", object.display_name());
        notes.push(object.defect(["metadata", "annotations", HELM_DELETE], message).as_note());
    }
}

fn classify(node: &Node) -> HookMapping {
    // As in Argo CD, its own hooks win over Helm's.
    let mapping = if let Some(hook) = annotation_value(node, HOOK) {
        drover_hook(node, hook)
    } else if let Some(hook) = annotation_value(node, ARGO_HOOK) {
        argo_hook(node, hook)
    } else {
        annotation_value(node, HELM_HOOK).map_or(HookMapping::Plain, |hook| helm_hook(node, hook))
    };
    match mapping {
        HookMapping::Hook(phase, number, _) => {
            delete_policy(node).map_or_else(|invalid| invalid, |policy| HookMapping::Hook(phase, number, policy))
        }
        HookMapping::Plain if annotation_value(node, HOOK_DELETE).is_some() => {
            HookMapping::Invalid(HOOK_DELETE, format!("applies only to hooks; add {HOOK}, or remove the annotation"))
        }
        other => other,
    }
}

/// A hook's delete policy as a value of [`HOOK_DELETE`]. As in Argo CD, Helm's annotation also applies to Argo CD
/// hooks. `before-hook-creation` needs no value, because Drover always does that.
fn delete_policy(node: &Node) -> Result<String, HookMapping> {
    if let Some(own) = annotation_value(node, HOOK_DELETE) {
        return Ok(own.to_owned());
    }
    let values = [(HELM_DELETE, HELM_POLICIES), (ARGO_DELETE, ["BeforeHookCreation", "HookSucceeded", "HookFailed"])];
    let mut policy = [false; 3];
    for (annotation, known) in values {
        let value = annotation_value(node, annotation).unwrap_or_default();
        for entry in value.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let Some(index) = known.iter().position(|object| *object == entry) else {
                if annotation == HELM_DELETE {
                    continue;
                }
                return Err(HookMapping::Invalid(
                    annotation,
                    format!("has unknown value {entry:?}; expected one of {}", known.join(", ")),
                ));
            };
            policy[index] = true;
        }
    }
    let [_, succeeded, failed] = policy;
    let values = [(succeeded, "succeeded"), (failed, "failed")].into_iter().filter(|(policy, _)| *policy);
    Ok(values.map(|(_, entry)| entry).collect::<Vec<_>>().join(","))
}

fn drover_hook(node: &Node, hook: &str) -> HookMapping {
    let phase = match hook {
        "pre" => Phase::Pre,
        "post" => Phase::Post,
        _ => return HookMapping::Invalid(HOOK, "must be pre or post".into()),
    };
    with_weight(phase, number(node, ORDER))
}

fn argo_hook(node: &Node, hook: &str) -> HookMapping {
    let values: Vec<&str> = hook.split(',').map(str::trim).collect();
    let known = ["PreSync", "Sync", "PostSync", "Skip", "SyncFail", "PreDelete", "PostDelete"];
    if let Some(entry) = values.iter().find(|entry| !known.contains(entry)) {
        let message = format!("has unknown value {entry:?}; expected one of {}", known.join(", "));
        return HookMapping::Invalid(ARGO_HOOK, message);
    }
    let has = |entry| values.contains(&entry);
    let phase = if has("PreSync") {
        Phase::Pre
    } else if has("Sync") {
        Phase::Main
    } else if has("PostSync") {
        Phase::Post
    } else if Hook::Argo(hook).runs_on_delete() {
        return HookMapping::Dormant;
    } else {
        return HookMapping::LeftOut(format!("{ARGO_HOOK}: {hook} is not supported by Drover"));
    };
    with_weight(phase, number(node, SYNC_WAVE))
}

/// Like Helm, this skips an object with an unknown event and reads an invalid weight as 0.
fn helm_hook(node: &Node, hook: &str) -> HookMapping {
    let lower = hook.to_ascii_lowercase();
    let values: Vec<&str> = lower.split(',').map(str::trim).collect();
    let known = [
        "pre-install",
        "post-install",
        "pre-upgrade",
        "post-upgrade",
        "pre-delete",
        "post-delete",
        "pre-rollback",
        "post-rollback",
        "test",
        "test-success",
        "test-failure",
        "crd-install",
    ];
    if let Some(entry) = values.iter().find(|entry| !known.contains(entry)) {
        return HookMapping::LeftOut(format!(
            "{HELM_HOOK} has unknown value {entry:?}; expected one of {}",
            known.join(", ")
        ));
    }
    let phase = if let Some(phase) = Hook::Helm(hook).derived_phase() {
        if phase == "pre" { Phase::Pre } else { Phase::Post }
    } else if Hook::Helm(hook).is_dormant() {
        return HookMapping::Dormant;
    } else if values.iter().any(|entry| entry.starts_with("test")) {
        return HookMapping::LeftOut(format!("it is a test of the chart ({HELM_HOOK}: {hook})"));
    } else {
        return HookMapping::LeftOut(format!("{HELM_HOOK}: {hook} is not supported by Drover"));
    };
    with_weight(phase, number(node, HELM_WEIGHT).or(Ok(0)))
}

fn with_weight(phase: Phase, number: Result<i32, HookMapping>) -> HookMapping {
    match number {
        Ok(number) => HookMapping::Hook(phase, number, String::new()),
        Err(invalid) => invalid,
    }
}

fn number(node: &Node, annotation: &'static str) -> Result<i32, HookMapping> {
    let Some(text) = annotation_value(node, annotation) else { return Ok(0) };
    text.trim().parse().map_err(|_| HookMapping::Invalid(annotation, "must be a quoted integer".into()))
}

/// A hook's apply order. Pre and post hooks are offset far from all other objects, and the weight orders them among
/// themselves.
fn order(phase: Phase, number: i32) -> i32 {
    match phase {
        Phase::Pre => number.clamp(1 - HOOK_ORDER_OFFSET, HOOK_ORDER_OFFSET - 1) - HOOK_ORDER_OFFSET,
        Phase::Main => number,
        Phase::Post => number.clamp(1 - HOOK_ORDER_OFFSET, HOOK_ORDER_OFFSET - 1) + HOOK_ORDER_OFFSET,
    }
}

fn annotate(node: &mut Node, phase: Phase, number: i32, content: &str) {
    let is_job = node.get("kind").and_then(Node::text) == Some("Job");
    set(node, &["metadata", "annotations"], ORDER, &order(phase, number).to_string());
    match phase {
        Phase::Pre => set(node, &["metadata", "annotations"], HOOK, "pre"),
        Phase::Post => set(node, &["metadata", "annotations"], HOOK, "post"),
        Phase::Main => {}
    }
    if is_job {
        set(node, &["spec", "template", "metadata", "annotations"], CONTENT, content);
    }
}

fn annotation_value<'a>(node: &'a Node, annotation: &str) -> Option<&'a str> {
    node.at(["metadata", "annotations", annotation]).and_then(Node::text)
}

/// Sets a string field in the map at `path`, creating missing maps.
pub(crate) fn set(node: &mut Node, path: &[&str], name: &str, value: &str) {
    let line = node.line;
    if let Some(entries) = map_at(node, path) {
        entries.retain(|(key, _)| key.text != name);
        entries.push((key(name, line), Node { line, data: Data::Text(value.to_owned()) }));
    }
}

/// The map at `path`, created if missing; `None` if another type is in the way.
fn map_at<'a>(mut node: &'a mut Node, path: &[&str]) -> Option<&'a mut Vec<(Key, Node)>> {
    for step in path {
        let line = node.line;
        let entries = entries(node)?;
        if !entries.iter().any(|(key, _)| key.text == *step) {
            entries.push((key(step, line), Node { line, data: Data::Map(Vec::new()) }));
        }
        node = entries.iter_mut().find(|(key, _)| key.text == *step).map(|(_, node)| node)?;
    }
    entries(node)
}

fn entries(node: &mut Node) -> Option<&mut Vec<(Key, Node)>> {
    if node.is_null() {
        node.data = Data::Map(Vec::new());
    }
    match &mut node.data {
        Data::Map(entries) => Some(entries),
        _ => None,
    }
}

fn key(name: &str, line: u32) -> Key {
    Key { line, text: name.to_owned(), written: name.to_owned() }
}

#[cfg(test)]
mod tests;
