//! Turns the units into new files, one declaration each, and disables the bundles that would not pass `drover lint`.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::source::catalog::{Declared, Defect, DefectReason};
use proto_model::printable;
use serde_json::{Value as Json, json};

use crate::bundles::{self, Bundle, compact, declaration};
use crate::context::{Context, put};
use crate::finding::{Finding, Level};
use crate::image_policies::{self, ImagePolicy};
use crate::paths::{OUTPUT_FOLDER, within};
use crate::unit::{Engine, Settings};
use crate::{inspect, yaml_text};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// Sorted by path. A file can already exist.
    pub files: Vec<NewFile>,
    /// Sorted by level, file and line.
    pub findings: Vec<Finding>,
    /// Whether an enabled bundle has remote content that is not pinned.
    pub needs_lock: bool,
    /// Whether any cluster is declared, in the new files or before.
    pub has_clusters: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewFile {
    pub path: String,
    /// The kind of its declaration, or `Kustomization`.
    pub kind: &'static str,
    /// Whether the declaration is commented out.
    pub is_disabled: bool,
    pub text: String,
}

struct Writer<'a> {
    context: &'a Context<'a>,
    bundles: Vec<Bundle<'a>>,
    /// For each bundle, the reasons to disable it.
    blockers: Vec<BTreeSet<Finding>>,
    images: BTreeMap<String, ImagePolicy>,
}

pub(crate) fn write(context: &Context<'_>) -> Import {
    let units = context.units.take();
    let (bundles, missing) = bundles::group(&units);
    context.report(missing);
    let blockers = |bundle: &Bundle<'_>| bundle.units.iter().flat_map(|unit| unit.blockers.clone()).collect();
    let images = image_policies::merge(&context.repository, context.image_policies.take());
    let mut writer = Writer { context, blockers: bundles.iter().map(blockers).collect(), bundles, images };
    writer.check_names();
    writer.check_folders();
    let (files, defects) = loop {
        let files = writer.files();
        let mut snapshot = context.snapshot();
        files.iter().for_each(|file| put(&mut snapshot, &file.path, &file.text));
        let defects = if files.is_empty() { Vec::new() } else { context.programs.lint(snapshot) };
        let defects: Vec<Defect> = defects.into_iter().filter(|defect| !defect.note).collect();
        if !writer.disable_defective(&defects) {
            break (files, defects);
        }
    };
    writer.report();
    let has_clusters = !context.catalog.clusters.is_empty() || files.iter().any(|file| file.kind == "Cluster");
    let findings = context.findings.take().into_iter().collect();
    Import { files, findings, needs_lock: defects.iter().any(is_unpinned), has_clusters }
}

fn is_unpinned(defect: &Defect) -> bool {
    defect.reason == Some(DefectReason::NotPinned)
}

fn path(folder: &str, name: &str) -> String {
    format!("{OUTPUT_FOLDER}/{folder}/{name}.drover.yaml")
}

/// The declaration of this name, if it is in another file than the one that an import writes.
fn elsewhere<'a, S>(all: &'a BTreeMap<String, Declared<S>>, folder: &str, name: &str) -> Option<&'a Declared<S>> {
    let found = all.get(name).or_else(|| all.get(&format!("main/{name}")));
    found.filter(|declared| declared.file != path(folder, name))
}

