//! Finds the type that a chart expects for a value, in its schema or else in its defaults.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::yaml;
use regex::Regex;
use serde_json::Value as Json;

use super::chart::Chart;
use crate::engine::input::join;

/// Subschemas followed for one level of a value. References can form cycles.
const SUBSCHEMAS_MAX: usize = 200;

/// If a schema allows several, the first counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValueType {
    Boolean,
    /// A switch that also takes words such as `auto`.
    BooleanOrText,
    Text,
    Number,
}

pub(super) struct ValueTypes<'a> {
    chart: &'a Chart,
    /// The documents of the files that have been needed so far.
    parsed: BTreeMap<String, Vec<Json>>,
}

impl<'a> ValueTypes<'a> {
    pub(super) fn of(chart: &'a Chart) -> Self {
        Self { chart, parsed: BTreeMap::new() }
    }

    /// `path` has the keys and list indexes of a value of the top-level chart.
    pub(super) fn at(&mut self, path: &[String]) -> Option<ValueType> {
        let readers = self.readers("", path);
        if readers.iter().any(|(folder, path)| self.switches_dependency(folder, path)) {
            return Some(ValueType::Boolean);
        }
        let in_schemas = readers
            .iter()
            .find_map(|(folder, path)| in_schema(self.documents(folder, "values.schema.json").first()?, path));
        in_schemas.or_else(|| {
            let mut defaults = |(folder, path): &(String, &[String])| {
                self.documents(folder, "values.yaml").iter().rev().find_map(|document| in_defaults(document, path))
            };
            readers.iter().find_map(&mut defaults)
        })
    }

    /// Whether `true` or `false` is a boolean at a place for which the chart has no type. It is if a template reads that
    /// value. If the chart only passes it on, it keeps the type of its variable, except where Kubernetes takes only text.
    pub(super) fn takes_boolean(&self, path: &[String], is_boolean: bool) -> bool {
        let mut keys = path.iter().rev().filter(|step| step.parse::<usize>().is_err());
        let (Some(key), parent) = (keys.next(), keys.next()) else { return is_boolean };
        let reading = self.actions_that_read(path, key);
        let compares_text = |action: &String| action.contains("\"true\"") || action.contains("\"false\"");
        // Nearly every chart reads the `value` of some environment variable.
        if key != "value" && !reading.is_empty() {
            return !reading.iter().all(compares_text);
        }
        let collection = if path.last() == Some(key) { parent.unwrap_or(key) } else { key };
        let is_iterated = || self.actions().iter().any(|action| action.contains("range ") && names(action, collection));
        !holds_only_text(collection) && (is_boolean || is_iterated())
    }

    /// Whether the templates only test a value, so that any text turns something on.
    pub(super) fn is_switch(&self, path: &[String]) -> bool {
        let is_test = |action: &String| {
            let mut words = action.split(|next: char| next.is_whitespace() || "()-".contains(next));
            words.clone().any(|word| word == "if")
                && words.all(|word| ["", "if", "else", "not", "and", "or"].contains(&word) || word.contains('.'))
        };
        let reading = path.last().map(|key| self.actions_that_read(path, key)).unwrap_or_default();
        !reading.is_empty() && reading.iter().all(is_test)
    }

    fn actions(&self) -> Vec<String> {
        let texts = Vec::from_iter(self.chart.templates().map(|(_, bytes)| String::from_utf8_lossy(bytes)));
        let starts = texts.iter().flat_map(|text| text.split("{{").skip(1));
        starts.filter_map(|rest| rest.split("}}").next()).map(str::to_owned).collect()
    }

    /// Those that name `key`, except at the end of a full path to another value.
    fn actions_that_read(&self, path: &[String], key: &str) -> Vec<String> {
        let own = Vec::from_iter(self.readers("", path).into_iter().map(|(_, path)| path.join(".")));
        let is_other =
            |word: &str| word.split_once(".Values.").is_some_and(|(_, full)| own.iter().all(|own| own != full));
        let reads =
            |action: &String| action.split([' ', '\n', '(', ')', '|']).any(|word| names(word, key) && !is_other(word));
        self.actions().into_iter().filter(reads).collect()
    }

    /// Whether a value is a `condition` or a tag of a chart's dependency. Helm ignores text there.
    fn switches_dependency(&mut self, folder: &str, path: &[String]) -> bool {
        let condition = path.join(".");
        let is_switched = |dependency: &Json| {
            let mut conditions = dependency["condition"].as_str().unwrap_or_default().split(',');
            let has_tag = |tag: &String| dependency["tags"].as_array().into_iter().flatten().any(|one| one == tag);
            !condition.is_empty() && conditions.any(|one| one.trim() == condition)
                || matches!(path, [key, tag] if key == "tags" && has_tag(tag))
        };
        ["Chart.yaml", "requirements.yaml"].iter().any(|name| {
            let lists = self.documents(folder, name).iter().filter_map(|document| document["dependencies"].as_array());
            lists.flatten().any(is_switched)
        })
    }

