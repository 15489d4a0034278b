//! Computes the `.Capabilities.APIVersions` list that a chart is rendered with.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::Helm;
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml;
use serde_json::Value as Json;

use super::chart::Chart;
use crate::manifest::builtin_apis::{self, is_builtin};
use crate::manifest::document::Manifest;

const HAS: &str = "APIVersions.Has";

/// The APIs of one rendering, as `group/version` and `group/version/Kind`.
#[derive(Default)]
pub(super) struct Capabilities {
    served: BTreeSet<String>,
    /// From the `crds/` of subcharts, which values can disable.
    of_subcharts: BTreeSet<String>,
    /// The literal arguments of `Has`, each with the templates that use it.
    checked_apis: BTreeMap<String, BTreeSet<String>>,
    /// Whether a template uses the list in another way than `Has` with a literal.
    checks_dynamically: bool,
}

impl Capabilities {
    pub(super) fn of(helm: &Helm, chart: &Chart) -> Self {
        let minor = builtin_apis::minor_of(&helm.kube_version);
        let served = builtin_apis::served(minor).chain(helm.api_versions.iter().cloned()).collect();
        let mut all = Self { served, ..Self::default() };
        for (path, bytes) in chart.templates() {
            for rest in String::from_utf8_lossy(bytes).split(".APIVersions").skip(1) {
                if let Some(api) = rest.strip_prefix(".Has").and_then(literal) {
                    all.checked_apis.entry(api.to_owned()).or_default().insert(path.to_owned());
                } else {
                    all.checks_dynamically = true;
                }
            }
        }
        // `helm install` creates `crds/` before it renders the templates.
        if !helm.skip_crds && all.may_need_crds() {
            let (mut own, mut of_subcharts) = (BTreeSet::new(), BTreeSet::new());
            for (path, bytes) in chart.in_each("crds/") {
                let (documents, _) = yaml::read_lenient(bytes).unwrap_or_default();
                let apis = if path.starts_with("crds/") { &mut own } else { &mut of_subcharts };
                apis.extend(documents.iter().flat_map(|object| defined_by(&object.root.to_json())));
            }
            all.provide(own, chart);
            all.of_subcharts = all.relevant(of_subcharts, chart);
        }
        all
    }

    /// Whether more CRDs could change the output.
    pub(super) fn may_need_crds(&self) -> bool {
        self.checks_dynamically || self.checked_apis.keys().any(|api| !is_builtin(api) && !self.served.contains(api))
    }

    pub(super) fn provide(&mut self, apis: BTreeSet<String>, chart: &Chart) {
        self.served.extend(self.relevant(apis, chart));
    }

    /// Drops the APIs that the chart does not mention: thousands of CRDs would not fit on a command line.
    fn relevant(&self, mut apis: BTreeSet<String>, chart: &Chart) -> BTreeSet<String> {
        let is_mentioned = |group: &String| {
            let mut files = chart.in_each("templates/").chain(chart.in_each("values.yaml"));
            files.any(|(_, bytes)| String::from_utf8_lossy(bytes).contains(group))
        };
        let mut groups = BTreeMap::new();
        apis.retain(|api| {
            let group = api.split('/').next().unwrap_or_default().to_owned();
            self.checked_apis.contains_key(api)
                || self.checks_dynamically && *groups.entry(group).or_insert_with_key(is_mentioned)
        });
        apis
    }

    /// Whether a trial run must show which subcharts are enabled.
    pub(super) fn depends_on_subcharts(&self) -> bool {
        !self.of_subcharts.is_subset(&self.served)
    }

    /// Drops the APIs of subcharts that a trial run left out.
    pub(super) fn keep_rendered(&mut self, objects: &[Manifest]) {
        let rendered: BTreeSet<String> = objects.iter().flat_map(|object| defined_by(&object.node.to_json())).collect();
        self.of_subcharts.retain(|api| rendered.contains(api));
    }

    pub(super) fn list(&self) -> Vec<&str> {
        self.served.union(&self.of_subcharts).map(String::as_str).collect()
    }

    /// Helm always lists the API versions compiled into it, including removed ones, and no flag takes them out. This
    /// changes the argument of `Has` for those, so that it is false.
    pub(super) fn hide_unserved(&self, chart: &mut Chart) {
        let is_hidden = |api: &str| is_builtin(api) && !self.served.contains(api);
        let paths: BTreeSet<&String> =
            self.checked_apis.iter().filter(|(api, _)| is_hidden(api)).flat_map(|(_, paths)| paths).collect();
        for path in paths {
            let Some(bytes) = chart.files.get_mut(path) else { continue };
            let Ok(text) = std::str::from_utf8(bytes) else { continue };
            let hide = |(index, part): (usize, &str)| match literal(part) {
                Some(api) if index > 0 && is_hidden(api) => part.replacen('"', "\"unserved.", 1),
                _ => part.to_owned(),
            };
            *bytes = text.split(HAS).enumerate().map(hide).collect::<Vec<_>>().join(HAS).into_bytes().into();
        }
    }

    /// A note on the custom APIs that the chart does not find.
    pub(super) fn missing_note(&self, chart: &Chart) -> Option<Defect> {
        let is_missing = |api: &str| !is_builtin(api) && !self.served.contains(api) && !self.of_subcharts.contains(api);
        let missing: Vec<&str> = self.checked_apis.keys().map(String::as_str).filter(|api| is_missing(api)).collect();
        let path = self.checked_apis.get(*missing.first()?)?.first()?;
        let message = format!(
            "the chart checks for APIs that it does not find: {}; if the clusters have them, list them in \
             render.apiVersions or in an override, or add the bundle with their CRDs to dependsOn",
            missing.join(", ")
        );
        Some(chart.defect(path, 0, message).as_note())
    }
}

/// The quoted string at the start of a text.
pub(super) fn literal(text: &str) -> Option<&str> {
    Some(text.trim_start().strip_prefix('"')?.split_once('"')?.0)
}

/// The APIs that an object defines, if it is a CRD.
pub(crate) fn defined_by(object: &Json) -> Vec<String> {
    let spec = &object["spec"];
    let (Some("CustomResourceDefinition"), Some(group), Some(kind)) =
        (object["kind"].as_str(), spec["group"].as_str(), spec["names"]["kind"].as_str())
    else {
        return Vec::new();
    };
    let versions = spec["versions"].as_array().into_iter().flatten().filter(|version| version["served"] != false);
    let names = versions.filter_map(|version| version["name"].as_str());
    names.flat_map(|name| [format!("{group}/{name}"), format!("{group}/{name}/{kind}")]).collect()
}
