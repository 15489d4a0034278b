//! Translates the options of a Fleet bundle for one customization: its manifests and overlays, or its kustomization.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::{GROUP, helm, is_config};
use crate::context::Context;
use crate::finding::{Finding, Level};
use crate::object::{Field, Object};
use crate::paths::{child, join};
use crate::repository::is_manifest_name;
use crate::unit::{Engine, Unit};
use crate::{ignore_file, inspect, yaml_text};

const OWN: inspect::OwnObjects =
    inspect::OwnObjects { matches: |object| object.group() == GROUP, group: GROUP, kind: ".*" };

pub(super) struct Reader<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) folder: &'a str,
    pub(super) full_name: Option<String>,
    /// The subfolders that are bundles of their own.
    pub(super) nested: BTreeSet<&'a str>,
    pub(super) repo: Option<&'a Object>,
}

/// The last layer's value of an option, with its field. `layers` is never empty.
pub(super) fn last<'a>(layers: &[Field<'a>], path: &str) -> (Option<String>, Field<'a>) {
    let all = layers.iter().map(|layer| layer.get(path)).map(|field| (field.text(), field));
    let found = all.reduce(|earlier, later| if later.0.is_some() { later } else { earlier });
    found.unwrap_or_else(|| (None, layers[0].clone()))
}

