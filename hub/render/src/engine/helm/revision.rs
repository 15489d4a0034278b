//! Finds objects that are named after `.Release.Revision`. Helm creates another such Job for each upgrade, but `helm
//! template` always says 1.
//!
//! The number often reaches a name through helpers and variables, so a run with another number decides.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::Node;
use proto_model::hook::{ARGO_HOOK, HELM_HOOK, HOOK};
use regex::Regex;

use super::chart::Chart;
use crate::manifest::document::Manifest;

const FIELD: &str = ".Release.Revision";
const HOOK_ANNOTATIONS: [&str; 3] = [HELM_HOOK, ARGO_HOOK, HOOK];

/// `render` runs Helm with some templates replaced. It is called only for a chart that may have such a name.
pub(super) fn notes(
    chart: &Chart,
    objects: &[Manifest],
    render: impl FnOnce(&BTreeMap<String, String>) -> Option<Vec<Manifest>>,
) -> Vec<Defect> {
    let has_one = |object: &&Manifest| name(object).contains('1') && !is_hook(object);
    let candidates = Vec::from_iter(objects.iter().filter(has_one));
    let replaced = if candidates.is_empty() { BTreeMap::new() } else { with_second_revision(chart) };
    let Some(upgraded) = (!replaced.is_empty()).then(|| render(&replaced)).flatten() else { return Vec::new() };
    let names: BTreeSet<String> = upgraded.iter().map(Manifest::display_name).collect();
    let note = |object: &Manifest| {
        let message = format!(
            "{}: its name depends on {FIELD}, which is always 1, so a release does not recreate it; make it a Helm \
             hook to run it for each release",
            object.display_name()
        );
        object.defect([], message).as_note()
    };
    candidates.into_iter().filter(|object| !names.contains(&object.display_name())).map(note).collect()
}

fn with_second_revision(chart: &Chart) -> BTreeMap<String, String> {
    let texts = chart.templates().filter_map(|(path, bytes)| Some((path, str::from_utf8(bytes).ok()?)));
    let users = Vec::from_iter(texts.filter(|(_, text)| text.contains(FIELD)));
    // The pattern includes a prefix such as `$` or `.context`.
    let pattern = (!users.is_empty()).then(|| Regex::new(r"[$.A-Za-z0-9_]*\.Release\.Revision").ok()).flatten();
    let replace =
        |(path, text): (&str, &str)| Some((path.to_owned(), pattern.as_ref()?.replace_all(text, "(2)").into()));
    users.into_iter().filter_map(replace).collect()
}

fn name(object: &Manifest) -> &str {
    object.node.at(["metadata", "name"]).and_then(Node::text).unwrap_or_default()
}

fn is_hook(object: &Manifest) -> bool {
    HOOK_ANNOTATIONS.iter().any(|annotation| object.node.at(["metadata", "annotations", annotation]).is_some())
}
