//! Traces a built object back to the documents that gave it its values, because Kustomize drops their comments.

use std::collections::BTreeSet;
use std::rc::Rc;

use hub_desired::source::yaml::Node;

use crate::comments::document_at;
use crate::context::Context;
use crate::object::{Document, Object};
use crate::paths::{base_name, join, parent};
use crate::repository::is_kustomization;

struct Trace<'a> {
    context: &'a Context<'a>,
    object: &'a Object,
    /// Without the prefixes and suffixes that Kustomize adds.
    name: String,
    visited: BTreeSet<String>,
    found: Vec<Rc<Document>>,
}

/// In the order in which they apply. `folders` are a kustomization and its components, and `owner` the documents of
/// the Flux Kustomization.
pub(super) fn of(
    context: &Context<'_>,
    object: &Object,
    folders: &[String],
    owner: &[Rc<Document>],
) -> Vec<Rc<Document>> {
    let base = document_at(context, &object.root().place()).filter(|base| base.text("kind") == object.kind());
    let name = base.as_ref().map_or(object.name(), |base| base.text("metadata.name")).to_owned();
    let mut trace = Trace { context, object, name, visited: BTreeSet::new(), found: Vec::new() };
    folders.iter().for_each(|folder| trace.path(folder));
    if trace.found.is_empty() {
        trace.found.extend(base);
    }
    for document in owner {
        let spec = document.node.get("spec");
        spec.into_iter().flat_map(|spec| spec.list("patches")).for_each(|entry| trace.patch(document, entry));
        // The second form is a part that an outer Kustomization has passed on.
        let variables = spec.and_then(|spec| spec.get("postBuild")).unwrap_or(&document.node);
        if variables.get("substitute").is_some() {
            trace.found.push(part(document, variables));
        }
    }
    trace.found
}

/// The file from which the last generator among these documents fills a key.
pub(super) fn generator_input(documents: &[Rc<Document>], key: &str) -> Option<String> {
    let mut generators = documents.iter().rev().filter(|document| is_kustomization(&document.file));
    generators.find_map(|generator| Some(inputs(generator).into_iter().find(|(name, _)| *name == key)?.1))
}

/// The keys and files of a generator.
fn inputs(generator: &Document) -> Vec<(&str, String)> {
    let entries = generator.node.list("files").iter().filter_map(Node::text);
    let entries = entries.map(|entry| entry.split_once('=').unwrap_or((base_name(entry), entry)));
    entries.filter_map(|(key, path)| Some((key, join(parent(&generator.file), path)?))).collect()
}

fn part(document: &Document, node: &Node) -> Rc<Document> {
    Rc::new(Document { file: document.file.clone(), node: node.clone() })
}

impl Trace<'_> {
    fn path(&mut self, path: &str) {
        let repository = &self.context.repository;
        if !self.visited.insert(repository.real(path)) {
            return;
        }
        let Some(document) = repository.kustomization(path).and_then(|file| repository.documents(&file).first()) else {
            let is_same =
                |one: &&Rc<Document>| one.text("kind") == self.object.kind() && one.text("metadata.name") == self.name;
            return self.found.extend(repository.documents(path).iter().filter(is_same).cloned());
        };
        let before = self.found.len();
        for key in ["resources", "bases", "components", "patchesStrategicMerge"] {
            let entries = document.node.list(key).iter().filter_map(|entry| join(path, entry.text()?));
            entries.for_each(|entry| self.path(&entry));
        }
        self.generators(document);
        if self.found.len() == before && document.text("kind") != "Component" {
            return;
        }
        // This is another object of the same name.
        if !["", self.object.namespace()].contains(&document.text("namespace")) && before > 0 {
            return self.found.truncate(before);
        }
        for key in ["patches", "patchesJson6902"] {
            document.node.list(key).iter().for_each(|entry| self.patch(document, entry));
        }
        // With a configuration, Kustomize can write these into a release.
        let images = document.node.get("configurations").and(document.node.get("images"));
        self.found.extend(images.map(|images| part(document, images)));
    }

    fn generators(&mut self, kustomization: &Document) {
        /// A dash and ten characters.
        const HASH_BYTES: usize = 11;
        let key = if self.object.kind() == "Secret" { "secretGenerator" } else { "configMapGenerator" };
        for entry in kustomization.node.list(key).iter().filter(|_| super::is_data(self.object)) {
            let generator = part(kustomization, entry);
            let suffix = self.object.name().strip_prefix(generator.text("name"));
            if suffix.is_some_and(|suffix| [0, HASH_BYTES].contains(&suffix.len())) {
                for (_, file) in inputs(&generator) {
                    self.found.extend(self.context.repository.documents(&file).iter().cloned());
                }
                self.found.push(generator);
            }
        }
    }

    fn patch(&mut self, owner: &Document, entry: &Node) {
        let entry = part(owner, entry);
        let (name, has_target) = (entry.text("target.name"), entry.node.get("target").is_some());
        let is_named = ["", &self.name, self.object.name()].contains(&name) || name.contains(['*', '|']);
        if !(is_named && ["", self.object.kind()].contains(&entry.text("target.kind"))) {
            return;
        }
        match entry.node.get("path").and_then(|path| join(parent(&owner.file), path.text()?)) {
            Some(file) if has_target => self.found.extend(self.context.repository.documents(&file).iter().cloned()),
            Some(file) => self.path(&file),
            None if has_target || entry.text("patch").contains(&self.name) => self.found.push(entry),
            None => {}
        }
    }
}