    /// The charts that get a value, each with the value's path there. Parents come first.
    fn readers<'p>(&self, folder: &str, path: &'p [String]) -> Vec<(String, &'p [String])> {
        let mut all = vec![(folder.to_owned(), path)];
        match path.split_first() {
            Some((key, _)) if key == "global" => {
                all.extend(self.chart.children(folder).flat_map(|(child, _)| self.readers(child, path)))
            }
            Some((key, rest)) => {
                all.extend(self.chart.child(folder, key).iter().flat_map(|child| self.readers(child, rest)))
            }
            None => {}
        }
        all
    }

    fn documents(&mut self, folder: &str, name: &str) -> &[Json] {
        self.parsed.entry(join(folder, name)).or_insert_with_key(|path| {
            let bytes = self.chart.files.get(path).cloned().unwrap_or_default();
            let as_yaml = |_| {
                yaml::read_lenient(&bytes)
                    .unwrap_or_default()
                    .0
                    .iter()
                    .map(|document| document.root.to_json())
                    .collect()
            };
            serde_json::from_slice(&bytes).map_or_else(as_yaml, |document| vec![document])
        })
    }
}

/// Whether an action of a template has this key as a field or in quotes.
fn names(action: &str, key: &str) -> bool {
    let continues = |rest: &str| rest.starts_with(|next: char| next == '_' || next.is_alphanumeric());
    action.split(&format!(".{key}")).skip(1).any(|rest| !continues(rest)) || action.contains(&format!("\"{key}\""))
}

/// Whether a map or list is named like a field of Kubernetes that has no booleans, as `podLabels` and `extraEnv` are.
fn holds_only_text(key: &str) -> bool {
    const ENDINGS: [&str; 10] = [
        "annotations",
        "labels",
        "selector",
        "tolerations",
        "env",
        "envs",
        "envvars",
        "environment",
        "args",
        "command",
    ];
    let lower = key.to_lowercase();
    ENDINGS.iter().any(|ending| lower.ends_with(ending)) || ["data", "stringdata"].contains(&lower.as_str())
}

fn in_defaults(value: &Json, path: &[String]) -> Option<ValueType> {
    match (value, path.split_first()) {
        (Json::Object(map), Some((key, rest))) => in_defaults(map.get(key)?, rest),
        // A list replaces the default one, so positions mean nothing.
        (Json::Array(items), Some((_, rest))) => {
            let mut types = items.iter().filter_map(|item| in_defaults(item, rest));
            types.next().filter(|first| types.all(|other| other == *first))
        }
        (Json::Bool(_), None) => Some(ValueType::Boolean),
        (Json::Number(_), None) => Some(ValueType::Number),
        (Json::String(_), None) => Some(ValueType::Text),
        _ => None,
    }
}

fn in_schema(root: &Json, path: &[String]) -> Option<ValueType> {
    let mut schemas = expand(root, vec![root]);
    for key in path {
        schemas = expand(root, schemas.into_iter().filter_map(|schema| member(schema, key)).collect());
    }
    let names =
        schemas.iter().flat_map(|schema| schema["type"].as_array().into_iter().flatten().chain([&schema["type"]]));
    let named = names.filter_map(|name| match name.as_str()? {
        "boolean" => Some(ValueType::Boolean),
        "string" => Some(ValueType::Text),
        "integer" | "number" => Some(ValueType::Number),
        _ => None,
    });
    let listed = schemas.iter().filter_map(|schema| schema["enum"].as_array()).flatten();
    let all: BTreeSet<ValueType> = named.chain(listed.filter_map(|value| in_defaults(value, &[]))).collect();
    match all.first()? {
        ValueType::Boolean if all.contains(&ValueType::Text) => Some(ValueType::BooleanOrText),
        first => Some(*first),
    }
}

fn member<'s>(schema: &'s Json, key: &str) -> Option<&'s Json> {
    let by_pattern = || {
        let mut patterns = schema["patternProperties"].as_object()?.iter();
        Some(patterns.find(|(pattern, _)| Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(key)))?.1)
    };
    schema["properties"].get(key).or_else(by_pattern).or(schema.get("items")).or(schema.get("additionalProperties"))
}

/// Adds the schemas that these refer to or combine.
fn expand<'s>(root: &'s Json, mut schemas: Vec<&'s Json>) -> Vec<&'s Json> {
    for index in 0..SUBSCHEMAS_MAX {
        let Some(&schema) = schemas.get(index) else { break };
        schemas.extend(schema["$ref"].as_str().and_then(|target| root.pointer(target.strip_prefix('#')?)));
        schemas.extend(["allOf", "anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array()).flatten());
        schemas.truncate(SUBSCHEMAS_MAX);
    }
    schemas
}
