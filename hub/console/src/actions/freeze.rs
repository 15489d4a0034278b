//! Starts or ends a freeze, or expedites a release through one.

use maud::{Markup, html};
use proto_model::time;
use proto_wire::access::Role;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{EndFreeze, ExpediteThroughFreeze, StartFreeze};
use proto_wire::status::{Filter, ListClustersRequest};
use tonic::Status;

use super::form;
use crate::client::{Client, ROWS, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count};

/// Whether the user has a role for the whole fleet. This only hides buttons; the hub checks each action.
pub(crate) async fn has_fleet_role(client: &Client, role: Role) -> Result<bool> {
    let grants = client.operator_grants().await?;
    Ok(grants.iter().any(|grant| grant.role() >= role && grant.sources.is_empty() && grant.cluster_selector.is_empty()))
}

pub(crate) async fn confirm_start(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    let filters = view::filters(at, &[], view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev"));
    let consequence = "No new release reaches them. Drift is still corrected, and rollbacks pass.";
    header(page, "Freeze clusters", consequence, filters);
    let selector = at.get("selector").trim();
    let filter = Some(Filter { selector: selector.into(), ..Filter::default() });
    let found = client.list_clusters(ListClustersRequest { filter, page_size: ROWS, ..<_>::default() }).await?;
    let names: Vec<String> = found.clusters.into_iter().map(|cluster| cluster.name).collect();
    let content = html! { p.object { (view::some_clusters(&names, found.total_size)) } };
    page.add(Slot::Main, "details", view::card(&count(found.total_size, "cluster"), selector, content));
    let duration = Some(at.get("for")).filter(|text| !text.is_empty()).unwrap_or("2h");
    let fields = html! {
        input type="hidden" name="selector" value=(selector);
        input type="hidden" name="all" value=(if selector.is_empty() { "true" } else { "" });
        (form::short_field("for", "Duration (30m, 2h, 7d)", duration))
    };
    let label = if selector.is_empty() { "Freeze all clusters" } else { "Freeze" };
    add_form(page, client, at, (Role::Operator, label), fields).await
}

pub(crate) async fn confirm_end(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    let consequence = "Waiting releases continue, unless another freeze holds them.";
    header(page, &format!("End freeze {}", at.get("name")), consequence, html! {});
    let fields = html! { input type="hidden" name="name" value=(at.get("name")); };
    add_form(page, client, at, (Role::Operator, "Unfreeze"), fields).await
}

pub(crate) async fn confirm_expedite(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    let consequence = "This release reaches frozen clusters, without soak times, windows or budgets.";
    header(page, &format!("Expedite {} through the freeze", at.get("bundle")), consequence, html! {});
    let rollout = client.rollout(at.get("bundle")).await?;
    if rollout.commit != at.get("commit") {
        return Err(Status::failed_precondition("The rollout has changed; start again from its page."));
    }
    let found = super::changes(client, &rollout).await?;
    page.add(Slot::Main, "details", view::changes::changes("What changes", &found));
    let fields = html! { @for name in ["bundle", "commit"] { input type="hidden" name=(name) value=(at.get(name)); } };
    add_form(page, client, at, (Role::Admin, "Expedite"), fields).await
}

fn header(page: &mut Page, title: &str, consequence: &str, controls: Markup) {
    (page.title, page.layout) = (title.into(), "narrow");
    page.add(Slot::Top, "header", view::header(&format!("{title}?"), consequence, controls));
}

async fn add_form(
    page: &mut Page,
    client: &Client,
    at: &Location,
    (role, label): (Role, &str),
    fields: Markup,
) -> Result<()> {
    let is_allowed = has_fleet_role(client, role).await?;
    if !is_allowed {
        let role = if role == Role::Admin { "admin" } else { "operator" };
        let cause = html! { "This action needs the " (role) " role for the whole fleet." };
        page.add(Slot::Top, "obstacle", view::notice(Tone::Bad, "Not allowed", cause));
    }
    let button = html! { button.primary disabled[!is_allowed] { (label) } };
    page.add(Slot::Main, "form", form::with_reason(client, at, fields, button, &origin(at)));
    Ok(())
}

fn origin(at: &Location) -> Location {
    Location::of("rollouts", at.get("bundle"))
}

pub(super) async fn execute(client: &Client, at: &Location) -> Result<Location> {
    let (command, done) = match at.segments()[..] {
        [_, "freeze"] => {
            let span_secs = time::parse_duration(at.get("for")).map_err(Status::invalid_argument)?;
            let (selector, all) = (at.get("selector").into(), at.get("all") == "true");
            (Command::StartFreeze(StartFreeze { selector, all, span_secs, except_bundles: Vec::new() }), "freeze")
        }
        [_, "unfreeze"] => {
            (Command::EndFreeze(EndFreeze { name: at.get("name").into(), ..<_>::default() }), "unfreeze")
        }
        // To the API, an empty commit means whatever is current, which the user has not seen.
        _ if at.get("commit").is_empty() => {
            return Err(Status::invalid_argument("The form has no commit; start again from the rollout."));
        }
        _ => {
            let request = ExpediteThroughFreeze { bundle: at.get("bundle").into(), commit: at.get("commit").into() };
            (Command::ExpediteThroughFreeze(request), "expedite")
        }
    };
    form::send(client, at, command).await?;
    Ok(origin(at).with("done", done))
}

/// The result in the parameter `done`, if there is one.
pub(crate) fn result(at: &Location) -> Markup {
    match at.get("done") {
        "freeze" => view::notice(Tone::Good, "You started the freeze", html! {}),
        "unfreeze" => view::notice(Tone::Good, "You ended the freeze", html! {}),
        _ => html! {},
    }
}
