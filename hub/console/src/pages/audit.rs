//! The Timeline page: commits, operators' actions, rollout events and changes in clusters, newest first.

pub(crate) mod export;

use maud::{Markup, html};
use proto_model::time::{parse_time_at, utc};
use proto_wire::status::{Event, EventKind, Filter, ListEventsRequest, ResourceKind};
use proto_wire::{millis, timestamp};
use tonic::Status;

use crate::client::{Client, ROWS, Result, names};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, events};

const KINDS: [(&str, &str); 7] = [
    ("", "Everything"),
    ("commit,operator,rollout", "All but clusters"),
    ("commit", "Commits"),
    ("operator", "Actions"),
    ("rollout", "Rollouts"),
    ("apply", "Cluster applies"),
    ("health", "Cluster health"),
];
const PERIODS: [(&str, &str); 5] =
    [("", "Any time"), ("1h", "Last hour"), ("24h", "Last day"), ("7d", "Last 7 days"), ("30d", "Last 30 days")];
/// The parameters that the form shows, and those that links to this page set.
const FIELDS: [&str; 6] = ["q", "actor", "kind", "since", "from", "to"];
const SUBJECTS: [&str; 3] = ["bundle", "cluster", "selector"];
/// As many as an event's message names.
const CLUSTER_LINKS_MAX: usize = 3;

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Timeline".into();
    // Every event comes with a log entry, which updates a page that has a watch. Without one, the page would be polled.
    page.follow(Filter::default(), &[ResourceKind::Rollout]);
    page.add(Slot::Top, "header", header(at));
    page.add(Slot::Top, "filters", filters(at));
    let request = ListEventsRequest { page_size: ROWS, page_token: at.get("page").into(), ..request(at)? };
    // A page token is valid only with the same times, so the link to the next page carries them.
    let fixed = |time: u64| if time > 0 { time.to_string() } else { String::new() };
    let paged =
        at.clone().with("start", &fixed(millis(request.start_time))).with("end", &fixed(millis(request.end_time)));
    let found = client.list_events(request).await?;
    let content = html! {
        @if !found.events.is_empty() {
            @let rows = html! { @for event in &found.events { (row(event, &found.events)) } };
            (view::table(&["Time", "Who", "What", "Reason"], rows))
        } @else if at.parameters().next().is_some() {
            (view::empty("No event matches", "Change or clear the filters."))
        }
        @else { (view::empty("No events yet", "Commits, actions, rollouts and changes in clusters are recorded here.")) }
        (view::pager(&paged, &found.next_page_token))
    };
    let since = html! {
        @if let Some(start) = &found.history_start_time { "The history starts " (view::timestamp(Some(start))) }
        @if let Some(start) = &found.cluster_history_start_time { ", changes in clusters " (view::timestamp(Some(start))) }
    };
    page.add(Slot::Main, "events", view::card("Events", since, content));
    Ok(())
}

/// The query of the page and of its export.
fn request(at: &Location) -> Result<ListEventsRequest> {
    let kinds = kind(at).split_terminator(',').map(|name| {
        let found = (1..).map_while(|number: i32| EventKind::try_from(number).ok()).find(|kind| kind.name() == name);
        let unknown = || Status::invalid_argument(format!("There is no kind {name:?}. Choose one under Show."));
        found.map(i32::from).ok_or_else(unknown)
    });
    let start = time(at, if at.get("from").is_empty() { "since" } else { "from" })?;
    Ok(ListEventsRequest {
        kinds: kinds.collect::<Result<_>>()?,
        all_kinds: kind(at).is_empty(),
        bundles: names(at.get("bundle")),
        clusters: names(at.get("cluster")),
        selector: at.get("selector").into(),
        search: at.get("q").into(),
        actor: at.get("actor").into(),
        start_time: timestamp(at.get("start").parse().unwrap_or(start)),
        end_time: timestamp(at.get("end").parse().unwrap_or(time(at, "to")?)),
        ..<_>::default()
    })
}

