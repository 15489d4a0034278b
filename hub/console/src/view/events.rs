//! Shows entries of the fleet's history.

use maud::{Markup, html};
use proto_wire::status::{Event, EventKind};

use super::{card, empty, icon, message, timestamp};
use crate::location::Location;

/// The name and icon of a kind.
pub(crate) fn kind(kind: EventKind) -> (&'static str, &'static str) {
    match kind {
        EventKind::Commit => ("Commit", "commit"),
        EventKind::OperatorAction => ("Action", "user"),
        EventKind::Rollout | EventKind::Unspecified => ("Rollout", "progressing"),
    }
}

/// A short list of events. `all` is the audit page with the same filter.
pub(crate) fn activity(title: &str, events: &[Event], all: &Location) -> Markup {
    let content = html! {
        @if events.is_empty() { (empty("Nothing recorded", "")) } @else {
            ol.timeline {
                @for event in events {
                    li data-key=(event.id) {
                        (icon(kind(event.kind()).1))
                        div {
                            p { (message(&event.message)) }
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
