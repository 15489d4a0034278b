//! Chooses the placeholders of late variables, and turns them into references in a program's output.
//!
//! Checksums and the names of generated objects are computed over placeholders, so changing their form restarts pods.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::desired::LateValues;
use hub_desired::source::yaml::{Data, Node};
use proto_model::Digest;
use proto_model::bind::Form;

use super::literals::Literals;
use crate::manifest::document::Manifest;

/// Numbers start here, so that they are valid ports and Helm prints them without an exponent.
const NUMBER_MIN: u32 = 40_000;
const NUMBERS: u32 = 20_000;
/// If no attempt finds a free placeholder, the comparison reports the collision.
const ATTEMPTS: u8 = 32;

/// Two placeholders for each variable. Text is a DNS label that YAML never quotes.
pub(super) fn choose(late: &LateValues, literals: &Literals) -> (Vec<String>, Vec<String>) {
    let mut taken = BTreeSet::new();
    let mut next = |name: &str, form: Form| {
        let candidate = |attempt: u8| {
            let digest = Digest::of_parts([name.as_bytes(), &[attempt]]);
            match form {
                Form::Int => {
                    (NUMBER_MIN + u32::from(u16::from_be_bytes([digest.0[0], digest.0[1]])) % NUMBERS).to_string()
                }
                _ => format!("zq{}z", &digest.to_string()[..8]),
            }
        };
        let free = (0..ATTEMPTS).map(candidate).find(|one| !literals.has_part(one) && taken.insert(one.clone()));
        free.unwrap_or_else(|| candidate(0))
    };
    late.names.iter().map(|(name, form)| (next(name, *form), next(name, *form))).unzip()
}

pub(super) fn to_references(objects: &mut [Manifest], late: &LateValues, placeholders: &[String]) {
    let pairs: Vec<(&String, &String)> = late.names.keys().zip(placeholders).collect();
    for Manifest { node, .. } in objects {
        let is_secret = node.get("kind").and_then(Node::text) == Some("Secret");
        let Data::Map(fields) = &mut node.data else { continue };
        for (key, field) in fields {
            replace_in(field, &pairs, is_secret && key.text == "data");
        }
    }
}

fn replace_in(node: &mut Node, pairs: &[(&String, &String)], is_base64: bool) {
    match &mut node.data {
        Data::List(items) => items.iter_mut().for_each(|item| replace_in(item, pairs, is_base64)),
        Data::Map(entries) => entries.iter_mut().for_each(|(_, item)| replace_in(item, pairs, is_base64)),
        Data::Text(text) if is_base64 => {
            let plain = decode(text).and_then(|bytes| String::from_utf8(bytes).ok());
            if let Some(changed) = plain.and_then(|plain| replaced(&plain, pairs)) {
                *text = STANDARD.encode(changed);
            }
        }
        Data::Text(text) => {
            if let Some(changed) = replaced(text, pairs) {
                *text = changed;
            }
        }
        Data::Number(_, written) => {
            if let Some((name, _)) = pairs.iter().find(|(_, placeholder)| **placeholder == *written) {
                node.data = Data::Text(format!("${{{name}|int}}"));
            }
        }
        Data::Null | Data::Bool(..) => {}
    }
}

/// Kustomize breaks long base64 into lines.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.replace(['\n', '\r'], "")).ok()
}

/// `None` if the text has no placeholder.
fn replaced(text: &str, pairs: &[(&String, &String)]) -> Option<String> {
    let present = pairs.iter().filter(|(_, placeholder)| text.contains(placeholder.as_str()));
    present.fold(None, |changed: Option<String>, (name, placeholder)| {
        Some(changed.as_deref().unwrap_or(text).replace(placeholder.as_str(), &format!("${{{name}}}")))
    })
}
