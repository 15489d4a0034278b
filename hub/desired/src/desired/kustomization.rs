//! Finds the files that a kustomization reads, transitively and without running Kustomize. References that are missing,
//! remote and unpinned, or would run a program are reported as defects with their line.

mod document;
mod helm_charts;
mod plugins;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use proto_model::bind;
use serde_json::Value as Json;

use super::collector::{InputCollector, PathKind};
use super::early_binding::{self, ListedVariables, NeededVariable};
use super::input::{Additions, Base, InputFile};
use super::paths::{IN_SUBMODULE, join};
use super::remote::{RemoteBase, Remotes};
use super::tracked::TrackedTree;
use crate::limits;
use crate::source::catalog::Defect;
use crate::source::tree::Snapshot;
use crate::source::yaml::{self, Data, Node};
pub use document::read_kustomization;
pub use plugins::{is_chart_generator, is_ksops};

/// The file names that Kustomize accepts.
pub const NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Everything that a kustomization transitively references.
#[derive(Debug, Default)]
pub(super) struct Closure {
    pub(super) files: Vec<InputFile>,
    /// Variables that its generators need.
    pub(super) needs: BTreeSet<NeededVariable>,
    /// Files whose content must be read before the result is complete.
    pub(super) needed_files: BTreeSet<String>,
    pub(super) defects: Vec<Defect>,
    pub(super) additions: Additions,
    pub(super) remotes: Remotes,
    pub(super) scanned_paths: usize,
    pub(super) has_links: bool,
}

pub(super) fn closure<'a>(root: &str, snapshot: impl Into<TrackedTree<'a>>, listed: &ListedVariables) -> Closure {
    closure_with(root, snapshot.into(), listed, &ListedVariables::new())
}

/// `values_only` is the part of `listed` that only the values of `helmCharts` get.
pub(super) fn closure_with(
    root: &str,
    snapshot: TrackedTree<'_>,
    listed: &ListedVariables,
    values_only: &ListedVariables,
) -> Closure {
    let reader = InputCollector::new(snapshot);
    let mut in_generators = listed.clone();
    in_generators.retain(|name, _| !values_only.contains_key(name));
    let mut walk = Walk {
        reader,
        listed,
        values_only,
        in_generators: &in_generators,
        needs: BTreeSet::new(),
        visited: BTreeSet::new(),
        stack: Vec::new(),
        namespace: None,
        namespace_depth: 0,
        inheriting: BTreeMap::new(),
    };
    walk.folder(root, None);
    let Walk { mut reader, needs, .. } = walk;
    Closure {
        needs,
        needed_files: take(&mut reader.needed_files),
        defects: take(&mut reader.defects),
        additions: take(&mut reader.additions),
        remotes: take(&mut reader.remotes),
        scanned_paths: reader.scanned_paths,
        has_links: reader.has_links,
        files: reader.files(),
    }
}

/// The files that the kustomization in a folder reads. The list can grow until the snapshot has the content of them all.
#[must_use]
pub fn base_files(root: &str, snapshot: &Snapshot) -> BTreeSet<String> {
    closure(root, snapshot, &ListedVariables::new()).files.into_iter().map(|file| file.stored_path().clone()).collect()
}

struct Walk<'a> {
    reader: InputCollector<'a>,
    listed: &'a ListedVariables,
    values_only: &'a ListedVariables,
    in_generators: &'a ListedVariables,
    needs: BTreeSet<NeededVariable>,
    visited: BTreeSet<String>,
    stack: Vec<String>,
    /// The `namespace` of the closest enclosing kustomization that sets one.
    namespace: Option<String>,
    /// The length of `stack` at that kustomization.
    namespace_depth: usize,
    /// Folders whose charts take their namespace from further up. Each chart is rendered for one namespace only.
    inheriting: BTreeMap<String, Option<String>>,
}

/// The location of a reference in a kustomization.
#[derive(Clone, Copy)]
struct Location<'p> {
    file: &'p str,
    folder: &'p str,
    line: u32,
}

/// The kinds of path that a field accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accepts {
    File,
    Folder,
    Both,
}

