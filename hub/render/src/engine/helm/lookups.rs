//! Checks a chart's calls of `lookup`, which finds nothing because the hub has no cluster.
//!
//! | The chart looks up | Refused | Why |
//! |---|---|---|
//! | a name that its objects have or refer to, or that has the release's name | no | Helm finds none at the first install either, and [generated values](crate::generated) are kept anyway |
//! | any other name, or the list of Nodes | yes | the chart would deploy a fallback in place of the cluster's data |
//! | another list | no | popular charts test in this way whether they have a cluster, or search for optional settings |
//!
//! Most calls are in helpers that are never reached, so a run decides in which each call checks its arguments.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::Helm;
use hub_desired::source::catalog::Defect;
use hub_desired::source::catalog::spec::Lookup;
use serde_json::Value as Json;

use super::calls;
use super::chart::Chart;
use super::guard::tokens::{actions, command_length};
use crate::engine::pipeline::number_after;
use crate::error::ok_if_empty;
use crate::exec::Failure;
use crate::manifest::document::Manifest;

const DEFINITION_FILE: &str = "templates/_drover.lookup.tpl";
/// In Helm's error, followed by the number of the call.
const MARKER: &str = "drover-lookup-";
/// Gets the number of a call, and then its arguments: the API version, the kind, the namespace and the name.
const DEFINITION: &str = r#"{{ define "drover.lookup" }}{{ $name := last . | toString }}
    {{- $isList := and (empty $name) (not (has "Node" .)) }}
    {{- if not (or $isList (contains RELEASE $name) (has $name (list NAMES))) }}
        {{- fail (print "drover-" "lookup-" (first .)) }}
    {{- end }}
{{- end }}"#;

/// Applies the bundle's `lookup` to the calls that the chart contains. Returns whether [`check_reached`] must follow.
pub(super) fn check_setting(helm: &Helm, chart: &Chart, notes: &mut Vec<Defect>) -> Result<bool, Vec<Defect>> {
    let found = |message: &'static str| {
        chart.templates().flat_map(move |(path, bytes)| {
            calls(bytes, &["lookup"]).into_iter().map(move |(line, _)| chart.defect(path, line, message.into()))
        })
    };
    if helm.lookup == Lookup::Refuse {
        let message = "the template calls lookup, but the bundle has `lookup: refuse`; set `lookup: empty` to allow it";
        return ok_if_empty(found(message).collect()).map(|()| false);
    }
    let message = "lookup returns nothing, as with `helm template`; pass existing objects through values if needed";
    let first = if helm.is_lookup_explicit { None } else { found(message).next() };
    notes.extend(first.clone().map(Defect::as_note));
    Ok(first.is_some())
}

/// Refuses a call for an object that `objects` do not name. `render` runs Helm with some templates replaced.
pub(super) fn check_reached(
    helm: &Helm,
    chart: &Chart,
    objects: &[Manifest],
    render: impl FnOnce(&BTreeMap<String, String>) -> Result<Vec<u8>, Failure>,
) -> Result<Option<Defect>, Failure> {
    let mut names = BTreeSet::new();
    objects.iter().for_each(|object| add_names(&object.node.to_json(), &mut names));
    let (mut replaced, mut places) = (BTreeMap::new(), Vec::new());
    for (path, bytes) in chart.templates() {
        let checked = str::from_utf8(bytes).ok().and_then(|text| with_checks(path, text, &mut places));
        replaced.extend(checked.map(|text| (path.to_owned(), text)));
    }
    // The notes of a chart are not deployed.
    let notes = chart.in_each("templates/NOTES.txt").map(|(path, _)| (path.clone(), String::new()));
    replaced.extend(notes);
    let definition = DEFINITION.replace("RELEASE", &Json::from(&*helm.release).to_string());
    replaced.insert(DEFINITION_FILE.into(), definition.replace("NAMES", &Vec::from_iter(names).join(" ")));
    let text = match render(&replaced) {
        Ok(_) => return Ok(None),
        Err(Failure::Stderr(text)) => text,
        Err(failure) => return Err(failure),
    };
    let message = "the chart looks up an object that it neither renders nor refers to, and the hub cannot read clusters; \
                   pass that data through values, or set render.helm.lookup to `empty` if the chart is right without it";
    let place = number_after(&text, MARKER).and_then(|number| places.get(number as usize));
    Ok(place.map(|(path, line)| chart.defect(path, *line, message.into())))
}

/// Adds the quoted text of each field such as `name` or `secretName`.
fn add_names(value: &Json, names: &mut BTreeSet<String>) {
    match value {
        Json::Array(items) => items.iter().for_each(|item| add_names(item, names)),
        Json::Object(fields) => {
            for (key, field) in fields {
                let is_name = key == "name" || key == "namespace" || key.ends_with("Name") || key.ends_with("Secret");
                match field.as_str() {
                    Some(text) if is_name && !text.is_empty() => drop(names.insert(field.to_string())),
                    _ => add_names(field, names),
                }
            }
        }
        _ => {}
    }
}

/// Turns `lookup ARGUMENTS` into `include "drover.lookup" (list NUMBER ARGUMENTS) | fromYaml`, and adds the file and line of
/// each call to `places`. `None` if there is no call.
fn with_checks<'a>(path: &'a str, text: &str, places: &mut Vec<(&'a str, u32)>) -> Option<String> {
    let mut edits = Vec::new();
    for action in actions(text)? {
        for (index, token) in action.iter().enumerate().filter(|(_, token)| token.text == "lookup") {
            let end = action[index + command_length(&action[index + 1..])].end();
            edits.push((token.start..token.end(), format!(r#"include "drover.lookup" (list {}"#, places.len())));
            edits.push((end..end, ") | fromYaml".to_owned()));
            places.push((path, u32::try_from(text[..token.start].matches('\n').count() + 1).ok()?));
        }
    }
    edits.sort_by_key(|(range, _)| range.start);
    let mut checked = text.to_owned();
    edits.iter().rev().for_each(|(range, replacement)| checked.replace_range(range.clone(), replacement));
    (!edits.is_empty()).then_some(checked)
}
