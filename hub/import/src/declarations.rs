//! Turns the units into new files, one declaration each, and disables the bundles that would not pass `drover lint`.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::lock::LOCK_FILE;
use hub_desired::source::catalog::{Declared, Defect, DefectReason};
use proto_model::printable;
use serde_json::{Value as Json, json};

use crate::applications::{self, Application};
use crate::bundles::{self, Bundle, compact, declaration};
use crate::context::{Context, Linted, put};
use crate::finding::{Cause, Finding, Level};
use crate::folders::{self, Collapsed};
use crate::image_policies::{self, ImagePolicy};
use crate::names;
use crate::ownership::Owners;
use crate::paths::{OUTPUT_FOLDER, within};
use crate::unit::{Engine, Settings, Unit};
use crate::{inspect, yaml_text};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// Sorted by path. A file can already exist.
    pub files: Vec<NewFile>,
    /// Sorted by level, file and line.
    pub findings: Vec<Finding>,
    /// Sorted by name and cluster.
    pub applications: Vec<Application>,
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
    /// Opaque ids of the applications in a bundle.
    pub applications: BTreeSet<String>,
}

struct Writer<'a> {
    context: &'a Context<'a>,
    bundles: Vec<Bundle<'a>>,
    /// For each bundle, the reasons to disable it.
    blockers: Vec<BTreeSet<Finding>>,
    images: BTreeMap<String, ImagePolicy>,
}

pub(crate) fn write(context: &Context<'_>) -> Import {
    let mut units = context.units.take();
    for unit in units.iter_mut().filter(|unit| context.is_excluded(&unit.origin.file)) {
        let finding = Finding::at(Level::Disabled, &unit.origin.file, unit.origin.line, "--skip names it");
        unit.blockers.push(finding.because(Cause::Excluded));
    }
    if !context.options.preferred.is_empty() {
        let (writer, linted) = checked(context, &units);
        let owners = writer.owners(&linted);
        let patches: Vec<Vec<Json>> = units.iter().map(|unit| owners.patches(context, unit)).collect();
        units.iter_mut().zip(patches).for_each(|(unit, patches)| unit.patches.extend(patches));
    }
    let (mut writer, linted) = checked(context, &units);
    let conflicts = writer.owners(&linted).conflicts();
    for (bundle, blockers) in writer.bundles.iter().zip(&mut writer.blockers) {
        let own = conflicts.iter().filter(|(names, _)| names.contains(&bundle.name));
        blockers.extend(own.map(|(_, finding)| finding.clone()));
    }
    writer.report();
    let (files, applications) = (with_globs(&writer), applications::count(context, &writer.bundles, &writer.blockers));
    let has_clusters = !context.catalog.clusters.is_empty() || files.iter().any(|file| file.kind == "Cluster");
    let findings = context.findings.take().into_iter().collect();
    Import { files, findings, applications, needs_lock: linted.defects.iter().any(is_unpinned), has_clusters }
}

/// Makes bundles of the units, and disables those with a defect.
fn checked<'a>(context: &'a Context<'a>, units: &'a [Unit]) -> (Writer<'a>, Linted) {
    let (mut bundles, missing) = bundles::group(units);
    names::assign(&mut bundles, &context.options.earlier);
    context.report(missing);
    let blockers = |bundle: &Bundle<'_>| bundle.units.iter().flat_map(|unit| unit.blockers.clone()).collect();
    let images = image_policies::merge(&context.repository, context.image_policies.borrow().clone());
    let mut writer = Writer { context, blockers: bundles.iter().map(blockers).collect(), bundles, images };
    writer.check_options();
    writer.check_names();
    writer.check_folders();
    loop {
        let linted = writer.lint();
        if !writer.disable_defective(&linted.defects) {
            return (writer, linted);
        }
    }
}

