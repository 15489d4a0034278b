//! Fleet runs a kustomization on the output of a chart. Its patches become the bundle's, and the resources that it adds
//! become a second bundle.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use crate::bundles::compact;
use crate::context::Context;
use crate::finding::{Finding, Level};
use crate::object::Object;
use crate::paths::{OUTPUT_FOLDER, free_name, join, label, parent, relative};
use crate::repository::is_kustomization;
use crate::unit::{Engine, Unit};
use crate::{values, yaml_text};

/// Fleet's name for the chart's output.
const CHART_OUTPUT: &str = "fleet-manifests.yaml";
const KNOWN: [&str; 5] = ["apiVersion", "kind", "metadata", "resources", "bases"];

/// Returns the engine of the added resources, if there are any.
pub(super) fn read(context: &Context<'_>, file: &str, unit: &mut Unit) -> Option<Engine> {
    let repository = &context.repository;
    let Some(document) = repository.documents(file).first() else {
        unit.blockers.push(Finding::at(Level::Disabled, file, 0, "it is empty or invalid; correct it"));
        return None;
    };
    let mut kustomization = Object::of(document);
    kustomization.subject.clear();
    for key in compact(kustomization.json.clone()).keys() {
        if !(key.starts_with("patches") || KNOWN.contains(&key.as_str())) {
            let advice = "only patches and resources can follow a chart; write it as `patches`";
            unit.block(&kustomization.root().key(key), advice);
        }
    }
    let listed: Vec<String> = ["resources", "bases"].iter().flat_map(|key| kustomization.get(key).texts()).collect();
    let resources = listed.iter().filter(|entry| *entry != CHART_OUTPUT);
    let resources: Vec<String> = resources.filter_map(|entry| join(parent(file), entry)).collect();
    let files: BTreeSet<String> =
        resources.iter().flat_map(|path| repository.kustomization_files(path)).chain(resources.clone()).collect();
    for base in files.iter().filter(|file| is_kustomization(file) && renames(&repository.json(file))) {
        let advice = "it renames objects that the chart may refer to; set the final names in the chart's values";
        unit.blockers.push(Finding::at(Level::Disabled, base, 0, advice));
    }
    let is_added = |patch: &Json| {
        let mut documents = files.iter().flat_map(|file| repository.documents(file));
        documents.any(|one| patch["kind"] == one.text("kind") && patch["metadata"]["name"] == one.text("metadata.name"))
    };
    let (mut own, mut needs_chart) = (Vec::new(), listed.len() != resources.len());
    for mut patch in patches(&kustomization, parent(file)) {
        let (content, is_single) = match patch["path"].as_str() {
            Some(path) => (repository.json(path), repository.documents(path).len() == 1),
            None => (json!(patch["patch"].as_str().and_then(values::parse)), false),
        };
        if patch.get("target").is_some() {
            own.push(patch.clone());
        } else if is_added(&content) {
            own.push(patch);
            continue;
        } else {
            needs_chart = true;
            // Fleet patches before it sets namespaces, so a patch without a target names an object without one.
            if is_single && content["kind"].is_string() {
                patch["target"] = json!({"kind": content["kind"], "name": content["metadata"]["name"]});
            }
        }
        unit.patches.push(patch);
    }
    resources.first()?;
    let folder =
        if needs_chart { without_chart(context, parent(file), &resources, own) } else { parent(file).to_owned() };
    Some(Engine::Kustomize { folder })
}

fn renames(kustomization: &Json) -> bool {
    let has_hash = |options: &Json| options["disableNameSuffixHash"] != true;
    let generators = ["configMapGenerator", "secretGenerator"].map(|key| kustomization[key].as_array());
    let generates = generators.into_iter().flatten().flatten().any(|generator| has_hash(&generator["options"]));
    generates && has_hash(&kustomization["generatorOptions"])
        || ["namePrefix", "nameSuffix"].iter().any(|key| kustomization[key].is_string())
}

/// With paths from the root.
fn patches(kustomization: &Object, folder: &str) -> Vec<Json> {
    let merged = kustomization.get("patchesStrategicMerge").texts().into_iter();
    let merged = merged.map(|text| if text.contains('\n') { json!({"patch": text}) } else { json!({"path": text}) });
    let others = ["patches", "patchesJson6902"].into_iter().flat_map(|key| kustomization.get(key).list());
    let mut patches: Vec<Json> = merged.chain(others).collect();
    for path in patches.iter_mut().filter_map(|patch| patch.get_mut("path")) {
        *path = json!(path.as_str().and_then(|path| join(folder, path)));
    }
    patches
}

/// Writes a kustomization that builds without the chart's objects, and returns its folder.
fn without_chart(context: &Context<'_>, original: &str, resources: &[String], mut patches: Vec<Json>) -> String {
    let folder = |name: &str| format!("{OUTPUT_FOLDER}/kustomize/{name}");
    let from_overlay = |path: &str| relative(&folder("*"), path);
    for path in patches.iter_mut().filter_map(|patch| patch.get_mut("path")) {
        *path = json!(path.as_str().map(from_overlay));
    }
    let resources: Vec<String> = resources.iter().map(|path| from_overlay(path)).collect();
    let fields = json!({"apiVersion": "kustomize.config.k8s.io/v1beta1", "kind": "Kustomization",
        "resources": resources, "patches": patches});
    let (text, mut overlays) = (yaml_text::write(&compact(fields).into()), context.overlays.borrow_mut());
    let name = free_name(&label(original), |name| overlays.get(&folder(name)).is_none_or(|known| *known == text));
    overlays.insert(folder(&name), text);
    folder(&name)
}
