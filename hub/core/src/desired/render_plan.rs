//! Lists the renderings that a source's goals need. The hub and `lint` both render a [`RenderPlan`], and then compute the
//! goals.

use roaring::RoaringBitmap;

use super::combination::{Clusters, Combination};
use super::goals::Inputs;
use super::input::RenderInput;
use super::renderings::{Renderings, Unrendered};
use super::variables::ClusterFacts;
use crate::source::selector::Index;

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

    /// The numbers of a bundle's clusters.
    pub(crate) fn targets(&self, bundle: &str) -> RoaringBitmap {
        let own = self.combinations.iter().filter(|combination| combination.input.bundle == bundle);
        own.fold(RoaringBitmap::new(), |numbers, combination| numbers | &combination.clusters)
    }
}
