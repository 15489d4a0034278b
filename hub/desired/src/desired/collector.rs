//! Looks up paths in a snapshot, collects the input files of a rendering, and records which contents still have to be
//! read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Digest;
use serde_json::Value as Json;

use super::early_binding::{self, ListedVariables, NeededVariable};
use super::helm_ignore::{FILE as HELM_IGNORE, HelmIgnore};
use super::input::{Additions, BrokenLink, Chart, InputFile};
use super::literals;
use super::lock::{LOCK_FILE, Lock, Origin, vendored_chart_path};
use super::paths::{IN_SUBMODULE, join, relative};
use super::remote::Remotes;
use super::sops;
use super::tracked::TrackedTree;
use super::walk::{Entry, Step, walk};
use crate::limits;
use crate::source::catalog::{Defect, DefectReason};
use crate::source::links::{LinkCause, LinkError};
use crate::source::path_template::{has_variables, may_match};
use crate::source::tree::{File, Mode};
use crate::source::yaml;

/// The kind of entry at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathKind {
    File,
    Folder,
    /// A symbolic link that cannot be followed, or a path below one. It has been reported.
    Link,
    /// A submodule, or a path below one.
    Submodule,
    Missing,
}

/// Collects the input files and defects of one rendering.
#[derive(Debug)]
pub(super) struct InputCollector<'a> {
    snapshot: TrackedTree<'a>,
    files: BTreeMap<String, InputFile>,
    pub(super) has_links: bool,
    /// Files whose content is needed and has not been read yet.
    pub(super) needed_files: BTreeSet<String>,
    pub(super) defects: Vec<Defect>,
    /// The number of paths scanned while adding whole folders.
    pub(super) scanned_paths: usize,
    pub(super) remotes: Remotes,
    pub(super) additions: Additions,
    lock: Option<Lock>,
    /// Bytes of values files parsed so far, each counted as often as it is named.
    pub(super) values_bytes: usize,
    pub(super) names_in_values: BTreeSet<String>,
}

impl<'a> InputCollector<'a> {
    pub(super) fn new(snapshot: impl Into<TrackedTree<'a>>) -> Self {
        Self {
            snapshot: snapshot.into(),
            files: BTreeMap::new(),
            needed_files: BTreeSet::new(),
            defects: Vec::new(),
            scanned_paths: 0,
            remotes: Remotes::default(),
            additions: Additions::default(),
            lock: None,
            has_links: false,
            values_bytes: 0,
            names_in_values: BTreeSet::new(),
        }
    }

    /// The path with its links followed. A link that has not been read yet is requested.
    pub(super) fn try_resolve(&mut self, path: &str) -> Result<String, LinkError> {
        let stored = self.snapshot.resolve(path).inspect_err(|error| self.request_link(error))?;
        self.has_links |= stored != path;
        Ok(stored)
    }

    /// Like [`Self::try_resolve`], but reports the error.
    pub(super) fn resolve(&mut self, path: &str) -> Option<String> {
        self.try_resolve(path).inspect_err(|error| self.defect(&error.link, 0, &error.to_string())).ok()
    }

    pub(super) fn request_link(&mut self, error: &LinkError) {
        if error.cause == LinkCause::Unread && !self.snapshot.was_requested(&error.link) {
            self.needed_files.insert(error.link.clone());
        }
    }

    /// Whether a path is a file, or a broken link that already explains why it is not.
    pub(super) fn expects_file(&mut self, path: &str) -> bool {
        matches!(self.kind_at(path), PathKind::File | PathKind::Link)
    }

    /// Whether a path is a folder that is reached without links.
    pub(super) fn is_plain_folder(&self, path: &str) -> bool {
        self.snapshot.is_folder(path)
    }

    /// The kind of entry that a path leads to. The empty path is the root.
    pub(super) fn kind_at(&mut self, path: &str) -> PathKind {
        let Some(stored) = self.resolve(path) else { return PathKind::Link };
        let path = stored.as_str();
        if let Some(file) = self.snapshot.get(path) {
            return kind_of(file);
        }
        if self.snapshot.is_folder(path) {
            return PathKind::Folder;
        }
        let mut above = path;
        while let Some((parent, _)) = above.rsplit_once('/') {
            if let Some(file) = self.snapshot.get(parent) {
                return match kind_of(file) {
                    PathKind::File => PathKind::Missing,
                    other => other,
                };
            }
            above = parent;
        }
        PathKind::Missing
    }

