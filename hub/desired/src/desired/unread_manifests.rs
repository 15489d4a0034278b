//! Finds the manifests that no bundle reads or excludes, and decides what each of them holds.
//!
//! | The file is | It holds |
//! |---|---|
//! | in the folder of a bundle of plain manifests | that bundle |
//! | beside or below a kustomization, or beside a `Chart.yaml` | the bundles that read those |
//! | elsewhere in the folder of one bundle | that bundle |
//! | anywhere else | no bundle, but all deletions of the source, because it may have been moved by mistake |
//!
//! Patches, unused overlays and charts, and what another tool still deploys during a migration, get only a note.

use std::collections::{BTreeMap, BTreeSet};

use super::exclusions::{Exclusions, is_sample, manifests_folders};
use super::input::Engine;
use super::kustomization::NAMES;
use super::paths::{below, folders_above, globset, is_in_nested_bundle, join, relative};
use super::source_recipes::SourceRecipes;
use crate::limits;
use crate::source::catalog::{Catalog, Defect, directory};
use crate::source::inventory::{Content, Inventory, UNREAD_FILE};
use crate::source::tree::Snapshot;

const CHART: &str = "Chart.yaml";
/// `drover import` keeps one of these until the migration is finished.
const IMPORT_RECORDS: [&str; 3] = ["drover/argocd.imported", "drover/fleet.imported", "drover/flux.imported"];

enum Verdict<'a> {
    Ignored,
    /// With the first part of the advice.
    Holds(Vec<&'a str>, &'static str),
    Stray,
    Note,
}

pub(super) fn defects(
    catalog: &Catalog,
    wanted: &SourceRecipes,
    snapshot: &Snapshot,
    inventory: &Inventory,
) -> Vec<Defect> {
    let manifests = inventory.files().iter();
    let manifests =
        manifests.filter(|(_, content)| matches!(content, Content::Manifest | Content::Patch | Content::OldTool));
    let mut unread: BTreeMap<&str, &Content> = manifests.map(|(path, content)| (path.as_str(), content)).collect();
    let readers = remove_read(catalog, wanted, inventory, &mut unread);
    if unread.is_empty() || catalog.bundles.is_empty() {
        return Vec::new();
    }
    let layout = Layout::new(catalog, wanted, snapshot, inventory, readers);
    let (mut defects, mut counts) = (Vec::new(), BTreeMap::<&str, usize>::new());
    // The first file of each folder or file to report, and whether it is a note.
    let mut strays: BTreeMap<(bool, &str), &str> = BTreeMap::new();
    for (path, content) in unread.into_iter().filter(|(path, _)| !layout.exclusions.is_listed(path)) {
        match layout.verdict(path, content) {
            Verdict::Ignored => {}
            Verdict::Stray => drop(strays.entry((false, layout.unread_folder(path))).or_insert(path)),
            Verdict::Note => drop(strays.entry((true, layout.unread_folder(path))).or_insert(path)),
            Verdict::Holds(bundles, advice) => {
                let message = format!("looks like a manifest but is not deployed; {advice}, or {}", listing(path));
                for bundle in bundles {
                    let count = counts.entry(bundle).or_default();
                    *count += 1;
                    if *count <= limits::DEFECTS_PER_BUNDLE_MAX {
                        defects.push(Defect::new(path, 0, &message).with_held_bundle(bundle));
                    }
                }
            }
        }
    }
    for ((note, place), first) in strays.into_iter().take(limits::DEFECTS_MAX) {
        let cause = match place == first {
            true => "looks like a manifest but is not deployed".to_owned(),
            false => format!("no bundle reads the manifests of folder {place}, such as {first}"),
        };
        let effect = if note { "" } else { ", so the source's deletions wait" };
        let message = format!("{cause}{effect}; make it part of a Bundle, remove it, or {}", listing(place));
        defects.push(Defect { note, ..Defect::new(place, 0, message) });
    }
    defects.into_iter().map(Defect::sanitized).collect()
}

