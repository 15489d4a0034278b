//! The results of the search box: clusters, bundles, labels, images and commits.

use std::collections::BTreeSet;

use maud::{Markup, html};
use proto_wire::status::{
    EventKind, Filter, GetClusterMapRequest, ListBundlesRequest, ListClustersRequest, ListEventsRequest,
    ListLabelsRequest, ListVersionsRequest,
};
use tonic::Code;

use super::versions;
use crate::client::{ALL, Client, Result};
use crate::limits::CONSOLE_SEARCH_RESULTS_MAX as SHOWN;
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, count, events};

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Search".into();
    // A search can read the whole history, so it is not repeated.
    page.is_static = true;
    let form = view::filters(at, &[], view::text_field(at, "q", "Search for", "name, image, commit"));
    page.add(Slot::Top, "header", view::header("Search", "Clusters, bundles, labels, images and commits", form));
    let (text, regions) = (at.get("q").to_lowercase(), page.regions.len());
    if !text.is_empty() {
        page.add(Slot::Main, "clusters", clusters(client, &text).await?);
        page.add(Slot::Main, "bundles", bundles(client, &text).await?);
        page.add(Slot::Main, "labels", labels(client, &text).await?);
        page.add(Slot::Main, "images", images(client, at.get("q")).await?);
        // Last, so that the other results stay if the history is unavailable.
        page.add(Slot::Main, "commits", commits(client, &text).await?);
    }
    if page.regions.len() == regions {
        let hint =
            "Type part of a name, label or image, the start of a commit id, or words of a commit's subject or author.";
        page.add(Slot::Main, "nothing", view::card("Results", "", view::empty("Nothing found", hint)));
    }
    Ok(())
}

/// Empty if nothing was found.
fn results(title: &str, found: usize, content: Markup) -> Markup {
    let aside = html! { @if found > SHOWN { "The first " (SHOWN) "; type more to narrow them" } };
    html! { @if found > 0 { (view::card(title, aside, content)) } }
}

async fn clusters(client: &Client, text: &str) -> Result<Markup> {
    let groups = client.get_cluster_map(GetClusterMapRequest::default()).await?.groups;
    let mut names: Vec<String> = groups.into_iter().flat_map(|group| group.clusters).collect();
    names.retain(|name| name.contains(text));
    if names.is_empty() {
        return Ok(html! {});
    }
    // An exact match is the shortest.
    names.sort_by_key(String::len);
    let filter = Some(Filter { clusters: names.iter().take(SHOWN).cloned().collect(), ..Filter::default() });
    let found = client.list_clusters(ListClustersRequest { filter, ..<_>::default() }).await?.clusters;
    let rows = html! {
        @for cluster in &found {
            tr {
                th scope="row" { (view::cluster_link(&cluster.name)) }
                td.nowrap data-label="Healthy bundles" {
                    (cluster.deployments.saturating_sub(cluster.unhealthy_deployments)) " / " (cluster.deployments)
                }
                td { (view::labels(&cluster.labels)) }
            }
        }
    };
    let all = html! { a href=(Location::of("clusters", "").with("q", text)) { "List all, with their state" } };
    Ok(view::card(&count(names.len(), "cluster"), all, view::table(&["Cluster", "Healthy bundles", "Labels"], rows)))
}

async fn bundles(client: &Client, text: &str) -> Result<Markup> {
    let (mut names, mut page_token) = (Vec::new(), String::new());
    loop {
        let page = client.list_bundles(ListBundlesRequest { page_size: ALL, page_token, ..<_>::default() }).await?;
        names.extend(page.bundles.into_iter().map(|bundle| bundle.name).filter(|name| name.contains(text)));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    names.sort_by_key(String::len);
    let links =
        html! { p.object.links { @for name in names.iter().take(SHOWN) { (view::bundle_link("bundles", name)) " " } } };
    Ok(results(&count(names.len(), "bundle"), names.len(), links))
}

async fn labels(client: &Client, text: &str) -> Result<Markup> {
    let found = client.list_labels(ListLabelsRequest { search: text.into(), ..<_>::default() }).await?.labels;
    let links = html! {
        p.object.links {
            @for label in found.iter().take(SHOWN) {
                span {
                    (view::labels(&[(label.key.clone(), label.value.clone())].into())) " "
                    span.muted { (count(label.clusters, "cluster")) }
                }
            }
        }
    };
    Ok(results("Labels", found.len(), links))
}

async fn images(client: &Client, text: &str) -> Result<Markup> {
    let pattern = format!("*{text}*");
    let request = ListVersionsRequest { image: pattern.clone(), page_size: ALL, ..<_>::default() };
    let cells = match client.list_versions(request).await {
        // No image can contain the text.
        Err(error) if error.code() == Code::InvalidArgument => Vec::new(),
        found => found?.cells,
    };
    let images: BTreeSet<_> =
        cells.iter().flat_map(|cell| &cell.versions).flat_map(|version| &version.images).collect();
    let links = html! {
        p.object.links { @for image in images.iter().take(SHOWN) { a.name href=(versions::of_image(image)) { (image) } " " } }
    };
    let all = html! { a href=(versions::of_image(&pattern)) { "List all, with their clusters" } };
    Ok(html! { @if !images.is_empty() { (view::card("Images", all, links)) } })
}

async fn commits(client: &Client, text: &str) -> Result<Markup> {
    let (kinds, page_size) = (vec![EventKind::Commit.into()], SHOWN as i32 + 1);
    let request = ListEventsRequest { kinds, commit_search: text.into(), page_size, ..<_>::default() };
    let found = client.list_events(request).await?.events;
    let rows = html! {
        @for event in found.iter().take(SHOWN) {
            tr {
                td.nowrap data-precision="full" { (view::timestamp(event.time.as_ref())) }
                td { (event.source) }
                td.text { @if event.commits.is_empty() { (event.message) } @else { (events::commits(event)) } }
                td { a href=(events::of_commit(&event.commit)) { "Timeline" } }
            }
        }
    };
    Ok(results("Commits", found.len(), view::table(&["Accepted", "Source", "Commits", "Deployment"], rows)))
}
