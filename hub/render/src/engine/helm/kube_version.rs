//! Finds out whether a chart's output can depend on the Kubernetes version.
//!
//! Any file or value can reach `tpl`, so all of them are searched. A false match only costs a rendering for each version.

use hub_desired::desired::{Helm, RenderInput, Values, read_chart_file};

use super::capabilities::literal;
use super::chart::Chart;
use crate::engine::input::Files;
use crate::manifest::builtin_apis::is_builtin;

pub(super) fn is_read(input: &RenderInput, helm: &Helm, chart: &Chart, files: &Files) -> bool {
    let mentions_version = |text: &str| mentions_version(text, !input.providers.is_empty());
    let is_limited = |bytes: &[u8]| read_chart_file(bytes).is_some_and(|root| root.get("kubeVersion").is_some());
    let own = chart.files.iter().filter(|(path, _)| !chart.is_ignored(path) && !path.ends_with(".md"));
    let given = helm.values_files.iter().map(String::as_str).chain(helm.values.iter().filter_map(Values::file));
    let mut contents = own.map(|(_, bytes)| bytes).chain(given.filter_map(|path| files.get(path)));
    let late = input.late.iter().flat_map(|late| late.clusters.values().flatten()).map(String::as_str);
    chart.in_each("Chart.yaml").any(|(_, bytes)| is_limited(bytes))
        || contents.any(|bytes| mentions_version(&String::from_utf8_lossy(bytes)))
        || helm.values.iter().filter_map(Values::plain).any(|values| mentions_version(&values.to_string()))
        || input.early.0.values().map(|value| value.text()).chain(late).any(mentions_version)
}

/// The version also decides which built-in APIs there are, and it can decide which CRDs a provider renders.
fn mentions_version(text: &str, has_providers: bool) -> bool {
    let checks_custom_api =
        |rest: &str| rest.strip_prefix(".APIVersions.Has").and_then(literal).is_some_and(|api| !is_builtin(api));
    text.contains("KubeVersion")
        || text.contains("\"Capabilities\"")
        || text.split(".Capabilities").skip(1).any(|rest| has_providers || !checks_custom_api(rest))
}
