//! Admits the variables that each cluster supplies, and tells which objects its spoke has to read.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::bundles::{compact, declaration};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::profiles::Profiles;
use crate::unit::{Supply, Unit};
use crate::yaml_text;

/// Lists the variables in their units. A spoke has one value per name, so a unit is disabled unless it reads the
/// objects from which most units take the name.
pub(crate) fn prepare(context: &Context<'_>) {
    let mut units = context.units.borrow_mut();
    let mut lists: BTreeMap<(String, String), Vec<Vec<String>>> = BTreeMap::new();
    for unit in units.iter() {
        for (name, supply) in &unit.supplied {
            lists.entry((unit.variant.clone(), name.clone())).or_default().push(supply.origins.clone());
        }
    }
    let finding = |unit: &Unit, level, text: String| {
        Finding::at(level, &unit.origin.file, unit.origin.line, text).because(Cause::Values)
    };
    let mut uncertain: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for unit in units.iter_mut() {
        for (name, supply) in unit.supplied.clone() {
            unit.unknown_variables.push(name.clone());
            let all = &lists[&(unit.variant.clone(), name.clone())];
            let readers = |origin: &&String| all.iter().filter(|list| list.contains(origin)).count();
            let most = all.iter().flatten().map(|origin| readers(&origin)).max();
            if all.iter().flatten().any(|origin| Some(readers(&origin)) == most && !supply.origins.contains(origin)) {
                let text = format!(
                    "{}: other applications take {name} from another object, and a spoke has one value per name; rename \
                     it, or give it a value in `variables`",
                    unit.name
                );
                unit.blockers.push(finding(unit, Level::Disabled, text));
                unit.supplied.remove(&name);
            } else if all.iter().any(|list| *list != supply.origins) {
                uncertain.entry(unit.variant.clone()).or_default().insert(name);
            }
        }
    }
    for (cluster, units) in by_cluster(units.iter()) {
        let text = format!("cluster {cluster} supplies variables; start its spoke with {}", options(&units));
        context.report([finding(units[0], Level::Untranslated, text)]);
        if let Some(names) = uncertain.get(cluster) {
            let text = format!(
                "cluster {cluster}: applications look for {} in different lists of objects, and a spoke has one value per \
                 name; `drover compare` shows whether that changes an object",
                Vec::from_iter(names.iter().map(String::as_str)).join(", ")
            );
            context.report([finding(units[0], Level::Untranslated, text)]);
        }
    }
}

fn by_cluster<'a>(units: impl Iterator<Item = &'a Unit>) -> BTreeMap<&'a str, Vec<&'a Unit>> {
    let mut clusters: BTreeMap<&str, Vec<&Unit>> = BTreeMap::new();
    for unit in units.filter(|unit| !unit.supplied.is_empty()) {
        clusters.entry(&unit.variant).or_default().push(unit);
    }
    clusters
}

fn options(units: &[&Unit]) -> String {
    let mut supplies: Vec<&Supply> = units.iter().flat_map(|unit| unit.supplied.values()).collect();
    // The longest list has the order of precedence. Copies of one manifest need to be read only once.
    supplies.sort_by_key(|supply| (std::cmp::Reverse(supply.origins.len()), &supply.origins, &supply.config_maps));
    let mut all = Supply::default();
    supplies.dedup_by_key(|supply| (supply.origins.clone(), supply.secrets.len()));
    supplies.into_iter().for_each(|supply| all.extend(supply));
    let config_maps = all.config_maps.iter().map(|name| format!("--variables-configmap {name}"));
    config_maps.chain(all.secrets.iter().map(|name| format!("--variables-secret {name}"))).collect::<Vec<_>>().join(" ")
}

/// The name and text of each cluster's VariableSet.
pub(crate) fn declarations<'a>(units: impl Iterator<Item = &'a Unit>, profiles: &Profiles) -> Vec<(&'a str, String)> {
    let mut sets = Vec::new();
    for (cluster, units) in by_cluster(units) {
        let names = |is_source: fn(&Supply) -> bool| -> BTreeSet<&String> {
            let all = units.iter().flat_map(|unit| &unit.supplied);
            all.filter(|(_, supply)| is_source(supply)).map(|(name, _)| name).collect()
        };
        let spec = compact(json!({
            "selector": profiles.of(cluster).or_else(|| units[0].selectors.first().cloned()),
            "fromCluster": names(|supply| !supply.config_maps.is_empty()),
            "fromSecret": names(|supply| !supply.secrets.is_empty()),
        }));
        let body = yaml_text::write(&declaration("VariableSet", cluster, spec.into()));
        let options = proto_model::printable::line(&options(&units));
        sets.push((cluster, format!("# Start the spoke with {options}\n{body}")));
    }
    sets
}
