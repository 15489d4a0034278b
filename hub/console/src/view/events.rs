//! Shows entries of the fleet's history.

use maud::{Markup, html};
use proto_wire::status::{Event, EventKind};

use super::{Tone, card, commit_id, empty, icon, message, timestamp};
use crate::location::Location;

/// The icon of an event's kind, or of the state that clusters entered.
pub(crate) fn marker(event: &Event) -> Markup {
    let (tone, shape) = match (event.kind(), event.state.as_str()) {
        (EventKind::Commit, _) => (Tone::Off, "commit"),
        (EventKind::OperatorAction, _) => (Tone::Off, "user"),
        (EventKind::Rollout | EventKind::Unspecified, _) => (Tone::Off, "progressing"),
        (_, "Failed" | "Degraded") => (Tone::Bad, "failing"),
        (_, "Healthy") => (Tone::Good, "healthy"),
        (EventKind::Apply, _) => (Tone::Off, "changed"),
        (EventKind::Health, _) => (Tone::Busy, "pending"),
    };
    let kind = event.kind().name();
    html! { span class=(tone.class()) title=(kind) { (icon(shape)) span.visually-hidden { (kind) ":" } } }
}

/// The timeline of a head commit.
pub(crate) fn of_commit(id: &str) -> Location {
    Location::of("audit", "").with("q", id)
}

/// The commits of a push, one per line.
pub(crate) fn commits(event: &Event) -> Markup {
    html! {
        @for commit in &event.commits {
            p {
                @if commit.url.is_empty() { (commit_id(&commit.id)) }
                @else { a href=(commit.url) rel="noreferrer" { (commit_id(&commit.id)) } }
                " " bdi { (commit.subject) } " " span.muted { "by " bdi { (commit.author) } }
            }
        }
        @if event.commits_incomplete { p.muted { "The push may have more commits." } }
    }
}

/// A short list of events. `all` is the Timeline page with the same filter.
pub(crate) fn activity(title: &str, events: &[Event], all: &Location) -> Markup {
    let content = html! {
        @if events.is_empty() { (empty("Nothing recorded", "Commits, actions and rollouts appear here.")) } @else {
            ol.timeline {
                @for event in events {
                    li data-key=(event.id) {
                        (marker(event))
                        div {
                            p {
                                @if !event.state.is_empty() { (event.bundle) " " (commit_id(&event.commit)) ": " }
                                (message(&event.message))
                            }
                            @if !event.reason.is_empty() { p { q { (event.reason) } } }
                            p.muted {
                                (timestamp(event.time.as_ref()))
                                @if event.kind() == EventKind::OperatorAction { " by " bdi { (event.actor) } }
                            }
                        }
                    }
                }
            }
        }
    };
    card(title, html! { a href=(all) { "All events" } }, content)
}
