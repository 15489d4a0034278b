//! Writes the fields of a Bundle that decide its objects: those that its units share, and targets and overrides for the rest.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use crate::bundles::{compact, folder};
use crate::comments::remarks;
use crate::path_variables;
use crate::paths::relative;
use crate::profiles::{Profiles, Selection};
use crate::unit::{Chart, Engine, Unit};
use crate::values::{self, Values};

/// The part that all units have.
struct Shared<'a> {
    /// The bundle's `path`, from the root.
    folder: &'a str,
    /// The engine that most units have.
    engine: &'a Engine,
    values_files: &'a [String],
    values: Values,
    patches: &'a [Json],
    variables: Json,
}

/// The list that all units start with.
fn shared_start<'a, T: PartialEq>(units: &[&'a Unit], list: impl Fn(&'a Unit) -> &'a [T]) -> &'a [T] {
    let first = list(units[0]);
    let length = |unit: &&'a Unit| list(unit).iter().zip(first).take_while(|(one, other)| one == other).count();
    &first[..units.iter().map(length).min().unwrap_or_default()]
}

/// The units with variables in their paths, and with only those newcomers that the bundle selects.
fn as_written(units: &[&Unit], profiles: &Profiles) -> Vec<Unit> {
    let has_newcomers = profiles.can_select(units);
    let mut written: Vec<Unit> = units.iter().copied().map(path_variables::by_cluster_name).collect();
    for unit in written.iter_mut().filter(|unit| !(has_newcomers && profiles.is_first(unit))) {
        unit.newcomer = None;
    }
    // These lose their default, which is empty in the clusters that do not set them.
    let asked = written.iter().filter_map(|unit| unit.newcomer.as_ref()).flat_map(|unit| &unit.unknown_variables);
    let asked = asked.filter(|name| units.iter().any(|unit| unit.variables.contains_key(*name)));
    let asked: BTreeSet<String> = asked.cloned().collect();
    let fill = |unit: &mut Unit| {
        for name in asked.iter().filter(|name| units.iter().all(|unit| !unit.unknown_variables.contains(name))) {
            if !unit.unknown_variables.contains(name) {
                unit.variables.entry(name.clone()).or_default();
            }
        }
    };
    for unit in &mut written {
        fill(unit);
        unit.newcomer.as_deref_mut().into_iter().for_each(fill);
    }
    path_variables::unify(&mut written);
    written
}

/// For a declaration in the folder `home`.
pub(crate) fn of(units: &[&Unit], home: &str, profiles: &Profiles) -> Values {
    let folder = folder(units).unwrap_or(home);
    let written = as_written(units, profiles);
    let units = &Vec::from_iter(&written);
    let all: Vec<&Unit> = written.iter().flat_map(Unit::with_newcomer).collect();
    let (settings, shared) = (&units[0].settings, Shared::of(units, &all, folder));
    let has_one_engine = all.iter().all(|unit| unit.engine.folder() == Some(folder));
    let target = |unit: &Unit| match &unit.engine {
        Engine::Kustomize { folder } if !has_one_engine => {
            compact(json!({"kustomize": {"path": relative(shared.folder, folder)}}))
        }
        _ => Values::new(),
    };
    let targets = profiles.select(units, target).into_iter().flat_map(|mut selection| {
        selection.key.extend(selection.name.take().map(|name| ("name".to_owned(), name.into())));
        entries(selection)
    });
    let overrides = profiles.select(units, |unit| shared.rest(unit)).into_iter();
    let overrides = overrides.filter(|selection| !selection.key.is_empty()).flat_map(entries);
    let mut spec = json!({"path": Some(relative(home, shared.folder)).filter(|path| path != "."),
        "targets": targets.collect::<Json>(), "namespace": settings.namespace, "patches": shared.patches(shared.patches),
        "variables": shared.variables, "overrides": overrides.collect::<Json>()});
    let mut render = compact(json!({"kubeVersion": settings.kube_version, "apiVersions": settings.api_versions}));
    match shared.engine {
        Engine::Manifests { folder, include, exclude } => {
            (spec["include"], spec["exclude"]) = (json!(include), json!(exclude));
            let path = Some(relative(shared.folder, folder)).filter(|path| path != ".");
            render.insert("manifests".into(), compact(json!({"path": path})).into());
        }
        Engine::Kustomize { .. } if has_one_engine => drop(render.insert("kustomize".into(), json!({}))),
        Engine::Kustomize { .. } => {}
        Engine::Remote { from, include, exclude } => {
            (spec["from"], spec["include"], spec["exclude"]) =
                (compact(from.clone()).into(), json!(include), json!(exclude));
        }
        Engine::Helm { chart, .. } => {
            if let Chart::Remote(from) = chart {
                spec["from"] = compact(from.clone()).into();
            }
            let mut helm = shared.chart(shared.engine);
            helm["chart"] = json!(helm["chart"].as_str().filter(|chart| *chart != "."));
            helm["values"] = remarks::add(&shared.values, units, &Values::new()).into();
            helm["valuesFiles"] = shared.files(shared.values_files);
            helm["skipCrds"] = settings.skips_crds.then_some(true).into();
            render.insert("helm".into(), compact(helm).into());
        }
    }
    spec["render"] = render.into();
    compact(spec)
}

