//! Compares two columns of the versions matrix, which the parameters `from` and `to` name.

use std::collections::BTreeSet;

use maud::{Markup, html};
use proto_wire::status::{CompareVersionsRequest, VersionCell};
use tonic::Code;

use super::{Columns, by_bundle};
use crate::client::{Client, Result};
use crate::location::Location;
use crate::view::{self, changes, count};

/// The parameter's value for a column. `-` is not a valid label value.
fn parameter(value: &str) -> &str {
    if value.is_empty() { "-" } else { value }
}

pub(super) fn fields(at: &Location, columns: Option<&Columns<'_>>) -> Markup {
    let mut options = vec![("", "Nothing".to_owned())];
    if let Some(columns) = columns {
        options.extend(columns.values.iter().map(|value| (parameter(value), columns.title(value))));
    }
    let options: Vec<(&str, &str)> = options.iter().map(|(value, title)| (*value, title.as_str())).collect();
    html! {
        (view::select_field("from", "Compare", at.get("from"), &options))
        (view::select_field("to", "With", at.get("to"), &options))
    }
}

/// Empty unless two columns are chosen. It also compares the objects of the bundle in the parameter `objects`.
pub(super) async fn card(
    client: &Client,
    at: &Location,
    columns: &Columns<'_>,
    cells: &[VersionCell],
) -> Result<Markup> {
    let chosen =
        ["from", "to"].map(|name| columns.values.iter().copied().find(|value| parameter(value) == at.get(name)));
    let [Some(from), Some(to)] = chosen else { return Ok(html! {}) };
    let mut entries = Vec::new();
    for (bundle, row) in by_bundle(cells) {
        let sides = [from, to].map(|value| row.iter().find(|cell| cell.group == value));
        let [before, after] = sides.map(|cell| cell.map(lines));
        let is_cut = |cell: &&VersionCell| cell.versions_omitted > 0 || cell.versions.iter().any(|one| one.incomplete);
        let is_complete = at.get("image").is_empty() && !sides.iter().flatten().any(is_cut);
        let details = match sides.map(|cell| cell.and_then(example)) {
            [Some(from), Some(to)] if at.get("objects") == bundle => objects(client, bundle, from, to).await?,
            [Some(_), Some(_)] => html! {
                p { a href=(at.clone().with("objects", bundle)) { "Compare objects" span.visually-hidden { " of " (bundle) } } }
            },
            _ => html! {},
        };
        let entry = html! {
            div.object data-key=(bundle) {
                @if before == after {
                    p { strong { (bundle) } " has the same images, charts and commits" @if !is_complete { ", as far as they are listed" } }
                } @else { (changes::field(bundle, before.as_deref(), after.as_deref())) }
                (details)
            }
        };
        entries.extend(sides.iter().any(Option::is_some).then_some((before == after, entry)));
    }
    entries.sort_by_key(|(is_same, _)| *is_same);
    let differing = count(entries.iter().filter(|(is_same, _)| !is_same).count(), "bundle");
    let title = format!("From {} to {}", columns.title(from), columns.title(to));
    Ok(view::card(&title, format!("Differences in {differing}"), html! { @for (_, entry) in &entries { (entry) } }))
}

/// Everything that any of the cell's clusters has, one item per line.
fn lines(cell: &VersionCell) -> String {
    let mut lines = BTreeSet::new();
    for version in &cell.versions {
        let note = if version.partial { " (not fully applied)" } else { "" };
        lines.extend(version.images.iter().map(|image| format!("image {image}{note}")));
        lines.extend(version.charts.iter().map(|chart| format!("chart {chart}{note}")));
        lines.extend((!version.commit.is_empty()).then(|| format!("commit {}{note}", view::short(&version.commit))));
        lines.extend(version.incomplete.then(|| "unknown images".to_owned()));
    }
    lines.extend((cell.versions_omitted > 0).then(|| "more versions".to_owned()));
    lines.extend(cell.versions.is_empty().then(|| "nothing applied yet".to_owned()));
    lines.into_iter().collect::<Vec<_>>().join("\n")
}

/// A cluster with the cell's most common version.
fn example(cell: &VersionCell) -> Option<&str> {
    Some(cell.versions.first().filter(|version| !version.partial)?.example_clusters.first()?.as_str())
}

async fn objects(client: &Client, bundle: &str, from: &str, to: &str) -> Result<Markup> {
    let request = CompareVersionsRequest { bundle: bundle.into(), from_cluster: from.into(), to_cluster: to.into() };
    let found = match client.compare_versions(request).await {
        Err(error) if error.code() == Code::FailedPrecondition => {
            return Ok(html! { p { (view::message(error.message())) } });
        }
        other => other?,
    };
    Ok(html! {
        p.muted { "From " (view::cluster_link(from)) " to " (view::cluster_link(to)) ", which have the most common versions" }
        @if let Some(set) = &found.changes { (changes::objects_and_settings(set)) } @else { p { "The objects are equal." } }
        @if !found.variables.is_empty() {
            div.object {
                p { strong { "Variables" } }
                @for change in &found.variables { (changes::field_change(change)) }
                @if found.variables_omitted > 0 { p.muted { (count(found.variables_omitted, "more variable")) } }
            }
        }
    })
}
