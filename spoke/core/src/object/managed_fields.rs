//! Who owns which field: `metadata.managedFields`, read and rewritten.
//!
//! An API server lets a client rewrite the list. So fields of a former manager can become ours, and a later apply that
//! no longer has them removes them; and what we leave to others is owned by nobody.

use serde_json::{Map, Value as Json};

use crate::port::FieldPath;

/// One manager's entry.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Entry<'a>(&'a Json);

impl<'a> Entry<'a> {
    pub(crate) fn manager(self) -> &'a str {
        self.text("manager")
    }

    pub(crate) fn subresource(self) -> &'a str {
        self.text("subresource")
    }

    pub(crate) fn fields(self) -> Option<&'a Json> {
        self.0.get("fieldsV1")
    }

    pub(crate) fn is_of(self, manager: &str) -> bool {
        self.manager() == manager && self.text("operation") == "Apply" && self.subresource().is_empty()
    }

    fn text(self, key: &str) -> &'a str {
        self.0.get(key).and_then(Json::as_str).unwrap_or_default()
    }
}

/// All entries of a live object.
pub(crate) fn entries(object: &Json) -> impl Iterator<Item = Entry<'_>> {
    object.pointer("/metadata/managedFields").and_then(Json::as_array).into_iter().flatten().map(Entry)
}

/// What of an object was written by us, where the rest is to stay as others set it.
#[derive(Clone, Debug)]
pub(crate) struct Own {
    pub(crate) manifest: Json,
    /// What an API server makes of that manifest where nobody made one before, defaults included; null where it did not say.
    pub(crate) fresh: Json,
}

