//! Makes checksum annotations follow late values.
//!
//! The hashed text is unknown, so a spoke cannot compute Helm's checksum. The annotation gets the checksum over the
//! placeholders and the values behind them, which together change exactly when the hashed text does. A value that only
//! Secrets have is left out where [`bind::stamp`] restarts the pods anyway, and one from a cluster's Secret always.

use std::collections::BTreeSet;

use hub_desired::desired::{LateValues, RenderInput, listed_name};
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{Data, Node};
use proto_model::generated::GENERATED;
use proto_model::{Settings, bind, json_pointer};
use serde_json::Value as Json;

use super::compare::Difference;
use crate::error::at_file;
use crate::generated::CHECKSUM;
use crate::late_cache::{Field, Shared};
use crate::manifest::document::Manifest;
use crate::manifest::hooks;

pub(super) fn among<'a>(differences: impl Iterator<Item = &'a Difference>) -> BTreeSet<Field> {
    differences.filter_map(Difference::checksum).collect()
}

/// Where the applied objects have variables.
#[derive(Default)]
struct Places {
    /// The variables outside the data of Secrets.
    public: BTreeSet<String>,
    /// Each Secret with the variables in its data.
    secrets: Vec<(Json, BTreeSet<String>)>,
}

impl Places {
    fn of(objects: &[Manifest], settings: &Settings) -> Self {
        let mut places = Self::default();
        for object in objects.iter().filter(|object| !hooks::is_left_out(&object.node)) {
            let (json, mut hidden) = (object.node.to_json(), BTreeSet::new());
            for used in bind::uses(&json, &settings.binds).into_iter().flatten() {
                let is_data = used.pointer.starts_with("/data/") || used.pointer.starts_with("/stringData/");
                let names = if is_data && json["kind"] == "Secret" { &mut hidden } else { &mut places.public };
                names.insert(used.name);
            }
            if !hidden.is_empty() {
                places.secrets.push((json, hidden));
            }
        }
        places
    }

    /// Whether the object's stamp covers a Secret with the variable.
    fn restarts(&self, object: &Json, name: &str, settings: &Settings) -> bool {
        self.secrets.iter().filter(|(_, names)| names.contains(name)).any(|(secret, _)| {
            let mut pair = [secret.clone(), object.clone()];
            bind::stamp(&mut pair, &[true, false], settings, &proto_model::Variables::default());
            pair[1] != *object
        })
    }
}

/// Appends references to the checksums that change with each variable, and refuses those that would reveal a value.
pub(super) fn follow(
    shared: &mut Shared,
    late: &LateValues,
    by_variable: &[BTreeSet<Field>],
    input: &RenderInput,
) -> Result<(), Vec<Defect>> {
    let settings = &input.settings;
    let (binds, places) = (&settings.binds, Places::of(&shared.objects, settings));
    let names_in =
        |object: &Manifest| bind::uses(&object.node.to_json(), binds).into_iter().flatten().map(|one| one.name);
    let is_generated = |object: &Manifest| object.node.at(["metadata", "annotations", GENERATED]).is_some();
    // A checksum over generated values differs in every run, which hides what else it covers.
    let is_config =
        |object: &&Manifest| matches!(object.node.get("kind").and_then(Node::text), Some("ConfigMap" | "Secret"));
    let configs = shared.objects.iter().filter(is_config);
    let beside_generated: BTreeSet<String> = configs.filter(|one| is_generated(one)).flat_map(names_in).collect();
    for (index, object) in shared.objects.iter_mut().enumerate() {
        if !is_generated(object) && by_variable.iter().flatten().all(|(other, _)| *other != index) {
            continue;
        }
        let (json, mut followed, mut revealed) = (object.node.to_json(), Vec::new(), BTreeSet::new());
        let mut has_references = false;
        visit(&mut object.node, String::new(), &mut |pointer, text| {
            let is_masked = text == CHECKSUM && pointer.contains("/metadata/annotations/");
            let field = (index, pointer);
            for (position, name) in late.names.keys().enumerate() {
                let changes = by_variable.get(position).is_some_and(|fields| fields.contains(&field));
                if changes || is_masked && beside_generated.contains(name) {
                    followed.push(field.clone());
                    if input.late_secrets().any(|secret| secret == name) {
                        continue;
                    }
                    if !places.public.contains(name) {
                        if places.restarts(&json, name, settings) {
                            continue;
                        }
                        revealed.insert(name);
                    }
                    text.push_str(&format!(" {name}=${{{name}}}"));
                    has_references = true;
                }
            }
        });
        // The object may be excluded from binding.
        if has_references && names_in(object).next().is_none() {
            continue;
        }
        shared.checksums.extend(followed);
        // The name and the labels of a cluster are no secrets.
        if let Some(name) = revealed.into_iter().find(|name| listed_name(name) != bind::CLUSTER) {
            let message = format!(
                "{}: a checksum annotation would show variable {name} in plain text, which no other field outside a \
                 Secret does; remove `late: true` from it",
                object.display_name()
            );
            return Err(vec![at_file(&object.file, message)]);
        }
    }
    Ok(())
}

fn visit(node: &mut Node, pointer: String, each: &mut dyn FnMut(String, &mut String)) {
    match &mut node.data {
        Data::Text(text) => each(pointer, text),
        Data::List(items) => {
            items.iter_mut().enumerate().for_each(|(at, item)| visit(item, format!("{pointer}/{at}"), each))
        }
        Data::Map(entries) => {
            entries.iter_mut().for_each(|(key, item)| visit(item, json_pointer::child(&pointer, &key.text), each))
        }
        _ => {}
    }
}
