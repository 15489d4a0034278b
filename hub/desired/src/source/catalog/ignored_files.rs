//! Keeps a RolloutPolicy or Freeze that has moved to a file which is not read, such as `peak.yaml`.
//!
//! Losing either would open a gate. Ignored files are searched only while one from the last catalog is missing.

use std::collections::BTreeSet;

use super::document::{self, Kind};
use super::{API_VERSION, Catalog, Defect, full_name};
use crate::limits;
use crate::source::tree::{Snapshot, has_data_name, is_declaration, is_prose, is_vendored};
use crate::source::yaml::{self, Node};

/// Returns the searched files that are not loaded with the declarations. A file without content counts as empty.
pub(super) fn keep_moved(
    catalog: &mut Catalog,
    last: &Catalog,
    snapshot: &Snapshot,
    source: &str,
    defects: &mut BTreeSet<Defect>,
) -> BTreeSet<String> {
    let mut searched = BTreeSet::new();
    if last.freezes.keys().all(|name| catalog.freezes.contains_key(name))
        && last.policies.keys().all(|name| catalog.policies.contains_key(name))
    {
        return searched;
    }
    for (path, file) in &snapshot.files {
        if !file.mode.is_file()
            || !has_data_name(path)
            || is_prose(path)
            || is_vendored(path)
            || snapshot.declares(path)
        {
            continue;
        }
        if !is_declaration(path) {
            searched.insert(path.clone());
        }
        for (kind, name, line) in declarations(file.bytes.as_deref().unwrap_or_default()) {
            if keep(catalog, last, kind, &name, source) {
                let message = format!(
                    "{kind:?} {name} keeps its last valid version, because this file declares it but is ignored; rename \
                     the file to NAME.drover.yaml, or delete the declaration"
                );
                defects.insert(Defect::new(path, line, message));
            }
        }
    }
    searched
}

/// The kind, name and line of each declaration in a file.
fn declarations(bytes: &[u8]) -> Vec<(Kind, String, u32)> {
    if bytes.len() > limits::DECLARATION_BYTES_MAX || !String::from_utf8_lossy(bytes).contains(API_VERSION) {
        return Vec::new();
    }
    let documents = yaml::read(bytes).unwrap_or_default();
    let own = documents.iter().filter(|item| item.root.get("apiVersion").and_then(Node::text) == Some(API_VERSION));
    own.map(document::read).filter_map(|read| Some((read.kind?, read.name?, read.line))).collect()
}

/// Returns whether the declaration was missing, and has a last valid version.
fn keep(catalog: &mut Catalog, last: &Catalog, kind: Kind, name: &str, source: &str) -> bool {
    match kind {
        Kind::Freeze => {
            let Some(item) = last.freezes.get(name).filter(|_| !catalog.freezes.contains_key(name)) else {
                return false;
            };
            catalog.freezes.insert(name.to_owned(), item.clone());
            true
        }
        Kind::RolloutPolicy => {
            let name = full_name(source, name);
            let Some(item) = last.policies.get(&name).filter(|_| !catalog.policies.contains_key(&name)) else {
                return false;
            };
            catalog.policies.insert(name, item.clone());
            true
        }
        _ => false,
    }
}
