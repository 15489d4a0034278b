//! Tests invalid and malicious kustomizations.

use std::sync::Arc;

use anyhow::{Result, ensure};
use hub_desired::desired::Patch;
use hub_render::exec::Limits;

use crate::case::{Case, programs, programs_with};

const CONFIG: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {k: v}\n";

/// A base, and an overlay beside it.
fn overlay(text: &str) -> Case {
    Case::of(&[
        ("base/kustomization.yaml", "resources: [cm.yaml]\n"),
        ("base/cm.yaml", CONFIG),
        ("o/kustomization.yaml", text),
    ])
    .kustomize("o")
}

/// The hub normally rejects these earlier. This checks that Kustomize could not fetch them either.
pub(crate) fn rejects_remote_base() -> Result<()> {
    let programs = programs()?;
    for address in [
        "https://github.com/x/y//z?ref=main",
        "git@example.com:x/y.git",
        "github.com/x/y",
        "ssh://git@example.com/x/y.git",
    ] {
        let case = overlay(&format!("resources:\n- ../base\n- {address}\n"));
        case.assert_defect(
            &programs,
            "o/kustomization.yaml",
            3,
            &format!("{address} is remote, and nothing is fetched"),
        )?;
    }
    Ok(())
}

pub(crate) fn rejects_exec_plugin() -> Result<()> {
    let mut case = overlay("resources: [../base]\ntransformers:\n- plugin.yaml\n");
    let plugin = "apiVersion: x/v1\nkind: Foo\nmetadata:\n  name: foo\n  annotations:\n    config.kubernetes.io/function: |\n      \
                  exec: {path: ./x.sh}\n";
    case.files.insert("o/plugin.yaml".into(), plugin.as_bytes().into());
    case.files.insert("o/x.sh".into(), b"#!/bin/sh\ntouch /tmp/drover-was-here\n".as_slice().into());
    case.assert_defect(&programs()?, "o/plugin.yaml", 2, "runs a program, which Drover does not allow")
}

pub(crate) fn reports_cycle() -> Result<()> {
    let mut case = overlay("resources:\n- ../o2\n");
    case.files.insert("o2/kustomization.yaml".into(), b"resources:\n- ../o\n".as_slice().into());
    case.assert_defect(&programs()?, "o2/kustomization.yaml", 2, "kustomization cycle")
}

/// A symbolic link is never written to the work directory, so Kustomize finds no file.
pub(crate) fn does_not_follow_links() -> Result<()> {
    let case = overlay("resources:\n- ../base\n- link.yaml\n");
    case.assert_defect(
        &programs()?,
        "o/kustomization.yaml",
        3,
        "o/link.yaml is not in the source, or is a symbolic link",
    )
}

pub(crate) fn reads_outside_files_only_from_the_source() -> Result<()> {
    let programs = programs()?;
    ensure!(overlay("resources:\n- ../base/cm.yaml\n").render(&programs).is_ok(), "it is in the source");
    let defect = overlay("configMapGenerator:\n- name: a\n  files: [/etc/passwd]\n").defect(&programs)?;
    ensure!(defect.file == "o/kustomization.yaml" && defect.line == 3, "{defect}");
    Ok(())
}

pub(crate) fn reports_unknown_field() -> Result<()> {
    overlay("resources: [../base]\nresourcess: []\n").assert_defect(
        &programs()?,
        "o/kustomization.yaml",
        2,
        "resourcess",
    )
}

/// Nine levels of ten aliases, which expand to a billion strings.
pub(crate) fn bomb() -> String {
    let mut text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\nx0: &x0 lol\n".to_owned();
    for level in 1..10 {
        let aliases = vec![format!("*x{}", level - 1); 10].join(", ");
        text.push_str(&format!("x{level}: &x{level} [{aliases}]\n"));
    }
    text
}

pub(crate) fn rejects_yaml_bomb() -> Result<()> {
    let mut case = overlay("resources:\n- ../base\n- bomb.yaml\n");
    case.files.insert("o/bomb.yaml".into(), bomb().into_bytes().into());
    let defect = case.defect(&programs_with(Limits { secs: 20, memory_bytes: 500_000_000, ..Limits::default() })?)?;
    ensure!(!defect.message.is_empty() && defect.file.starts_with("o/"), "{defect}");
    // The same document as a plain manifest, which Drover parses itself.
    let manifest = Case::of(&[("bomb.yaml", &bomb())]);
    manifest.assert_defect(&programs()?, "bomb.yaml", 11, "nodes")
}

pub(crate) fn reports_failing_patch() -> Result<()> {
    let case = overlay(
        "resources: [../base]\npatches:\n- target: {kind: ConfigMap}\n  patch: '- {op: remove, path: /data/no}'\n",
    );
    let defect = case.defect(&programs()?)?;
    ensure!(defect.file == "o/kustomization.yaml" && defect.message.contains("/data/no"), "{defect}");
    let mut case = overlay("resources: [../base]\n");
    let patch = |index: u32, text: &str| {
        let content = serde_json::json!({"target": {"kind": "ConfigMap"}, "patch": text});
        Arc::new(Patch::new("drover.yaml", 10 + index, &format!("spec.patches.{index}"), content))
    };
    let good = "- {op: add, path: /data/x, value: y}";
    case.input.patches =
        vec![patch(0, good), patch(1, good), patch(2, "- {op: remove, path: /data/no}"), patch(3, good)];
    case.assert_defect(&programs()?, "drover.yaml", 12, "spec.patches.2 cannot be applied: ")
}

/// A patch may be for a Secret, and errors are visible to every user with read access.
pub(crate) fn patches_and_literals_are_not_quoted() -> Result<()> {
    let programs = programs()?;
    let broken = "kind: Secret\nstringData:\n  password: \"hunter2\"]\n x: [";
    let mut own = overlay("resources: [../base]\n");
    let content = serde_json::json!({"target": {"kind": "ConfigMap"}, "patch": broken});
    own.input.patches = vec![Arc::new(Patch::new("drover.yaml", 7, "spec.patches.0 (app/p.yaml)", content))];
    own.assert_defect(&programs, "drover.yaml", 7, "spec.patches.0 (app/p.yaml) cannot be applied: it is neither")?;
    let inline = broken.replace('\n', "\n    ");
    for text in [
        format!("resources: [../base]\npatches:\n- target: {{kind: ConfigMap}}\n  patch: |\n    {inline}\n"),
        format!("resources: [../base]\npatchesStrategicMerge:\n- |\n    {inline}\n"),
        "secretGenerator:\n- name: a\n  literals: [hunter2]\n".to_owned(),
    ] {
        let defect = overlay(&text).defect(&programs)?;
        ensure!(!defect.message.contains("hunter2") && !defect.message.is_empty(), "{defect}");
    }
    ensure!(own.defect(&programs)?.message.len() < 200);
    Ok(())
}

pub(crate) fn kustomize_never_runs_helm() -> Result<()> {
    let case =
        overlay("resources: [../base]\nhelmCharts:\n- {name: x, repo: 'https://charts.example.com', version: 1.0.0}\n");
    case.assert_defect(&programs()?, "o/kustomization.yaml", 2, "fetch a chart and run Helm")
}

pub(crate) fn rejects_lfs_pointer() -> Result<()> {
    let mut case = overlay("configMapGenerator: [{name: a, files: [data.bin]}]\n");
    let pointer = b"version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 1\n".as_slice();
    case.files.insert("o/data.bin".into(), pointer.into());
    case.assert_defect(&programs()?, "o/data.bin", 1, "Git LFS")
}
