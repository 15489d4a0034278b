//! Finds variable references in a manifest.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use super::{Budget, Problem, escapes_dollars, is_flux, kind_of};
use crate::json_pointer;
use crate::variant::Binds;

/// The name by which a bundle lists `cluster.name` and `cluster.labels.x`.
pub const CLUSTER: &str = "cluster";

const CLUSTER_NAME: &str = "cluster.name";
const CLUSTER_LABELS: &str = "cluster.labels.";

/// The type that a reference produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Form {
    /// `${n}`: a string, or part of one.
    Text,
    /// `${n|int}`: a whole number.
    Int,
    /// `${n|bool}`: true or false.
    Bool,
    /// `${n|json}`: any JSON value.
    Json,
}

impl Form {
    const TYPED: [Self; 3] = [Self::Int, Self::Bool, Self::Json];

    /// The type name that follows `|` in a reference; `text` for an untyped one.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Int => "int",
            Self::Bool => "bool",
            Self::Json => "json",
        }
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Validates a variable name: a letter or `_`, then letters, digits, `_`, `-` and `.`. The prefix `cluster.` is
/// reserved.
/// The error is the violated rule, worded to follow the name.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if !name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_') {
        return Err("must begin with a letter or _");
    }
    if !name.bytes().all(|byte| is_name_byte(byte) && byte != b'/') {
        return Err("may contain only letters, digits, '_', '-' and '.'");
    }
    if name.starts_with("cluster.") {
        return Err("is reserved; list `cluster` instead");
    }
    Ok(())
}

// Variable names can contain label keys, which can contain `/`.
fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-./".contains(&byte)
}

/// A reference to a listed name in a text.
#[derive(Debug)]
pub(super) struct Reference {
    pub(super) range: Range<usize>,
    pub(super) name: String,
    pub(super) form: Form,
    /// The part of the text that replaces the reference when there is no value.
    pub(super) default: Option<Range<usize>>,
    /// False for an escape, and for a default whose name the bundle does not list.
    pub(super) is_listed: bool,
}

/// A scalar with at least one reference.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) pointer: String,
    /// The scalar's text, decoded if it is base64.
    pub(super) text: Vec<u8>,
    /// Whether the scalar is base64 of `text`.
    pub(super) encoded: bool,
    /// Whether it is the object's name or namespace.
    pub(super) identity: bool,
    pub(super) refs: Vec<Reference>,
}

/// Finds every scalar that contains a reference. An error includes the JSON pointer of the invalid scalar.
pub(super) fn sites(manifest: &Json, binds: &BTreeMap<String, Binds>) -> Result<Vec<Site>, (String, Problem)> {
    let is_secret = kind_of(manifest).is("", "Secret");
    let mut walk = Walk { binds, is_secret, pointer: String::new(), sites: Vec::new(), budget: Budget::default() };
    walk.value(manifest)?;
    Ok(walk.sites)
}

struct Walk<'a> {
    binds: &'a BTreeMap<String, Binds>,
    is_secret: bool,
    pointer: String,
    sites: Vec<Site>,
    /// For the pointers, of which each use of a variable gets a copy.
    budget: Budget,
}

impl Walk<'_> {
    fn value(&mut self, value: &Json) -> Result<(), (String, Problem)> {
        match value {
            Json::String(text) => {
                let site = self.scalar(text).map_err(|problem| (self.pointer.clone(), problem))?;
                self.sites.extend(site);
            }
            Json::Array(items) => {
                for (n, item) in items.iter().enumerate() {
                    self.member(&n.to_string(), item)?;
                }
            }
            Json::Object(map) => {
                for (key, member) in map {
                    self.member(key, member)?;
                }
            }
            Json::Null | Json::Bool(_) | Json::Number(_) => {}
        }
        Ok(())
    }

    fn member(&mut self, key: &str, value: &Json) -> Result<(), (String, Problem)> {
        let length = self.pointer.len();
        json_pointer::push(&mut self.pointer, key);
        self.value(value)?;
        self.pointer.truncate(length);
        Ok(())
    }

    fn scalar(&mut self, text: &str) -> Result<Option<Site>, Problem> {
        let pointer = self.pointer.as_str();
        if pointer == "/apiVersion" || pointer == "/kind" {
            return Ok(None);
        }
        // Binding would invalidate the MAC of these files.
        if self.is_secret && pointer.strip_prefix('/') == Some(crate::encrypted::FILES_FIELD) {
            return Ok(None);
        }
        let in_data = pointer.strip_prefix("/data/").is_some_and(|key| !key.contains('/'));
        let encoded = self.is_secret && in_data;
        let scanned = if encoded {
            match decode(text) {
                Some(decoded) => decoded,
                None if references(text.as_bytes(), self.binds).is_empty() => return Ok(None),
                None => return Err(Problem::NotBase64),
            }
        } else if text.contains("${") || escapes_dollars(self.binds) && text.contains("$$") {
            text.as_bytes().to_vec()
        } else {
            return Ok(None);
        };
        let refs = references(&scanned, self.binds);
        if refs.is_empty() {
            return Ok(None);
        }
        self.budget.spend(pointer.len().saturating_mul(refs.len()))?;
        let identity = pointer == "/metadata/name" || pointer == "/metadata/namespace";
        for reference in &refs {
            self.check(reference, identity, scanned.len())?;
        }
        Ok(Some(Site { pointer: pointer.to_owned(), text: scanned, encoded, identity, refs }))
    }

    fn check(&self, reference: &Reference, identity: bool, length: usize) -> Result<(), Problem> {
        let Reference { range, name, form, .. } = reference;
        if *form != Form::Text && *range != (0..length) {
            return Err(Problem::NotAlone { name: name.clone(), form: *form });
        }
        let is_allowed_in_names = name == CLUSTER_NAME || self.binds.get(name).is_some_and(|binds| binds.identity);
        if identity && !(is_allowed_in_names && reference.is_listed) {
            return Err(Problem::NotIdentity(if name.is_empty() { "$$".into() } else { name.clone() }));
        }
        if identity && *form != Form::Text {
            return Err(Problem::TypedIdentity(name.clone()));
        }
        Ok(())
    }
}

