//! Digests a bundle's overrides, so that `cover` can tell which of them a commit changes.

use std::collections::BTreeSet;

use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::recipe::Recipe;
use crate::limits::COVER_OVERRIDES_BYTES_MAX;
use crate::source::catalog::spec::BundleSpec;
use crate::source::selector::Selector;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverrideDigest {
    pub selector: Selector,
    /// Of its declaration and the files that it names.
    pub content: Digest,
}

impl OverrideDigest {
    /// An upper bound on its size in a log entry.
    #[must_use]
    pub fn bytes(&self) -> usize {
        serde_json::to_vec(&self.selector).map_or(0, |text| text.len()) + 88
    }
}

/// The selectors of the overrides that were added, edited or removed.
#[must_use]
pub fn changed_overrides(before: &[OverrideDigest], after: &[OverrideDigest]) -> BTreeSet<Selector> {
    let [before, after] = [before, after].map(BTreeSet::from_iter);
    before.symmetric_difference(&after).map(|changed| changed.selector.clone()).collect()
}

/// Leaves out an override for all clusters, which any canary tries, and one by a fact, which must not choose a canary.
pub(super) fn of(spec: &BundleSpec, recipe: &Recipe) -> Result<Vec<OverrideDigest>, String> {
    let mut digests = Vec::new();
    for (index, declared) in spec.overrides.iter().enumerate() {
        if declared.selector == Selector::default() || declared.selector.uses_facts() {
            continue;
        }
        let mut files = Vec::new();
        if let Some(input) = recipe.overrides.get(index) {
            let chart = input.engine_input.and_then(|index| recipe.engine_inputs.get(index));
            let chosen =
                input.choices.iter().filter_map(|index| recipe.choices.get(*index)).flat_map(|path| path.inputs());
            files.extend(input.files.iter().chain(input.additions.other_files()));
            files.extend(chosen.chain(chart).flat_map(|input| &input.files));
        }
        let patches = Vec::from_iter(
            recipe.overrides.get(index).into_iter().flat_map(|input| &input.patches).map(|patch| patch.digest),
        );
        let text = serde_json::to_vec(&(declared, files, patches)).map_err(|error| error.to_string())?;
        digests.push(OverrideDigest { selector: declared.selector.clone(), content: Digest::of(&text) });
    }
    if digests.iter().map(OverrideDigest::bytes).sum::<usize>() > COVER_OVERRIDES_BYTES_MAX {
        return Err(format!(
            "the selectors of the overrides exceed the {} KiB that a policy with `cover` can follow; move values for single \
             clusters into variables, or use a policy without `cover`",
            COVER_OVERRIDES_BYTES_MAX / 1024
        ));
    }
    Ok(digests)
}
