//! Compares what a spoke would make of the shared rendering with a rendering that had the real values.
//!
//! **Invariant:** a message never quotes the value of a field, which may be a Secret's.

use std::collections::BTreeMap;
use std::mem::discriminant;

use hub_desired::desired::{Engine, RenderInput};
use hub_desired::source::catalog::Defect;
use proto_model::bind::{self, BindError, Form};
use proto_model::hook::Hook;
use proto_model::{Value, Variables, json_pointer};
use serde_json::Value as Json;

use super::placeholders::decode;
use crate::error::at_file;
use crate::generated::CHECKSUM;
use crate::late_cache::Field;
use crate::manifest::document::Manifest;
use crate::manifest::hooks;

/// The length and alphabet of the hash in the name of a Kustomize generator's object.
const GENERATOR_HASH: (usize, &str) = (10, "2456789bcdfghkmt");
/// The same for a hook with `generateName`.
const HOOK_HASH: (usize, &str) = (8, "0123456789abcdef");
const CHECKSUM_DIGITS_MIN: usize = 7;

#[derive(Clone, Copy, PartialEq)]
enum Change {
    Presence,
    Type,
    /// The field depends on a value that it does not contain.
    Value,
    /// The field has the placeholder unchanged, but not the value.
    Altered,
    /// The same for a value with characters that mean something in YAML.
    Syntax,
    Exponent,
    /// The value contains a reference, which early binding resolves in the program's output.
    Reference,
    Checksum,
}

pub(super) struct Difference {
    /// The index of the shared object; `None` if only the real rendering has it.
    index: Option<usize>,
    file: String,
    object: String,
    pointer: String,
    change: Change,
}

impl Difference {
    pub(super) fn checksum(&self) -> Option<Field> {
        Some((self.index.filter(|_| self.change == Change::Checksum)?, self.pointer.clone()))
    }

    pub(super) fn defect(&self, cluster: &str, advice: &str) -> Defect {
        let cause = match self.change {
            Change::Presence => "the value decides its name or whether it exists;",
            Change::Type => "the value changes its type; quote it in the template, use |int for a number, or",
            Change::Value => "the rendering branches on the value, looks it up, or hashes, encodes or truncates it;",
            Change::Altered => "the rendering copies some values but changes this one, as trunc, lower and replace do;",
            Change::Syntax => {
                "the value is read as YAML syntax, escaped or trimmed; add `| quote` if the template lacks it, or"
            }
            Change::Exponent => "Helm prints a large number with an exponent; add `| int64` in the template, or",
            Change::Reference => "the value contains a variable reference; take that out, or",
            Change::Checksum => "the checksum cannot follow the value, as in an object that is excluded from binding;",
        };
        let Self { object, pointer, .. } = self;
        at_file(&self.file, format!("{object}: {pointer} cannot be bound late for cluster {cluster}: {cause} {advice}"))
    }
}

/// An object after binding.
struct Bound<'a> {
    index: usize,
    source: &'a Manifest,
    json: Json,
}

pub(super) fn differences(
    input: &RenderInput,
    shared: &[Manifest],
    real: &[Manifest],
    values: &Variables,
) -> Result<Vec<Difference>, Defect> {
    let (ours, mut theirs) = (bind_all(input, shared, values)?, bind_all(input, real, values)?);
    let (mut pairs, mut found) = (Vec::new(), Vec::new());
    let mut add = |object: &Bound<'_>, index, pointer: &str, change| {
        let (file, object) = (object.source.file.clone(), object.source.display_name());
        found.push(Difference { index, file, object, pointer: pointer.to_owned(), change });
    };
    for (key, group) in &ours {
        let others = theirs.entry(key.clone()).or_default();
        for own in group {
            match others.is_empty() {
                true => add(own, Some(own.index), "/metadata/name", Change::Presence),
                false => pairs.push((own, others.remove(0))),
            }
        }
    }
    theirs.values().flatten().for_each(|other| add(other, None, "/metadata/name", Change::Presence));
    let names = pairs.iter().map(|(own, other)| (name(&other.json), name(&own.json)));
    let renamed: Vec<(&str, &str)> = names.filter(|(real, own)| real != own).collect();
    for (own, other) in &pairs {
        let mut walk = Walk { values, renamed: &renamed, is_secret: own.json["kind"] == "Secret", found: Vec::new() };
        walk.compare(String::new(), &own.json, &other.json);
        walk.found.iter().for_each(|(pointer, change)| add(own, Some(own.index), pointer, *change));
    }
    Ok(found)
}

/// Binds the objects that are applied, and groups them by [`key`].
fn bind_all<'a>(
    input: &RenderInput,
    objects: &'a [Manifest],
    values: &Variables,
) -> Result<BTreeMap<String, Vec<Bound<'a>>>, Defect> {
    let (binds, mut all) = (&input.settings.binds, BTreeMap::<String, Vec<Bound<'a>>>::new());
    for (index, source) in objects.iter().enumerate().filter(|(_, object)| !hooks::is_left_out(&object.node)) {
        let invalid = |error: BindError| source.defect([], error.to_string());
        let (mut json, mut table) = (source.node.to_json(), values.clone());
        let uses = bind::uses(&json, binds).map_err(invalid)?;
        // The chart's own references need only be the same on both sides. In reverse, so that a typed one chooses.
        for used in uses.iter().rev().filter(|used| used.form != Form::Json).chain(&uses) {
            table.0.entry(used.name.clone()).or_insert_with(|| match used.form {
                Form::Text => Value::Text(format!("\"{}\"", used.name)),
                Form::Bool => Value::Bool(true),
                Form::Int | Form::Json => Value::Number("1".into()),
            });
        }
        if !uses.is_empty() || bind::is_flux(binds) {
            json = bind::bind(&json, &table, binds).map_err(invalid)?;
        }
        all.entry(key(input, &json)).or_default().push(Bound { index, source, json });
    }
    Ok(all)
}

