//! Finds cluster-scoped custom resources whose `namespace` has changed, which the API server ignores.
//!
//! A rendering drops that field only for the kinds that its own CRDs define. With the CRD in another bundle, the
//! resource would seem to be deleted and created again.

use std::collections::BTreeMap;

use hub_desired::source::kind_scope;
use proto_model::{GroupKind, Identity, crd};
use serde_json::Value as Json;

use super::Worktree;

/// Gives each such resource in `before` the identity that it has in `after`.
pub(super) fn match_identities(
    tree: &Worktree,
    before: &mut BTreeMap<Identity, Json>,
    after: &BTreeMap<Identity, Json>,
) {
    let added = after.keys().filter(|new| !before.contains_key(new) && kind_scope::scope(&new.kind).is_none());
    let added: BTreeMap<_, _> = added.map(|new| ((&new.kind, &new.name), new)).collect();
    let removed = before.keys().filter(|old| !after.contains_key(old));
    let moved = Vec::from_iter(removed.filter_map(|old| Some((old.clone(), *added.get(&(&old.kind, &old.name))?))));
    let mut scopes = BTreeMap::new();
    for (old, new) in moved {
        if *scopes.entry(&new.kind).or_insert_with(|| is_cluster_scoped(tree, &new.kind))
            && let Some(manifest) = before.remove(&old)
        {
            before.insert(new.clone(), manifest);
        }
    }
}

fn is_cluster_scoped(tree: &Worktree, kind: &GroupKind) -> bool {
    let renderings = tree.rendered.values().flat_map(|variants| variants.values());
    let objects = renderings.flat_map(|rendered| rendered.meta.objects.iter().zip(&rendered.objects));
    let crds =
        objects.filter(|(meta, _)| meta.identity.kind.kind == crd::KIND && meta.identity.name.ends_with(&kind.group));
    crds.map(|(_, object)| object.manifest()).any(|definition| {
        let spec = &definition["spec"];
        spec["group"] == kind.group && spec["names"]["kind"] == kind.kind && spec["scope"] == "Cluster"
    })
}
