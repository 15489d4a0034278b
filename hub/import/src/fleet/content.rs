//! Translates the options of a Fleet bundle for one customization: its manifests and overlays, or its kustomization.

use std::collections::BTreeSet;

use serde_json::json;

use super::{GROUP, helm, is_config, post_render};
use crate::context::Context;
use crate::diff_rules::{self, DiffRule, Effect, Scope};
use crate::finding::{Finding, Level};
use crate::object::{Field, Object};
use crate::paths::{base_name, child, join, parent};
use crate::repository::is_manifest_name;
use crate::unit::{Engine, Unit};
use crate::{ignore_file, inspect, yaml_text};

const OWN: inspect::OwnObjects =
    inspect::OwnObjects { matches: |object| object.group() == GROUP, group: GROUP, kind: ".*" };

pub(super) struct Reader<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) folder: &'a str,
    /// The default name of the Helm release, if it is known.
    pub(super) release: Option<String>,
    /// Fleet's name for the unit's cluster, if Drover's differs.
    pub(super) cluster_name: Option<String>,
    pub(super) repo: Option<&'a Object>,
}

/// The last layer's value of an option, with its field. `layers` is never empty.
pub(super) fn last<'a>(layers: &[Field<'a>], path: &str) -> (Option<String>, Field<'a>) {
    let all = layers.iter().map(|layer| layer.get(path)).map(|field| (field.text(), field));
    let found = all.reduce(|earlier, later| if later.0.is_some() { later } else { earlier });
    found.unwrap_or_else(|| (None, layers[0].clone()))
}

