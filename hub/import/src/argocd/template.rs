//! Fills in an ApplicationSet's template. The original syntax and Go's simple pipelines are evaluated here, because they can
//! pass on a reference to any cluster's labels. Helm evaluates the other Go templates.

use std::collections::BTreeMap;

use proto_model::json_pointer;
use serde_json::Value as Json;

use super::go_template;
use super::row::{ANY_LABEL, PER_CLUSTER, has_references, normalize};
use crate::context::Programs;
use crate::finding::{Cause, Finding};
use crate::object::Field;
use crate::values::Values;

#[derive(Clone, Copy)]
pub(super) struct Template<'a> {
    pub(super) is_go: bool,
    pub(super) programs: &'a dyn Programs,
}

/// A string that could not be filled in completely.
pub(super) struct Failure {
    pub(super) pointer: String,
    cause: String,
    /// Whether Argo CD, too, leaves the expression as it is.
    pub(super) is_kept: bool,
}

impl Failure {
    pub(super) fn at(&self, template: &Field<'_>) -> Finding {
        let advice = format!("{}; correct it, or import the generated Applications", self.cause);
        at(template, &self.pointer).skip(&advice).because(Cause::Template)
    }
}

pub(super) fn at<'a>(field: &Field<'a>, pointer: &str) -> Field<'a> {
    json_pointer::keys(pointer).fold(field.clone(), |field, key| field.key(&key))
}

/// By row and template.
type Evaluated<'t> = BTreeMap<(usize, &'t str), Result<String, String>>;

impl Template<'_> {
    /// The template for each set of parameters.
    pub(super) fn fill(self, template: &Json, rows: &[&Values]) -> Vec<(Json, Vec<Failure>)> {
        let evaluated = if self.is_go { self.evaluate(template, rows) } else { Evaluated::new() };
        let fill_row = |(index, parameters): (usize, &&Values)| {
            let mut failures = Vec::new();
            let filled = map_templates(template, "", &mut |pointer, text| {
                let mut fail = |cause, is_kept| failures.push(Failure { pointer: pointer.to_owned(), cause, is_kept });
                match evaluated.get(&(index, text)) {
                    Some(result) => {
                        result.clone().map_err(|cause| fail(cause, false)).unwrap_or_else(|()| text.to_owned())
                    }
                    // A cluster's Secret can have metadata that is unknown here.
                    None => flat(text, parameters, &mut |name| fail(missing(), !name.starts_with("metadata."))),
                }
            });
            (filled, failures)
        };
        rows.iter().enumerate().map(fill_row).collect()
    }

    fn evaluate<'t>(self, template: &'t Json, rows: &[&Values]) -> Evaluated<'t> {
        let (mut evaluated, mut pending) = (Evaluated::new(), Vec::new());
        for (index, row) in rows.iter().enumerate() {
            let parameters = Json::from((*row).clone());
            let lacks_annotations =
                row.contains_key("nameNormalized") && parameters["metadata"]["annotations"].is_null();
            map_templates(template, "", &mut |_, text| {
                match (Simple { parameters: &parameters }).text(text) {
                    Ok(filled) => drop(evaluated.insert((index, text), Ok(filled))),
                    Err(_) if go_template::computes_with_references(text, row) => {
                        evaluated.insert((index, text), Err("it computes with each cluster's parameters".into()));
                    }
                    Err(_) if lacks_annotations && text.contains("metadata.annotations") => {
                        evaluated.insert(
                            (index, text),
                            Err("it needs the annotations of a cluster Secret that is not in Git".into()),
                        );
                    }
                    Err(_) => pending.push((index, text)),
                }
                String::new()
            });
        }
        // One run of Helm does all. After a failure, halving finds the templates that cause it.
        let mut batches = vec![&pending[..]];
        while let Some(batch) = batches.pop().filter(|batch| !batch.is_empty()) {
            let jobs: Vec<_> = batch.iter().map(|(index, text)| (*text, rows[*index])).collect();
            match (go_template::evaluate(self.programs, &jobs), batch) {
                (Ok(texts), _) => evaluated.extend(batch.iter().copied().zip(texts.into_iter().map(Ok))),
                (Err(cause), [only]) => drop(evaluated.insert(*only, Err(cause))),
                (Err(_), _) => batches.extend(batch.chunks(batch.len().div_ceil(2))),
            }
        }
        evaluated
    }
}

