//! Makes a defect of each file that looks like a manifest or a declaration, and that nothing reads or excludes.
//!
//! A declaration counts as an invalid one, and `unread_manifests` decides what a manifest holds. The hub keeps this state
//! from one commit to the next, and searches again only if the catalog, the inventory or a bundle's list of files differs.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::exclusions::{Exclusions, is_sample};
use super::input::InputFile;
use super::recipe::Recipe;
use super::source_recipes::SourceRecipes;
use super::unread_manifests;
use crate::source::catalog::spec::May;
use crate::source::catalog::{Cache, Catalog, Defect, IgnoredFile, Parsed, parse_with_ignored, parse_within};
use crate::source::inventory::{Content, Inventory};
use crate::source::tree::Snapshot;

/// With an empty inventory, it finds nothing.
#[derive(Debug, Default)]
pub struct UnreadFiles {
    pub inventory: Inventory,
    last_search: Option<Search>,
}

#[derive(Debug)]
struct Search {
    recipes: BTreeMap<String, Arc<Recipe>>,
    defects: Vec<Defect>,
}

impl UnreadFiles {
    #[must_use]
    pub fn new(inventory: Inventory) -> Self {
        Self { inventory, last_search: None }
    }

    /// Like [`parse_within`], with the declarations of unread files. Call it again when the inventory has changed.
    pub fn parse(
        &mut self,
        snapshot: &Snapshot,
        source: &str,
        may: Option<&May>,
        last: Option<&Catalog>,
        cache: &mut Cache,
    ) -> Parsed {
        self.last_search = None;
        let parsed = parse_within(snapshot, source, may, last, cache);
        let mut ignored = Vec::new();
        for (path, content) in self.inventory.files() {
            if let Content::Declarations(bytes) = content
                && !snapshot.declares(path)
            {
                ignored.push(IgnoredFile { path, bytes: bytes.as_deref(), is_sample: is_sample(path) });
            }
        }
        if !ignored.is_empty() {
            let exclusions = Exclusions::new(&parsed.catalog, snapshot, &self.inventory);
            ignored.retain(|file| !exclusions.is_excluded(file.path));
        }
        if ignored.is_empty() { parsed } else { parse_with_ignored(snapshot, source, may, last, cache, &ignored) }
    }

    /// Adds the defects of unread manifests to complete recipes, and holds their bundles.
    pub fn enforce(&mut self, catalog: &Catalog, snapshot: &Snapshot, wanted: &mut SourceRecipes) {
        if self.inventory.files().is_empty() {
            return;
        }
        let known = self.last_search.take().filter(|last| read_the_same_paths(&last.recipes, &wanted.recipes));
        let defects = match known {
            Some(last) => last.defects,
            None => unread_manifests::defects(catalog, wanted, snapshot, &self.inventory),
        };
        let recipes = wanted.recipes.clone();
        for defect in &defects {
            match &defect.bundle {
                Some(bundle) if wanted.recipes.remove(bundle).is_some() => wanted.hold(bundle, defect.clone()),
                _ => wanted.defects.push(defect.clone()),
            }
        }
        wanted.has_stray_manifests = defects.iter().any(|defect| !defect.note && defect.bundle.is_none());
        self.last_search = Some(Search { recipes, defects });
    }
}

fn read_the_same_paths(old: &BTreeMap<String, Arc<Recipe>>, new: &BTreeMap<String, Arc<Recipe>>) -> bool {
    let is_same = |(old, new): (&Arc<Recipe>, &Arc<Recipe>)| {
        Arc::ptr_eq(old, new)
            || old.files().map(InputFile::stored_path).eq(new.files().map(InputFile::stored_path))
                && old.invalid_matches().eq(new.invalid_matches())
    };
    old.keys().eq(new.keys()) && old.values().zip(new.values()).all(is_same)
}
