//! User-defined health checks: an object selector and two CEL expressions over `object`.
//!
//! The hub compiles each expression with the same code as the spoke, so an invalid one is reported as a defect with
//! file and line.

mod expression;
mod value;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use expression::{EvaluationError, Expression, InvalidExpression};

use crate::GroupKind;

/// A custom health check for the selected objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealthCheck {
    /// The name used in health messages: `HealthCheck main/databases`, `health check 1`.
    pub title: String,
    /// As written in the objects' manifests.
    pub api_version: String,
    pub kind: String,
    /// Name patterns with `*` and `?`. An empty list matches all names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<LabelRule>,
    /// True when the object is Healthy.
    pub healthy: String,
    /// True when the object is Degraded. Evaluated first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded: Option<String>,
}

/// One requirement of a Kubernetes label selector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LabelRule {
    pub key: String,
    pub is: LabelTest,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum LabelTest {
    /// The label has one of these values.
    In(Vec<String>),
    /// The label is absent or has none of these values.
    NotIn(Vec<String>),
    Exists,
    DoesNotExist,
}

impl LabelRule {
    /// Whether a label value meets the requirement. `None` means that the label is absent.
    #[must_use]
    pub fn matches(&self, label: Option<&str>) -> bool {
        let is_among = |values: &[String]| label.is_some_and(|label| values.iter().any(|value| value == label));
        match &self.is {
            LabelTest::In(values) => is_among(values),
            LabelTest::NotIn(values) => !is_among(values),
            LabelTest::Exists => label.is_some(),
            LabelTest::DoesNotExist => label.is_none(),
        }
    }
}

impl HealthCheck {
    /// Whether the check applies to this kind. The version is ignored: the hub has already matched it against the
    /// manifests, and a cluster may serve an object at any version.
    #[must_use]
    pub fn applies_to_kind(&self, kind: &GroupKind) -> bool {
        GroupKind::of(&self.api_version, &self.kind) == *kind
    }

    /// Whether the check selects a bound or live object.
    #[must_use]
    pub fn selects(&self, kind: &GroupKind, object: &Json) -> bool {
        self.applies_to_kind(kind) && self.matches_name_and_labels(object, |_| false)
    }

    /// Whether the check could select a manifest once its variables are bound.
    #[must_use]
    pub fn may_select(&self, unbound: &Json) -> bool {
        let is = |field, text: &str| unbound.get(field).and_then(Json::as_str) == Some(text);
        is("apiVersion", &self.api_version)
            && is("kind", &self.kind)
            && self.matches_name_and_labels(unbound, |text| text.contains("${"))
    }

    /// `is_unbound` identifies strings that contain a variable and could therefore match anything.
    fn matches_name_and_labels(&self, object: &Json, is_unbound: impl Fn(&str) -> bool) -> bool {
        let name = object.pointer("/metadata/name").and_then(Json::as_str).unwrap_or_default();
        let is_named =
            self.names.is_empty() || is_unbound(name) || self.names.iter().any(|glob| glob_matches(glob, name));
        is_named
            && self.labels.iter().all(|rule| {
                let label = crate::object::label(object, &rule.key);
                rule.matches(label) || label.is_some_and(&is_unbound)
            })
    }
}

/// Matches a name against a pattern with `*` (any text) and `?` (any one character).
#[must_use]
pub fn glob_matches(glob: &str, name: &str) -> bool {
    let (glob, name): (Vec<char>, Vec<char>) = (glob.chars().collect(), name.chars().collect());
    let (mut at, mut seen) = (0, 0);
    // The position of the last `*`, and the position in the name up to which it has matched.
    let mut star: Option<(usize, usize)> = None;
    while seen < name.len() {
        match glob.get(at) {
            Some('*') => {
                star = Some((at, seen));
                at += 1;
            }
            Some(character) if *character == '?' || Some(character) == name.get(seen) => {
                at += 1;
                seen += 1;
            }
            _ => {
                let Some((back, taken)) = star else { return false };
                star = Some((back, taken + 1));
                at = back + 1;
                seen = taken + 1;
            }
        }
    }
    glob.iter().skip(at).all(|character| *character == '*')
}

#[cfg(test)]
#[path = "health_check/tests.rs"]
mod tests;
