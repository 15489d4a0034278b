//! Recognises the generator plugins that Drover replaces instead of running them: KSOPS and the one for Helm charts.

use super::{Location, Walk};
use crate::desired::collector::PathKind;
use crate::desired::paths::join;
use crate::source::yaml::{self, Data, Key, Node};

#[must_use]
pub fn is_ksops(document: &Node) -> bool {
    let text = |field| document.get(field).and_then(Node::text);
    text("apiVersion") == Some("viaduct.ai/v1") && matches!(text("kind"), Some("ksops" | "ksops-exec"))
}

#[must_use]
pub fn is_chart_generator(document: &Node) -> bool {
    let text = |field| document.get(field).and_then(Node::text);
    text("apiVersion") == Some("builtin") && text("kind") == Some("HelmChartInflationGenerator")
}

impl Walk<'_> {
    pub(super) fn chart_generators(&mut self, place: Location<'_>, root: &Node) {
        for entry in root.list("generators") {
            let text = entry.text().unwrap_or_default();
            let file = join(place.folder, text).filter(|path| self.reader.kind_at(path) == PathKind::File);
            let content = file.and_then(|path| self.reader.content(&path));
            for document in yaml::read(content.as_deref().unwrap_or(text.as_bytes())).unwrap_or_default() {
                if is_chart_generator(&document.root)
                    && let Data::Map(fields) = document.root.data
                {
                    self.helm_charts(place, &as_helm_charts(fields, entry.line));
                }
            }
        }
    }
}

/// A kustomization with the generator's fields in `helmCharts` and `helmGlobals`.
fn as_helm_charts(mut fields: Vec<(Key, Node)>, line: u32) -> Node {
    let node = |data| Node { line, data };
    let field = |name: &str, data| (Key { line, text: name.into(), written: name.into() }, node(data));
    fields.retain(|(key, _)| !matches!(&*key.text, "apiVersion" | "kind" | "metadata"));
    // Unlike an entry of `helmCharts`, a generator does not inherit the kustomization's namespace.
    if fields.iter().all(|(key, _)| key.text != "namespace") {
        fields.push(field("namespace", Data::Text("default".into())));
    }
    let (globals, chart) = fields.into_iter().partition(|(key, _)| key.text == "chartHome");
    let charts = Data::List(vec![node(Data::Map(chart))]);
    node(Data::Map(vec![field("helmGlobals", Data::Map(globals)), field("helmCharts", charts)]))
}
