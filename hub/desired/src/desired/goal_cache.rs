//! Keeps what one computation of goals can pass on to the next, so that a change costs only the clusters that it touches.
//!
//! For a commit that adds the store `s9` and changes the image of `web`:
//!
//! | Bundle | Computed for |
//! |---|---|
//! | `web` | all its clusters, because its recipe differs |
//! | `db` | `s9`, and any cluster whose rendering turns out to differ |
//!
//! **Invariant:** amending the published goals with the result gives the same goals as a computation without a cache.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Digest;
use roaring::{MultiOps as _, RoaringBitmap};

use super::cluster_changes::ClusterChanges;
use super::combination::{Clusters, Members};
use super::inputs::Inputs;
use super::providers::has_chart;
use super::recipe::Recipe;
use super::renderings::Rendering;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared};

/// By the bundle's full name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GoalCache(BTreeMap<String, CachedBundle>);

/// An earlier computation.
#[derive(Clone, Copy, Debug)]
pub struct PreviousGoals<'a> {
    pub inputs: Inputs<'a>,
    pub cache: &'a GoalCache,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CachedBundle {
    pub(super) members: Arc<Members>,
    /// `None` unless the caller has a goal without pending clusters or errors.
    pub(super) published: Option<Arc<Published>>,
    /// The clusters whose inputs have changed since that goal.
    pub(super) outdated: RoaringBitmap,
}

/// The renderings behind a goal that the caller has.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Published {
    by_variant: BTreeMap<Digest, RoaringBitmap>,
    /// Including those that are withheld.
    clusters: RoaringBitmap,
    /// The names of their unbound `${…}`, which a VariableSet can turn into defects.
    literals: BTreeSet<String>,
    /// Whether the goal may depend on the ConfigMaps and Secrets of other bundles.
    pub(super) reads_undeclared_configs: bool,
    /// When one of the renderings is replaced although its input is the same.
    renews_at_unix_secs: Option<i64>,
}

impl Published {
    pub(super) fn of(renderings: &[(&Rendering, RoaringBitmap)], withheld: &RoaringBitmap) -> Self {
        let mut published = Self { clusters: withheld.clone(), ..Self::default() };
        for (rendering, clusters) in renderings {
            *published.by_variant.entry(rendering.variant).or_default() |= clusters;
            let literals = rendering.meta.objects.iter().flat_map(|object| &object.literals.references);
            published.literals.extend(literals.map(|literal| literal.name.clone()));
            published.reads_undeclared_configs |= !rendering.meta.undeclared_configs().is_empty();
        }
        published.renews_at_unix_secs =
            renderings.iter().filter_map(|(rendering, _)| rendering.meta.renews_at_unix_secs()).min();
        published.clusters |= published.by_variant.values().union();
        published
    }

    /// The clusters that have another rendering than in `before`, or that only one of the two has.
    pub(super) fn changes_since(&self, before: &Self) -> RoaringBitmap {
        self.by_variant.iter().fold(&self.clusters ^ &before.clusters, |changed, (variant, clusters)| {
            changed | before.by_variant.get(variant).map_or_else(|| clusters.clone(), |same| clusters - same)
        })
    }
}

impl GoalCache {
    /// Compares it with the goals that the caller really has. `differing` gets a bundle and the clusters that its goal
    /// should list. It returns those for which that is wrong, or `None` if there is no goal to amend.
    pub fn verify(&mut self, differing: impl Fn(&str, &RoaringBitmap) -> Option<RoaringBitmap>) {
        for (name, bundle) in &mut self.0 {
            match bundle.published.as_ref().and_then(|published| differing(name, &published.clusters)) {
                Some(clusters) => bundle.outdated |= clusters,
                None => bundle.published = None,
            }
        }
    }

    /// Members with errors are left out, because the errors cannot be traced back to single clusters.
    pub(super) fn insert(&mut self, name: &str, bundle: CachedBundle) {
        if bundle.members.failures.defects.is_empty() {
            self.0.insert(name.to_owned(), bundle);
        }
    }

    pub(super) fn set_published(&mut self, name: &str, published: Option<Arc<Published>>) {
        if let Some(bundle) = self.0.get_mut(name) {
            (bundle.published, bundle.outdated) = (published, RoaringBitmap::new());
        }
    }
}

/// Brings the entries of a cache up to date.
pub(super) struct CacheUpdate<'a> {
    now: Inputs<'a>,
    clusters: Clusters<'a>,
    previous: Option<(PreviousGoals<'a>, ClusterChanges<'a>)>,
    has_same_rules: bool,
}

impl<'a> CacheUpdate<'a> {
    pub(super) fn new(previous: Option<PreviousGoals<'a>>, now: Inputs<'a>, clusters: Clusters<'a>) -> Self {
        let previous = previous.filter(|PreviousGoals { inputs: before, .. }| {
            before.tools == now.tools
                && before.catalog.may == now.catalog.may
                && before.common.has_same_mode(now.common)
        });
        let has_same_rules = previous.is_some_and(|PreviousGoals { inputs: before, .. }| {
            before.common.has_same_rules(now.common) && have_same_policies_and_stages(before.catalog, now.catalog)
        });
        let previous = previous.map(|last| (last, ClusterChanges::between(last.inputs, now, clusters.index)));
        Self { now, clusters, previous, has_same_rules }
    }

    /// A bundle's entry for the new inputs, and whether they are the same as before for all its clusters.
    pub(super) fn bundle(&self, name: &str, item: &Declared<BundleSpec>, recipe: &Arc<Recipe>) -> (CachedBundle, bool) {
        let Self { now, clusters, .. } = *self;
        let known = self.previous.as_ref().and_then(|(PreviousGoals { inputs: before, cache }, changes)| {
            let known = cache.0.get(name)?;
            before.source_recipes.has_same(before.catalog, name, (recipe, now.catalog)).then_some((known, changes))
        });
        let Some((known, changes)) = known else {
            let mut members = Members::default();
            recipe.add_members(item, now.common, (clusters, clusters.index.all()), &mut members);
            return (CachedBundle { members: Arc::new(members), ..CachedBundle::default() }, false);
        };
        let providers = recipe.providers.iter().filter_map(|provider| Some(&provider.valid.as_ref()?.0.spec));
        let changed = changes.in_bundles(providers.chain([&item.spec]), has_chart(recipe));
        let mut bundle = known.clone();
        let is_due = |at: i64| at <= now.renderings.renewed_at_unix_secs;
        bundle.published.take_if(|published| {
            !self.has_same_rules
                || published.renews_at_unix_secs.is_some_and(is_due)
                || published.literals.iter().any(|name| changes.affects_variable(name))
        });
        if !changed.is_empty() {
            let members = Arc::make_mut(&mut bundle.members);
            let current_name = |number: u32| clusters.by_number.get(&number).map(|cluster| &*cluster.name);
            members.remove(&changed, |number| changes.earlier_name(number).or_else(|| current_name(number)));
            recipe.add_members(item, now.common, (clusters, &changed), members);
            bundle.outdated |= &changed;
        }
        (bundle, changed.is_empty())
    }
}

fn have_same_policies_and_stages(one: &Catalog, other: &Catalog) -> bool {
    let specs =
        [one, other].map(|catalog| Vec::from_iter(catalog.policies.iter().map(|(name, item)| (name, &item.spec))));
    std::ptr::eq(one, other) || specs[0] == specs[1] && one.stages() == other.stages()
}
