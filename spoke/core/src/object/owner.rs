//! Writes and reads the owner label and annotation that mark an object as managed by Drover.
//!
//! Namespaces and CRDs can have several owning bundles. They get one common label and an annotation that lists every
//! owner, so that all owners apply the same manifest and do not overwrite each other.
//!
//! The marks alone never prove ownership: an object is recovered or deleted only if Drover also applied it.

use proto_model::{Digest, Identity};
use serde_json::Value as Json;

use crate::object::live::{Live, OWNER_ANNOTATION, OWNER_LABEL, OwnerMark};

/// Starts the problem of an existing object that may not be adopted.
pub(crate) const NOT_OWNED: &str = "exists, not ours";

/// A hub and bundle that may own an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner<'a> {
    pub hub_id: &'a str,
    /// Full name of the bundle.
    pub bundle: &'a str,
}

/// The owner of a live object, relative to one bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// This bundle; for a shared kind, any bundle of this hub.
    Ours,
    /// Another bundle of the same hub.
    OtherBundle(String),
    /// Another hub, by id.
    OtherHub(String),
    /// It has no owner annotation.
    Unmarked,
}

/// The value of [`OWNER_LABEL`]: 16 hexadecimal digits.
#[must_use]
pub fn label(owner: Owner<'_>, identity: &Identity) -> String {
    let bundle = if identity.kind.is_shared() { "" } else { owner.bundle };
    let digest = Digest::of_parts([owner.hub_id.as_bytes(), bundle.as_bytes()]);
    hex::encode(&digest.0[..8])
}

/// The value of [`OWNER_ANNOTATION`] for these bundles, which must be sorted.
#[must_use]
pub fn annotation<'a>(hub_id: &str, incarnation: u64, bundles: impl IntoIterator<Item = &'a str>) -> String {
    let marks: Vec<OwnerMark> = bundles
        .into_iter()
        .map(|bundle| OwnerMark { hub: hub_id.into(), bundle: bundle.into(), incarnation })
        .collect();
    // Serializing plain structs to memory cannot fail.
    serde_json::to_string(&marks).unwrap_or_default()
}

/// Adds the owner label and annotation to a manifest.
pub fn mark(manifest: &mut Json, label: &str, annotation: &str) {
    for (map, name, value) in [("labels", OWNER_LABEL, label), ("annotations", OWNER_ANNOTATION, annotation)] {
        let Some(metadata) = manifest.get_mut("metadata").and_then(Json::as_object_mut) else {
            continue;
        };
        let map = metadata.entry(map).or_insert(Json::Null);
        if !map.is_object() {
            // `labels: null` is how some charts write "none".
            *map = Json::Object(serde_json::Map::new());
        }
        if let Some(map) = map.as_object_mut() {
            map.insert(name.into(), value.into());
        }
    }
}

/// Determines a live object's owner from its owner annotation.
#[must_use]
pub fn ownership(live: &Live, owner: Owner<'_>) -> Ownership {
    let mut hub_marks = live.owners.iter().filter(|mark| mark.hub == owner.hub_id).peekable();
    match hub_marks.peek() {
        Some(_) if live.identity.kind.is_shared() => Ownership::Ours,
        Some(first) => {
            let other = first.bundle.clone();
            if hub_marks.any(|mark| mark.bundle == owner.bundle) {
                Ownership::Ours
            } else {
                Ownership::OtherBundle(other)
            }
        }
        None => match live.owners.first() {
            Some(mark) => Ownership::OtherHub(mark.hub.clone()),
            None => Ownership::Unmarked,
        },
    }
}

/// The problem to report for an object that this bundle does not own; `None` if it does.
#[must_use]
pub fn conflict_message(ownership: &Ownership, identity: &Identity) -> Option<String> {
    match ownership {
        Ownership::Ours => None,
        Ownership::OtherBundle(bundle) => {
            Some(format!("belongs to bundle {bundle} in this cluster; remove it from one of the two bundles"))
        }
        Ownership::OtherHub(hub) => {
            Some(format!("{NOT_OWNED}: {identity} belongs to hub {hub}; delete it or rename the object in Git"))
        }
        Ownership::Unmarked => Some(format!("{NOT_OWNED}: {identity}; delete it or rename the object in Git")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto_model::GroupKind;
    use proto_model::annotations::Prune;
    use serde_json::json;

    use super::*;

    const WEB: Owner<'_> = Owner { hub_id: "h", bundle: "main/web" };

    fn live(kind: &str, owners: &[(&str, &str)]) -> Live {
        Live {
            identity: Identity { kind: GroupKind::of("v1", kind), namespace: String::new(), name: "n".into() },
            version: "v1".into(),
            uid: "u".into(),
            resource_version: "1".into(),
            deleting: false,
            finalizers: Vec::new(),
            owner_uids: Box::default(),
            owners: owners
                .iter()
                .map(|(hub, bundle)| OwnerMark { hub: (*hub).into(), bundle: (*bundle).into(), incarnation: 1 })
                .collect(),
            managed: BTreeMap::new(),
            reconcile_disabled: None,
            prune: Prune::default(),
            scaled: false,
            owns_replicas: false,
            manual_fields: Vec::new(),
            hook_run: None,
            has_shared_fields: false,
            webhooks: Box::default(),
            changed_by: None,
            has_status: false,
            object: None,
        }
    }

    #[test]
    fn annotation_determines_ownership() {
        let ownership_of = |kind, owners: &[_]| ownership(&live(kind, owners), WEB);
        assert_eq!(ownership_of("Secret", &[("h", "main/web")]), Ownership::Ours);
        assert_eq!(ownership_of("Secret", &[("h", "main/db")]), Ownership::OtherBundle("main/db".into()));
        assert_eq!(ownership_of("Namespace", &[("h", "main/db")]), Ownership::Ours);
        assert_eq!(ownership_of("Secret", &[("x", "main/web")]), Ownership::OtherHub("x".into()));
        assert_eq!(ownership_of("Namespace", &[]), Ownership::Unmarked);
    }

    #[test]
    fn marking_keeps_existing_labels() {
        let mut manifest = json!({"metadata": {"labels": {"a": "b"}, "annotations": null}});
        mark(&mut manifest, "0011", "[]");
        assert_eq!(
            manifest,
            json!({"metadata": {
                "labels": {"a": "b", "drover.dev/owner": "0011"},
                "annotations": {"drover.dev/owned-by": "[]"}
            }})
        );
    }

    #[test]
    fn owners_of_a_shared_kind_share_the_label() {
        let namespace = live("Namespace", &[]).identity;
        let secret = live("Secret", &[]).identity;
        let db = Owner { bundle: "main/db", ..WEB };
        assert_eq!(label(WEB, &namespace), label(db, &namespace));
        assert_ne!(label(WEB, &secret), label(db, &secret));
        assert_eq!(label(WEB, &secret).len(), 16);
    }
}
