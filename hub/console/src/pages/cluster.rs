//! The Cluster page: its bundles and why each waits, and tabs for objects, the live diff, variables and history.

use maud::{Markup, html};
use proto_wire::status::{
    Backend, BundleDeployment, ClusterDetails, ClusterState, DeploymentDetails, Filter, GetClusterMapRequest,
    GetClusterRequest, HoldKind, ListBundleDeploymentsRequest, ResourceKind, Severity, VariableOrigin,
};
use tonic::Status;

use super::{cluster_history, cluster_objects};
use crate::actions::suspension::{self, Change};
use crate::client::{ALL, Client, Commits, Result, names};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, map, state};

/// The value of the parameter `tab`, and the name.
const TABS: [(&str, &str); 5] = [
    ("", "Bundles"),
    ("objects", "Objects"),
    ("diff", "Live diff"),
    ("variables", "Variables"),
    ("history", "History"),
];

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location, name: &str) -> Result<()> {
    page.title = name.into();
    let filter = Filter { clusters: names(name), ..Filter::default() };
    page.follow(filter.clone(), &[ResourceKind::Cluster, ResourceKind::BundleDeployment]);
    let request = ListBundleDeploymentsRequest { filter: Some(filter.clone()), page_size: ALL, ..<_>::default() };
    let deployments = client.list_bundle_deployments(request).await?.deployments;
    let include_variables = at.get("tab") == "variables";
    let (grants, found, map) = tokio::try_join!(
        client.operator_grants(),
        client.get_cluster(GetClusterRequest { cluster: name.into(), bundle: String::new(), include_variables }),
        client.get_cluster_map(GetClusterMapRequest { filter: Some(filter), by_label: String::new() }),
    )?;
    let cluster = found.cluster.as_ref().ok_or_else(|| Status::not_found(format!("cluster {name:?} not found")))?;
    let member = map.groups.into_iter().flat_map(map::members).next().unwrap_or_default();
    page.add(Slot::Top, "header", header(cluster, &member, !grants.is_empty()));
    page.add(Slot::Top, "done", suspension::result(at));
    page.add(Slot::Top, "warnings", warnings(cluster, member.state));
    let link =
        |tab: &str| at.without_query().with("tab", tab).keeping(at, if tab.is_empty() { &[] } else { &["bundle"] });
    page.add(Slot::Top, "tabs", view::tabs("Cluster", TABS.map(|(tab, name)| (name, link(tab), tab == at.get("tab")))));
    match at.get("tab") {
        "objects" | "diff" => cluster_objects::fill(page, client, at, &deployments).await?,
        "variables" => page.add(Slot::Main, "variables", variables(&found.variables)),
        "history" => cluster_history::fill(page, client, at, cluster).await?,
        _ => {
            let commits = client.commits(deployments.iter().map(|one| (&*one.bundle, &*one.commit)).collect()).await?;
            page.has_countdown = cluster.deployments.iter().any(|deployment| deployment.failing.is_some());
            page.add(Slot::Main, "bundles", bundles(cluster, &deployments, &commits, !grants.is_empty()));
            page.add(Slot::Main, "fields", super::live_fields::of_cluster(&deployments));
        }
    }
    Ok(())
}

fn header(cluster: &ClusterDetails, member: &map::Member, is_operator: bool) -> Markup {
    let details = html! {
        (view::labels(&cluster.labels))
        @if cluster.connected { span { "Connected" } }
        @else if cluster.last_seen_time.is_some() { span { "Last seen " (view::timestamp(cluster.last_seen_time.as_ref())) } }
        @if cluster.backend() == Backend::Ansible { span { "Ansible hosts" } }
        (view::facts::links(&cluster.facts))
        @if !cluster.spoke_version.is_empty() { span { "Spoke " bdi { (cluster.spoke_version) } } }
        @if let Some(warning) = proto_model::spoke_version::describe_outdated(&cluster.spoke_version) { span { "Warning: " (warning) } }
        @if let Some(skew) = proto_model::time::describe_clock_skew(cluster.clock_skew_secs) { span { "Its " (skew) } }
    };
    let mut suspensions = cluster.deployments.iter().flat_map(|one| &one.suspensions);
    let is_suspended = suspensions.any(|one| one.whole_cluster)
        || (cluster.deployments.is_empty() && member.marks.contains(&state::Mark::Suspended))
        || cluster.hold.as_ref().is_some_and(|hold| hold.kind() == HoldKind::Suspended);
    let controls = html! {
        @if is_operator { div.actions {
            @for change in is_suspended.then_some(Change::Resume).into_iter().chain([Change::Suspend]) {
                a.button href=(change.link().with("cluster", &cluster.name)) { (change.label()) }
            }
        } }
    };
    view::item_header("Clusters", &cluster.name, member.badges(), details, controls)
}

fn warnings(cluster: &ClusterDetails, state: ClusterState) -> Markup {
    let join = format!("Run `drover cluster join-token --cluster {}`, and start a spoke with the token.", cluster.name);
    if let Some(hold) = &cluster.hold {
        return view::notice(Tone::Wait, "Changes are on hold", view::message(&hold.message));
    }
    match state {
        ClusterState::NotJoined => view::notice(Tone::Off, "No spoke has joined yet", view::message(&join)),
        ClusterState::Offline => {
            view::notice(Tone::Off, "The spoke is not connected", html! { "The health of its bundles is unknown." })
        }
        _ => html! {},
    }
}