/// The list with the fields of former managers moved to `ours`; `None` where there are none to move. `api_version` is
/// that of our next apply, which removes those of them that it does not set. Where there is an `own`, only what its manifest
/// sets is moved, and what tools note about themselves: whatever else they set stays theirs, and stays.
pub(crate) fn taken_over(
    object: &Json,
    ours: &str,
    api_version: &str,
    own: Option<&Own>,
    is_former: impl Fn(Entry<'_>) -> bool,
) -> Option<Json> {
    let is_moved = |entry: &Entry<'_>| !entry.is_of(ours) && entry.subresource().is_empty() && is_former(*entry);
    let mut fields = Json::Object(Map::new());
    let (mut list, mut is_changed) = (Vec::new(), false);
    for entry in entries(object) {
        let theirs = entry.fields().unwrap_or(&Json::Null);
        if entry.is_of(ours) {
            unite(&mut fields, theirs);
        } else if is_moved(&entry) {
            let (mut taken, mut left) = match own {
                Some(own) => split(theirs, own, object),
                None => (theirs.clone(), Json::Null),
            };
            // What a bundle had set there is in Git.
            if !entry.manager().starts_with("drover/") {
                leave_holds(&mut taken, &mut left);
            }
            is_changed |= taken.as_object().is_none_or(|taken| !taken.is_empty());
            unite(&mut fields, &taken);
            if left.as_object().is_some_and(|left| !left.is_empty()) {
                let mut rest = entry.0.clone();
                rest["fieldsV1"] = left;
                list.push(rest);
            }
        } else {
            list.push(entry.0.clone());
        }
    }
    if !is_changed {
        return None;
    }
    list.push(serde_json::json!({
        "manager": ours, "operation": "Apply", "apiVersion": api_version,
        "fieldsType": "FieldsV1", "fieldsV1": fields,
    }));
    Some(list.into())
}

/// The list without what is ours; of what bundles share, every bundle's.
pub(crate) fn released(object: &Json, ours: &str, is_shared: bool) -> Json {
    let is_ours = |manager: &str| manager == ours || is_shared && manager.starts_with("drover/");
    entries(object).filter(|entry| !is_ours(entry.manager())).map(|entry| entry.0.clone()).collect()
}

/// Whether a tool of people owns fields that a bundle owns as well. `metadata` is the object's.
pub(crate) fn are_joint(metadata: &Json) -> bool {
    let entries = || metadata.get("managedFields").and_then(Json::as_array).into_iter().flatten().map(Entry);
    let is_ours = |entry: &Entry<'_>| entry.manager().starts_with("drover/") && entry.is_of(entry.manager());
    let theirs = entries().filter(|entry| entry.subresource().is_empty() && is_of_people(entry.manager()));
    theirs
        .filter_map(Entry::fields)
        .any(|theirs| entries().filter(is_ours).filter_map(Entry::fields).any(|ours| overlap(theirs, ours)))
}

fn overlap(one: &Json, other: &Json) -> bool {
    one.as_object().into_iter().flatten().any(|(step, below)| {
        other.get(step).is_some_and(|beside| is_leaf(below) || is_leaf(beside) || overlap(below, beside))
    })
}

fn is_leaf(fields: &Json) -> bool {
    fields.as_object().is_none_or(Map::is_empty)
}

/// The list where of fields that `ours` owns, and a manifest sets no more, tools of people let go as well: the next apply
/// of that manifest removes them. An item of a list goes whole; what else is theirs alone stays. `None` where there are none.
pub(crate) fn dropped(object: &Json, ours: &str, manifest: &Json) -> Option<Json> {
    let own = entries(object).find(|entry| entry.is_of(ours)).and_then(Entry::fields)?;
    let (mut list, mut is_changed) = (Vec::new(), false);
    for entry in entries(object) {
        let is_theirs = !entry.is_of(ours) && entry.subresource().is_empty() && is_of_people(entry.manager());
        let Some(theirs) = entry.fields().filter(|_| is_theirs) else {
            list.push(entry.0.clone());
            continue;
        };
        let left = let_go(theirs, own, Some(manifest));
        is_changed |= left != *theirs;
        if !is_leaf(&left) {
            let mut rest = entry.0.clone();
            rest["fieldsV1"] = left;
            list.push(rest);
        }
    }
    is_changed.then_some(list.into())
}

/// Maps of which each field stands by itself.
const MAPS: [&str; 4] = ["f:labels", "f:annotations", "f:data", "f:binaryData"];

fn let_go(theirs: &Json, ours: &Json, manifest: Option<&Json>) -> Json {
    let mut left = Map::new();
    for (step, below) in theirs.as_object().into_iter().flatten() {
        let value = manifest.and_then(|manifest| value_at(manifest, step));
        let rest = match ours.get(step) {
            Some(_) if HOLDS.contains(&step.as_str()) || step == "." => Some(below.clone()),
            // Half an item would be refused.
            Some(_) if value.is_none() && !step.starts_with("f:") => None,
            Some(beside) if is_leaf(below) || is_leaf(beside) => value.map(|_| below.clone()),
            Some(beside) => {
                let rest = let_go(below, beside, value);
                // A probe of which one field is left would be refused as well: all of it stays, since that field is theirs.
                let is_half = value.is_none() && !is_leaf(&rest) && !MAPS.contains(&step.as_str());
                Some(if is_half { below.clone() } else { rest }).filter(|rest| !is_leaf(rest))
            }
            None => Some(below.clone()),
        };
        left.extend(rest.map(|rest| (step.clone(), rest)));
    }
    left.into()
}

fn unite(all: &mut Json, more: &Json) {
    let (Some(all), Some(more)) = (all.as_object_mut(), more.as_object()) else { return };
    for (step, below) in more {
        unite(all.entry(step.clone()).or_insert_with(|| Json::Object(Map::new())), below);
    }
}

/// Whether former managers have fields of items of lists, of which defaults are theirs as well.
pub(crate) fn have_items(object: &Json, is_former: impl Fn(Entry<'_>) -> bool) -> bool {
    fn has_items(fields: &Json) -> bool {
        let mut steps = fields.as_object().into_iter().flatten();
        steps.any(|(step, below)| step.starts_with("k:") || has_items(below))
    }
    entries(object).any(|entry| is_former(entry) && entry.fields().is_some_and(has_items))
}

/// Finalizers and owners of an object hold it or take it along: they do not go because Git does not name them.
const HOLDS: [&str; 2] = ["f:finalizers", "f:ownerReferences"];

fn leave_holds(taken: &mut Json, left: &mut Json) {
    let Some(metadata) = taken.get_mut("f:metadata").and_then(Json::as_object_mut) else { return };
    let holds: Map<String, Json> = HOLDS.iter().filter_map(|name| metadata.remove_entry(*name)).collect();
    if !holds.is_empty() {
        if !left.is_object() {
            *left = Json::Object(Map::new());
        }
        unite(left, &serde_json::json!({"f:metadata": holds}));
    }
}

/// What tools note on an object about themselves, by how its key begins: once the object is not theirs it says nothing.
const NOTES: [&str; 8] = [
    "app.kubernetes.io/managed-by",
    "kubectl.kubernetes.io/",
    "meta.helm.sh/",
    "argocd.argoproj.io/",
    "kustomize.toolkit.fluxcd.io/",
    "helm.toolkit.fluxcd.io/",
    "objectset.rio.cattle.io/",
    "fleet.cattle.io/",
];

/// Fields of metadata that are taken over, and those that stay: labels and annotations that Git never had are somebody's.
fn split_metadata(fields: &Json, manifest: &Json) -> (Json, Json) {
    let (mut taken, mut left) = (Map::new(), Map::new());
    for (step, below) in fields.as_object().into_iter().flatten() {
        let Some(keys) = below.as_object().filter(|_| matches!(step.as_str(), "f:labels" | "f:annotations")) else {
            taken.insert(step.clone(), below.clone());
            continue;
        };
        let own = value_at(manifest, step);
        let is_taken = |key: &str| {
            let is_note = || NOTES.iter().any(|note| key.strip_prefix("f:").is_some_and(|key| key.starts_with(note)));
            key == "." || own.is_some_and(|own| value_at(own, key).is_some()) || is_note()
        };
        for (key, leaf) in keys {
            let part = if is_taken(key) { &mut taken } else { &mut left };
            part.entry(step.clone()).or_insert_with(|| Json::Object(Map::new()))[key] = leaf.clone();
        }
    }
    (taken.into(), left.into())
}

/// A manager's fields: those that a manifest sets, and the others. Of an item of a list that the manifest has, defaults go
/// along: they count as set by whoever made the object, and an item of which somebody else has a field is not removed with
/// the rest of it.
fn split(fields: &Json, own: &Own, live: &Json) -> (Json, Json) {
    let mut rest = fields.clone();
    let metadata = rest.as_object_mut().and_then(|rest| rest.remove("f:metadata"));
    let (mut taken, mut left) = split_below(&rest, &own.manifest, Some((live, &own.fresh)), false);
    if let Some(metadata) = metadata {
        let parts = split_metadata(&metadata, own.manifest.get("metadata").unwrap_or(&Json::Null));
        for (all, part) in [(&mut taken, parts.0), (&mut left, parts.1)] {
            if let Some(all) = all.as_object_mut().filter(|_| !is_leaf(&part)) {
                all.insert("f:metadata".into(), part);
            }
        }
    }
    (taken, left)
}

/// `values`: what is there, and what would be if it were made now.
fn split_below(fields: &Json, manifest: &Json, values: Option<(&Json, &Json)>, is_item: bool) -> (Json, Json) {
    let (mut taken, mut left) = (Map::new(), Map::new());
    for (step, below) in fields.as_object().into_iter().flatten() {
        let is_leaf = below.as_object().is_none_or(Map::is_empty);
        let is_field = step.starts_with("f:");
        let values = values.and_then(|(live, fresh)| Some((value_at(live, step)?, value_at(fresh, step)?)));
        let is_default = || values.is_some_and(|(live, fresh)| live == fresh);
        match value_at(manifest, step) {
            _ if step == "." => drop(taken.insert(step.clone(), below.clone())),
            None if is_item && is_leaf && is_field && is_default() => drop(taken.insert(step.clone(), below.clone())),
            None => drop(left.insert(step.clone(), below.clone())),
            Some(_) if is_leaf => drop(taken.insert(step.clone(), below.clone())),
            Some(value) => {
                let parts = split_below(below, value, values, !is_field);
                for (all, part) in [(&mut taken, parts.0), (&mut left, parts.1)] {
                    if part.as_object().is_some_and(|part| !part.is_empty()) {
                        all.insert(step.clone(), part);
                    }
                }
            }
        }
    }
    (taken.into(), left.into())
}

/// Whether a manager is a tool with which people write manifests, rather than a controller that writes what it finds
/// out. Their entries are those of a former owner.
pub(crate) fn is_of_people(manager: &str) -> bool {
    // What went before managed fields were kept has this name.
    const NAMES: [&str; 8] = [
        "before-first-apply",
        "helm",
        "kustomize-controller",
        "helm-controller",
        "argocd-controller",
        "argocd-application-controller",
        "fleetagent",
        "terraform",
    ];
    // `kubectl` with what it was called for, as `kubectl-client-side-apply`; programs of Helm's library by their own name, as
    // Terraform's provider; what k3s deploys from its folder of manifests, with the name of the node.
    NAMES.contains(&manager)
        || manager == "kubectl"
        || manager.starts_with("kubectl-")
        || manager.starts_with("Terraform")
        || manager.starts_with("HashiCorp")
        || manager.starts_with("pulumi-")
        || manager.starts_with("terraform-provider-")
        || manager.starts_with("deploy@")
}

/// What a manifest has at one step of a path of FieldsV1: `f:` a field, `k:` an item by its keys,
/// `v:` an item by its value, `i:` by its place.
pub(crate) fn value_at<'a>(value: &'a Json, step: &str) -> Option<&'a Json> {
    let (how, which) = step.split_once(':')?;
    match how {
        "f" => value.get(which),
        _ => value.as_array()?.get(place_at(value, step)?),
    }
}

