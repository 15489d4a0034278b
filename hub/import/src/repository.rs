//! The imported tree with its YAML files parsed. Paths can go through symbolic links that stay inside it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hub_desired::desired::{base_files, sops};
use hub_desired::limits;
use hub_desired::source::tree::{Mode, Snapshot, VENDOR_FOLDER, is_declaration, is_vendored};
use hub_desired::source::yaml::{self, Node};
use serde_json::Value as Json;

use crate::finding::{Cause, Finding, Level};
use crate::object::Document;
use crate::paths::{OUTPUT_FOLDER, base_name, child, glob, parent, within};

const KUSTOMIZATIONS: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Whether the translation needs a file's content.
#[must_use]
pub fn is_input(path: &str) -> bool {
    is_manifest_name(path) || matches!(base_name(path), "Kustomization" | ".fleetignore" | ".sourceignore")
}

pub(crate) fn is_manifest_name(path: &str) -> bool {
    [".yaml", ".yml", ".json"].iter().any(|end| path.ends_with(end))
}

pub(crate) fn is_kustomization(path: &str) -> bool {
    KUSTOMIZATIONS.contains(&base_name(path))
}

pub(crate) fn is_fleet_config(path: &str) -> bool {
    matches!(base_name(path), "fleet.yaml" | "fleet.yml")
}

pub(crate) struct Repository<'a> {
    pub(crate) snapshot: &'a Snapshot,
    /// Without chart templates, which are not YAML, and without Drover's own files.
    parsed: BTreeMap<&'a str, Result<Vec<Rc<Document>>, yaml::Error>>,
    /// Without links.
    pub(crate) folders: BTreeSet<&'a str>,
}

