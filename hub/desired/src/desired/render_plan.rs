//! Lists the renderings that a source's goals need. The hub and `lint` both render a [`RenderPlan`], and then compute the
//! goals.

use proto_model::Digest;
use roaring::RoaringBitmap;

use super::combination::{ClusterIndices, Combination};
use super::goal_cache::{CacheUpdate, GoalCache, PreviousGoals};
use super::input::{Purpose, RenderInput};
use super::inputs::Inputs;
use super::kube_version;
use super::renderings::{Renderings, Unrendered};
use super::variables::ClusterFacts;

#[derive(Debug)]
pub struct RenderPlan {
    combinations: Vec<Combination>,
}

impl RenderPlan {
    /// Leaves out bundles with a defect, which computing the goals reports.
    pub fn of(inputs: Inputs<'_>, is_selected: impl Fn(&RenderInput) -> bool) -> Self {
        Self::after(inputs, None, |_, _| true, is_selected).0
    }

    /// Like [`Self::of`], but places only the clusters whose inputs differ from `previous`. `is_needed` gets each bundle,
    /// and whether all its inputs are the same.
    pub fn after(
        inputs: Inputs<'_>,
        previous: Option<PreviousGoals<'_>>,
        mut is_needed: impl FnMut(&str, bool) -> bool,
        is_selected: impl Fn(&RenderInput) -> bool,
    ) -> (Self, GoalCache) {
        let indices = ClusterIndices::of(inputs.catalog, inputs.clusters);
        let update = CacheUpdate::new(previous, inputs, indices.clusters());
        let (mut combinations, mut cache) = (Vec::new(), GoalCache::default());
        for (name, recipe) in &inputs.source_recipes.recipes {
            let Some(item) = inputs.catalog.bundles.get(name) else { continue };
            let (cached, is_same) = update.bundle(name, item, recipe);
            if is_needed(name, is_same) {
                let own = recipe.combine(item, inputs.common, indices.clusters(), inputs.tools, &cached.members);
                combinations.extend(own.into_iter().flatten().filter(|combination| is_selected(&combination.input)));
            }
            cache.insert(name, cached);
        }
        (Self { combinations }, cache)
    }

    /// One input for each combination.
    #[must_use]
    pub fn inputs(&self) -> Vec<RenderInput> {
        self.combinations.iter().map(|combination| combination.input.clone()).collect()
    }

    /// Replaces the probes whose chart reads the Kubernetes version, and returns the inputs that take their place.
    pub fn split_by_version(
        &mut self,
        all: &[ClusterFacts],
        reads_version: impl Fn(&Digest) -> bool,
    ) -> Vec<RenderInput> {
        let mut inputs = Vec::new();
        for combination in std::mem::take(&mut self.combinations) {
            if reads_version(&combination.input.digest) {
                let (parts, _) = kube_version::split(&combination, all.iter());
                inputs.extend(parts.iter().map(|part| part.input.clone()));
                self.combinations.extend(parts);
            } else {
                self.combinations.push(combination);
            }
        }
        inputs
    }

    /// The combinations whose chart generates values or that have late values, each with all its clusters.
    #[must_use]
    pub fn per_cluster(&self, all: &[ClusterFacts], renderings: &Renderings) -> Vec<Unrendered> {
        let mut parts = Vec::new();
        for Combination { input, clusters } in &self.combinations {
            let Some(shared) = renderings.done.get(&input.digest) else { continue };
            for purpose in renderings.purposes(input, shared) {
                let members = all.iter().filter(|cluster| clusters.contains(cluster.number));
                let clusters =
                    members.map(|cluster| (cluster.number, input.digest_for(purpose, &cluster.name))).collect();
                parts.push(Unrendered { purpose, input: input.clone(), template: shared.variant, clusters });
            }
        }
        parts
    }

    /// The digests of the checks of late values. They are known before the shared rendering, and outlast a join.
    pub fn late_checks(&self) -> impl Iterator<Item = Digest> {
        self.with_late_values().flat_map(|input| {
            let clusters = input.late.iter().flat_map(|late| late.clusters.keys());
            clusters.map(|cluster| input.digest_for(Purpose::LateCheck, cluster))
        })
    }

    /// The inputs that have late values.
    pub fn with_late_values(&self) -> impl Iterator<Item = &RenderInput> {
        self.combinations.iter().map(|combination| &combination.input).filter(|input| input.late.is_some())
    }

    /// The numbers of a bundle's clusters.
    #[must_use]
    pub fn targets(&self, bundle: &str) -> RoaringBitmap {
        let own = self.combinations.iter().filter(|combination| combination.input.bundle == bundle);
        own.fold(RoaringBitmap::new(), |numbers, combination| numbers | &combination.clusters)
    }
}
