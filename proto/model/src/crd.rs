//! Compares copies of a CustomResourceDefinition, for the spoke, the deletion guard, `lint` and `plan`.
//!
//! The API server drops a field from every resource once the schema lacks it. Fields are named as by `kubectl explain`,
//! after their version: `v1.spec.disks.zone`. `v1beta1` is a whole version, and `v1.status.*` the undeclared keys of a map.

use serde_json::Value as Json;

use crate::{GroupKind, object};

pub const KIND: &str = "CustomResourceDefinition";
/// The first apply rules under which a spoke leaves a CRD that would lose fields, unless the permit lists [`field_kind`].
pub const KEPT_FIELDS_RULES: u32 = 9;
/// Lists the fields and versions that a copy may take from the installed CRD. Each covers the fields below it.
pub const MAY_DROP: &str = "drover.dev/may-drop";

const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
/// Gives an object the [`IMPLICIT_FIELDS`], which the top level always has.
const EMBEDDED_RESOURCE: &str = "x-kubernetes-embedded-resource";
const IMPLICIT_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// The protected kind under which a permit allows a bundle's CRDs to lose fields and versions.
#[must_use]
pub fn field_kind() -> GroupKind {
    GroupKind { group: "drover.dev".into(), kind: "CustomResourceField".into() }
}

/// The parts of a CRD that decide which values its resources can store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// The kind of its resources.
    pub kind: GroupKind,
    /// `None` if the manifest leaves them as they are, because they are ignored.
    versions: Option<Vec<Version>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    name: String,
    is_served: bool,
    schema: Option<Schema>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Schema {
    /// Empty if any type will do.
    value_type: Box<str>,
    preserves_unknown: bool,
    is_embedded: bool,
    /// Sorted by name.
    properties: Box<[(Box<str>, Self)]>,
    items: Option<Box<Self>>,
    /// The values of a map.
    values: Option<Box<Self>>,
}

impl Definition {
    #[must_use]
    pub fn of(manifest: &Json) -> Self {
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let version = |version: &Json| Version {
            name: text(&version["name"]),
            is_served: version["served"] == true,
            schema: Schema::of(&version["schema"]["openAPIV3Schema"]),
        };
        let spec = &manifest["spec"];
        Self {
            kind: GroupKind { group: text(&spec["group"]), kind: text(&spec["names"]["kind"]) },
            versions: spec["versions"].as_array().map(|versions| versions.iter().map(version).collect()),
        }
    }

    /// The outermost fields and versions that `copy` lacks, no longer serves, or gives another type.
    #[must_use]
    pub fn missing_in(&self, copy: &Self) -> Vec<String> {
        let Some(versions) = &copy.versions else { return Vec::new() };
        let mut found = Vec::new();
        for Version { name, is_served, schema } in self.versions.iter().flatten() {
            match (versions.iter().find(|other| other.name == *name && (other.is_served || !is_served)), schema) {
                (Some(other), Some(schema)) => schema.walk(name, other.schema.as_ref(), &mut found),
                (Some(_), None) => {}
                (None, _) => found.push(name.clone()),
            }
        }
        found
    }

    /// An estimate of the memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let schemas = self.versions.iter().flatten().filter_map(|version| version.schema.as_ref());
        schemas.map(Schema::count).sum::<usize>() * (size_of::<Schema>() + 64)
    }
}

impl Schema {
    fn of(schema: &Json) -> Option<Self> {
        if !schema.is_object() && *schema != true {
            return None;
        }
        let properties = schema["properties"].as_object().into_iter().flatten();
        let mut properties: Box<[(Box<str>, Self)]> =
            properties.filter_map(|(name, field)| Some((name.as_str().into(), Self::of(field)?))).collect();
        properties.sort_by(|one, other| one.0.cmp(&other.0));
        Some(Self {
            value_type: schema["type"].as_str().unwrap_or_default().into(),
            preserves_unknown: schema[PRESERVES_UNKNOWN] == true,
            is_embedded: schema[EMBEDDED_RESOURCE] == true,
            properties,
            items: Self::of(&schema["items"]).map(Box::new),
            values: Self::of(&schema["additionalProperties"]).map(Box::new),
        })
    }

    fn property(&self, name: &str) -> Option<&Self> {
        let position = self.properties.binary_search_by(|(own, _)| (**own).cmp(name)).ok()?;
        self.properties.get(position).map(|(_, field)| field)
    }

    fn count(&self) -> usize {
        let inner = self.items.iter().chain(&self.values).map(|inner| &**inner);
        1 + self.properties.iter().map(|(_, field)| field).chain(inner).map(Self::count).sum::<usize>()
    }