fn bundles(cluster: &ClusterDetails, deployments: &[BundleDeployment], commits: &Commits, is_operator: bool) -> Markup {
    let noun = if cluster.backend() == Backend::Ansible { "host" } else { "object" };
    let rows = html! {
        @for one in deployments {
            @let tab = |tab| Location::of("clusters", &one.cluster).with("tab", tab).with("bundle", &one.bundle);
            tr data-key=(one.bundle) {
                th scope="row" { (view::bundle_link("bundles", &one.bundle)) }
                td { (state::deployment(one)) p.muted.nowrap { (view::timestamp(one.change_time.as_ref())) } }
                @let details = cluster.deployments.iter().find(|known| known.bundle == one.bundle);
                td {
                    (view::commit_of(&one.bundle, &one.commit, commits))
                    @if one.severity() == Severity::Degraded || details.is_some_and(|details| details.failing.is_some()) {
                        (view::author_of(&one.bundle, &one.commit, commits))
                    }
                }
                td.text {
                    (causes(one, details))
                    @if is_operator && details.is_some_and(has_own_suspension) {
                        @let link = Change::Resume.link().with("cluster", &one.cluster).with("bundle", &one.bundle);
                        p { a href=(link) { "Resume " (one.bundle) } }
                    }
                }
                td.nowrap {
                    a href=(tab("objects")) { (view::count(one.objects, noun)) }
                    " · " a href=(tab("diff")) { "Diff" }
                    @if !one.problem.is_empty() {
                        " · " a href=(super::logs::link(&one.cluster, &one.bundle, "", "")) { "Log" }
                    }
                }
            }
        }
    };
    let content = if deployments.is_empty() {
        view::empty("No bundle targets this cluster", "A bundle's `targets` select clusters by their labels.")
    } else {
        view::table(&["Bundle", "State", "Commit", "Details", "Inspect"], rows)
    };
    view::card(&view::count(deployments.len(), "bundle"), "", content)
}

fn has_own_suspension(deployment: &DeploymentDetails) -> bool {
    deployment.suspensions.iter().any(|one| one.at_hub && !one.whole_cluster)
}

/// Why a bundle is not healthy or not up to date.
fn causes(deployment: &BundleDeployment, details: Option<&DeploymentDetails>) -> Markup {
    let problems = details.map_or(&[][..], |details| &details.problems);
    let more = details.map_or(0, |details| details.problems_omitted);
    // A suspension is a hold only while it blocks a change.
    let is_held = deployment.hold.as_ref().is_some_and(|hold| hold.kind() == HoldKind::Suspended);
    let suspensions = details.into_iter().flat_map(|details| &details.suspensions).skip(usize::from(is_held));
    html! {
        @if let Some(failing) = details.and_then(|details| details.failing.as_ref()) {
            p { strong { (view::message(&failing.message)) } }
        }
        @else if let Some(headline) = deployment.headline().filter(|_| deployment.severity() == Severity::Degraded) {
            p { strong { (view::message(&headline.cause)) } }
        }
        @for problem in problems {
            p { @if !problem.object.is_empty() { code { (problem.object) } " " } (view::message(&problem.message)) }
        }
        @if more > 0 { p.muted { (view::count(more, "more problem")) } }
        @if let Some(hold) = &deployment.hold { (view::hold(hold)) }
        @for note in details.iter().flat_map(|details| &details.notes) { p.muted { "Note: " (view::message(note)) } }
        @for one in suspensions { p { strong { "Suspended: " } (view::message(&one.message)) } }
        @if deployment.drifted { p { strong { "Drifted: " } "an object was changed outside Drover" } }
        @if !deployment.up_to_date { p { a href=(Location::of("rollouts", &deployment.bundle)) { "See the rollout" } } }
        @else if problems.is_empty() && deployment.hold.is_none() && !deployment.drifted { span.muted { "Up to date" } }
    }
}

fn variables(variables: &[VariableOrigin]) -> Markup {
    let row = |one: &VariableOrigin| {
        html! {
            tr {
                th scope="row" { code.plain { (one.name) } }
                td.text {
                    @if one.missing { (state::badge(Tone::Bad, "alert", "Not set")) } @else { code { (one.value) } }
                    @if let Some(assigned) = &one.assigned_value { p.muted { "desired; the cluster has " code { (assigned) } } }
                }
                td { (view::bundle_link("bundles", &one.bundle)) }
                td.text {
                    p { (one.origin) " " (view::file_and_line(&one.file, one.line)) }
                    @for lower in &one.overridden {
                        p.muted {
                            "overrides " code { (lower.value) } " from " (lower.origin) " "
                            (view::file_and_line(&lower.file, lower.line))
                        }
                    }
                }
            }
        }
    };
    let content = if variables.is_empty() {
        view::empty("No variables", "The bundles of this cluster declare none.")
    } else {
        view::table(&["Variable", "Value", "Bundle", "Set by"], html! { @for one in variables { (row(one)) } })
    };
    view::card("Variables", "As of the head commit", content)
}