impl<'a> Repository<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot) -> Self {
        let mut repository = Self { snapshot, parsed: BTreeMap::new(), folders: BTreeSet::from([""]) };
        for (path, file) in &snapshot.files {
            repository.folders.extend(path.match_indices('/').map(|(end, _)| &path[..end]));
            let is_own =
                is_declaration(path) || is_vendored(path) || within(&child(OUTPUT_FOLDER, "kustomize"), path).is_some();
            let is_yaml = is_manifest_name(path) || is_kustomization(path);
            if let Some(bytes) = &file.bytes
                && file.mode.is_file()
                && is_yaml
                && !is_own
                && repository.chart_of_template(path).is_none()
            {
                repository.parsed.insert(path, parse(path, bytes));
            }
        }
        repository
    }

    /// The folder of the chart that has this file among its templates.
    pub(crate) fn chart_of_template<'p>(&self, path: &'p str) -> Option<&'p str> {
        let folders = path.match_indices('/').map(|(end, _)| &path[..end]);
        folders.filter(|folder| base_name(folder) == "templates").map(parent).find(|chart| self.has_chart(chart))
    }

    /// The path with its links followed. It stays as it is if one of them cannot be followed.
    pub(crate) fn real(&self, path: &str) -> String {
        let is_file = self.snapshot.files.get(path).is_some_and(|file| file.mode.is_file());
        if is_file { path.to_owned() } else { self.snapshot.resolve(path).unwrap_or_else(|_| path.to_owned()) }
    }

    fn bytes(&self, path: &str) -> Option<&[u8]> {
        self.snapshot.files.get(&self.real(path)).filter(|file| file.mode.is_file())?.bytes.as_deref()
    }

    /// The folders and links to folders that a glob matches, in which `*` stays within one name.
    pub(crate) fn matching_folders(&self, pattern: &str) -> Vec<String> {
        let mut found = vec![String::new()];
        for part in pattern.split('/') {
            let Some(glob) = glob(part) else { return Vec::new() };
            let children = |folder: &String| {
                let names = self.below(folder).into_iter().filter_map(|(_, name)| name.split('/').next());
                let names: BTreeSet<&str> = names.collect();
                names.into_iter().filter(|name| glob.is_match(name)).map(|name| child(folder, name)).collect::<Vec<_>>()
            };
            found = found.iter().flat_map(children).take(limits::TREE_PATHS_MAX).collect();
            found.retain(|path| {
                path != OUTPUT_FOLDER && path != VENDOR_FOLDER && self.folders.contains(&*self.real(path))
            });
        }
        found
    }

    pub(crate) fn has_file(&self, path: &str) -> bool {
        self.snapshot.files.contains_key(&self.real(path))
    }

    pub(crate) fn has_chart(&self, folder: &str) -> bool {
        self.has_file(&child(folder, "Chart.yaml"))
    }

    pub(crate) fn kustomization(&self, folder: &str) -> Option<String> {
        KUSTOMIZATIONS.iter().map(|name| child(folder, name)).find(|file| self.has_file(file))
    }

    /// The files that the kustomization in a folder reads, directly or not.
    pub(crate) fn kustomization_files(&self, folder: &str) -> BTreeSet<String> {
        base_files(folder, self.snapshot)
    }

    /// The files in a folder and its subfolders, each also relative to the folder. Linked subfolders are not entered.
    pub(crate) fn below(&self, folder: &str) -> Vec<(&'a str, &'a str)> {
        let prefix = child(&self.real(folder), "");
        let paths = self.snapshot.files.range(prefix.clone()..).map(|(path, _)| path.as_str());
        paths.map_while(|path| Some((path, path.strip_prefix(&prefix)?))).collect()
    }

    /// The text of a file that is copied or edited; `None` unless it is UTF-8.
    pub(crate) fn exact_text(&self, path: &str) -> Option<&str> {
        str::from_utf8(self.bytes(path)?).ok()
    }

    /// For searching, because it replaces what is not UTF-8.
    pub(crate) fn text(&self, path: &str) -> String {
        self.bytes(path).map(|bytes| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default()
    }

    pub(crate) fn is_parsed(&self, path: &str) -> bool {
        self.parsed.get(&*self.real(path)).is_some_and(Result::is_ok)
    }

    pub(crate) fn is_encrypted(&self, path: &str) -> bool {
        self.bytes(path).is_some_and(sops::in_yaml)
    }

    /// Empty if the file is missing or invalid.
    pub(crate) fn documents(&self, path: &str) -> &[Rc<Document>] {
        self.parsed.get(&*self.real(path)).and_then(|parsed| parsed.as_deref().ok()).unwrap_or_default()
    }

    pub(crate) fn all_documents(&self) -> impl Iterator<Item = &Rc<Document>> {
        self.parsed.values().flatten().flatten()
    }

    /// The first document of a file, or null.
    pub(crate) fn json(&self, path: &str) -> Json {
        self.documents(path).first().map_or(Json::Null, |document| document.node.to_json())
    }

    /// Reports the files that may configure the tool and cannot be read. `is_relevant` gets a file's path and text.
    pub(crate) fn unreadable(&self, is_relevant: impl Fn(&str, &str) -> bool) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (path, file) in &self.snapshot.files {
            let (line, message) = match (file.mode, self.parsed.get(path.as_str())) {
                (_, Some(Err(error))) if is_relevant(path, &self.text(path).replace('\0', "")) => {
                    (error.line, format!("{error}; correct the file and import again"))
                }
                (Mode::Symlink, _) if is_input(path) || !base_name(path).contains('.') => {
                    let Err(error) = self.snapshot.resolve(path) else { continue };
                    (0, format!("Drover does not follow symbolic links like this one, which {}", error.cause))
                }
                (Mode::Submodule, _) => (0, "Drover does not read Git submodules; import it separately".into()),
                (Mode::InvalidName, _) => (0, "the name is not UTF-8 or has control characters; rename it".into()),
                (Mode::Regular | Mode::Executable, _) if is_input(path) && file.bytes.is_none() => {
                    (0, format!("the file is larger than {} bytes; split it", limits::FILE_BYTES_MAX))
                }
                _ => continue,
            };
            findings.push(Finding::at(Level::Skipped, path, line, message).because(Cause::File));
        }
        findings
    }
}

fn parse(path: &str, bytes: &[u8]) -> Result<Vec<Rc<Document>>, yaml::Error> {
    let mut documents = Vec::new();
    // Fleet takes the last value of a repeated key.
    let read = if is_fleet_config(path) { yaml::read_lenient(bytes)?.0 } else { yaml::read(bytes)? };
    for document in read {
        add(path, document.root, &mut documents);
    }
    Ok(documents)
}

fn add(path: &str, node: Node, documents: &mut Vec<Rc<Document>>) {
    let is_list = node.get("kind").and_then(Node::text).is_some_and(|kind| kind.ends_with("List"));
    if is_list && node.get("items").is_some() {
        node.list("items").iter().for_each(|item| add(path, item.clone(), documents));
    } else if !node.is_null() {
        documents.push(Rc::new(Document { file: path.to_owned(), node }));
    }
}
