//! Symbolic links in a working tree, with each engine.

use std::fs;
use std::path::Path;

use anyhow::Result;
use tempfile::TempDir;

use crate::repositories::{CLUSTER, check, config_map, write};

pub(crate) fn link(root: &Path, path: &str, target: &str) -> Result<()> {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    if path.is_symlink() {
        fs::remove_file(&path)?;
    }
    Ok(std::os::unix::fs::symlink(target, path)?)
}

/// Declares the bundle `app` with more fields.
pub(crate) fn declare(root: &Path, fields: &str) -> Result<()> {
    let header = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: app}";
    write(root, "app/drover.yaml", &format!("{header}\nspec: {{targets: [{{selector: {{}}}}], {fields}}}\n"))
}

fn source() -> Result<TempDir> {
    let source = tempfile::tempdir()?;
    write(source.path(), "drover.yaml", CLUSTER)?;
    write(source.path(), "testdata/file.yaml", &config_map("file", "linked"))?;
    write(source.path(), "testdata/folder/a.yaml", &config_map("folder", "linked"))?;
    declare(source.path(), "")?;
    Ok(source)
}

pub(crate) fn work_in_manifests() -> Result<()> {
    let source = source()?;
    let root = source.path();
    link(root, "app/a.yaml", "../testdata/file.yaml")?;
    link(root, "app/more", "../testdata/folder")?;
    check(root, "defect app/more: the linked folder is not deployed")?;
    write(root, "testdata/patch.yaml", &config_map("folder", "patched"))?;
    link(root, "patch", "testdata/patch.yaml")?;
    declare(root, "path: more, patches: [{path: ../../patch}]")?;
    check(root, "absent ConfigMap/file\nobject ConfigMap/folder /data/a \"patched\"")?;
    declare(root, "include: ['**/*.yaml', '**/more']")?;
    check(root, "object ConfigMap/file\nobject ConfigMap/folder")?;
    for (target, cause) in [
        ("../../..", "leaves the source"),
        ("more", "forms a loop"),
        ("../../app", "forms a loop"),
        ("x", "leads to nothing"),
    ] {
        link(root, "testdata/folder/more", target)?;
        check(root, &format!("defect symbolic link testdata/folder/more {cause}"))?;
    }
    Ok(())
}

pub(crate) fn work_in_kustomizations() -> Result<()> {
    let source = source()?;
    let root = source.path();
    write(root, "testdata/base/kustomization.yaml", "resources: [../folder/a.yaml]")?;
    write(root, "testdata/overlay", "resources: [base, a.yaml]\nnamePrefix: x-")?;
    write(root, "app/folder/a.yaml", &config_map("folder", "beside-the-link"))?;
    link(root, "app/kustomization.yaml", "../testdata/overlay")?;
    link(root, "app/base", "../testdata/base")?;
    link(root, "app/a.yaml", "../testdata/file.yaml")?;
    check(root, "defect app/folder/a.yaml: looks like a manifest but is not deployed; list it in the kustomization")?;
    write(root, "drover.unread", "app/folder")?;
    check(root, "object ConfigMap/x-file\nobject ConfigMap/x-folder /data/a \"linked\"")?;
    link(root, "app/base", "../../base")?;
    check(root, "defect app/kustomization.yaml:1: symbolic link app/base leaves the source")
}

pub(crate) fn work_in_charts() -> Result<()> {
    let source = source()?;
    let root = source.path();
    declare(root, "render: {helm: {valuesFiles: [prod.yaml]}}")?;
    write(root, "app/Chart.yaml", "apiVersion: v2\nname: app\nversion: 1.0.0")?;
    write(root, "app/.helmignore", "ci/")?;
    write(root, "app/templates/own.yaml", &config_map("own", "{{ .Values.size }}"))?;
    write(root, "testdata/prod.yaml", "size: large")?;
    link(root, "app/prod.yaml", "../testdata/prod.yaml")?;
    link(root, "app/templates/more", "../../testdata/folder")?;
    link(root, "app/ci/prod-values.yaml", "../prod.yaml")?;
    link(root, "app/ci/loop", "..")?;
    link(root, "app/README.md", "../../README.md")?;
    check(root, "object ConfigMap/own /data/a \"large\"\nobject ConfigMap/folder")?;
    write(root, "app/templates/own.yaml", &config_map("own", "{{ .Files.Get `README.md` }}"))?;
    check(root, "defect symbolic link app/README.md leaves the source")?;
    link(root, "app/README.md", "prod.yaml")?;
    check(root, "object ConfigMap/own /data/a \"size: large\"")?;
    fs::remove_file(root.join("app/templates/own.yaml"))?;
    link(root, "app/templates/more", "gone")?;
    check(root, "defect symbolic link app/templates/more leads to nothing")
}
