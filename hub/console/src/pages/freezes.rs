//! The freezes on the pages of the fleet and of rollouts.

use maud::{Markup, html};
use proto_wire::access::Role;
use proto_wire::status::{Freeze, FreezeState, Hold, ListFreezesRequest, RolloutDetails};

use crate::actions::freeze::has_fleet_role;
use crate::client::{Client, Result};
use crate::location::Location;
use crate::view::{self, Tone, count};

async fn load(client: &Client) -> Result<Vec<Freeze>> {
    let all = client.list_freezes(ListFreezesRequest {}).await?.freezes;
    Ok(all.into_iter().filter(|freeze| freeze.state() != FreezeState::Ended).collect())
}

fn end(freeze: &Freeze) -> Markup {
    html! { @if freeze.end_time.is_some() { (view::timestamp(freeze.end_time.as_ref())) } @else { "when it is removed from Git" } }
}

/// A notice for each active freeze.
pub(super) async fn notices(client: &Client) -> Result<Markup> {
    let freezes = load(client).await?;
    Ok(html! {
        @for freeze in freezes.iter().filter(|freeze| freeze.state() == FreezeState::Active) {
            (view::notice(Tone::Wait, &format!("Freeze {} holds {}", freeze.name, count(freeze.clusters, "cluster")), html! {
                (freeze.reason) " (ends " (end(freeze)) ") " a href="/rollouts#freezes" { "All freezes" }
            }))
        }
    })
}

/// The active and scheduled freezes, with their buttons.
pub(super) async fn card(client: &Client, at: &Location) -> Result<Markup> {
    let (freezes, may_freeze) = tokio::try_join!(load(client), has_fleet_role(client, Role::Operator))?;
    let rows = html! {
        @for freeze in &freezes {
            tr {
                th scope="row" { (freeze.name) @if freeze.recurring { p.muted { "Recurring" } } }
                td { @if freeze.state() == FreezeState::Active { "Active" } @else { "Starts " (view::timestamp(freeze.start_time.as_ref())) } }
                td { (end(freeze)) }
                td { (view::number(freeze.clusters)) p.muted { (freeze.selector()) } }
                td.text {
                    (freeze.reason)
                    @if !freeze.except_bundles.is_empty() { p.muted { "Except " (freeze.except_bundles.join(", ")) } }
                }
                td {
                    @if freeze.actor.is_empty() { "Git" } @else {
                        (freeze.actor)
                        @if may_freeze { " " a.button href=(Location::of("actions", "unfreeze").with("name", &freeze.name)) { "Unfreeze" } }
                    }
                }
            }
        }
    };
    let content = html! {
        @if freezes.is_empty() { (view::empty("No freeze is active or scheduled", "To hold changes, commit a `Freeze` or run `drover freeze`.")) }
        @else { (view::table(&["Freeze", "State", "Ends", "Clusters", "Reason", "Set by"], rows)) }
    };
    let start = Location::of("actions", "freeze").keeping(at, &["selector"]);
    Ok(view::card("Freezes", html! { @if may_freeze { a.button href=(start) { "Freeze clusters" } } }, content))
}

/// The notice of a rollout in which some clusters have this hold.
pub(super) async fn of_rollout(
    client: &Client,
    rollout: &RolloutDetails,
    clusters: u32,
    hold: &Hold,
) -> Result<Markup> {
    let is_admin = has_fleet_role(client, Role::Admin).await?;
    let link =
        Location::of("actions", "through-freeze").with("bundle", &rollout.bundle).with("commit", &rollout.commit);
    let content =
        html! { (view::message(&hold.message)) @if is_admin { " " a href=(link) { "Expedite through the freeze" } } };
    Ok(view::notice(Tone::Wait, &format!("A freeze holds {}", count(clusters, "cluster")), content))
}
