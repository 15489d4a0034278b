//! Words what the release engine has found in a head, as defects of the declarations.

use std::collections::BTreeSet;

use hub_delivery::Defect as Found;
use hub_desired::source::catalog::{Catalog, Defect, DefectReason};

/// The message of a `DefectReason::Rendering`. Do not reword it: 0.1.0 has stored it without the reason.
pub const STILL_RENDERING: &str = "is still being rendered";

/// What only the hub's state shows about a head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub defects: Vec<Found>,
    /// The bundles whose rollout needs an approval, because the hub has changed their content.
    pub rerendered: BTreeSet<String>,
}

impl Findings {
    /// `known` are the head's other defects. A bundle that waits for one without any, as while a new cluster is rendered,
    /// gets none either.
    #[must_use]
    pub fn describe(&self, catalog: &Catalog, known: &[Defect]) -> Vec<Defect> {
        let errors = self.defects.iter().filter_map(|found| self.describe_error(found, catalog, known));
        let notes = self.rerendered.iter().filter_map(|name| {
            let message = format!(
                "this hub renders {name} differently than the previous one, perhaps without any change in Git, so \
                 its rollout needs an approval; review it with `drover rollout diff {name}`"
            );
            Some(catalog.bundles.get(name)?.defect("", message).as_note())
        });
        errors.chain(notes).collect()
    }

    fn describe_error(&self, found: &Found, catalog: &Catalog, known: &[Defect]) -> Option<Defect> {
        let item = catalog.bundles.get(found.bundle())?;
        let defect = match found {
            Found::Renamed { .. } | Found::NameInUse { .. } => item.defect("metadata.name", found.to_string()),
            Found::SplitApplication { .. } => item.defect("spec.application", found.to_string()),
            Found::Awaits { other, .. } => {
                let causes = known.iter().filter(|defect| !defect.note && defect.bundle.as_ref() == Some(other));
                let is_rendering = Vec::from_iter(causes.map(|defect| defect.reason == Some(DefectReason::Rendering)));
                let is_broken = is_rendering.contains(&false)
                    || !catalog.bundles.contains_key(other)
                    || self.defects.iter().any(|own| own.bundle() == other);
                match (is_broken, is_rendering.is_empty()) {
                    (true, _) => {
                        item.defect("", format!("waits for {other}, which has a defect; fix that bundle first"))
                    }
                    (false, true) => return None,
                    (false, false) => {
                        let message = format!("{STILL_RENDERING}: it is released together with {other}");
                        item.defect("", message).with_reason(DefectReason::Rendering)
                    }
                }
            }
        };
        Some(defect.with_held_bundle(found.bundle()))
    }
}