impl Reader<'_> {
    /// `layers` are the file and a customization. `None` if the folder has nothing to deploy.
    pub(super) fn read(&self, layers: &[Field<'_>], mut unit: Unit) -> Option<Unit> {
        let context = self.context;
        let forced_namespace = self.settings(layers, &mut unit);
        let (directory, directory_field) = last(layers, "kustomize.dir");
        let folder = join(self.folder, directory.as_deref().unwrap_or_default());
        let kustomization = folder.as_ref().and_then(|folder| context.repository.kustomization(folder));
        if directory.is_some() && kustomization.is_none() {
            unit.block(&directory_field, "it has no kustomization; correct `render`");
        }
        let overlays: Vec<Field<'_>> = layers.iter().flat_map(|layer| layer.get("yaml.overlays").items()).collect();
        if helm::read(self, layers, &mut unit) {
            kustomization.iter().for_each(|file| self.post_render(file, &mut unit));
        } else if let (Some(folder), Some(_)) = (folder, kustomization) {
            unit.engine = Engine::Kustomize { folder };
        } else {
            self.manifests(&mut unit);
        }
        overlays.iter().for_each(|overlay| self.overlay(overlay, &mut unit));
        // A rendering that fails here is reported with the defects of the finished bundle.
        let objects = unit.engine.folder().and_then(|_| inspect::objects(context, &unit).ok());
        let Some(objects) = objects else {
            if forced_namespace.is_some() {
                let text = "it is now only a default; check that `drover render` shows no other namespace";
                context.note(&last(layers, "namespace").1, Level::Note, text);
            }
            return Some(unit);
        };
        let has_content = inspect::strip(context, &mut unit, &objects, &OWN);
        if let Some(forced) = forced_namespace {
            let others: BTreeSet<&str> = objects.iter().map(Object::namespace).collect();
            let patch = yaml_text::write(&json!([{"op": "replace", "path": "/metadata/namespace", "value": forced}]));
            for other in others.into_iter().filter(|other| !other.is_empty() && *other != forced) {
                unit.patches.push(json!({"target": {"namespace": other}, "patch": patch}));
            }
        }
        (has_content || !matches!(unit.engine, Engine::Manifests { .. })).then_some(unit)
    }

    /// Returns the namespace that replaces those in the manifests.
    fn settings(&self, layers: &[Field<'_>], unit: &mut Unit) -> Option<String> {
        let repo = self.repo.map(|repo| repo.get("spec"));
        let all: Vec<Field<'_>> = repo.iter().chain(layers).cloned().collect();
        let forced = repo.and_then(|spec| spec.get("targetNamespace").text()).or(last(layers, "namespace").0);
        unit.settings.namespace = forced.clone().or(last(layers, "defaultNamespace").0);
        let flags = |path: &str| all.iter().filter_map(|layer| layer.get(path).flag()).collect::<Vec<_>>();
        unit.settings.orphans = flags("keepResources").contains(&true);
        unit.settings.only_reports_drift = flags("correctDrift.enabled").last() != Some(&true);
        unit.settings.service_account =
            last(&all, "serviceAccount").0.map(|name| format!("cattle-fleet-system/{name}"));
        for patch in layers.iter().flat_map(|layer| layer.get("diff.comparePatches").items()) {
            let mut fields = patch.get("jsonPointers").texts();
            for operation in patch.get("operations").items() {
                match (operation.get("op").text().as_deref(), operation.get("path").text()) {
                    (Some("remove"), Some(path)) => fields.push(path),
                    _ => {
                        self.context.note(&operation, Level::Untranslated, "only `remove` is translated; use `ignore`")
                    }
                }
            }
            let group = patch.get("apiVersion").text().and_then(|text| Some(text.split_once('/')?.0.to_owned()));
            unit.ignore(&patch, group, fields);
        }
        forced
    }

    fn manifests(&self, unit: &mut Unit) {
        let files = self.context.repository.below(self.folder);
        let mut exclude: Vec<String> = self.nested.iter().map(|name| format!("{}/**", globset::escape(name))).collect();
        let has_overlays = files.iter().any(|(_, name)| name.starts_with("overlays/"));
        exclude.extend(has_overlays.then(|| "overlays/**".to_owned()));
        let has_hidden =
            files.iter().any(|(_, name)| is_manifest_name(name) && name.split('/').any(|part| part.starts_with('.')));
        exclude.extend(["**/.*", "**/.*/**"].iter().filter(|_| has_hidden).map(|glob| (*glob).to_owned()));
        exclude.extend(
            files.iter().filter(|(_, name)| is_config(name) && !name.contains('/')).map(|(_, name)| (*name).to_owned()),
        );
        unit.engine = Engine::Manifests { folder: self.folder.to_owned(), include: Vec::new(), exclude };
        ignore_file::apply(self.context, unit, ".fleetignore");
        inspect::exclude_other_yaml(self.context, unit);
    }

    /// Each file of an overlay adds, replaces or patches the file of the same name.
    fn overlay(&self, field: &Field<'_>, unit: &mut Unit) {
        let (repository, name) = (&self.context.repository, field.text().unwrap_or_default());
        let folder = join(self.folder, &format!("overlays/{name}")).unwrap_or_default();
        if !matches!(unit.engine, Engine::Manifests { .. }) {
            return unit.block(field, "overlays are translated only for plain manifests; write this one as `patches`");
        }
        if folder.is_empty() || !repository.folders.contains(&*folder) {
            return self.context.note(field, Level::Note, "the folder does not exist, so it changes nothing");
        }
        for (path, name) in repository.below(&folder).into_iter().filter(|(_, name)| is_manifest_name(name)) {
            let patched = name.rsplit_once("_patch.").map(|(stem, extension)| format!("{stem}.{extension}"));
            let base = child(self.folder, patched.as_deref().unwrap_or(name));
            let target = |document: &crate::object::Document| json!({"kind": document.text("kind"), "name": document.text("metadata.name")});
            match (patched, repository.documents(&base), repository.documents(path)) {
                (Some(_), [document], [patch]) => {
                    let mut content = patch.node.to_json();
                    if let Some(map) = content.as_object_mut() {
                        let header = json!({"apiVersion": document.text("apiVersion"), "kind": document.text("kind"),
                            "metadata": {"name": document.text("metadata.name")}});
                        crate::values::merge(map, &crate::bundles::compact(header));
                    }
                    unit.patches.push(json!({"target": target(document), "patch": yaml_text::write(&content)}));
                }
                (None, documents, []) if repository.is_parsed(path) => {
                    unit.patches.extend(documents.iter().map(|document| inspect::deletion(&target(document))));
                }
                (None, _, _) => self.replace(&base, path, unit),
                _ => {
                    let advice = "the patch and its file must each have one valid document; write it as `patches`";
                    unit.blockers.push(Finding::at(Level::Disabled, path, 1, advice));
                }
            }
        }
    }

    /// Deploys a file of an overlay. A bundle has one set of files, so its clusters get their own bundle.
    fn replace(&self, base: &str, path: &str, unit: &mut Unit) {
        let repository = &self.context.repository;
        let name = crate::paths::relative(self.folder, base);
        let is_replaced = |file: &String| {
            let own = crate::paths::relative(self.folder, file);
            own == name
                || own
                    .strip_prefix("overlays/")
                    .and_then(|rest| rest.split_once('/'))
                    .is_some_and(|(_, own)| own == name)
        };
        let mut files = inspect::files(self.context, unit);
        files.retain(|file| !is_replaced(file) && repository.has_file(file));
        files.push(path.to_owned());
        let include = files.iter().map(|file| globset::escape(&crate::paths::relative(self.folder, file))).collect();
        unit.engine = Engine::Manifests { folder: self.folder.to_owned(), include, exclude: Vec::new() };
        let text = "this file adds or replaces manifests, so its bundle's `include` lists today's files; add new ones";
        self.context.report([Finding::at(Level::Note, path, 0, text)]);
    }

    /// Fleet runs a kustomization on the output of a chart. Its patches become the bundle's.
    fn post_render(&self, file: &str, unit: &mut Unit) {
        let Some(document) = self.context.repository.documents(file).first() else {
            return unit.blockers.push(Finding::at(Level::Disabled, file, 0, "it is empty or invalid; correct it"));
        };
        let mut kustomization = Object::of(document);
        kustomization.subject.clear();
        let files = kustomization.get("patchesStrategicMerge").texts().into_iter();
        let files = files.map(|text| if text.contains('\n') { json!({"patch": text}) } else { json!({"path": text}) });
        for mut patch in
            files.chain(["patches", "patchesJson6902"].iter().flat_map(|key| kustomization.get(key).list()))
        {
            if let Some(Json::String(path)) = patch.get_mut("path") {
                *path = join(crate::paths::parent(file), path).unwrap_or_default();
            }
            // Fleet patches before it sets namespaces, so a patch without a target names an object without one.
            let first = self.context.repository.json(patch["path"].as_str().unwrap_or_default());
            let is_single = self.context.repository.documents(patch["path"].as_str().unwrap_or_default()).len() == 1;
            if is_single && patch.get("target").is_none() && first["kind"].is_string() {
                patch["target"] = json!({"kind": first["kind"], "name": first["metadata"]["name"]});
            }
            unit.patches.push(patch);
        }
        for key in kustomization.json.as_object().into_iter().flatten().map(|(key, _)| key.as_str()) {
            if !(key.starts_with("patches") || matches!(key, "apiVersion" | "kind" | "metadata")) {
                unit.block(&kustomization.root().key(key), "only patches can follow a chart; write it as `patches`");
            }
        }
    }
}
