//! Decides which variables a cluster may supply. Only the root source admits names.

use std::collections::BTreeMap;

use proto_model::supplied::SECRET_PREFIX;

use super::{Catalog, Defect};

impl Catalog {
    /// Whether the hub keeps an entry that a cluster with these labels reports.
    #[must_use]
    pub fn admits(&self, labels: &BTreeMap<String, String>, key: &str) -> bool {
        self.variable_sets.iter().any(|set| {
            let is_listed = match key.strip_prefix(SECRET_PREFIX) {
                Some(name) => set.spec.from_secret.contains(name),
                None => set.spec.from_cluster.contains(key),
            };
            is_listed && set.spec.selector.matches(labels)
        })
    }
}

/// Removes the admissions of a source other than the root, with a defect for each.
pub(super) fn drop_outside_root(catalog: &mut Catalog) -> Vec<Defect> {
    let mut defects = Vec::new();
    for set in catalog.variable_sets.iter_mut().filter(|_| catalog.may.is_some()) {
        let lists = [&mut set.spec.from_cluster, &mut set.spec.from_secret].map(std::mem::take);
        for (field, _) in ["fromCluster", "fromSecret"].into_iter().zip(lists).filter(|(_, names)| !names.is_empty()) {
            let message = format!("only the root source can admit variables; move {field} to a VariableSet there");
            defects.push(set.defect(&format!("spec.{field}"), message));
        }
    }
    defects
}
