//! Turns the units into new files, one declaration each, and disables the bundles that would not pass `drover lint`.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::lock::LOCK_FILE;
use hub_desired::source::catalog::{Declared, Defect, DefectReason};
use proto_model::printable;
use serde_json::{Value as Json, json};

use crate::applications::{self, Application};
use crate::bundles::{self, Bundle, compact, declaration};
use crate::cluster_values::{ClusterValues, SHARED};
use crate::context::{Context, Held, Linted, put};
use crate::finding::{Cause, Finding, Level, Place};
use crate::folders::{self, Collapsed};
use crate::image_policies::{self, ImagePolicy};
use crate::ownership::Owners;
use crate::paths::{OUTPUT_FOLDER, declaration_path as path, within};
use crate::profiles::{self, Profiles};
use crate::unit::{Engine, Unit};
use crate::{content, dependencies, inspect, merging, names, newcomers, policies, variable_sets, yaml_text};

const NEW_CLUSTERS_ONLY: &str =
    "Only new clusters can set these variables. Imported ones have their values in `overrides` or `targets` below.";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// Sorted by path. A file can already exist.
    pub files: Vec<NewFile>,
    /// Sorted by level, file and line.
    pub findings: Vec<Finding>,
    /// Sorted by name and cluster.
    pub applications: Vec<Application>,
    /// The number of enabled bundles that are missing from `applications`, because they match no cluster.
    pub unmatched_bundles: usize,
    /// Whether an enabled bundle has remote content that is not pinned.
    pub needs_lock: bool,
    /// Whether any cluster is declared, in the new files or before.
    pub has_clusters: bool,
    /// The ids for [`Held::Only`] in the next import.
    pub held: BTreeSet<String>,
    /// The objects and files whose values were copied, so that only an update follows their changes.
    pub copied: BTreeSet<Place>,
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
    /// The defects of each bundle's content, by its index. They are among the blockers too.
    defects: BTreeMap<usize, Vec<String>>,
    /// Reported only if these bundles are the final ones.
    findings: Vec<Finding>,
    images: BTreeMap<String, ImagePolicy>,
    sites: &'a Sites,
}

/// The labels and values that the bundles rely on in each cluster.
struct Sites {
    profiles: Profiles,
    values: ClusterValues,
}

/// Disables the units that an update must not enable, and returns their ids.
fn hold(context: &Context<'_>, units: &mut [Unit]) -> BTreeSet<String> {
    let mut held = BTreeSet::new();
    for unit in units {
        let is_held = match &context.options.held {
            Held::AllNew => unit.blockers.is_empty() && !context.options.was_enabled(unit),
            Held::Only(ids) => ids.contains(&unit.id()),
        };
        if is_held {
            let text = format!(
                "{}: the earlier version of drover did not enable it; to deploy it, pass its file in {OUTPUT_FOLDER}/bundles \
                 to --update --overwrite",
                unit.name
            );
            unit.blockers
                .push(Finding::at(Level::Disabled, &unit.origin.file, unit.origin.line, text).because(Cause::Held));
            held.insert(unit.id());
        }
    }
    held
}

pub(crate) fn write(context: &Context<'_>) -> Import {
    let mut units = context.units.take();
    for unit in units.iter_mut().filter(|unit| context.is_excluded(&unit.origin.file)) {
        let finding = Finding::at(Level::Disabled, &unit.origin.file, unit.origin.line, "--skip names it");
        unit.blockers.push(finding.because(Cause::Excluded));
    }
    let held = hold(context, &mut units);
    merging::prepare(context, &mut units);
    let values = ClusterValues::take(context, &mut units);
    newcomers::plan(context, &mut units);
    let sites = Sites { profiles: Profiles::assign(context, &units), values };
    let (mut writer, mut linted) = checked(context, &units, &sites);
    while let Some(suspects) = writer.suspects(&units) {
        isolate(context, &mut units, &sites, &suspects);
        (writer, linted) = checked(context, &units, &sites);
    }
    if !context.options.preferred.is_empty() {
        let owners = writer.owners(&linted);
        let patches: Vec<Vec<Json>> = units.iter().map(|unit| owners.patches(context, unit)).collect();
        units.iter_mut().zip(patches).for_each(|(unit, patches)| unit.patches.extend(patches));
        newcomers::plan(context, &mut units);
        (writer, linted) = checked(context, &units, &sites);
    }
    let conflicts = writer.owners(&linted).conflicts();
    for (bundle, blockers) in writer.bundles.iter().zip(&mut writer.blockers) {
        let own = conflicts.iter().filter(|(names, _)| names.contains(&bundle.name));
        blockers.extend(own.map(|(_, finding)| finding.clone()));
    }
    writer.report();
    // The bundles' own defects would not show this cause.
    for defect in
        linted.defects.iter().filter(|defect| within(&format!("{OUTPUT_FOLDER}/variables"), &defect.file).is_some())
    {
        context
            .report([Finding::at(Level::Disabled, &defect.file, defect.line, &*defect.message).because(Cause::Values)]);
    }
    let (files, applications) = (with_globs(&writer), applications::count(context, &writer.bundles, &writer.blockers));
    let has_clusters = !context.catalog.clusters.is_empty() || files.iter().any(|file| file.kind == "Cluster");
    let findings = context.findings.take().into_iter().collect();
    let needs_lock = linted.defects.iter().any(is_unpinned);
    let counted: BTreeSet<&String> =
        applications.iter().filter_map(|application| application.bundle.as_ref()).collect();
    let clusters = context.known_clusters();
    let has_cluster = |unit: &&Unit| clusters.values().any(|labels| unit.targets(labels));
    let uncounted = writer.enabled().filter(|(_, bundle)| !counted.contains(&bundle.name));
    let unmatched_bundles = uncounted.filter(|(_, bundle)| !bundle.units.iter().any(has_cluster)).count();
    Import {
        files,
        findings,
        applications,
        unmatched_bundles,
        needs_lock,
        has_clusters,
        held,
        copied: context.copied.take(),
    }
}