impl Walk<'_> {
    fn folder(&mut self, folder: &str, from: Option<Location<'_>>) {
        let location = from.unwrap_or(Location { file: folder, folder, line: 0 });
        if from.is_some() && self.stack.iter().any(|item| item == folder) {
            let cycle = self.stack.iter().map(|item| display_folder(item)).collect::<Vec<_>>().join(" → ");
            let message = format!("kustomization cycle: {cycle} → {}", display_folder(folder));
            return self.reject(location, &message);
        }
        // Each level uses stack space, both here and in Kustomize.
        if self.stack.len() >= limits::KUSTOMIZATION_DEPTH_MAX {
            let max = limits::KUSTOMIZATION_DEPTH_MAX;
            let message = format!("base {} is nested more than {max} deep; flatten the bases", display_folder(folder));
            return self.reject(location, &message);
        }
        if from.is_some()
            && let Some(first) = self.inheriting.get(folder)
        {
            if *first != self.namespace {
                let message = format!(
                    "the helmCharts of {} would get two namespaces; use one bundle for each",
                    display_folder(folder)
                );
                self.reject(location, &message);
            }
            self.inherit_namespace();
        }
        if !self.visited.insert(folder.to_owned()) {
            return;
        }
        if self.visited.len() > limits::KUSTOMIZATION_FOLDERS_MAX {
            let max = limits::KUSTOMIZATION_FOLDERS_MAX;
            let message = format!("the kustomization includes more than {max} folders; split the bundle");
            return self.reader.defect(folder, 0, &message);
        }
        let locate = |name: &&str| join(folder, name).filter(|path| self.reader.kind_at(path) == PathKind::File);
        let files: Vec<String> = NAMES.iter().filter_map(locate).collect();
        let file = match files.as_slice() {
            [file] => file.clone(),
            [] if self.reader.kind_at(folder) == PathKind::Submodule => {
                return self.reject(location, &format!("{folder} {IN_SUBMODULE}"));
            }
            [] => {
                let message = format!("folder {} has no kustomization.yaml", display_folder(folder));
                return self.reject(location, &message);
            }
            [first, second, ..] => {
                let message = format!(
                    "the folder also has {first}, and Kustomize accepts only one kustomization file; remove one \
                     of them"
                );
                return self.reader.defect(second, 0, &message);
            }
        };
        self.reader.add_file(&file);
        let Some(bytes) = self.reader.content(&file) else { return };
        match read_kustomization(&bytes) {
            Err(error) => self.reader.defect(&file, error.line, &error.message),
            Ok(None) => self.reader.defect(&file, 0, "the kustomization is empty; write at least `resources: []`"),
            Ok(Some(root)) => {
                self.stack.push(folder.to_owned());
                let outer = (self.namespace.clone(), self.namespace_depth);
                if let Some(namespace) = root.get("namespace").and_then(Node::text) {
                    (self.namespace, self.namespace_depth) = (Some(namespace.to_owned()), self.stack.len());
                }
                self.kustomization(&file, folder, &root);
                (self.namespace, self.namespace_depth) = outer;
                self.stack.pop();
            }
        }
    }

    fn reject(&mut self, location: Location<'_>, message: &str) {
        self.reader.defect(location.file, location.line, message);
    }

    fn inherit_namespace(&mut self) -> Option<String> {
        let folders = self.stack.iter().skip(self.namespace_depth);
        self.inheriting.extend(folders.map(|folder| (folder.clone(), self.namespace.clone())));
        self.namespace.clone()
    }

    fn kustomization(&mut self, file: &str, folder: &str, root: &Node) {
        let locate = |line| Location { file, folder, line };
        for (field, accepts) in [
            ("resources", Accepts::Both),
            ("bases", Accepts::Folder),
            ("components", Accepts::Folder),
            ("crds", Accepts::File),
            ("configurations", Accepts::File),
        ] {
            for entry in root.list(field) {
                if let Some(path) = entry.text() {
                    self.entry(locate(entry.line), path, accepts);
                }
            }
        }
        for field in ["patchesStrategicMerge", "generators", "transformers", "validators"] {
            for entry in root.list(field) {
                if let Some(text) = entry.text() {
                    self.file_or_inline(locate(entry.line), text, field);
                }
            }
        }
        for field in ["patches", "patchesJson6902", "replacements"] {
            for path in root.list(field).iter().filter_map(|entry| entry.get("path")) {
                if let Some(text) = path.text() {
                    self.entry(locate(path.line), text, Accepts::File);
                }
            }
        }
        if let Some(path) = root.at(["openapi", "path"])
            && let Some(text) = path.text()
        {
            self.entry(locate(path.line), text, Accepts::File);
        }
        self.generators(locate(0), root);
        self.helm_charts(locate(0), root);
        self.chart_generators(locate(0), root);
    }

    /// Follows a URL to the copy that `drover lock` stored.
    fn remote(&mut self, location: Location<'_>, url: &str, accepts: Accepts) {
        let base = match RemoteBase::parse(url) {
            Ok(base) => base,
            Err(message) => return self.reject(location, message),
        };
        let (folder, path) = (base.folder.clone(), base.path.clone());
        self.reader.remotes.bases.insert(url.to_owned(), base);
        let digest = self.reader.lock().bases.get(url).map(|locked| locked.digest.clone());
        let target = join(&folder, &path).filter(|target| self.reader.kind_at(target) != PathKind::Missing);
        let (Some(digest), Some(target)) = (digest, target) else {
            let message =
                format!("{url} is remote and not pinned; run `drover lock`, and commit drover.lock and drover.vendor");
            return self.reader.unpinned(location.file, location.line, &message);
        };
        if !self.reader.add_folder(&folder) {
            return self.reject(location, "the remote bases have too many files; split the bundle");
        }
        self.entry(Location { folder: "", ..location }, &target, accepts);
        self.reader.additions.bases.insert(url.to_owned(), Base { folder, target, digest });
    }

    /// Follows one path in a kustomization.
    fn entry(&mut self, location: Location<'_>, path: &str, accepts: Accepts) {
        let target = join(location.folder, path);
        let stored = match self.reader.try_resolve(target.as_deref().unwrap_or_default()) {
            Ok(stored) => stored,
            Err(error) => return self.reject(location, &error.to_string()),
        };
        let found = target.as_deref().map_or(PathKind::Missing, |target| self.reader.kind_at(target));
        let problem = match (target, found) {
            (Some(target), PathKind::File) if accepts != Accepts::Folder => return self.reader.add_file(&target),
            (Some(target), PathKind::Folder) if accepts != Accepts::File => {
                // As in Kustomize, the paths of a linked kustomization start at its real folder.
                if stored != target {
                    self.reader.additions.linked_folders.insert(target, stored.clone());
                }
                return self.folder(&stored, Some(location));
            }
            (_, PathKind::File) => "is a file, but this field needs a folder",
            (_, PathKind::Folder) => "is a folder, but this field needs a file",
            (_, PathKind::Link) => return,
            (_, PathKind::Submodule) => IN_SUBMODULE,
            (_, PathKind::Missing) if is_remote(path) => return self.remote(location, path, accepts),
            (None, PathKind::Missing) => "is outside the source",
            (Some(_), PathKind::Missing) => "does not exist",
        };
        self.reject(location, &format!("{path} {problem}"));
    }

    /// Kustomize accepts either a path or an inline document here.
    fn file_or_inline(&mut self, location: Location<'_>, text: &str, field: &str) {
        let is_plugin = field != "patchesStrategicMerge";
        if text.contains('\n') || text.contains(": ") || text.trim_start().starts_with('{') {
            if is_plugin {
                self.plugin(location, text.as_bytes());
            }
            return;
        }
        self.entry(location, text, if is_plugin { Accepts::Both } else { Accepts::File });
        let Some(target) = join(location.folder, text).filter(|_| is_plugin) else { return };
        self.plugin_files(location.folder, target);
    }

    /// Checks a file of plugins, or the resources of a folder of them. Their paths start at `folder`, which uses them.
    fn plugin_files(&mut self, folder: &str, target: String) {
        let mut pending = vec![target];
        let mut seen = BTreeSet::new();
        while let Some(path) = pending.pop() {
            let Some(stored) = self.reader.try_resolve(&path).ok().filter(|stored| seen.insert(stored.clone())) else {
                continue;
            };
            if let Some(bytes) = self.file_content(&path) {
                self.plugin(Location { file: &path, folder, line: 0 }, &bytes);
            } else if let Some(bytes) = NAMES.iter().find_map(|name| self.file_content(&join(&stored, name)?))
                && let Ok(Some(root)) = read_kustomization(&bytes)
            {
                let listed = root.list("resources").iter().chain(root.list("bases"));
                pending.extend(listed.filter_map(|entry| join(&stored, entry.text()?)));
            }
        }
    }

    fn file_content(&mut self, path: &str) -> Option<Arc<[u8]>> {
        (self.reader.kind_at(path) == PathKind::File).then(|| self.reader.content(path))?
    }

    /// Checks the configuration of a generator or transformer. It may read files, but must not run programs.
    fn plugin(&mut self, location: Location<'_>, bytes: &[u8]) {
        // Unreadable documents are left for Kustomize to report.
        for document in yaml::read_lenient(bytes).unwrap_or_default().0 {
            let annotations = document.root.at(["metadata", "annotations"]);
            for name in ["config.kubernetes.io/function", "config.k8s.io/function"] {
                if annotations.is_some_and(|all| all.get(name).is_some()) && !is_ksops(&document.root) {
                    let message = "the plugin would run a program or container, which Drover does not allow";
                    self.reader.defect(location.file, location.line.max(document.line), message);
                }
            }
            for field in ["path", "paths", "files", "envs", "env", "replacements", "targetFilePath"] {
                let Some(node) = document.root.get(field) else { continue };
                let items = std::slice::from_ref(node);
                let items = if let Data::List(items) = &node.data { items.as_slice() } else { items };
                for text in items.iter().filter_map(|item| item.get("path").unwrap_or(item).text()) {
                    let path = text.split_once('=').map_or(text, |(_, path)| path);
                    if let Some(target) = join(location.folder, path) {
                        self.reader.add_file(&target);
                    }
                }
            }
        }
    }

    fn generators(&mut self, location: Location<'_>, root: &Node) {
        let json: Json = root.to_json();
        match early_binding::generator_needs(&json, self.in_generators) {
            // Flux substitutes after the build, where `substitute: disabled` is visible.
            _ if bind::is_flux(self.in_generators) => {}
            Ok(needs) => self.needs.extend(needs),
            Err(message) => self.reader.defect(location.file, 0, &message),
        }
        for field in ["configMapGenerator", "secretGenerator"] {
            for item in root.list(field) {
                let files = item.list("files").iter().map(|entry| (entry, true));
                let envs = item.list("envs").iter().chain(item.get("env")).map(|entry| (entry, false));
                for (entry, is_named) in files.chain(envs) {
                    let Some(text) = entry.text() else { continue };
                    let path = if is_named { text.split_once('=').map_or(text, |(_, path)| path) } else { text };
                    self.generator_file(Location { line: entry.line, ..location }, path);
                }
            }
        }
    }

    /// Follows a file that a generator reads.
    fn generator_file(&mut self, location: Location<'_>, path: &str) {
        self.entry(location, path, Accepts::File);
        let Some(target) = join(location.folder, path) else { return };
        if self.in_generators.is_empty()
            || bind::is_flux(self.in_generators)
            || self.reader.kind_at(&target) != PathKind::File
        {
            return;
        }
        // Binary files have no variables.
        if let Some(bytes) = self.reader.content(&target)
            && let Ok(text) = std::str::from_utf8(&bytes)
        {
            match early_binding::text_needs(text, self.in_generators) {
                Ok(needs) => self.needs.extend(needs),
                Err(message) => self.reader.defect(&target, 0, &message),
            }
        }
    }
}

fn display_folder(folder: &str) -> &str {
    if folder.is_empty() { "." } else { folder }
}

/// Whether Kustomize would fetch a path: a URL, or the short form of a Git host.
fn is_remote(path: &str) -> bool {
    path.contains("://")
        || path.contains("?ref=")
        || path.contains("?version=")
        || path.starts_with("git@")
        || path.starts_with("git::")
        || ["github.com/", "gitlab.com/", "bitbucket.org/"].iter().any(|host| path.starts_with(host))
}

#[cfg(test)]
mod tests;
