//! Substitutes (binds) variables into objects. The spoke binds after parsing, so a value can never become syntax.
//! The hub validates bundles with this same code.
//!
//! `${name}` produces text. `${name|int}`, `${name|bool}` and `${name|json}` produce that type and must be the whole
//! scalar. Only the names that the bundle lists are bound; listing `cluster` enables `cluster.name` and
//! `cluster.labels.x`. Every other `${…}` is left unchanged, byte for byte. Substituted text is not scanned again.
//!
//! With Flux's syntax, `${name:=default}` gives the default for an empty or unlisted name, and `$${` gives `${`.
//! With `envsubst`, every `$$` gives `$`.
//!
//! Never bound: `apiVersion`, `kind`, map keys, CRDs, objects annotated
//! `drover.dev/bind: disabled`. `metadata.name` and `metadata.namespace` take only `cluster.name`
//! and variables marked `identity: true`. `data` of a Secret is bound after decoding.

mod scan;
mod stamp;

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use crate::object::{self, annotation};
use crate::variant::Binds;
use crate::{GroupKind, Value, Variables, limits};

pub use scan::{CLUSTER, Form, check_name};
use scan::{Site, sites};
pub use stamp::{STAMP_ANNOTATION, config_digest, is_stamped, is_workload, stamp, used_configs};

/// With the value `disabled`, excludes an object from binding.
pub const BIND_ANNOTATION: &str = "drover.dev/bind";

/// One use of a variable in an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Use {
    /// The key in the variable table: `storeId`, `cluster.name`, `cluster.labels.x`.
    pub name: String,
    pub form: Form,
    /// Whether it is part of the object's name or namespace.
    pub identity: bool,
    /// JSON pointer to the scalar.
    pub pointer: String,
    /// Whether the reference has its own default, which an empty value selects.
    pub has_default: bool,
    /// How many such references the scalar has.
    pub count: u32,
}

/// A binding failure. Identifies the object and the field, and never includes a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{object}: {pointer}: {problem}")]
pub struct BindError {
    /// Kind, namespace and name before binding.
    pub object: String,
    /// JSON pointer to the scalar.
    pub pointer: String,
    pub problem: Problem,
}

/// The cause of a [`BindError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("variable {0} has no value for this cluster; set it for the cluster or add a default to the bundle")]
    Missing(String),
    #[error("variable {name} {bad}")]
    BadValue { name: String, bad: InvalidValue },
    #[error("${{{name}|{form}}} must be the whole value; use ${{{name}}} to embed it in a string")]
    NotAlone { name: String, form: Form },
    #[error(
        "variable {0} cannot be used in a name or namespace; only cluster.name and variables marked \
             `identity: true` can"
    )]
    NotIdentity(String),
    #[error("names and namespaces must be strings; use ${{{0}}} without a type")]
    TypedIdentity(String),
    /// An unencoded reference in the `data` of a Secret.
    #[error("is not valid base64; move the value to stringData, or encode it")]
    NotBase64,
    #[error(
        "the object's variable references expand to more than {} bytes; use fewer references or shorter values",
        limits::BINDING_BYTES_MAX
    )]
    TooLarge,
}

/// A value that cannot be converted to the requested type. Never contains the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not a valid {form}: {expected}")]
pub struct InvalidValue {
    pub form: Form,
    /// Describes the valid values.
    pub expected: &'static str,
}

/// Bounds a size that grows with the product of two inputs, such as the number of references and a value's length.
#[derive(Default)]
struct Budget {
    spent_bytes: usize,
}

impl Budget {
    fn spend(&mut self, bytes: usize) -> Result<(), Problem> {
        self.spent_bytes = self.spent_bytes.saturating_add(bytes);
        if self.spent_bytes > limits::BINDING_BYTES_MAX { Err(Problem::TooLarge) } else { Ok(()) }
    }
}

/// Checks that a value can be converted to the type of `form`.
pub fn check_value(form: Form, value: &Value) -> Result<(), InvalidValue> {
    typed(form, value).map(|_| ())
}

fn typed(form: Form, value: &Value) -> Result<Json, InvalidValue> {
    let text = value.text();
    let (converted, expected) = match form {
        Form::Text => return Ok(Json::from(text)),
        // Accept only the canonical spelling: parsers disagree about `0644` and `+1`.
        Form::Int => {
            let signed = text.parse::<i64>().ok().map(Json::from);
            let number = signed.or_else(|| text.parse::<u64>().ok().map(Json::from));
            let plain = number.filter(|number| {
                let canonical = number.to_string();
                canonical == text
            });
            (plain, "expected a 64-bit decimal integer without leading zeros or +")
        }
        Form::Bool => {
            let converted = match text {
                "true" => Some(Json::Bool(true)),
                "false" => Some(Json::Bool(false)),
                _ => None,
            };
            (converted, "expected true or false")
        }
        Form::Json => (serde_json::from_str(text).ok(), "expected a single JSON value"),
    };
    converted.ok_or(InvalidValue { form, expected })
}

