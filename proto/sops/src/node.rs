//! A document tree that keeps the order of map entries.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::encrypted::VALUE_FIELDS;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub(crate) const PREFIX: &str = "ENC[AES256_GCM,data:";

type OnScalar<'a, E> = dyn FnMut(&[String], &mut Node) -> Result<(), E> + 'a;

/// Whether a whole value is SOPS ciphertext.
#[must_use]
pub fn is_ciphertext(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Whether a text has a reference such as `${password}`, which a password of random characters is unlikely to have.
fn has_variable(text: &str) -> bool {
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-/".contains(c));
    let mut references = text.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    references.any(|(inside, _)| inside.split([':', '=', '|']).next().is_some_and(is_name))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Node {
    Null,
    Bool(bool),
    /// In decimal notation without an exponent, which is the form that the MAC covers.
    Number(String),
    Text(String),
    /// A decrypted value that is not UTF-8.
    Bytes(Vec<u8>),
    /// `ENC[AES256_GCM,...]`. Parsers produce [`Node::Text`]; `EncryptedFile::new` tells the two apart.
    Encrypted(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    #[must_use]
    pub fn number(number: &serde_json::Number) -> Self {
        match number.as_f64() {
            Some(float) if number.is_f64() => Self::Number(float.to_string()),
            _ => Self::Number(number.to_string()),
        }
    }

    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.entries().iter().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    /// The entries of a map; empty for any other node.
    #[must_use]
    pub fn entries(&self) -> &[(String, Self)] {
        match self {
            Self::Map(entries) => entries,
            _ => &[],
        }
    }

    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Whether it is the manifest of a Kubernetes Secret.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        self.get("kind").and_then(Self::text) == Some("Secret")
    }

    pub(crate) fn namespace(&self) -> Option<&str> {
        self.get("metadata")?.get("namespace")?.text().filter(|name| !name.is_empty())
    }

    pub(crate) fn ciphertexts(&self) -> Vec<&str> {
        match self {
            Self::Encrypted(text) => vec![text.as_str()],
            Self::List(items) => items.iter().flat_map(Self::ciphertexts).collect(),
            _ => self.entries().iter().flat_map(|(_, value)| value.ciphertexts()).collect(),
        }
    }

    /// The `data` or `stringData` of a Secret, or of one in a List, if it has values and none is encrypted. A value with a
    /// variable is not in the file, and the suffix `_unencrypted` is SOPS' mark for one that is no secret.
    #[must_use]
    pub fn plain_secret_field(&self) -> Option<&'static str> {
        if let Some(Self::List(items)) = self.get("items") {
            return items.iter().find_map(Self::plain_secret_field);
        }
        let is_literal = |(key, value): &(String, Self)| {
            value.has_values() && !key.ends_with("_unencrypted") && !value.text().is_some_and(has_variable)
        };
        let is_plain = |values: &Self| values.ciphertexts().is_empty() && values.entries().iter().any(is_literal);
        VALUE_FIELDS.into_iter().find(|field| self.is_secret() && self.get(field).is_some_and(is_plain))
    }

    /// Whether it has a scalar that SOPS could encrypt.
    #[must_use]
    pub fn has_values(&self) -> bool {
        match self {
            Self::List(items) => items.iter().any(Self::has_values),
            Self::Map(entries) => entries.iter().any(|(_, value)| value.has_values()),
            _ => *self != Self::Null && self.text() != Some(""),
        }
    }

    /// Ciphertext becomes a string, and bytes become base64.
    #[must_use]
    pub fn to_json(&self) -> Json {
        match self {
            Self::Null => Json::Null,
            Self::Bool(value) => Json::Bool(*value),
            Self::Number(text) => text.parse().map_or_else(|_| Json::String(text.clone()), Json::Number),
            Self::Text(text) | Self::Encrypted(text) => Json::String(text.clone()),
            Self::Bytes(bytes) => Json::String(STANDARD.encode(bytes)),
            Self::List(items) => items.iter().map(Self::to_json).collect(),
            Self::Map(entries) => entries.iter().map(|(key, value)| (key.clone(), value.to_json())).collect(),
        }
    }

    /// A scalar as text; empty for null, a list or a map.
    pub(crate) fn scalar(&self) -> String {
        match self {
            Self::Bool(value) => value.to_string(),
            Self::Number(text) | Self::Text(text) | Self::Encrypted(text) => text.clone(),
            Self::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Null | Self::List(_) | Self::Map(_) => String::new(),
        }
    }

    /// Visits the scalars in file order, each with the map keys that lead to it. As in SOPS, a path has no list indexes.
    pub(crate) fn visit<E>(&mut self, path: &mut Vec<String>, on_scalar: &mut OnScalar<'_, E>) -> Result<(), E> {
        match self {
            Self::List(items) => items.iter_mut().try_for_each(|item| item.visit(path, on_scalar)),
            Self::Map(entries) => entries.iter_mut().try_for_each(|(key, value)| {
                path.push(key.clone());
                value.visit(path, on_scalar)?;
                path.pop();
                Ok(())
            }),
            _ => on_scalar(path, self),
        }
    }

    /// SOPS writes a comment in a list as an encrypted item. The MAC does not cover comments.
    pub(crate) fn remove_comments(&mut self) {
        let is_comment =
            |item: &Self| item.text().is_some_and(|t| t.starts_with(PREFIX) && t.ends_with(",type:comment]"));
        match self {
            Self::List(items) => {
                items.retain(|item| !is_comment(item));
                items.iter_mut().for_each(Self::remove_comments);
            }
            Self::Map(entries) => entries.iter_mut().for_each(|(_, value)| value.remove_comments()),
            _ => {}
        }
    }
}
