//! Evaluates a live field without revealing a secret.
//!
//! An expression sees only the masked manifest that `GetObject` shows, so not even a comparison can tell a secret. Its
//! result could then be wrong, so it is refused if it names every key on the way to a masked value.

use std::collections::BTreeSet;

use proto_model::decrypted;
use proto_model::difference::MASK;
use proto_model::health_check::Expression;
use proto_model::live_fields::{FieldReason, FieldValue};
use serde_json::Value as Json;

use super::secrets::Secrets;
use crate::limits;

/// `marks` are those of the desired manifest.
pub(crate) fn evaluate_masked(expression: &Expression, object: &Json, mut marks: BTreeSet<String>) -> FieldValue {
    marks.extend(decrypted::paths(&[object]));
    let marked: Vec<&Json> =
        marks.iter().flat_map(|mark| decrypted::select(object, mark)).map(|found| found.1).collect();
    let mut masked = Secrets::of_root(object, marks).mask(object);
    if let Some(status) = masked.get_mut("status") {
        mask_numbers(status, &marked);
    }
    if may_read_masked(expression.keys().as_ref(), object, &masked) {
        return Err(FieldReason::Secret.because("`value` may read a secret or a copy of one; choose another field"));
    }
    let text = expression.evaluate_scalar(&masked);
    let text = text.map_err(|error| FieldReason::Expression.because(format!("`value`: {error}")))?;
    let (bytes, max) = (text.len(), limits::LIVE_FIELD_BYTES_MAX);
    if bytes > max {
        return Err(FieldReason::TooLong.because(format!("the value is {bytes} bytes long, but the limit is {max}")));
    }
    Ok(text.into())
}

/// A controller may copy a secret number, such as a port or an account, into the status.
fn mask_numbers(value: &mut Json, marked: &[&Json]) {
    match value {
        Json::Number(number) if marked.iter().any(|secret| has_number(secret, &number.to_string())) => {
            *value = MASK.into()
        }
        Json::Array(items) => items.iter_mut().for_each(|item| mask_numbers(item, marked)),
        Json::Object(fields) => fields.values_mut().for_each(|field| mask_numbers(field, marked)),
        _ => {}
    }
}

fn has_number(secret: &Json, number: &str) -> bool {
    match secret {
        Json::Number(own) => own.to_string().as_str() == number,
        Json::String(text) => text == number,
        Json::Array(items) => items.iter().any(|item| has_number(item, number)),
        Json::Object(fields) => fields.values().any(|field| has_number(field, number)),
        Json::Null | Json::Bool(_) => false,
    }
}

/// `keys` is `None` if any key may be read.
fn may_read_masked(keys: Option<&BTreeSet<&str>>, plain: &Json, masked: &Json) -> bool {
    match (plain, masked) {
        (Json::Object(_), Json::Object(fields)) => fields.iter().any(|(key, field)| {
            keys.is_none_or(|keys| keys.contains(key.as_str())) && may_read_masked(keys, &plain[key], field)
        }),
        (Json::Array(plain), Json::Array(masked)) => {
            plain.iter().zip(masked).any(|(plain, masked)| may_read_masked(keys, plain, masked))
        }
        _ => plain != masked,
    }
}
