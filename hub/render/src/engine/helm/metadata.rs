//! Reads the name, version and dependencies of a chart. Errors in these files are left for Helm to report.

use hub_desired::desired::read_chart_file;
use hub_desired::source::image::chart_satisfies;
use hub_desired::source::yaml::{Data, Node};

use crate::engine::input::{Files, join};

#[derive(Clone, Debug, Default)]
pub(super) struct ChartMetadata {
    pub(super) name: String,
    pub(super) version: String,
    /// The name of the file that declares the dependencies.
    pub(super) file: &'static str,
    pub(super) dependencies: Vec<Dependency>,
    /// The entries of Chart.lock.
    pub(super) locked: Vec<Dependency>,
}

#[derive(Clone, Debug)]
pub(super) struct Dependency {
    pub(super) name: String,
    /// A range; empty if there is none.
    pub(super) version: String,
    pub(super) alias: Option<String>,
    pub(super) repository: String,
    pub(super) line: u32,
}

impl ChartMetadata {
    pub(super) fn read(files: &Files, folder: &str) -> Self {
        let read = |name: &str| read_chart_file(files.get(&join(folder, name))?);
        let Some(root) = read("Chart.yaml") else { return Self::default() };
        // Helm prefers requirements.yaml, also in a chart with `apiVersion: v2`.
        let requirements = read("requirements.yaml").filter(|root| root.get("dependencies").is_some());
        Self {
            name: text(&root, "name"),
            version: text(&root, "version"),
            file: if requirements.is_some() { "requirements.yaml" } else { "Chart.yaml" },
            dependencies: dependencies(requirements.as_ref().unwrap_or(&root)),
            locked: read("requirements.lock").or_else(|| read("Chart.lock")).iter().flat_map(dependencies).collect(),
        }
    }
}

impl Dependency {
    /// Without a version, Helm still renders the chart, but drops the alias.
    pub(super) fn accepts(&self, chart: &ChartMetadata) -> bool {
        let fits =
            if self.version.is_empty() { self.alias.is_none() } else { chart_satisfies(&chart.version, &self.version) };
        self.name == chart.name && fits
    }

    /// The key of its values, and its name in Helm's output.
    pub(super) fn key(&self) -> &str {
        self.alias.as_ref().unwrap_or(&self.name)
    }
}

/// Helm reads an unquoted `1.10` as `1.1`.
fn text(node: &Node, field: &str) -> String {
    match node.get(field).map(|node| &node.data) {
        Some(Data::Text(text)) => text.clone(),
        Some(Data::Number(number, _)) => number.to_string(),
        _ => String::new(),
    }
}

fn dependencies(root: &Node) -> Vec<Dependency> {
    let entry = |node: &Node| Dependency {
        name: text(node, "name"),
        version: text(node, "version"),
        alias: Some(text(node, "alias")).filter(|alias| !alias.is_empty()),
        repository: text(node, "repository"),
        line: node.line,
    };
    root.list("dependencies").iter().map(entry).filter(|dependency| !dependency.name.is_empty()).collect()
}
