//! Finds the `${…}` in an object that binding leaves as they are, and the names that the object defines for itself.
//! `unlisted_variables` decides which of them were meant for Drover.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::bind::{self, CLUSTER, check_name};
use proto_model::object::annotation;
use proto_model::variant::Binds;
use proto_model::{GroupKind, crd, encrypted};
use serde_json::Value as Json;

/// The length of a reference, and the number of different ones that are kept for an object.
const REFERENCE_BYTES_MAX: usize = 400;
const LITERALS_MAX: usize = 1_000;

/// The endings of keys whose language has a `${…}` of its own.
const CODE_KEYS: [&str; 9] = [".js", ".mjs", ".cjs", ".ts", ".html", ".groovy", ".tf", ".hcl", ".vrl"];
const SHELL_KEYS: [&str; 4] = [".sh", ".bash", "script", "/command"];
const SHELL_WORDS: [&str; 7] = ["set -e", "; then", "; do", "echo ", "export ", "exec ", "$("];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Plain,
    /// `${name|int}`, which only Drover reads.
    Typed,
    /// `${name:=default}`.
    Default,
    Spaces,
    UnknownType,
    /// Anything else after the name, as in `${name%suffix}`.
    Operation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// An object's name or namespace, or a container's image, where nothing else expands it.
    Identifier,
    Text,
    Script,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Literal {
    pub(super) name: String,
    pub(super) shape: Shape,
    pub(super) place: Place,
    /// Of the first field that has it.
    pub(super) pointer: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Literals {
    pub(super) references: Box<[Literal]>,
    /// The names of its environment variables and of keys that can become one, separated by spaces.
    pub(super) environment: Box<str>,
}

impl Literals {
    pub(super) fn of(manifest: &Json, kind: &GroupKind, binds: &BTreeMap<String, Binds>) -> Self {
        if kind.kind == crd::KIND || proto_model::ansible::is_file(kind) {
            return Self::default();
        }
        let is_bound = annotation(manifest, bind::BIND_ANNOTATION).is_none() && !bind::disables_substitution(manifest);
        let is_secret = kind.is("", "Secret");
        let mut scan = Scan { binds, is_bound, is_secret, found: BTreeMap::new(), environment: BTreeSet::new() };
        scan.value(manifest, &mut String::new());
        for field in ["data", "stringData"] {
            let entries = manifest.get(field).and_then(Json::as_object).into_iter().flatten();
            entries.filter(|(key, _)| is_upper_case(key)).for_each(|(key, value)| scan.define(key, value));
        }
        let references = scan.found.into_iter();
        Self {
            references: references
                .map(|((name, shape, place), pointer)| Literal { name, shape, place, pointer })
                .collect(),
            environment: Vec::from_iter(scan.environment).join(" ").into(),
        }
    }
}

pub(super) fn is_upper_case(name: &str) -> bool {
    !name.contains(char::is_lowercase)
}

/// The name under which a bundle lists a reference.
pub(super) fn listed_as(name: &str) -> &str {
    if name.starts_with("cluster.") { CLUSTER } else { name }
}

/// The names of all references in a text.
pub(super) fn names(text: &str) -> impl Iterator<Item = &str> {
    references(text).map(|(name, _)| name)
}

fn references(text: &str) -> impl Iterator<Item = (&str, Shape)> {
    let starts = text.match_indices("${").filter(|(at, _)| !text[..*at].ends_with('$'));
    starts.filter_map(|(at, _)| {
        let rest = &text[at + 2..];
        parse(rest[..rest.floor_char_boundary(REFERENCE_BYTES_MAX)].split_once('}')?.0)
    })
}

fn parse(written: &str) -> Option<(&str, Shape)> {
    let is_built_in = written.trim_start().starts_with("cluster.");
    let ends_name = |c: char| "|:=%#^,".contains(c) || c == '/' && !is_built_in;
    let (padded, rest) = written.split_at(written.find(ends_name).unwrap_or(written.len()));
    let name = padded.trim();
    if check_name(name).is_err() && (!is_built_in || name.contains(|c: char| !c.is_ascii_graphic())) {
        return None;
    }
    let form = rest.strip_prefix('|').map(str::trim).filter(|form| form.chars().all(char::is_alphabetic));
    let shape = match form {
        Some("int" | "bool" | "json") if written.contains(' ') => Shape::Spaces,
        Some("int" | "bool" | "json") => Shape::Typed,
        Some(_) => Shape::UnknownType,
        None if rest.is_empty() && name == padded => Shape::Plain,
        None if rest.is_empty() => Shape::Spaces,
        None if [":=", ":-", "="].iter().any(|operator| rest.starts_with(operator)) => Shape::Default,
        None => Shape::Operation,
    };
    Some((name, shape))
}

/// The names that a shell script sets. `name=${name}` sets nothing of its own.
fn assigned(script: &str) -> BTreeSet<&str> {
    let (mut found, mut is_declaring) = (BTreeSet::new(), false);
    for word in script.split_inclusive([' ', '\t', '\n', ';', '(']) {
        let token = word.trim_end_matches([' ', '\t', '\n', '\r', ';', '(']);
        match token.split_once('=') {
            Some((name, value)) if names(value).all(|used| used != name) => drop(found.insert(name)),
            None if is_declaring => drop(found.insert(token)),
            _ => {}
        }
        is_declaring =
            (is_declaring || matches!(token, "for" | "read" | "local")) && word.ends_with(' ') && token != "in";
    }
    found
}

struct Scan<'a> {
    binds: &'a BTreeMap<String, Binds>,
    is_bound: bool,
    is_secret: bool,
    found: BTreeMap<(String, Shape, Place), String>,
    environment: BTreeSet<&'a str>,
}

