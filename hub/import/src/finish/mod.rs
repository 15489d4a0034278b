//! Ends a migration: removes the old tool's objects, the entries that list them, and the patches that hide them.
//!
//! **Invariant:** only objects that a declaration replaces are removed, and the result is refused unless every bundle
//! renders as before for every declared cluster.

mod applications;
mod edit;
mod leftovers;

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::{self, Cache, Catalog};
use hub_desired::source::tree::{Snapshot, is_declaration, is_vendored};
use hub_desired::source::yaml;
use serde_json::Value as Json;

use crate::applications::Application;
use crate::context::{Linted, Programs, put};
use crate::declarations::Import;
use crate::finding::{Cause, Finding, Level};
use crate::object::Object;
use crate::paths::{base_name, join, parent};
use crate::repository::{Repository, is_fleet_config, is_input, is_kustomization};
use crate::{Tool, argocd, flux};
use leftovers::{APPLICATION_KINDS, Leftover, Survey, subject};

const FLUX_LABEL: &str = "app.kubernetes.io/part-of=flux";
/// The lists of a kustomization that give it content.
const CONTENT: [&str; 7] =
    ["resources", "bases", "components", "configMapGenerator", "secretGenerator", "generators", "helmCharts"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finished {
    /// The new text of each file that changes; `None` to delete it.
    pub changes: BTreeMap<String, Option<String>>,
    /// The changes must not be made if one has the level `Skipped`.
    pub findings: Vec<Finding>,
    /// The kind and name of each object that stays.
    pub kept: BTreeSet<String>,
    /// Those of `kept` that bundles replace in part.
    pub partly_deployed: BTreeSet<String>,
}

/// The migration to finish.
pub struct Migration<'a> {
    pub tool: Tool,
    /// The result of an update that changes no file.
    pub import: &'a Import,
    /// The bundles, files and folders whose applications need no bundle.
    pub skipped: &'a [String],
}

struct Finisher<'a> {
    tool: Tool,
    repository: Repository<'a>,
    changes: BTreeMap<String, Option<String>>,
    kept: Vec<Leftover>,
}

/// `snapshot` is the tree with the declarations as people have edited them.
#[must_use]
pub fn finish(migration: &Migration<'_>, snapshot: &Snapshot, programs: &dyn Programs) -> Finished {
    let catalog = catalog::parse(snapshot, "main", None, &mut Cache::default()).catalog;
    let before = programs.lint(snapshot.clone());
    let mut findings = defects(&before, "the renderings can be compared only once `drover lint` passes");
    findings.extend(applications::refusals(migration, &catalog));
    if !findings.is_empty() {
        return Finished { findings, ..Finished::default() };
    }
    let mut finisher = Finisher {
        tool: migration.tool,
        repository: Repository::new(snapshot),
        changes: BTreeMap::new(),
        kept: Vec::new(),
    };
    let unpatched = snapshot.files.keys().any(|path| is_vendored(path)).then(|| finisher.without_patches(programs));
    let hidden = |parent: &Application| {
        unpatched.iter().flat_map(|linted| hidden_applications(migration, linted, &catalog, parent)).collect()
    };
    finisher.kept =
        Survey { migration, repository: &finisher.repository, catalog: &catalog, hidden: &hidden }.leftovers();
    finisher.remove_objects(migration.import);
    while finisher.tidy_kustomizations() {}
    finisher.tidy_declarations();
    findings.extend(finisher.kept.iter().map(Leftover::finding));
    let (mut after, mut changed) = finisher.compare(&before, programs);
    if !changed.is_empty() {
        // Charts, remote content and the files that stay still have the objects that their patches hide.
        for file in changed.values().filter(|file| finisher.changes.remove(*file).is_some()) {
            let text = "its patches stay, because they hide objects of the old tool that remain";
            findings.push(Finding::at(Level::Note, file, 0, text));
        }
        (after, changed) = finisher.compare(&before, programs);
    }
    findings.extend(defects(&after, "it depends on an object of the old tool; remove that by hand"));
    for (bundle, file) in changed {
        let text =
            format!("bundle {bundle} would render differently without the old tool's objects; remove them by hand");
        findings.push(Finding::at(Level::Skipped, &file, 0, text).because(Cause::Defect));
    }
    findings.extend(finisher.templates_left());
    let partial = finisher.kept.iter().filter(|leftover| leftover.is_partly_deployed());
    let partly_deployed = partial.map(|leftover| leftover.subject.clone()).collect();
    let kept = finisher.kept.into_iter().map(|leftover| leftover.subject).collect();
    Finished { changes: finisher.changes, findings, kept, partly_deployed }
}

