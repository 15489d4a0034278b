//! Parses the kustomizations of an input, and finds the file and line of a name in them.

use hub_desired::desired::{KUSTOMIZATION_NAMES, read_kustomization};
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{self, Data, Node};

use crate::engine::input::{Files, resolve};
use crate::error::{at_file, ok_if_empty};
use crate::manifest::ciphertext;

pub(super) struct Kustomization {
    /// Relative to the source's path.
    pub(super) path: String,
    /// Empty for the root.
    pub(super) folder: String,
    pub(super) root: Node,
}

/// All kustomizations that parse, with the one in `root` first.
pub(super) fn kustomizations(files: &Files, root: &str) -> Vec<Kustomization> {
    let entry = |(path, bytes): (&String, &std::sync::Arc<[u8]>)| {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        if !KUSTOMIZATION_NAMES.contains(&name) {
            return None;
        }
        let root = read_kustomization(bytes).ok()??;
        Some(Kustomization { path: path.clone(), folder: folder.to_owned(), root })
    };
    let mut all: Vec<Kustomization> = files.iter().filter_map(entry).collect();
    all.sort_by_key(|entry| entry.folder != root);
    all
}

/// The kustomization file in `root`.
pub(super) fn file_of(files: &Files, root: &str) -> Option<String> {
    KUSTOMIZATION_NAMES.iter().map(|name| crate::engine::input::join(root, name)).find(|path| files.contains_key(path))
}

/// Refuses resources whose kind or name is encrypted, which names them better than the check of the output.
pub(super) fn reject_fully_encrypted(all: &[Kustomization], files: &Files) -> Result<(), Vec<Defect>> {
    let is_hidden = |path: &String| {
        let text = files.get(path).and_then(|bytes| std::str::from_utf8(bytes).ok());
        let documents = text.filter(|text| text.contains("ENC[")).and_then(|text| yaml::read(text.as_bytes()).ok());
        documents.iter().flatten().any(|document| ciphertext::hides_identity(&document.root))
    };
    let resources = all.iter().flat_map(|entry| {
        entry.root.list("resources").iter().filter_map(move |node| resolve(&entry.folder, node.text()?))
    });
    ok_if_empty(resources.filter(is_hidden).map(|path| at_file(&path, ciphertext::FULLY_ENCRYPTED)).collect())
}

/// The first location of `name` as a key or value, searching kustomizations before other files.
pub(super) fn find(all: &[Kustomization], files: &Files, name: &str) -> Option<(String, u32)> {
    let own = all.iter().find_map(|entry| line_of(&entry.root, name).map(|line| (entry.path.clone(), line)));
    own.or_else(|| {
        let yaml = files.iter().filter(|(path, _)| path.ends_with(".yaml") || path.ends_with(".yml"));
        yaml.filter(|(path, _)| all.iter().all(|entry| entry.path != **path)).find_map(|(path, bytes)| {
            let documents = yaml::read(bytes).ok()?;
            let line = documents.iter().find_map(|entry| line_of(&entry.root, name))?;
            Some((path.clone(), line))
        })
    })
}

fn line_of(node: &Node, name: &str) -> Option<u32> {
    match &node.data {
        Data::Text(text) => (text == name).then_some(node.line),
        Data::List(items) => items.iter().find_map(|item| line_of(item, name)),
        Data::Map(entries) => {
            entries.iter().find_map(|(key, value)| if key.text == name { Some(key.line) } else { line_of(value, name) })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn files(list: &[(&str, &str)]) -> Files {
        list.iter().map(|(path, text)| ((*path).to_owned(), Arc::from(text.as_bytes()))).collect()
    }

    #[test]
    fn finds_file_and_line_of_names() {
        let files = files(&[
            ("b/kustomization.yaml", "resources: [x.yaml]\n"),
            ("o/kustomization.yaml", "resources:\n- x.yaml\nresourcess: []\n"),
            ("o/p.yaml", "kind: Foo\n"),
        ]);
        let all = kustomizations(&files, "o");
        let at = |path: &str, line| Some((path.to_owned(), line));
        assert_eq!(find(&all, &files, "x.yaml"), at("o/kustomization.yaml", 2));
        assert_eq!(find(&all, &files, "resourcess"), at("o/kustomization.yaml", 3));
        assert_eq!(find(&all, &files, "Foo"), at("o/p.yaml", 1));
        assert_eq!(find(&all, &files, "y"), None);
    }
}