/// A target or an override for each selector.
fn entries(Selection { key, selectors, .. }: Selection<Values>) -> impl Iterator<Item = Json> {
    selectors.into_iter().map(move |selector| {
        let mut fields = Json::from(key.clone());
        fields["selector"] = json!(selector);
        fields
    })
}

impl<'a> Shared<'a> {
    /// `units` has the `imported` ones and their newcomers.
    fn of(imported: &[&'a Unit], units: &[&'a Unit], folder: &'a str) -> Self {
        let values_files = shared_start(units, |unit| &unit.values_files);
        // An override's files would win over the bundle's values.
        let values = if units.iter().all(|unit| unit.values_files.len() == values_files.len()) {
            units.iter().fold(units[0].values.clone(), |shared, unit| values::common(&shared, &unit.values))
        } else {
            Values::new()
        };
        let users = |unit: &&&Unit| Reverse(imported.iter().filter(|other| other.engine == unit.engine).count());
        Self {
            folder,
            engine: &imported.iter().min_by_key(users).unwrap_or(&units[0]).engine,
            values_files,
            values,
            patches: shared_start(units, |unit| &unit.patches),
            variables: variables(units),
        }
    }

    /// The fields of a unit's override.
    fn rest(&self, unit: &Unit) -> Values {
        let (mut values, mut variables) = (unit.values.clone(), unit.variables.clone());
        values::remove(&mut values, &self.values);
        variables.retain(|name, value| self.variables[name]["default"] != **value);
        let (mut helm, base) = (compact(self.chart(&unit.engine)), self.chart(self.engine));
        helm.retain(|key, value| base[key] != *value);
        compact(json!({
            "helm": helm,
            "valuesFiles": self.files(&unit.values_files[self.values_files.len()..]),
            "values": remarks::add(&values, &[unit], &self.values),
            "patches": self.patches(&unit.patches[self.patches.len()..]),
            "variables": variables,
        }))
    }

    /// The fields of `render.helm` that name the chart and the release.
    fn chart(&self, engine: &Engine) -> Json {
        let Engine::Helm { chart, release } = engine else { return json!({}) };
        let mut fields = match chart {
            Chart::Exact(fields) => fields.clone(),
            Chart::Folder(folder) => json!({"chart": relative(self.folder, folder)}),
            Chart::Published { url, name, version, credentials } => {
                let key = if url.starts_with("oci://") { "oci" } else { "repo" };
                json!({key: url, "chart": name, "version": version, "credentials": credentials})
            }
            Chart::Remote(_) => json!({}),
        };
        fields["releaseName"] = json!(release);
        fields
    }

    fn files(&self, files: &[String]) -> Json {
        let path = |file: &String| if file.starts_with("$from/") { file.clone() } else { relative(self.folder, file) };
        files.iter().map(path).collect()
    }

    fn patches(&self, patches: &[Json]) -> Json {
        let mut patches = patches.to_vec();
        for path in patches.iter_mut().filter_map(|patch| patch.get_mut("path")) {
            if let Json::String(path) = path {
                *path = relative(self.folder, path);
            }
        }
        patches.into()
    }
}

/// A variable's default is its value in all units, or else empty. It has none if a unit lacks it, or in a path.
fn variables(units: &[&Unit]) -> Json {
    let mut listed = json!({});
    let options = |name: &String, default: Option<&str>| {
        let is_identity = units.iter().any(|unit| unit.identity_variables.contains(name));
        let is_late = units.iter().any(|unit| unit.late_variables.contains(name));
        let is_for_values = units.iter().all(|unit| unit.is_for_values_only(name));
        let fallback = units.iter().find_map(|unit| unit.fallbacks.get(name));
        Json::from(compact(json!({"default": default, "identity": is_identity.then_some(true),
            "late": is_late.then_some(true), "valuesOnly": is_for_values.then_some(true), "fallback": fallback})))
    };
    for (name, value) in units.iter().flat_map(|unit| &unit.variables) {
        let is_shared = units.iter().all(|unit| unit.variables.get(name) == Some(value));
        listed[name] = options(name, Some(if is_shared { value } else { "" }));
    }
    for name in units.iter().flat_map(|unit| &unit.unknown_variables) {
        listed[name] = options(name, None);
    }
    if units.iter().any(|unit| json!([unit.values, unit.patches]).to_string().contains("${cluster.")) {
        listed["cluster"] = options(&"cluster".to_owned(), None);
    }
    for name in units.iter().flat_map(|unit| path_variables::references(unit)) {
        if !name.starts_with("cluster.") {
            listed[name] = json!({});
        } else if listed.get("cluster").is_none() {
            // With only such variables, Flux's defaults and escapes would no longer apply to the objects.
            listed["cluster"] =
                compact(json!({"valuesOnly": (!units[0].settings.has_flux_syntax).then_some(true)})).into();
        }
    }
    listed
}
