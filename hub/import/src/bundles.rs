//! Merges the units of an application into a bundle with targets and overrides, and resolves their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::limits;
use hub_desired::source::catalog::API_VERSION;
use serde_json::{Value as Json, json};

use crate::finding::Finding;
use crate::paths::{common_folder, label, relative};
use crate::selectors::overlap;
use crate::unit::{Chart, Engine, Unit};
use crate::values::{self, Values};

pub(crate) struct Bundle<'a> {
    pub(crate) name: String,
    /// Never empty.
    pub(crate) units: Vec<&'a Unit>,
    /// Indexes of other bundles, each with the finding to report if it cannot be used.
    pub(crate) needs: BTreeMap<usize, &'a Finding>,
}

pub(crate) fn declaration(kind: &str, name: &str, spec: Json) -> Json {
    json!({"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// The names are not unique yet. Also returns the dependencies that no unit provides.
pub(crate) fn group(units: &[Unit]) -> (Vec<Bundle<'_>>, Vec<Finding>) {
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
    let group_of = split_by_dependencies(merge(units), &needs);
    let mut bundles: Vec<Bundle<'_>> = Vec::new();
    for (index, unit) in units.iter().enumerate() {
        if group_of[index] == bundles.len() {
            bundles.push(Bundle { name: label(&unit.name), units: Vec::new(), needs: BTreeMap::new() });
        }
        let bundle = &mut bundles[group_of[index]];
        bundle.units.push(unit);
        for (other, if_missing) in needs[index].iter().filter(|(other, _)| group_of[*other] != group_of[index]) {
            // Where the dependency became several bundles, no cluster has all of them, and it would wait forever.
            let is_alternative = |(third, _): &(usize, &Finding)| {
                group_of[*third] != group_of[*other] && !overlap(&units[*third].selectors, &units[*other].selectors)
            };
            if needs[index].iter().filter(|(_, finding)| finding == if_missing).any(is_alternative) {
                missing.push((*if_missing).clone());
            } else {
                bundle.needs.insert(group_of[*other], if_missing);
            }
        }
    }
    (bundles, missing)
}

/// For each unit, the index of the first unit that it can share a bundle with.
fn merge(units: &[Unit]) -> Vec<usize> {
    let mut by_name: BTreeMap<&str, Vec<Vec<usize>>> = BTreeMap::new();
    let place = |(index, unit)| {
        let unit: &Unit = unit;
        let fits = |members: &&mut Vec<usize>| {
            let first = &units[members[0]];
            let is_same_engine = first.engine == unit.engine
                || matches!((&first.engine, &unit.engine), (Engine::Kustomize { .. }, Engine::Kustomize { .. }));
            let targets: usize = members.iter().map(|member| units[*member].selectors.len()).sum();
            is_same_engine
                && first.settings == unit.settings
                && first.blockers.is_empty() == unit.blockers.is_empty()
                && targets + unit.selectors.len() <= limits::TARGETS_PER_BUNDLE_MAX
                && members.iter().all(|member| !overlap(&units[*member].selectors, &unit.selectors))
        };
        let groups = by_name.entry(&unit.name).or_default();
        if let Some(members) = groups.iter_mut().find(fits) {
            members.push(index);
            return members[0];
        }
        groups.push(vec![index]);
        index
    };
    units.iter().enumerate().map(place).collect()
}

/// Splits groups until their units depend on the same groups. Numbers the groups in order of their first unit.
fn split_by_dependencies(mut group_of: Vec<usize>, needs: &[Vec<(usize, &Finding)>]) -> Vec<usize> {
    loop {
        let mut numbers = BTreeMap::new();
        let mut next = Vec::new();
        for (group, needs) in group_of.iter().zip(needs) {
            let needed: BTreeSet<usize> = needs.iter().map(|(unit, _)| group_of[*unit]).collect();
            let count = numbers.len();
            next.push(*numbers.entry((*group, needed)).or_insert(count));
        }
        if next == group_of {
            return next;
        }
        group_of = next;
    }
}

/// The bundle's `path`, from the root.
pub(crate) fn folder<'a>(units: &[&'a Unit]) -> Option<&'a str> {
    units.iter().filter_map(|unit| unit.engine.folder()).reduce(common_folder)
}

/// Removes the fields that are null or empty.
pub(crate) fn compact(fields: Json) -> Values {
    let Json::Object(mut fields) = fields else { return Values::new() };
    fields.retain(|_, value| !(value.is_null() || *value == json!([]) || *value == json!({})));
    fields
}

/// The length of the list that all units start with.
fn shared_length<T: PartialEq>(units: &[&Unit], list: impl Fn(&Unit) -> &[T]) -> usize {
    let length = |unit: &&Unit| list(unit).iter().zip(list(units[0])).take_while(|(one, other)| one == other).count();
    units.iter().map(length).min().unwrap_or_default()
}