impl Writer<'_> {
    fn enabled(&self) -> impl Iterator<Item = (usize, &Bundle<'_>)> {
        self.bundles.iter().enumerate().filter(|(index, _)| self.blockers[*index].is_empty())
    }

    fn block(&mut self, index: usize, text: &str) {
        let bundle = &self.bundles[index];
        let (place, message) = (bundle.units[0].origin.clone(), format!("bundle {}: {text}", bundle.name));
        self.blockers[index].insert(Finding { level: Level::Disabled, place, message });
    }

    fn check_names(&mut self) {
        for index in 0..self.bundles.len() {
            if let Some(known) = elsewhere(&self.context.catalog.bundles, "bundles", &self.bundles[index].name) {
                self.block(index, &format!("{} already declares this name; rename one of them", known.file));
            }
        }
    }

    /// A bundle of manifests ends where another bundle's folder begins, so it would lose the files in there.
    fn check_folders(&mut self) {
        let folders: Vec<&str> = self.enabled().filter_map(|(_, bundle)| bundles::folder(&bundle.units)).collect();
        let mut nested = Vec::new();
        for (index, bundle) in self.enabled() {
            let Engine::Manifests { folder, .. } = &bundle.units[0].engine else { continue };
            let files = inspect::files(self.context, bundle.units[0]);
            let mut inner = folders.iter().filter(|other| within(folder, other).is_some_and(|rest| !rest.is_empty()));
            let has_files = |other: &&&str| files.iter().any(|file| within(other, file).is_some());
            nested.extend(inner.find(has_files).map(|other| (index, (*other).to_owned())));
        }
        for (index, other) in nested {
            self.block(index, &format!("its folder {other} also belongs to another bundle; exclude or move it"));
        }
    }

    /// Returns whether a declaration was disabled.
    fn disable_defective(&mut self, defects: &[Defect]) -> bool {
        let mut found = Vec::new();
        for (index, bundle) in self.enabled() {
            let (file, full_name) = (path("bundles", &bundle.name), format!("main/{}", bundle.name));
            let is_own = |defect: &&Defect| defect.file == file || defect.bundle.as_ref() == Some(&full_name);
            // These defects go away with the next steps, without a change to the bundle.
            let is_lasting =
                |defect: &&Defect| !is_unpinned(defect) && defect.reason != Some(DefectReason::ToolUnavailable);
            for Defect { file: at, line, message, .. } in defects.iter().filter(is_own).filter(is_lasting) {
                let place = match line {
                    _ if *at == file => String::new(),
                    0 => format!("{at}: "),
                    line => format!("{at}:{line}: "),
                };
                found.push((index, format!("{place}{message}")));
            }
        }
        found.iter().for_each(|(index, text)| self.block(*index, text));
        let mut has_changed = !found.is_empty();
        for (name, policy) in self.images.iter_mut().filter(|(_, policy)| policy.blockers.is_empty()) {
            for defect in defects.iter().filter(|defect| defect.file == path("images", name)) {
                policy.block(&defect.message);
                has_changed = true;
            }
        }
        has_changed
    }

    fn report(&self) {
        self.context.report(self.blockers.iter().flatten().cloned());
        self.context.report(self.images.values().flat_map(|policy| policy.blockers.clone()));
        for (_, bundle) in self.enabled() {
            let dropped = bundle.needs.iter().filter(|(other, _)| !self.blockers[**other].is_empty());
            self.context.report(dropped.map(|(_, finding)| (*finding).clone()));
        }
        for (name, labels) in self.context.clusters.borrow().iter() {
            let Some(known) = self.context.catalog.clusters.get(name) else { continue };
            for (key, value) in labels.iter().filter(|(key, value)| known.labels.get(*key) != Some(value)) {
                let advice = format!("cluster {name} is already declared; add the label {key}: {value} to it");
                self.context.report([Finding::at(Level::Untranslated, &known.file, known.line, advice)]);
            }
        }
    }

    fn files(&self) -> Vec<NewFile> {
        let (context, mut files) = (self.context, BTreeMap::new());
        let mut add = |path: String, kind, is_disabled, text| {
            files.insert(path.clone(), NewFile { path, kind, is_disabled, text });
        };
        for (bundle, blockers) in self.bundles.iter().zip(&self.blockers) {
            add(path("bundles", &bundle.name), "Bundle", !blockers.is_empty(), self.bundle_text(bundle, blockers));
            if let Some((name, text)) = policy(&bundle.units[0].settings)
                && elsewhere(&context.catalog.policies, "policies", name).is_none()
            {
                add(path("policies", name), "RolloutPolicy", false, text);
            }
            for folder in bundle.units.iter().filter_map(|unit| unit.engine.folder()) {
                if let Some(text) = context.overlays.borrow().get(folder) {
                    add(format!("{folder}/kustomization.yaml"), "Kustomization", false, text.clone());
                }
            }
        }
        for (name, labels) in context.clusters.borrow().iter().filter(|_| !self.bundles.is_empty()) {
            if elsewhere(&context.catalog.clusters, "clusters", name).is_none() {
                let mut cluster = declaration("Cluster", name, Json::Null);
                cluster["metadata"]["labels"] = json!(labels);
                let text = yaml_text::write(&compact(cluster).into());
                add(path("clusters", name), "Cluster", false, format!("# Join the cluster under this name.\n{text}"));
            }
        }
        for (name, ImagePolicy { origin, spec, blockers, .. }) in &self.images {
            let body = yaml_text::write(&declaration("ImagePolicy", name, spec.clone()));
            let text = annotated(&[origin.file.as_str()].into(), blockers, &body);
            add(path("images", name), "ImagePolicy", !blockers.is_empty(), text);
        }
        files.into_values().collect()
    }

    fn bundle_text(&self, bundle: &Bundle<'_>, blockers: &BTreeSet<Finding>) -> String {
        let settings = &bundle.units[0].settings;
        let needed = bundle.needs.keys().filter(|other| self.blockers[**other].is_empty() || !blockers.is_empty());
        let needed: Vec<Json> =
            needed.map(|other| json!({"bundle": self.bundles[*other].name, "until": "current"})).collect();
        let mut spec = bundles::content(&bundle.units, &format!("{OUTPUT_FOLDER}/bundles"));
        spec.extend(compact(json!({
            "dependsOn": needed,
            "drift": settings.only_reports_drift.then_some("report"),
            "ignore": settings.ignore,
            "onRemoval": settings.orphans.then_some("orphan"),
            "rollout": policy(settings).map(|(name, _)| name),
            "serviceAccount": settings.service_account,
            "variableSyntax": settings.has_flux_syntax.then_some("flux"),
        })));
        let body = yaml_text::write(&declaration("Bundle", &bundle.name, spec.into()));
        let origins: BTreeSet<&str> = bundle.units.iter().map(|unit| unit.origin.file.as_str()).collect();
        annotated(&origins, blockers, &body)
    }
}

