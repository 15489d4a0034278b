//! The Hub page: the replicas, recovery mode, and the user's own roles.

use maud::{Markup, html};
use proto_wire::access::{Caller, Role};
use proto_wire::status::{GetSummaryRequest, ListReplicasRequest, Replica};
use tonic::Code;

use crate::client::{Client, Result};
use crate::page::{Page, Slot};
use crate::view::state::badge;
use crate::view::{self, Tone, number};

pub(crate) async fn fill(page: &mut Page, client: &Client) -> Result<()> {
    page.title = "Hub".into();
    page.add(Slot::Top, "header", view::header("Hub", "Its replicas, as seen from the one that serves this page", ""));
    if client.get_summary(GetSummaryRequest::default()).await?.recovering {
        let next = "It started from an older state. When the clusters have reported, run `drover hub resume`.";
        let title = "The hub is in recovery mode and deploys nothing";
        page.add(Slot::Top, "recovery", view::notice(Tone::Bad, title, view::message(next)));
    }
    let content = match client.list_replicas(ListReplicasRequest::default()).await {
        Err(error) if error.code() == Code::PermissionDenied => view::empty("Not allowed", error.message()),
        found => {
            let found = found?;
            let faults = html! {
                @for blocker in found.blockers.iter().filter(|blocker| blocker.fault) {
                    (view::notice(Tone::Bad, "The hub needs action", view::message(&blocker.message)))
                }
            };
            html! { (faults) (replicas(&found.replicas)) }
        }
    };
    page.add(Slot::Main, "replicas", view::card("Replicas", "", content));
    page.add(Slot::Main, "access", access(&client.caller().await?));
    Ok(())
}

fn replicas(replicas: &[Replica]) -> Markup {
    let rows = html! {
        @for one in replicas {
            tr data-key=(one.id) {
                th scope="row" { code.plain { (format!("{:016x}", one.id)) } }
                td {
                    @if one.reachable { (badge(Tone::Good, "healthy", "Reachable")) }
                    @else { (badge(Tone::Bad, "offline", "Unreachable")) }
                }
                td { @if one.leader { strong { "Leader" } } @else if one.voter { "Follower" } @else { "Learner" } }
                td { code.plain { (one.address) } }
                td data-label="Connected clusters" { @if one.reachable { (number(one.clusters)) } }
                td data-label="Log index" { @if one.reachable { (number(one.applied_index)) } }
            }
        }
    };
    view::table(&["Replica", "State", "Role", "Address", "Connected clusters", "Log index"], rows)
}

fn access(caller: &Caller) -> Markup {
    let role = |role: Role| match role {
        Role::Admin => "Admin",
        Role::Operator => "Operator",
        Role::Planner => "Planner",
        Role::Viewer => "Viewer",
        Role::Unspecified => "None",
    };
    let rows = html! {
        @for grant in &caller.grants {
            tr {
                th scope="row" { (role(grant.role())) }
                td { @if grant.sources.is_empty() { "All sources" } @else { (grant.sources.join(", ")) } }
                td {
                    @if grant.cluster_selector.is_empty() { "All clusters" } @else { code { (grant.cluster_selector) } }
                }
                td { @if grant.binding.is_empty() { "Your credential" } @else { "RoleBinding " (grant.binding) } }
            }
        }
    };
    let content = html! {
        dl.properties {
            dt { "Signed in as" } dd { bdi { (caller.name) } }
            @if !caller.groups.is_empty() { dt { "Groups" } dd { (caller.groups.join(", ")) } }
            dt { "Session ends" } dd { (view::timestamp(caller.expire_time.as_ref())) }
        }
        (view::table(&["Role", "Sources", "Clusters", "Granted by"], rows))
    };
    view::card("Your access", "", content)
}
