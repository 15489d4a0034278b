//! Derives an event for each cluster of a suspension by selector. Its one audit record names no cluster, so neither a
//! cluster's history nor a scoped caller would see it.

use super::{Event, EventKind, source_of};
use crate::state::command::{Command, Entry, OperatorAction, OperatorRequest};
use crate::state::{Fleet, stored_text};

pub(super) fn events(before: &Fleet, entry: &Entry) -> Vec<Event> {
    let mut events = Vec::new();
    for command in &entry.commands {
        let Command::Operator(OperatorRequest { request, actor, reason, action, .. }) = command else { continue };
        let OperatorAction::BulkSuspension(bulk) = action else { continue };
        if before.requests().contains_key(request) {
            continue;
        }
        for name in bulk.clusters.0.iter().filter_map(|number| before.names().get(&number)) {
            let (cluster, bundle) = (name.clone(), bulk.bundle.clone());
            let single = match bulk.duration_millis {
                Some(duration_millis) => OperatorAction::Suspend { cluster, bundle, duration_millis },
                None => OperatorAction::Resume { cluster, bundle },
            };
            events.push(Event {
                kind: EventKind::OperatorAction,
                message: stored_text::describe_action(&single),
                source: bulk.bundle.as_deref().map(source_of).unwrap_or_default().into(),
                bundles: bulk.bundle.iter().cloned().collect(),
                cluster: name.clone(),
                actor: actor.clone(),
                reason: reason.clone(),
                ..Event::default()
            });
        }
    }
    events
}
