//! Notes on what has no effect: unread manifests and declarations, unused patterns, and freezes that have ended.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use hub_desired::desired::{SourceRecipes, unread_files, unused_patterns};
use hub_desired::source::catalog::{Catalog, Defect};
use hub_desired::source::tree::{Snapshot, has_data_name, is_declaration, is_prose, is_vendored};

use crate::engine::manifests::is_fleet_config;
use crate::error::at_file;
use crate::limits;

pub(super) fn notes(root: &Path, catalog: &Catalog, wanted: &SourceRecipes, snapshot: &Snapshot) -> Vec<Defect> {
    let unlisted = unread_files(catalog, wanted, snapshot);
    let mut notes = unused_patterns(catalog, snapshot);
    notes.extend(ended_freezes(catalog));
    for (path, file) in &snapshot.files {
        let name = path.rsplit('/').next().unwrap_or(path).to_lowercase();
        let is_candidate = unlisted.contains_key(path) || has_data_name(path);
        if !is_candidate || is_prose(path) || !file.mode.is_file() || snapshot.declares(path) || is_vendored(path) {
            continue;
        }
        let Some(text) = head(&root.join(path)).filter(|text| looks_like_manifest(text)) else { continue };
        let message = if has_declaration(&text) && name != "drover.lock" {
            let other = if is_declaration(path) { ", or add a drover.yml at the source's root" } else { "" };
            format!("has declarations but is ignored; rename it to drover.yaml or NAME.drover.yaml{other}")
        } else if let Some(advice) = unlisted.get(path).filter(|_| name != "drover.lock") {
            format!("looks like a manifest but is not deployed; {advice}, or add it to `exclude`")
        } else {
            continue;
        };
        notes.push(at_file(path, message));
    }
    for file in
        wanted.recipes.values().filter(|recipe| recipe.settings.ansible.is_none()).flat_map(|recipe| recipe.files())
    {
        if snapshot.read(file.stored_path()).is_some_and(|bytes| is_fleet_config(&file.path, bytes)) {
            notes.push(at_file(&file.path, "Rancher Fleet's settings are ignored; move them to the Bundle"));
        }
    }
    notes.into_iter().take(limits::DEFECTS_MAX).map(Defect::as_note).collect()
}

fn ended_freezes(catalog: &Catalog) -> impl Iterator<Item = Defect> {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() * 1_000;
    let ended = catalog.freezes.values().filter(move |item| item.spec.bounds().1.is_some_and(|until| until <= now));
    ended.map(|item| item.defect("spec.until", format!("Freeze {} has ended; check its year, or remove it", item.name)))
}

/// Whether a document has Drover's API group, as opposed to quoting it in a comment or a ConfigMap.
fn has_declaration(text: &str) -> bool {
    let is_flow = text.trim_start().starts_with('{');
    text.lines().filter_map(|line| line.split_once("apiVersion")).any(|(before, after)| {
        (is_flow || before.is_empty())
            && after.trim_start_matches([':', ' ', '\t', '"', '\'']).starts_with("drover.dev/")
    })
}

fn head(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(limits::MANIFEST_SNIFF_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned())
}

fn looks_like_manifest(text: &str) -> bool {
    let is_flow = text.trim_start().starts_with('{');
    ["apiVersion", "kind"].iter().all(|field| {
        is_flow && text.contains(field)
            || text.lines().any(|line| line.split_once(':').is_some_and(|(key, _)| key == *field))
    })
}