// Ignores line breaks, as the API server does.
fn decode(text: &str) -> Option<Vec<u8>> {
    if !text.contains(['\n', '\r']) {
        return STANDARD.decode(text).ok();
    }
    STANDARD.decode(text.replace(['\n', '\r'], "")).ok()
}

/// Returns the references to listed names, in order. Runs in linear time.
fn references(text: &[u8], binds: &BTreeMap<String, Binds>) -> Vec<Reference> {
    let mut found = Vec::new();
    let mut at = 0;
    let dollars = escapes_dollars(binds);
    while let Some(offset) = text[at..].windows(2).position(|pair| pair == b"${" || dollars && pair == b"$$") {
        let start = at + offset;
        at = start + 2;
        if text[start + 1] == b'$' {
            found.push(escape(start..at));
            continue;
        }
        let is_escaped = is_flux(binds) && !dollars && text[..start].ends_with(b"$");
        let flux = match is_flux(binds) {
            true if is_escaped => Some(escape(start - 1..at)),
            true => with_default(text, start, binds),
            false => None,
        };
        if let Some(reference) = flux.or_else(|| reference(text, start, binds)) {
            at = reference.range.end;
            found.push(reference);
        }
    }
    found
}

// Parses the reference at `start`, if it is well-formed and its name is listed.
fn reference(text: &[u8], start: usize, binds: &BTreeMap<String, Binds>) -> Option<Reference> {
    let rest = &text[start + 2..];
    let length = rest.iter().position(|byte| !is_name_byte(*byte))?;
    let (name, after) = rest.split_at(length);
    let (form, tail) = if after.starts_with(b"}") {
        (Form::Text, 1)
    } else {
        let suffix = after.strip_prefix(b"|")?;
        let closes =
            |form: &Form| suffix.strip_prefix(form.as_str().as_bytes()).is_some_and(|rest| rest.starts_with(b"}"));
        let form = Form::TYPED.into_iter().find(closes)?;
        (form, form.as_str().len() + 2)
    };
    let name = std::str::from_utf8(name).ok()?;
    let range = start..start + 2 + length + tail;
    is_listed(name, binds).then(|| Reference { range, name: name.to_owned(), form, default: None, is_listed: true })
}

// An escape gives its text without the first `$`.
fn escape(range: Range<usize>) -> Reference {
    let default = Some(range.start + 1..range.end);
    Reference { range, name: String::new(), form: Form::Text, default, is_listed: false }
}

// The reference with a default whose `${` is at `start`.
fn with_default(text: &[u8], start: usize, binds: &BTreeMap<String, Binds>) -> Option<Reference> {
    let (rest, form) = (&text[start + 2..], Form::Text);
    let (name, after) = rest.split_at(rest.iter().take_while(|byte| is_name_byte(**byte)).count());
    let name = std::str::from_utf8(name).ok()?.to_owned();
    let default = [":=", ":-", "="].iter().find_map(|operator| after.strip_prefix(operator.as_bytes()))?;
    let from = text.len() - default.len();
    // Stopping at the next reference keeps the scan linear. Nested references are not supported.
    let end = (from..text.len()).find(|at| text[*at] == b'}' || text[*at..].starts_with(b"${"))?;
    let is_listed = is_listed(&name, binds);
    let is_valid = text[end] == b'}' && !name.is_empty();
    is_valid.then_some(Reference { range: start..end + 1, name, form, default: Some(from..end), is_listed })
}

fn is_listed(name: &str, binds: &BTreeMap<String, Binds>) -> bool {
    let is_cluster_variable =
        name == CLUSTER_NAME || name.strip_prefix(CLUSTER_LABELS).is_some_and(|label| !label.is_empty());
    if is_cluster_variable { binds.contains_key(CLUSTER) } else { name != CLUSTER && binds.contains_key(name) }
}
