//! Finds leftover fields: fields of the live object that the manifest does not set and that conflict with one that it
//! does set, so that a valid manifest is rejected.
//!
//! Server-side apply keeps fields that Drover does not own, such as a port that a user renumbered or the default
//! `rollingUpdate`. The API server's validation message says where the conflict is, and only fields at that location
//! are removed.

use serde_json::Value as Json;

use crate::object::live::{Failure, FieldPath, Reason};
use crate::object::managed_fields::{Entry, entries, is_owned_by_bundle, item_index, names_dropped_version, value_at};

/// Validation errors that a leftover field can cause.
const CONFLICTS: [&str; 6] = [
    "Duplicate value",
    "may not be specified when",
    "may not specify more than",
    "may not be used when",
    "may only be",
    "may not have more than one",
];
/// Each round removes the fields that one message names, and a message may be truncated.
const ROUNDS_MAX: u8 = 3;

/// A rejected apply that is retried without its leftover fields, or without `managedFields` at a dropped version.
#[derive(Debug, Default)]
pub(crate) struct Rejection {
    /// The API server's message, until the retry has used it.
    pub(crate) message: Option<String>,
    rounds: u8,
}

impl Rejection {
    pub(crate) fn take_dropped_version(&mut self) -> bool {
        self.message.take_if(|message| names_dropped_version(message)).is_some()
    }

    /// Records a failure. Returns whether to retry immediately instead of reporting it.
    pub(crate) fn retry(&mut self, failure: &Failure) -> bool {
        let is_conflict = failure.reason == Reason::Invalid
            && CONFLICTS.iter().any(|text| failure.message.contains(text))
            || names_dropped_version(&failure.message);
        self.message = is_conflict.then(|| failure.message.clone());
        self.rounds = self.rounds.saturating_add(u8::from(is_conflict));
        is_conflict && self.rounds <= ROUNDS_MAX
    }
}

/// The same map in the manifest and in the live object.
struct Location<'a> {
    path: FieldPath,
    desired: &'a Json,
    live: &'a Json,
}

/// The fields to remove, for a message such as `spec.ports[1].name: Duplicate value: "http"`.
pub(crate) fn find(message: &str, manifest: &Json, live: &Json) -> Vec<FieldPath> {
    let mut found = Vec::new();
    for (field, detail) in causes(message) {
        let segments: Vec<&str> = field.split(['.', '[']).collect();
        let Some((last, parents)) = segments.split_last() else { continue };
        if detail.starts_with("Duplicate value") {
            let Some((_, list)) = parents.split_last() else { continue };
            found.extend(locate(list, manifest, live).iter().flat_map(|list| duplicates(list, last, live)));
        } else if CONFLICTS.iter().any(|text| detail.contains(text)) {
            let parents = if detail.contains("may not have more than one") { &segments } else { parents };
            found.extend(locate(parents, manifest, live).iter().flat_map(|parent| excluded(parent, last, detail)));
        }
    }
    found.retain(|path| {
        !is_owned_by_bundle(&live["metadata"], path) || path.last().is_some_and(|step| step.starts_with("k:"))
    });
    found
}

/// Each field path in a validation message, with the text up to the next one.
fn causes(message: &str) -> Vec<(&str, &str)> {
    let kinds = [": Duplicate value", ": Forbidden", ": Invalid value"];
    let mut ends: Vec<usize> = kinds.iter().flat_map(|kind| message.match_indices(kind)).map(|(at, _)| at).collect();
    ends.sort_unstable();
    let next = ends.iter().skip(1).copied().chain([message.len()]);
    let field = |end: usize| message[..end].rsplit(' ').next().unwrap_or_default().trim_start_matches('[');
    ends.iter().zip(next).map(|(end, next)| (field(*end), &message[end + 2..next])).collect()
}

/// Follows a path. List positions in a message refer to the merged object, so every item that both sides have is followed.
fn locate<'a>(segments: &[&str], manifest: &'a Json, object: &'a Json) -> Vec<Location<'a>> {
    let mut places = vec![Location { path: Vec::new(), desired: manifest, live: object }];
    for segment in segments {
        let mut next = Vec::new();
        for place in &places {
            let steps =
                if segment.ends_with(']') { item_steps(&place.path, object) } else { vec![format!("f:{segment}")] };
            next.extend(steps.iter().filter_map(|step| {
                let (desired, live) = (value_at(place.desired, step)?, value_at(place.live, step)?);
                Some(Location { path: place.child(step), desired, live })
            }));
        }
        places = next;
    }
    places
}

impl Location<'_> {
    fn child(&self, step: &str) -> FieldPath {
        self.path.iter().cloned().chain([step.to_owned()]).collect()
    }
}

/// The `k:` steps that any manager uses for the items of a list.
fn item_steps(list: &[String], object: &Json) -> Vec<String> {
    let sets = entries(object).filter_map(Entry::fields);
    let lists = sets.filter_map(|fields| list.iter().try_fold(fields, |fields, step| fields.get(step))?.as_object());
    let mut steps: Vec<String> =
        lists.flat_map(|items| items.keys()).filter(|step| step.starts_with("k:")).cloned().collect();
    steps.sort();
    steps.dedup();
    steps
}

/// Live items that the manifest lacks and that share the unique `field` with one that it has.
fn duplicates(list: &Location<'_>, field: &str, object: &Json) -> Vec<FieldPath> {
    let is_taken =
        |value: &Json| list.desired.as_array().into_iter().flatten().any(|item| item.get(field) == Some(value));
    let is_duplicate = |step: &&String| {
        let value = value_at(list.live, step).and_then(|item| item.get(field));
        item_index(list.desired, step).is_none() && value.is_some_and(is_taken)
    };
    item_steps(&list.path, object).iter().filter(is_duplicate).map(|step| list.child(step)).collect()
}

/// Live fields at or next to the rejected `field` that the manifest lacks and the message refers to.
fn excluded(parent: &Location<'_>, field: &str, detail: &str) -> Vec<FieldPath> {
    let is_union = detail.contains("more than");
    let is_blamed = |name: &str, value: &Json| {
        let excludes_field = parent.desired.get(field).is_some() && detail.contains(&format!("`{name}`"));
        name == field || excludes_field || is_union && value.is_object()
    };
    let fields = parent.live.as_object().into_iter().flatten();
    let leftovers = fields.filter(|(name, value)| parent.desired[name].is_null() && is_blamed(name, value));
    leftovers.map(|(name, _)| parent.child(&format!("f:{name}"))).collect()
}
