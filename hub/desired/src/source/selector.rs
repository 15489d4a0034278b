//! Kubernetes label selectors, and a bitmap index that evaluates them over all clusters.

mod facts;
mod text;

use std::collections::BTreeMap;

use proto_model::health_check::{LabelRule, LabelTest};
use roaring::RoaringBitmap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use facts::with_facts;

/// A Kubernetes label selector. All requirements must be met; an empty selector matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Selector {
    /// Labels that must have exactly these values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub match_labels: BTreeMap<String, String>,
    /// Requirements that must all be met.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub match_expressions: Vec<Expression>,
}

/// A requirement on one label.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Expression {
    /// The label key.
    pub key: String,
    /// How to compare the label with `values`.
    pub operator: Operator,
    /// Values for `In` and `NotIn`. Must be empty for the other operators.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

/// A label selector operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum Operator {
    /// The label has one of the values.
    In,
    /// The label is absent or has none of the values.
    NotIn,
    /// The label is present.
    Exists,
    /// The label is absent.
    DoesNotExist,
}

/// A selector that Kubernetes would reject.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SelectorError {
    #[error("matchExpressions on {0:?}: In and NotIn need values")]
    NoValues(String),
    #[error("matchExpressions on {0:?}: Exists and DoesNotExist take no values")]
    Values(String),
    /// An invalid label key or value.
    #[error("{0}")]
    Label(String),
}

impl Selector {
    pub fn check(&self) -> Result<(), SelectorError> {
        for (key, value) in &self.match_labels {
            check_label(key, value).map_err(SelectorError::Label)?;
        }
        for Expression { key, operator, values } in &self.match_expressions {
            check_label(key, "").map_err(SelectorError::Label)?;
            match operator {
                Operator::In | Operator::NotIn if values.is_empty() => {
                    return Err(SelectorError::NoValues(key.clone()));
                }
                Operator::Exists | Operator::DoesNotExist if !values.is_empty() => {
                    return Err(SelectorError::Values(key.clone()));
                }
                _ => {}
            }
            for value in values {
                check_label(key, value).map_err(SelectorError::Label)?;
            }
        }
        Ok(())
    }

    /// Converts the selector to the form that spokes evaluate.
    #[must_use]
    pub fn rules(&self) -> Vec<LabelRule> {
        let labels = self.match_labels.iter().map(|(key, value)| (key, LabelTest::In(vec![value.clone()])));
        let others = self.match_expressions.iter().map(|Expression { key, operator, values }| {
            let is = match operator {
                Operator::In => LabelTest::In(values.clone()),
                Operator::NotIn => LabelTest::NotIn(values.clone()),
                Operator::Exists => LabelTest::Exists,
                Operator::DoesNotExist => LabelTest::DoesNotExist,
            };
            (key, is)
        });
        labels.chain(others).map(|(key, is)| LabelRule { key: key.clone(), is }).collect()
    }

    #[must_use]
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self
                .match_expressions
                .iter()
                .all(|Expression { key, operator, values }| operator.accepts(labels.get(key), values))
    }
}

impl Operator {
    /// Whether it selects the clusters that lack the label.
    pub(crate) fn is_negative(self) -> bool {
        matches!(self, Self::NotIn | Self::DoesNotExist)
    }

    fn accepts(self, found: Option<&String>, values: &[String]) -> bool {
        match self {
            Self::In => found.is_some_and(|value| values.contains(value)),
            Self::NotIn => !found.is_some_and(|value| values.contains(value)),
            Self::Exists => found.is_some(),
            Self::DoesNotExist => found.is_none(),
        }
    }
}

