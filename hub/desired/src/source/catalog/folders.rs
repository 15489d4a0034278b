//! Expands a Bundle with `folders` into an ordinary Bundle document for each matching folder.
//!
//! **Invariant:** a declaration that is invalid or matches nothing holds the bundles that it had.

mod placeholders;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use globset::{GlobBuilder, GlobMatcher};

use super::document::{self, Item, Kind, ParsedDocument};
use super::spec::{BundleSpec, FoldersSpec};
use super::validate::Finding;
use super::{Declared, Defect, directory};
use crate::limits;
use crate::source::tree::{IN_SUBMODULE, Mode, Snapshot, is_vendored};
use crate::source::yaml::{Data, Document, Key, Node};

const DEFAULT_NAME: &str = "${folder.slug}";

/// The result for all documents of a source.
#[derive(Default)]
pub(super) struct Expansion<'a> {
    /// Each with its file.
    pub(super) documents: Vec<(&'a str, ParsedDocument)>,
    pub(super) defects: Vec<Defect>,
    /// Why a Bundle document gave no bundles, by its name. A misspelt `folders` makes it look like an ordinary one.
    failed: BTreeMap<&'a str, Defect>,
    /// The first of those in each file.
    failed_files: BTreeMap<&'a str, Defect>,
    declared: BTreeSet<&'a str>,
    /// The folders of the source, and its links (`true`). Listed on first use.
    candidates: BTreeMap<&'a str, bool>,
    comparisons: usize,
    bytes: usize,
}

impl<'a> Expansion<'a> {
    pub(super) fn add(&mut self, snapshot: &'a Snapshot, file: &'a str, read: &'a ParsedDocument) {
        let Some(name) = read.name.as_deref().filter(|_| read.kind == Some(Kind::Bundle)) else { return };
        let failure = match (&read.item, &read.template) {
            (Some(Item::Bundle(item)), Some(root)) => {
                self.declared.insert(name);
                let failure = self.expand(snapshot, file, item, root).err();
                self.defects.extend(failure.clone());
                failure
            }
            _ => {
                let finding = read.findings.iter().find(|finding| finding.is_defect());
                finding.map(|finding| Defect::new(file, finding.line, &finding.message))
            }
        };
        if let Some(failure) = failure {
            self.failed_files.entry(file).or_insert_with(|| failure.clone());
            self.failed.insert(name, failure);
        }
    }

    /// Why a bundle of the last catalog must be kept although no document gives it.
    pub(super) fn reason_to_hold(&self, last: &Declared<BundleSpec>) -> Option<&Defect> {
        // An ordinary bundle may just have been given `folders`.
        let Some(group) = last.group.as_deref() else { return self.failed.get(&*last.name) };
        // The same commit may have renamed the declaration.
        self.failed.get(group).or_else(|| self.failed_files.get(&*last.file).filter(|_| !self.declared.contains(group)))
    }

