//! Compares two renderings of a chart and replaces the generated values with placeholders.
//!
//! | Field | First rendering | Second rendering | Template |
//! |---|---|---|---|
//! | `password` | `k3J9xQ2m` | `Zp81LmQa` | `drover-generated-0000` |
//! | `url` | `app:k3J9xQ2m@db` | `app:Zp81LmQa@db` | `app:drover-generated-0000@db` |
//! | an annotation | 64 hex digits | 64 others | `drover-checksum` |
//!
//! The passwords share no word, so each is a *whole* value, and is numbered first. The URLs share `app`, so they are split
//! into tokens, and only those that differ are replaced. Equal values get one number, which keeps the two fields consistent.

use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{Data, Node};
use proto_model::generated::{Certificates, GENERATED, TEMPLATE};
use proto_model::hook::Hook;
use proto_model::{ObjectPolicy, json_pointer};
use serde_json::Value as Json;

use super::{CERTIFICATE, CHECKSUM, NUMBER_DIGITS, Text, VALUE};
use crate::manifest::document::Manifest;
use crate::manifest::hooks;
use crate::rendered::GeneratedValues;

/// A shorter value could occur in other text by chance.
const SEARCHED_BYTES_MIN: usize = 8;
const DIFFERENCES_MAX: usize = 1_000;

/// A string field that differs between the renderings.
struct Difference {
    object: usize,
    pointer: String,
    first: Text,
    second: Text,
}

/// Turns `first` into the template, appends its generated values to `values`, and returns a note for each object that
/// has any. Fails if the renderings differ in something other than text, such as a name or the number of objects.
pub(crate) fn mask(
    first: &mut [Manifest],
    second: &[Manifest],
    values: &mut GeneratedValues,
) -> Result<Vec<Defect>, Defect> {
    let differences = compare(first, second)?;
    let mut found = FoundValues(values.texts.drain(..).map(|value| (value, String::new())).collect());
    let mut notes = std::collections::BTreeMap::new();
    // Whole values first, so that they are recognised inside other text whatever characters they contain.
    for current in differences.iter().filter(|current| !current.is_checksum() && current.is_whole()) {
        found.number(&current.first.plain, &current.second.plain);
    }
    let whole = found.0.clone();
    for current in &differences {
        let is_beside_certificate = differences
            .iter()
            .any(|other| other.object == current.object && other.first.plain.contains("BEGIN CERTIFICATE"));
        let masked =
            if current.is_checksum() { CHECKSUM.into() } else { found.replace(current, &whole, is_beside_certificate) };
        let Some(object) = first.get_mut(current.object) else { continue };
        if let Some(node) = node_at(&mut object.node, &current.pointer) {
            node.data = Data::Text(current.first.encode(masked));
        }
        hooks::set(&mut object.node, &["metadata", "annotations"], GENERATED, TEMPLATE);
        if !current.is_checksum() {
            let renewal = if is_beside_certificate {
                "; a rollout replaces certificates when their names change, and after two thirds of their lifetime"
            } else {
                ""
            };
            let message = format!(
                "{} has generated values, which each cluster gets once and keeps{renewal}",
                object.display_name()
            );
            notes.insert(current.object, object.defect([], message).as_note());
        }
    }
    let (ours, theirs): (Vec<String>, Vec<String>) = found.0.into_iter().unzip();
    let [issued, other] = [&ours, &theirs].map(|texts| Certificates::among(texts.iter().enumerate()));
    if let Some(note) = notes.values().next().filter(|_| issued.lacks_lifetime()) {
        let message = "the chart generates a certificate that has already expired; give it at least one day";
        return Err(Defect::new(&note.file, note.line, message));
    }
    values.certificate_attributes.extend(issued.attributes.intersection(&other.attributes).cloned());
    values.texts = ours;
    Ok(notes.into_values().collect())
}

fn compare(first: &mut [Manifest], second: &[Manifest]) -> Result<Vec<Difference>, Defect> {
    let next_step = "only generated text can be kept; set the value explicitly in the chart's values";
    if let Some(last) = first.last().or(second.last()).filter(|_| first.len() != second.len()) {
        return Err(last.defect([], format!("the number of objects differs between two renderings; {next_step}")));
    }
    let mut differences = Vec::new();
    for (object, (current, other)) in first.iter_mut().zip(second).enumerate() {
        if hooks::is_left_out(&current.node) {
            continue;
        }
        let (ours, theirs) = (current.node.to_json(), other.node.to_json());
        let mut pointers = Vec::new();
        differing(String::new(), &ours, &theirs, &mut pointers);
        for pointer in pointers {
            let texts =
                ours.pointer(&pointer).and_then(Json::as_str).zip(theirs.pointer(&pointer).and_then(Json::as_str));
            let is_identity = matches!(&*pointer, "/apiVersion" | "/kind" | "/metadata/name" | "/metadata/namespace");
            match texts {
                Some((a, b)) if pointer == "/metadata/name" && Hook::of(&ours).is_some() => {
                    hooks::set(&mut current.node, &["metadata"], "name", &stable_name(a, b));
                }
                Some((a, b)) if !is_identity && differences.len() < DIFFERENCES_MAX => {
                    let read = |text| Text::read(ours["kind"].as_str().unwrap_or_default(), &pointer, text);
                    differences.push(Difference { object, first: read(a), second: read(b), pointer });
                }
                None if !is_identity && ObjectPolicy::read_live(&ours).create_only => {}
                _ => {
                    let message =
                        format!("{}: {pointer} differs between two renderings; {next_step}", current.display_name());
                    return Err(current.defect([], message));
                }
            }
        }
    }
    Ok(differences)
}

