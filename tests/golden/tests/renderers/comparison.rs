//! Generates sources, and requires that Drover's objects equal those of `helm dependency build` and `helm template`, or
//! of `kustomize build`, or that both refuse.
//!
//! `DROVER_TEST_HELM` names another Helm, and `DROVER_TEST_CLI` a `drover` to run instead of this code.

mod charts;
mod kustomizations;
mod spellings;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Result, ensure};
use hub_desired::source::yaml;
use hub_render::worktree::{SourceRole, Worktree};
use hub_render::{Options, Programs, Renderer};
use serde_json::{Value as Json, json};
use tests_tools::{Program, tools};

use crate::dice::{Dice, seeds};
use crate::equal::{by_kubectl, normalize};
use crate::repositories::{CLUSTER, write};
pub(crate) use charts::pack;

pub(crate) type Files = BTreeMap<String, Vec<u8>>;

const VARIABLES: [(&str, &str); 3] = [("${word}", "hello"), ("${flag}", "false"), ("${count|int}", "3")];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Chart,
    Kustomization,
    Spellings,
}

struct Source {
    subject: Subject,
    files: Files,
    /// Of the bundle in `app`.
    spec: Json,
    /// The charts that need `helm dependency build`, innermost first.
    builds: Vec<String>,
    chart: String,
    values_files: Vec<String>,
}

impl Source {
    fn new(subject: Subject) -> Self {
        let variables = json!({"word": "hello", "flag": false, "count": 3});
        let spec = json!({"targets": [{"selector": {}}], "variables": variables});
        Self {
            subject,
            spec,
            files: Files::new(),
            builds: Vec::new(),
            chart: "app/chart".into(),
            values_files: Vec::new(),
        }
    }

    fn add(&mut self, path: &str, text: &str) {
        self.files.insert(path.into(), text.into());
    }

    fn write(&self, root: &Path) -> Result<()> {
        for (path, bytes) in &self.files {
            write(root, path, "")?;
            fs::write(root.join(path), bytes)?;
        }
        let bundle = json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Bundle", "metadata": {"name": "app"}, "spec": self.spec});
        write(root, "app/drover.yaml", &bundle.to_string())?;
        write(root, "drover.yaml", CLUSTER)
    }
}

struct Judges {
    helm: PathBuf,
    kustomize: PathBuf,
    renderer: Renderer,
}

impl Judges {
    fn new() -> Result<Self> {
        let helm =
            env::var_os("DROVER_TEST_HELM").map_or_else(|| tools::program(Program::Helm), |path| Ok(path.into()))?;
        let kustomize = tools::program(Program::Kustomize)?;
        let options = Options { helm: Some(helm.clone()), kustomize: Some(kustomize.clone()), ..Options::default() };
        Ok(Self {
            helm,
            kustomize,
            renderer: Renderer { programs: Programs::new(options).into(), ..Renderer::default() },
        })
    }

    fn by_drover(&self, root: &Path) -> Result<Vec<Json>> {
        if let Some(cli) = env::var_os("DROVER_TEST_CLI") {
            let programs = format!("--helm {} --kustomize {}", self.helm.display(), self.kustomize.display());
            let output = run(cli.as_ref(), root, &format!("render app --cluster one -o json {programs}"))?;
            let mut list: Json = serde_json::from_str(&output)?;
            return Ok(serde_json::from_value(list["items"].take())?);
        }
        let tree = Worktree::load_one(root, &SourceRole::default(), "app", &self.renderer)?;
        tree.render("app", "one").map_err(|error| anyhow::anyhow!("{error:?}"))
    }

    /// Changes the files: it fills in the variables as text, and builds the dependencies.
    fn by_tools(&self, source: &Source, root: &Path) -> Result<Vec<Json>> {
        for (path, bytes) in &source.files {
            if let Some(text) = str::from_utf8(bytes).ok().filter(|text| text.contains("${")) {
                write(
                    root,
                    path,
                    &VARIABLES.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value)),
                )?;
            }
        }
        for chart in &source.builds {
            run(&self.helm, root, &format!("dependency build --skip-refresh {chart}"))?;
        }
        let values: String = source.values_files.iter().map(|path| format!(" --values {path}")).collect();
        let template = format!("template app {} --include-crds --kube-version 1.33.0{values}", source.chart);
        let output = match source.subject {
            Subject::Spellings => return by_kubectl(&run(&self.helm, root, &template)?),
            Subject::Chart => run(&self.helm, root, &template)?,
            Subject::Kustomization => run(&self.kustomize, root, "build app")?,
        };
        let objects = yaml::read(output.as_bytes())?.into_iter().map(|document| document.root.to_json());
        Ok(objects.filter(|object| !object.is_null()).collect())
    }
}

fn run(program: &Path, root: &Path, arguments: &str) -> Result<String> {
    let output =
        Command::new(program).current_dir(root).env_clear().env("HOME", root).args(arguments.split(' ')).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).replace('\n', " "));
    Ok(String::from_utf8(output.stdout)?)
}

/// Helm orders subcharts at random.
fn by_name(objects: Vec<Json>) -> Json {
    objects.into_iter().map(|object| (object["metadata"]["name"].to_string(), normalize(object, "default"))).collect()
}

pub(crate) fn generated_sources_equal_the_tools() -> Result<()> {
    let judges = Judges::new()?;
    let mut counts: BTreeMap<(Subject, &str), usize> = BTreeMap::new();
    let mut failures = Vec::new();
    for seed in seeds(6, 60, 2_000)? {
        let generate = match seed % 10 {
            0 | 1 => kustomizations::generate,
            2 | 3 => spellings::generate,
            _ => charts::generate,
        };
        let source = generate(&mut Dice::new(seed));
        let root = tempfile::tempdir()?;
        source.write(root.path())?;
        let ours = judges.by_drover(root.path()).map(by_name);
        let (outcome, failure) = match (ours, judges.by_tools(&source, root.path()).map(by_name)) {
            (Ok(ours), Ok(theirs)) if ours == theirs => ("equal", None),
            (Err(_), Err(_)) => ("both refuse", None),
            (Ok(ours), Ok(theirs)) => ("different", Some(format!("Drover {ours} tools {theirs}"))),
            (Ok(_), Err(error)) => ("only the tools refuse", Some(error.to_string())),
            (Err(error), Ok(_)) => ("only Drover refuses", Some(error.to_string())),
        };
        *counts.entry((source.subject, outcome)).or_default() += 1;
        failures.extend(failure.map(|details| format!("seed {seed}: {outcome}: {details}")));
    }
    eprintln!("{counts:?}");
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    let equal: usize = counts.iter().filter(|((_, outcome), _)| *outcome == "equal").map(|(_, count)| count).sum();
    ensure!(2 * equal >= counts.values().sum::<usize>().saturating_sub(1), "most cases were refused: {counts:?}");
    Ok(())
}