fn name(object: &Json) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Identifies an object without the hash in its name, if a new value reaches it under the old name too: a generator's
/// object is updated and restarts its pods, and a hook runs again.
fn key(input: &RenderInput, object: &Json) -> String {
    let is_generated = matches!(input.engine, Engine::Kustomize { .. })
        && matches!(object["kind"].as_str(), Some("ConfigMap" | "Secret"))
        && object["immutable"] != true;
    let hash = if is_generated { Some(GENERATOR_HASH) } else { Hook::of(object).map(|_| HOOK_HASH) };
    let base = hash.and_then(|(length, alphabet)| {
        let (base, hash) = name(object).split_at_checked(name(object).len().checked_sub(length)?)?;
        (base.ends_with('-') && hash.chars().all(|one| alphabet.contains(one))).then_some(base)
    });
    format!("{} {} {}", object["kind"], object["metadata"]["namespace"], base.unwrap_or(name(object)))
}

struct Walk<'a> {
    values: &'a Variables,
    /// Names with a hash: the real one and the shared one.
    renamed: &'a [(&'a str, &'a str)],
    is_secret: bool,
    found: Vec<(String, Change)>,
}

impl Walk<'_> {
    /// The likely reason why two texts differ. It only chooses the message.
    fn cause(&self, own: &str, real: &str, is_base64: bool) -> Change {
        let plain = |text: &str| match decode(text).filter(|_| is_base64) {
            Some(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            None => text.to_owned(),
        };
        let (own, real) = (plain(own), plain(real));
        let is_lost = |part: &str| own.matches(part).count() > real.matches(part).count();
        for value in self.values.0.values().map(Value::text).filter(|value| !value.is_empty() && own.contains(*value)) {
            if self.values.0.keys().any(|name| value.contains(&format!("${{{name}}}"))) {
                return Change::Reference;
            }
            if is_lost(value) {
                let has_syntax = value.contains(" #")
                    || value.contains(['\n', '\\', '"', '\''])
                    || value.starts_with(['&', '!', '|', '>'])
                    || value.trim() != value;
                return match value.parse::<i64>() {
                    Ok(_) if real.contains("e+") => Change::Exponent,
                    _ if has_syntax && !is_base64 => Change::Syntax,
                    _ if value.contains("${") => Change::Reference,
                    _ => Change::Altered,
                };
            }
        }
        Change::Value
    }

    fn compare(&mut self, pointer: String, own: &Json, real: &Json) {
        match (own, real) {
            _ if own == real => {}
            (Json::Object(own), Json::Object(real)) => {
                let extra = real.keys().find(|key| !own.contains_key(*key));
                let unmatched = extra.or_else(|| own.keys().find(|key| !real.contains_key(*key)));
                self.found.extend(unmatched.map(|key| (json_pointer::child(&pointer, key), Change::Presence)));
                for (key, own, real) in own.iter().filter_map(|(key, own)| Some((key, own, real.get(key)?))) {
                    self.compare(json_pointer::child(&pointer, key), own, real);
                }
            }
            (Json::Array(own), Json::Array(real)) if own.len() == real.len() => {
                for (index, (own, real)) in own.iter().zip(real).enumerate() {
                    self.compare(format!("{pointer}/{index}"), own, real);
                }
            }
            (Json::String(own), Json::String(real)) => {
                let is_base64 = self.is_secret && pointer.starts_with("/data/");
                let is_same = is_base64 && decode(own).is_some_and(|bytes| Some(bytes) == decode(real));
                if !is_same && !self.renamed.contains(&(real.as_str(), own.as_str())) {
                    let change = if is_checksum(&pointer, own, real) {
                        Change::Checksum
                    } else {
                        self.cause(own, real, is_base64)
                    };
                    self.found.push((pointer, change));
                }
            }
            // YAML reads a short hash without quotes as a number if it happens to look like one.
            (Json::String(own), Json::Number(_)) if is_checksum(&pointer, own, first_word(own)) => {
                self.found.push((pointer, Change::Checksum));
            }
            _ if discriminant(own) == discriminant(real) => self.found.push((pointer, Change::Value)),
            _ => self.found.push((pointer, Change::Type)),
        }
    }
}

/// Only the key tells a checksum, which nothing reads, from an identifier that is derived from the value.
fn is_checksum(pointer: &str, own: &str, real: &str) -> bool {
    let Some((parent, key)) = pointer.rsplit_once("/metadata/annotations/") else { return false };
    let key = key.to_lowercase();
    let mut words = key.split(|one: char| !one.is_ascii_alphabetic());
    let is_named =
        key.contains("checksum") || !parent.is_empty() && words.any(|word| word.ends_with("hash") || word == "sha");
    let is_hash = |text: &str| text.len() >= CHECKSUM_DIGITS_MIN && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let own = first_word(own);
    own == CHECKSUM && real == CHECKSUM || is_named && is_hash(own) && is_hash(real)
}

/// A checksum without the values that follow it.
fn first_word(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default()
}
