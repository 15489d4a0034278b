//! Publishes the definitions of live fields. They follow the source's head, and are not part of any release.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Identity;
use proto_model::live_fields::{FieldDefinitions, ObjectPattern};

use super::meta::VariantMeta;
use crate::feature::Feature;
use crate::source::catalog::spec::ReportedField;
use crate::source::catalog::{Catalog, Defect};
use crate::state::Fleet;
use crate::state::command::Command;

/// One command for each bundle of a source whose fields differ from the Fleet's.
#[must_use]
pub fn commands(fleet: &Fleet, source: &str, catalog: &Catalog) -> Vec<Command> {
    if !fleet.supports(Feature::LiveFields) {
        return Vec::new();
    }
    let known = fleet.live_fields.keys().filter(|name| name.split('/').next() == Some(source));
    let mut wanted: BTreeMap<&String, FieldDefinitions> = known.map(|name| (name, Arc::default())).collect();
    for (name, item) in catalog.bundles.iter().filter(|(_, item)| !item.spec.report.is_empty()) {
        wanted.insert(name, Arc::new(item.spec.report.iter().map(ReportedField::definition).collect()));
    }
    wanted.retain(|name, fields| !catalog.held.contains_key(*name) && fleet.live_fields.get(*name) != Some(&*fields));
    wanted.into_iter().map(|(name, fields)| Command::LiveFields { bundle: name.clone(), fields }).collect()
}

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
    target.kind == identity.kind.kind && (identity.name.contains("${") || identity.namespace.contains("${"))
}