/// Checks each suspect in a bundle of its own, and disables those that are defective there. If none is, the defect comes from
/// sharing a bundle, as with opposite dependencies in two clusters, and they stay apart.
fn isolate(context: &Context<'_>, units: &mut [Unit], sites: &Sites, suspects: &[usize]) {
    suspects.iter().for_each(|index| units[*index].stands_alone = true);
    let (writer, _) = checked(context, units, sites);
    let defects: Vec<Vec<String>> = suspects
        .iter()
        .map(|index| writer.defects_of(&units[*index]).map(|(_, texts)| texts.to_vec()).unwrap_or_default())
        .collect();
    let is_explained = defects.iter().any(|texts| !texts.is_empty());
    for (index, texts) in suspects.iter().zip(defects) {
        let unit = &mut units[*index];
        unit.stands_alone = !is_explained;
        for text in texts {
            let finding =
                Finding::at(Level::Disabled, &unit.origin.file, unit.origin.line, format!("{}: {text}", unit.name));
            unit.blockers.push(finding.because(Cause::Defect));
        }
    }
}

/// Makes bundles of the units, and disables those with a defect.
fn checked<'a>(context: &'a Context<'a>, units: &'a [Unit], sites: &'a Sites) -> (Writer<'a>, Linted) {
    let (mut bundles, findings) = bundles::group(units, context.options, &sites.profiles);
    names::assign(&mut bundles, &context.options.earlier, &sites.profiles);
    let blockers = |bundle: &Bundle<'_>| bundle.units.iter().flat_map(|unit| unit.blockers.clone()).collect();
    let images = image_policies::merge(&context.repository, context.image_policies.borrow().clone());
    let blockers = bundles.iter().map(blockers).collect();
    let mut writer = Writer { context, bundles, blockers, defects: BTreeMap::new(), findings, images, sites };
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

    /// A unit's bundle and its defects, if it has any.
    fn defects_of(&self, unit: &Unit) -> Option<(&Bundle<'_>, &[String])> {
        let mut defective = self.defects.iter().map(|(index, texts)| (&self.bundles[*index], &texts[..]));
        defective.find(|(bundle, _)| bundle.units.iter().any(|own| std::ptr::eq(*own, unit)))
    }

    /// The indexes of the units that share a defective bundle with others, if there are any.
    fn suspects(&self, units: &[Unit]) -> Option<Vec<usize>> {
        let is_suspect =
            |index: &usize| self.defects_of(&units[*index]).is_some_and(|(bundle, _)| bundle.units.len() > 1);
        Some((0..units.len()).filter(is_suspect).collect::<Vec<_>>()).filter(|suspects| !suspects.is_empty())
    }

    /// The enabled bundles that one depends on, directly or through others.
    fn providers(&self, index: usize) -> BTreeSet<usize> {
        let (mut found, mut open) = (BTreeSet::new(), vec![index]);
        while let Some(next) = open.pop() {
            let needed = self.bundles[next].needs.keys().copied();
            open.extend(needed.filter(|other| self.blockers[*other].is_empty() && found.insert(*other)));
        }
        found
    }

    /// Returns no notes.
    fn lint(&self) -> Linted {
        let mut snapshot = self.context.snapshot();
        // The result must be the same before and after `drover lock`, and must not depend on a network.
        snapshot.files.remove(LOCK_FILE);
        profiles::remove_followers(self.context, &mut snapshot);
        for file in self.files() {
            // People add labels and variables to a Cluster, which bundles can need.
            if file.kind != "Cluster" || !snapshot.files.contains_key(&file.path) {
                put(&mut snapshot, &file.path, &file.text);
            }
        }
        if !self.sites.values.own.is_empty() {
            put(&mut snapshot, &path("clusters", "imported.values"), &self.sites.values.as_sets());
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
                    self.findings.push(Finding::at(Level::Untranslated, ".", 0, text).because(Cause::Excluded));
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
        self.defects.entry(index).or_default().push(text.to_owned());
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
                self.block_for(
                    Cause::Defect,
                    index,
                    &format!("{} already declares this name; rename one of them", known.file),
                );
            }
        }
    }

    /// A bundle of manifests ends where another bundle's folder begins, so it would lose the files in there.
    fn check_folders(&mut self) {
        let mut folders: Vec<&str> = self.enabled().filter_map(|(_, bundle)| bundles::folder(&bundle.units)).collect();
        let units = || self.enabled().flat_map(|(index, bundle)| bundle.units.iter().map(move |unit| (index, *unit)));
        if !self.context.options.keeps_groups {
            folders.extend(units().filter_map(|(_, unit)| unit.engine.folder()));
        }
        let mut nested = Vec::new();
        for (index, unit) in units() {
            let Engine::Manifests { folder, .. } = &unit.engine else { continue };
            let files = inspect::files(self.context, unit);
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
        // A chart cannot be rendered while a dependency is defective, so it is checked again without that one.
        let defective: BTreeSet<usize> = found.iter().map(|(index, _)| *index).collect();
        found.retain(|(index, _)| {
            let providers = self.providers(*index);
            providers.contains(index) || providers.is_disjoint(&defective)
        });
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
        self.context.report(self.blockers.iter().flatten().chain(&self.findings).cloned());
        let enabled: Vec<&Bundle<'_>> = self.enabled().map(|(_, bundle)| bundle).collect();
        self.context.report(newcomers::findings(
            self.context,
            &enabled,
            &self.sites.profiles,
            &self.sites.values.shared,
        ));
        self.context.report(self.images.values().flat_map(|policy| policy.blockers.clone()));
        for (_, bundle) in self.enabled() {
            self.context.report(merging::findings(&bundle.name, &bundle.units));
            let dropped = bundle.needs.iter().filter(|(other, _)| !self.blockers[**other].is_empty());
            self.context.report(dropped.flat_map(|(_, links)| links).map(|link| link.if_missing.clone()));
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
            if let Some((name, text)) = policies::of(&bundle.units)
                && elsewhere(&context.catalog.policies, "policies", &name).is_none()
            {
                add(path("policies", &name), "RolloutPolicy", false, text);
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
        let units = self.bundles.iter().flat_map(|bundle| bundle.units.clone());
        let shared = self.sites.values.shared_set().map(|text| (SHARED, text));
        for (name, text) in variable_sets::declarations(units, &self.sites.profiles).into_iter().chain(shared) {
            add(path("variables", name), "VariableSet", false, text);
        }
        for (name, labels) in context.clusters.borrow().iter().filter(|_| !self.bundles.is_empty()) {
            if elsewhere(&context.catalog.clusters, "clusters", name).is_none() {
                let spec = self.sites.values.own.get(name).map(|values| json!({"variables": values}));
                let mut cluster = declaration("Cluster", name, spec.into());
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
        let (settings, is_shared) = (merging::settings(&bundle.units), self.context.options.is_shared());
        let mut needed = Vec::new();
        for (other, links) in &bundle.needs {
            let name = &self.bundles[*other].name;
            match self.context.options.keeps_groups {
                _ if blockers.is_empty() && !self.blockers[*other].is_empty() => {}
                true => needed.push(dependencies::entry(name)),
                false => needed.extend(dependencies::entries(name, &bundle.units, links, &self.sites.profiles)),
            }
        }
        let has_restarted = bundle.units.iter().any(|unit| self.context.options.restarted_pods(unit));
        let mut spec = content::of(&bundle.units, &format!("{OUTPUT_FOLDER}/bundles"), &self.sites.profiles);
        spec.extend(compact(json!({
            "dependsOn": needed,
            "drift": settings.only_reports_drift.then_some("report"),
            "ignore": settings.ignore,
            "namespace": settings.tool_namespace.filter(|_| is_shared && settings.namespace.is_none()),
            "onRemoval": settings.orphans.then_some("orphan"),
            "postHooks": settings.runs_post_hooks_after_apply.then_some("afterApply"),
            // The digest that restarts Pods would also restart them at the takeover.
            "restartOnChange": (is_shared && !has_restarted).then_some(false),
            "rollout": policies::of(&bundle.units).map(|(name, _)| name),
            "serviceAccount": settings.service_account,
            "takeOverHelmRelease": settings.helm_release,
            "variableSyntax": settings.has_flux_syntax.then_some(if is_shared { "envsubst" } else { "flux" }),
        })));
        let body = yaml_text::write(&declaration("Bundle", &bundle.name, spec.into()));
        let variables = newcomers::variables(&bundle.units, &self.sites.profiles);
        let list: String = variables.iter().map(|name| comment(&format!("- {name}"))).collect();
        let body = if list.is_empty() { body } else { comment(NEW_CLUSTERS_ONLY) + &list + &body };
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