fn listing(path: &str) -> String {
    format!("add the line `{}` to {UNREAD_FILE} at the source's root", globset::escape(path))
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

fn has_manifest_extension(path: &str) -> bool {
    [".yaml", ".yml", ".json"].iter().any(|end| path.ends_with(end))
}

/// Removes the files that bundles read. Returns the bundles that read each folder's kustomization or chart.
fn remove_read<'a>(
    catalog: &Catalog,
    wanted: &'a SourceRecipes,
    inventory: &Inventory,
    unread: &mut BTreeMap<&str, &Content>,
) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut readers: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut read = BTreeSet::new();
    for (name, recipe) in &wanted.recipes {
        let paths = BTreeSet::from_iter(recipe.files().map(|file| file.stored_path().as_str()));
        // A linked kustomization has its effect where the link is.
        let reached = recipe.files().flat_map(|file| [file.path.as_str(), file.stored_path().as_str()]);
        let is_root = |path: &&str| split(path).1 == CHART || NAMES.contains(&split(path).1);
        for root in reached.filter(is_root).filter(|_| recipe.settings.ansible.is_none()) {
            readers.entry(split(root).0).or_default().insert(name);
        }
        // All files of a chart are inputs, but Helm deploys none from these places unless a template reads it.
        let is_chart = |folder: &str| join(folder, CHART).is_some_and(|file| paths.contains(&*file));
        let is_skipped = |path: &str| match split(split(path).0) {
            (chart, "crds") if !has_manifest_extension(path) => is_chart(chart),
            _ => is_chart(split(path).0) && !split(path).1.contains("values"),
        };
        let uses_files = paths.iter().any(|path| inventory.files().get(*path) == Some(&Content::FileReader));
        let is_chart_only = !uses_files && !recipe.may_use(|engine| !matches!(engine, Engine::Helm(_)));
        let is_read = |path: &&&str| unread.contains_key(**path) && !(is_chart_only && is_skipped(path));
        read.extend(paths.iter().filter(is_read).map(|path| (*path).to_owned()));
    }
    for item in catalog.bundles.values() {
        let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
        let patches = item.spec.overrides.iter().flat_map(|extra| &extra.patches).chain(&item.spec.patches);
        read.extend(patches.filter_map(|patch| join(&folder, patch.get("path")?.as_str()?)));
    }
    unread.retain(|path, _| !read.contains(*path));
    readers
}

struct Layout<'a> {
    catalog: &'a Catalog,
    snapshot: &'a Snapshot,
    inventory: &'a Inventory,
    exclusions: Exclusions,
    readers: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// The bundles of plain manifests, by the folder at which `include` starts.
    plain: BTreeMap<String, Vec<&'a str>>,
    /// All bundles, by their folder.
    owners: BTreeMap<String, Vec<&'a str>>,
    /// The folders of the bundles and overlays that have a defect. They might read any file.
    defective: BTreeSet<String>,
    /// The folders that have a file which is read, at any depth.
    read_folders: BTreeSet<&'a str>,
    is_migrating: bool,
}

impl<'a> Layout<'a> {
    fn new(
        catalog: &'a Catalog,
        wanted: &'a SourceRecipes,
        snapshot: &'a Snapshot,
        inventory: &'a Inventory,
        readers: BTreeMap<&'a str, BTreeSet<&'a str>>,
    ) -> Self {
        let (mut plain, mut owners) = (BTreeMap::<String, Vec<&str>>::new(), BTreeMap::<String, Vec<&str>>::new());
        let (mut defective, mut read_folders) = (catalog.boundaries.clone(), BTreeSet::from([""]));
        for (name, item) in &catalog.bundles {
            let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
            read_folders.extend(folders_above(&item.file));
            let Some(recipe) = wanted.recipes.get(name) else {
                defective.insert(folder);
                continue;
            };
            read_folders.extend(recipe.files().flat_map(|file| folders_above(file.stored_path())));
            defective.extend(recipe.invalid_matches().cloned());
            if item.spec.from.is_none() && recipe.may_use(|engine| *engine == Engine::Manifests) {
                for folder in manifests_folders(&recipe.path, &item.spec, snapshot) {
                    plain.entry(folder).or_default().push(name);
                }
            }
            owners.entry(folder).or_default().push(name);
        }
        let exclusions = Exclusions::new(catalog, snapshot, inventory);
        let is_migrating = IMPORT_RECORDS.iter().any(|record| snapshot.files.contains_key(*record));
        Self { catalog, snapshot, inventory, exclusions, readers, plain, owners, defective, read_folders, is_migrating }
    }

