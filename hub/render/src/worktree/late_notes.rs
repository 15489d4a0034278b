//! Notes on variables that split a bundle into many renderings, and on marks that have no effect.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::{RenderInput, listed_name};
use hub_desired::source::catalog::{Catalog, Defect};

use crate::limits;

/// Fewer renderings than this are not worth a note.
const NOTED_VALUES_MIN: usize = 20;

pub(super) fn notes(catalog: &Catalog, inputs: &[RenderInput]) -> Vec<Defect> {
    let mut values: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for input in inputs {
        for (name, value) in &input.early.0 {
            values.entry((&input.bundle, name)).or_default().insert(value.text());
        }
    }
    let note = |((bundle, name), values): ((&str, &str), BTreeSet<&str>)| {
        let (item, listed, count) = (catalog.bundles.get(bundle)?, listed_name(name), values.len());
        let message = match item.spec.variables.get(listed).is_some_and(|spec| spec.late) {
            true if count > 1 => format!(
                "variable {name} is bound early despite `late: true`, which applies only to plain and |int references, to \
                 values that no spoke chooses, and to {} variables",
                limits::LATE_VARIABLES_MAX
            ),
            false if count >= NOTED_VALUES_MIN => format!(
                "variable {name} needs {count} renderings, and the limit is {}; to share one, set `late: true` in \
                 spec.variables.{listed}",
                limits::RENDERINGS_PER_BUNDLE_MAX
            ),
            _ => return None,
        };
        Some(item.defect(&format!("spec.variables.{listed}"), message).as_note())
    };
    values.into_iter().filter_map(note).collect()
}