    /// The reason why a path has no content, worded to follow it: `otherwise`, unless it leads into a submodule.
    pub(super) fn why_missing(&mut self, path: Option<&str>, otherwise: &'static str) -> &'static str {
        if path.is_some_and(|path| self.kind_at(path) == PathKind::Submodule) { IN_SUBMODULE } else { otherwise }
    }

    pub(super) fn add_file(&mut self, path: &str) {
        if let Some(stored) = self.resolve(path)
            && let Some(file) = self.snapshot.get(&stored)
        {
            self.files.insert(path.to_owned(), InputFile::new(path, &stored, &file.id));
        }
    }

    /// Adds all files below a folder, and follows the links that its `.helmignore` does not list. Stops and returns
    /// `false` at the file limit for charts.
    pub(super) fn add_folder(&mut self, folder: &str) -> bool {
        let mut ignore = None;
        if self.resolve(folder).is_none() {
            return true;
        }
        walk(self.snapshot, folder, |path, entry| {
            if self.files.len() >= limits::CHART_FILES_MAX || self.scanned_paths >= limits::CHART_SCANNED_PATHS_MAX {
                return Step::Stop;
            }
            self.scanned_paths += 1;
            let inside = relative(path, folder).unwrap_or(path);
            if !matches!(entry, Entry::Stored(stored, _) if stored == path) {
                self.has_links = true;
                if let Entry::BrokenLink(error) = &entry {
                    self.request_link(error);
                }
                let rules = ignore.get_or_insert_with(|| self.helm_ignore(folder));
                let is_ignored =
                    rules.is_ignored(inside) || !matches!(entry, Entry::Stored(..)) && rules.matches(inside, true);
                // Helm reads its rules even if they list their own file.
                if is_ignored && inside != HELM_IGNORE {
                    return Step::Next;
                }
            }
            match entry {
                Entry::Stored(stored, file) => self.add_entry(path, stored, file),
                Entry::FolderLink => return Step::Follow,
                Entry::BrokenLink(error) => {
                    let link = BrokenLink { chart: folder.into(), path: inside.into(), message: error.to_string() };
                    self.additions.broken_links.push(link);
                }
            }
            Step::Next
        })
    }

    pub(super) fn helm_ignore(&mut self, folder: &str) -> HelmIgnore {
        let file = join(folder, HELM_IGNORE).filter(|file| self.kind_at(file) == PathKind::File);
        let bytes = file.and_then(|file| self.content(&file));
        HelmIgnore::of(|_| bytes.as_deref())
    }

    fn add_entry(&mut self, path: &str, stored: &str, file: &File) {
        match file.mode {
            Mode::Submodule => {
                let message = "is a Git submodule, which Drover does not read; copy the files instead";
                let (file, line, message) = self.snapshot.submodules().locate(stored, message);
                self.defect(&file, line, &message);
            }
            Mode::InvalidName => self.defect(stored, 0, "the file name is invalid; rename the file"),
            _ => drop(self.files.insert(path.to_owned(), InputFile::new(path, stored, &file.id))),
        }
    }

    /// The content of a file. If it has not been read yet, requests it and returns `None`.
    pub(super) fn content(&mut self, path: &str) -> Option<Arc<[u8]>> {
        let path = &self.resolve(path)?;
        if let Some(bytes) = self.snapshot.read(path) {
            return Some(Arc::clone(bytes));
        }
        if self.snapshot.was_requested(path) {
            let (max, all) = (limits::FILE_BYTES_MAX, limits::BUILD_FILES_BYTES_MAX);
            let message = format!(
                "the file is larger than {max} bytes, or the source's kustomizations, chart metadata, values \
                     and patches exceed {all} bytes in total; split it"
            );
            self.defect(path, 0, &message);
        } else {
            self.needed_files.insert(path.to_owned());
        }
        None
    }

    /// The source's lock; empty if it is missing, invalid or not read yet.
    pub(super) fn lock(&mut self) -> &Lock {
        if self.lock.is_none()
            && self.kind_at(LOCK_FILE) == PathKind::File
            && let Some(bytes) = self.content(LOCK_FILE)
        {
            match Lock::read(&bytes) {
                Ok(lock) => self.lock = Some(lock),
                Err((line, message)) => self.unpinned(LOCK_FILE, line, &message),
            }
        }
        self.lock.get_or_insert_default()
    }

    /// Records that a chart is needed, and returns its archive if it is pinned.
    pub(super) fn pinned_chart(&mut self, origin: &Origin) -> Option<Chart> {
        self.remotes.add_chart(origin.clone(), None);
        let locked = self.lock().charts.iter().find(|locked| locked.origin == *origin)?;
        let version = locked.resolved.as_ref().unwrap_or(&origin.version).clone();
        let origin = Box::new(Origin { version, ..origin.clone() });
        let digest = locked.digest;
        self.add_vendored_chart(digest);
        Some(Chart::Archive { origin, credentials: None, digest })
    }

    /// Uses the source's copy of a pinned chart, if it has one.
    pub(super) fn add_vendored_chart(&mut self, digest: Digest) {
        let path = vendored_chart_path(&digest);
        if let Some(file) = self.snapshot.get(&path).filter(|file| file.mode.is_file()) {
            self.additions.vendored_charts.push((digest, InputFile::new(&path, &path, &file.id)));
        }
    }

    /// Adds a values file of an override or of `helmCharts`, and returns the variables that it needs. The references of
    /// an encrypted one are left to the spoke, except those in `values_only`.
    pub(super) fn add_values(
        &mut self,
        file: &str,
        listed: &ListedVariables,
        values_only: &ListedVariables,
    ) -> BTreeSet<NeededVariable> {
        self.add_file(file);
        let is_encrypted = self.content(file).is_some_and(|bytes| sops::in_yaml(&bytes));
        self.values_needs(file, if is_encrypted { values_only } else { listed })
    }

    /// The variables that any document of a values file references.
    pub(super) fn values_needs(&mut self, file: &str, listed: &ListedVariables) -> BTreeSet<NeededVariable> {
        let max = limits::FILE_BYTES_MAX;
        let bytes = self.content(file).filter(|_| self.values_bytes <= max).unwrap_or_default();
        self.names_in_values.extend(literals::names(&yaml::decode(&bytes).unwrap_or_default()).map(str::to_owned));
        let parsed = yaml::read_lenient(&bytes).inspect_err(|error| self.defect(file, error.line, &error.message));
        let mut needs = BTreeSet::new();
        for document in parsed.unwrap_or_default().0 {
            self.values_bytes += document.root.expanded_size();
            let found = match document.root.to_json() {
                values @ (Json::Object(_) | Json::Null) => early_binding::needs(&values, listed),
                _ => Err("the values file is not a map; write values as `key: value`".into()),
            };
            match found {
                Ok(found) => needs.extend(found),
                Err(message) => self.defect(file, document.line, &message),
            }
        }
        if self.values_bytes > max {
            self.defect(file, 0, &format!("the bundle's values files exceed {max} bytes together; split the bundle"));
        }
        needs
    }

    /// The existing paths that some values would make of a template. A broken link counts, so that its user reports it.
    pub(super) fn matching(&mut self, template: &str) -> Vec<String> {
        let mut paths = vec![String::new()];
        for segment in template.split('/') {
            let mut next = Vec::new();
            for folder in paths {
                let names = if has_variables(segment) { self.names_in(&folder) } else { BTreeSet::from([segment]) };
                let names = names.into_iter().filter(|name| may_match(segment, name));
                next.extend(names.filter_map(|name| join(&folder, name)));
            }
            paths = next;
        }
        paths.retain(|path| self.try_resolve(path).is_err() || self.kind_at(path) != PathKind::Missing);
        paths
    }

    /// A folder that cannot be listed is a defect, because an optional file in it would silently be left out.
    fn names_in(&mut self, folder: &str) -> BTreeSet<&'a str> {
        let max = limits::SCANNED_PATHS_PER_SOURCE_MAX;
        let mut names = BTreeSet::new();
        if self.kind_at(folder) == PathKind::Submodule {
            self.defect(folder, 0, &format!("{folder} {IN_SUBMODULE}"));
        }
        let Some(stored) = self.resolve(folder) else { return names };
        for (path, _) in self.snapshot.below(&stored) {
            if self.scanned_paths >= max {
                self.defect(folder, 0, &format!("a path with variables covers more than {max} files; narrow it"));
                break;
            }
            self.scanned_paths += 1;
            names.extend(relative(path, &stored).and_then(|rest| rest.split('/').next()));
        }
        names
    }

