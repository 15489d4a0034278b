//! Removes the marked values of an object from a message about it.
//!
//! The API server, a webhook or a controller can quote only what the object holds. The search therefore uses the
//! fields' final values, after any transformation by a template.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use super::{paths, select};
use crate::difference::MASK;

/// A shorter part of a value would match ordinary words.
const TOKEN_BYTES_MIN: usize = 4;
/// From this length, a word is also hidden if it is only part of a value, as in a truncated quotation.
const FRAGMENT_BYTES_MIN: usize = 12;

/// Words of the API server that the spoke acts on. They stay even if a marked configuration file has them too.
const KEYWORDS: &str = "be change changed duplicate field forbidden have immutable invalid may more not one only \
                        required specified specify than to updates used value when";

/// The marked values of one object. `Debug` shows none of them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Redactor {
    values: Vec<String>,
    field_names: BTreeSet<String>,
}

impl Redactor {
    /// `None` if the object has no marked field.
    #[must_use]
    pub fn of(manifest: &Json) -> Option<Self> {
        let paths = paths(&[manifest]);
        if paths.is_empty() {
            return None;
        }
        Some(Self::of_values(manifest, paths.iter().flat_map(|path| select(manifest, path)).map(|(_, value)| value)))
    }

    /// For values that are marked elsewhere, such as in the owner of `manifest`.
    #[must_use]
    pub fn of_values<'a>(manifest: &Json, values: impl Iterator<Item = &'a Json>) -> Self {
        let mut redactor = Self::default();
        redactor.add_field_names(manifest);
        values.for_each(|value| redactor.add_values(value));
        redactor.values.sort_by_key(|value| Reverse(value.len()));
        redactor
    }

    fn add_field_names(&mut self, value: &Json) {
        match value {
            Json::Array(items) => items.iter().for_each(|item| self.add_field_names(item)),
            Json::Object(fields) => {
                self.field_names.extend(fields.keys().filter(|key| is_field_name(key)).map(|key| key.to_lowercase()));
                fields.values().for_each(|field| self.add_field_names(field));
            }
            _ => {}
        }
    }

    fn add_values(&mut self, value: &Json) {
        match value {
            Json::Null => {}
            Json::Bool(_) | Json::Number(_) => self.values.push(value.to_string()),
            Json::String(text) => {
                self.values.extend(STANDARD.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok()));
                self.values.push(text.clone());
            }
            Json::Array(items) => items.iter().for_each(|item| self.add_values(item)),
            Json::Object(fields) => {
                self.values.extend(fields.keys().filter(|key| !is_field_name(key)).cloned());
                fields.values().for_each(|field| self.add_values(field));
            }
        }
    }

    /// Replaces each value, and each word that has a part of one, with [`MASK`].
    #[must_use]
    pub fn redact(&self, message: &str) -> String {
        let mut message = message.to_owned();
        let has_symbols = |value: &&String| value.len() >= TOKEN_BYTES_MIN && !value.chars().all(char::is_alphanumeric);
        for value in self.values.iter().filter(has_symbols) {
            message = message.replace(value, MASK);
        }
        let all = self.values.join("\n").to_lowercase();
        let known: BTreeSet<&str> = tokens(&all).filter(|token| token.len() >= TOKEN_BYTES_MIN).collect();
        let is_public = |token: &str| self.field_names.contains(token) || KEYWORDS.split(' ').any(|word| word == token);
        let is_part = |token: &str| known.contains(token) || token.len() >= FRAGMENT_BYTES_MIN && all.contains(token);
        let redact_word = |word: &str| {
            let body = word.trim_end_matches([':', ';', ',']);
            let (lower, unquoted) = (body.to_lowercase(), body.trim_matches(['"', '\'', '`', '(', ')', '[', ']']));
            let is_value = !unquoted.is_empty() && !is_public(&lower) && self.values.iter().any(|one| one == unquoted);
            if is_value || tokens(&lower).any(|token| !is_public(token) && is_part(token)) {
                format!("{MASK}{}", &word[body.len()..])
            } else {
                word.to_owned()
            }
        };
        message.split(' ').map(redact_word).collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Debug for Redactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redactor").finish_non_exhaustive()
    }
}

/// Other keys, such as those of labels and data, can be secrets themselves.
fn is_field_name(key: &str) -> bool {
    key.starts_with(|first: char| first.is_ascii_lowercase()) && key.bytes().all(|byte| byte.is_ascii_alphabetic())
}

fn tokens(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric()).filter(|token| !token.is_empty())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decrypted::ANNOTATION;

    #[test]
    fn hides_whole_partial_and_decoded_values() {
        let manifest = json!({"metadata": {"annotations": {ANNOTATION: r#"["/data"]"#}}, "spec": {"image": "web:1"},
            "data": {"url": "pg://app:p@ss w0rd!@db", "token": "aHVudGVyMg==", "pin": 42, "cache": "immutable"}});
        let redactor = Redactor::of(&manifest).unwrap();
        for (message, expected) in [
            ("denied: pg://app:p@ss w0rd!@db is plain", "denied: *** is plain"),
            ("data.token: \"HUNTER2\": too weak", "data.token: ***: too weak"),
            ("pin 42 is short, unlike 421", "pin *** is short, unlike 421"),
            ("spec.image: web:1: field is immutable", "spec.image: web:1: field is immutable"),
        ] {
            assert_eq!(redactor.redact(message), expected);
        }
        assert!(Redactor::of(&json!({"data": {"a": "b"}})).is_none());
    }
}
