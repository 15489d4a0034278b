//! Checks renderings against the source's permissions when no cluster is known. Goals check them only for the clusters
//! that get a bundle.

use std::collections::BTreeMap;

use proto_model::Variables;

use super::meta::VariantMeta;
use crate::source::catalog::{Catalog, Defect};

/// Reports objects that the source may not deploy to any cluster. `metas` has the renderings of each bundle, by full
/// name.
#[must_use]
pub fn forbidden_objects(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>) -> Vec<Defect> {
    let mut defects = Vec::new();
    let Some(may) = &catalog.may else { return defects };
    for (bundle_name, item) in &catalog.bundles {
        let metas = metas.get(bundle_name.as_str()).into_iter().flatten();
        // Names that contain variables cannot be checked without a cluster.
        let identities = metas.flat_map(|meta| meta.identities(&Variables::default()).unwrap_or_default());
        let problems = identities.filter_map(|identity| may.problem(&identity));
        defects.extend(problems.map(|message| item.defect("spec.path", message).with_held_bundle(bundle_name)));
    }
    defects
}
