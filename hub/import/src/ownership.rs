//! Finds objects and Helm releases that two bundles would both own in one cluster.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::kind_scope::{self, Scope};
use proto_model::GroupKind;
use serde_json::{Value as Json, json};

use crate::bundles::Bundle;
use crate::context::{Context, Linted};
use crate::finding::{Cause, Finding, Level};
use crate::inspect;
use crate::paths::child;
use crate::unit::{Chart, Engine, Unit};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Owned {
    /// `None` for a Helm release, which stands for the objects of a chart that cannot be rendered yet.
    kind: Option<GroupKind>,
    name: String,
    namespace: String,
}

type Owner<'a> = (&'a str, &'a Unit);

/// The owners of each object, by cluster.
pub(crate) struct Owners<'a>(BTreeMap<(String, Owned), Vec<Owner<'a>>>);

impl<'a> Owners<'a> {
    pub(crate) fn of(context: &Context<'_>, bundles: &[&'a Bundle<'a>], linted: &Linted) -> Self {
        let (clusters, mut owners) = (context.known_clusters(), BTreeMap::<_, Vec<Owner<'a>>>::new());
        for bundle in bundles {
            for unit in &bundle.units {
                for (cluster, _) in clusters.iter().filter(|(_, labels)| unit.targets(labels)) {
                    let owned: BTreeSet<Owned> = match (linted.objects)(&bundle.name, cluster) {
                        Some(objects) => objects.iter().filter_map(|json| object(json, unit)).collect(),
                        None => release(unit).into_iter().collect(),
                    };
                    for owned in owned {
                        owners.entry((cluster.clone(), owned)).or_default().push((&bundle.name, unit));
                    }
                }
            }
        }
        Self(owners)
    }

    /// The patches that remove a unit's objects in favour of the first bundle in `--prefer` that has them too.
    pub(crate) fn patches(&self, context: &Context<'_>, unit: &Unit) -> Vec<Json> {
        let rank =
            |owner: &Owner<'_>| context.options.preferred.iter().position(|name| name == owner.0).unwrap_or(usize::MAX);
        let mut is_lost: BTreeMap<&Owned, bool> = BTreeMap::new();
        for ((_, owned), owners) in &self.0 {
            if let Some(own) = owners.iter().find(|owner| std::ptr::eq(owner.1, unit)) {
                // A patch applies to all of the unit's clusters, so each of them must still get the object.
                *is_lost.entry(owned).or_insert(true) &= owners.iter().any(|other| rank(other) < rank(own));
            }
        }
        let patch = |owned: &Owned| {
            let kind = owned.kind.as_ref()?;
            let mut target = json!({"kind": kind.kind, "name": owned.name.replace('.', "[.]")});
            if !kind.group.is_empty() {
                target["group"] = json!(kind.group);
            }
            // Patches run before the bundle's namespace is filled in.
            if is_lost.keys().filter(|other| other.kind == owned.kind && other.name == owned.name).count() > 1 {
                target["namespace"] = json!(owned.namespace);
            }
            Some(inspect::deletion(&target))
        };
        is_lost.iter().filter(|(_, is_lost)| **is_lost).filter_map(|(owned, _)| patch(owned)).collect()
    }

    /// One finding for each pair of bundles, with their names.
    pub(crate) fn conflicts(&self) -> Vec<([String; 2], Finding)> {
        let mut pairs = BTreeMap::new();
        for ((cluster, owned), owners) in &self.0 {
            let (first, first_unit) = owners[0];
            let is_same = |unit: &Unit| owned.kind.is_some() || chart_name(unit) == chart_name(first_unit);
            for (second, unit) in owners.iter().filter(|(name, unit)| *name != first && is_same(unit)) {
                let pair = pairs.entry([first, *second]).or_insert((cluster, owned, *unit, BTreeSet::new()));
                pair.3.insert(owned);
            }
        }
        let mut conflicts = Vec::new();
        for ([first, second], (cluster, owned, unit, all)) in pairs {
            let kind = owned.kind.as_ref().map_or("Helm release".to_owned(), ToString::to_string);
            let name = child(&owned.namespace, &owned.name);
            let more = if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
            let prefer = if owned.kind.is_some() { "choose the owner with --prefer BUNDLE, " } else { "" };
            let message = format!(
                "bundles {first} and {second} both have {kind} {name}{more} in cluster {cluster}; {prefer}disable one \
                 with --skip BUNDLE, or pass --cluster NAME=PATH if they belong to different clusters"
            );
            let finding = Finding::at(Level::Disabled, &unit.origin.file, unit.origin.line, message);
            conflicts.push(([first, second].map(str::to_owned), finding.because(Cause::Conflict)));
        }
        conflicts
    }
}

/// `None` for the kinds that bundles can share.
fn object(json: &Json, unit: &Unit) -> Option<Owned> {
    let kind = GroupKind::of(json["apiVersion"].as_str()?, json["kind"].as_str()?);
    let name = json["metadata"]["name"].as_str()?.to_owned();
    // Only the cluster knows the scope of a custom resource. Taking it for namespaced never removes a distinct object.
    let default = unit.settings.namespace.as_deref().filter(|_| kind_scope::scope(&kind) != Some(Scope::Cluster));
    let namespace = json["metadata"]["namespace"].as_str().or(default).unwrap_or_default().to_owned();
    (!kind.is_shared()).then_some(Owned { kind: Some(kind), name, namespace })
}

fn release(unit: &Unit) -> Option<Owned> {
    let Engine::Helm { release, .. } = &unit.engine else { return None };
    chart_name(unit)?;
    Some(Owned { kind: None, name: release.clone(), namespace: unit.settings.namespace.clone().unwrap_or_default() })
}

/// Argo CD renders the charts of one Application under one release name, so that name alone is no conflict.
fn chart_name(unit: &Unit) -> Option<&str> {
    match &unit.engine {
        Engine::Helm { chart: Chart::Published { name, .. }, .. } => Some(name),
        _ => None,
    }
}
