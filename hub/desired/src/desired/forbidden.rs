//! Checks renderings against the source's permissions when no cluster is known. Goals check them only for the clusters
//! that get a bundle.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Variables;

use super::meta::VariantMeta;
use crate::source::catalog::spec::May;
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
        let identities = metas.clone().flat_map(|meta| meta.identities(&Variables::default()).unwrap_or_default());
        let problems = identities.filter_map(|identity| may.problem(&identity));
        let problems = problems.chain(metas.flat_map(|meta| forbidden_files(may, meta)));
        defects.extend(problems.map(|message| item.defect("spec.path", message).with_held_bundle(bundle_name)));
    }
    defects
}

/// Why the source may not have the files of a rendering's Secrets decrypted. Kustomize and patches can move a Secret to
/// another namespace, so its own says nothing about them.
pub(super) fn forbidden_files(may: &May, meta: &VariantMeta) -> BTreeSet<String> {
    let files = meta.objects.iter().flat_map(|object| &object.encrypted_for);
    files.filter_map(|(path, owner)| may.decryption_problem(path, owner)).collect()
}
