//! The Versions page: a matrix of bundles by a cluster label, and the clusters that have an image.

mod comparison;

use maud::{Markup, html};
use proto_wire::status::list_versions_request::GroupBy;
use proto_wire::status::{Filter, ListVersionsRequest, ResourceKind, Version, VersionCell};
use proto_wire::version_text::ImageNames;

use super::{Grouping, UNGROUPED, filter};
use crate::client::{ALL, Client, ROWS, Result};
use crate::limits::CONSOLE_VERSION_COLUMNS_MAX as COLUMNS_MAX;
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count};

/// The value of the parameter `tab` that lists each cluster.
const CLUSTERS_TAB: &str = "clusters";

/// The label values that the matrix shows. The empty one stands for clusters without the label.
struct Columns<'a> {
    key: &'a str,
    values: Vec<&'a str>,
    omitted: usize,
}

impl<'a> Columns<'a> {
    fn of(grouping: &'a Grouping) -> Self {
        let mut values: Vec<&str> = grouping.map.groups.iter().map(|group| group.name.as_str()).collect();
        values.sort_by_key(|value| value.is_empty());
        let omitted = values.len().saturating_sub(COLUMNS_MAX);
        values.truncate(COLUMNS_MAX);
        Self { key: &grouping.key, values, omitted }
    }

    fn title(&self, value: &str) -> String {
        match (self.key, value) {
            ("", _) => "All clusters".into(),
            (key, "") => format!("No {key}"),
            _ => value.into(),
        }
    }

    /// Narrows a selector to these columns.
    fn selector(&self, selector: &str, values: &[&str]) -> String {
        let own = match (self.key, values) {
            ("", _) => return selector.into(),
            (key, [""]) => format!("!{key}"),
            (key, _) => format!("{key} in ({})", values.join(",")),
        };
        if selector.is_empty() { own } else { format!("{selector},{own}") }
    }
}

/// The list of the clusters that have an image.
pub(super) fn of_image(pattern: &str) -> Location {
    Location::of("versions", "").with("tab", CLUSTERS_TAB).with("image", pattern)
}

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Versions".into();
    page.follow(filter(at), &[ResourceKind::Cluster, ResourceKind::Rollout]);
    let is_list = at.get("tab") == CLUSTERS_TAB;
    let grouping = Grouping::load(client, at, &filter(at)).await;
    page.add(Slot::Top, "header", header(at, grouping.as_ref().ok(), is_list));
    let grouping = grouping?;
    let tab = |name| at.clone().with("page", "").with("tab", name);
    let tabs = [("Matrix", tab(""), !is_list), ("Each cluster", tab(CLUSTERS_TAB), is_list)];
    page.add(Slot::Top, "tabs", view::tabs("Views", tabs));
    // For the matrix, this selects a page of bundles, so that no row is split between pages.
    let request = ListVersionsRequest {
        filter: Some(filter(at)),
        group_by: is_list.then_some(GroupBy::ByCluster(true)),
        image: at.get("image").into(),
        page_size: ROWS,
        page_token: at.get("page").into(),
    };
    let found = client.list_versions(request).await?;
    if found.incomplete_deployments > 0 && !at.get("image").is_empty() {
        let title =
            format!("The hub does not know every image of {}", count(found.incomplete_deployments, "deployment"));
        page.add(Slot::Top, "incomplete", view::notice(Tone::Wait, &title, html! { "Clear the image to see which." }));
    }
    let content = if found.cells.is_empty() && at.parameters().next().is_none() {
        view::empty("No versions yet", "Commit a Bundle that targets a cluster. Its images and chart appear here.")
    } else if found.cells.is_empty() {
        view::empty("Nothing matches", "An image pattern matches whole names and tags; `*` stands for any text.")
    } else if is_list {
        list(&found.cells)
    } else {
        let columns = Columns::of(&grouping);
        let cells = grouped(client, at, &columns, &found.cells).await?;
        page.add(Slot::Main, "comparison", comparison::card(client, at, &columns, &cells).await?);
        matrix(at, &columns, &cells)
    };
    let content = html! { (content) (view::pager(at, &found.next_page_token)) };
    page.add(Slot::Main, "versions", view::card("Applied versions", "", content));
    Ok(())
}