impl<'a> Scan<'a> {
    fn value(&mut self, value: &'a Json, pointer: &mut String) {
        let length = pointer.len();
        match value {
            Json::String(text) if self.is_secret && pointer.starts_with("/data/") => {
                let decoded = STANDARD.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                self.text(decoded.as_deref().unwrap_or(text), pointer);
            }
            Json::String(text) => self.text(text, pointer),
            Json::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    if let Some(name) = item["name"].as_str().filter(|_| pointer.ends_with("/env")) {
                        self.define(name, &item["value"]);
                    }
                    pointer.extend(["/", &index.to_string()]);
                    self.value(item, pointer);
                    pointer.truncate(length);
                }
            }
            Json::Object(map) => {
                for (key, item) in map.iter().filter(|(key, _)| *key != encrypted::FILES_FIELD) {
                    pointer.extend(["/", key]);
                    self.value(item, pointer);
                    pointer.truncate(length);
                }
            }
            _ => {}
        }
    }

    fn define(&mut self, name: &'a str, value: &Json) {
        let is_circular = names(value.as_str().unwrap_or_default()).any(|used| used == name);
        self.environment.extend((!is_circular).then_some(name));
    }

    fn text(&mut self, text: &str, pointer: &str) {
        if !self.is_bound || !text.contains("${") {
            return;
        }
        let Some(place) = place(text, pointer) else { return };
        let own = if place == Place::Script { assigned(text) } else { BTreeSet::new() };
        for (name, shape) in references(text).filter(|(name, _)| !own.contains(name)) {
            if !self.is_replaced(name, shape) && self.found.len() < LITERALS_MAX {
                self.found.entry((name.to_owned(), shape, place)).or_insert_with(|| pointer.to_owned());
            }
        }
    }

    fn is_replaced(&self, name: &str, shape: Shape) -> bool {
        let exists = listed_as(name) != CLUSTER || name == "cluster.name" || name.starts_with("cluster.labels.");
        let is_read =
            matches!(shape, Shape::Plain | Shape::Typed) || shape == Shape::Default && bind::is_flux(self.binds);
        exists && is_read && self.binds.contains_key(listed_as(name))
    }
}

/// `None` for code and for a Grafana dashboard.
fn place(text: &str, pointer: &str) -> Option<Place> {
    if CODE_KEYS.iter().any(|end| pointer.ends_with(end))
        || text.contains("\"panels\"")
        || text.contains("\"templating\"")
    {
        return None;
    }
    let is_image = pointer.ends_with("/image") && pointer.contains("ontainers/");
    if is_image || matches!(pointer, "/metadata/name" | "/metadata/namespace") {
        return Some(Place::Identifier);
    }
    let is_command = (pointer.contains("/command/") || pointer.contains("/args/")) && !text.starts_with('-');
    let is_script = is_command
        || text.trim_start().starts_with("#!")
        || SHELL_KEYS.iter().any(|end| pointer.ends_with(end))
        || SHELL_WORDS.iter().any(|word| text.contains(word));
    Some(if is_script { Place::Script } else { Place::Text })
}
