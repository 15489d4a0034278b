//! Checks that a value from a cluster has neither named an object nor been read as YAML syntax.
//!
//! Only a suspicious value costs anything: one that also occurs in a name, or has punctuation. The input is then
//! rendered again with a harmless neighbour of that value, and the results are compared.

use hub_desired::desired::{Engine, RenderInput};
use proto_model::{Identity, Value};
use serde_json::Value as Json;

use crate::error::{RenderError, at_file, hold_bundle};
use crate::rendered::Rendered;

/// Charts truncate names, so only the start of a value is searched for.
const SEARCHED_CHARS_MAX: usize = 8;
/// The length of the hash that Kustomize appends to a generated object's name.
const HASH_BYTES: usize = 10;

pub(crate) fn check(
    input: &RenderInput,
    rendered: &Rendered,
    render: impl Fn(&RenderInput) -> Result<Rendered, RenderError>,
) -> Result<(), RenderError> {
    // An instance fills in a template that has been checked.
    for (name, value) in
        input.early.0.iter().filter(|(name, _)| input.instance.is_none() && input.supplied.contains(*name))
    {
        let text = value.text();
        let control = |other: String| {
            let mut control = input.clone();
            control.early.0.insert(name.clone(), Value::Text(other));
            match render(&control) {
                Err(error) if error.is_transient => Err(error),
                result => Ok(result.ok()),
            }
        };
        let refuse = |problem: String| {
            let message = format!("variable {name} from the cluster {problem}");
            Err(hold_bundle(input, vec![at_file(&input.path, message)]).into())
        };
        let start: String = letters_and_digits(text).chars().take(SEARCHED_CHARS_MAX).collect();
        let mut named = identities(input, rendered);
        named.retain(|one| [&one.name, &one.namespace].iter().any(|part| letters_and_digits(part).contains(&start)));
        if !start.is_empty() && !named.is_empty() {
            let others = control(neighbour(text))?.map(|other| identities(input, &other)).unwrap_or_default();
            if let Some(object) = named.iter().find(|one| !others.contains(one)) {
                return refuse(format!("appears in the name or namespace of a {}; set it in Git", object.kind));
            }
        }
        let plain = without_syntax(text);
        if plain != text && control(plain)?.is_none_or(|other| shapes(&other) != shapes(rendered)) {
            return refuse("has punctuation that changes the structure of an object; quote it in the template".into());
        }
    }
    Ok(())
}

fn letters_and_digits(text: &str) -> String {
    text.to_ascii_lowercase().chars().filter(char::is_ascii_alphanumeric).collect()
}

fn identities(input: &RenderInput, rendered: &Rendered) -> Vec<Identity> {
    let without_hash = |mut identity: Identity| {
        let is_generated = matches!(input.engine, Engine::Kustomize { .. })
            && ["ConfigMap", "Secret"].iter().any(|kind| identity.kind.is("", kind));
        if let Some((base, _)) =
            identity.name.rsplit_once('-').filter(|(_, hash)| is_generated && hash.len() == HASH_BYTES)
        {
            identity.name = base.to_owned();
        }
        identity
    };
    rendered.meta.objects.iter().map(|object| without_hash(object.identity.clone())).collect()
}

/// A value of the same type and length, with another first letter or digit.
fn neighbour(text: &str) -> String {
    if let Ok(flag) = text.parse::<bool>() {
        return (!flag).to_string();
    }
    let other = match text.chars().find(char::is_ascii_alphanumeric) {
        Some('1') => "2",
        Some('0'..='9') => "1",
        Some('a' | 'A') => "b",
        _ => "a",
    };
    text.replacen(|one: char| one.is_ascii_alphanumeric(), other, 1)
}

/// Replaces what YAML can read as syntax in an unquoted scalar.
fn without_syntax(text: &str) -> String {
    let replace = |(at, one): (usize, char)| {
        let is_syntax = match one {
            ',' | ' ' | '?' => true,
            ':' => at + 1 == text.len(),
            '*' | '&' | '%' => at == 0,
            '-' => at == 0 && !text[1..].starts_with(|next: char| next.is_ascii_alphanumeric()),
            _ => false,
        };
        if is_syntax { 'x' } else { one }
    };
    text.char_indices().map(replace).collect()
}

/// The objects without their scalars.
fn shapes(rendered: &Rendered) -> Vec<Json> {
    fn shape(value: Json) -> Json {
        match value {
            Json::Array(items) => items.into_iter().map(shape).collect(),
            Json::Object(fields) => fields.into_iter().map(|(key, field)| (key, shape(field))).collect(),
            _ => Json::Null,
        }
    }
    rendered.objects.iter().map(|object| shape(object.manifest())).collect()
}
