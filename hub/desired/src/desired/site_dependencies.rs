//! Dependencies with `sameLabel`, which the hub's planner enforces. They are not part of a variant, because no spoke sees
//! the other one.

use crate::goal::SiteDependency;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, full_name};

pub(super) fn of(catalog: &Catalog, item: &Declared<BundleSpec>) -> Vec<SiteDependency> {
    let all = item.spec.depends_on.iter().filter_map(|dependency| {
        let (label, bundle) = (dependency.same_label.clone()?, full_name(&item.source, &dependency.bundle));
        let backend = catalog.bundles.get(&bundle).map(|other| other.spec.backend()).unwrap_or_default();
        Some(SiteDependency { bundle, label, backend })
    });
    all.collect()
}