/// `grouping` is missing while the selector is invalid.
fn header(at: &Location, grouping: Option<&Grouping>, is_list: bool) -> Markup {
    let automatic = || view::select_field("by", "Group by", at.get("by"), &[("", "Automatic"), (UNGROUPED, "Nothing")]);
    let fields = html! {
        (view::text_field(at, "image", "Image", "web:1.*"))
        (view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev"))
        @if !is_list {
            (grouping.map_or_else(automatic, Grouping::field))
            (comparison::fields(at, grouping.map(Columns::of).as_ref()))
        }
    };
    let subtitle = html! {
        @if at.get("bundle").is_empty() { "As each cluster last reported" } @else {
            "Of " (view::bundle_link("bundles", at.get("bundle"))) ". "
            a href=(at.clone().with("bundle", "").with("page", "")) { "Include all bundles" }
        }
    };
    view::header("Versions", subtitle, view::filters(at, &["bundle", "tab"], fields))
}

/// The cells of the bundles in `rows`.
async fn grouped(
    client: &Client,
    at: &Location,
    columns: &Columns<'_>,
    rows: &[VersionCell],
) -> Result<Vec<VersionCell>> {
    let mut filter = Filter { bundles: rows.iter().map(|row| row.bundle.clone()).collect(), ..filter(at) };
    if columns.omitted > 0 {
        filter.selector = columns.selector(&filter.selector, &columns.values);
    }
    let group_by = (!columns.key.is_empty()).then(|| GroupBy::ByLabel(columns.key.into()));
    let (filter, image) = (Some(filter), at.get("image").into());
    let mut request = ListVersionsRequest { filter, group_by, image, page_size: ALL, page_token: String::new() };
    let mut cells = Vec::new();
    loop {
        let found = client.list_versions(request.clone()).await?;
        cells.extend(found.cells);
        if found.next_page_token.is_empty() {
            return Ok(cells);
        }
        request.page_token = found.next_page_token;
    }
}

fn by_bundle(cells: &[VersionCell]) -> impl Iterator<Item = (&str, &[VersionCell])> {
    cells.chunk_by(|one, next| one.bundle == next.bundle).filter_map(|row| Some((row.first()?.bundle.as_str(), row)))
}

fn matrix(at: &Location, columns: &Columns<'_>, cells: &[VersionCell]) -> Markup {
    let titles: Vec<String> = columns.values.iter().map(|value| columns.title(value)).collect();
    let names = ImageNames::of(cells);
    let heading: Vec<&str> = ["Bundle"].into_iter().chain(titles.iter().map(String::as_str)).collect();
    let rows = html! {
        @for (bundle, row) in by_bundle(cells) {
            tr data-key=(bundle) {
                th scope="row" { (view::bundle_link("bundles", bundle)) }
                @for (&value, title) in columns.values.iter().zip(&titles) {
                    td data-label=(title) {
                        @if let Some(found) = row.iter().find(|cell| cell.group == value) {
                            @let selector = columns.selector(at.get("selector"), &[value]);
                            (cell(found, &names, Some(&of_image(at.get("image")).with("bundle", bundle).with("selector", &selector))))
                        } @else { span.muted { "–" } }
                    }
                }
            }
        }
    };
    html! {
        div.matrix role="group" aria-label="Versions by bundle" tabindex="0" { (view::table(&heading, rows)) }
        @if columns.omitted > 0 { p.more { (count(columns.omitted, "more column")) ". Choose them with a label selector." } }
    }
}

fn list(cells: &[VersionCell]) -> Markup {
    let names = ImageNames::of(cells);
    let rows = html! {
        @for found in cells {
            tr data-key={ (found.bundle) " " (found.group) } {
                th scope="row" { (view::cluster_link(&found.group)) }
                td { (view::bundle_link("bundles", &found.bundle)) }
                td { (cell(found, &names, None)) }
            }
        }
    };
    view::table(&["Cluster", "Bundle", "Version"], rows)
}

/// `clusters` is the list of a group's clusters; `None` in that list.
fn cell(cell: &VersionCell, names: &ImageNames<'_>, clusters: Option<&Location>) -> Markup {
    html! {
        @for found in &cell.versions { (version(found, names, clusters)) }
        @if cell.versions_omitted > 0 { p.version.muted { (count(cell.versions_omitted, "more version")) } }
        @if cell.unreported > 0 {
            p.version.muted { "Nothing applied yet" @if clusters.is_some() { " in " (count(cell.unreported, "cluster")) } }
        }
    }
}

fn version(version: &Version, names: &ImageNames<'_>, clusters: Option<&Location>) -> Markup {
    let notes = version.notes(names);
    html! {
        div.version {
            @for image in &version.images {
                p { code.plain title=(image) { @if clusters.is_some() { (names.short(image)) } @else { (image) } } }
            }
            @for chart in &version.charts { p.muted { "Chart " (chart) } }
            p.muted {
                (view::commit_id(&version.commit))
                @if let Some(link) = clusters { " " a href=(link) { (count(version.clusters, "cluster")) } }
            }
            @if !notes.is_empty() { p.muted { strong { (notes) } } }
        }
    }
}
