//! Decides which variables a cluster may supply. Only the root source admits names.

use std::collections::BTreeMap;

use proto_model::supplied::SECRET_PREFIX;

use super::spec::VariableSetSpec;
use super::{Catalog, Defect};

/// Precedes an admitted name that the cluster does not have. A name without any entry was admitted after the cluster's
/// last report, so a reference's default must not stand in for it yet.
pub(crate) const UNSET_PREFIX: &str = "unset/";

type Entries = BTreeMap<String, String>;

/// The variable sets of the root source that admit names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Admissions(Vec<VariableSetSpec>);

impl Admissions {
    #[must_use]
    pub fn of(root: &Catalog) -> Self {
        let sets = root.variable_sets.iter().map(|set| &set.spec);
        Self(sets.filter(|set| !set.from_cluster.is_empty() || !set.from_secret.is_empty()).cloned().collect())
    }

    /// The entries to store for a cluster with these labels.
    #[must_use]
    pub fn filter(&self, labels: &BTreeMap<String, String>, reported: &Entries) -> Entries {
        let mut kept = Entries::new();
        for set in self.0.iter().filter(|set| set.selector.matches(labels)) {
            let plain = set.from_cluster.iter().map(|name| (name, name.clone()));
            for (name, key) in plain.chain(set.from_secret.iter().map(|name| (name, format!("{SECRET_PREFIX}{name}"))))
            {
                match reported.get(&key) {
                    Some(value) => kept.insert(key, value.clone()),
                    None => kept.insert(format!("{UNSET_PREFIX}{name}"), String::new()),
                };
            }
        }
        kept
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