/// The fields of a Bundle that decide its objects, for a declaration in the folder `home`.
pub(crate) fn content(units: &[&Unit], home: &str) -> Values {
    let (first, folder) = (units[0], folder(units).unwrap_or(home));
    let files = |files: &[String]| files.iter().map(|file| values_file(folder, file)).collect::<Vec<_>>();
    let patches = |patches: &[Json]| patches.iter().map(|patch| rebase(patch, folder)).collect::<Vec<_>>();
    let file_count = shared_length(units, |unit| &unit.values_files);
    let patch_count = shared_length(units, |unit| &unit.patches);
    // An override's files would win over the bundle's values.
    let shared_values = if units.iter().all(|unit| unit.values_files.len() == file_count) {
        units.iter().fold(first.values.clone(), |shared, unit| values::common(&shared, &unit.values))
    } else {
        Values::new()
    };
    let has_one_engine = units.iter().all(|unit| unit.engine == first.engine);
    let variables = variables(units);
    let (mut targets, mut overrides) = (Vec::new(), Vec::new());
    for unit in units {
        let (mut own_values, mut own_variables) = (unit.values.clone(), unit.variables.clone());
        values::remove(&mut own_values, &shared_values);
        own_variables.retain(|name, value| variables[name]["default"] != **value);
        let own = compact(json!({"valuesFiles": files(&unit.values_files[file_count..]), "values": own_values,
            "patches": patches(&unit.patches[patch_count..]), "variables": own_variables}));
        let kustomize = unit.engine.folder().filter(|_| !has_one_engine);
        let kustomize = kustomize.map(|path| json!({"path": relative(folder, path)}));
        for selector in &unit.selectors {
            let with_selector = |mut fields: Values| {
                fields.insert("selector".into(), json!(selector));
                fields
            };
            let name = Some(&unit.variant).filter(|name| !name.is_empty() && unit.selectors.len() == 1);
            targets.push(with_selector(compact(json!({"name": name, "kustomize": kustomize}))));
            overrides.extend(Some(own.clone()).filter(|own| !own.is_empty()).map(with_selector));
        }
    }
    let mut spec = json!({"path": Some(relative(home, folder)).filter(|path| path != "."), "targets": targets,
        "namespace": first.settings.namespace, "patches": patches(&first.patches[..patch_count]),
        "variables": variables, "overrides": overrides});
    let mut render =
        compact(json!({"kubeVersion": first.settings.kube_version, "apiVersions": first.settings.api_versions}));
    match &first.engine {
        Engine::Manifests { include, exclude, .. } => {
            (spec["include"], spec["exclude"]) = (json!(include), json!(exclude));
            render.insert("manifests".into(), json!({}));
        }
        Engine::Kustomize { .. } if has_one_engine => drop(render.insert("kustomize".into(), json!({}))),
        Engine::Kustomize { .. } => {}
        Engine::Remote { from, include, exclude } => {
            (spec["from"], spec["include"], spec["exclude"]) =
                (compact(from.clone()).into(), json!(include), json!(exclude));
        }
        Engine::Helm { chart, release } => {
            if let Chart::Remote(from) = chart {
                spec["from"] = compact(from.clone()).into();
            }
            let mut helm = chart_fields(chart);
            (helm["releaseName"], helm["values"]) = (json!(release), shared_values.into());
            helm["valuesFiles"] = files(&first.values_files[..file_count]).into();
            helm["skipCrds"] = first.settings.skips_crds.then_some(true).into();
            render.insert("helm".into(), compact(helm).into());
        }
    }
    spec["render"] = render.into();
    compact(spec)
}

fn values_file(folder: &str, file: &str) -> String {
    if file.starts_with("$from/") { file.to_owned() } else { relative(folder, file) }
}

fn chart_fields(chart: &Chart) -> Json {
    if let Chart::Exact(fields) = chart {
        return fields.clone();
    }
    let Chart::Published { url, name, version, credentials } = chart else { return json!({}) };
    let key = if url.starts_with("oci://") { "oci" } else { "repo" };
    json!({key: url, "chart": name, "version": version, "credentials": credentials})
}

fn rebase(patch: &Json, folder: &str) -> Json {
    let mut patch = patch.clone();
    if let Some(Json::String(path)) = patch.get_mut("path") {
        *path = relative(folder, path);
    }
    patch
}

/// A variable's default is its value in all units, or else empty.
fn variables(units: &[&Unit]) -> Json {
    let mut listed = json!({});
    for (name, value) in units.iter().flat_map(|unit| &unit.variables) {
        let is_shared = units.iter().all(|unit| unit.variables.get(name) == Some(value));
        let is_identity = units.iter().any(|unit| unit.identity_variables.contains(name));
        let fields = json!({"default": if is_shared { value } else { "" }, "identity": is_identity.then_some(true)});
        listed[name] = compact(fields).into();
    }
    for name in units.iter().flat_map(|unit| &unit.unknown_variables) {
        listed[name] = json!({});
    }
    if units.iter().any(|unit| json!([unit.values, unit.patches]).to_string().contains("${cluster.")) {
        listed["cluster"] = json!({});
    }
    listed
}
