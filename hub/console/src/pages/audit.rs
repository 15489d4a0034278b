//! The Audit page: a searchable list of operators' actions and, on request, of commits and rollout events.

use maud::{Markup, html};
use proto_model::time::parse_duration;
use proto_wire::status::{Event, EventKind, ListEventsRequest};
use tonic::Status;

use crate::client::{Client, ROWS, Result, names};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, events, icon};

const KINDS: [(&str, &str); 4] =
    [("", "Actions"), ("commit", "Commits"), ("rollout", "Rollouts"), ("all", "Everything")];
const PERIODS: [(&str, &str); 5] =
    [("", "Any time"), ("1h", "Last hour"), ("24h", "Last day"), ("7d", "Last 7 days"), ("30d", "Last 30 days")];

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Audit".into();
    page.add(Slot::Top, "header", header(at));
    let kinds = match at.get("kind") {
        "commit" => vec![EventKind::Commit.into()],
        "rollout" => vec![EventKind::Rollout.into()],
        "all" => Vec::new(),
        _ => vec![EventKind::OperatorAction.into()],
    };
    // A page token is valid only with the same start time, so the link to the next page carries it.
    let start = match (at.get("start").parse::<u64>(), at.get("since")) {
        (Ok(start), _) => start,
        (_, "") => 0,
        (_, period) => {
            let secs = parse_duration(period).map_err(Status::invalid_argument)?;
            view::now_millis().saturating_sub(secs.saturating_mul(1_000)) / 60_000 * 60_000
        }
    };
    let request = ListEventsRequest {
        kinds,
        bundles: names(at.get("bundle")),
        clusters: names(at.get("cluster")),
        search: at.get("q").into(),
        start_time: proto_wire::timestamp(start),
        page_size: ROWS,
        page_token: at.get("page").into(),
        ..<_>::default()
    };
    let found = client.list_events(request).await?;
    let paged = if start > 0 { at.clone().with("start", &start.to_string()) } else { at.clone() };
    let content = html! {
        @if !found.events.is_empty() {
            (view::table(&["Time", "Who", "What", "Reason"], html! { @for event in &found.events { (row(event)) } }))
        } @else if at.parameters().next().is_some() {
            (view::empty("No event matches", "Change or clear the filters."))
        }
        @else { (view::empty("No actions yet", "Approvals, rollbacks and other commands are recorded here.")) }
        (view::pager(&paged, &found.next_page_token))
    };
    let since = html! {
        @if let Some(start) = &found.history_start_time { "The history starts " (view::timestamp(Some(start))) }
    };
    page.add(Slot::Main, "events", view::card("Events", since, content));
    Ok(())
}

fn header(at: &Location) -> Markup {
    let fields = html! {
        (view::text_field(at, "q", "Search", "user, reason, commit"))
        (view::select_field("kind", "Show", at.get("kind"), &KINDS))
        (view::select_field("since", "Period", at.get("since"), &PERIODS))
    };
    let subject = [at.get("bundle"), at.get("cluster")].join(" ");
    let subtitle = html! {
        @if subject.trim().is_empty() { "Who did what, and why" } @else {
            "About " (subject.trim()) ". "
            a href=(at.without_query().keeping(at, &["q", "kind", "since"])) { "Include the whole fleet" }
        }
    };
    view::header("Audit", subtitle, view::filters(at, &["bundle", "cluster"], fields))
}

fn row(event: &Event) -> Markup {
    let (kind, shape) = events::kind(event.kind());
    html! {
        tr data-key=(event.id) {
            td.nowrap data-precision="full" { (view::timestamp(event.time.as_ref())) }
            td { bdi.name { (event.actor) } }
            td.text {
                span.muted title=(kind) { (icon(shape)) span.visually-hidden { (kind) ":" } }
                " " (view::message(&event.message))
                @if !event.bundle.is_empty() || !event.cluster.is_empty() {
                    p.links {
                        @if !event.bundle.is_empty() { (view::bundle_link("rollouts", &event.bundle)) " " }
                        @if !event.cluster.is_empty() { (view::cluster_link(&event.cluster)) }
                    }
                }
            }
            td.text { @if !event.reason.is_empty() { q { (event.reason) } } }
        }
    }
}