/// Replaces the strings and keys that have an expression. `change` also gets their JSON pointer.
fn map_templates<'t>(value: &'t Json, pointer: &str, change: &mut dyn FnMut(&str, &'t str) -> String) -> Json {
    match value {
        Json::String(text) if text.contains("{{") => change(pointer, text).into(),
        Json::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, item)| map_templates(item, &format!("{pointer}/{index}"), change))
            .collect(),
        Json::Object(map) => {
            let mut filled = Values::new();
            for (key, item) in map {
                let pointer = json_pointer::child(pointer, key);
                let key = if key.contains("{{") { change(&pointer, key) } else { key.clone() };
                filled.insert(key, map_templates(item, &pointer, change));
            }
            filled.into()
        }
        _ => value.clone(),
    }
}

/// The original syntax. It keeps an expression that names no parameter, and tells `on_unknown`.
fn flat(mut rest: &str, parameters: &Values, on_unknown: &mut dyn FnMut(&str)) -> String {
    let (mut text, has_any_label) = (String::new(), parameters.contains_key(&format!("metadata.labels.{ANY_LABEL}")));
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((expression, after)) = after.split_once("}}")
    {
        let name = expression.trim();
        text += before;
        match (parameters.get(name).and_then(Json::as_str), name.strip_prefix("metadata.labels.")) {
            (Some(value), _) => text += value,
            (None, Some(key)) if has_any_label => text += &format!("{PER_CLUSTER}labels.{key}}}"),
            _ => {
                on_unknown(name);
                text += &format!("{{{{{expression}}}}}");
            }
        }
        rest = after;
    }
    text + rest
}

/// Evaluates a Go template without control flow, variables and parentheses.
#[derive(Clone, Copy)]
struct Simple<'a> {
    parameters: &'a Json,
}

impl Simple<'_> {
    fn text(self, mut rest: &str) -> Result<String, String> {
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once("{{") {
            let (expression, after) = after.split_once("}}").ok_or_else(unsupported)?;
            text += if expression.starts_with("- ") { before.trim_end() } else { before };
            text += &self.pipeline(expression.trim_start_matches("- ").trim_end_matches(" -"))?;
            rest = if expression.ends_with(" -") { after.trim_start() } else { after };
        }
        Ok(text + rest)
    }

    fn pipeline(self, expression: &str) -> Result<String, String> {
        // `default` must not hide that a cluster's annotations are unknown.
        if expression.contains("annotations") && self.parameters["metadata"]["annotations"].is_null() {
            return Err(missing());
        }
        let mut piped = None;
        for command in words(expression).ok_or_else(unsupported)?.split(|word| word == "|") {
            let (first, rest) = command.split_first().ok_or_else(unsupported)?;
            piped = Some(match self.argument(first) {
                Some(value) if rest.is_empty() => value,
                _ => {
                    let arguments = rest.iter().map(|word| self.argument(word)).chain(piped.map(Some));
                    call(first, &arguments.collect::<Option<Vec<_>>>().ok_or_else(unsupported)?)?
                }
            });
        }
        piped.as_ref().and_then(scalar).ok_or_else(missing)
    }

    /// A literal or a parameter, which is null if it is missing.
    fn argument(self, word: &str) -> Option<Json> {
        if let Some(text) = word.strip_prefix('`') {
            return Some(text.trim_end_matches('`').into());
        }
        match word.trim_start_matches('$').strip_prefix('.') {
            Some("") => Some(self.parameters.clone()),
            Some(path) => Some(path.split('.').fold(self.parameters.clone(), |value, key| entry(&value, key))),
            None => serde_json::from_str(word).ok(),
        }
    }
}

fn missing() -> String {
    "a parameter is missing, or is not text".into()
}

fn unsupported() -> String {
    "the template uses control flow, or a function that is not translated".into()
}

fn scalar(value: &Json) -> Option<String> {
    match value {
        Json::String(text) => Some(text.clone()),
        Json::Bool(_) => Some(value.to_string()),
        // Go prints larger numbers with an exponent.
        Json::Number(number) => number.as_u64().filter(|number| *number < 1_000_000).map(|number| number.to_string()),
        _ => None,
    }
}