    fn verdict(&self, path: &str, content: &Content) -> Verdict<'a> {
        let is_named_well = has_manifest_extension(path);
        if is_named_well && folders_above(path).any(|folder| self.defective.contains(folder)) {
            return Verdict::Ignored;
        }
        let bundles = self.plain_bundles(path, content);
        if !bundles.is_empty() {
            return Verdict::Holds(bundles, "rename it to match the bundle's `include`, add it to `exclude`");
        }
        if *content == Content::OldTool || self.exclusions.is_excluded(path) {
            return Verdict::Ignored;
        }
        let verdict = self.by_surroundings(path);
        match verdict {
            Verdict::Holds(..) | Verdict::Stray if *content == Content::Patch => Verdict::Note,
            Verdict::Holds(..) | Verdict::Stray if self.is_migrating => Verdict::Note,
            Verdict::Stray | Verdict::Note if !self.defective.is_empty() => Verdict::Ignored,
            verdict => verdict,
        }
    }

    /// The bundles of plain manifests that neither include nor exclude a file.
    fn plain_bundles(&self, path: &str, content: &Content) -> Vec<&'a str> {
        let mut found = Vec::new();
        for folder in folders_above(path) {
            let inside = relative(path, folder).unwrap_or(path);
            // Only an `include` that someone has written leaves out such a name.
            let is_deliberate = has_manifest_extension(path)
                && (is_sample(inside) || *content == Content::OldTool || self.is_migrating);
            if is_deliberate || is_in_nested_bundle(path, folder, &self.exclusions.boundaries) {
                continue;
            }
            let excludes = |name: &str| {
                let exclude = self.catalog.bundles.get(name).and_then(|item| globset(&item.spec.exclude).ok());
                exclude.is_some_and(|exclude| exclude.is_match(inside))
            };
            found.extend(self.plain.get(folder).into_iter().flatten().filter(|name| !excludes(name)));
        }
        found
    }

    /// Decides by the nearest kustomization, chart or bundle above the file.
    fn by_surroundings(&self, path: &str) -> Verdict<'a> {
        let unless_sample = |verdict| if is_sample(path) { Verdict::Ignored } else { verdict };
        for folder in folders_above(path).rev() {
            if is_sample(relative(path, folder).unwrap_or(path)) {
                return Verdict::Ignored;
            }
            let file = |name: &str| join(folder, name).filter(|file| self.snapshot.files.contains_key(file));
            let (kustomization, is_chart) = (NAMES.into_iter().find_map(file), file(CHART).is_some());
            if let Some(bundles) = self.readers.get(folder) {
                let advice =
                    if kustomization.is_some() { "list it in the kustomization" } else { "move it to templates/" };
                return Verdict::Holds(bundles.iter().copied().collect(), advice);
            }
            if is_chart || kustomization.is_some() {
                let is_overlay = kustomization.is_some_and(|file| self.inventory.files().contains_key(&file));
                return unless_sample(if is_chart || is_overlay { Verdict::Note } else { Verdict::Stray });
            }
            let is_playbook =
                |name: &&str| self.catalog.bundles.get(*name).is_some_and(|item| item.spec.ansible().is_some());
            match self.owners.get(folder).map(Vec::as_slice) {
                Some(bundles) if bundles.iter().any(is_playbook) => return Verdict::Ignored,
                Some(&[bundle]) if !folder.is_empty() => {
                    return Verdict::Holds(vec![bundle], "give it a Bundle of its own, add it to `exclude`");
                }
                Some(_) => break,
                None => {}
            }
        }
        unless_sample(Verdict::Stray)
    }

    /// The largest folder around a file from which nothing is read, or else the file.
    fn unread_folder<'p>(&self, path: &'p str) -> &'p str {
        let has_declarations =
            |folder: &str| below(self.snapshot, folder).any(|(file, _)| self.snapshot.declares(file));
        folders_above(path)
            .find(|folder| !self.read_folders.contains(folder) && !has_declarations(folder))
            .unwrap_or(path)
    }
}
