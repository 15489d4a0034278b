//! Checks the targets of a bundle's live fields against its objects.

use std::collections::BTreeMap;

use proto_model::Identity;
use proto_model::live_fields::ObjectPattern;

use super::meta::VariantMeta;
use crate::source::catalog::{Catalog, Defect};

/// Notes on targets that match no object, or several. `metas` has the renderings of each bundle.
pub(super) fn lint(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>, notes: &mut Vec<Defect>) {
    for (name, item) in &catalog.bundles {
        let Some(metas) = metas.get(name.as_str()) else { continue };
        for (index, field) in item.spec.report.iter().enumerate() {
            let target = field.definition().target;
            let most = |matches: fn(&ObjectPattern, &Identity) -> bool| {
                let counts =
                    metas.iter().map(|meta| meta.objects.iter().filter(|one| matches(&target, &one.identity)).count());
                counts.max().unwrap_or_default()
            };
            let problem = match most(ObjectPattern::matches) {
                0 if most(may_match_when_bound) == 0 => "no object of the bundle",
                0 | 1 => continue,
                _ => "several objects; add a name or a namespace",
            };
            let message = format!("the target of field {} matches {problem}", field.name);
            notes.push(item.defect(&format!("spec.report.{index}"), message).as_note());
        }
    }
}

fn may_match_when_bound(target: &ObjectPattern, identity: &Identity) -> bool {
    target.matches_kind(&identity.kind) && (identity.name.contains("${") || identity.namespace.contains("${"))
}
