//! Fills in an ApplicationSet's template, in its original syntax or in the part of Go's that needs no control flow.

use serde_json::Value as Json;

use crate::paths::label;
use crate::values::{Values, visit_strings};

/// Starts each parameter that is known only per cluster. Such a value is a reference to Drover's variable `cluster`.
pub(super) const PER_CLUSTER: &str = "${cluster.";
/// A map with this key stands for the labels of any cluster.
pub(super) const ANY_LABEL: &str = "*";

#[derive(Clone, Copy)]
pub(super) struct Template<'a> {
    pub(super) is_go: bool,
    pub(super) parameters: &'a Json,
}

impl Template<'_> {
    /// Also returns the JSON pointer and the cause of the first expression that could not be filled in, which is kept.
    pub(super) fn fill(self, template: &Json) -> (Json, Option<(String, String)>) {
        let (mut filled, mut first_error) = (template.clone(), None);
        visit_strings(&mut filled, "", &mut |pointer, value| {
            let (text, error) = self.text(value.as_str().unwrap_or_default());
            first_error = first_error.take().or(error.map(|error| (pointer.to_owned(), error)));
            *value = text.into();
        });
        self.fill_keys(&mut filled);
        (filled, first_error)
    }

    fn fill_keys(self, value: &mut Json) {
        if let Json::Object(map) = value {
            *map = std::mem::take(map).into_iter().map(|(key, value)| (self.text(&key).0, value)).collect::<Values>();
            map.values_mut().for_each(|value| self.fill_keys(value));
        } else if let Json::Array(items) = value {
            items.iter_mut().for_each(|value| self.fill_keys(value));
        }
    }

    fn text(self, mut rest: &str) -> (String, Option<String>) {
        let (mut text, mut first_error) = (String::new(), None);
        while let Some((before, after)) = rest.split_once("{{")
            && let Some((expression, after)) = after.split_once("}}")
        {
            let (trims_before, trims_after) = (expression.starts_with("- "), expression.ends_with(" -"));
            let inner = expression.trim_start_matches("- ").trim_end_matches(" -").trim();
            text += if trims_before { before.trim_end() } else { before };
            match if self.is_go { self.pipeline(inner) } else { self.flat(inner) } {
                Ok(value) => text += &value,
                Err(error) => {
                    text += &format!("{{{{{expression}}}}}");
                    first_error.get_or_insert(error);
                }
            }
            rest = if trims_after { after.trim_start() } else { after };
        }
        (text + rest, first_error)
    }

    /// The original syntax has one flat map, whose keys contain dots.
    fn flat(self, name: &str) -> Result<String, String> {
        let name = match name.strip_prefix("path[").and_then(|rest| rest.strip_suffix(']')) {
            Some(index) => format!("path.segments.{index}"),
            None if name == "path" && self.parameters["path"].is_object() => "path.path".to_owned(),
            None => name.to_owned(),
        };
        flat_lookup(self.parameters, &name).as_ref().and_then(scalar).ok_or_else(missing)
    }

    fn pipeline(self, expression: &str) -> Result<String, String> {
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
        Json::Bool(_) | Json::Number(_) => Some(value.to_string()),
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

pub(super) fn flat_lookup(value: &Json, name: &str) -> Option<Json> {
    let nested = || {
        let (first, rest) = name.split_once('.')?;
        flat_lookup(value.get(first)?, rest)
    };
    Some(entry(value, name)).filter(|found| !found.is_null()).or_else(nested)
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
    let is_per_cluster = |value: &Json| value.as_str().is_some_and(|text| text.contains(PER_CLUSTER));
    if !matches!(function, "quote" | "squote" | "toString") && arguments.iter().any(is_per_cluster) {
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
        ("slugify", [text]) => label(text),
        ("replace", [old, new, text]) => text.replace(old.as_str(), new),
        ("trimPrefix", [prefix, text]) => text.strip_prefix(prefix.as_str()).unwrap_or(text).to_owned(),
        ("trimSuffix", [suffix, text]) => text.strip_suffix(suffix.as_str()).unwrap_or(text).to_owned(),
        _ => return Err(unsupported()),
    };
    Ok(text.into())
}

/// Argo CD's rule for names.
pub(super) fn normalize(text: &str) -> String {
    let is_invalid = |letter: char| !(letter.is_ascii_alphanumeric() || letter == '.');
    text.to_lowercase().replace(is_invalid, "-").trim_matches(['-', '.']).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fills_both_syntaxes() {
        let parameters = json!({"path": {"path": "apps/Web_1", "segments": ["apps", "Web_1"]}, "n": 2,
            "metadata": {"labels": {ANY_LABEL: true}}});
        let fill = |is_go, text: &str| Template { is_go, parameters: &parameters }.text(text);
        for (is_go, text, expected) in [
            (false, "{{path}}-{{ path[0] }}-{{n}}", "apps/Web_1-apps-2"),
            (false, "{{metadata.labels.a.io/b}}", "${cluster.labels.a.io/b}"),
            (true, "a {{- index .path.segments 1 | normalize -}} b", "aweb-1b"),
            (true, "{{ .other | default \"x|y\" }}{{ .path.path | trimPrefix `apps/` }}", "x|yWeb_1"),
            (true, "{{ index .metadata.labels \"env\" }}", "${cluster.labels.env}"),
        ] {
            assert_eq!(fill(is_go, text), (expected.to_owned(), None));
        }
        for text in ["{{ if .n }}", "{{ .other }}", "{{ .path }}", "{{ .metadata.labels.env | upper }}", "{{ \"a }}"] {
            let (kept, error) = fill(true, text);
            assert!(kept == text && error.is_some(), "{text}");
        }
    }
}