/// The files, with one declaration for the bundles of each Git generator.
fn with_globs(writer: &Writer<'_>) -> Vec<NewFile> {
    let mut files: BTreeMap<_, _> = writer.files().into_iter().map(|file| (file.path.clone(), file)).collect();
    let text = |name: &str| files.get(&path("bundles", name)).map(|file| file.text.clone()).unwrap_or_default();
    let collapsed = folders::collapse(writer.context, &writer.bundles, text);
    for Collapsed { name, text, members } in collapsed {
        members.iter().for_each(|member| drop(files.remove(&path("bundles", member))));
        // The id keeps an update from removing the file when its generator can no longer be read.
        let (path, applications) = (path("bundles", &name), BTreeSet::from([format!("{name}/folders")]));
        files.insert(path.clone(), NewFile { path, kind: "Bundle", is_disabled: false, text, applications });
    }
    files.into_values().collect()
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

    fn owners(&self, linted: &Linted) -> Owners<'_> {
        Owners::of(self.context, &self.enabled().map(|(_, bundle)| bundle).collect::<Vec<_>>(), linted)
    }

    /// Returns no notes.
    fn lint(&self) -> Linted {
        let mut snapshot = self.context.snapshot();
        // The result must be the same before and after `drover lock`, and must not depend on a network.
        snapshot.files.remove(LOCK_FILE);
        for file in self.files() {
            // People add labels and variables to a Cluster, which bundles can need.
            if file.kind != "Cluster" || !snapshot.files.contains_key(&file.path) {
                put(&mut snapshot, &file.path, &file.text);
            }
        }
        let mut linted = self.context.programs.lint(snapshot);
        linted.defects.retain(|defect| !defect.note);
        linted
    }

    fn check_options(&mut self) {
        let (context, options) = (self.context, self.context.options);
        for (option, names) in [("--skip", &options.skipped), ("--prefer", &options.preferred)] {
            for name in names {
                let is_path = context.repository.has_file(name)
                    || name.contains('/') && !context.repository.below(name).is_empty();
                if !is_path && self.bundles.iter().all(|bundle| bundle.name != *name) {
                    let text = format!("{option} {name} matches nothing; correct it, and end a folder with /");
                    context.report([Finding::at(Level::Untranslated, ".", 0, text).because(Cause::Excluded)]);
                }
            }
        }
        for index in 0..self.bundles.len() {
            if options.skipped.contains(&self.bundles[index].name) {
                self.block_for(Cause::Excluded, index, "--skip names it");
            }
        }
    }

    fn block(&mut self, index: usize, text: &str) {
        self.block_for(Cause::Defect, index, text);
    }

    fn block_for(&mut self, cause: Cause, index: usize, text: &str) {
        let bundle = &self.bundles[index];
        let (place, message) = (bundle.units[0].origin.clone(), format!("bundle {}: {text}", bundle.name));
        self.blockers[index].insert(Finding { level: Level::Disabled, place, message, cause });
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
                self.context.report([
                    Finding::at(Level::Untranslated, &known.file, known.line, advice).because(Cause::Cluster)
                ]);
            }
        }
    }

    fn files(&self) -> Vec<NewFile> {
        let (context, mut files) = (self.context, BTreeMap::new());
        let mut add = |path: String, kind, is_disabled, text| {
            files.insert(path.clone(), NewFile { path, kind, is_disabled, text, applications: BTreeSet::new() });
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
                if let Some(text) = context.generated.borrow().get(folder) {
                    add(format!("{folder}/objects.yaml"), "Kustomization", false, text.clone());
                }
            }
        }
        for (name, text) in
            crate::variable_sets::declarations(self.bundles.iter().flat_map(|bundle| bundle.units.clone()))
        {
            add(path("variables", name), "VariableSet", false, text);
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
        for bundle in &self.bundles {
            if let Some(file) = files.get_mut(&path("bundles", &bundle.name)) {
                file.applications = bundle.units.iter().map(|unit| unit.id()).collect();
            }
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
            "takeOverHelmRelease": settings.helm_release,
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
