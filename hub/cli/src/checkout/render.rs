//! `drover render`: prints the manifests that a bundle produces for one cluster, or the images that clusters need.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::ValueEnum;
use hub_render::worktree::{Worktree, WorktreeError};
use hub_render::{LateScope, Renderer};

use crate::checkout::lint::defect;
use crate::checkout::{RenderOptions, SourceOptions};
use crate::error::Error;
use crate::output::{self, defect_line, yaml};

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle name
    #[arg(required_unless_present = "images")]
    bundle: Option<String>,
    /// Name of a cluster that is declared in Git
    #[arg(long, required_unless_present = "images")]
    cluster: Option<String>,
    /// List the container images instead, one per line; without BUNDLE or --cluster, those of all
    #[arg(long)]
    images: bool,
    /// Directory with the declarations; the one that the hub's source points to
    #[arg(long, value_name = "PATH", default_value = ".")]
    source: PathBuf,
    #[command(flatten)]
    source_options: SourceOptions,
    #[command(flatten)]
    render_options: RenderOptions,
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value = "yaml", value_name = "FORMAT")]
    format: OutputFormat,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    /// Multi-document YAML, as accepted by kubectl
    Yaml,
    /// A Kubernetes List in JSON
    Json,
}

/// Renders the bundle, binds the cluster's variables and prints the objects in apply order.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let role = arguments.source_options.role()?;
    let late_scope = arguments.cluster.clone().map(LateScope::Cluster).unwrap_or_default();
    let renderer = Renderer { late_scope, ..arguments.render_options.renderer() };
    let offline = match &arguments.bundle {
        Some(bundle) => Worktree::load_one(&arguments.source, &role, bundle, &renderer)?,
        None => Worktree::load(&arguments.source, &role, &renderer)?,
    };
    let (Some(bundle), Some(cluster), false) = (&arguments.bundle, &arguments.cluster, arguments.images) else {
        return print_images(arguments, &offline);
    };
    let mut objects = offline.render(bundle, cluster).map_err(|error| add_hint(error, &offline))?;
    offline.assumptions().iter().for_each(|line| output::write_stderr(line));
    proto_model::apply_order::sort(&mut objects);
    let text = match arguments.format {
        OutputFormat::Yaml => {
            let documents: Result<Vec<String>> = objects.iter().map(yaml).collect();
            documents?.join("---\n")
        }
        OutputFormat::Json => output::json(&serde_json::json!({"apiVersion": "v1", "kind": "List", "items": objects}))?,
    };
    output::write_data(&text)?;
    Ok(ExitCode::SUCCESS)
}

fn print_images(arguments: &Arguments, offline: &Worktree) -> Result<ExitCode> {
    anyhow::ensure!(
        offline.is_complete(),
        "declarations have defects, so images could be missing; run `drover lint` to list them"
    );
    anyhow::ensure!(
        !offline.catalog().bundles.is_empty(),
        "{} declares no bundle; check --source",
        arguments.source.display()
    );
    let list = offline.images(arguments.bundle.as_deref(), arguments.cluster.as_deref());
    let list = list.map_err(|error| add_hint(error, offline))?;
    offline.assumptions().iter().chain(&list.warnings).for_each(|line| output::write_stderr(line));
    let text: String = match arguments.format {
        OutputFormat::Yaml => list.images.iter().map(|image| format!("{image}\n")).collect(),
        OutputFormat::Json => output::json(&serde_json::json!({"images": list.images, "warnings": list.warnings}))?,
    };
    output::write_data(&text)?;
    Ok(ExitCode::SUCCESS)
}

fn add_hint(error: WorktreeError, offline: &Worktree) -> anyhow::Error {
    match error {
        WorktreeError::Unknown(message) if !offline.is_complete() => {
            let hint = "it may be in a declaration that has defects; run `drover lint` to list them";
            Error::NotFound(format!("{message}\n{hint}")).into()
        }
        WorktreeError::Unknown(message) => {
            let hint = "check that --source points to the directory that declares it; clusters that only joined with a \
                 token are not in Git and cannot be rendered here";
            Error::NotFound(format!("{message}\n{hint}")).into()
        }
        WorktreeError::Held { ref defects, .. } => {
            let lines: String = defects
                .iter()
                .map(defect)
                .map(|defect| format!("\n{}", defect_line(&defect.file, defect.line, &defect.message)))
                .collect();
            anyhow::anyhow!("{error}{lines}\nrun `drover lint` to list all defects")
        }
        error => error.into(),
    }
}
