//! Translates a kustomization's `helmCharts` into Helm runs, so that Kustomize never starts a program.

use serde_json::Value as Json;

use super::{Location, Walk};
use crate::desired::chart::{self, scalar};
use crate::desired::collector::PathKind;
use crate::desired::early_binding;
use crate::desired::input::{Chart, Helm, Inflation, Values};
use crate::desired::lock::Origin;
use crate::desired::paths::join;
use crate::limits;
use crate::source::yaml::{Data, Node, unknown};

const FIELDS: [&str; 15] = [
    "name",
    "version",
    "repo",
    "releaseName",
    "namespace",
    "valuesFile",
    "valuesInline",
    "valuesMerge",
    "additionalValuesFiles",
    "includeCRDs",
    "skipHooks",
    "skipTests",
    "apiVersions",
    "kubeVersion",
    "debug",
];

enum EntryError {
    Invalid(String),
    NotPinned(String),
}

impl From<String> for EntryError {
    fn from(message: String) -> Self {
        Self::Invalid(message)
    }
}

impl Walk<'_> {
    pub(super) fn helm_charts(&mut self, place: Location<'_>, root: &Node) {
        if let Some(node) = root.get("helmChartInflationGenerator") {
            self.reader.defect(place.file, node.line, "helmChartInflationGenerator is not supported; use helmCharts");
        }
        let home = root.at(["helmGlobals", "chartHome"]).and_then(Node::text).unwrap_or("charts");
        for entry in root.list("helmCharts") {
            match self.inflation(place, home, entry) {
                Ok(inflation) => self.reader.additions.inflations.push(inflation),
                Err(EntryError::NotPinned(message)) => {
                    self.reader.unpinned(place.file, entry.line, &format!("helmCharts: {message}"))
                }
                Err(EntryError::Invalid(message)) => {
                    self.reader.defect(place.file, entry.line, &format!("helmCharts: {message}"))
                }
            }
        }
    }

    fn inflation(&mut self, place: Location<'_>, home: &str, entry: &Node) -> Result<Inflation, EntryError> {
        if self.reader.additions.inflations.len() >= limits::KUSTOMIZE_CHARTS_MAX {
            return Err(format!("more than {} charts; split the bundle", limits::KUSTOMIZE_CHARTS_MAX).into());
        }
        if let Data::Map(fields) = &entry.data
            && let Some((key, _)) = fields.iter().find(|(key, _)| !FIELDS.contains(&&*key.text))
        {
            return Err(unknown("field", &key.text, &FIELDS).into());
        }
        let text = |field| Some(scalar(entry, field)).filter(|text| !text.is_empty()).map(str::to_owned);
        let is_set = |field| entry.get(field).is_some_and(|node| matches!(node.data, Data::Bool(true, _)));
        let helm = Helm {
            // First, so that `drover lock` stores the values files of a remote base whose chart is not pinned yet.
            values: self.chart_values(place.folder, entry)?,
            chart: self.chart(place.folder, home, entry)?,
            release: text("releaseName").unwrap_or_else(|| "release-name".into()),
            kube_version: text("kubeVersion").unwrap_or_default(),
            api_versions: entry.list("apiVersions").iter().filter_map(Node::text).map(str::to_owned).collect(),
            skip_crds: !is_set("includeCRDs"),
            skip_hooks: is_set("skipHooks"),
            ..Helm::default()
        };
        for values in helm.values.iter().filter_map(Values::plain) {
            self.needs.extend(early_binding::needs(&values, self.listed)?);
        }
        let namespace = text("namespace").or_else(|| self.inherit_namespace());
        Ok(Inflation { kustomization: place.file.to_owned(), namespace, helm })
    }

    fn chart(&mut self, folder: &str, home: &str, entry: &Node) -> Result<Chart, EntryError> {
        let (name, version, url) = (scalar(entry, "name"), scalar(entry, "version"), scalar(entry, "repo"));
        let is_versioned = !version.is_empty() && !url.is_empty();
        let path = if is_versioned { format!("{home}/{name}-{version}/{name}") } else { format!("{home}/{name}") };
        // A link never replaces a pinned chart, which releases have deployed in its place.
        let is_local = |local: &String| {
            self.reader.is_plain_folder(local) || url.is_empty() && self.reader.kind_at(local) == PathKind::Folder
        };
        if let Some(local) = join(folder, &path).filter(is_local) {
            chart::collect_files(&local, &mut self.reader);
            return Ok(Chart::Folder(local));
        }
        if url.is_empty() {
            let missing = "is not in the source; add the chart there, or set repo and version";
            let problem = self.reader.why_missing(join(folder, &path).as_deref(), missing);
            return Err(format!("{path} {problem}").into());
        }
        let origin = Origin::in_repository(url, name, version).map_err(str::to_owned)?;
        let unpinned =
            || format!("{} is not pinned in drover.lock; run `drover lock` and commit the file", origin.describe());
        self.reader.pinned_chart(&origin).ok_or_else(unpinned).map_err(EntryError::NotPinned)
    }

    /// The layers of values, from lowest to highest precedence.
    fn chart_values(&mut self, folder: &str, entry: &Node) -> Result<Vec<Values>, String> {
        let mut read = |path: &str| {
            let Some(file) = join(folder, path).filter(|file| self.reader.expects_file(file)) else {
                let missing = "is not in the source; commit it, or correct its path";
                return Err(format!(
                    "a values file {}",
                    self.reader.why_missing(join(folder, path).as_deref(), missing)
                ));
            };
            self.needs.extend(self.reader.add_values(&file, self.listed, self.values_only));
            Ok(Values::File(file))
        };
        let file = entry.get("valuesFile").and_then(Node::text);
        let mut layers = Vec::from_iter(file.map(&mut read).transpose()?);
        if let Some(Json::Object(inline)) = entry.get("valuesInline").map(Node::to_json) {
            let inline = Values::Plain(inline);
            match scalar(entry, "valuesMerge") {
                "" | "override" => layers.push(inline),
                "replace" => layers = vec![inline],
                "merge" if file.is_some() => layers.insert(0, inline),
                _ => return Err("set valuesMerge to override, to replace, or to merge with a valuesFile".into()),
            }
        }
        for path in entry.list("additionalValuesFiles").iter().filter_map(Node::text) {
            layers.push(read(path)?);
        }
        Ok(layers)
    }
}
