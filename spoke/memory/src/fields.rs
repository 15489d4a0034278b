//! Field sets as stored in `managedFields`: a tree of map fields, list items identified by key, and set items
//! identified by value.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

/// One element of a field path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Elem {
    /// A field of a map.
    Field(String),
    /// An item of a list, by the canonical JSON of its keys.
    Key(String),
    /// An item of a set, by its canonical JSON.
    Value(String),
}

/// A set of fields. Nodes that are not members and have no children are not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fields {
    /// Whether the node itself belongs to the set.
    pub(crate) member: bool,
    pub(crate) children: BTreeMap<Elem, Fields>,
}

impl Fields {
    /// The set that contains only the node itself.
    pub(crate) fn leaf() -> Self {
        Self { member: true, children: BTreeMap::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.member && self.children.is_empty()
    }

    /// Adds a set under `elem`, unless it is empty.
    pub(crate) fn put(&mut self, elem: Elem, child: Self) {
        if !child.is_empty() {
            self.children.entry(elem).or_default().extend(&child);
        }
    }

    /// Set union.
    pub(crate) fn extend(&mut self, other: &Self) {
        self.member |= other.member;
        for (elem, child) in &other.children {
            self.children.entry(elem.clone()).or_default().extend(child);
        }
    }

    /// Set difference.
    pub(crate) fn subtract(&mut self, other: &Self) {
        self.member &= !other.member;
        for (elem, child) in &other.children {
            if let Some(mine) = self.children.get_mut(elem) {
                mine.subtract(child);
                if mine.is_empty() {
                    self.children.remove(elem);
                }
            }
        }
    }

    /// Encodes the set as `fieldsV1`.
    pub(crate) fn to_json(&self) -> Json {
        let mut map = Map::new();
        if self.member && !self.children.is_empty() {
            map.insert(".".into(), Json::Object(Map::new()));
        }
        for (elem, child) in &self.children {
            let key = match elem {
                Elem::Field(name) => format!("f:{name}"),
                Elem::Key(keys) => format!("k:{keys}"),
                Elem::Value(value) => format!("v:{value}"),
            };
            map.insert(key, child.to_json());
        }
        Json::Object(map)
    }

    /// Parses `fieldsV1`, ignoring unknown keys.
    pub(crate) fn from_json(json: &Json) -> Self {
        let mut root = Self::read(json);
        root.member = false;
        root
    }

    fn read(json: &Json) -> Self {
        let Some(map) = json.as_object() else {
            return Self::leaf();
        };
        let mut out = Self { member: map.is_empty(), children: BTreeMap::new() };
        for (key, child) in map {
            let elem = match key.split_once(':') {
                Some(("f", name)) => Elem::Field(name.into()),
                Some(("k", keys)) => Elem::Key(keys.into()),
                Some(("v", value)) => Elem::Value(value.into()),
                _ => {
                    out.member |= key == ".";
                    continue;
                }
            };
            out.children.insert(elem, Self::read(child));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_round_trip() {
        let json = json!({"f:spec": {"f:ports": {"k:{\"port\":1}": {".": {}, "f:port": {}}}, "f:x": {}}});
        assert_eq!(Fields::from_json(&json).to_json(), json);
    }

    #[test]
    fn subtracting_leaves_no_empty_nodes() {
        let mut all = Fields::from_json(&json!({"f:a": {"f:b": {}, "f:c": {}}, "f:d": {}}));
        all.subtract(&Fields::from_json(&json!({"f:a": {"f:b": {}, "f:c": {}}})));
        assert_eq!(all.to_json(), json!({"f:d": {}}));
    }
}
