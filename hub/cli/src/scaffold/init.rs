//! `drover init`: writes the files of a new repository.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use hub_desired::source::catalog;
use hub_desired::source::tree::is_declaration;
use hub_render::worktree::tree;
use serde_json::json;

use super::new_files;
use crate::output::scaffold::{FileState, Initialized, NewFile};
use crate::output::{self, Output, shell_quote};

/// Each file's path, kind and text.
const STARTER: [(&str, &str, &str); 4] = [
    ("fleet/clusters.drover.yaml", "Cluster", include_str!("starter/clusters.yaml")),
    ("fleet/rollout.drover.yaml", "RolloutPolicy", include_str!("starter/rollout.yaml")),
    ("hello/drover.yaml", "Bundle", include_str!("starter/bundle.yaml")),
    ("hello/deployment.yaml", "Deployment", include_str!("starter/deployment.yaml")),
];
/// The starter's declarations name this file as their schema.
const SCHEMA_FILE: &str = ".drover/schema.json";

#[derive(clap::Args)]
pub struct Arguments {
    /// Directory for the new files; created if it is missing
    #[arg(default_value = ".", value_name = "DIR")]
    path: PathBuf,
    #[command(flatten)]
    output: Output,
}

/// Writes nothing if the directory has other declarations, or a file is in the way.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let root = &arguments.path;
    let schema = schema()?;
    let all: Vec<(&str, &str, &str)> = STARTER.into_iter().chain([(SCHEMA_FILE, "Schema", &*schema)]).collect();
    let existing = if root.exists() { tree::paths(root)?.files } else { Default::default() };
    let is_other = |path: &&String| is_declaration(path) && all.iter().all(|(own, ..)| own != path);
    if let Some(path) = existing.keys().find(is_other) {
        bail!("{} already has declarations, such as {path}; nothing was written. Pass a new directory", root.display());
    }
    let mut files = Vec::new();
    for (path, kind, text) in &all {
        let state = new_files::check(root, path, text)?;
        if state == FileState::Conflict {
            bail!("{} is in the way; nothing was written. Move it, or pass a new directory", root.join(path).display());
        }
        files.push(NewFile { path: (*path).to_owned(), kind: (*kind).to_owned(), disabled: false, state });
    }
    for ((path, _, text), _) in all.iter().zip(&files).filter(|(_, file)| file.state == FileState::New) {
        new_files::create(root, path, text)?;
    }
    let path = shell_quote(root);
    let next_steps = vec![
        format!("Run it on simulated clusters: drover up --source {path}"),
        format!("Replace hello/ with your manifests, list your clusters, and check them: drover lint {path}"),
        "Commit the files, and pass the repository to `drover-hub run --source`".to_owned(),
    ];
    let document = Initialized { files, next_steps };
    arguments.output.show(&document, |_| document.text())?;
    Ok(ExitCode::SUCCESS)
}

/// One schema for every kind, because an editor applies one schema to all documents of a file.
fn schema() -> Result<String> {
    let (mut definitions, mut rules) = (serde_json::Map::new(), Vec::new());
    let schemas = catalog::schemas();
    let kinds: Vec<&str> = schemas.keys().copied().collect();
    for (kind, schema) in &schemas {
        // Two kinds can define the same name differently.
        let text = schema.to_string().replace("\"#/$defs/", &format!("\"#/$defs/{kind}."));
        let mut schema: serde_json::Map<String, serde_json::Value> = serde_json::from_str(&text)?;
        schema.remove("$schema");
        if let Some(serde_json::Value::Object(own)) = schema.remove("$defs") {
            definitions.extend(own.into_iter().map(|(name, value)| (format!("{kind}.{name}"), value)));
        }
        rules.push(json!({"if": {"properties": {"kind": {"const": kind}}, "required": ["kind"]}, "then": schema}));
    }
    output::json(&json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "title": "Drover declaration",
        "properties": {"kind": {"enum": kinds}}, "allOf": rules, "$defs": definitions}))
}
