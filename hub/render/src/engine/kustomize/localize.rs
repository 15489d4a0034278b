//! Rewrites kustomizations so that Kustomize builds them offline, without Helm, and with its load restrictions on.

use std::collections::BTreeMap;

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use serde_json::{Map, Value as Json};

use super::graph;
use crate::engine::helm;
use crate::engine::input::{Files, Read, join, resolve, verify_base};
use crate::error::{RenderError, at_file, too_many_bytes};
use crate::exec::Runner;
use crate::limits;
use crate::manifest::document::Manifest;
use crate::rendered::GeneratedValues;

/// The folder, in a kustomization's own, with copies of the files that it names elsewhere.
const COPIES: &str = ".drover-copies/";
/// The file, in a kustomization's folder, with the output of its charts.
const CHARTS: &str = ".drover-charts.yaml";

/// The fields of a kustomization that name files or folders. Any step can be a list.
const PATH_FIELDS: [&str; 19] = [
    "resources",
    "bases",
    "components",
    "crds",
    "configurations",
    "patchesStrategicMerge",
    "generators",
    "transformers",
    "validators",
    "patches.path",
    "patchesJson6902.path",
    "replacements.path",
    "openapi.path",
    "configMapGenerator.files",
    "configMapGenerator.envs",
    "configMapGenerator.env",
    "secretGenerator.files",
    "secretGenerator.envs",
    "secretGenerator.env",
];

/// Checks the stored copies of remote bases against `drover.lock`.
pub(super) fn verify_bases(input: &RenderInput, files: &Files) -> Result<(), Vec<Defect>> {
    input.additions.bases.iter().try_for_each(|(url, base)| verify_base(url, base, files))
}

/// The output of `helmCharts`, by the file of the kustomization.
pub(super) fn render_charts(
    runner: Runner<'_>,
    input: &RenderInput,
    read: Read<'_>,
    notes: &mut Vec<Defect>,
    generated: &mut GeneratedValues,
) -> Result<BTreeMap<String, String>, RenderError> {
    let mut charts: BTreeMap<String, String> = BTreeMap::new();
    let version = runner.programs.kustomize_version().unwrap_or_default();
    let is_marked = version.split('.').map_while(|part| part.parse::<u32>().ok()).ge([5, 8]);
    for inflation in &input.additions.inflations {
        let mut input = input.clone();
        input.settings.namespace = inflation.namespace.clone().or(input.settings.namespace);
        let objects = helm::objects(runner, &input, &inflation.helm, read, notes, generated)?;
        charts
            .entry(inflation.kustomization.clone())
            .or_default()
            .extend(objects.iter().map(|entry| chart_document(entry, is_marked)));
        if charts.values().map(String::len).sum::<usize>() > limits::BUNDLE_BYTES_MAX {
            return Err(vec![at_file(&inflation.kustomization, too_many_bytes())].into());
        }
    }
    Ok(charts)
}

/// Since 5.8, Kustomize marks the objects of charts, leaves their namespace alone, and removes the mark again.
fn chart_document(object: &Manifest, is_marked: bool) -> String {
    let mut object = object.node.to_json();
    if let Some(annotations @ (Json::Null | Json::Object(_))) = object
        .get_mut("metadata")
        .and_then(Json::as_object_mut)
        .filter(|_| is_marked)
        .map(|metadata| metadata.entry("annotations").or_insert(Json::Null))
    {
        annotations["internal.config.kubernetes.io/helm-generated"] = "true".into();
    }
    format!("---\n{object}\n")
}

/// Puts in remote bases, outside files, rendered charts and the components of overrides. A kustomization that has none of
/// these keeps its bytes.
pub(super) fn rewrite(
    input: &RenderInput,
    root: &str,
    mut charts: BTreeMap<String, String>,
    files: &mut Files,
) -> Result<(), Vec<Defect>> {
    for entry in graph::kustomizations(files, root) {
        let before = entry.root.to_json();
        let mut after = before.clone();
        for field in PATH_FIELDS {
            visit(&mut after, field, &mut |text| {
                let start = text.find('=').filter(|_| field.ends_with(".files")).map_or(0, |offset| offset + 1);
                if let Some(path) = local_path(input, &entry.folder, &text[start..], files) {
                    text.replace_range(start.., &path);
                }
            });
        }
        let Some(fields) = after.as_object_mut() else { continue };
        if let Some(objects) = charts.remove(&entry.path) {
            files.insert(join(&entry.folder, CHARTS), objects.into_bytes().into());
            fields.remove("helmCharts");
            fields.remove("helmGlobals");
            append(fields, "resources", CHARTS.into());
        }
        if entry.folder == root {
            let listed = |folder: &String| {
                let mut paths = entry.root.list("components").iter().filter_map(|node| resolve(root, node.text()?));
                paths.any(|path| input.additions.linked_folders.get(&path).unwrap_or(&path) == folder)
            };
            for component in input.additions.components.iter().filter(|folder| !listed(folder)) {
                append(fields, "components", relative(root, component));
            }
        }
        if after != before {
            files.insert(entry.path.clone(), after.to_string().into_bytes().into());
            if files.values().map(|bytes| bytes.len()).sum::<usize>() > limits::BUNDLE_BYTES_MAX {
                return Err(vec![at_file(&entry.path, too_many_bytes())]);
            }
        }
    }
    Ok(())
}

/// Names the originals of copied files in an error of Kustomize.
pub(super) fn original_paths(error: &str) -> String {
    error.replace(COPIES, "")
}

/// The replacement for a URL or for the path of an outside file, which is then copied.
fn local_path(input: &RenderInput, folder: &str, written: &str, files: &mut Files) -> Option<String> {
    let base = input.additions.bases.get(written);
    let target = base.map(|base| base.target.clone()).or_else(|| resolve(folder, written))?;
    if let Some(stored) = input.additions.linked_folders.get(&target) {
        return Some(relative(folder, stored));
    }
    let is_inside = folder.is_empty() || target.starts_with(&format!("{folder}/"));
    let Some(bytes) = files.get(&target).filter(|_| !is_inside).cloned() else {
        return base.map(|_| relative(folder, &target));
    };
    let copy = format!("{COPIES}{target}");
    files.insert(join(folder, &copy), bytes);
    Some(copy)
}

fn relative(from: &str, to: &str) -> String {
    format!("./{}{to}", "../".repeat(from.split('/').filter(|part| !part.is_empty()).count()))
}

fn append(fields: &mut Map<String, Json>, field: &str, path: String) {
    match fields.entry(field).or_insert(Json::Null) {
        Json::Array(items) => items.push(path.into()),
        empty @ Json::Null => *empty = vec![path].into(),
        // Kustomize reports the wrong type.
        _ => {}
    }
}

fn visit(value: &mut Json, path: &str, change: &mut dyn FnMut(&mut String)) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(|item| visit(item, path, change)),
        Json::String(text) if path.is_empty() => change(text),
        Json::Object(fields) => {
            let (field, rest) = path.split_once('.').unwrap_or((path, ""));
            if let Some(inner) = fields.get_mut(field) {
                visit(inner, rest, change);
            }
        }
        _ => {}
    }
}