/// The place of the item of a list that a step of FieldsV1 names.
pub(crate) fn place_at(list: &Json, step: &str) -> Option<usize> {
    let (how, which) = step.split_once(':')?;
    let items = list.as_array()?;
    match how {
        "i" => which.parse().ok(),
        "v" => {
            let wanted: Json = serde_json::from_str(which).ok()?;
            items.iter().position(|item| *item == wanted)
        }
        "k" => {
            let keys: Json = serde_json::from_str(which).ok()?;
            let keys = keys.as_object()?;
            // A key that the manifest leaves out has its default.
            let is_it = |item: &Json| keys.iter().all(|(key, value)| item.get(key).is_none_or(|own| own == value));
            items.iter().position(is_it)
        }
        _ => None,
    }
}

/// The entries of an object's `metadata`.
pub(crate) fn entries_of(metadata: &Json) -> impl Iterator<Item = Entry<'_>> {
    metadata["managedFields"].as_array().into_iter().flatten().map(Entry)
}

pub(crate) fn is_owned_by_bundle(metadata: &Json, path: &[impl AsRef<str>]) -> bool {
    let mut ours =
        entries_of(metadata).filter(|entry| entry.manager().starts_with("drover/")).filter_map(Entry::fields);
    ours.any(|fields| path.iter().try_fold(fields, |fields, step| fields.get(step.as_ref())).is_some())
}

