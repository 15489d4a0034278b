//! Assesses the objects in a YAML or JSON text with the same health rules as a running spoke.

use proto_model::{Health, object, printable};
use serde::Serialize;
use serde_json::Value as Json;
use spoke_core::object::health::{self, Assessment, Checks};

use spoke_agent::limits;

/// The health of one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Verdict {
    /// Kind with group, namespace and name: `Deployment.apps shop/web`.
    pub(super) object: String,
    /// `Progressing`, `Healthy`, `Degraded` or `Unknown`.
    pub(super) health: String,
    /// Why the object is not Healthy, naming the condition. Empty for a Healthy object, unless it has no status.
    pub(super) reason: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidObjects {
    #[error("{0}")]
    NotYaml(String),
    #[error("object {number} {error}; expected the output of `kubectl get -o yaml`")]
    NotAnObject {
        /// Counted from 1.
        number: usize,
        error: object::InvalidObject,
    },
}

/// Assesses each object in order. The text may be YAML documents, JSON, or a `List` of objects.
pub(super) fn verdicts(text: &str, checks: &Checks) -> Result<Vec<Verdict>, InvalidObjects> {
    let mut objects = Vec::new();
    documents(text).map_err(InvalidObjects::NotYaml)?.into_iter().for_each(|document| flatten(document, &mut objects));
    (1..).zip(&objects).map(|(number, object)| assess(number, object, checks)).collect()
}

pub(super) fn documents(text: &str) -> Result<Vec<Json>, String> {
    let documents = proto_yaml::read_large(text.as_bytes()).map_err(|error| format!("line {}: {error}", error.line))?;
    Ok(documents.iter().map(|document| document.root.to_json()).collect())
}

/// Expands lists into their items and skips empty documents.
fn flatten(document: Json, into: &mut Vec<Json>) {
    match document {
        Json::Null => {}
        Json::Object(mut map)
            if map.get("kind").and_then(Json::as_str).is_some_and(|kind| kind.ends_with("List"))
                && map.get("items").is_some_and(Json::is_array) =>
        {
            if let Some(Json::Array(items)) = map.remove("items") {
                items.into_iter().for_each(|item| flatten(item, into));
            }
        }
        other => into.push(other),
    }
}

fn assess(number: usize, object: &Json, checks: &Checks) -> Result<Verdict, InvalidObjects> {
    let identity = object::identity(object).map_err(|error| InvalidObjects::NotAnObject { number, error })?;
    let Assessment { health, message, lacks_status, .. } = health::assess(&identity.kind, object, checks);
    let secs = limits::STATUS_WAIT_MILLIS / 1000;
    let (health, reason) = if !lacks_status {
        (health, message.into())
    } else if health::gets_status(&identity.kind) {
        (Health::Progressing, format!("has no status yet; a spoke waits {secs} s for it"))
    } else {
        (health, format!("has no status; if its kind has one, a spoke waits {secs} s for it"))
    };
    Ok(Verdict { object: identity.to_string(), health: health.to_string(), reason })
}

pub(super) fn table(verdicts: &[Verdict]) -> String {
    let width = |text: fn(&Verdict) -> &str, title: &str| {
        verdicts.iter().map(|one| text(one).chars().count()).chain([title.len()]).max().unwrap_or_default()
    };
    let (object, health) = (width(|one| &one.object, "OBJECT"), width(|one| &one.health, "HEALTH"));
    let line = |cells: [&str; 3]| {
        let line = format!("{:object$}  {:health$}  {}", cells[0], cells[1], cells[2]);
        format!("{}\n", printable::line(&line).trim_end())
    };
    let rows = verdicts.iter().map(|one| line([&one.object, &one.health, &one.reason]));
    std::iter::once(line(["OBJECT", "HEALTH", "REASON"])).chain(rows).collect()
}