/// The applications that a bundle's patches delete, and that were neither imported nor given a bundle of their name.
fn hidden_applications(
    migration: &Migration<'_>,
    unpatched: &Linted,
    catalog: &Catalog,
    parent: &Application,
) -> Vec<String> {
    let objects = parent
        .bundle
        .as_ref()
        .zip(parent.cluster.as_ref())
        .and_then(|(bundle, cluster)| (unpatched.objects)(bundle, cluster));
    let is_unknown = |json: &&Json| {
        let name = &json["metadata"]["name"];
        APPLICATION_KINDS.iter().any(|kind| json["kind"] == *kind)
            && is_own(migration.tool, json)
            && !migration
                .import
                .applications
                .iter()
                .any(|other| other != parent && other.cluster == parent.cluster && *name == other.name)
            && !catalog
                .bundles
                .values()
                .any(|bundle| *name == bundle.name && parent.bundle.as_ref() != Some(&bundle.name))
    };
    objects.iter().flatten().filter(is_unknown).map(subject).collect()
}

/// The items of a List, or else the object itself.
fn members(json: &Json) -> &[Json] {
    let is_list = json["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    json["items"]
        .as_array()
        .filter(|items| is_list && !items.is_empty())
        .map_or(std::slice::from_ref(json), Vec::as_slice)
}

fn is_own(tool: Tool, json: &Json) -> bool {
    let object = Object::new(json.clone(), Vec::new());
    match tool {
        Tool::ArgoCd => (argocd::OWN.matches)(&object),
        Tool::Flux => (flux::OWN.matches)(&object),
        Tool::Fleet => object.group() == crate::fleet::GROUP,
    }
}

fn defects(linted: &Linted, advice: &str) -> Vec<Finding> {
    let finding = |defect: &catalog::Defect| {
        Finding::at(Level::Skipped, &defect.file, defect.line, format!("{}; {advice}", defect.message))
            .because(Cause::Defect)
    };
    linted.defects.iter().filter(|defect| !defect.note).map(finding).collect()
}

impl Finisher<'_> {
    /// `None` once it is deleted.
    fn text(&self, file: &str) -> Option<String> {
        self.changes.get(file).cloned().unwrap_or_else(|| Some(self.repository.text(file)))
    }

    fn set(&mut self, file: &str, text: Option<String>) -> bool {
        // An edit would replace the characters of a file that is not UTF-8.
        let is_new = text != self.text(file) && (text.is_none() || self.repository.exact_text(file).is_some());
        if is_new {
            self.changes.insert(file.to_owned(), text);
        }
        is_new
    }

    /// The files that may be changed. A link follows its target.
    fn files(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let files = self.repository.snapshot.files.iter();
        let files = files.filter(|(path, file)| file.mode.is_file() && is_input(path) && !is_vendored(path));
        files.map(|(path, _)| path.clone()).filter(|path| is_wanted(path)).collect()
    }

    /// The tree without the patches that hide the old tool's objects.
    fn without_patches(&mut self, programs: &dyn Programs) -> Linted {
        self.tidy_declarations();
        let linted = programs.lint(self.changed_tree());
        self.changes.clear();
        linted
    }

    fn changed_tree(&self) -> Snapshot {
        let mut snapshot = self.repository.snapshot.clone();
        for (file, text) in &self.changes {
            match text {
                Some(text) => put(&mut snapshot, file, text),
                None => drop(snapshot.files.remove(file)),
            }
        }
        snapshot
    }

    fn remove_objects(&mut self, import: &Import) {
        let is_labelled = |json: &Json| json["metadata"]["labels"]["app.kubernetes.io/part-of"] == "flux";
        for file in self.files(|file| self.repository.is_parsed(file) && !is_kustomization(file)) {
            let documents: Vec<Json> = self.repository.documents(&file).iter().map(|one| one.node.to_json()).collect();
            let installs_flux =
                self.tool == Tool::Flux && documents.iter().any(|one| is_labelled(one) && one["kind"] == "Deployment");
            let kept: Vec<&Json> = self.kept.iter().filter(|one| one.place.file == file).map(|one| &one.json).collect();
            let is_removed =
                |json: &Json| (is_own(self.tool, json) || installs_flux && is_labelled(json)) && !kept.contains(&json);
            let is_copied = import.copied.iter().any(|place| place.file == file);
            let text = match self.tool {
                Tool::Fleet if is_fleet_config(&file) && kept.is_empty() => None,
                Tool::ArgoCd if base_name(&file).starts_with(".argocd-source") && is_copied => None,
                _ if documents.iter().any(is_removed) => {
                    let is_item =
                        |list: &str, item: &Json| list == "items" && documents.contains(item) && is_removed(item);
                    let rest = edit::without_documents(&self.repository.text(&file), |json| {
                        members(json).iter().all(is_removed)
                    });
                    rest.map(|text| edit::without_items(&text, &is_item))
                }
                _ => continue,
            };
            self.set(&file, text);
        }
    }

    fn is_gone(&self, folder: &str, path: &Json) -> bool {
        let Some(path) = path.as_str().and_then(|path| join(folder, path)) else { return false };
        let file = self.repository.kustomization(&path).unwrap_or(path);
        self.changes.get(&self.repository.real(&file)) == Some(&None)
    }

    /// Like [`Self::is_gone`], for the folders that a path with variables can lead to.
    fn is_gone_in_all(&self, template: &str, path: &Json) -> bool {
        let Some(template) = path.as_str().and_then(|path| join(template, path)) else { return false };
        let files = self.repository.snapshot.files.keys();
        let mut matches = files.filter(|file| crate::path_variables::may_match(&template, file)).peekable();
        matches.peek().is_some() && matches.all(|file| self.changes.get(file) == Some(&None))
    }

    /// Whether a patch concerns only the old tool's objects.
    fn is_own_patch(&self, patch: &Json) -> bool {
        let kinds: &[&str] = match self.tool {
            Tool::ArgoCd => &["Application", "ApplicationSet", "AppProject"],
            Tool::Flux => &["Kustomization", "HelmRelease", "GitRepository", "HelmRepository", "OCIRepository"],
            Tool::Fleet => &["GitRepo"],
        };
        let text = |key: &str| patch["target"][key].as_str().unwrap_or_default();
        let target = serde_json::json!({"apiVersion": format!("{}/v1", text("group").replace("[.]", ".")),
            "kind": text("kind").split('|').next()});
        let inline = patch["patch"].as_str().or(patch.as_str()).and_then(|text| yaml::read(text.as_bytes()).ok());
        let inline = inline.filter(|all| !all.is_empty() && patch["target"].is_null());
        is_own(self.tool, &target)
            || text("group").is_empty() && kinds.contains(&text("kind"))
            || self.tool == Tool::Flux && text("labelSelector") == FLUX_LABEL
            || inline.is_some_and(|all| all.iter().all(|document| is_own(self.tool, &document.root.to_json())))
    }

    /// Whether a patch of the kustomization in `folder` may concern an object that stays.
    fn patches_leftover(&self, folder: &str, patch: &Json) -> bool {
        let inline = patch["patch"]
            .as_str()
            .or(patch.as_str())
            .and_then(crate::values::parse)
            .map(Json::from)
            .unwrap_or_default();
        let (kind, name) = match patch.get("target") {
            Some(target) => (&target["kind"], &target["name"]),
            None => (&inline["kind"], &inline["metadata"]["name"]),
        };
        let may_match = |pattern: &Json, text: &Json| {
            pattern == text || pattern.as_str().is_none_or(|own| own.contains(['*', '|', '[', '+']))
        };
        let mut matching = self
            .kept
            .iter()
            .filter(|one| may_match(kind, &one.json["kind"]) && may_match(name, &one.json["metadata"]["name"]));
        matching.any(|one| self.repository.kustomization_files(folder).contains(&one.place.file))
    }

    /// Returns whether anything changed. A kustomization that has lost all its content is deleted.
    fn tidy_kustomizations(&mut self) -> bool {
        let mut has_changed = false;
        for file in self.files(is_kustomization) {
            let Some(text) = self.text(&file) else { continue };
            let folder = parent(&file);
            let is_removed = |list: &str, item: &Json| match list {
                "resources" | "bases" | "components" => self.is_gone(folder, item),
                "patches" | "patchesJson6902" | "patchesStrategicMerge" => {
                    self.is_gone(folder, item.get("path").unwrap_or(item))
                        || self.is_own_patch(item) && !self.patches_leftover(folder, item)
                }
                _ => false,
            };
            let edited = edit::without_items(&text, &is_removed);
            let fields = Json::from(crate::values::parse(&edited).unwrap_or_default());
            let has = |key: &&str| fields[key].as_array().is_some_and(|items| !items.is_empty());
            let is_useful = CONTENT.iter().any(has)
                || fields["kind"] == "Component" && fields.as_object().is_some_and(|fields| fields.len() > 2);
            if edited != text {
                has_changed |= self.set(&file, is_useful.then_some(edited));
            }
        }
        has_changed
    }

    fn tidy_declarations(&mut self) {
        for file in self.files(is_declaration) {
            let text = self.repository.text(&file);
            let spec = crate::values::parse(&text).and_then(|mut fields| fields.remove("spec")).unwrap_or_default();
            let folder = join(parent(&file), spec["path"].as_str().unwrap_or_default()).unwrap_or_default();
            let has_only_own_patches = |item: &Json| {
                let patches = item["patches"].as_array().filter(|_| item.as_object().is_some_and(|all| all.len() == 2));
                patches.is_some_and(|patches| patches.iter().all(|patch| self.is_own_patch(patch)))
            };
            let edited = edit::without_items(&text, &|list, item| match list {
                "patches" => self.is_own_patch(item),
                "overrides" => has_only_own_patches(item),
                "exclude" => match spec["render"]["manifests"]["path"].as_str().and_then(|path| join(&folder, path)) {
                    Some(template) => self.is_gone_in_all(&template, item),
                    None => self.is_gone(&folder, item),
                },
                _ => false,
            });
            let is_stale = |line: &&str| {
                line.strip_prefix("# Imported from ").is_some_and(|origin| self.changes.contains_key(origin.trim_end()))
            };
            let edited: String = edited.split_inclusive('\n').filter(|line| !is_stale(line)).collect();
            self.set(&file, Some(edited));
        }
    }

    /// Lints the changed tree. Also returns the bundles that render differently, each with its file.
    fn compare(&self, before: &Linted, programs: &dyn Programs) -> (Linted, BTreeMap<String, String>) {
        let snapshot = self.changed_tree();
        let read = |snapshot| catalog::parse(snapshot, "main", None, &mut Cache::default()).catalog;
        let (old, new) = (read(self.repository.snapshot), read(&snapshot));
        let after = programs.lint(snapshot);
        let differs = |bundle: &str| {
            old.clusters.keys().any(|cluster| (before.objects)(bundle, cluster) != (after.objects)(bundle, cluster))
        };
        let bundles = old.bundles.iter().chain(&new.bundles).collect::<BTreeMap<_, _>>().into_iter();
        let changed =
            bundles.filter(|(name, _)| differs(name)).map(|(_, bundle)| (bundle.name.clone(), bundle.file.clone()));
        let changed = changed.collect();
        (after, changed)
    }

    /// The charts whose templates have objects of the old tool.
    fn templates_left(&self) -> BTreeSet<Finding> {
        let marker = match self.tool {
            Tool::ArgoCd => "kind: Application",
            Tool::Flux => ".toolkit.fluxcd.io/v",
            Tool::Fleet => "fleet.cattle.io/v",
        };
        let files = self.files(|file| self.repository.text(file).contains(marker));
        let text =
            "this chart has templates for objects of the old tool; delete those, or the chart if no bundle uses it";
        let charts = files.iter().filter_map(|file| self.repository.chart_of_template(file));
        charts.map(|chart| Finding::at(Level::Untranslated, chart, 0, text).because(Cause::Template)).collect()
    }
}
