//! Carries the render inputs of unchanged bundles over to the next commit, so that only the others are planned.

use std::sync::Arc;

use proto_model::Digest;

use super::goals::Inputs;
use super::input::Tools;
use super::source_recipes::SourceRecipes;
use super::variables::{ClusterFacts, SharedDeclarations};
use crate::source::catalog::Catalog;

/// A plan that was made from the declarations of one source alone.
#[derive(Debug, Default)]
pub struct PreviousPlan {
    pub catalog: Arc<Catalog>,
    pub recipes: Arc<SourceRecipes>,
    pub clusters: Vec<ClusterFacts>,
    pub tools: Tools,
    /// The inputs of the shared round, each with its bundle. Sorted by bundle.
    pub shared: Vec<(Digest, String)>,
}

impl PreviousPlan {
    /// Returns the part of `shared` that `now` has too, and the recipes that are left to plan. A bundle is carried over
    /// only if `is_complete` holds for all its inputs.
    pub fn carry_over(
        self,
        now: Inputs<'_>,
        is_complete: impl Fn(&Digest) -> bool,
    ) -> (Vec<(Digest, String)>, SourceRecipes) {
        let has_same_declarations = std::ptr::eq(&*self.catalog, now.catalog)
            || self.catalog.may == now.catalog.may && SharedDeclarations::of([&*self.catalog]) == *now.common;
        let is_comparable = has_same_declarations && self.clusters == now.clusters && self.tools == *now.tools;
        let (mut kept, mut rest) = (Vec::with_capacity(self.shared.len()), SourceRecipes::default());
        let mut earlier = self.shared.into_iter().filter(|_| is_comparable).peekable();
        let mut old_recipes = self.recipes.recipes.values();
        for (name, recipe) in &now.source_recipes.recipes {
            let first = kept.len();
            while let Some(input) = earlier.next_if(|(_, bundle)| bundle <= name) {
                if input.1 == *name {
                    kept.push(input);
                }
            }
            let is_shared = old_recipes.next().is_some_and(|old| Arc::ptr_eq(old, recipe));
            let is_kept = kept.len() > first
                && (is_shared || self.recipes.has_same(&self.catalog, name, (recipe, now.catalog)))
                && kept[first..].iter().all(|(input, _)| is_complete(input));
            if !is_kept {
                kept.truncate(first);
                rest.recipes.insert(name.clone(), Arc::clone(recipe));
            }
        }
        (kept, rest)
    }
}