fn entry(value: &Json, key: &str) -> Json {
    match key.parse::<usize>() {
        Ok(index) if value.is_array() => value[index].clone(),
        _ if value.get(ANY_LABEL).is_some() => format!("{PER_CLUSTER}labels.{key}}}").into(),
        _ => value[key].clone(),
    }
}

/// `None` if a quote is not closed, or for parentheses.
fn words(expression: &str) -> Option<Vec<String>> {
    let (mut words, mut rest) = (Vec::new(), expression.trim());
    while let Some(first) = rest.chars().next() {
        let end = match first {
            '"' | '`' => rest[1..].find(first)? + 2,
            '|' => 1,
            '(' => return None,
            _ => rest.find(|letter: char| letter.is_whitespace() || letter == '|').unwrap_or(rest.len()),
        };
        words.push(rest[..end].to_owned());
        rest = rest[end..].trim_start();
    }
    Some(words)
}

fn call(function: &str, arguments: &[Json]) -> Result<Json, String> {
    if let ("index" | "get", [value, keys @ ..]) = (function, arguments) {
        return Ok(keys.iter().fold(value.clone(), |value, key| entry(&value, &scalar(key).unwrap_or_default())));
    }
    if !matches!(function, "quote" | "squote" | "toString") && arguments.iter().any(has_references) {
        return Err("a function is applied to a cluster's name or label".into());
    }
    if let ("default", [fallback, value]) = (function, arguments) {
        let is_empty = value.is_null() || *value == "" || *value == false || *value == 0;
        return Ok(if is_empty { fallback } else { value }.clone());
    }
    let texts: Vec<String> = arguments.iter().map(scalar).collect::<Option<_>>().ok_or_else(missing)?;
    let text = match (function, &texts[..]) {
        ("toString", [text]) => text.clone(),
        ("lower", [text]) => text.to_lowercase(),
        ("upper", [text]) => text.to_uppercase(),
        ("quote", [text]) => Json::from(text.as_str()).to_string(),
        ("squote", [text]) => format!("'{text}'"),
        ("normalize", [text]) => normalize(text),
        ("replace", [old, new, text]) => text.replace(old.as_str(), new),
        ("trimPrefix", [prefix, text]) => text.strip_prefix(prefix.as_str()).unwrap_or(text).to_owned(),
        ("trimSuffix", [suffix, text]) => text.strip_suffix(suffix.as_str()).unwrap_or(text).to_owned(),
        _ => return Err(unsupported()),
    };
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fills_both_syntaxes() {
        let parameters = json!({"path": {"path": "apps/Web_1", "segments": ["apps", "Web_1"]}, "n": 2,
            "metadata": {"labels": {ANY_LABEL: true}}});
        let flat_parameters = json!({"path": "apps/Web_1", "path[0]": "apps", "n": "2", "metadata.labels.*": ""});
        let flat_parameters = flat_parameters.as_object().cloned().unwrap_or_default();
        let go = Simple { parameters: &parameters };
        let fill =
            |is_go, text: &str| if is_go { go.text(text) } else { Ok(flat(text, &flat_parameters, &mut |_| {})) };
        for (is_go, text, expected) in [
            (false, "{{path}}-{{ path[0] }}-{{n}}", "apps/Web_1-apps-2"),
            (false, "{{metadata.labels.a.io/b}}", "${cluster.labels.a.io/b}"),
            (false, "a {{- .Values.b }}", "a {{- .Values.b }}"),
            (true, "a {{- index .path.segments 1 | normalize -}} b", "aweb-1b"),
            (true, "{{ .other | default \"x|y\" }}{{ .path.path | trimPrefix `apps/` }}", "x|yWeb_1"),
            (true, "{{ index .metadata.labels \"env\" }}", "${cluster.labels.env}"),
        ] {
            assert_eq!(fill(is_go, text), Ok(expected.to_owned()));
        }
        for text in ["{{ if .n }}", "{{ .other }}", "{{ .path }}", "{{ .metadata.labels.env | upper }}", "{{ \"a }}"] {
            assert!(fill(true, text).is_err(), "{text}");
        }
    }
}
