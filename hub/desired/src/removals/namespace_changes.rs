//! Finds the custom resources whose `namespace` has changed. The API server ignores that field in a cluster-scoped one.
//!
//! A rendering drops the field only for the kinds that its own CRDs define. With the CRD in another bundle, the resource
//! would seem to be deleted and created again.

use std::collections::BTreeMap;

use proto_model::Identity;

use crate::source::kind_scope;

/// The new identity of each such resource, by its old one.
#[must_use]
pub fn namespace_changes<T>(
    before: &BTreeMap<Identity, T>,
    after: &BTreeMap<Identity, T>,
) -> BTreeMap<Identity, Identity> {
    let added = after.keys().filter(|new| !before.contains_key(new) && kind_scope::scope(&new.kind).is_none());
    let added: BTreeMap<_, _> = added.map(|new| ((&new.kind, &new.name), new)).collect();
    let removed = before.keys().filter(|old| !after.contains_key(old));
    removed.filter_map(|old| Some((old.clone(), Identity::clone(added.get(&(&old.kind, &old.name))?)))).collect()
}
