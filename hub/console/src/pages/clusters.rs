//! The list of clusters, worst first. It is also the result of the search box.

use maud::{Markup, html};
use proto_wire::status::{
    Backend, BundleDeployment, Cluster, ClusterState, Filter, GetClusterMapRequest, ListBundleDeploymentsRequest,
    ListBundlesRequest, ListClustersRequest, ResourceKind,
};

use super::{filter, mark_field, no_clusters};
use crate::actions::suspension::{self, Change};
use crate::client::{ALL, Client, ROWS, Result, names};
use crate::limits;
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::map::Member;
use crate::view::state::{self, CLUSTER_STATES};
use crate::view::{self, count, map, number};

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Clusters".into();
    page.follow(filter(at), &[ResourceKind::Cluster]);
    let (done, at) = (suspension::result(at), &at.clone().with("done", ""));
    page.add(Slot::Top, "header", header(at));
    page.add(Slot::Top, "done", done);
    let search = at.get("q").to_lowercase();
    if !search.is_empty() {
        page.add(Slot::Top, "bundles", matching_bundles(client, &search).await?);
    }
    let all =
        client.get_cluster_map(GetClusterMapRequest { filter: Some(filter(at)), by_label: String::new() }).await?;
    let rank = |state: &ClusterState| CLUSTER_STATES.iter().position(|(known, _)| known == state);
    let wanted = CLUSTER_STATES.iter().find(|(_, value)| *value == at.get("state")).map(|(state, _)| *state);
    let mut found: Vec<_> = all.groups.into_iter().flat_map(map::members).collect();
    found.retain(|one| one.name.contains(&search) && one.is_shown(at) && wanted.is_none_or(|state| state == one.state));
    found.sort_by_key(|one| (rank(&one.state), one.marks.is_empty()));

    let start = at.get("page").parse::<usize>().unwrap_or(1).saturating_sub(1).saturating_mul(limits::CONSOLE_ROWS_MAX);
    let shown: Vec<_> = found.iter().skip(start).take(limits::CONSOLE_ROWS_MAX).collect();
    let content = if shown.is_empty() {
        html! { (no_clusters(at.parameters().next().is_some())) (view::pager(at, "")) }
    } else {
        let rows = rows(client, at, &shown).await?;
        let end = start + shown.len();
        let next = if end < found.len() { (end / limits::CONSOLE_ROWS_MAX + 1).to_string() } else { String::new() };
        html! {
            (view::table(&["Cluster", "State", "Healthy bundles", "Details", "Labels"], rows))
            (view::pager(at, &next))
        }
    };
    let range = html! {
        @if shown.len() < found.len() && !shown.is_empty() { (number(start + 1)) "–" (number(start + shown.len())) }
    };
    let is_operator = !client.operator_grants().await?.is_empty();
    let aside = html! {
        div.row {
            (range)
            @for change in [Change::Suspend, Change::Resume].into_iter().filter(|_| is_operator) {
                a.button href=(change.link().keeping(at, &["selector", "bundle"])) { (change.label()) " by label" }
            }
        }
    };
    page.add(Slot::Main, "clusters", view::card(&count(found.len(), "cluster"), aside, content));
    Ok(())
}

fn header(at: &Location) -> Markup {
    let states = CLUSTER_STATES.iter().map(|(state, value)| (*value, state::cluster(*state).name));
    let states: Vec<_> = [("", "Any state")].into_iter().chain(states).collect();
    let fields = html! {
        (view::text_field(at, "q", "Name", "part of a name"))
        (view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev"))
        (view::select_field("state", "State", at.get("state"), &states))
        (mark_field(at))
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
            @for bundle in bundles.iter().take(limits::CONSOLE_ROWS_MAX) {
                (view::bundle_link("bundles", &bundle.name)) " "
            }
        }
    };
    Ok(html! { @if !bundles.is_empty() { (view::card(&count(bundles.len(), "bundle"), "", links)) } })
}

async fn rows(client: &Client, at: &Location, shown: &[&Member]) -> Result<Markup> {
    let named = Filter { clusters: shown.iter().map(|one| one.name.clone()).collect(), ..Filter::default() };
    let request = ListClustersRequest { filter: Some(named.clone()), page_size: ROWS, ..<_>::default() };
    let clusters = client.list_clusters(request).await?.clusters;
    let filter = Some(Filter { bundles: names(at.get("bundle")), ..named });
    let request = ListBundleDeploymentsRequest { filter, page_size: ALL, ..<_>::default() };
    let deployments = client.list_bundle_deployments(request).await?.deployments;
    Ok(html! {
        @for member in shown {
            @if let Some(cluster) = clusters.iter().find(|one| one.name == member.name) {
                (row(cluster, member, deployments.iter().find(|one| one.cluster == member.name)))
            }
        }
    })
}

/// `worst` is the cluster's worst deployment among the selected bundles, if it was listed.
fn row(cluster: &Cluster, member: &Member, worst: Option<&BundleDeployment>) -> Markup {
    let healthy = cluster.deployments.saturating_sub(cluster.unhealthy_deployments);
    let details = match (&cluster.hold, worst) {
        (Some(hold), _) => view::hold(hold),
        (None, None) => view::message(cluster.reason()),
        (None, Some(one)) => html! {
            @if let Some(headline) = one.headline() { (one.bundle) ": " (view::message(&view::cause(headline))) }
            @else if member.state != ClusterState::Healthy { (one.bundle) ": " (state::deployment(one).name) }
        },
    };
    html! {
        tr data-key=(cluster.name) {
            th scope="row" {
                (view::cluster_link(&cluster.name))
                @if cluster.backend() == Backend::Ansible { p.muted { "Ansible hosts" } }
            }
            td { (member.badges()) }
            td.nowrap data-label="Healthy bundles" { (healthy) " / " (cluster.deployments) }
            td.text {
                (details)
                @if let Some(seen) = &cluster.last_seen_time { p.muted { "Last seen " (view::timestamp(Some(seen))) } }
            }
            td { (view::labels(&cluster.labels)) }
        }
    }
}