/// Validates a label key and value by the rules of Kubernetes.
pub fn check_label(key: &str, value: &str) -> Result<(), String> {
    let is_valid_name = |text: &str| {
        let bytes = text.as_bytes();
        let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
        bytes.len() <= 63
            && edge(bytes.first())
            && edge(bytes.last())
            && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte))
    };
    let (prefix, name) = key.split_once('/').map_or((None, key), |(p, n)| (Some(p), n));
    let is_valid_prefix = prefix.is_none_or(|prefix| {
        !prefix.is_empty()
            && prefix.len() <= 253
            && prefix.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-.".contains(&b))
    });
    if !is_valid_name(name) || !is_valid_prefix {
        return Err(format!("{key:?} is not a valid label key"));
    }
    if !value.is_empty() && !is_valid_name(value) {
        return Err(format!("{value:?} is not a valid value for label {key}"));
    }
    Ok(())
}

/// The cluster numbers for each label key and value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Index {
    all: RoaringBitmap,
    labels: BTreeMap<String, BTreeMap<String, RoaringBitmap>>,
}

impl Index {
    /// Adds a cluster that is not in the index yet.
    pub fn insert<'a>(&mut self, cluster: u32, labels: impl IntoIterator<Item = (impl AsRef<str>, &'a String)>) {
        self.all.insert(cluster);
        for (key, value) in labels {
            let key = key.as_ref();
            match self.labels.get_mut(key).and_then(|values| values.get_mut(value)) {
                Some(clusters) => drop(clusters.insert(cluster)),
                None => drop(self.labels.entry(key.to_owned()).or_default().insert(value.clone(), [cluster].into())),
            }
        }
    }

    /// Removes a cluster. `labels` must be those that it was inserted with.
    pub fn remove(&mut self, cluster: u32, labels: &BTreeMap<String, String>) {
        self.all.remove(cluster);
        for (key, value) in labels {
            let Some(values) = self.labels.get_mut(key) else {
                continue;
            };
            if let Some(clusters) = values.get_mut(value) {
                clusters.remove(cluster);
                if clusters.is_empty() {
                    values.remove(value);
                }
            }
            if values.is_empty() {
                self.labels.remove(key);
            }
        }
    }

    #[must_use]
    pub fn all(&self) -> &RoaringBitmap {
        &self.all
    }

    /// The clusters with one value of a label.
    #[must_use]
    pub fn members(&self, key: &str, value: &str) -> Option<&RoaringBitmap> {
        self.labels.get(key)?.get(value)
    }

    /// Each value of a label, with its clusters.
    pub fn values_of(&self, key: &str) -> impl Iterator<Item = (&String, &RoaringBitmap)> {
        self.labels.get(key).into_iter().flatten()
    }

    #[must_use]
    pub fn select(&self, selector: &Selector) -> RoaringBitmap {
        let mut found = self.all.clone();
        for (key, value) in &selector.match_labels {
            found &= self.with_value(key, std::slice::from_ref(value));
        }
        for Expression { key, operator, values } in &selector.match_expressions {
            match operator {
                Operator::In => found &= self.with_value(key, values),
                Operator::NotIn => found -= self.with_value(key, values),
                Operator::Exists => found &= self.with_key(key),
                Operator::DoesNotExist => found -= self.with_key(key),
            }
        }
        found
    }

    /// The values of a label, each with its clusters.
    pub fn values(&self, key: &str) -> impl Iterator<Item = (&str, &RoaringBitmap)> {
        self.labels.get(key).into_iter().flatten().map(|(value, clusters)| (value.as_str(), clusters))
    }

    fn with_value(&self, key: &str, values: &[String]) -> RoaringBitmap {
        let Some(known) = self.labels.get(key) else {
            return RoaringBitmap::new();
        };
        values.iter().filter_map(|value| known.get(value)).fold(RoaringBitmap::new(), |all, some| all | some)
    }

    fn with_key(&self, key: &str) -> RoaringBitmap {
        self.labels.get(key).into_iter().flat_map(BTreeMap::values).fold(RoaringBitmap::new(), |all, some| all | some)
    }
}

impl<'a> FromIterator<(u32, &'a BTreeMap<String, String>)> for Index {
    fn from_iter<I: IntoIterator<Item = (u32, &'a BTreeMap<String, String>)>>(items: I) -> Self {
        let mut index = Self::default();
        for (cluster, labels) in items {
            index.insert(cluster, labels);
        }
        index
    }
}

#[cfg(test)]
mod tests;
