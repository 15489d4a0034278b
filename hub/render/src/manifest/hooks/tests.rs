//! Tests the translation of Helm and Argo CD hooks.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::manifest::document;

fn mapped(text: &str) -> (Vec<Json>, Vec<String>, Vec<String>) {
    let mut defects = Vec::new();
    let Mapped { manifests: placed, notes } = map(document::read("a.yaml", text.as_bytes()).unwrap(), &mut defects);
    let messages = |all: Vec<Defect>| all.into_iter().map(|item| item.message).collect();
    (placed.iter().map(|item| item.node.to_json()).collect(), messages(notes), messages(defects))
}

fn object(kind: &str, annotations: &str) -> String {
    format!("---\napiVersion: batch/v1\nkind: {kind}\nmetadata: {{name: x, annotations: {{{annotations}}}}}\n")
}

fn order_of(annotations: &str) -> Option<String> {
    let (objects, _, defects) = mapped(&object("Job", annotations));
    assert_eq!(defects, [""; 0]);
    Some(objects.first()?["metadata"]["annotations"]["drover.dev/order"].as_str()?.to_owned())
}

#[test]
fn orders_hooks_before_and_after() {
    for (annotations, order) in [
        ("helm.sh/hook: pre-install", "-1000000"),
        ("helm.sh/hook: pre-install, helm.sh/hook-weight: soon", "-1000000"),
        ("helm.sh/hook: 'pre-install,pre-upgrade', helm.sh/hook-weight: '-5'", "-1000005"),
        ("helm.sh/hook: post-install, helm.sh/hook-weight: '3'", "1000003"),
        ("helm.sh/hook: 'post-upgrade, post-install'", "1000000"),
        ("helm.sh/hook: pre-install, helm.sh/hook-weight: '2000000000'", "-1"),
        ("argocd.argoproj.io/hook: PreSync, argocd.argoproj.io/sync-wave: '2'", "-999998"),
        ("argocd.argoproj.io/hook: Sync, argocd.argoproj.io/sync-wave: '2'", "2"),
        ("argocd.argoproj.io/hook: PostSync, helm.sh/hook: pre-install", "1000000"),
        ("drover.dev/hook: post, drover.dev/order: '7'", "1000007"),
    ] {
        assert_eq!(order_of(annotations).as_deref(), Some(order), "{annotations}");
    }
    assert_eq!(order_of("a: b"), None);
}

#[test]
fn keeps_rollback_hooks() {
    let (objects, notes, defects) = mapped(&object("Job", "helm.sh/hook: pre-rollback"));
    assert_eq!((objects.len(), notes.len(), defects.len()), (1, 0, 0));
}

#[test]
fn skips_unsupported_hooks_with_a_note() {
    for (annotations, expected) in [
        ("helm.sh/hook: test", "test of the chart"),
        ("helm.sh/hook: test-success", "test of the chart"),
        ("helm.sh/hook: pre-instal", "unknown value"),
        ("argocd.argoproj.io/hook: Skip", "not supported"),
        ("argocd.argoproj.io/hook: SyncFail", "not supported"),
    ] {
        let (objects, notes, defects) = mapped(&object("Pod", annotations));
        assert!(objects.is_empty() && defects.is_empty(), "{annotations}");
        assert!(
            notes.len() == 1 && notes[0].starts_with("Pod x is left out") && notes[0].contains(expected),
            "{notes:?}"
        );
    }
}

#[test]
fn delete_hook_does_not_rerun_other_hooks() {
    let install = object("Job", "helm.sh/hook: pre-install");
    let (objects, notes, _) = mapped(&(install.clone() + &object("Pod", "helm.sh/hook: 'pre-delete,post-delete'")));
    assert_eq!((objects.len(), notes.len()), (2, 0));
    assert_eq!(objects[0], mapped(&install).0[0]);
}

#[test]
fn unknown_helm_delete_policy_is_a_note() {
    let (objects, notes, defects) =
        mapped(&object("Job", "helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: never"));
    assert!(objects.len() == 1 && defects.is_empty() && notes.len() == 1 && notes[0].contains("ignored"), "{notes:?}");
}

#[test]
fn invalid_hook_annotations_are_defects() {
    for annotations in
        ["argocd.argoproj.io/hook: Before", "drover.dev/hook: before", "drover.dev/hook: pre, drover.dev/order: soon"]
    {
        let (objects, _, defects) = mapped(&object("Job", annotations));
        assert!(objects.is_empty() && defects.len() == 1, "{annotations}");
    }
}

