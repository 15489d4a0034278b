//! Defines a bundle's recipe: the engine and input files for each target, and the additions of each override. A recipe
//! does not depend on which clusters exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Settings;

use super::collector::InputCollector;
use super::early_binding::{ListedVariables, NeededVariable};
use super::input::{Additions, Engine, InputFile, Patch, PinnedCopy, Values};
use super::remote::Remotes;
use super::tracked::TrackedTree;
use super::variables::ClusterFacts;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Declared, Defect};

/// Everything that one bundle is rendered from.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recipe {
    /// The bundle's full name.
    pub bundle: String,
    /// The bundle's folder, relative to the source's path; empty for its root.
    pub path: String,
    pub settings: Settings,
    /// The variables that only Helm values and paths get.
    pub(super) values_only: ListedVariables,
    /// Its paths with variables.
    pub(super) choices: Vec<PathChoice>,
    /// Without duplicates.
    pub(super) engine_inputs: Vec<EngineInput>,
    /// For each target, its index in `engine_inputs`.
    pub(super) targets: Vec<usize>,
    /// Patches for every cluster.
    pub(super) patches: Vec<Arc<Patch>>,
    /// One for each override, in order.
    pub(super) overrides: Vec<OverrideInput>,
    /// The bundles whose CRDs its charts can see.
    pub(super) providers: Vec<Arc<ProviderRecipe>>,
    /// The name of the credentials that decrypt the files of its source.
    pub decryption_key: Option<String>,
    /// The `may.namespaces` of its source; `None` for the root source.
    pub(super) source_namespaces: Option<Vec<String>>,
    /// Whether a symbolic link was met while collecting its files.
    pub(super) follows_links: bool,
    /// The names of all `${…}` in its values files, listed or not.
    pub(super) names_in_values: BTreeSet<String>,
}

/// An engine and the files that it reads.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct EngineInput {
    pub(super) engine: Engine,
    pub(super) additions: Additions,
    pub(super) files: Vec<InputFile>,
    /// The variables needed at render time.
    pub(super) needs: BTreeSet<NeededVariable>,
    /// The name and version of its Helm chart, for display.
    pub(super) chart: Option<String>,
    /// Set if it only stands for the matches of this entry of [`Recipe::choices`].
    pub(super) stands_for: Option<usize>,
    /// The entries of [`Recipe::choices`] for its values files.
    pub(super) choices: Vec<usize>,
}

/// A path with variables, and all that it can lead to.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PathChoice {
    pub(super) path: DeclaredPath,
    pub(super) names: Vec<String>,
    /// By path. The defects count only for the clusters that choose it.
    pub(super) matches: BTreeMap<String, Result<EngineInput, Vec<Defect>>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct DeclaredPath {
    pub(super) field: String,
    /// Relative to the source's path.
    pub(super) template: String,
    pub(super) role: PathRole,
    pub(super) is_optional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathRole {
    /// The folder of the manifests, chart or kustomization.
    Content,
    ValuesFile,
    Component,
}

impl PathChoice {
    pub(super) fn inputs(&self) -> impl Iterator<Item = &EngineInput> {
        self.matches.values().flatten()
    }
}

/// The additions of one override to a rendering.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct OverrideInput {
    pub(super) values: Vec<Values>,
    pub(super) api_versions: Vec<String>,
    /// The files of its components, and its values files.
    pub(super) files: Vec<InputFile>,
    pub(super) additions: Additions,
    pub(super) patches: Vec<Arc<Patch>>,
    pub(super) needs: BTreeSet<NeededVariable>,
    /// The index of the engine input that replaces the target's, if it sets a chart.
    pub(super) engine_input: Option<usize>,
    /// The entries of [`Recipe::choices`] for its values files and components.
    pub(super) choices: Vec<usize>,
}

impl OverrideInput {
    /// Adds the inputs of a values file or component.
    pub(super) fn add(&mut self, input: EngineInput) {
        self.additions.extend(&input.additions);
        self.files.extend(input.files);
        self.needs.extend(input.needs);
        self.choices.extend(input.choices);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
            && self.api_versions.is_empty()
            && self.patches.is_empty()
            && self.additions.components.is_empty()
            && self.engine_input.is_none()
    }
}

impl Recipe {
    /// Its engine inputs, and the matches of its paths with variables.
    pub(super) fn all_inputs(&self) -> impl Iterator<Item = &EngineInput> {
        self.engine_inputs.iter().chain(self.choices.iter().flat_map(PathChoice::inputs))
    }

    /// Whether a cluster can get such an engine.
    pub(super) fn may_use(&self, is_wanted: impl Fn(&Engine) -> bool) -> bool {
        self.engine_inputs.iter().any(|input| match input.stands_for.and_then(|index| self.choices.get(index)) {
            Some(choice) => choice.inputs().next().is_none() || choice.inputs().any(|found| is_wanted(&found.engine)),
            None => is_wanted(&input.engine),
        })
    }