/// Binds variables into a manifest.
pub fn bind(manifest: &Json, variables: &Variables, binds: &BTreeMap<String, Binds>) -> Result<Json, BindError> {
    let mut bound = manifest.clone();
    let mut budget = Budget::default();
    for site in sites_of(manifest, binds)? {
        let value =
            replacement(&site, variables, &mut budget).map_err(|problem| error(manifest, &site.pointer, problem))?;
        if let Some(scalar) = bound.pointer_mut(&site.pointer) {
            *scalar = value;
        }
    }
    Ok(bound)
}

/// Lists every use of a variable in a manifest. Fails if a variable is used where it is not allowed.
pub fn uses(manifest: &Json, binds: &BTreeMap<String, Binds>) -> Result<BTreeSet<Use>, BindError> {
    let mut found = BTreeSet::new();
    for site in sites_of(manifest, binds)? {
        let mut counts: BTreeMap<_, u32> = BTreeMap::new();
        for reference in site.refs.into_iter().filter(|reference| reference.is_listed) {
            *counts.entry((reference.name, reference.form, reference.default.is_some())).or_default() += 1;
        }
        found.extend(counts.into_iter().map(|((name, form, has_default), count)| Use {
            name,
            form,
            identity: site.identity,
            pointer: site.pointer.clone(),
            has_default,
            count,
        }));
    }
    Ok(found)
}

impl Use {
    /// Its share of [`limits::BINDING_BYTES_MAX`].
    #[must_use]
    pub fn substituted_bytes(&self, variables: &Variables) -> usize {
        variables.0.get(&self.name).map_or(0, |value| value.text().len().saturating_mul(self.count as usize))
    }
}

fn sites_of(manifest: &Json, binds: &BTreeMap<String, Binds>) -> Result<Vec<Site>, BindError> {
    if binds.is_empty() || is_excluded(manifest) || is_flux(binds) && disables_substitution(manifest) {
        return Ok(Vec::new());
    }
    sites(manifest, binds).map_err(|(pointer, problem)| error(manifest, &pointer, problem))
}

/// Whether a bundle uses Flux's syntax.
#[must_use]
pub fn is_flux(binds: &BTreeMap<String, Binds>) -> bool {
    binds.values().next().is_some_and(|binds| binds.flux)
}

/// Whether every `$$` in a bundle is an escape.
#[must_use]
pub fn escapes_dollars(binds: &BTreeMap<String, Binds>) -> bool {
    binds.values().next().is_some_and(|binds| binds.dollars)
}

/// Whether an object has Flux's `substitute: disabled` as a label or an annotation.
#[must_use]
pub fn disables_substitution(manifest: &Json) -> bool {
    const KEY: &str = "kustomize.toolkit.fluxcd.io/substitute";
    annotation(manifest, KEY) == Some("disabled") || object::label(manifest, KEY) == Some("disabled")
}

fn is_excluded(manifest: &Json) -> bool {
    kind_of(manifest).is("apiextensions.k8s.io", "CustomResourceDefinition")
        || annotation(manifest, BIND_ANNOTATION) == Some("disabled")
}

fn kind_of(manifest: &Json) -> GroupKind {
    let text = |key| manifest.get(key).and_then(Json::as_str).unwrap_or_default();
    GroupKind::of(text("apiVersion"), text("kind"))
}

fn error(manifest: &Json, pointer: &str, problem: Problem) -> BindError {
    let object =
        object::identity(manifest).map_or_else(|_| kind_of(manifest).to_string(), |identity| identity.to_string());
    BindError { object, pointer: pointer.to_owned(), problem }
}

// The scalar's value after binding.
fn replacement(site: &Site, variables: &Variables, budget: &mut Budget) -> Result<Json, Problem> {
    let mut out = Vec::with_capacity(site.text.len());
    let mut from = 0;
    for reference in &site.refs {
        let name = &reference.name;
        let value = variables.0.get(name).filter(|_| reference.is_listed);
        if let Some(default) = &reference.default
            && value.is_none_or(|value| value.text().is_empty())
        {
            out.extend_from_slice(&site.text[from..reference.range.start]);
            out.extend_from_slice(&site.text[default.clone()]);
            from = reference.range.end;
            continue;
        }
        let value = value.ok_or_else(|| Problem::Missing(name.clone()))?;
        budget.spend(value.text().len())?;
        let converted = typed(reference.form, value).map_err(|bad| Problem::BadValue { name: name.clone(), bad })?;
        if reference.form != Form::Text && !site.encoded {
            return Ok(converted);
        }
        out.extend_from_slice(&site.text[from..reference.range.start]);
        out.extend_from_slice(value.text().as_bytes());
        from = reference.range.end;
    }
    out.extend_from_slice(&site.text[from..]);
    if site.encoded {
        return Ok(STANDARD.encode(out).into());
    }
    // References start and end at ASCII characters, so valid UTF-8 stays valid.
    Ok(String::from_utf8_lossy(&out).into_owned().into())
}