    fn walk(&self, path: &str, copy: Option<&Self>, found: &mut Vec<String>) {
        let accepts_type = |copy: &&Self| {
            let (own, other) = (&*self.value_type, &*copy.value_type);
            own == other || other.is_empty() || (own, other) == ("integer", "number")
        };
        let Some(copy) = copy.filter(accepts_type) else { return found.push(path.to_owned()) };
        if self == copy {
            return;
        }
        if self.is_embedded && !copy.is_embedded && path.contains('.') {
            let is_kept = |name: &str| match copy.property(name) {
                None => copy.preserves_unknown,
                Some(field) => name != "metadata" || field.preserves_unknown,
            };
            found.extend(IMPLICIT_FIELDS.iter().filter(|name| !is_kept(name)).map(|name| format!("{path}.{name}")));
        }
        let has_implicit_fields = !path.contains('.') || self.is_embedded || copy.is_embedded;
        for (name, field) in &self.properties {
            if !has_implicit_fields || !IMPLICIT_FIELDS.contains(&&**name) {
                field.walk(&format!("{path}.{name}"), copy.property(name), found);
            }
        }
        if let Some(items) = &self.items {
            items.walk(path, copy.items.as_deref(), found);
        }
        if self.preserves_unknown && !copy.preserves_unknown {
            found.push(format!("{path}.*"));
        } else if let Some(values) = &self.values {
            values.walk(&format!("{path}.*"), copy.values.as_deref(), found);
        }
    }
}

/// [`Definition::missing_in`] for two manifests.
#[must_use]
pub fn missing(full: &Json, copy: &Json) -> Vec<String> {
    Definition::of(full).missing_in(&Definition::of(copy))
}

/// Whether [`MAY_DROP`] on `copy` covers a result of [`missing`].
#[must_use]
pub fn may_drop(copy: &Json, path: &str) -> bool {
    covers(object::annotation(copy, MAY_DROP).unwrap_or_default(), path)
}

/// Like [`may_drop`], for the annotation's value.
#[must_use]
pub fn covers(listed: &str, path: &str) -> bool {
    let mut rests = listed.split(',').filter_map(|entry| path.strip_prefix(entry.trim()));
    rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Names the first `shown` paths and counts the rest.
#[must_use]
pub fn list(paths: &[String], shown: usize) -> String {
    match paths.split_at(shown.min(paths.len())) {
        (first, []) => first.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with_spec(spec: &Json) -> Json {
        let schema = json!({"openAPIV3Schema": {"properties": {"spec": spec}}});
        json!({"spec": {"versions": [{"name": "v1", "served": true, "schema": schema}]}})
    }

    #[test]
    fn finds_missing_fields_at_any_depth() {
        let zone = json!({"properties": {"zone": {"type": "string"}}});
        for (full, copy, expected) in [
            (zone.clone(), json!({}), "v1.spec.zone"),
            (json!({}), zone.clone(), ""),
            (zone.clone(), json!({PRESERVES_UNKNOWN: true}), "v1.spec.zone"),
            (json!({PRESERVES_UNKNOWN: true}), zone.clone(), "v1.spec.*"),
            (json!({"properties": {"disk": zone}}), json!({}), "v1.spec.disk"),
            (json!({"items": zone}), json!({"items": {}}), "v1.spec.zone"),
            (json!({"additionalProperties": zone}), json!({"additionalProperties": {}}), "v1.spec.*.zone"),
            (json!({"additionalProperties": true}), json!({}), "v1.spec.*"),
            (json!({"type": "string"}), json!({"type": "integer"}), "v1.spec"),
            (json!({"type": "string"}), json!({"x-kubernetes-int-or-string": true}), ""),
            (json!({EMBEDDED_RESOURCE: true}), json!({}), "v1.spec.apiVersion v1.spec.kind v1.spec.metadata"),
            (json!({EMBEDDED_RESOURCE: true}), json!({PRESERVES_UNKNOWN: true}), ""),
            (json!({}), json!({EMBEDDED_RESOURCE: true}), ""),
            (json!({"description": "new"}), json!({"description": "old"}), ""),
        ] {
            assert_eq!(missing(&with_spec(&full), &with_spec(&copy)).join(" "), expected, "{full} {copy}");
        }
    }

    #[test]
    fn finds_versions_that_are_missing_or_not_served() {
        let full = with_spec(&json!({}));
        for (field, value) in [("name", json!("v2")), ("served", json!(false))] {
            let mut copy = full.clone();
            copy["spec"]["versions"][0][field] = value;
            assert_eq!(missing(&full, &copy), ["v1"]);
        }
    }

    #[test]
    fn an_approval_covers_only_the_listed_fields() {
        let copy = json!({"metadata": {"annotations": {MAY_DROP: "v1.spec.zone, v2,"}}});
        let paths = ["v1.spec.zone", "v2.spec", "v1.spec.zones", "v1.spec", "v2beta1"];
        assert_eq!(paths.map(|path| may_drop(&copy, path)), [true, true, false, false, false]);
    }
}
