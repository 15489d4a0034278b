//! Parses files into manifests with their locations, flattening `List` kinds.

use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted::is_only_metadata;
use hub_desired::source::yaml::{self, Data, Key, Node};
use proto_model::object::identity;

use crate::manifest::{ciphertext, hooks};

/// A manifest and its location.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// Relative to the source's path.
    pub file: String,
    /// The first line, starting at 1; 0 for the output of Helm or Kustomize.
    pub line: u32,
    pub node: Node,
}

impl Manifest {
    /// A defect located at the field `path`, or at the manifest if it has no such field.
    #[must_use]
    pub fn defect<'a>(&self, path: impl IntoIterator<Item = &'a str>, message: impl Into<String>) -> Defect {
        Defect::new(&self.file, self.node.line_at(path), message)
    }

    /// The kind and name, for messages.
    #[must_use]
    pub fn display_name(&self) -> String {
        let text = |path: &[&str]| {
            let text = self.node.at(path.iter().copied()).and_then(Node::text).unwrap_or("?");
            // Messages are printed to terminals.
            text.replace(char::is_control, "?")
        };
        format!("{} {}", text(&["kind"]), text(&["metadata", "name"]))
    }
}

/// Parses the manifests of one file, skipping empty documents. Any other document that is not a manifest is a defect.
pub fn read(file: &str, bytes: &[u8]) -> Result<Vec<Manifest>, Vec<Defect>> {
    let defect = |line, message: String| vec![Defect::new(file, line, message)];
    if bytes.starts_with(b"version https://git-lfs.github.com/") {
        return Err(defect(
            1,
            "the file is a Git LFS pointer, which Drover does not resolve; add it to the bundle's exclude".into(),
        ));
    }
    let documents = yaml::read(bytes).map_err(|error| {
        let message = format!("{}; if the file is not a manifest, {}", error.message, exclude_advice(file));
        defect(error.line, message)
    })?;
    from_documents(file, documents)
}

/// The manifests of parsed documents.
pub(crate) fn from_documents(file: &str, documents: Vec<yaml::Document>) -> Result<Vec<Manifest>, Vec<Defect>> {
    let (mut manifests, mut defects) = (Vec::new(), Vec::new());
    for document in documents {
        if !document.root.is_null() && !is_only_metadata(&document.root) {
            let manifest = Manifest { file: file.to_owned(), line: document.line, node: document.root };
            flatten(manifest, &mut manifests, &mut defects);
        }
    }
    if defects.is_empty() { Ok(manifests) } else { Err(defects) }
}

fn exclude_advice(file: &str) -> String {
    let name = file.rsplit('/').next().unwrap_or(file);
    format!("add \"**/{name}\" to the bundle's exclude")
}

fn flatten(mut manifest: Manifest, manifests: &mut Vec<Manifest>, defects: &mut Vec<Defect>) {
    if ciphertext::hides_identity(&manifest.node) {
        return defects.push(manifest.defect(["kind"], ciphertext::FULLY_ENCRYPTED));
    }
    let text = |field| manifest.node.get(field).and_then(Node::text).unwrap_or_default();
    let (kind, version) = (text("kind"), text("apiVersion"));
    // kubectl accepts a `List` without an apiVersion.
    let bare = kind == "List" && version.is_empty() && manifest.node.get("items").is_some();
    if kind.is_empty() || version.is_empty() && !bare {
        let missing = match (version, kind) {
            ("", "") => "apiVersion and kind",
            ("", _) => "apiVersion",
            _ => "kind",
        };
        let message = format!(
            "the document has no {missing}, so it is not a manifest; correct it, or {}",
            exclude_advice(&manifest.file)
        );
        defects.push(manifest.defect([], message));
        return;
    }
    if let Some(message) = tool_config_error(version, &manifest.file) {
        defects.push(manifest.defect(["apiVersion"], message));
        return;
    }
    if let Some(item_kind) = kind.strip_suffix("List")
        && let Some(items) = list_items(&manifest.node)
    {
        for item in items {
            let mut node = item.clone();
            if !item_kind.is_empty() {
                inherit(&mut node, "kind", item_kind);
                inherit(&mut node, "apiVersion", version);
            }
            flatten(Manifest { file: manifest.file.clone(), line: item.line, node }, manifests, defects);
        }
        return;
    }
    hooks::assign_name(&mut manifest.node);
    if let Some(defect) = name_defect(&manifest) {
        defects.push(defect);
        return;
    }
    match identity(&manifest.node.to_json()) {
        Ok(_) => manifests.push(manifest),
        Err(error) => {
            let message = format!("{} {error}", manifest.display_name());
            defects.push(manifest.defect(["metadata"], message));
        }
    }
}

/// Checks that a manifest has a fixed name. An exported object has both `name` and `generateName`, which is fine.
fn name_defect(manifest: &Manifest) -> Option<Defect> {
    let field = |name| manifest.node.at(["metadata", name]).filter(|node| !node.is_null());
    if field("generateName").is_some() && field("name").is_none() {
        let message = "generateName would create a new object on every apply; set metadata.name";
        return Some(manifest.defect(["metadata", "generateName"], message));
    }
    ["name", "namespace"].into_iter().find(|name| field(name).is_some_and(|node| node.text().is_none())).map(|name| {
        let message = format!("{}: metadata.{name} must be a string; quote it", manifest.display_name());
        manifest.defect(["metadata", name], message)
    })
}

/// The items of a list. Templates can produce `items: null`, which kubectl treats as empty.
fn list_items(list: &Node) -> Option<&[Node]> {
    match &list.get("items")?.data {
        Data::List(items) => Some(items),
        Data::Null => Some(&[]),
        _ => None,
    }
}

/// The error for a document that configures Drover or Kustomize and is not meant for a cluster.
fn tool_config_error(version: &str, file: &str) -> Option<String> {
    match version.split_once('/').map_or("", |(group, _)| group) {
        "drover.dev" => {
            Some("this Drover declaration is in a manifest file; move it to drover.yaml or NAME.drover.yaml".into())
        }
        "kustomize.config.k8s.io" => {
            Some(format!("the document is Kustomize configuration, not a manifest; {}", exclude_advice(file)))
        }
        _ => None,
    }
}

/// Items of a typed list, such as ConfigMapList, may omit their kind and apiVersion.
fn inherit(node: &mut Node, field: &str, value: &str) {
    let line = node.line;
    if let Data::Map(entries) = &mut node.data
        && !entries.iter().any(|(key, _)| key.text == field)
    {
        let key = Key { line, text: field.to_owned(), written: field.to_owned() };
        entries.push((key, Node { line, data: Data::Text(value.to_owned()) }));
    }
}
