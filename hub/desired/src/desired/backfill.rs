//! Computes an earlier commit of one bundle for the clusters that are new to it (`backfill` in the state of `hub-core`).
//!
//! Files, defaults, overrides and variable sets come from that commit. Only the clusters are those of today: their labels,
//! their reports and the variables of their `Cluster`.
//!
//! **Invariant:** no shared value comes from a later commit. Where the commit alone does not determine them, a *witness*
//! is computed too: a similar peer, which must get exactly the pair that it has in the goal.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::goals::{BundleGoals, goals};
use super::input::{RenderInput, Tools};
use super::inputs::Inputs;
use super::renderings::Renderings;
use super::shared_configs::dependencies;
use super::source_recipes::SourceRecipes;
use super::variables::{ClusterFacts, SharedDeclarations, layers};
use crate::source::catalog::{Catalog, Guard, full_name};
use crate::source::selector::Index;

/// The catalogs at the heads of all sources.
pub struct Heads {
    /// The root source's first.
    pub catalogs: Vec<Arc<Catalog>>,
    /// The position of the bundle's source.
    pub own: usize,
}

pub struct EarlierCommit {
    bundle: String,
    catalog: Catalog,
    recipes: SourceRecipes,
    heads: Arc<Heads>,
    /// An invalid declaration had its last valid form, which is unknown now.
    has_defects: bool,
}

pub enum Progress {
    /// These must be rendered first.
    Missing(Vec<RenderInput>),
    Done(Box<BundleGoals>),
    /// The commit has no content for any of the clusters, for this reason.
    Failed(String),
}

impl EarlierCommit {
    /// `has_defects`: a declaration of the commit is invalid.
    #[must_use]
    pub fn new(bundle: &str, catalog: &Catalog, recipes: &SourceRecipes, has_defects: bool, heads: Arc<Heads>) -> Self {
        let head = heads.catalogs.get(heads.own);
        // A renamed bundle inherits revisions from commits that know only its old name.
        let renamed = head.and_then(|head| head.bundles.get(bundle)).into_iter();
        let mut old = renamed.flat_map(|item| item.spec.replaces.iter().map(|old| full_name(&item.source, old)));
        let old = old.find(|old| !catalog.bundles.contains_key(bundle) && catalog.bundles.contains_key(old));
        let bundle = old.unwrap_or_else(|| bundle.to_owned());
        let mut catalog = catalog.clone();
        catalog.clusters = head.map(|head| head.clusters.clone()).unwrap_or_default();
        let mut recipes = SourceRecipes { recipes: recipes.recipes.clone(), ..SourceRecipes::default() };
        // Its Pods may read their ConfigMaps and Secrets.
        let needed = catalog.bundles.get(&bundle).map(|item| dependencies(&catalog, item)).unwrap_or_default();
        recipes.recipes.retain(|name, _| *name == bundle || needed.contains(name));
        Self { bundle, catalog, recipes, heads, has_defects }
    }

    /// Takes the `Cluster` declarations from the commit too, to repeat what it gave the clusters of its time.
    #[must_use]
    pub fn with_clusters_of(mut self, catalog: &Catalog) -> Self {
        self.catalog.clusters.clone_from(&catalog.clusters);
        self
    }

    fn common(&self) -> SharedDeclarations<'_> {
        let all = self.heads.catalogs.iter().enumerate();
        SharedDeclarations::of(all.map(|(at, head)| if at == self.heads.own { &self.catalog } else { head }))
    }

    /// The witness of each newcomer that has one, by number; `None` if none is needed.
    #[must_use]
    pub fn witnesses(&self, newcomers: &[ClusterFacts], peers: &[ClusterFacts]) -> Option<BTreeMap<u32, u32>> {
        let item = self.catalog.bundles.get(&self.bundle)?;
        // The root may have had variable sets that are gone now.
        let shares_sets =
            self.heads.own > 0 || self.heads.catalogs.iter().skip(1).any(|other| !other.variable_sets.is_empty());
        if item.spec.variables.is_empty() || !(shares_sets || self.has_defects) {
            return None;
        }
        let index: Index = newcomers.iter().chain(peers).map(|cluster| (cluster.number, &cluster.labels)).collect();
        let common = self.common();
        let layers = layers(&common, item, &index);
        let shared =
            |cluster| Vec::from_iter(item.spec.variables.keys().map(|name| layers.shared_value(name, cluster)));
        let mut groups = BTreeMap::<_, Vec<&ClusterFacts>>::new();
        peers.iter().for_each(|peer| groups.entry(shared(peer)).or_default().push(peer));
        let mut witnesses = BTreeMap::new();
        for newcomer in newcomers {
            let own = shared(newcomer);
            let alike = groups
                .iter()
                .filter(|(values, _)| own.iter().zip(*values).all(|(own, other)| own.is_none() || own == other));
            let closest = alike.flat_map(|(_, members)| members).max_by_key(|peer| {
                newcomer.labels.iter().filter(|(key, value)| peer.labels.get(*key) == Some(value)).count()
            });
            witnesses.extend(closest.map(|peer| (newcomer.number, peer.number)));
        }
        Some(witnesses)
    }

    /// Call it again with the missing renderings.
    #[must_use]
    pub fn goals(&self, clusters: &[ClusterFacts], renderings: &Renderings, tools: &Tools) -> Progress {
        let common = &self.common();
        let inputs =
            Inputs { catalog: &self.catalog, common, source_recipes: &self.recipes, clusters, renderings, tools };
        let mut goals = goals(inputs, &Guard::default());
        if goals.rendering.contains(&self.bundle) && !goals.missing.is_empty() {
            return Progress::Missing(goals.missing);
        }
        let Some(bundle) = goals.bundles.remove(&self.bundle) else {
            let reason = goals.held.remove(&self.bundle);
            return Progress::Failed(reason.unwrap_or_else(|| "the bundle is missing or invalid".into()));
        };
        let names: BTreeMap<u32, &str> = clusters.iter().map(|cluster| (cluster.number, &*cluster.name)).collect();
        let mut missing = Vec::new();
        for part in &bundle.per_cluster.unrendered {
            let waiting = part.clusters.iter().filter_map(|(number, _)| names.get(number));
            missing.extend(waiting.map(|name| part.input_for(name)));
        }
        if missing.is_empty() { Progress::Done(Box::new(bundle)) } else { Progress::Missing(missing) }
    }
}
