//! What every cluster should run: which files each bundle is rendered from, and for each cluster
//! the variant and the variables it should end up with.
//!
//! The shell around it does the work between the two: [`wanted`] says what to render and under
//! which digest, the shell renders what is new, and [`goals`] puts clusters and renderings
//! together.
//!
//! **Invariant:** a bundle of which anything is wrong is in `held`, and its goal stays what it
//! was. A bundle that is neither in `bundles` nor in `held` is no longer declared.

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
mod unread_files;
mod unused;
mod variables;
mod source_recipes;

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
pub use unread_files::unlisted;
pub use unused::unused;
pub use variables::{Common, Layer, Layers, Resolved, layers, needed_variables};
pub use source_recipes::{Rules, Turns, Wanted, wanted};

#[cfg(test)]
mod tests;
