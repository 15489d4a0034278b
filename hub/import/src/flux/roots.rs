//! Finds the clusters, and the folder or files at which Flux starts on each.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::SYSTEM;
use super::sources::local_folder;
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::object::{Document, Field, Object};
use crate::paths::{base_name, child, common_folder, declaration_path, free_name, label, parent, within};
use crate::profiles::declared_labels;
use crate::repository::is_kustomization;

/// The files and folders of each cluster.
pub(super) type Roots = BTreeMap<String, Vec<String>>;

const OPTION: &str = "give each cluster's root with --cluster NAME=PATH";

/// The names of clusters follow these in a path.
const SITE_FOLDERS: [&str; 5] = ["clusters", "env", "envs", "environments", "sites"];

/// These folders are a part of a cluster, and not its name.
const PART_FOLDERS: [&str; 12] =
    ["apps", "base", "bootstrap", "cluster", "config", "flux", SYSTEM, "fluxcd", "gitops", "root", "sync", "system"];

/// `own` are all documents of Flux.
pub(super) fn find(context: &Context<'_>, own: &[&Rc<Document>]) -> Roots {
    let mut roots = Roots::new();
    for root in &context.options.roots {
        roots.entry(root.cluster.clone()).or_default().push(root.path.clone());
    }
    if !roots.is_empty() {
        return roots;
    }
    let own = own.iter().copied().filter(|document| !is_hidden(&document.file)).collect();
    let mut search = Search { context, own, is_unsure: false };
    let mut folders = search.declared();
    folders.extend(search.conventional(&folders));
    if folders.is_empty() && !search.is_unsure {
        return search.outermost();
    }
    search.named(&folders)
}

/// See [`Context::aliases`].
pub(super) fn aliases(context: &Context<'_>, roots: &Roots) -> BTreeMap<String, String> {
    let mut folders: Vec<(&String, &str)> = Vec::new();
    for (cluster, path) in roots.iter().filter_map(|(cluster, paths)| Some((cluster, paths.first()?))) {
        folders.push((cluster, if context.repository.has_file(path) { parent(path) } else { path }));
    }
    let has_several = folders.len() > 1;
    let is_in_all =
        |name: &str| has_several && folders.iter().all(|(_, other)| other.split('/').any(|own| own == name));
    let alias = |(cluster, folder): &(&String, &str)| {
        let names: Vec<&str> = below_site_folder(folder).or(has_several.then_some(*folder))?.split('/').collect();
        let alias = names.iter().rfind(|name| !(name.is_empty() || PART_FOLDERS.contains(name) || is_in_all(name)))?;
        (!names.contains(&cluster.as_str())).then(|| ((*cluster).clone(), (*alias).to_owned()))
    };
    folders.iter().filter_map(alias).collect()
}

/// Such as `prod/east` for `flux/clusters/prod/east`.
fn below_site_folder(folder: &str) -> Option<&str> {
    let mut splits = folder.match_indices('/').map(|(end, _)| (base_name(&folder[..end]), &folder[end + 1..]));
    let below_clusters = folder.rsplit_once("clusters/");
    below_clusters.or_else(|| splits.find(|(outer, _)| SITE_FOLDERS.contains(outer))).map(|(_, rest)| rest)
}

/// The `sync` of a FluxInstance, or of a release of the chart that creates one.
pub(super) fn sync_of(object: &Object) -> Option<Field<'_>> {
    let sync = match object.kind() {
        "FluxInstance" => object.get("spec.sync"),
        "HelmRelease" => object.get("spec.values.instance.sync"),
        "" => object.get("instance.sync"),
        _ => return None,
    };
    sync.get("path").exists().then_some(sync)
}

/// Whether it is a values file for the chart that creates a FluxInstance.
pub(super) fn is_instance_values(document: &Document) -> bool {
    document.text("kind").is_empty()
        && ["path", "url"].iter().all(|key| !document.text(&format!("instance.sync.{key}")).is_empty())
}

fn is_hidden(path: &str) -> bool {
    path.split('/').any(|part| part.starts_with('.'))
}

pub(super) fn is_application(kind: &str) -> bool {
    matches!(kind, "Kustomization" | "HelmRelease" | "ResourceSet")
}

struct Search<'a> {
    context: &'a Context<'a>,
    own: Vec<&'a Rc<Document>>,
    /// A possible root was rejected, so no other one may be assumed in its place.
    is_unsure: bool,
}

impl<'a> Search<'a> {
    fn report(&self, level: Level, folder: &str, text: &str) {
        let folder = if folder.is_empty() { "." } else { folder };
        self.context.report([Finding::at(level, folder, 0, format!("{text} {OPTION}")).because(Cause::Cluster)]);
    }