#[test]
fn job_changes_with_bundle_content() {
    let with = |value: &str| {
        let job = object("Job", "helm.sh/hook: pre-install, helm.sh/hook-delete-policy: hook-succeeded")
            + "spec: {ttlSecondsAfterFinished: 5, template: {metadata: {labels: {a: b}}}}\n";
        let config = format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c}}\ndata: {{k: {value:?}}}\n");
        let (objects, _, defects) = mapped(&(job + &config));
        assert_eq!(defects, [""; 0]);
        objects
    };
    let content = |objects: &[Json]| objects[0]["spec"]["template"]["metadata"]["annotations"].clone();
    let (one, same, other) = (with("1"), with("1"), with("2"));
    assert_eq!(one, same);
    assert_ne!(content(&one), content(&other));
    assert_eq!(one[0]["spec"]["template"]["metadata"]["labels"]["a"], "b");
    // The TTL is kept, so a finished Job may be deleted.
    assert_eq!(one[0]["spec"]["ttlSecondsAfterFinished"], 5);
    assert_eq!(one[0]["metadata"]["annotations"]["helm.sh/hook-delete-policy"], "hook-succeeded");
}

#[test]
fn translates_delete_policies() {
    let delete_policy = |annotations: &str| {
        let (objects, _, defects) = mapped(&object("Job", annotations));
        assert_eq!(defects, [""; 0], "{annotations}");
        objects[0]["metadata"]["annotations"]["drover.dev/hook-delete"].as_str().map(str::to_owned)
    };
    let helm = "helm.sh/hook: pre-install, helm.sh/hook-delete-policy: ";
    let argo = "argocd.argoproj.io/hook: PostSync, argocd.argoproj.io/hook-delete-policy: ";
    for (annotations, expected) in [
        (format!("{helm}hook-succeeded"), Some("succeeded")),
        (format!("{helm}hook-failed"), Some("failed")),
        (format!("{helm}before-hook-creation"), None),
        (format!("{helm}''"), None),
        (format!("{helm}'before-hook-creation, hook-failed,hook-succeeded'"), Some("succeeded,failed")),
        (format!("{argo}HookSucceeded"), Some("succeeded")),
        (format!("{argo}'BeforeHookCreation,HookFailed'"), Some("failed")),
        (format!("{argo}HookFailed, helm.sh/hook-delete-policy: hook-succeeded"), Some("succeeded,failed")),
        (format!("{helm}hook-succeeded, drover.dev/hook-delete: failed"), Some("failed")),
        ("drover.dev/hook: post, drover.dev/hook-delete: succeeded".into(), Some("succeeded")),
        ("argocd.argoproj.io/hook: Sync, argocd.argoproj.io/hook-delete-policy: HookFailed".into(), Some("failed")),
        // Helm and Argo CD ignore the policy on an object that is not a hook.
        ("helm.sh/hook-delete-policy: hook-succeeded".into(), None),
    ] {
        assert_eq!(delete_policy(&annotations).as_deref(), expected, "{annotations}");
    }
    for annotations in [format!("{argo}hook-succeeded"), "drover.dev/hook-delete: succeeded".into()] {
        let (_, _, defects) = mapped(&object("Job", &annotations));
        assert!(defects.len() == 1 && defects[0].contains("hook-delete"), "{annotations}: {defects:?}");
    }
}

#[test]
fn create_only_content_does_not_rerun_hooks() {
    let with = |annotation: &str, value: &str| {
        let job = object("Job", "helm.sh/hook: pre-install");
        let secret = format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: s, annotations: {{{annotation}}}}}\ndata: {{k: {value}}}\n"
        );
        mapped(&(job + &secret)).0[0]["spec"]["template"]["metadata"]["annotations"].clone()
    };
    let once = "drover.dev/apply: createOnly";
    assert_eq!(with(once, "x"), with(once, "y"));
    assert_ne!(with("a: b", "x"), with("a: b", "y"));
}

#[test]
fn names_hooks_with_generate_name() {
    let hook = "apiVersion: batch/v1\nkind: Job\nmetadata: {generateName: migrate-, annotations: \
                {argocd.argoproj.io/hook: PreSync}}\n";
    let (objects, _, defects) = mapped(hook);
    assert_eq!(defects, [""; 0]);
    let name = objects[0]["metadata"]["name"].as_str().unwrap();
    assert!(name.starts_with("migrate-") && name.len() == "migrate-".len() + NAME_DIGITS, "{name}");
    assert_eq!(mapped(hook).0, objects);
    // Other objects may not use `generateName`.
    let plain = hook.replace("argocd.argoproj.io/hook", "other");
    assert!(document::read("a.yaml", plain.as_bytes()).is_err());
}
