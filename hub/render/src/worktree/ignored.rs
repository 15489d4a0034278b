//! Notes on what has no effect: unused patterns, Rancher Fleet's settings, and freezes that have ended.

use hub_desired::desired::unused_patterns;
use hub_desired::source::catalog::{Catalog, Defect};
use hub_desired::source::tree::Snapshot;

use super::Worktree;
use crate::engine::manifests::is_fleet_config;
use crate::error::at_file;
use crate::limits;

pub(super) fn notes(tree: &Worktree, snapshot: &Snapshot) -> Vec<Defect> {
    let wanted = &tree.source_recipes;
    let mut notes = unused_patterns(&tree.catalog, snapshot);
    // A pattern that misses its folder has a defect on the same line.
    let is_reported = |note: &Defect| wanted.defects.iter().any(|one| (&one.file, one.line) == (&note.file, note.line));
    notes.retain(|note| !is_reported(note));
    notes.extend(ended_freezes(&tree.catalog));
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
