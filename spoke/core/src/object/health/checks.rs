//! Compiles and evaluates a bundle's custom health checks.

use proto_model::health_check::{Expression, InvalidExpression};
use proto_model::report::{abridge_message, truncate_message};
use proto_model::{GroupKind, HealthCheck};
use serde_json::Value as Json;

use super::Assessment;
use crate::object::live::Depth;

/// A bundle's compiled checks. The first that selects an object applies.
#[derive(Debug, Default)]
pub struct Checks {
    definitions: Vec<HealthCheck>,
    all: Vec<Check>,
}

#[derive(Debug)]
pub(super) struct Check {
    definition: HealthCheck,
    healthy: Result<Expression, InvalidExpression>,
    degraded: Option<Result<Expression, InvalidExpression>>,
}

impl Checks {
    /// Compiles the checks. A check that fails to compile keeps its objects Progressing and reports the error. The hub
    /// compiles checks before sending them, so this happens only with a hub of a different version.
    #[must_use]
    pub fn of(definitions: &[HealthCheck]) -> Self {
        let compile = |check: &HealthCheck| Check {
            definition: check.clone(),
            healthy: Expression::compile(&check.healthy),
            degraded: check.degraded.as_deref().map(Expression::compile),
        };
        Self { definitions: definitions.to_vec(), all: definitions.iter().map(compile).collect() }
    }

    #[must_use]
    pub fn definitions(&self) -> &[HealthCheck] {
        &self.definitions
    }

    /// How much of each object to watch. Custom checks need whole objects.
    #[must_use]
    pub fn depth(&self, kind: &GroupKind) -> Depth {
        if self.applies_to_kind(kind) { Depth::Whole } else { super::depth(kind) }
    }

    /// Whether any check applies to this kind.
    #[must_use]
    pub fn applies_to_kind(&self, kind: &GroupKind) -> bool {
        self.definitions.iter().any(|check| check.applies_to_kind(kind))
    }

    /// Whether one of them decides an object's health.
    pub(crate) fn decides(&self, kind: &GroupKind, object: &Json) -> bool {
        self.for_object(kind, object).is_some()
    }

    /// The first check that selects an object.
    pub(super) fn for_object(&self, kind: &GroupKind, object: &Json) -> Option<&Check> {
        self.all.iter().find(|check| check.definition.selects(kind, object))
    }
}

impl Check {
    /// Evaluates the check. An error counts as Progressing and becomes the message.
    pub(super) fn assess(&self, object: &Json) -> Assessment {
        let title = &self.definition.title;
        let evaluate = |field: &str, expression: &Result<Expression, InvalidExpression>| match expression {
            Ok(expression) => expression.evaluate(object).map_err(|error| format!("{title}: `{field}`: {error}")),
            Err(error) => Err(format!("{title}: `{field}` {error}; upgrade the spoke")),
        };
        let degraded = self.degraded.as_ref().map_or(Ok(false), |expression| evaluate("degraded", expression));
        // The values are left out, because they can be secret.
        let quote = |verdict: &str, expression: &str| {
            let words: Vec<&str> = expression.split_whitespace().collect();
            abridge_message(&format!("{title}: {verdict} `{}`", words.join(" ")))
        };
        match (degraded, evaluate("healthy", &self.healthy)) {
            (Ok(true), _) => {
                Assessment::degraded(quote("degraded because", self.definition.degraded.as_deref().unwrap_or_default()))
            }
            (Ok(false), Ok(true)) => Assessment::healthy(),
            (Ok(false), Ok(false)) => Assessment::progressing(quote("waiting until", &self.definition.healthy)),
            (Err(message), _) | (Ok(false), Err(message)) => Assessment::progressing(truncate_message(&message)),
        }
    }
}
