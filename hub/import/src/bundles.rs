//! Groups units into bundles, and resolves their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::API_VERSION;
use serde_json::{Value as Json, json};

use crate::context::Options;
use crate::dependencies::Link;
use crate::finding::Finding;
use crate::merging;
use crate::path_variables::fixed_start;
use crate::paths::{common_folder, label};
use crate::profiles::Profiles;
use crate::selectors::overlap;
use crate::unit::Unit;
use crate::values::Values;

pub(crate) struct Bundle<'a> {
    pub(crate) name: String,
    /// Never empty.
    pub(crate) units: Vec<&'a Unit>,
    /// By the index of the other bundle.
    pub(crate) needs: BTreeMap<usize, Vec<Link<'a>>>,
}

pub(crate) fn declaration(kind: &str, name: &str, spec: Json) -> Json {
    json!({"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// The names are not unique yet. Also returns the dependencies that no unit provides.
pub(crate) fn group<'a>(units: &'a [Unit], options: &Options, profiles: &Profiles) -> (Vec<Bundle<'a>>, Vec<Finding>) {
    let mut providers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, unit) in units.iter().enumerate() {
        unit.provides.iter().for_each(|name| providers.entry(name).or_default().push(index));
    }
    let (mut needs, mut missing) = (vec![Vec::new(); units.len()], Vec::new());
    for (index, unit) in units.iter().enumerate() {
        for need in &unit.needs {
            let found = providers.get(&*need.name).into_iter().flatten().copied();
            let found: Vec<usize> = found.filter(|other| overlap(&units[*other].selectors, &unit.selectors)).collect();
            if found.is_empty() {
                missing.push(need.if_missing.clone());
            }
            needs[index].extend(found.into_iter().map(|other| (other, &need.if_missing)));
        }
    }
    let firsts = merging::merge(units, options, profiles);
    let group_of = if options.keeps_groups { split_by_dependencies(firsts, &needs) } else { numbered(firsts) };
    let mut bundles: Vec<Bundle<'_>> = Vec::new();
    for (index, unit) in units.iter().enumerate() {
        if group_of[index] == bundles.len() {
            bundles.push(Bundle { name: label(&unit.name), units: Vec::new(), needs: BTreeMap::new() });
        }
        let bundle = &mut bundles[group_of[index]];
        // The bundle keeps its name when the set gets a second region.
        let is_only_result = unit.general_name.is_some()
            && units.iter().filter(|other| other.application == unit.application).count() == 1;
        if is_only_result || bundle.units.first().is_some_and(|first| first.name != unit.name) {
            bundle.name = label(&unit.application);
        }
        bundle.units.push(unit);
        for (other, if_missing) in needs[index].iter().filter(|(other, _)| group_of[*other] != group_of[index]) {
            let is_alternative = |third: &usize| {
                group_of[*third] != group_of[*other] && !overlap(&units[*third].selectors, &units[*other].selectors)
            };
            let same_need = needs[index].iter().filter(|(_, finding)| finding == if_missing).map(|(third, _)| *third);
            let alternatives: Vec<&Unit> = same_need.filter(is_alternative).map(|third| &units[third]).collect();
            // Without selectors, a cluster would wait forever for all parts of a dependency that is split.
            if options.keeps_groups && !alternatives.is_empty() {
                missing.push((*if_missing).clone());
            } else {
                let link = Link { dependent: unit, provider: &units[*other], alternatives, if_missing };
                bundle.needs.entry(group_of[*other]).or_default().push(link);
            }
        }
    }
    (bundles, missing)
}

/// Gives equal keys one number, in the order of their first use.
fn numbered<K: Ord>(keys: impl IntoIterator<Item = K>) -> Vec<usize> {
    let mut numbers = BTreeMap::new();
    let number = |key| {
        let count = numbers.len();
        *numbers.entry(key).or_insert(count)
    };
    keys.into_iter().map(number).collect()
}

/// Splits groups until their units depend on the same groups.
fn split_by_dependencies(mut group_of: Vec<usize>, needs: &[Vec<(usize, &Finding)>]) -> Vec<usize> {
    loop {
        let needed = needs.iter().map(|needs| needs.iter().map(|(unit, _)| group_of[*unit]).collect::<BTreeSet<_>>());
        let next = numbered(group_of.iter().zip(needed));
        if next == group_of {
            return next;
        }
        group_of = next;
    }
}

/// The bundle's `path`, from the root.
pub(crate) fn folder<'a>(units: &[&'a Unit]) -> Option<&'a str> {
    let all = units.iter().flat_map(|unit| unit.with_newcomer());
    all.filter_map(|unit| unit.engine.folder()).map(fixed_start).reduce(common_folder)
}

/// Removes the fields that are null or empty.
pub(crate) fn compact(fields: Json) -> Values {
    let Json::Object(mut fields) = fields else { return Values::new() };
    fields.retain(|_, value| !(value.is_null() || *value == json!([]) || *value == json!({})));
    fields
}
