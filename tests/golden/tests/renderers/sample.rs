//! A source in a temporary folder that a test edits step by step. It has the cluster `one` and the bundle `app`.

use std::fs;
use std::path::Path;

use anyhow::Result;
use hub_render::worktree::{SourceRole, Worktree};
use tempfile::TempDir;

use crate::comparison::pack;
use crate::repositories::{CLUSTER, check, config_map, renderer, write};

pub(crate) struct Sample(TempDir);

impl Sample {
    /// `spec` has further fields of the bundle.
    pub(crate) fn new(spec: &str) -> Result<Self> {
        let sample = Self(tempfile::tempdir()?);
        sample.write("one.drover.yaml", CLUSTER)?;
        sample.bundle("app", spec)?;
        Ok(sample)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn write(&self, path: &str, text: &str) -> Result<()> {
        write(self.0.path(), path, text)
    }

    pub(crate) fn declare(&self, kind: &str, name: &str, labels: &str, spec: &str) -> Result<()> {
        let text = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}, labels: {{{labels}}}}}\nspec: {{{spec}}}\n"
        );
        self.write(&format!("{name}.drover.yaml"), &text)
    }

    pub(crate) fn bundle(&self, name: &str, spec: &str) -> Result<()> {
        self.declare("Bundle", name, "", &format!("path: {name}, targets: [selector: {{}}], {spec}"))
    }

    /// A chart that is named after its folder, with a ConfigMap of that name which holds `value`.
    pub(crate) fn chart(&self, folder: &str, version: &str, dependencies: &str, value: &str) -> Result<()> {
        let files = chart_files(folder.rsplit('/').next().unwrap_or(folder), version, dependencies, value);
        files.iter().try_for_each(|(path, text)| self.write(&format!("{folder}/{path}"), text))
    }

    /// Such a chart as an archive in `app/charts`.
    pub(crate) fn archive(&self, name: &str, version: &str, value: &str) -> Result<()> {
        let files = chart_files(name, version, "", value).map(|(path, text)| (path.to_owned(), text.into_bytes()));
        let folder = self.0.path().join("app/charts");
        fs::create_dir_all(&folder)?;
        Ok(fs::write(folder.join(format!("{name}-{version}.tgz")), pack(&files.into()))?)
    }

    /// See [`check`].
    pub(crate) fn check(&self, lines: &[&str]) -> Result<()> {
        check(self.0.path(), &lines.join("\n"))
    }

    /// With failures that hold only their own clusters.
    pub(crate) fn as_on_hub(&self) -> Result<Worktree> {
        Ok(Worktree::load(self.0.path(), &SourceRole::default().isolating_failures(), &renderer()?)?)
    }
}

fn chart_files(name: &str, version: &str, dependencies: &str, value: &str) -> [(&'static str, String); 2] {
    [
        ("Chart.yaml", format!("apiVersion: v2\nname: {name}\nversion: {version}\ndependencies: [{dependencies}]\n")),
        ("templates/a.yaml", config_map("{{ .Chart.Name }}", value)),
    ]
}

/// The check that a ConfigMap holds a value.
pub(crate) fn has(name: &str, value: &str) -> String {
    format!("object ConfigMap/{name} /data/a {value:?}")
}