    /// The files that Flux reads when it applies a folder.
    fn files(&self, folder: &str) -> BTreeSet<String> {
        let repository = &self.context.repository;
        if repository.kustomization(folder).is_some() {
            return repository.kustomization_files(folder);
        }
        let mut files = BTreeSet::new();
        for (path, _) in repository.below(folder) {
            files.insert(path.to_owned());
            if is_kustomization(path) {
                files.extend(repository.kustomization_files(parent(path)));
            }
        }
        files
    }

    /// Each Kustomization whose path is a folder here, as it is written.
    fn paths(&self) -> Vec<(&'a Rc<Document>, String)> {
        let has_path = |one: &&Rc<Document>| one.text("kind") == "Kustomization" && !one.text("spec.path").is_empty();
        let documents = self.own.iter().copied().filter(has_path);
        documents.filter_map(|one| Some((one, local_folder(self.context, one.text("spec.path"))?))).collect()
    }

    /// The folders that a FluxInstance or a bootstrap Kustomization names.
    fn declared(&mut self) -> BTreeSet<String> {
        let mut folders = BTreeSet::new();
        for (document, folder) in self.paths() {
            let is_bootstrap =
                document.text("metadata.name") == SYSTEM || base_name(&document.file) == "gotk-sync.yaml";
            if is_bootstrap && self.files(&folder).contains(&document.file) {
                folders.insert(folder);
            }
        }
        for object in self.own.iter().copied().map(Object::of) {
            let Some(sync) = sync_of(&object) else { continue };
            let (url, path) = (sync.get("url"), sync.get("path"));
            let in_artifact = path.text().and_then(|path| super::artifact::folder(self.context, &path));
            if let Some(folder) = in_artifact.filter(|_| sync.get("kind").peek() == "OCIRepository") {
                self.report(
                    Level::Note,
                    &folder,
                    "Flux's OCI artifact is taken to be built from this repository; if not,",
                );
                folders.insert(folder);
                continue;
            }
            let is_here = url.text().map_or(Ok(()), |text| self.context.check_repository(&url, &text));
            match is_here.and_then(|()| self.context.folder(&path, &path.text().unwrap_or_default())) {
                Ok(folder) => drop(folders.insert(folder)),
                Err(finding) => {
                    self.is_unsure = true;
                    self.context.report([finding]);
                }
            }
        }
        folders
    }

    /// The other folders that have a bootstrap folder or are in `clusters`, unless another cluster builds on them.
    fn conventional(&mut self, declared: &BTreeSet<String>) -> Vec<String> {
        let mut all = declared.clone();
        let bootstrapped = self.context.repository.folders.iter().filter(|folder| self.is_bootstrapped(folder));
        all.extend(bootstrapped.filter(|folder| !is_hidden(folder)).map(|folder| (*folder).to_owned()));
        for folder in self.subfolders("clusters") {
            if all.iter().all(|known| within(folder, known).or(within(known, folder)).is_none()) {
                all.extend(self.clusters_in(folder));
            }
        }
        let (paths, mut found) = (self.paths(), Vec::new());
        let files: Vec<_> = all.iter().map(|folder| (folder, self.files(folder))).collect();
        for folder in all.difference(declared) {
            let uses_it = |files: &BTreeSet<String>| {
                files.iter().any(|file| within(folder, file).is_some())
                    || paths.iter().any(|(one, path)| files.contains(&one.file) && within(folder, path).is_some())
            };
            if let Some((other, _)) = files.iter().find(|(other, files)| *other != folder && uses_it(files)) {
                self.report(Level::Note, folder, &format!("{other} builds on it, so it is no cluster; if it is one,"));
                continue;
            }
            if !self.is_bootstrapped(folder) {
                self.report(Level::Note, folder, "it is taken for a cluster because of its path; if it is none,");
            }
            found.push(folder.clone());
        }
        found
    }

    fn is_bootstrapped(&self, folder: &str) -> bool {
        self.context.repository.has_file(&child(folder, "flux-system/gotk-sync.yaml"))
    }

