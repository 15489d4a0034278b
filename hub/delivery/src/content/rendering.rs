//! Describes the goals of an application's bundles as fields, for the rules.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hub_releases::facts::{AppId, Cell, Cells, Clusters, ContentId, Field, Rendering, Shared};
use proto_model::{Digest, Settings};

use super::fields::{self, child, within};
use crate::facts::{Delivery, Pairs};
use crate::library::{Library, Loaded};

/// Collects the places of each part first, so that an object which many variants share is split once.
pub(crate) struct Renderer<'a> {
    delivery: &'a Delivery,
    library: Library<'a>,
    objects: BTreeMap<(Field, Digest), Clusters>,
    cells: BTreeMap<Cell, Clusters>,
    unknown: Clusters,
    unchanged: Vec<RangeInclusive<Field>>,
}

impl Delivery {
    pub(crate) fn rendering(
        &self,
        library: Library<'_>,
        app: AppId,
        content: ContentId,
        places: &Clusters,
    ) -> Rendering {
        let mut renderer = Renderer::new(self, library);
        for (_, bundle) in self.members(app) {
            bundle.goals.get(&content).into_iter().for_each(|pairs| renderer.add(bundle.spec.line, pairs, places));
        }
        renderer.finish()
    }
}

impl<'a> Renderer<'a> {
    pub(crate) fn new(delivery: &'a Delivery, library: Library<'a>) -> Self {
        Self {
            delivery,
            library,
            objects: BTreeMap::new(),
            cells: BTreeMap::new(),
            unknown: Clusters::new(),
            unchanged: Vec::new(),
        }
    }

    /// Adds one bundle's part. No field has the bundle's name, so a rename changes none.
    pub(crate) fn add(&mut self, line: Field, pairs: &Pairs, places: &Clusters) {
        self.add_variants(line, pairs, places);
        let mut tables = BTreeMap::<Digest, Clusters>::new();
        for (place, table) in pairs.tables(places) {
            tables.entry(table).or_default().insert(place);
        }
        let first = *variables(line).start();
        for (table, own) in tables {
            let Some(table) = self.library.variables(&table) else {
                self.unknown |= own;
                continue;
            };
            for (name, value) in &table.0 {
                let cell = (first + (child(0, name) >> 32), child(0, serde_json::to_vec(value).unwrap_or_default()));
                *self.cells.entry(cell).or_default() |= &own;
            }
        }
    }

    /// Says that the content has the right variables of this line already. They must be added for no bundle of it.
    pub(crate) fn keep_variables(&mut self, line: Field) {
        self.unchanged.push(variables(line));
    }

    pub(crate) fn add_variants(&mut self, line: Field, pairs: &Pairs, places: &Clusters) {
        for (variant, own) in pairs.variants(places) {
            match self.library.variant(&variant) {
                Some(loaded) => self.add_variant(line, &loaded, &own),
                None => self.unknown |= own,
            }
        }
    }

    fn add_variant(&mut self, line: Field, loaded: &Loaded, places: &Clusters) {
        let settings = &loaded.variant.settings;
        let unnamed = Settings { depends_on: Vec::new(), replaces: Vec::new(), ..settings.clone() };
        let mut cells = fields::of_json(&serde_json::to_value(unnamed).unwrap_or_default());
        for dependency in &settings.depends_on {
            let known = self.delivery.named(&dependency.bundle).filter(|bundle| bundle.spec.home.is_some());
            let other = known.map_or_else(|| child(0, &dependency.bundle), |bundle| bundle.spec.line);
            cells.push((child(other, "dependency"), dependency.until as u64));
        }
        let mut previous = 0;
        for (field, object) in fields::of_objects(&loaded.meta).into_iter().zip(&loaded.variant.objects) {
            cells.push((field, previous));
            *self.objects.entry((within(line, field), *object)).or_default() |= places;
            previous = field;
        }
        for (field, value) in cells {
            *self.cells.entry((within(line, field), value)).or_default() |= places;
        }
    }

    /// A place that lacks any part has no field.
    pub(crate) fn finish(self) -> Rendering {
        let Self { library, unknown, unchanged, .. } = self;
        let known = |places: Clusters| Some(places - &unknown).filter(|places| !places.is_empty()).map(Shared::from);
        let mut cells: Cells =
            self.cells.into_iter().filter_map(|(cell, places)| Some((cell, known(places)?))).collect();
        for ((parent, object), places) in self.objects {
            // Its variant was loaded, so the object is there.
            let split = library.fields(&object, |object| fields::of_json(&object.manifest()).into());
            let (Some(split), Some(places)) = (split, known(places)) else { continue };
            // The fields that two versions of an object have in common share one set.
            let mut unions: Vec<(Shared, Shared)> = Vec::new();
            for (field, value) in split.iter() {
                let holders = cells.entry((within(parent, *field), *value)).or_insert_with(|| places.clone());
                if Arc::ptr_eq(&holders.0, &places.0) {
                    continue;
                }
                let index = unions.iter().position(|(old, _)| Arc::ptr_eq(&old.0, &holders.0)).unwrap_or_else(|| {
                    unions.push((holders.clone(), (&*holders.0 | &*places.0).into()));
                    unions.len() - 1
                });
                *holders = unions[index].1.clone();
            }
        }
        Rendering { cells, unknown, unchanged }
    }
}

/// The fields of a line's variables.
fn variables(line: Field) -> RangeInclusive<Field> {
    let first = child(line, "variables") << 32;
    first..=first + Field::from(u32::MAX)
}
