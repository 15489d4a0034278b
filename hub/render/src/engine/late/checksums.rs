//! Makes checksum annotations follow late values.
//!
//! The hashed text is unknown, so a spoke cannot compute Helm's checksum. The annotation gets the checksum over the
//! placeholders and the values behind them, which together change exactly when the hashed text does.

use std::collections::BTreeSet;

use hub_core::desired::LateValues;
use hub_core::desired::early_binding::ListedVariables;
use hub_core::source::yaml::{Data, Node};
use proto_model::bind;
use proto_model::generated::GENERATED;

use super::compare::Difference;
use crate::generated::{CHECKSUM, child_pointer};
use crate::late_cache::{Field, Shared};
use crate::manifest::document::Manifest;

pub(super) fn among<'a>(differences: impl Iterator<Item = &'a Difference>) -> BTreeSet<Field> {
    differences.filter_map(Difference::checksum).collect()
}

/// Appends references to the checksums that change with each variable. One over a value that no object has is not a
/// checksum of bound content, and stays a difference.
pub(super) fn follow(shared: &mut Shared, late: &LateValues, by_variable: &[BTreeSet<Field>], binds: &ListedVariables) {
    let names_in =
        |object: &Manifest| bind::uses(&object.node.to_json(), binds).into_iter().flatten().map(|one| one.name);
    let is_generated = |object: &Manifest| object.node.at(["metadata", "annotations", GENERATED]).is_some();
    let used: BTreeSet<String> = shared.objects.iter().flat_map(names_in).collect();
    // A checksum over generated values differs in every run, which hides what else it covers.
    let is_config =
        |object: &&Manifest| matches!(object.node.get("kind").and_then(Node::text), Some("ConfigMap" | "Secret"));
    let configs = shared.objects.iter().filter(is_config);
    let beside_generated: BTreeSet<String> = configs.filter(|one| is_generated(one)).flat_map(names_in).collect();
    for (index, object) in shared.objects.iter_mut().enumerate() {
        if !is_generated(object) && by_variable.iter().flatten().all(|(other, _)| *other != index) {
            continue;
        }
        let mut followed = Vec::new();
        visit(&mut object.node, String::new(), &mut |pointer, text| {
            let is_masked = text == CHECKSUM && pointer.contains("/metadata/annotations/");
            let field = (index, pointer);
            for (position, name) in late.names.keys().enumerate().filter(|(_, name)| used.contains(*name)) {
                let changes = by_variable.get(position).is_some_and(|fields| fields.contains(&field));
                if changes || is_masked && beside_generated.contains(name) {
                    text.push_str(&format!(" {name}=${{{name}}}"));
                    followed.push(field.clone());
                }
            }
        });
        // The object may be excluded from binding.
        if names_in(object).next().is_some() {
            shared.checksums.extend(followed);
        }
    }
}

fn visit(node: &mut Node, pointer: String, each: &mut dyn FnMut(String, &mut String)) {
    match &mut node.data {
        Data::Text(text) => each(pointer, text),
        Data::List(items) => {
            items.iter_mut().enumerate().for_each(|(at, item)| visit(item, format!("{pointer}/{at}"), each))
        }
        Data::Map(entries) => {
            entries.iter_mut().for_each(|(key, item)| visit(item, child_pointer(&pointer, &key.text), each))
        }
        _ => {}
    }
}
