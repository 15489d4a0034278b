//! Live fields: scalars that a spoke computes from a bundle's live objects, as `Bundle.spec.report` asks.
//!
//! The definitions are not part of a variant. The hub sends them on each stream, so changing them starts no rollout, and
//! an older spoke still receives the bundle.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::health_check::glob_matches;
use crate::printable::truncate;
use crate::{Digest, GroupKind, Identity, kind_name, limits};

/// A spoke with older apply rules is never asked for fields.
pub const SPOKE_RULES: u32 = 5;

/// The fields of one bundle, in the order of its declaration.
pub type FieldDefinitions = Arc<Vec<FieldDefinition>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FieldDefinition {
    /// Changes with the rest, so that the value of an earlier definition is never shown for this one.
    pub id: u64,
    pub name: String,
    pub target: ObjectPattern,
    /// CEL over `object`.
    pub expression: String,
}

impl FieldDefinition {
    #[must_use]
    pub fn new(name: &str, target: ObjectPattern, expression: &str) -> Self {
        let parts = [name, &target.group, &target.kind, &target.namespace, &target.name, expression];
        let digest = Digest::of_parts(parts.map(str::as_bytes));
        let id = digest.0.first_chunk().copied().map_or(0, u64::from_be_bytes);
        Self { id, name: name.to_owned(), target, expression: expression.to_owned() }
    }
}

/// Selects objects. All parts but the kind may have the wildcards `*` and `?`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectPattern {
    pub group: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

impl ObjectPattern {
    /// In any group and namespace.
    #[must_use]
    pub fn named(kind: &str, name: &str) -> Self {
        Self { group: "*".into(), kind: kind.into(), namespace: "*".into(), name: name.into() }
    }

    #[must_use]
    pub fn matches_kind(&self, kind: &GroupKind) -> bool {
        // Validation refuses only the spelling `Secret`, so no other may reach one.
        let is_named = self.kind == kind.kind || kind_name::names(&self.kind, kind) && !kind.is("", "Secret");
        is_named && glob_matches(&self.group, &kind.group)
    }

    #[must_use]
    pub fn matches(&self, identity: &Identity) -> bool {
        self.matches_kind(&identity.kind)
            && glob_matches(&self.namespace, &identity.namespace)
            && glob_matches(&self.name, &identity.name)
    }
}

/// Asks for a bundle's fields until the stream ends. It replaces the previous request, so an empty one stops them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldRequest {
    pub bundle: String,
    pub fields: FieldDefinitions,
}

/// All requested fields of one bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldReport {
    pub bundle: String,
    pub readings: Vec<Reading>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The id of its definition.
    pub id: u64,
    pub value: FieldValue,
    /// How long it has been unchanged. Not a time, because the spoke's clock may be wrong.
    pub age_millis: u64,
}

/// A string, or a number or boolean as text.
pub type FieldValue = Result<Arc<str>, NoValue>;

/// Why a field has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoValue {
    pub reason: FieldReason,
    /// Never includes object content.
    pub message: Arc<str>,
}

crate::status_enum! {
    /// The class of a [`NoValue`], for programs.
    FieldReason {
        /// The spoke has not read the object yet, or has not sent the result.
        Pending,
        /// The target matches no object of the bundle, or that object does not exist.
        NoObject,
        /// The target matches several objects.
        SeveralObjects,
        /// The spoke cannot read the object.
        Unreadable,
        /// The expression failed, or its result is not a scalar.
        Expression,
        TooLong,
        /// The expression may read a secret.
        Secret,
        /// The spoke runs with `--ask none`.
        Disabled,
        SpokeTooOld,
        /// The cluster is not connected, and the replica knows no earlier value.
        Offline,
    }
}

impl FieldReason {
    #[must_use]
    pub fn because(self, message: impl Into<String>) -> NoValue {
        NoValue { reason: self, message: truncate(message.into(), limits::LIVE_FIELD_BYTES_MAX).into() }
    }
}

pub fn check_name(name: &str) -> Result<(), String> {
    let max = limits::LIVE_FIELD_NAME_BYTES_MAX;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if name.starts_with(|first: char| first.is_ascii_alphabetic()) && name.len() <= max && name.bytes().all(is_allowed)
    {
        return Ok(());
    }
    let name = truncate(name.to_owned(), max);
    Err(format!("field name {name:?} must start with a letter and have at most {max} letters, digits, '-' and '_'"))
}
