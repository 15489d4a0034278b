//! An object of the old tool. It records which fields were read, so that the others can be reported with their lines.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hub_desired::source::yaml::Node;
use serde_json::{Map, Value as Json};

use crate::finding::{Cause, Finding, Level, Place};
use crate::settings;

/// A YAML document, or an item of a List.
#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) file: String,
    pub(crate) node: Node,
}

impl Document {
    pub(crate) fn text(&self, path: &str) -> &str {
        self.node.at(path.split('.')).and_then(Node::text).unwrap_or_default()
    }

    pub(crate) fn group(&self) -> &str {
        group_of(self.text("apiVersion"))
    }
}

fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Advice for fields that have no translation. Each is given by the end of its path, without list indexes.
pub(crate) struct Rule(pub(crate) &'static [&'static str], pub(crate) Level, pub(crate) &'static str);

const STANDARD: [&str; 4] = ["apiVersion", "kind", "metadata", "status"];

const UNKNOWN: Rule = Rule(
    &[],
    Level::Disabled,
    "unknown field, or a value of the wrong type; find its equivalent in the reference of declarations",
);

#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) json: Json,
    /// Starts each message, such as `Application web`.
    pub(crate) subject: String,
    /// Its kind, or that of the object that it was generated from.
    written_kind: String,
    /// The documents that it was made from: a base and its patches.
    origins: Vec<Rc<Document>>,
    /// Its path within those documents.
    prefix: Vec<String>,
    read: RefCell<BTreeSet<Vec<String>>>,
    /// The part of `read` that has a finding.
    reported: RefCell<BTreeSet<Vec<String>>>,
}

impl Object {
    pub(crate) fn new(json: Json, origins: Vec<Rc<Document>>) -> Self {
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let subject = format!("{} {}", text(&json["kind"]), text(&json["metadata"]["name"])).trim().to_owned();
        let read = RefCell::new(STANDARD.map(|key| vec![key.to_owned()]).into());
        let written_kind = text(&json["kind"]);
        Self { json, subject, written_kind, origins, prefix: Vec::new(), read, reported: RefCell::default() }
    }

    pub(crate) fn of(document: &Rc<Document>) -> Self {
        Self::new(document.node.to_json(), vec![Rc::clone(document)])
    }

    /// The same object with other content, and nothing read.
    pub(crate) fn with(&self, json: Json) -> Self {
        Self::new(json, self.origins.clone())
    }

    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.json.pointer(pointer).and_then(Json::as_str).unwrap_or_default()
    }

    pub(crate) fn kind(&self) -> &str {
        self.text("/kind")
    }

    pub(crate) fn group(&self) -> &str {
        group_of(self.text("/apiVersion"))
    }

    pub(crate) fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    pub(crate) fn namespace(&self) -> &str {
        self.text("/metadata/namespace")
    }

    pub(crate) fn root(&self) -> Field<'_> {
        Field { object: self, path: Vec::new(), value: &self.json }
    }

    pub(crate) fn get(&self, path: &str) -> Field<'_> {
        self.root().get(path)
    }

    pub(crate) fn finding(&self, level: Level, text: &str) -> Finding {
        let subject = if self.subject.is_empty() { String::new() } else { format!("{}: ", self.subject) };
        Finding { level, place: self.root().place(), message: format!("{subject}{text}"), cause: Cause::Setting }
    }

    /// Reports the fields that were not read. Those that share a rule share a finding.
    pub(crate) fn unread(&self, rules: &[Rule]) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut by_rule: BTreeMap<usize, Vec<Field<'_>>> = BTreeMap::new();
        for (field, rule) in self.root().unread(rules) {
            match rule {
                Some(rule) => by_rule.entry(rule).or_default().push(field),
                None => findings.push(field.finding(UNKNOWN.1, UNKNOWN.2)),
            }
        }
        for (rule, fields) in by_rule {
            let Rule(_, level, advice) = &rules[rule];
            let names: Vec<String> = fields.iter().map(Field::name).collect();
            let place = fields.iter().map(Field::place).min().unwrap_or_default();
            findings.push(Finding { place, ..self.finding(*level, &format!("{}: {advice}", names.join(", "))) });
        }
        findings
    }

    /// Reports the fields that were read without a finding, and whose meaning the table of settings lacks.
    pub(crate) fn unlisted(&self) -> Vec<Finding> {
        let paths = &*self.read.borrow() - &*self.reported.borrow();
        let settings = paths.iter().filter(|path| path.first().is_some_and(|key| !STANDARD.contains(&key.as_str())));
        let fields = settings.map(|path| path.iter().fold(self.root(), |field, step| field.child(step)));
        let advice = "its effect on later commits and on drift is not known; compare the bundle with the old tool";
        fields
            .filter(|field| !field.is_off() && !settings::is_listed(&self.written_kind, &field.full_path()))
            .map(|field| field.remark(Level::Untranslated, advice))
            .collect()
    }
}

/// A position in an object. The methods that return its value mark it as read, unless it has another type.
#[derive(Clone, Debug)]
pub(crate) struct Field<'a> {
    object: &'a Object,
    path: Vec<String>,
    value: &'a Json,
}

impl<'a> Field<'a> {
    /// Follows keys that are separated by dots. A missing field is null.
    pub(crate) fn get(&self, path: &str) -> Self {
        path.split('.').fold(self.clone(), |field, key| field.key(key))
    }

    pub(crate) fn key(&self, key: &str) -> Self {
        self.step(key.to_owned(), &self.value[key])
    }

