//! Collects the Warning events of an object and its descendants.

use std::cmp::Reverse;

use proto_model::GroupKind;
use proto_model::object_tree::WarningEvent;
use proto_model::printable::truncate;
use proto_model::report::abridge_message;
use serde_json::Value as Json;

use super::reader::{Listing, Selector, text, unix_millis};
use super::walk::Walk;
use crate::limits;

/// Newest first. Events are matched by uid, so those of an earlier object with the same name are left out.
pub(super) async fn warnings(walk: &mut Walk<'_>, index: usize) -> Vec<WarningEvent> {
    let (mut listing, mut events) = (listing(walk, index), Vec::new());
    while let Some(page) = walk.reader.next_page(&mut listing).await {
        events.extend(page.iter().filter_map(|event| warning(walk, index, event)));
        events.sort_by_key(|event: &WarningEvent| Reverse(event.last_unix_millis));
        if events.len() > limits::TREE_EVENTS_MAX {
            events.truncate(limits::TREE_EVENTS_MAX);
            walk.reader.note(format!("only the newest {} warnings are shown", limits::TREE_EVENTS_MAX));
        }
    }
    events
}

fn listing(walk: &Walk<'_>, index: usize) -> Listing {
    let entry = &walk.entries[index];
    let mut fields = Selector::from([("type".to_owned(), "Warning".to_owned())]);
    if !walk.entries.iter().any(|other| other.parent == Some(index)) {
        fields.extend(entry.uid.clone().map(|uid| ("involvedObject.uid".to_owned(), uid)));
    }
    let namespace = match entry.identity().namespace.as_str() {
        "" => "default",
        namespace => namespace,
    };
    Listing::new(GroupKind::of("v1", "Event"), namespace, Selector::new(), fields)
}

fn warning(walk: &Walk<'_>, ancestor: usize, event: &Json) -> Option<WarningEvent> {
    let index = walk.index_of(text(event, "/involvedObject/uid"))?;
    let entry = walk.lineage(index).any(|owner| owner == ancestor).then(|| &walk.entries[index])?;
    let secrets = entry.secrets.as_ref()?;
    let message = secrets.message(text(event, "/message").trim(), secrets.redactor(event).as_ref());
    // The scheduler uses `events.k8s.io`, which has other fields for the count and the time.
    let count = event["series"]["count"].as_u64().or(event["count"].as_u64()).unwrap_or(1);
    let times = ["/series/lastObservedTime", "/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"];
    Some(WarningEvent {
        object: entry.identity().clone(),
        reason: abridge_message(text(event, "/reason")),
        message: truncate(message, limits::FAILURE_BYTES_MAX),
        count: u32::try_from(count).unwrap_or(u32::MAX),
        last_unix_millis: times.iter().find_map(|pointer| unix_millis(event, pointer)).unwrap_or(0),
    })
}
