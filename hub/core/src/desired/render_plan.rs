//! Lists the renderings that a source's goals need. The hub and `lint` both render a [`RenderPlan`], and then compute the
//! goals.

use std::collections::BTreeMap;

use proto_model::Digest;
use roaring::RoaringBitmap;

use super::combination::{Clusters, Combination};
use super::goals::{Inputs, Renderings, Unrendered};
use super::input::RenderInput;
use super::per_cluster::next_inputs;
use super::variables::{ClusterFacts, SharedDeclarations};
use crate::source::catalog::Catalog;
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::source::selector::Index;
use crate::state::Fleet;

/// The per-cluster renderings of one bundle that start with a commit. The leader requests the others.
const FIRST_CLUSTERS_MAX: usize = 64;

#[derive(Debug)]
pub struct RenderPlan {
    combinations: Vec<Combination>,
}

impl RenderPlan {
    /// Leaves out bundles with a defect, which computing the goals reports.
    pub fn of(inputs: Inputs<'_>, is_selected: impl Fn(&RenderInput) -> bool) -> Self {
        let visible = || inputs.clusters.iter().filter(|cluster| inputs.catalog.can_target(&cluster.labels));
        let index: Index = visible().map(|cluster| (cluster.number, &cluster.labels)).collect();
        let by_number = visible().map(|cluster| (cluster.number, cluster)).collect();
        let clusters = Clusters { index: &index, by_number: &by_number };
        let all = inputs.source_recipes.recipes.iter().filter_map(|(name, recipe)| {
            recipe.combinations(inputs.catalog.bundles.get(name)?, inputs.common, clusters, inputs.tools).ok()
        });
        Self { combinations: all.flatten().filter(|combination| is_selected(&combination.input)).collect() }
    }

    /// One input for each combination.
    #[must_use]
    pub fn inputs(&self) -> Vec<RenderInput> {
        self.combinations.iter().map(|combination| combination.input.clone()).collect()
    }

    /// The combinations whose chart turned out to generate values, each with all its clusters.
    #[must_use]
    pub fn per_cluster(&self, all: &[ClusterFacts], renderings: &Renderings) -> Vec<Unrendered> {
        let parts = self.combinations.iter().filter_map(|Combination { input, clusters }| {
            let template = renderings.template(input)?;
            let members = all.iter().filter(|cluster| clusters.contains(cluster.number));
            let clusters = members.map(|cluster| (cluster.number, input.digest_for(&cluster.name))).collect();
            Some(Unrendered { input: input.clone(), template, clusters })
        });
        parts.collect()
    }

    /// The first inputs of each bundle in `parts`, among those that have no result.
    #[must_use]
    pub fn first_clusters(
        &self,
        (fleet, catalog, all): (&Fleet, &Catalog, &[ClusterFacts]),
        parts: Vec<Unrendered>,
        renderings: &Renderings,
    ) -> Vec<RenderInput> {
        let has_result = |input: &Digest| renderings.done.contains_key(input) || renderings.failed.contains(input);
        let mut bundles: BTreeMap<String, Vec<Unrendered>> = BTreeMap::new();
        for mut part in parts {
            part.clusters.retain(|(_, input)| !has_result(input));
            if !part.clusters.is_empty() {
                bundles.entry(part.input.bundle.clone()).or_default().push(part);
            }
        }
        let inputs = bundles.iter().flat_map(|(name, parts)| {
            let own = self.combinations.iter().filter(|combination| combination.input.bundle == *name);
            let numbers = own.fold(RoaringBitmap::new(), |numbers, combination| numbers | &combination.clusters);
            let targets = Vec::from_iter(all.iter().filter(|cluster| numbers.contains(cluster.number)));
            next_inputs(fleet, (&expected_policy(fleet, catalog, name), &targets), parts, FIRST_CLUSTERS_MAX)
        });
        inputs.collect()
    }
}

/// Only the leader knows a default policy that another source declares.
fn expected_policy(fleet: &Fleet, catalog: &Catalog, name: &str) -> RolloutPolicySpec {
    let named = catalog.bundles.get(name).and_then(|item| catalog.policy_of(item)).map(|policy| policy.spec.clone());
    named
        .or_else(|| SharedDeclarations::of([catalog]).default_policy().cloned())
        .or_else(|| fleet.bundles.get(name)?.policy.as_deref().cloned())
        .unwrap_or_else(RolloutPolicySpec::built_in)
}
