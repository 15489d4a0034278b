//! Computes the desired state: the files that each bundle is rendered from, and the variant and variables that each
//! cluster should run.
//!
//! There are two pure steps, and the caller renders between them. [`source_recipes()`] builds a *recipe* for each bundle,
//! which lists its input files. Each *combination* of target, overrides and early variables that some cluster uses is
//! one rendering, identified by a digest and listed in a [`RenderPlan`]. [`goals`] then assigns the renderings to clusters.
//!
//! Imports run one way: `render_plan`, `goals` → `shared_configs` → `goal_cache` → `renderings` → `combination`, `source_recipes` → `builder` →
//! `ansible`, `manifests`, `patch`, `kustomization`, `chart` → `recipe`, `collector` → `input`, `meta`, `variables`, `paths`.
//!
//! **Invariant:** the input files of a rendering are known before any program runs, and results whose inputs did not
//! change are not recomputed.
//!
//! **Invariant:** a bundle with any defect is in `held` and keeps its previous goal. A bundle that is in neither
//! `bundles` nor `held` is no longer declared. `failures` decides what holds only some clusters instead.

mod ansible;
pub mod backfill;
mod builder;
mod bundle_limit;
mod chart;
mod chosen_paths;
mod cluster_changes;
mod collector;
mod combination;
mod configs;
pub mod early_binding;
mod exclusions;
mod facts;
mod failures;
mod forbidden;
mod from;
mod goal_cache;
mod goals;
pub mod health;
mod helm_ignore;
mod input;
mod inputs;
mod kind_entries;
mod kind_typos;
pub mod kube_version;
mod kustomization;
mod label_typos;
mod late_values;
mod link_holds;
mod literals;
mod live_fields;
pub mod lock;
mod manifests;
pub mod meta;
mod no_effect;
pub mod object_labels;
mod override_digests;
mod patch;
mod path_matches;
mod paths;
mod previous_plan;
mod providers;
mod recipe;
pub mod remote;
mod render_plan;
mod renderings;
mod resolver;
mod settings;
mod shared_configs;
mod site_dependencies;
pub mod sops;
mod source_recipes;
mod touched;
mod tracked;
mod unlisted_variables;
mod unread_files;
mod unread_manifests;
mod unused;
mod variable_checks;
mod variables;
pub mod vendored;
mod walk;

pub use bundle_limit::DeployedBundles;
pub use chart::read_chart_file;
pub use combination::{Clusters, Combination};
pub use exclusions::unused_patterns;
pub use facts::used_facts;
pub use forbidden::forbidden_objects;
pub use goal_cache::{GoalCache, PreviousGoals};
pub use goals::{BundleGoals, Goals, PairContent, PerCluster, VariantWithChecks, goals, goals_after};
pub use helm_ignore::HelmIgnore;
pub use input::{
    Additions, AnsibleFile, Base, BrokenLink, Chart, Engine, Helm, Inflation, InputFile, Instance, KubeVersionSource,
    LateValues, Patch, PinnedCopy, Provider, Purpose, RENDERER_VERSION, RefusedValues, RenderInput, Subchart, Tools,
    Values,
};
pub use inputs::Inputs;
pub use kind_entries::unmatched_kinds;
pub use kustomization::{NAMES as KUSTOMIZATION_NAMES, base_files, is_chart_generator, is_ksops, read_kustomization};
pub use late_values::listed_name;
pub use meta::{Contents, ObjectMeta, VariantMeta, playbook_identity};
pub use no_effect::{unknown_labels, unused_policies};
pub use override_digests::{OverrideDigest, changed_overrides};
pub use paths::join as resolve;
pub use previous_plan::PreviousPlan;
pub use recipe::{Recipe, RecipeOptions};
pub use render_plan::RenderPlan;
pub use renderings::{RenderFailure, Rendering, Renderings, Unrendered};
pub use resolver::ASSUMED_PREFIX;
pub use source_recipes::{RecipePasses, SourceRecipes, source_recipes};
pub use touched::{CommitInputs, KnownClusters};
pub use unlisted_variables::unlisted_variables;
pub use unread_files::UnreadFiles;
pub use unused::unused;
pub use variables::{ClusterFacts, Layers, Resolved, SharedDeclarations, layers};

#[cfg(test)]
mod cache_tests;
#[cfg(test)]
mod fact_tests;
#[cfg(test)]
mod failure_tests;
#[cfg(test)]
mod source_tests;
#[cfg(test)]
mod supplied_tests;
#[cfg(test)]
mod tests;