/// Empty for all kinds.
fn kind(at: &Location) -> &str {
    if at.get("kind") == "all" { "" } else { at.get("kind") }
}

/// The time in a parameter; 0 if it is absent. The form's fields are in UTC, and send no zone.
fn time(at: &Location, name: &str) -> Result<u64> {
    // Whole minutes keep a live page's links the same from one rendering to the next.
    let (text, now) = (at.get(name), view::now_millis() / 60_000 * 60_000);
    if text.is_empty() {
        return Ok(0);
    }
    let parsed = parse_time_at(text, now).or_else(|_| parse_time_at(&format!("{text}Z"), now));
    parsed.map_err(|error| Status::invalid_argument(format!("{name}={text}: {error}")))
}

fn header(at: &Location) -> Markup {
    let subject = SUBJECTS.map(|name| at.get(name)).join(" ");
    let subtitle = html! {
        @if subject.trim().is_empty() { "Commits, actions, rollouts and changes in clusters" } @else {
            "About " (subject.trim()) ". "
            a href=(at.without_query().keeping(at, &FIELDS)) { "Include the whole fleet" }
        }
    };
    let export = Location::of("audit", "export").keeping(at, &FIELDS).keeping(at, &SUBJECTS);
    let downloads = html! {
        div.actions {
            a.button href=(export) { "Export CSV" }
            a.button href=(export.clone().with("format", "json")) { "Export JSON" }
        }
    };
    view::header("Timeline", subtitle, downloads)
}

fn filters(at: &Location) -> Markup {
    let fields = html! {
        (view::text_field(at, "q", "Search", "commit or cluster"))
        (view::text_field(at, "actor", "Who", "operator or Git author"))
        (view::select_field("kind", "Show", kind(at), &KINDS))
        // From replaces the period.
        @if at.get("from").is_empty() { (view::select_field("since", "Period", at.get("since"), &PERIODS)) }
        @for (name, label) in [("from", "From (UTC)"), ("to", "To (UTC)")] {
            @let value = time(at, name).ok().filter(|time| *time > 0).map(utc).unwrap_or_default();
            label.field.moment {
                span { (label) }
                input type="datetime-local" id={ "filter-" (name) } name=(name) value=(value.trim_end_matches('Z'));
            }
        }
    };
    view::filters(at, &SUBJECTS, fields)
}

/// A rollout event does not repeat the reason of the action that caused it, if that is among `shown`.
fn row(event: &Event, shown: &[Event]) -> Markup {
    let is_cause = |other: &Event| {
        other.kind() == EventKind::OperatorAction && other.time == event.time && other.reason == event.reason
    };
    let is_repeated = event.kind() == EventKind::Rollout && shown.iter().any(is_cause);
    let mut who: Vec<&str> = event.commits.iter().map(|commit| commit.author.as_str()).collect();
    who.sort_unstable();
    who.dedup();
    html! {
        tr data-key=(event.id) {
            td.nowrap data-precision="full" { (view::timestamp(event.time.as_ref())) }
            td {
                @if who.is_empty() { bdi.name { (event.actor) } }
                @for name in &who { p { bdi.name { (name) } } }
            }
            td.text {
                (events::marker(event)) " " (view::message(&event.message))
                (events::commits(event))
                (links(event))
            }
            td.text { @if !event.reason.is_empty() && !is_repeated { q { (event.reason) } } }
        }
    }
}

fn links(event: &Event) -> Markup {
    let has_commit = !event.commit.is_empty() && event.commits.is_empty();
    html! {
        @if has_commit || !event.bundle.is_empty() || !event.cluster.is_empty() {
            p.links {
                @if !event.bundle.is_empty() { (view::bundle_link("rollouts", &event.bundle)) " " }
                @if has_commit { a.name href=(events::of_commit(&event.commit)) { (view::commit_id(&event.commit)) } " " }
                @if event.clusters.is_empty() && !event.cluster.is_empty() { (view::cluster_link(&event.cluster)) }
                @for name in event.clusters.iter().take(CLUSTER_LINKS_MAX) { (view::cluster_link(name)) " " }
            }
        }
    }
}
