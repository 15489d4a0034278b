//! Publishes the definitions of live fields. They follow the source's head, and are not part of any release.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::source::catalog::Catalog;
use hub_desired::source::catalog::spec::ReportedField;
use proto_model::live_fields::FieldDefinitions;

use crate::state::Fleet;
use crate::state::command::Command;

/// One command for each bundle of a source whose fields differ from the Fleet's.
#[must_use]
pub fn commands(fleet: &Fleet, source: &str, catalog: &Catalog) -> Vec<Command> {
    let known = fleet.live_fields().keys().filter(|name| name.split('/').next() == Some(source));
    let mut wanted: BTreeMap<&String, FieldDefinitions> = known.map(|name| (name, Arc::default())).collect();
    for (name, item) in catalog.bundles.iter().filter(|(_, item)| !item.spec.report.is_empty()) {
        wanted.insert(name, Arc::new(item.spec.report.iter().map(ReportedField::definition).collect()));
    }
    wanted.retain(|name, fields| !catalog.held.contains_key(*name) && fleet.live_fields().get(*name) != Some(&*fields));
    wanted.into_iter().map(|(name, fields)| Command::LiveFields { bundle: name.clone(), fields }).collect()
}
