//! Decides whether a chart can be rendered without its broken symbolic links.

use hub_desired::desired::{Helm, RenderInput, Values};
use hub_desired::source::catalog::Defect;

use super::chart::Chart;
use crate::engine::input::{Files, join};
use crate::error::{at_file, ok_if_empty};

/// The entries of a chart that Helm interprets. Templates reach all others only through `.Files`.
const INTERPRETED: [&str; 8] = [
    "Chart.yaml",
    "requirements.yaml",
    "values.yaml",
    "values.schema.json",
    "templates",
    "crds",
    "charts",
    ".helmignore",
];

pub(super) fn reject_used(input: &RenderInput, helm: &Helm, chart: &Chart, files: &Files) -> Result<(), Vec<Defect>> {
    let links = &input.additions.broken_links;
    let reads_files = !links.is_empty() && may_read_files(helm, chart, files);
    let used = links.iter().filter(|link| reads_files || is_interpreted(&link.path));
    let defects = used
        .map(|link| at_file(&join(&link.chart, &link.path), format!("{}, or list it in .helmignore", link.message)));
    ok_if_empty(defects.collect())
}

fn is_interpreted(path: &str) -> bool {
    match path.strip_prefix("charts/").and_then(|rest| rest.split_once('/')) {
        Some((_, in_subchart)) => is_interpreted(in_subchart),
        None => path.split('/').next().is_some_and(|first| INTERPRETED.contains(&first)),
    }
}

/// Values count too, because `tpl` runs them as templates.
fn may_read_files(helm: &Helm, chart: &Chart, files: &Files) -> bool {
    let mentions = |text: &str| text.contains(".Files") || text.contains("\"Files\"");
    let given = helm.values_files.iter().map(String::as_str).chain(helm.values.iter().filter_map(Values::file));
    let own = chart.templates().map(|(_, bytes)| bytes).chain(chart.in_each("values.yaml").map(|(_, bytes)| bytes));
    own.chain(given.filter_map(|path| files.get(path))).any(|bytes| mentions(&String::from_utf8_lossy(bytes)))
        || helm.values.iter().filter_map(Values::plain).any(|values| mentions(&values.to_string()))
}
