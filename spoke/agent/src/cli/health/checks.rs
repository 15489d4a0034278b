//! Parses HealthCheck documents in their Git form, without a hub.

use std::collections::BTreeMap;

use proto_model::HealthCheck;
use proto_model::health_check::{Expression, InvalidExpression, LabelRule, LabelTest};
use serde::Deserialize;
use spoke_core::object::health::Checks;

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidCheck {
    #[error("{0}")]
    NotYaml(String),
    #[error("document {number} is not a valid HealthCheck: {error}")]
    NotACheck {
        /// Counted from 1.
        number: usize,
        error: String,
    },
    /// An expression does not compile.
    #[error("{title}: {field} {error}")]
    Expression {
        title: String,
        /// `healthy` or `degraded`.
        field: &'static str,
        error: InvalidExpression,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Document {
    #[serde(rename = "apiVersion")]
    _api_version: ApiVersion,
    #[serde(rename = "kind")]
    _kind: Kind,
    metadata: Metadata,
    spec: Spec,
}

#[derive(Deserialize)]
enum ApiVersion {
    #[serde(rename = "drover.dev/v1alpha1")]
    V1Alpha1,
}

#[derive(Deserialize)]
enum Kind {
    HealthCheck,
}

#[derive(Deserialize)]
struct Metadata {
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    api_version: String,
    kind: String,
    #[serde(default)]
    names: Vec<String>,
    #[serde(default)]
    selector: Selector,
    healthy: String,
    degraded: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Selector {
    #[serde(default)]
    match_labels: BTreeMap<String, String>,
    #[serde(default)]
    match_expressions: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    key: String,
    operator: Operator,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

/// Parses HealthCheck documents. As in a fleet, the last one that selects an object takes precedence.
pub(super) fn parse(text: &str) -> Result<Checks, InvalidCheck> {
    let documents = super::verdict::documents(text).map_err(InvalidCheck::NotYaml)?;
    let mut parsed = Vec::new();
    for (number, document) in (1..).zip(documents).filter(|(_, document)| !document.is_null()) {
        let document: Document = serde_json::from_value(document)
            .map_err(|error| InvalidCheck::NotACheck { number, error: error.to_string() })?;
        let check = check(document);
        for (field, text) in [("healthy", Some(&check.healthy)), ("degraded", check.degraded.as_ref())] {
            if let Some(Err(error)) = text.map(|text| Expression::compile(text)) {
                return Err(InvalidCheck::Expression { title: check.title, field, error });
            }
        }
        parsed.insert(0, check);
    }
    Ok(Checks::of(&parsed))
}

fn check(document: Document) -> HealthCheck {
    let Selector { match_labels, match_expressions } = document.spec.selector;
    let labels = match_labels.into_iter().map(|(key, value)| LabelRule { key, is: LabelTest::In(vec![value]) });
    let rules = match_expressions.into_iter().map(|Rule { key, operator, values }| {
        let is = match operator {
            Operator::In => LabelTest::In(values),
            Operator::NotIn => LabelTest::NotIn(values),
            Operator::Exists => LabelTest::Exists,
            Operator::DoesNotExist => LabelTest::DoesNotExist,
        };
        LabelRule { key, is }
    });
    HealthCheck {
        title: format!("HealthCheck {}", document.metadata.name),
        api_version: document.spec.api_version,
        kind: document.spec.kind,
        names: document.spec.names,
        labels: labels.chain(rules).collect(),
        healthy: document.spec.healthy,
        degraded: document.spec.degraded,
    }
}
