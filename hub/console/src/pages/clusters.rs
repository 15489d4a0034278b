//! The list of clusters, worst first. It is also the result of the search box.

use maud::{Markup, html};
use proto_model::limits;
use proto_wire::status::{
    Cluster, ClusterState, Filter, GetClusterMapRequest, ListBundlesRequest, ListClustersRequest, ResourceKind,
};

use super::filter;
use crate::client::{ALL, Client, ROWS, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::state::{self, CLUSTER_STATES};
use crate::view::{self, count, map, number};

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Clusters".into();
    page.follow(filter(at), &[ResourceKind::Cluster]);
    page.add(Slot::Top, "header", header(at));
    let search = at.get("q").to_lowercase();
    if !search.is_empty() {
        page.add(Slot::Top, "bundles", matching_bundles(client, &search).await?);
    }
    let all =
        client.get_cluster_map(GetClusterMapRequest { filter: Some(filter(at)), by_label: String::new() }).await?;
    let rank = |state: &ClusterState| CLUSTER_STATES.iter().position(|(known, _)| known == state);
    let wanted = CLUSTER_STATES.iter().find(|(_, value)| *value == at.get("state")).map(|(state, _)| *state);
    let mut found: Vec<_> = all.groups.into_iter().flat_map(map::members).collect();
    found.retain(|(name, state)| name.contains(&search) && wanted.is_none_or(|wanted| wanted == *state));
    found.sort_by_key(|(_, state)| rank(state));

    let start = at.get("page").parse::<usize>().unwrap_or(1).saturating_sub(1).saturating_mul(limits::CONSOLE_ROWS_MAX);
    let shown: Vec<_> = found.iter().skip(start).take(limits::CONSOLE_ROWS_MAX).collect();
    let content = if shown.is_empty() {
        html! { (view::empty("No cluster matches", "Change or clear the filters.")) (view::pager(at, "")) }
    } else {
        let filter = Filter { clusters: shown.iter().map(|(name, _)| name.clone()).collect(), ..Filter::default() };
        let request = ListClustersRequest { filter: Some(filter), page_size: ROWS, ..<_>::default() };
        let details = client.list_clusters(request).await?.clusters;
        let rows =
            shown.iter().filter_map(|(name, state)| Some(row(details.iter().find(|one| one.name == *name)?, *state)));
        let end = start + shown.len();
        let next = if end < found.len() { (end / limits::CONSOLE_ROWS_MAX + 1).to_string() } else { String::new() };
        html! {
            (view::table(&["Cluster", "State", "Healthy bundles", "Details", "Labels"], html! { @for row in rows { (row) } }))
            (view::pager(at, &next))
        }
    };
    let range = html! { @if shown.len() < found.len() && !shown.is_empty() { (number(start + 1)) "–" (number(start + shown.len())) } };
    page.add(Slot::Main, "clusters", view::card(&count(found.len(), "cluster"), range, content));
    Ok(())
}

fn header(at: &Location) -> Markup {
    let states = CLUSTER_STATES.iter().map(|(state, value)| (*value, state::cluster(*state).name));
    let states: Vec<_> = [("", "Any state")].into_iter().chain(states).collect();
    let fields = html! {
        (view::text_field(at, "q", "Name", "part of a name"))
        (view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev"))
        (view::select_field("state", "State", at.get("state"), &states))
    };
    let subtitle = html! {
        @if at.get("bundle").is_empty() { "Worst first" } @else {
            "By the state of " (view::bundle_link("bundles", at.get("bundle"))) ". "
            a href=(at.clone().with("bundle", "").with("page", "")) { "Include all bundles" }
        }
    };
    view::header("Clusters", subtitle, view::filters(at, &["bundle"], fields))
}

async fn matching_bundles(client: &Client, search: &str) -> Result<Markup> {
    let mut bundles = client.list_bundles(ListBundlesRequest { page_size: ALL, ..<_>::default() }).await?.bundles;
    bundles.retain(|bundle| bundle.name.contains(search));
    let links = html! {
        p.object.links {
            @for bundle in bundles.iter().take(limits::CONSOLE_ROWS_MAX) { (view::bundle_link("bundles", &bundle.name)) " " }
        }
    };
    Ok(html! { @if !bundles.is_empty() { (view::card(&count(bundles.len(), "bundle"), "", links)) } })
}

fn row(cluster: &Cluster, state: ClusterState) -> Markup {
    let healthy = cluster.deployments.saturating_sub(cluster.unhealthy_deployments);
    html! {
        tr data-key=(cluster.name) {
            th scope="row" { (view::cluster_link(&cluster.name)) }
            td { (state::cluster(state)) }
            td.nowrap data-label="Healthy bundles" { (healthy) " / " (cluster.deployments) }
            td.text {
                @if let Some(hold) = &cluster.hold { (view::hold(hold)) } @else { (view::message(&cluster.message)) }
                @if let Some(seen) = &cluster.last_seen_time { p.muted { "Last seen " (view::timestamp(Some(seen))) } }
            }
            td { (view::labels(&cluster.labels)) }
        }
    }
}
