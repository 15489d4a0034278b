//! Tests the defects of files that nothing reads, and the ways to exclude them. `cases/unread-*` show what they hold.

use anyhow::{Result, ensure};

use crate::repositories::config_map;
use crate::sample::Sample;

fn with_kustomization(spec: &str) -> Result<Sample> {
    let sample = Sample::new(spec)?;
    sample.write("app/kustomization.yaml", "resources: [a.yaml]")?;
    sample.write("app/a.yaml", &config_map("a", "a"))?;
    Ok(sample)
}

pub(crate) fn a_stray_manifest_is_a_defect() -> Result<()> {
    let sample = with_kustomization("exclude: [spare/**]")?;
    for path in ["app/spare/a.yaml", "each/a/a.yaml", "each/off/a.yaml"] {
        sample.write(path, &config_map(&path.replace(['/', '.'], "x"), "a"))?;
    }
    let folders = "folders: {include: [each/*], exclude: [each/off]}, targets: [selector: {}]";
    sample.declare("Bundle", "each", "", folders)?;
    sample.check(&[])?;
    for path in ["new/deep/a.yaml", "new/b.yaml", "app/extra/a.yaml", "stray.yam"] {
        sample.write(path, &config_map("a", "a"))?;
    }
    sample.check(&[
        "defect new: no bundle reads the manifests of folder new, such as new/b.yaml",
        "defect app/extra/a.yaml: looks like a manifest but is not deployed; list it in the kustomization",
        "defect add the line `stray.yam` to drover.unread",
    ])
}

pub(crate) fn ordinary_files_need_no_setting() -> Result<()> {
    let sample = with_kustomization("")?;
    let manifest = config_map("b", "b");
    let freeze = "apiVersion: drover.dev/v1alpha1\nkind: Freeze\nmetadata: {name: a}\nspec: {selector: {}, reason: a}";
    for (path, text) in [
        ("docs/a.yaml", &*manifest),
        (".github/a.yaml", &manifest),
        ("app/tests/a.yaml", &manifest),
        ("app/secret.yaml.example", &manifest),
        ("README.md", freeze),
        ("examples/freeze.yaml", freeze),
        ("values.yaml", "kind: Deployment\nimage: web"),
        ("app/application.yaml", "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: a}"),
        ("flux/sync.yaml", "apiVersion: source.toolkit.fluxcd.io/v1\nkind: GitRepository\nmetadata: {name: a}"),
    ] {
        sample.write(path, text)?;
    }
    sample.check(&[])?;
    sample.write("dev/kustomization.yaml", "resources: [../app, b.yaml]")?;
    sample.write("dev/b.yaml", &manifest)?;
    sample.write("app/size-patch.yaml", &manifest)?;
    sample.write(
        "app/replicas.yaml",
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: a}\nspec: {replicas: 2}",
    )?;
    sample.check(&["note of folder dev", "note app/size-patch.yaml", "note app/replicas.yaml"])
}

pub(crate) fn each_place_has_an_exclusion() -> Result<()> {
    let sample = with_kustomization("")?;
    sample.bundle("plain", "")?;
    sample.write("plain/a.yaml", &config_map("plain", "a"))?;
    sample.bundle("chart", "")?;
    sample.chart("chart", "1.0.0", "", "a")?;
    for path in ["app/b.yaml", "plain/b.yaml.bak", "chart/b.yaml", "chart/crds/b.yam", "old/b.yaml"] {
        sample.write(path, &config_map("b", "b"))?;
    }
    sample.write("old/drover.yaml.off", "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: old}")?;
    let inside = ["defect app/b.yaml", "defect plain/b.yaml.bak", "defect chart/b.yaml", "defect chart/crds/b.yam"];
    let outside = "defect add the line `old/drover.yaml.off` to drover.unread";
    sample.check(&[&inside.join("\n"), outside])?;
    sample
        .write("drover.unread", "\u{feff}# Kept on purpose\r\n/old/\r\n[\r\n**/*.bak\r\napp/b.yaml\r\nchart/**/b.*")?;
    sample.check(&[])?;
    sample.write("drover.unread", "old")?;
    for name in ["app", "plain", "chart"] {
        sample.bundle(name, "exclude: ['**/b.*']")?;
    }
    sample.check(&[])
}

pub(crate) fn holds_only_the_bundles_around_a_file() -> Result<()> {
    let sample = with_kustomization("")?;
    for (name, resources) in [("overlay", "../app"), ("other", "")] {
        sample.bundle(name, "")?;
        sample.write(&format!("{name}/kustomization.yaml"), &format!("resources: [own.yaml, {resources}]"))?;
        sample.write(&format!("{name}/own.yaml"), &config_map(name, "a"))?;
    }
    sample.write("app/b.yaml", &config_map("b", "b"))?;
    let tree = sample.as_on_hub()?;
    ensure!(tree.goals().held.keys().eq(["main/app", "main/overlay"]), "{:?}", tree.goals().held);
    Ok(())
}

pub(crate) fn a_pattern_that_misses_its_folder_is_a_defect() -> Result<()> {
    let sample = Sample::new("exclude: [drafts/]")?;
    sample.write("app/drafts/a.yaml", &config_map("a", "a"))?;
    sample.check(&["defect so app/drafts/a.yaml would be deployed; write \"drafts/**\""])
}