    fn child(&self, step: &str) -> Self {
        let item = step.parse::<usize>().ok().and_then(|index| self.value.get(index));
        self.step(step.to_owned(), item.unwrap_or(&self.value[step]))
    }

    fn step(&self, step: String, value: &'a Json) -> Self {
        Self { object: self.object, path: self.path.iter().cloned().chain([step]).collect(), value }
    }

    pub(crate) fn items(&self) -> Vec<Self> {
        let items = self.value.as_array().into_iter().flatten().enumerate();
        items.map(|(index, item)| self.step(index.to_string(), item)).collect()
    }

    pub(crate) fn exists(&self) -> bool {
        !self.value.is_null()
    }

    pub(crate) fn is_off(&self) -> bool {
        is_off(self.value)
    }

    /// The value, without marking it as read.
    pub(crate) fn peek(&self) -> &'a Json {
        self.value
    }

    pub(crate) fn take(&self) -> &'a Json {
        self.object.read.borrow_mut().insert(self.path.clone());
        self.value
    }

    /// `None` for an empty string too.
    pub(crate) fn text(&self) -> Option<String> {
        match self.value {
            // Reading a missing field shows that its parent is known.
            Json::String(_) | Json::Null => self.take().as_str().filter(|text| !text.is_empty()).map(str::to_owned),
            Json::Number(_) => Some(self.take().to_string()),
            _ => None,
        }
    }

    pub(crate) fn texts(&self) -> Vec<String> {
        self.items().iter().filter_map(Self::text).collect()
    }

    pub(crate) fn flag(&self) -> Option<bool> {
        self.value.as_bool().and_then(|_| self.take().as_bool())
    }

    pub(crate) fn is_true(&self) -> bool {
        self.flag() == Some(true)
    }

    pub(crate) fn map(&self) -> Map<String, Json> {
        self.value.as_object().and_then(|_| self.take().as_object()).cloned().unwrap_or_default()
    }

    pub(crate) fn list(&self) -> Vec<Json> {
        self.value.as_array().and_then(|_| self.take().as_array()).cloned().unwrap_or_default()
    }

    /// An object that was generated from this field, such as an Application from a template.
    pub(crate) fn generate(&self, json: Json) -> Object {
        Object {
            subject: self.object.subject.clone(),
            written_kind: self.object.written_kind.clone(),
            prefix: self.full_path(),
            ..self.object.with(json)
        }
    }

    fn full_path(&self) -> Vec<String> {
        self.object.prefix.iter().chain(&self.path).cloned().collect()
    }

    fn name(&self) -> String {
        self.full_path().join(".")
    }

    /// Prefers the document that has this value, then the one that has most of the path, then the longest one.
    pub(crate) fn place(&self) -> Place {
        let path = self.full_path();
        let steps = || path.iter().map(String::as_str);
        let best = self.object.origins.iter().max_by_key(|origin| {
            let is_equal = origin.node.at(steps()).is_some_and(|node| node.to_json() == *self.value);
            let depth = (1..=path.len()).filter(|depth| origin.node.at(steps().take(*depth)).is_some()).count();
            (is_equal, depth, origin.node.expanded_size())
        });
        best.map(|origin| Place { file: origin.file.clone(), line: origin.node.line_at(steps()) }).unwrap_or_default()
    }

    /// Reports this field, which then counts as read.
    pub(crate) fn finding(&self, level: Level, text: &str) -> Finding {
        self.take();
        self.object.reported.borrow_mut().insert(self.path.clone());
        self.remark(level, text)
    }

    /// Like [`Self::finding`], but unknown fields below this one are still reported.
    pub(crate) fn remark(&self, level: Level, text: &str) -> Finding {
        let name = self.name();
        let text = if name.is_empty() { text.to_owned() } else { format!("{name}: {text}") };
        Finding { place: self.place(), ..self.object.finding(level, &text) }
    }

    pub(crate) fn skip(&self, text: &str) -> Finding {
        self.finding(Level::Skipped, text)
    }

    /// The unread fields at or below this one, each with the index of its rule.
    fn unread(&self, rules: &[Rule]) -> Vec<(Self, Option<usize>)> {
        let read = self.object.read.borrow();
        if read.contains(&self.path) || !self.exists() || self.value == "" {
            return Vec::new();
        }
        let keys = self.path.iter().filter(|step| step.parse::<usize>().is_err());
        let name: String = keys.map(|key| format!(".{key}")).collect();
        let is_named = |end: &&str| name.strip_suffix(*end).is_some_and(|rest| rest.ends_with('.'));
        if let Some(rule) = rules.iter().position(|rule| rule.0.iter().any(is_named)) {
            return if is_off(self.value) { Vec::new() } else { vec![(self.clone(), Some(rule))] };
        }
        let children = match self.value {
            Json::Object(map) => map.keys().map(|key| self.key(key)).collect(),
            Json::Array(_) => self.items(),
            _ => return vec![(self.clone(), None)],
        };
        let found: Vec<_> = children.iter().flat_map(|child| child.unread(rules)).collect();
        let is_partly_read = read.range(self.path.clone()..).next().is_some_and(|next| next.starts_with(&self.path));
        let is_known = is_partly_read || found.is_empty() || found.iter().any(|(_, rule)| rule.is_some());
        if is_known { found } else { vec![(self.clone(), None)] }
    }
}

/// Whether a value only spells out a default.
fn is_off(value: &Json) -> bool {
    match value {
        Json::Object(map) => map.values().all(is_off),
        Json::Array(items) => items.is_empty(),
        _ => value.is_null() || *value == false || *value == 0 || *value == "",
    }
}