    fn subfolders(&self, folder: &str) -> Vec<&'a str> {
        let inner = self.context.repository.folders.iter().copied().filter(|inner| parent(inner) == folder);
        inner.filter(|inner| !is_hidden(inner) && !matches!(base_name(inner), "base" | "common")).collect()
    }

    /// The folder itself, or its subfolders if they define the same applications, which one cluster cannot do.
    fn clusters_in(&mut self, folder: &str) -> Vec<String> {
        let applications = |folder: &str| {
            let files = self.files(folder);
            let found = self.own.iter().filter(|one| is_application(one.text("kind")) && files.contains(&one.file));
            let key =
                |one: &&Rc<Document>| ["kind", "metadata.namespace", "metadata.name"].map(|at| one.text(at)).join("/");
            found.map(key).collect::<BTreeSet<String>>()
        };
        let inner = self.subfolders(folder).into_iter().map(|inner| (inner, applications(inner)));
        let inner: Vec<_> = inner.filter(|(_, names)| !names.is_empty()).collect();
        let is_sibling = |one: &str, file: &str| within(folder, file).is_some() && within(one, file).is_none();
        let has_base = inner.iter().any(|(one, _)| self.files(one).iter().any(|file| is_sibling(one, file)));
        let is_root = self.context.repository.kustomization(folder).is_some()
            || self.own.iter().any(|document| parent(&document.file) == folder);
        if is_root || inner.len() < 2 && !has_base {
            return vec![folder.to_owned()];
        }
        let names: Vec<&String> = inner.iter().flat_map(|(_, names)| names).collect();
        if has_base || names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            return inner.iter().flat_map(|(inner, _)| self.clusters_in(inner)).collect();
        }
        self.is_unsure = true;
        self.report(Level::Skipped, folder, "its subfolders can be clusters, or parts of one;");
        Vec::new()
    }

    /// Starts at the applications that no Kustomization leads to, if their clusters can be told.
    fn outermost(&self) -> Roots {
        let paths: Vec<_> = self.paths().into_iter().map(|(one, folder)| (one, self.files(&folder), folder)).collect();
        let is_outermost = |one: &Rc<Document>| {
            let mut others = paths.iter().filter(|(other, ..)| other.file != one.file);
            !others.any(|(_, files, folder)| files.contains(&one.file) || within(folder, &one.file).is_some())
        };
        let closed = paths.iter().filter(|(one, files, _)| files.contains(&one.file) && is_outermost(one));
        let closed: BTreeSet<String> = closed.map(|(.., folder)| folder.clone()).collect();
        if !closed.is_empty() {
            let text = "it is taken for a cluster because it has the Kustomization that applies it; if it is none,";
            closed.iter().for_each(|folder| self.report(Level::Note, folder, text));
            return self.named(&closed);
        }
        let is_start = |kind: &str| if paths.is_empty() { is_application(kind) } else { kind == "Kustomization" };
        let starts = self.own.iter().filter(|one| is_start(one.text("kind")) && is_outermost(one));
        let folders: BTreeSet<&str> = starts.map(|one| parent(&one.file)).collect();
        let Some(&folder) = folders.first().filter(|_| folders.len() == 1) else {
            self.report(Level::Skipped, "", "there is no bootstrap folder, FluxInstance or clusters/NAME;");
            return Roots::new();
        };
        self.report(Level::Note, folder, "nothing applies it, so it is the root of the cluster default; if it is not,");
        let files = self.own.iter().map(|one| one.file.clone()).filter(|file| parent(file) == folder);
        let is_built = self.context.repository.kustomization(folder).is_some();
        let mut paths: Vec<String> = if is_built { vec![folder.to_owned()] } else { files.collect() };
        paths.dedup();
        [("default".to_owned(), paths)].into()
    }

    fn named(&self, folders: &BTreeSet<String>) -> Roots {
        let mut roots = Roots::new();
        for folder in folders {
            let name = self.name(folder, folders);
            roots.insert(free_name(&name, |name| !roots.contains_key(name)), vec![folder.clone()]);
        }
        roots
    }

    /// New clusters get their own paths only if those have the cluster's name, so `clusters/east/base` is `east`.
    fn name(&self, folder: &str, all: &BTreeSet<String>) -> String {
        let whole = match folder.rsplit_once("clusters/") {
            Some((_, name)) => label(name),
            None if folder.is_empty() || all.len() == 1 && !self.is_bootstrapped(folder) => return "default".into(),
            None => label(folder),
        };
        // 0.4.0 and earlier versions gave it this name, under which it may have joined.
        let was_imported = self.context.options.earlier.contains_key(&declaration_path("clusters", &whole));
        if was_imported || declared_labels(self.context, &whole).is_some() {
            return whole;
        }
        let common = all.iter().map(String::as_str).reduce(common_folder).unwrap_or_default();
        let Some(mut own) = below_site_folder(folder).or(within(common, folder)).filter(|own| !own.is_empty()) else {
            return whole;
        };
        let mut home = folder;
        while own.contains('/') && self.is_part(home, folder, all) {
            (own, home) = (parent(own), parent(home));
        }
        label(own)
    }

    /// Whether the folder above `inner` belongs to the cluster of `root` alone, as `clusters/east` does with `base` in it.
    fn is_part(&self, inner: &str, root: &str, all: &BTreeSet<String>) -> bool {
        let outer = parent(inner);
        if all.iter().any(|other| other != root && within(outer, other).is_some()) {
            return false;
        }
        let files = self.files(root);
        let is_beside = |path: &str| {
            let sibling = within(outer, path).and_then(|rest| rest.split('/').next());
            within(inner, path).is_none() && sibling.is_some_and(|name| !matches!(name, "base" | "common"))
        };
        PART_FOLDERS.contains(&base_name(inner))
            || self.paths().iter().any(|(document, path)| files.contains(&document.file) && is_beside(path))
    }
}