/// The `managedFields` in which `ours` alone owns these fields, so that its next apply without them removes them. Unlike a patch,
/// this removes a field in the same request that sets its replacement, before the server can default it again.
pub(crate) fn claimed(object: &Json, ours: &str, paths: &[FieldPath]) -> Option<Json> {
    if paths.is_empty() || !entries(object).any(|entry| entry.is_of(ours)) {
        return None;
    }
    let rewritten = entries(object).filter_map(|entry| {
        let mut rewritten = entry.0.clone();
        let fields = &mut rewritten["fieldsV1"];
        for path in paths {
            if entry.is_of(ours) {
                unite(
                    fields,
                    &path.iter().rev().fold(serde_json::json!({}), |below, step| serde_json::json!({step: below})),
                );
            } else {
                disown(fields, path);
            }
        }
        (!is_leaf(fields)).then_some(rewritten)
    });
    Some(rewritten.collect())
}

/// Removes a path from a field set, with the parents that it leaves empty. Returns whether it was there.
fn disown(fields: &mut Json, path: &[String]) -> bool {
    let (Some((step, rest)), Some(fields)) = (path.split_first(), fields.as_object_mut()) else { return false };
    let Some(below) = fields.get_mut(step) else { return false };
    let was_there = rest.is_empty() || disown(below, rest);
    if rest.is_empty() || was_there && is_leaf(below) {
        fields.remove(step);
    }
    was_there
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OURS: &str = "drover/main/web";

    fn entry(manager: &str, operation: &str, fields: Json) -> Json {
        json!({"manager": manager, "operation": operation, "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields})
    }

    fn object(entries: &[Json]) -> Json {
        json!({"metadata": {"managedFields": entries}})
    }

    #[test]
    fn fields_of_former_managers_become_ours() {
        let scaler = json!({"manager": "kubectl", "operation": "Update", "subresource": "scale",
            "fieldsV1": {"f:spec": {"f:replicas": {}}}});
        let live = object(&[
            entry("kubectl-client-side-apply", "Update", json!({"f:data": {".": {}, "f:a": {}}})),
            entry("helm", "Apply", json!({"f:data": {"f:b": {}}})),
            entry("controller", "Update", json!({"f:data": {"f:c": {}}})),
            entry(OURS, "Apply", json!({"f:data": {"f:d": {}}})),
            scaler.clone(),
        ]);
        let list = taken_over(&live, OURS, "v1", None, |entry| is_of_people(entry.manager()));
        let all = json!({"f:data": {".": {}, "f:a": {}, "f:b": {}, "f:d": {}}});
        let expected =
            json!([entry("controller", "Update", json!({"f:data": {"f:c": {}}})), scaler, entry(OURS, "Apply", all)]);
        assert_eq!(list, Some(expected));
        let alone = object(&[entry(OURS, "Apply", json!({})), entry("controller", "Update", json!({}))]);
        assert_eq!(taken_over(&alone, OURS, "v1", None, |entry| is_of_people(entry.manager())), None);
    }

    #[test]
    fn what_is_released_is_nobody_s() {
        let of = |manager| entry(manager, "Apply", json!({}));
        let live = object(&[of(OURS), of("drover/main/second"), of("other")]);
        assert_eq!(released(&live, OURS, false), json!([of("drover/main/second"), of("other")]));
        // Whoever else brought a namespace has let go of it before.
        assert_eq!(released(&live, OURS, true), json!([of("other")]));
    }

    #[test]
    fn of_a_former_manager_what_the_manifest_sets_is_moved_and_the_rest_stays() {
        let port = r#"k:{"port":80,"protocol":"TCP"}"#;
        let other = r#"k:{"port":81,"protocol":"TCP"}"#;
        let fields = json!({
            "f:metadata": {
                "f:labels": {".": {}, "f:theirs": {}, "f:team": {}, "f:app.kubernetes.io/managed-by": {}},
                "f:annotations": {"f:kubectl.kubernetes.io/last-applied-configuration": {}},
            },
            "f:spec": {
                "f:type": {}, "f:sessionAffinity": {},
                "f:ports": {
                    ".": {}, port: {".": {}, "f:port": {}, "f:protocol": {}, "f:appProtocol": {}}, other: {".": {}, "f:port": {}},
                },
                "f:template": {"f:metadata": {"f:annotations": {"f:restartedAt": {}}}},
            },
        });
        let manifest = json!({"spec": {"type": "ClusterIP", "ports": [{"port": 80}], "template": {"metadata": {"labels": {}}}},
                "metadata": {"labels": {"team": "shop"}}});
        let mut live = object(&[entry("kubectl-client-side-apply", "Update", fields)]);
        live["spec"] = json!({"ports": [{"port": 80, "protocol": "TCP", "appProtocol": "http"}]});
        // That a port is one of TCP is a default, and what it speaks somebody set.
        let fresh = json!({"spec": {"ports": [{"port": 80, "protocol": "TCP"}]}});
        let own = Own { manifest, fresh };
        let list = taken_over(&live, OURS, "v1", Some(&own), |entry| is_of_people(entry.manager())).unwrap_or_default();
        let left = json!({"f:metadata": {"f:labels": {"f:theirs": {}}}, "f:spec": {
            "f:sessionAffinity": {},
            "f:ports": {port: {"f:appProtocol": {}}, other: {".": {}, "f:port": {}}},
            "f:template": {"f:metadata": {"f:annotations": {"f:restartedAt": {}}}},
        }});
        assert_eq!(list[0]["fieldsV1"], left);
        let taken = json!({
            "f:metadata": {
                "f:labels": {".": {}, "f:team": {}, "f:app.kubernetes.io/managed-by": {}},
                "f:annotations": {"f:kubectl.kubernetes.io/last-applied-configuration": {}},
            },
            "f:spec": {"f:type": {}, "f:ports": {".": {}, port: {".": {}, "f:port": {}, "f:protocol": {}}}},
        });
        assert_eq!((&list[1]["manager"], &list[1]["fieldsV1"]), (&json!(OURS), &taken));
    }

    #[test]
    fn tools_that_write_manifests_are_told_from_controllers() {
        let of_people = ["helm", "kubectl-edit", "terraform-provider-helm_v2.13.0_x5", "deploy@node1"];
        assert_eq!(of_people.into_iter().find(|manager| !is_of_people(manager)), None);
        let others = ["kube-controller-manager", "deployment-controller", "cert-manager-certificates-issuing"];
        assert_eq!(others.into_iter().find(|manager| is_of_people(manager)), None);
    }

    #[test]
    fn what_git_drops_a_tool_that_set_it_as_well_lets_go() {
        let (port, other) = (r#"k:{"port":80}"#, r#"k:{"port":81}"#);
        let ours = json!({
            "f:metadata": {"f:labels": {"f:a": {}, "f:b": {}}, "f:finalizers": {"v:\"x/y\"": {}}},
            "f:spec": {"f:type": {}, "f:selector": {}, "f:ports": {port: {".": {}, "f:port": {}}, other: {".": {}, "f:port": {}}}},
            "f:data": {"f:a": {}}, "f:probe": {"f:path": {}}, "f:limits": {"f:cpu": {}},
        });
        let mut theirs = ours.clone();
        theirs["f:spec"]["f:ports"][other]["f:name"] = json!({});
        theirs["f:spec"]["f:ports"][port]["f:name"] = json!({});
        theirs["f:spec"]["f:alone"] = json!({});
        theirs["f:data"]["f:alone"] = json!({});
        theirs["f:probe"]["f:timeout"] = json!({});
        let manifest = json!({"metadata": {"labels": {"a": "1"}}, "spec": {"type": "x", "ports": [{"port": 80}]}});
        let of = |manager: &str, operation: &str| entry(manager, operation, theirs.clone());
        let operator = of("operator", "Apply");
        let live = object(&[
            operator.clone(),
            of("kubectl", "Apply"),
            of("kubectl-edit", "Update"),
            entry(OURS, "Apply", ours.clone()),
        ]);
        let list = dropped(&live, OURS, &manifest).unwrap_or_default();
        let left = json!({
            "f:metadata": {"f:labels": {"f:a": {}}, "f:finalizers": {"v:\"x/y\"": {}}},
            "f:spec": {"f:type": {}, "f:alone": {}, "f:ports": {port: {".": {}, "f:port": {}, "f:name": {}}}},
            "f:data": {"f:alone": {}}, "f:probe": {"f:path": {}, "f:timeout": {}},
        });
        let expected = [
            operator.clone(),
            entry("kubectl", "Apply", left.clone()),
            entry("kubectl-edit", "Update", left),
            entry(OURS, "Apply", ours.clone()),
        ];
        assert_eq!(list, json!(expected));
        assert_eq!(dropped(&object(&expected), OURS, &manifest), None);
        assert!(are_joint(&live["metadata"]));
        assert!(!are_joint(&object(&[operator, entry(OURS, "Apply", ours.clone())])["metadata"]));
        let alone = entry("kubectl", "Apply", json!({"f:spec": {"f:alone": {}}}));
        assert!(!are_joint(&object(&[alone, entry(OURS, "Apply", ours)])["metadata"]));
    }

    #[test]
    fn finalizers_and_owners_are_never_taken_over() {
        let metadata =
            json!({"f:labels": {"f:a": {}}, "f:finalizers": {".": {}, "v:\"x/y\"": {}}, "f:ownerReferences": {}});
        let live = object(&[entry("kubectl-create", "Update", json!({"f:metadata": metadata, "f:data": {"f:a": {}}}))]);
        let own = Own { manifest: json!({"metadata": {"labels": {"a": "1"}}, "data": {"a": "1"}}), fresh: Json::Null };
        for own in [None, Some(&own)] {
            let list = taken_over(&live, OURS, "v1", own, |entry| is_of_people(entry.manager()));
            let left = json!({"f:metadata": {"f:finalizers": metadata["f:finalizers"], "f:ownerReferences": {}}});
            let taken = json!({"f:metadata": {"f:labels": {"f:a": {}}}, "f:data": {"f:a": {}}});
            let expected = json!([entry("kubectl-create", "Update", left), entry(OURS, "Apply", taken)]);
            assert_eq!(list, Some(expected));
        }
    }
}