/// Collects the pointers of the innermost values that differ.
fn differing(pointer: String, first: &Json, second: &Json, found: &mut Vec<String>) {
    match (first, second) {
        _ if first == second => {}
        (Json::Object(a), Json::Object(b)) if a.keys().eq(b.keys()) => {
            a.iter()
                .zip(b.values())
                .for_each(|((key, a), b)| differing(json_pointer::child(&pointer, key), a, b, found));
        }
        (Json::Array(a), Json::Array(b)) if a.len() == b.len() => {
            a.iter()
                .zip(b)
                .enumerate()
                .for_each(|(index, (a, b))| differing(format!("{pointer}/{index}"), a, b, found));
        }
        _ => found.push(pointer),
    }
}

/// A hook is recreated for each run anyway, so the random or time-based parts of its name are dropped.
fn stable_name(first: &str, second: &str) -> String {
    let is_stable = |(a, b): &(&str, &str)| a == b && !a.bytes().all(|byte| byte.is_ascii_digit());
    let parts = first.split('-').zip(second.split('-')).filter(is_stable);
    parts.map(|(part, _)| part).chain(["run"]).collect::<Vec<_>>().join("-")
}

impl Difference {
    fn is_metadata(&self) -> bool {
        self.pointer.contains("/metadata/annotations/") || self.pointer.contains("/metadata/labels/")
    }

    fn is_checksum(&self) -> bool {
        let text = &self.first.plain;
        self.is_metadata() && text.len() >= 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    /// Whether no fixed text surrounds the value. Timestamps in metadata count as one value, although their dates agree.
    fn is_whole(&self) -> bool {
        let (first, second) = (tokens(&self.first.plain, &[]), tokens(&self.second.plain, &[]));
        let second: std::collections::BTreeSet<&str> = second.into_iter().collect();
        let has_fixed_text = first.iter().any(|token| token.len() >= 3 && second.contains(token));
        !self.first.plain.contains(PEM_BEGIN) && (self.is_metadata() || !has_fixed_text)
    }
}

/// Each generated value, as the first and the second rendering have it.
#[derive(Default)]
struct FoundValues(Vec<(String, String)>);

impl FoundValues {
    fn number(&mut self, first: &str, second: &str) -> usize {
        self.0.iter().position(|(a, b)| a == first && b == second).unwrap_or_else(|| {
            self.0.push((first.to_owned(), second.to_owned()));
            self.0.len() - 1
        })
    }

    /// The field's text with placeholders. Where the two texts cannot be aligned, all of it is one value.
    fn replace(&mut self, field: &Difference, whole: &[(String, String)], is_beside_certificate: bool) -> String {
        let (first, second) = (field.first.plain.as_str(), field.second.plain.as_str());
        let searched = whole.iter().filter(|(a, b)| a.len().min(b.len()) >= SEARCHED_BYTES_MIN && a != first);
        let (in_first, in_second): (Vec<&str>, Vec<&str>) = searched
            .map(|(a, b)| (a.as_str(), b.as_str()))
            .filter(|(a, b)| first.contains(a) && second.contains(b))
            .unzip();
        let (ours, theirs) = (tokens(first, &in_first), tokens(second, &in_second));
        let is_aligned = ours.len() == theirs.len()
            && ours.iter().zip(&theirs).all(|(a, b)| a == b || is_value(a) && is_value(b))
            && (!field.is_whole() || !in_first.is_empty());
        let pairs = if is_aligned { ours.into_iter().zip(theirs).collect() } else { vec![(first, second)] };
        let masked = pairs.into_iter().map(|(a, b)| {
            let prefix = if is_beside_certificate && a.starts_with(PEM_BEGIN) { CERTIFICATE } else { VALUE };
            if a == b { a.to_owned() } else { format!("{prefix}{:0NUMBER_DIGITS$}", self.number(a, b)) }
        });
        masked.collect()
    }
}

const PEM_BEGIN: &str = "-----BEGIN ";

fn is_value(token: &str) -> bool {
    token.chars().count() > 1 || token.chars().all(is_word)
}

/// The alphabets of base64, UUIDs and bcrypt hashes.
fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || "+/_-.$".contains(character)
}

/// Splits text into known values, PEM blocks, words and single other characters.
fn tokens<'a>(mut text: &'a str, known: &[&str]) -> Vec<&'a str> {
    let known_at = |text: &str| known.iter().filter(|value| text.starts_with(**value)).map(|value| value.len()).max();
    let pem_at = |text: &str| {
        let footer = text.strip_prefix(PEM_BEGIN)?.split_once("-----END ")?.1;
        Some(text.len() - footer.split_once("-----")?.1.len())
    };
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let length = known_at(text).or_else(|| pem_at(text)).unwrap_or_else(|| {
            let ends =
                |(offset, character): &(usize, char)| !is_word(*character) || known_at(&text[*offset..]).is_some();
            text.char_indices().find(ends).map_or(text.len(), |(offset, _)| offset).max(first.len_utf8())
        });
        let (token, rest) = text.split_at(length);
        tokens.push(token);
        text = rest;
    }
    tokens
}

fn node_at<'a>(root: &'a mut Node, pointer: &str) -> Option<&'a mut Node> {
    pointer.split('/').skip(1).try_fold(root, |node, step| match &mut node.data {
        Data::List(items) => items.get_mut(step.parse::<usize>().ok()?),
        Data::Map(entries) => {
            let name = json_pointer::key(step);
            entries.iter_mut().find(|(key, _)| key.text == name).map(|(_, value)| value)
        }
        _ => None,
    })
}
