//! Compiles and evaluates a bundle's custom health checks.

use proto_model::health_check::{BadExpression, Expression};
use proto_model::report::cut;
use proto_model::{GroupKind, HealthCheck};
use serde_json::Value as Json;

use super::Assessment;
use crate::port::Depth;

/// A bundle's compiled checks. The first that selects an object applies.
#[derive(Debug, Default)]
pub struct Checks {
    written: Vec<HealthCheck>,
    all: Vec<Check>,
}

#[derive(Debug)]
pub(super) struct Check {
    written: HealthCheck,
    healthy: Result<Expression, BadExpression>,
    degraded: Option<Result<Expression, BadExpression>>,
}

impl Checks {
    /// Compiles the checks. A check that fails to compile keeps its objects Progressing and reports the error. The hub
    /// compiles checks before sending them, so this happens only with a hub of a different version.
    #[must_use]
    pub fn of(definitions: &[HealthCheck]) -> Self {
        let compile = |check: &HealthCheck| Check {
            written: check.clone(),
            healthy: Expression::compile(&check.healthy),
            degraded: check.degraded.as_deref().map(Expression::compile),
        };
        Self { written: definitions.to_vec(), all: definitions.iter().map(compile).collect() }
    }

    #[must_use]
    pub fn written(&self) -> &[HealthCheck] {
        &self.written
    }

    /// How much of each object to watch. Custom checks need whole objects.
    #[must_use]
    pub fn depth(&self, kind: &GroupKind) -> Depth {
        if self.concern(kind) { Depth::Whole } else { super::depth(kind) }
    }

    /// Whether any check applies to this kind.
    #[must_use]
    pub fn concern(&self, kind: &GroupKind) -> bool {
        self.written.iter().any(|check| check.concerns(kind))
    }

    /// The first check that selects an object.
    pub(super) fn of_object(&self, kind: &GroupKind, object: &Json) -> Option<&Check> {
        self.all.iter().find(|check| check.written.selects(kind, object))
    }
}

impl Check {
    /// Evaluates the check. An error counts as Progressing and becomes the message.
    pub(super) fn assess(&self, object: &Json) -> Assessment {
        let title = &self.written.title;
        let evaluate = |field: &str, expression: &Result<Expression, BadExpression>| match expression {
            Ok(expression) => expression.holds(object).map_err(|error| format!("{title}: `{field}`: {error}")),
            Err(error) => Err(format!("{title}: `{field}` {error}; upgrade the spoke")),
        };
        let degraded = self.degraded.as_ref().map_or(Ok(false), |expression| evaluate("degraded", expression));
        match (degraded, evaluate("healthy", &self.healthy)) {
            (Ok(true), _) => Assessment::degraded(cut(&format!("{title}: `degraded` is true"))),
            (Ok(false), Ok(true)) => Assessment::healthy(),
            (Ok(false), Ok(false)) => Assessment::progressing(cut(&format!("{title}: `healthy` is not true yet"))),
            (Err(message), _) | (Ok(false), Err(message)) => Assessment::progressing(cut(&message)),
        }
    }
}
