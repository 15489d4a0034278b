//! Fills in the templates in the keys of Helm values. A bundle binds no variable in a key, so the cluster must be known.

use proto_model::json_pointer;
use serde_json::Value as Json;

use crate::context::{Context, Labels};
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::selectors::{NAME_LABEL, named_cluster};
use crate::unit::Unit;
use crate::values;

/// `translate` turns Fleet's template into text with `${cluster.…}`. A key that stays open disables the unit.
pub(super) fn fill(
    context: &Context<'_>,
    unit: &mut Unit,
    field: &Field<'_>,
    values: &mut Json,
    translate: impl Fn(&str) -> Option<String>,
) {
    if values::find_key(values, "", "${").is_none() {
        return;
    }
    // All selectors of a unit name the same cluster, or none does.
    let labels = unit.selectors.first().and_then(named_cluster).and_then(|name| {
        context.known_clusters().into_values().find(|labels| labels.get(NAME_LABEL).is_some_and(|own| own == name))
    });
    let (labels, mut open) = (labels.unwrap_or_default(), Vec::new());
    rename(values, "", &|key| bind(&translate(key)?, &labels), &mut open);
    if open.is_empty() {
        let text = "templates in keys were filled in; import with --update when a cluster's labels change";
        context.report([field.finding(Level::Note, text).because(Cause::Template)]);
    } else {
        let advice = format!(
            "cannot fill in the key {}; target the cluster by name and add its labels to its Cluster, or write the \
             key in `overrides`",
            open.join(", ")
        );
        unit.blockers.push(field.finding(Level::Disabled, &advice).because(Cause::Template));
    }
}

/// `None` if the text needs a label that is not known.
fn bind(mut rest: &str, labels: &Labels) -> Option<String> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${cluster.") {
        let (reference, after) = after.split_once('}')?;
        text.push_str(before);
        text.push_str(labels.get(reference.strip_prefix("labels.").unwrap_or(NAME_LABEL))?);
        rest = after;
    }
    Some(text + rest)
}

/// Adds to `open` the keys that get no name, or that of another key.
fn rename(value: &mut Json, pointer: &str, name: &dyn Fn(&str) -> Option<String>, open: &mut Vec<String>) {
    match value {
        Json::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                rename(item, &format!("{pointer}/{index}"), name, open);
            }
        }
        Json::Object(map) => {
            for (key, mut item) in std::mem::take(map) {
                let (pointer, new) =
                    (json_pointer::child(pointer, &key), name(&key).filter(|new| !map.contains_key(new)));
                rename(&mut item, &pointer, name, open);
                open.extend(new.is_none().then_some(pointer));
                map.insert(new.unwrap_or(key), item);
            }
        }
        _ => {}
    }
}