    /// The rest of each collected path that starts with a prefix.
    pub(super) fn suffixes_after(&self, prefix: &str) -> impl Iterator<Item = &str> {
        self.files.range(prefix.to_owned()..).map_while(move |(path, _)| path.strip_prefix(prefix))
    }

    /// Records a defect, unless there are already more than can be shown.
    pub(super) fn defect(&mut self, file: &str, line: u32, message: &str) {
        self.push_defect(Defect::new(file, line, message));
    }

    /// Records that the lock file lacks an entry or is invalid.
    pub(super) fn unpinned(&mut self, file: &str, line: u32, message: &str) {
        self.push_defect(Defect::new(file, line, message).with_reason(DefectReason::NotPinned));
    }

    fn push_defect(&mut self, defect: Defect) {
        let defect = defect.sanitized();
        if self.defects.len() < limits::DEFECTS_MAX && self.defects.last() != Some(&defect) {
            self.defects.push(defect);
        }
    }

    pub(super) fn files(self) -> Vec<InputFile> {
        self.files.into_values().collect()
    }
}

fn kind_of(file: &File) -> PathKind {
    match file.mode {
        Mode::Regular | Mode::Executable => PathKind::File,
        Mode::Symlink => PathKind::Link,
        Mode::Submodule => PathKind::Submodule,
        Mode::InvalidName => PathKind::Missing,
    }
}
