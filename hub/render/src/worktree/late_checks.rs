//! Checks each set of late values in a working tree, as the hub does before a cluster's turn.

use std::collections::BTreeMap;

use hub_desired::desired::{Purpose, RenderInput};
use hub_desired::source::catalog::{Catalog, Defect, DefectReason};
use proto_model::Digest;

use crate::error::{RenderError, ok_if_empty, truncate_defects};
use crate::limits;
use crate::parallel::parallel_map;
use crate::rendered::Rendered;
use crate::renderer::LateScope;

pub(super) struct LateChecks<'a> {
    scope: &'a LateScope,
    /// The bundles that are too large for the scope, with their number of sets.
    sampled: BTreeMap<&'a str, usize>,
}

impl<'a> LateChecks<'a> {
    pub(super) fn new(scope: &'a LateScope, inputs: &'a [RenderInput]) -> Self {
        let mut sampled: BTreeMap<&str, usize> = BTreeMap::new();
        for input in inputs.iter().filter(|_| *scope == LateScope::SmallBundles) {
            *sampled.entry(&input.bundle).or_default() +=
                input.late.as_ref().map_or(0, |late| late.representatives().len());
        }
        sampled.retain(|_, sets| *sets > limits::LATE_LINTED_SETS_MAX);
        Self { scope, sampled }
    }

    pub(super) fn notes(&self, catalog: &Catalog) -> Vec<Defect> {
        let note = |(bundle, sets): (&&str, &usize)| {
            let message = format!(
                "the {sets} sets of late values were only sampled; to check each, run `drover lint --all-values`"
            );
            let note = catalog.bundles.get(*bundle)?.defect("spec.variables", message).as_note();
            Some(Defect { reason: Some(DefectReason::Sampled), ..note })
        };
        self.sampled.iter().filter_map(note).collect()
    }

    /// Fails with the defects of the sets that differ from `shared`, the rendering of `input`.
    pub(super) fn run(
        &self,
        input: &RenderInput,
        shared: &Rendered,
        render: impl Fn(&RenderInput) -> Result<Rendered, RenderError> + Sync,
    ) -> Result<(), RenderError> {
        let mut defects =
            self.failures(input, shared, render).into_iter().flat_map(|(_, error)| error.defects).collect();
        truncate_defects(&mut defects);
        Ok(ok_if_empty(defects)?)
    }

    /// The digest and the error of each check that fails.
    pub(super) fn failures(
        &self,
        input: &RenderInput,
        shared: &Rendered,
        render: impl Fn(&RenderInput) -> Result<Rendered, RenderError> + Sync,
    ) -> Vec<(Digest, RenderError)> {
        let Some(late) = input.late.as_ref().filter(|_| !self.sampled.contains_key(&*input.bundle)) else {
            return Vec::new();
        };
        let clusters = match self.scope {
            LateScope::Cluster(name) => Vec::from_iter(late.clusters.contains_key(name).then_some(name.as_str())),
            LateScope::SmallBundles | LateScope::All => late.representatives(),
        };
        let variant = shared.variant.digest();
        let check = |index: usize| {
            let check = input.for_cluster(Purpose::LateCheck, clusters[index], variant);
            render(&check).err().map(|error| (check.digest, error))
        };
        let mut errors = parallel_map(clusters.len(), check);
        errors.sort_by_key(|(index, _)| *index);
        errors.into_iter().filter_map(|(_, error)| error).collect()
    }
}