impl Reader<'_> {
    /// `layers` are the file and a customization. Also returns Fleet's own objects.
    pub(super) fn read(&self, layers: &[Field<'_>], mut unit: Unit) -> (Vec<Unit>, Vec<Object>) {
        let context = self.context;
        let forced_namespace = self.settings(layers, &mut unit);
        let (directory, directory_field) = last(layers, "kustomize.dir");
        let folder = join(self.folder, directory.as_deref().unwrap_or_default());
        let kustomization = folder.as_ref().and_then(|folder| context.repository.kustomization(folder));
        if directory.is_some() && kustomization.is_none() {
            unit.block(&directory_field, "it has no kustomization; correct `render`");
        }
        let overlays: Vec<Field<'_>> = layers.iter().flat_map(|layer| layer.get("yaml.overlays").items()).collect();
        let (plain, mut added) = (unit.clone(), None);
        if helm::read(self, layers, &mut unit) {
            added = kustomization.and_then(|file| post_render::read(context, &file, &mut unit));
        } else if let (Some(folder), Some(_)) = (folder, kustomization) {
            unit.engine = Engine::Kustomize { folder };
        } else {
            self.manifests(&mut unit);
        }
        overlays.iter().for_each(|overlay| self.overlay(overlay, &mut unit));
        let added = added.map(|engine| Unit { engine, blockers: unit.blockers.clone(), ..plain });
        let (mut units, mut objects) = (Vec::new(), Vec::new());
        for mut unit in [unit].into_iter().chain(added) {
            if self.finish(layers, &mut unit, forced_namespace.as_deref(), &mut objects) {
                self.take_over(layers, &mut unit);
                units.push(unit);
            }
        }
        (units, objects)
    }

    /// Fleet installs every bundle as a Helm release, also one of plain manifests.
    fn take_over(&self, layers: &[Field<'_>], unit: &mut Unit) {
        let (release, field) = last(layers, "helm.releaseName");
        if self.context.options.takes_over_releases {
            unit.settings.helm_release = release.or(self.release.clone());
            unit.settings.namespace.get_or_insert_with(|| "default".into());
            if unit.settings.helm_release.is_none() {
                let advice = "the release's name is not known here; copy it from `helm list` to `takeOverHelmRelease`";
                self.context.note(&field, Level::Untranslated, advice);
            }
        }
    }

    /// Moves Fleet's objects to `own`, and forces the namespace. Returns whether the unit has anything to deploy.
    fn finish(
        &self,
        layers: &[Field<'_>],
        unit: &mut Unit,
        forced_namespace: Option<&str>,
        own: &mut Vec<Object>,
    ) -> bool {
        let (context, is_plain) = (self.context, matches!(unit.engine, Engine::Manifests { .. }));
        let has_own = inspect::files(context, unit).iter().any(|file| context.repository.text(file).contains(GROUP));
        let needs_objects =
            is_plain || has_own || forced_namespace.is_some() && !context.is_excluded(&unit.origin.file);
        // A rendering that fails here is reported with the defects of the finished bundle.
        let objects = match unit.engine.folder() {
            Some(_) if needs_objects => inspect::objects(context, unit).ok(),
            folder => folder.map(|_| Vec::new()),
        };
        let Some(objects) = objects else {
            if forced_namespace.is_some() {
                let text = "it is now only a default; check that `drover render` shows no other namespace";
                context.note(&last(layers, "namespace").1, Level::Note, text);
            }
            return true;
        };
        for object in objects.iter().filter(|object| (OWN.matches)(object) && object.json["metadata"].is_object()) {
            let (mut json, written) = (object.json.clone(), Some(object.namespace()).filter(|name| !name.is_empty()));
            json["metadata"]["namespace"] = json!(forced_namespace.or(written).or(unit.settings.namespace.as_deref()));
            own.push(object.with(json));
        }
        let has_content = inspect::strip(context, unit, &objects, &OWN);
        if let Some(forced) = forced_namespace {
            let others: BTreeSet<&str> = objects.iter().map(Object::namespace).collect();
            let patch = yaml_text::write(&json!([{"op": "replace", "path": "/metadata/namespace", "value": forced}]));
            for other in others.into_iter().filter(|other| !other.is_empty() && *other != forced) {
                unit.patches.push(json!({"target": {"namespace": other}, "patch": patch}));
            }
        }
        has_content || !is_plain && objects.is_empty()
    }

    /// Returns the namespace that replaces those in the manifests.
    fn settings(&self, layers: &[Field<'_>], unit: &mut Unit) -> Option<String> {
        let repo = self.repo.map(|repo| repo.get("spec"));
        // The GitRepo wins over the file, and a customization over both.
        let all: Vec<Field<'_>> = layers[..1].iter().chain(&repo).chain(&layers[1..]).cloned().collect();
        let forced = repo.as_ref().and_then(|spec| spec.get("targetNamespace").text()).or(last(layers, "namespace").0);
        unit.settings.namespace = forced.clone().or(last(layers, "defaultNamespace").0);
        unit.settings.orphans = all.iter().filter(|layer| layer.get("keepResources").is_true()).count() > 0;
        let corrects = |layer: &Field<'_>| layer.get("correctDrift.enabled").is_true();
        let by_default = repo.iter().chain(&layers[..1]).filter(|layer| corrects(layer)).count() > 0;
        let customization = layers.get(1).filter(|layer| layer.get("correctDrift").exists());
        unit.settings.only_reports_drift = !customization.map_or(by_default, corrects);
        let in_file = layers[0].get("correctDrift.enabled");
        if by_default && customization.is_none() && in_file.flag() == Some(false) {
            unit.correct(&in_file, "let it win over the GitRepo");
        }
        let account = last(&all, "serviceAccount").0;
        if let (Some(own), field) = last(layers, "serviceAccount")
            && Some(&own) != account.as_ref()
        {
            unit.correct(&field, "let it win over the GitRepo");
        }
        unit.settings.service_account = account.map(|name| format!("cattle-fleet-system/{name}"));
        for patch in layers.iter().flat_map(|layer| layer.get("diff.comparePatches").items()) {
            self.compare_patch(&patch, unit);
        }
        forced
    }

    fn compare_patch(&self, patch: &Field<'_>, unit: &mut Unit) {
        let mut paths = patch.get("jsonPointers").items();
        for operation in patch.get("operations").items() {
            if operation.get("op").text().as_deref() == Some("remove") && operation.get("path").text().is_some() {
                paths.push(operation.get("path"));
            } else {
                let advice = "only `remove` is translated; use `ignore` with `driftOnly`";
                self.context.note(&operation, Level::Untranslated, advice);
            }
        }
        let group = patch.get("apiVersion").text().and_then(|text| Some(text.split_once('/')?.0.to_owned()));
        let targets = diff_rules::by_names(patch, group);
        let scope = Scope::Fields(diff_rules::pointers(self.context, &paths));
        DiffRule { field: patch, targets, scope, effect: Effect::DriftOnly }.add_to(self.context, unit);
    }

    fn manifests(&self, unit: &mut Unit) {
        let files = self.context.repository.below(self.folder);
        // Fleet leaves out the subfolders that are bundles or charts.
        let nested = files.iter().filter(|(_, name)| is_config(name) || base_name(name) == "Chart.yaml");
        let nested: BTreeSet<&str> = nested.map(|(_, name)| parent(name)).filter(|name| !name.is_empty()).collect();
        let mut exclude: Vec<String> = nested.iter().map(|name| format!("{}/**", globset::escape(name))).collect();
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
        let folder =
            join(self.folder, &format!("overlays/{name}")).map(|path| repository.real(&path)).unwrap_or_default();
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
}