    fn expand(
        &mut self,
        snapshot: &'a Snapshot,
        file: &'a str,
        item: &Declared<BundleSpec>,
        root: &Node,
    ) -> Result<(), Defect> {
        let line = item.line_of("spec.folders");
        let defect = |message: String| Defect::new(file, line, message).sanitized();
        let spec = item.spec.folders.clone().unwrap_or_default();
        if self.candidates.is_empty() {
            self.candidates = candidates(snapshot);
        }
        let mut by_name: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let Matches { folders, unused_patterns } = self.matches(file, &spec).map_err(defect)?;
        let into_submodule = |pattern: &UnusedPattern<'_>| {
            let message = format!("the pattern {:?} of folders {IN_SUBMODULE}", pattern.text);
            leads_into_submodule(snapshot, file, pattern.text).then_some(message)
        };
        if !folders.is_empty() {
            let messages =
                unused_patterns.iter().map(|pattern| into_submodule(pattern).unwrap_or(pattern.note.clone()));
            self.defects.extend(messages.map(|message| defect(message).as_note()));
        }
        for (folder, is_link) in folders {
            if !is_link {
                let name = placeholders::fill(spec.name.as_deref().unwrap_or(DEFAULT_NAME), folder).map_err(defect)?;
                by_name.entry(name).or_default().push(folder);
            } else if self.defects.len() < limits::DEFECTS_MAX {
                let message = format!(
                    "{folder} is a symbolic link and gets no bundle; exclude it, and declare one with that path"
                );
                self.defects.push(defect(message).as_note());
            }
        }
        if by_name.is_empty() {
            let message =
                "folders matches no folder; correct its patterns, or remove the declaration to delete its bundles";
            return Err(defect(unused_patterns.iter().find_map(into_submodule).unwrap_or(message.into())).as_note());
        }
        let (bundles_max, bytes_max) = (limits::BUNDLES_PER_SOURCE_MAX, limits::DECLARATIONS_BYTES_MAX);
        let mut documents = Vec::new();
        for (name, folders) in &by_name {
            let root =
                instance(root, name, file, folders[0]).map_err(|(line, message)| Defect { line, ..defect(message) })?;
            self.bytes += root.expanded_size();
            if self.documents.len() + by_name.len() > bundles_max || self.bytes > bytes_max {
                return Err(defect(format!(
                    "folders gives this source more than {bundles_max} bundles or {bytes_max} bytes of declarations; match fewer folders"
                )));
            }
            let mut read = document::read_with(&Document { line: item.line, root }, None);
            if let Some(other) = folders.get(1) {
                let message =
                    format!("{other} would also be bundle {name}; tell them apart in folders.name, or exclude one");
                read.findings.push(Finding::defect(line, message));
                read.item = None;
            }
            for finding in &mut read.findings {
                finding.message = format!("folder {}: {}", folders[0], finding.message);
            }
            if let Some(Item::Bundle(bundle)) = &mut read.item {
                Arc::make_mut(bundle).group = Some(item.name.clone());
            }
            documents.push((file, read));
        }
        self.documents.extend(documents);
        Ok(())
    }

    fn matches<'s>(&mut self, file: &str, spec: &'s FoldersSpec) -> Result<Matches<'a, 's>, String> {
        if spec.include.is_empty() || spec.include.len() + spec.exclude.len() > limits::FOLDER_GLOBS_MAX {
            return Err(format!("folders needs a pattern in include, and at most {} in all", limits::FOLDER_GLOBS_MAX));
        }
        let (mut found, mut excluded, mut unused_patterns) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        for (index, pattern) in spec.include.iter().chain(&spec.exclude).enumerate() {
            let (glob, mut is_used) = (compile(file, pattern)?, false);
            let prefix = glob.glob().glob().split(['*', '?', '[', '{', '\\']).next().unwrap_or_default();
            let from = (std::ops::Bound::Included(prefix), std::ops::Bound::Unbounded);
            for (path, is_link) in
                self.candidates.range::<str, _>(from).take_while(|(path, _)| path.starts_with(prefix))
            {
                self.comparisons += 1;
                if self.comparisons > limits::FOLDER_COMPARISONS_MAX {
                    return Err("the source's patterns search too many folders; begin each with a folder's name".into());
                }
                if !glob.is_match(path) {
                    continue;
                }
                if index < spec.include.len() {
                    found.insert(*path, *is_link);
                } else {
                    excluded.insert(*path);
                }
                is_used |= found.contains_key(path);
            }
            let folder = pattern.trim_end_matches(['*', '/']);
            if !is_used && index >= spec.include.len() && pattern.ends_with('*') {
                let glob = compile(file, folder)?;
                if found.keys().any(|path| glob.is_match(path)) {
                    return Err(format!(
                        "{pattern:?} in folders.exclude matches no included folder, so its folder would be deployed; write {folder:?}"
                    ));
                }
            }
            if !is_used {
                let (field, what) =
                    if index < spec.include.len() { ("include", "folder") } else { ("exclude", "included folder") };
                let note = format!(
                    "{pattern:?} in folders.{field} matches no {what}; give the folder's own path, relative to this file"
                );
                unused_patterns.push(UnusedPattern { text: pattern, note });
            }
        }
        found.retain(|path, _| !excluded.contains(path));
        Ok(Matches { folders: found, unused_patterns })
    }
}

