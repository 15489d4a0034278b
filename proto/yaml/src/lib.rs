//! Parses YAML and JSON the way kubectl does, and records the line of every node.
//!
//! kubectl reads YAML 1.1 through go-yaml 2: `yes` and `on` are booleans, `0644` is octal and `1_000` is a number. A
//! YAML 1.2 parser would apply different objects than `kubectl apply`. [`read`] is stricter than kubectl: duplicate
//! keys, floating-point keys, unknown tags and invalid syntax that go-yaml tolerates are errors. [`read_lenient`] is for
//! the input and output of other programs. Lines start at 1.

mod de;
mod hints;
mod json;
pub mod limits;
mod parse;
mod respell;
mod scalar;
mod text;

use serde_json::Value as Json;

pub use de::{DeError, SCALAR, closest, from_node, unknown};
use parse::Mode;
pub use text::decode;

#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    /// The line of the first node.
    pub line: u32,
    /// [`Data::Null`] for an empty document.
    pub root: Node,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub line: u32,
    pub data: Data,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    Null,
    /// The value and its original spelling.
    Bool(bool, String),
    /// The value and its original spelling.
    Number(serde_json::Number, String),
    Text(String),
    List(Vec<Node>),
    /// In file order. Keys are unique.
    Map(Vec<(Key, Node)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub line: u32,
    /// The key as kubectl reads it: `on` is `true`, and `0644` is `420`.
    pub text: String,
    /// The key as written. Declarations use this form, because kubectl never reads them.
    pub written: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub line: u32,
    pub message: String,
}

impl Error {
    fn new(line: u32, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

/// Parses all documents of a file, including empty ones. The first error fails the whole file, because half a file does
/// not show which documents were intended.
pub fn read(bytes: &[u8]) -> Result<Vec<Document>, Error> {
    read_as(bytes, Mode::Strict)
}

/// Like [`read`], but keeps `<<` as an ordinary key, as SOPS does.
pub fn read_unmerged(bytes: &[u8]) -> Result<Vec<Document>, Error> {
    read_as(bytes, Mode::Unmerged)
}

/// Like [`read`], for a dump of a cluster: a file of any size is accepted, and only its aliases are limited.
pub fn read_large(bytes: &[u8]) -> Result<Vec<Document>, Error> {
    read_as(bytes, Mode::Large)
}

fn read_as(bytes: &[u8], mode: Mode) -> Result<Vec<Document>, Error> {
    let text = decode(bytes)?;
    let text = &*text;
    if text.trim_start().starts_with('{')
        && let Ok(documents) = json::read(text)
    {
        return documents;
    }
    parse::read(text, mode).map(|parsed| parsed.documents)
}

/// Reads YAML as Helm and kubectl do: the last value of a repeated key wins. Also returns the repeated keys.
pub fn read_lenient(bytes: &[u8]) -> Result<(Vec<Document>, Vec<Key>), Error> {
    let text = decode(bytes)?;
    let parsed = match parse::read(&text, Mode::Lenient) {
        Ok(parsed) if !parsed.is_ambiguous && !respell::has_unicode_breaks(&text) => parsed,
        _ => parse::read(&respell::to_standard(&text), Mode::Lenient)?,
    };
    Ok((parsed.documents, parsed.repeated))
}

impl Node {
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        match &self.data {
            Data::Map(entries) => entries.iter().find(|(name, _)| name.text == key).map(|(_, node)| node),
            _ => None,
        }
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        match &mut self.data {
            Data::Map(entries) => entries.iter_mut().find(|(name, _)| name.text == key).map(|(_, node)| node),
            _ => None,
        }
    }

    /// The items of a list; empty for any other node.
    #[must_use]
    pub fn items(&self) -> &[Self] {
        match &self.data {
            Data::List(items) => items,
            _ => &[],
        }
    }

    /// The items of the list under a key; empty if there is no such list.
    #[must_use]
    pub fn list(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    /// The approximate size in bytes, with aliases expanded.
    #[must_use]
    pub fn expanded_size(&self) -> usize {
        match &self.data {
            Data::Null => 4,
            Data::Bool(_, text) | Data::Number(_, text) | Data::Text(text) => text.len() + 2,
            Data::List(items) => items.iter().map(|item| item.expanded_size() + 1).sum(),
            Data::Map(entries) => entries.iter().map(|(key, node)| key.text.len() + node.expanded_size() + 4).sum(),
        }
    }

    /// The node at a path of map keys and list indexes.
    #[must_use]
    pub fn at<'a>(&self, path: impl IntoIterator<Item = &'a str>) -> Option<&Self> {
        let mut node = self;
        for step in path {
            node = match &node.data {
                Data::List(items) => items.get(step.parse::<usize>().ok()?)?,
                _ => node.get(step)?,
            };
        }
        Some(node)
    }

    /// The line of the key at `path`, or of its deepest ancestor that exists.
    #[must_use]
    pub fn line_at<'a>(&self, path: impl IntoIterator<Item = &'a str>) -> u32 {
        let (mut node, mut line) = (self, self.line);
        for step in path {
            let next = match &node.data {
                Data::List(items) => {
                    step.parse::<usize>().ok().and_then(|index| items.get(index)).map(|item| (item.line, item))
                }
                Data::Map(entries) => entries
                    .iter()
                    .find(|(key, _)| key.text == step || key.written == step)
                    .map(|(key, value)| (key.line, value)),
                _ => None,
            };
            let Some(next) = next else { return line };
            (line, node) = next;
        }
        line
    }

    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match &self.data {
            Data::Text(text) => Some(text),
            _ => None,
        }
    }

    #[must_use]
    pub fn is_null(&self) -> bool {
        self.data == Data::Null
    }

    #[must_use]
    pub fn to_json(&self) -> Json {
        match &self.data {
            Data::Null => Json::Null,
            Data::Bool(value, _) => Json::Bool(*value),
            Data::Number(number, _) => Json::Number(number.clone()),
            Data::Text(text) => Json::String(text.clone()),
            Data::List(items) => items.iter().map(Self::to_json).collect(),
            Data::Map(entries) => entries.iter().map(|(key, value)| (key.text.clone(), value.to_json())).collect(),
        }
    }
}

/// Limits the number of nodes, so that nested aliases cannot exhaust memory.
struct Budget {
    nodes: usize,
}

impl Budget {
    fn new(extra_nodes: usize) -> Self {
        Self { nodes: limits::YAML_NODES_MAX.saturating_add(extra_nodes) }
    }

    fn take(&mut self, nodes: usize, line: u32) -> Result<(), Error> {
        self.nodes = self
            .nodes
            .checked_sub(nodes)
            .ok_or_else(|| Error::new(line, format!("the YAML has more than {} nodes", limits::YAML_NODES_MAX)))?;
        Ok(())
    }
}

fn check_depth(depth: usize, line: u32) -> Result<(), Error> {
    if depth <= limits::DOCUMENT_DEPTH_MAX {
        return Ok(());
    }
    Err(Error::new(line, format!("the document is nested deeper than {} levels", limits::DOCUMENT_DEPTH_MAX)))
}

fn duplicate_key(key: &str, line: u32, first: u32) -> Error {
    let starts_object = matches!(key, "apiVersion" | "kind");
    let hint = if starts_object { " (if another document starts here, put a line `---` before it)" } else { "" };
    Error::new(line, format!("duplicate key {key:?}, first defined in line {first}{hint}"))
}

#[cfg(test)]
mod tests;
