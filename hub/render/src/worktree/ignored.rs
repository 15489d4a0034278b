//! Notes on what has no effect: unread manifests and declarations, unused patterns, and freezes that have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;

use hub_desired::desired::{Unread, unused_patterns};
use hub_desired::source::catalog::{Catalog, Defect};
use hub_desired::source::tree::{Snapshot, has_data_name, is_declaration, is_prose, is_vendored};

use super::Worktree;
use crate::engine::manifests::is_fleet_config;
use crate::error::at_file;
use crate::limits;

/// Parts of the `apiVersion` or `kind` line of a file for another tool. A migration leaves such files behind.
const OTHER_TOOLS: [&str; 9] = [
    "kind: AppProject",
    "kind: Application",
    "backstage.io/",
    "config.k8s.io/",
    "fleet.cattle.io/",
    "fluxcd.io/",
    "k3d.io/",
    "kind.x-k8s.io/",
    "skaffold/",
];

impl Worktree {
    /// The unread files that `before` did not have, or did read.
    #[must_use]
    pub fn newly_unread(&self, before: &Self) -> BTreeSet<String> {
        let new = self.unread.keys().filter(|path| !before.unread.contains_key(*path));
        new.take(limits::NEW_UNREAD_FILES_MAX).cloned().collect()
    }

    /// Adds notes on these unread files, for `plan`. `snapshot` must have their content.
    pub fn note_unread(&mut self, paths: &BTreeSet<String>, snapshot: &Snapshot) {
        let head = |path: &str| head_of(&snapshot.read(path)?[..]);
        self.unread_notes = file_notes(paths.iter(), &self.unread, head);
    }
}

/// Notes on those of `paths` that have ignored declarations or unread manifests.
fn file_notes<'a>(
    paths: impl Iterator<Item = &'a String>,
    unread: &BTreeMap<String, Unread>,
    head: impl Fn(&str) -> Option<String>,
) -> Vec<Defect> {
    let mut notes = Vec::new();
    let mut by_folder: BTreeMap<(&str, bool), Vec<&str>> = BTreeMap::new();
    for path in paths.filter(|path| !is_prose(path) && !path.to_lowercase().ends_with("drover.lock")) {
        let Some(text) = head(path).filter(|text| looks_like_manifest(text)) else { continue };
        if has_declaration(&text) {
            let other = if is_declaration(path) { ", or add a drover.yml at the source's root" } else { "" };
            let message =
                format!("has declarations but is ignored; rename it to drover.yaml or NAME.drover.yaml{other}");
            notes.push(at_file(path, message));
            continue;
        }
        let advice = match unread.get(path) {
            None => continue,
            Some(Unread::BesideKustomization) => "list it in the kustomization, or add it to `exclude`",
            Some(Unread::NotIncluded) => "rename it to match the bundle's `include`, or add it to `exclude`",
            Some(Unread::Elsewhere { .. }) if !has_deployable_object(&text) => continue,
            Some(Unread::Elsewhere { folder: None, is_in_bundle }) => advice(*is_in_bundle),
            Some(Unread::Elsewhere { folder: Some(folder), is_in_bundle }) => {
                by_folder.entry((folder, *is_in_bundle)).or_default().push(path);
                continue;
            }
        };
        notes.push(at_file(path, format!("looks like a manifest but is not deployed; {advice}")));
    }
    for ((folder, is_in_bundle), paths) in by_folder {
        // An ignored declaration there is the cause.
        let is_explained = notes.iter().any(|note| note.file.starts_with(&format!("{folder}/")));
        if let Some(first) = paths.first().filter(|_| !is_explained) {
            let message =
                format!("no bundle reads the manifests of folder {folder}, such as {first}; {}", advice(is_in_bundle));
            notes.push(at_file(folder, message));
        }
    }
    notes.into_iter().take(limits::DEFECTS_MAX).map(Defect::as_note).collect()
}

fn advice(is_in_bundle: bool) -> &'static str {
    if is_in_bundle {
        "add it to the bundle's chart or kustomization, give it a Bundle of its own, or add it to `exclude`"
    } else {
        "declare a Bundle for it, or remove it"
    }
}

fn has_deployable_object(text: &str) -> bool {
    let is_for_other_tool = |line: &str| {
        (line.starts_with("apiVersion") || line.starts_with("kind"))
            && OTHER_TOOLS.iter().any(|tool| line.contains(tool))
    };
    text.split("\n---").any(|document| {
        document.contains("metadata") && looks_like_manifest(document) && !document.lines().any(is_for_other_tool)
    })
}

pub(super) fn notes(root: &Path, tree: &Worktree, snapshot: &Snapshot) -> Vec<Defect> {
    let wanted = &tree.source_recipes;
    let mut notes = unused_patterns(&tree.catalog, snapshot);
    notes.extend(ended_freezes(&tree.catalog));
    let files = snapshot.files.iter().filter(|(_, file)| file.mode.is_file()).map(|(path, _)| path);
    let candidates = files.filter(|path| tree.unread.contains_key(*path) || has_data_name(path));
    let candidates = candidates.filter(|path| !snapshot.declares(path) && !is_vendored(path));
    notes.extend(file_notes(candidates, &tree.unread, |path| head_of(File::open(root.join(path)).ok()?)));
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

fn head_of(file: impl Read) -> Option<String> {
    let mut bytes = Vec::new();
    file.take(limits::MANIFEST_SNIFF_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned())
}

fn looks_like_manifest(text: &str) -> bool {
    let is_flow = text.trim_start().starts_with('{');
    ["apiVersion", "kind"].iter().all(|field| {
        is_flow && text.contains(field)
            || text.lines().any(|line| line.split_once(':').is_some_and(|(key, _)| key == *field))
    })
}
