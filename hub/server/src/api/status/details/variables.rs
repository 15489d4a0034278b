//! Traces the values of a cluster's variables to the declarations that set them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::publish;
use hub_core::state::{Cluster, Fleet, Source};
use hub_desired::desired::{Resolved, SharedDeclarations, layers};
use hub_desired::source::catalog::spec::BundleSpec;
use hub_desired::source::catalog::{Catalog, Declared};
use hub_desired::source::selector::Index;
use hub_views::status::ClusterView;
use proto_model::Variables;
use proto_model::bind::CLUSTER;
use proto_wire::status as wire;

use crate::ROOT_SOURCE;
use crate::storage::BodyCache;

/// For each variable that the cluster's bundles use: where its value comes from, and which values it overrides.
pub(super) fn origins(
    bodies: &BodyCache,
    fleet: &Fleet,
    known: &Cluster,
    view: &ClusterView,
) -> Vec<wire::VariableOrigin> {
    let facts = publish::cluster_facts(&view.cluster, known);
    let index: Index = [(facts.number, &facts.labels)].into_iter().collect();
    let decode = |source: &Source| bodies.catalog(&source.head.as_ref()?.catalog);
    let catalogs: BTreeMap<&str, Arc<Catalog>> =
        fleet.sources().iter().filter_map(|(name, source)| Some((&**name, decode(source)?))).collect();
    let others = catalogs.iter().filter(|(name, _)| **name != ROOT_SOURCE).map(|(_, catalog)| catalog);
    let common = SharedDeclarations::of(catalogs.get(ROOT_SOURCE).into_iter().chain(others).map(Arc::as_ref));
    let mut out = Vec::new();
    for one in &view.bundles {
        let Some(catalog) = one.bundle.split('/').next().and_then(|name| catalogs.get(name)) else {
            continue;
        };
        let (Some(item), Some(bundle)) = (catalog.bundles.get(&one.bundle), fleet.bundle(&one.bundle)) else {
            continue;
        };
        let pair = bundle.wanted.get(known.number).or_else(|| bundle.released(known.number));
        let table = pair.and_then(|pair| bodies.variables(&pair.variables));
        let layers = layers(&common, item, &index);
        let assigned = bundle.released(known.number).filter(|own| Some(*own) != pair);
        let assigned = assigned.and_then(|pair| bodies.variables(&pair.variables));
        for name in bound_names(item, table.as_deref()) {
            let origin = origin(&one.bundle, &name, layers.resolve_all(&name, &facts));
            let value = assigned.as_ref().and_then(|table| table.0.get(&name)).map(ToString::to_string);
            out.push(wire::VariableOrigin { assigned_value: value.filter(|value| *value != origin.value), ..origin });
        }
    }
    out
}

/// The variables that a bundle declares, with `cluster` expanded to the keys that its objects use.
fn bound_names(item: &Declared<BundleSpec>, table: Option<&Variables>) -> BTreeSet<String> {
    let (own, others): (Vec<&String>, Vec<&String>) = item.spec.variables.keys().partition(|name| *name == CLUSTER);
    let used = table.into_iter().flat_map(|table| table.0.keys());
    let of_cluster = used.filter(|name| !own.is_empty() && name.starts_with(&format!("{CLUSTER}.")));
    others.into_iter().chain(of_cluster).cloned().collect()
}

fn origin(bundle: &str, name: &str, all: Vec<Resolved>) -> wire::VariableOrigin {
    let mut all = all.into_iter().map(|one| wire::VariableValue {
        value: one.value.to_string(),
        origin: one.origin,
        file: one.file,
        line: one.line,
    });
    let first = all.next();
    let missing = first.is_none();
    let wire::VariableValue { value, origin, file, line } = first.unwrap_or_default();
    let (bundle, name) = (bundle.to_owned(), name.to_owned());
    wire::VariableOrigin {
        assigned_value: None,
        bundle,
        name,
        value,
        origin,
        file,
        line,
        missing,
        overridden: all.collect(),
    }
}