/// A declaration with its origins, commented out if there are blockers.
fn annotated(origins: &BTreeSet<&str>, blockers: &BTreeSet<Finding>, body: &str) -> String {
    let mut text: String = origins.iter().map(|file| comment(&format!("Imported from {file}"))).collect();
    if blockers.is_empty() {
        return text + body;
    }
    text += &comment("Disabled. Resolve the following, then uncomment the declaration.");
    for Finding { place, message, .. } in blockers {
        text += &comment(&format!("- {}:{}: {message}", place.file, place.line));
    }
    text + "\n" + &body.lines().map(comment).collect::<String>()
}

fn comment(line: &str) -> String {
    if line.is_empty() { "#\n".into() } else { format!("# {}\n", printable::line(line)) }
}

/// The name and text of the rollout policy that keeps a bundle from doing more than the old tool did.
fn policy(settings: &Settings) -> Option<(&'static str, String)> {
    let name = match (settings.needs_approval, settings.never_prunes) {
        (true, true) => "manual-sync-no-prune",
        (true, false) => "manual-sync",
        (false, true) => "no-prune",
        (false, false) => return None,
    };
    let (mut text, mut spec) = (String::new(), json!({"waves": [{"name": "all"}]}));
    if settings.needs_approval {
        text += "# Each release waits for `drover rollout approve BUNDLE`.\n";
        spec["waves"][0]["approval"] = "required".into();
    }
    if settings.never_prunes {
        text += "# A release that deletes an object waits for `drover rollout approve BUNDLE --deletions`.\n";
        spec["guard"] = json!({"maxDeletedObjects": 0});
    }
    Some((name, text + &yaml_text::write(&declaration("RolloutPolicy", name, spec))))
}
