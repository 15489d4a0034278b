//! Removes the section that SOPS adds to an empty document, which Kustomize would take for an invalid object.

use std::collections::BTreeSet;

use hub_desired::source::encrypted::is_only_metadata;
use hub_desired::source::yaml;

use crate::engine::input::Files;

pub(super) fn clear(files: &mut Files) {
    for bytes in files.values_mut() {
        if let Some(text) = cleared(bytes) {
            *bytes = text.into_bytes().into();
        }
    }
}

/// Keeps the line numbers. `None` if the file has no such document.
fn cleared(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok().filter(|text| text.contains("ENC["))?;
    let empty = yaml::read(bytes).ok()?.into_iter().filter(|document| is_only_metadata(&document.root));
    let starts: BTreeSet<u32> = empty.map(|document| document.line).collect();
    let mut is_inside = false;
    let lines = (1..).zip(text.split_inclusive('\n')).map(|(number, line)| {
        is_inside = (is_inside || starts.contains(&number)) && !line.starts_with("---");
        if is_inside { "\n" } else { line }
    });
    (!starts.is_empty()).then(|| lines.collect())
}
