//! Resolves a kind to its built-in or custom definition, which drives defaulting and validation.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;
use spoke_core::port::{Failure, Kind, Reason};

use crate::kinds::{self, Builtin};
use crate::schema::Schema;
use crate::state::{State, fail};
use crate::{crd, validate};

/// A kind that is served at one version.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    pub(crate) kind: Kind,
    pub(crate) plural: String,
    pub(crate) namespaced: bool,
    /// Whether spec changes increment `metadata.generation`.
    pub(crate) generation: bool,
    /// Whether the kind has a status subresource.
    pub(crate) status: bool,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    Builtin(&'static Builtin),
    Custom(Arc<Json>),
}

impl State {
    pub(crate) fn resolve(&self, kind: &Kind) -> Result<Resolved, Failure> {
        if let Some(builtin) = kinds::find(&kind.kind)
            && builtin.versions.contains(&kind.version.as_str())
        {
            return Ok(Resolved {
                kind: kind.clone(),
                plural: builtin.plural.into(),
                namespaced: builtin.namespaced,
                generation: builtin.generation,
                status: builtin.top.contains(&"status"),
                body: Body::Builtin(builtin),
            });
        }
        let custom = self.custom_kinds.get(&kind.kind);
        let found = custom.and_then(|custom| Some((custom, custom.versions.get(&kind.version)?)));
        let Some((custom, version)) = found else {
            let message = format!("the API server does not serve kind {} at version {}", kind.kind, kind.version);
            return Err(fail(Reason::NoSuchKind, message));
        };
        Ok(Resolved {
            kind: kind.clone(),
            plural: custom.plural.clone(),
            namespaced: custom.namespaced,
            generation: true,
            status: version.status,
            body: Body::Custom(version.schema.clone()),
        })
    }

    /// Resolves a kind, falling back to another version if the requested one is no longer served. For requests that
    /// work at any version.
    pub(crate) fn resolve_served(&self, kind: &Kind) -> Result<Resolved, Failure> {
        let any = || {
            let builtin = kinds::find(&kind.kind).and_then(|builtin| builtin.versions.first().map(|v| (*v).to_owned()));
            builtin.or_else(|| self.custom_kinds.get(&kind.kind)?.versions.keys().next().cloned())
        };
        self.resolve(kind).or_else(|failure| match any() {
            Some(version) => self.resolve(&Kind { version, ..kind.clone() }),
            None => Err(failure),
        })
    }

    /// All served kinds, each at one version.
    #[must_use]
    pub fn kinds(&self) -> BTreeSet<Kind> {
        let builtins = kinds::BUILTINS.iter().filter_map(|builtin| {
            Some(Kind { kind: builtin.group_kind(), version: (*builtin.versions.first()?).into() })
        });
        let custom_kinds = self.custom_kinds.values().filter_map(|custom| {
            Some(Kind { kind: custom.kind.clone(), version: custom.versions.keys().next()?.clone() })
        });
        builtins.chain(custom_kinds).collect()
    }
}

impl Resolved {
    /// The name used in messages, such as `deployments.apps`.
    pub(crate) fn qualified_name(&self) -> String {
        if self.kind.kind.group.is_empty() {
            self.plural.clone()
        } else {
            format!("{}.{}", self.plural, self.kind.kind.group)
        }
    }

    pub(crate) fn schema(&self) -> Schema<'_> {
        match &self.body {
            Body::Builtin(_) => Schema::builtin(&self.kind.kind),
            Body::Custom(schema) => Schema::Custom { kind: &self.kind.kind, schema, root: true },
        }
    }

    /// Normalizes an identity: cluster-scoped kinds have no namespace, and namespaced kinds require one.
    pub(crate) fn scoped(&self, identity: &Identity) -> Result<Identity, Failure> {
        let mut identity = identity.clone();
        if !self.namespaced {
            identity.namespace.clear();
        } else if identity.namespace.is_empty() {
            let message = format!("{identity}: metadata.namespace: Required value: the kind is namespaced");
            return Err(fail(Reason::Invalid, message));
        }
        Ok(identity)
    }

    /// Rejects a manifest with unknown fields or values of the wrong type.
    pub(crate) fn check_types(&self, manifest: &Json) -> Result<(), String> {
        match &self.body {
            Body::Builtin(builtin) => validate::types(builtin, manifest),
            Body::Custom(schema) => crd::check_types(schema, manifest, ""),
        }
    }

    /// Sets defaults and prunes unknown fields.
    pub(crate) fn set_defaults(&self, object: &mut Json, revision: u64) {
        match &self.body {
            Body::Builtin(builtin) => crate::defaults::set_defaults(builtin.kind, object, revision),
            Body::Custom(schema) => crd::prune_and_default(schema, object),
        }
    }

    /// Validates a new or updated object. The error names the field.
    pub(crate) fn check(&self, old: Option<&Json>, new: &Json) -> Result<(), String> {
        validate::object(&self.kind.kind, new)?;
        if let Body::Custom(schema) = &self.body {
            crd::check(schema, new, "")?;
        }
        old.map_or(Ok(()), |old| validate::update(&self.kind.kind, old, new))
    }
}

pub(crate) fn namespace_identity(name: &str) -> Identity {
    Identity { kind: GroupKind::of("v1", "Namespace"), namespace: String::new(), name: name.into() }
}