    /// The engine input of a cluster that has this one from its target, and matches these overrides.
    pub(super) fn engine_input(&self, of_target: usize, overrides: &[usize]) -> Option<&EngineInput> {
        let replaced = overrides.iter().rev().find_map(|index| self.overrides.get(*index)?.engine_input);
        self.engine_inputs.get(replaced.unwrap_or(of_target))
    }

    /// The name and version of its Helm chart, unless a target has a kustomization. Overrides are not considered.
    #[must_use]
    pub fn chart(&self) -> Option<&str> {
        self.engine_inputs.first()?.chart.as_deref().filter(|_| self.targets.iter().all(|input| *input == 0))
    }

    #[must_use]
    pub fn has_chart_overrides(&self) -> bool {
        self.overrides.iter().any(|extra| extra.engine_input.is_some())
    }

    /// The name and version of a cluster's Helm chart.
    #[must_use]
    pub fn chart_of(&self, spec: &BundleSpec, cluster: &ClusterFacts) -> Option<&str> {
        let matching = spec.overrides.iter().enumerate().filter(|(_, extra)| cluster.is_selected(&extra.selector));
        let matching: Vec<usize> = matching.map(|(index, _)| index).collect();
        self.engine_input(0, &matching)?.chart.as_deref()
    }

    pub fn files(&self) -> impl Iterator<Item = &InputFile> {
        let own = self.all_inputs().flat_map(|input| input.files.iter().chain(input.additions.other_files()));
        own.chain(self.overrides.iter().flat_map(|extra| extra.files.iter().chain(extra.additions.other_files())))
    }

    /// The matches of its paths with variables that have a defect, and so list no files.
    pub(super) fn invalid_matches(&self) -> impl Iterator<Item = &String> {
        let matches = self.choices.iter().flat_map(|choice| &choice.matches);
        matches.filter(|(_, input)| input.is_err()).map(|(path, _)| path)
    }

    /// Whether the bundle has no manifests, chart or kustomization.
    #[must_use]
    pub fn has_no_files(&self) -> bool {
        self.all_inputs().all(|input| input.files.is_empty() && input.engine == Engine::Manifests)
    }

    /// The variables needed at render time.
    pub fn early_names(&self) -> impl Iterator<Item = &str> {
        let needs = self.all_inputs().map(|input| &input.needs).chain(self.overrides.iter().map(|extra| &extra.needs));
        let in_paths = self.choices.iter().flat_map(|choice| &choice.names);
        needs.flatten().map(|need| &need.name).chain(in_paths).map(String::as_str)
    }
}

/// A bundle that a chart's bundle depends on.
#[derive(Debug, PartialEq)]
pub(super) struct ProviderRecipe {
    pub(super) bundle: String,
    /// `None` while it has a defect.
    pub(super) valid: Option<(Declared<BundleSpec>, Arc<Recipe>)>,
}

/// The hub's settings for all bundles of a source.
#[derive(Clone, Copy, Debug)]
pub struct RecipeOptions<'a> {
    /// The Kubernetes version for renderings that no cluster's version can change.
    pub kube_version: &'a str,
    /// Whether the root source is a local path. Its authors then already have access to this machine.
    pub is_local: bool,
    /// The name of the credentials that decrypt the source's files.
    pub decryption_key: Option<&'a str>,
}

impl<'a> From<&'a str> for RecipeOptions<'a> {
    /// The rules for a remote source, with this Kubernetes version.
    fn from(kube_version: &'a str) -> Self {
        Self { kube_version, is_local: false, decryption_key: None }
    }
}

/// The result of building a recipe.
#[derive(Debug, Default)]
pub(super) struct RecipeBuild {
    pub(super) recipe: Recipe,
    pub(super) needed_files: BTreeSet<String>,
    pub(super) defects: Vec<Defect>,
    pub(super) notes: Vec<Defect>,
    /// The number of paths scanned for its charts.
    pub(super) scanned_paths: usize,
    pub(super) remotes: Remotes,
    pub(super) values_bytes: usize,
    /// Set for a bundle with `from`.
    pub(super) copy: Option<PinnedCopy>,
}

impl RecipeBuild {
    /// Returns its index, which an equal input shares.
    pub(super) fn add_engine_input(&mut self, input: EngineInput) -> usize {
        let inputs = &mut self.recipe.engine_inputs;
        inputs.iter().position(|known| *known == input).unwrap_or_else(|| {
            inputs.push(input);
            inputs.len() - 1
        })
    }

    /// Takes over a collector's defects, requests and counts.
    pub(super) fn absorb(&mut self, reader: &mut InputCollector<'_>) {
        self.needed_files.append(&mut reader.needed_files);
        self.defects.append(&mut reader.defects);
        self.scanned_paths += reader.scanned_paths;
        self.recipe.follows_links |= reader.has_links;
        self.recipe.names_in_values.append(&mut reader.names_in_values);
    }
}

#[derive(Clone, Copy)]
pub(super) struct RecipeBuilder<'a> {
    pub(super) item: &'a Declared<BundleSpec>,
    pub(super) snapshot: TrackedTree<'a>,
    /// The folders of all bundles. A bundle's files end where another bundle begins.
    pub(super) boundaries: &'a BTreeSet<String>,
    pub(super) rules: RecipeOptions<'a>,
}