struct Matches<'a, 's> {
    /// With `true` for a link.
    folders: BTreeMap<&'a str, bool>,
    unused_patterns: Vec<UnusedPattern<'s>>,
}

struct UnusedPattern<'s> {
    text: &'s str,
    note: String,
}

/// Whether the first segments of a pattern match a submodule.
fn leads_into_submodule(snapshot: &Snapshot, file: &str, pattern: &str) -> bool {
    let submodules = Vec::from_iter(snapshot.files.iter().filter(|(_, entry)| entry.mode == Mode::Submodule));
    let mut parents = pattern.match_indices('/').filter_map(|(end, _)| compile(file, &pattern[..end]).ok());
    !submodules.is_empty() && parents.any(|glob| submodules.iter().any(|(path, _)| glob.is_match(path)))
}

fn compile(file: &str, pattern: &str) -> Result<GlobMatcher, String> {
    if let Some(rest) = pattern.strip_prefix('!') {
        return Err(format!(
            "pattern {pattern:?} starts with \"!\", which negates nothing here; to leave folders out, list {rest:?} in folders.exclude"
        ));
    }
    let full = directory(&globset::escape(file), pattern);
    let full =
        full.ok_or_else(|| format!("pattern {pattern:?} is outside the source; give it relative to this file"))?;
    let glob = GlobBuilder::new(&full).literal_separator(true).build();
    let glob = glob.map_err(|error| format!("invalid glob pattern {pattern:?}: {}", error.kind()))?;
    // Compiling panics if the expression is too large or too deep.
    if full.len() > limits::TREE_PATH_BYTES_MAX || globset::GlobSetBuilder::new().add(glob.clone()).build().is_err() {
        return Err("a glob pattern is too long or too complex; split it".into());
    }
    Ok(glob.compile_matcher())
}

fn candidates(snapshot: &Snapshot) -> BTreeMap<&str, bool> {
    let mut all = BTreeMap::new();
    for (path, file) in snapshot.files.iter().filter(|(path, _)| !is_vendored(path)) {
        all.extend(path.match_indices('/').map(|(end, _)| (&path[..end], false)));
        // A submodule gets a bundle, which reports it.
        if matches!(file.mode, Mode::Symlink | Mode::Submodule) {
            all.insert(path.as_str(), file.mode == Mode::Symlink);
        }
    }
    all.retain(|path, _| !path.starts_with('.') && !path.contains("/."));
    all
}

/// The document for one folder. An error has the line and the message.
fn instance(template: &Node, name: &str, file: &str, folder: &str) -> Result<Node, (u32, String)> {
    let (mut root, line) = (template.clone(), template.line_at(["spec", "folders"]));
    if let Some(metadata) = root.get_mut("metadata") {
        set(metadata, "name", name.to_owned(), line);
    }
    if let Some(spec) = root.get_mut("spec") {
        placeholders::fill_all(spec, folder)?;
        let inside = spec.get("path").and_then(Node::text).unwrap_or(".");
        let path = format!("{}{folder}/{inside}", "../".repeat(file.matches('/').count()));
        set(spec, "path", path, line);
    }
    Ok(root)
}

fn set(map: &mut Node, field: &str, text: String, line: u32) {
    if let Data::Map(entries) = &mut map.data {
        entries.retain(|(key, _)| key.text != field);
        entries.push((Key { line, text: field.into(), written: field.into() }, Node { line, data: Data::Text(text) }));
    }
}
