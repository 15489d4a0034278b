//! One Kubernetes manifest after rendering: canonical JSON, addressed by its digest.

use std::sync::Arc;

use serde_json::Value as Json;

use crate::digest::{Digest, canonical};
use crate::identity::{GroupKind, Identity};
use crate::limits;

/// A manifest after rendering and before binding, as canonical JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// SHA-256 of `body`.
    pub digest: Digest,
    /// Canonical JSON.
    pub body: Arc<[u8]>,
}

/// The reason a manifest is invalid. Messages are worded to follow the object's name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidObject {
    #[error("is not a map")]
    NotAMap,
    #[error("has no {0}")]
    Missing(&'static str),
    /// A name or namespace that would change the request path: `x/status` addresses a subresource of `x`.
    #[error("has an invalid {0}: it must not be `.` or `..`, or contain `/`, `%` or a control character")]
    InvalidPathSegment(&'static str),
    #[error("is {0} bytes, but the limit is {max}", max = limits::OBJECT_BYTES_MAX)]
    TooLarge(usize),
    /// Not in canonical form, so its digest would not be unique.
    #[error("is not canonical JSON")]
    NotCanonical,
}

impl Object {
    pub fn new(manifest: &Json) -> Result<Self, InvalidObject> {
        identity(manifest)?;
        let body = canonical(manifest);
        if body.len() > limits::OBJECT_BYTES_MAX {
            return Err(InvalidObject::TooLarge(body.len()));
        }
        Ok(Self { digest: Digest::of(&body), body: body.into() })
    }

    /// Parses an object from the network or from disk. The bytes must be canonical JSON.
    pub fn from_body(body: impl Into<Arc<[u8]>>) -> Result<Self, InvalidObject> {
        let body = body.into();
        let manifest: Json = serde_json::from_slice(&body).map_err(|_| InvalidObject::NotAMap)?;
        let object = Self::new(&manifest)?;
        if object.body != body {
            return Err(InvalidObject::NotCanonical);
        }
        Ok(object)
    }

    /// Parses the body. Never returns `Null`, because the constructors validate the body.
    #[must_use]
    pub fn manifest(&self) -> Json {
        serde_json::from_slice(&self.body).unwrap_or(Json::Null)
    }
}

/// The identity of a manifest as written. Bind it first if its name or namespace may contain variables.
pub fn identity(manifest: &Json) -> Result<Identity, InvalidObject> {
    if !manifest.is_object() {
        return Err(InvalidObject::NotAMap);
    }
    let text = |pointer, field| match manifest.pointer(pointer).and_then(Json::as_str) {
        Some(text) if !text.is_empty() => Ok(text),
        _ => Err(InvalidObject::Missing(field)),
    };
    let namespace = manifest.pointer("/metadata/namespace").and_then(Json::as_str).unwrap_or_default();
    Ok(Identity {
        kind: GroupKind::of(text("/apiVersion", "apiVersion")?, text("/kind", "kind")?),
        namespace: path_segment(namespace, "metadata.namespace")?.into(),
        name: path_segment(text("/metadata/name", "metadata.name")?, "metadata.name")?.into(),
    })
}

/// The API server requires every name, of any kind, to be a valid path segment.
fn path_segment<'a>(text: &'a str, field: &'static str) -> Result<&'a str, InvalidObject> {
    let bad = text.contains(['/', '%']) || text.contains(char::is_control) || matches!(text, "." | "..");
    if bad { Err(InvalidObject::InvalidPathSegment(field)) } else { Ok(text) }
}

#[must_use]
pub fn annotation<'a>(manifest: &'a Json, name: &str) -> Option<&'a str> {
    manifest.get("metadata")?.get("annotations")?.get(name)?.as_str()
}

#[must_use]
pub fn label<'a>(manifest: &'a Json, name: &str) -> Option<&'a str> {
    manifest.get("metadata")?.get("labels")?.get(name)?.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn floats_survive_the_body() -> Result<(), InvalidObject> {
        let ratios: Vec<f64> = (1..100).map(|count| 1.0 / f64::from(count)).chain([1e-23, f64::MAX]).collect();
        let manifest = json!({"apiVersion": "v1", "kind": "Rule", "metadata": {"name": "a"}, "spec": ratios});
        assert_eq!(Object::from_body(Object::new(&manifest)?.body)?.manifest(), manifest);
        Ok(())
    }
}
