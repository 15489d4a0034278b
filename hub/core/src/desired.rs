//! Computes the desired state: the files that each bundle is rendered from, and the variant and variables that each
//! cluster should run.
//!
//! There are two pure steps, and the caller renders between them. [`source_recipes()`] builds a *recipe* for each bundle,
//! which lists its input files. Each *combination* of target, overrides and early variables that some cluster uses is
//! one rendering, identified by a digest. [`goals`] then assigns the renderings to clusters.
//!
//! **Invariant:** the input files of a rendering are known before any program runs, and results whose inputs did not
//! change are not recomputed.
//!
//! **Invariant:** a bundle with any defect is in `held` and keeps its previous goal. A bundle that is in neither
//! `bundles` nor `held` is no longer declared.

mod chart;
mod combination;
pub mod early_binding;
mod forbidden;
mod goals;
pub mod health;
mod input;
mod kustomization;
pub mod lock;
pub mod meta;
mod patch;
mod paths;
mod providers;
pub mod publish;
mod recipe;
pub mod remote;
mod settings;
pub mod sops;
mod source_recipes;
mod unread_files;
mod unused;
mod variables;

pub use combination::{Clusters, Combination, Tools};
pub use forbidden::forbidden;
pub use goals::{
    BundleGoals, Checked, ClusterFacts, Goals, Inputs, Last, PairContent, Rendering, Renderings, goals, goals_after,
};
pub use input::{
    Additions, Base, Chart, Helm, How, Inflation, InputFile, Instance, Provider, RENDERER_VERSION, RenderInput,
    Subchart,
};
pub use kustomization::base_files;
pub use meta::{ObjectMeta, VariantMeta};
pub use patch::Patch;
pub use recipe::Recipe;
pub use source_recipes::{Rules, Turns, Wanted, wanted};
pub use unread_files::unlisted;
pub use unused::unused;
pub use variables::{Common, Layer, Layers, Resolved, layers, needed_variables};

#[cfg(test)]
mod source_tests;
#[cfg(test)]
mod tests;
