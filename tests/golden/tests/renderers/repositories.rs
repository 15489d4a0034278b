//! Runs each folder of `tests/golden/repositories` as a source. The lines of its `expected.txt` are checks:
//!
//! - `defect TEXT`, `note TEXT`: `lint` reports one whose `FILE:LINE: MESSAGE` contains the text. Any other fails the case.
//! - `render BUNDLE CLUSTER`: selects the objects for the following lines. The default is `app one`.
//! - `object KIND/NAME [POINTER JSON]`: the object exists, and has this value.
//! - `absent KIND/NAME`: the object does not exist.
//! - `setting POINTER JSON`: the variant's settings have this value; `null` if it is left out.
//! - `# TEXT`: a comment.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use hub_desired::source::catalog::Defect;
use hub_render::Renderer;
use hub_render::worktree::{SourceRole, Worktree};
use libtest_mimic::Trial;
use proto_model::limits;
use serde_json::Value as Json;
use tests_tools::{Program, tools};

use crate::case::programs;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("repositories")
}

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |entry: fs::DirEntry| {
        Trial::test(format!("repositories::{}", entry.file_name().display()), move || {
            let expected = fs::read_to_string(entry.path().join("expected.txt"))?;
            check(&entry.path(), &expected).map_err(|error| format!("{error:#}").into())
        })
    };
    match fs::read_dir(folder()) {
        Ok(entries) => entries.flatten().map(trial).collect(),
        Err(error) => vec![Trial::test("repositories", move || Err(error.into()))],
    }
}

pub(crate) fn renderer() -> Result<Renderer> {
    Ok(Renderer { programs: programs()?.into(), ..Renderer::default() })
}

/// Checks a source against lines in the format of `expected.txt`.
pub(crate) fn check(source: &Path, expected: &str) -> Result<()> {
    let tree = Worktree::load(source, &SourceRole::default(), &renderer()?)?;
    let (mut unexpected, mut selected) = (tree.lint(), ("app", "one"));
    let lint: String = unexpected.iter().map(|item| item.to_string() + "\n").collect();
    for line in expected.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let context = || format!("`{line}` failed; lint reported:\n{lint}");
        match line.split_once(' ').with_context(context)? {
            (keyword @ ("defect" | "note"), text) => {
                let matches = |item: &Defect| {
                    item.note == (keyword == "note")
                        && item.to_string().replacen(&format!(" {keyword}:"), "", 1).contains(text)
                };
                unexpected.remove(unexpected.iter().position(matches).with_context(context)?);
            }
            ("render", names) => selected = names.split_once(' ').with_context(context)?,
            (keyword, rest) => check_output(&tree, selected, keyword, rest).with_context(context)?,
        }
    }
    ensure!(unexpected.is_empty(), "unexpected: {unexpected:#?}");
    Ok(())
}

fn check_output(tree: &Worktree, (bundle, cluster): (&str, &str), keyword: &str, rest: &str) -> Result<()> {
    let objects = tree.render(bundle, cluster)?;
    let (id, field) = rest.split_once(' ').unwrap_or((rest, ""));
    let (kind, name) = id.split_once('/').unwrap_or_default();
    let object = objects.iter().find(|item| item["kind"] == kind && item["metadata"]["name"] == name);
    match keyword {
        "absent" => ensure!(object.is_none(), "it exists"),
        "object" => check_field(object.context("it does not exist")?, field)?,
        "setting" => {
            let bundle_name = format!("main/{bundle}");
            let variant = tree.goals().bundles[&bundle_name].pairs[0].0.variant;
            let rendered = tree.rendered(&bundle_name, &variant).context("no variant")?;
            check_field(&serde_json::to_value(&rendered.variant.settings)?, rest)?;
        }
        _ => bail!("unknown check"),
    }
    Ok(())
}

fn check_field(value: &Json, field: &str) -> Result<()> {
    if !field.is_empty() {
        let (pointer, expected) = field.split_once(' ').context("expected POINTER JSON")?;
        let found = value.pointer(pointer).unwrap_or(&Json::Null);
        ensure!(*found == serde_json::from_str::<Json>(expected)?, "found {found}");
    }
    Ok(())
}

pub(crate) fn write(root: &Path, path: &str, text: &str) -> Result<()> {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    Ok(fs::write(path, text)?)
}

pub(crate) const CLUSTER: &str = "{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: one}}";

pub(crate) fn bundle(name: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec:\n  targets: [selector: {{}}]\n"
    )
}

pub(crate) fn config_map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\ndata:\n  a: '{value}'\n")
}

pub(crate) fn too_many_bundles_for_a_cluster() -> Result<()> {
    let source = tempfile::tempdir()?;
    write(source.path(), "drover.yaml", CLUSTER)?;
    for name in (0..=limits::BUNDLES_PER_CLUSTER_MAX).map(|number| format!("b{number}")) {
        write(&source.path().join(&name), "drover.yaml", &bundle(&name))?;
        write(&source.path().join(&name), "settings.yaml", &config_map(&name, "b"))?;
    }
    check(source.path(), "defect would run more than 1000 bundles")
}

pub(crate) fn helm_charts_equal_kustomize() -> Result<()> {
    let source = folder().join("kustomize-helm-options");
    let mut kustomize = Command::new(tools::program(Program::Kustomize)?);
    kustomize.args(["build", "--enable-helm", "--helm-command"]).arg(tools::program(Program::Helm)?);
    let output = kustomize.arg(source.join("app")).output()?;
    let expected: Vec<Json> =
        hub_desired::source::yaml::read(&output.stdout)?.iter().map(|item| item.root.to_json()).collect();
    let found = Worktree::load(&source, &SourceRole::default(), &renderer()?)?.render("app", "one")?;
    ensure!(found == expected, "{found:?}\n{output:?}");
    Ok(())
}

pub(crate) fn retail_example_has_no_defects() -> Result<()> {
    tests_golden::example::check_example("retail", 8, &renderer()?)
}
