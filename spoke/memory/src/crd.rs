//! Parses CustomResourceDefinitions, and prunes, defaults and validates custom resources against their schemas.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::GroupKind;
use serde_json::{Map, Value as Json};

/// A custom kind, as its CRD declares it.
#[derive(Clone, Debug)]
pub(crate) struct Custom {
    pub(crate) kind: GroupKind,
    pub(crate) plural: String,
    pub(crate) namespaced: bool,
    /// Served versions.
    pub(crate) versions: BTreeMap<String, Version>,
}

#[derive(Clone, Debug)]
pub(crate) struct Version {
    /// Its `openAPIV3Schema`.
    pub(crate) schema: Arc<Json>,
    /// Whether it has a status subresource.
    pub(crate) status: bool,
}

impl Custom {
    /// Parses a CRD. Returns `None` if a required field is missing.
    pub(crate) fn read(definition: &Json) -> Option<Self> {
        let spec = definition.get("spec")?;
        let text = |pointer: &str| spec.pointer(pointer).and_then(Json::as_str).map(str::to_owned);
        let versions = spec
            .get("versions")?
            .as_array()?
            .iter()
            .filter(|v| v.get("served") == Some(&Json::Bool(true)))
            .filter_map(|v| {
                let schema = v.pointer("/schema/openAPIV3Schema")?.clone();
                let status = v.pointer("/subresources/status").is_some();
                Some((v.get("name")?.as_str()?.to_owned(), Version { schema: Arc::new(schema), status }))
            })
            .collect();
        Some(Self {
            kind: GroupKind { group: text("/group")?, kind: text("/names/kind")? },
            plural: text("/names/plural")?,
            namespaced: text("/scope")? == "Namespaced",
            versions,
        })
    }
}

/// Prunes fields that the schema does not declare and sets its defaults.
pub(crate) fn prune_and_default(schema: &Json, object: &mut Json) {
    if let Some(map) = object.as_object_mut() {
        let kept: Vec<(String, Json)> =
            ["apiVersion", "kind", "metadata"].iter().filter_map(|key| map.remove_entry(*key)).collect();
        prune_and_default_value(schema, object);
        if let Some(map) = object.as_object_mut() {
            map.extend(kept);
        }
    }
}

fn flag(schema: &Json, key: &str) -> bool {
    schema.get(key) == Some(&Json::Bool(true))
}

fn prune_and_default_value(schema: &Json, value: &mut Json) {
    match value {
        Json::Object(map) => {
            let none = Map::new();
            let properties = schema.get("properties").and_then(Json::as_object).unwrap_or(&none);
            let extra = schema.get("additionalProperties");
            let open = flag(schema, "x-kubernetes-preserve-unknown-fields") || extra.is_some();
            map.retain(|name, _| open || properties.contains_key(name));
            for (name, child) in properties {
                if let Some(default) = child.get("default") {
                    map.entry(name.clone()).or_insert_with(|| default.clone());
                }
            }
            for (name, value) in map.iter_mut() {
                if let Some(child) = properties.get(name).or_else(|| extra.filter(|e| e.is_object())) {
                    prune_and_default_value(child, value);
                }
            }
        }
        Json::Array(items) => {
            if let Some(child) = schema.get("items") {
                items.iter_mut().for_each(|item| prune_and_default_value(child, item));
            }
        }
        _ => {}
    }
}

/// The type check of server-side apply: rejects undeclared fields and values of the wrong type.
pub(crate) fn check_types(schema: &Json, value: &Json, at: &str) -> Result<(), String> {
    let expected = schema.get("type").and_then(Json::as_str).unwrap_or_default();
    let fits = flag(schema, "x-kubernetes-int-or-string")
        || value.is_null()
        || at.is_empty()
        || is_type(expected, value)
        || expected == "integer" && value.is_number();
    if !fits {
        return Err(format!("{at}: expected {expected}"));
    }
    match value {
        Json::Object(map) => {
            let extra = schema.get("additionalProperties");
            let open = flag(schema, "x-kubernetes-preserve-unknown-fields")
                || extra.is_some()
                || schema.get("properties").is_none() && schema.get("type") != Some(&"object".into());
            for (name, value) in map {
                if at.is_empty() && matches!(name.as_str(), "apiVersion" | "kind" | "metadata") {
                    continue;
                }
                let child = schema.get("properties").and_then(|p| p.get(name));
                match child.or_else(|| extra.filter(|e| e.is_object())) {
                    Some(child) => check_types(child, value, &format!("{at}.{name}"))?,
                    None if open => {}
                    None => return Err(format!("{at}.{name}: field not declared in schema")),
                }
            }
            Ok(())
        }
        Json::Array(items) => {
            let Some(child) = schema.get("items") else {
                return Ok(());
            };
            items.iter().try_for_each(|item| check_types(child, item, &format!("{at}[]")))
        }
        _ => Ok(()),
    }
}

/// Validates a value against its schema. The error names the field.
pub(crate) fn check(schema: &Json, value: &Json, at: &str) -> Result<(), String> {
    let shown = if at.is_empty() { "<root>" } else { at };
    if value.is_null() && flag(schema, "nullable") {
        return Ok(());
    }
    if let Some(expected) = schema.get("type").and_then(Json::as_str)
        && !is_type(expected, value)
        && !flag(schema, "x-kubernetes-int-or-string")
    {
        return Err(format!("{shown}: Invalid value: {shown} in body must be of type {expected}"));
    }
    if let Some(allowed) = schema.get("enum").and_then(Json::as_array)
        && !allowed.contains(value)
    {
        return Err(format!("{shown}: Unsupported value"));
    }
    bounds(schema, value, shown)?;
    let join = |name: &str| {
        if at.is_empty() { name.to_owned() } else { format!("{at}.{name}") }
    };
    match value {
        Json::Object(map) => {
            let required = schema.get("required").and_then(Json::as_array);
            for name in required.into_iter().flatten().filter_map(Json::as_str) {
                if !map.contains_key(name) {
                    return Err(format!("{}: Required value", join(name)));
                }
            }
            for (name, value) in map {
                let child = schema.get("properties").and_then(|p| p.get(name));
                let child = child.or_else(|| schema.get("additionalProperties").filter(|a| a.is_object()));
                if let Some(child) = child {
                    check(child, value, &join(name))?;
                }
            }
            Ok(())
        }
        Json::Array(items) => {
            let Some(child) = schema.get("items") else {
                return Ok(());
            };
            items.iter().enumerate().try_for_each(|(n, item)| check(child, item, &format!("{at}[{n}]")))
        }
        _ => Ok(()),
    }
}

fn bounds(schema: &Json, value: &Json, at: &str) -> Result<(), String> {
    let limit = |key: &str| schema.get(key).and_then(Json::as_f64);
    let size = match value {
        Json::Number(number) => number.as_f64().map(|n| (n, "minimum", "maximum")),
        Json::String(text) => Some((text.chars().count() as f64, "minLength", "maxLength")),
        Json::Array(items) => Some((items.len() as f64, "minItems", "maxItems")),
        _ => None,
    };
    if let Some((size, low, high)) = size {
        if limit(low).is_some_and(|min| size < min) {
            return Err(format!("{at}: Invalid value: {at} in body is below its {low}"));
        }
        if limit(high).is_some_and(|max| size > max) {
            return Err(format!("{at}: Invalid value: {at} in body is above its {high}"));
        }
    }
    Ok(())
}

fn is_type(expected: &str, value: &Json) -> bool {
    match expected {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        _ => true,
    }
}
