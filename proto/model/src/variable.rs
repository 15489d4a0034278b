//! Per-cluster variables, which the spoke binds into objects just before applying them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::Digest;

/// A variable's value: a string, number or boolean, with its type and original spelling.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Value {
    Text(String),
    /// A number, exactly as written.
    Number(String),
    Bool(bool),
    /// Stands for the entry of this name in the cluster's Secret, which only the spoke knows.
    Secret,
}

impl Value {
    /// The text that replaces `${name}`.
    #[must_use]
    pub fn text(&self) -> &str {
        match self {
            Self::Text(text) | Self::Number(text) => text,
            Self::Bool(true) => "true",
            Self::Bool(false) => "false",
            Self::Secret => crate::difference::MASK,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

// The form that is stored and digested: a tag and the text, so that a number's spelling survives.
#[derive(Serialize, Deserialize)]
enum Stored {
    #[serde(rename = "s")]
    Text(String),
    #[serde(rename = "n")]
    Number(String),
    #[serde(rename = "b")]
    Bool(bool),
    #[serde(rename = "secret")]
    Secret,
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.clone() {
            Self::Text(text) => Stored::Text(text),
            Self::Number(text) => Stored::Number(text),
            Self::Bool(value) => Stored::Bool(value),
            Self::Secret => Stored::Secret,
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Stored::deserialize(deserializer)? {
            Stored::Text(text) => Self::Text(text),
            Stored::Number(text) if text.len() <= crate::limits::NUMBER_BYTES_MAX => Self::Number(text),
            Stored::Number(_) => return Err(de::Error::custom("number is longer than 64 digits")),
            Stored::Bool(value) => Self::Bool(value),
            Stored::Secret => Self::Secret,
        })
    }
}

/// The variables of one cluster for one bundle: only names that the bundle binds, and
/// `cluster.name` or `cluster.labels.x` where its objects use them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Variables(pub BTreeMap<String, Value>);

impl Variables {
    /// The names whose values are in the cluster's Secret.
    pub fn secret_names(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|(_, value)| **value == Value::Secret).map(|(name, _)| name)
    }

    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&self.encode())
    }

    /// The bytes that are stored and digested.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Serializing a map of strings to memory cannot fail, and an empty result would not decode.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(bytes)
    }
}

impl FromIterator<(String, Value)> for Variables {
    fn from_iter<I: IntoIterator<Item = (String, Value)>>(items: I) -> Self {
        Self(items.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spelling_survives_and_types_differ() {
        let table = |value| Variables::from_iter([("a".to_owned(), value)]);
        let number = table(Value::Number("1.10".into()));
        assert_eq!(Variables::decode(&number.encode()).ok(), Some(number.clone()));
        assert_ne!(number.digest(), table(Value::Text("1.10".into())).digest());
    }
}
