//! Expands a recipe into render inputs: one for each combination of target, overrides and early variables that some
//! cluster uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::bind::check_value;
use proto_model::{Digest, Variables};
use roaring::RoaringBitmap;
use serde_json::json;

use super::early_binding::NeededVariable;
use super::input::{Engine, Provider, RENDERER_VERSION, RenderInput, Tools};
use super::recipe::{OverrideInput, ProviderRecipe, Recipe};
use super::sops;
use super::supplied::{self, Need, Withheld};
use super::variables::{ClusterFacts, SharedDeclarations, fill_optional, layers, needed_variables, optional_names};
use crate::limits;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Declared, Defect};
use crate::source::selector::Index;

/// A render input and the clusters that use it.
#[derive(Clone, Debug, PartialEq)]
pub struct Combination {
    pub input: RenderInput,
    /// Empty if the bundle targets no cluster yet.
    pub clusters: RoaringBitmap,
}

/// All clusters, indexed by label and by number.
#[derive(Clone, Copy, Debug)]
pub struct Clusters<'a> {
    pub index: &'a Index,
    pub by_number: &'a BTreeMap<u32, &'a ClusterFacts>,
}

/// Distinguishes renderings: the index of the engine input, the matching overrides, the early variables and the names
/// among them that the cluster supplied.
type CombinationKey = (usize, Vec<usize>, Variables, BTreeSet<String>);

impl Recipe {
    /// The renderings that these clusters need. A bundle without clusters is rendered once with its defaults, so that
    /// its defects are still reported. Fails if an early variable is missing or invalid, or if there are too many
    /// combinations.
    pub fn combinations(
        &self,
        item: &Declared<BundleSpec>,
        common: &SharedDeclarations<'_>,
        clusters: Clusters<'_>,
        tools: &Tools,
    ) -> Result<Vec<Combination>, Vec<Defect>> {
        self.expand(item, common, clusters, tools).map(|(combinations, _)| combinations)
    }

    /// Like [`Self::combinations`], with the clusters that are in none of them for want of a value of their own.
    pub(super) fn expand(
        &self,
        item: &Declared<BundleSpec>,
        common: &SharedDeclarations<'_>,
        clusters: Clusters<'_>,
        tools: &Tools,
    ) -> Result<(Vec<Combination>, Withheld), Vec<Defect>> {
        let mut by_key: BTreeMap<CombinationKey, RoaringBitmap> = BTreeMap::new();
        let (mut defects, mut withheld) = (Vec::new(), Withheld::new());
        let layers = layers(common, item, clusters.index);
        for ((engine_input, overrides), members) in self.groups(item, clusters.index) {
            let needs = self.needs(engine_input, &overrides);
            if needs.is_empty() {
                by_key.insert((engine_input, overrides, Variables::default(), BTreeSet::new()), members);
                continue;
            }
            let optional = optional_names(needs.iter().map(|need| (&*need.name, need.has_default)));
            let open = needs.iter().map(Need::early).collect();
            for cluster in members.iter().filter_map(|number| clusters.by_number.get(&number)) {
                let mut table = needed_variables(&layers, needs.iter().map(|need| &*need.name), cluster);
                let own = supplied::add_to(&mut table, &open, &layers, cluster);
                let Ok(own) = own.map_err(|why| withheld.entry(why).or_default().insert(cluster.number)) else {
                    continue;
                };
                let table = fill_optional(table, &optional);
                if defects.len() < limits::DEFECTS_PER_BUNDLE_MAX {
                    defects.extend(variable_problems(&table, &needs).map(|problem| {
                        let message =
                            format!("cluster {}: {problem}; the variable is needed at render time", cluster.name);
                        item.defect("spec.variables", message)
                    }));
                }
                by_key.entry((engine_input, overrides.clone(), table, own)).or_default().insert(cluster.number);
            }
        }
        if by_key.len() > limits::RENDERINGS_PER_BUNDLE_MAX {
            defects.push(item.defect("spec.variables", too_many_renderings(by_key.len())));
        }
        if !defects.is_empty() {
            return Err(defects);
        }
        if by_key.is_empty() && withheld.is_empty() {
            let engine_input = self.targets.first().copied().unwrap_or_default();
            let needs = self.needs(engine_input, &[]);
            by_key.extend(
                defaults(item, &needs)
                    .map(|table| ((engine_input, Vec::new(), table, BTreeSet::new()), RoaringBitmap::new())),
            );
        }
        let combine = |(key, clusters)| Combination { input: self.input(key, tools), clusters };
        let mut all: Vec<Combination> = by_key.into_iter().map(combine).collect();
        for provider in &self.providers {
            provider.add_to(&mut all, common, clusters, tools);
        }
        for entry in &mut all {
            entry.input.digest = input_digest(&entry.input);
        }
        Ok((all, withheld))
    }

    /// Groups clusters by engine input and by the overrides that affect their rendering.
    fn groups(&self, item: &Declared<BundleSpec>, index: &Index) -> BTreeMap<(usize, Vec<usize>), RoaringBitmap> {
        let mut groups: BTreeMap<(usize, Vec<usize>), RoaringBitmap> = BTreeMap::new();
        let mut remaining = index.all().clone();
        for (target, engine_input) in item.spec.targets.iter().zip(&self.targets) {
            let members = index.select(&target.selector) & &remaining;
            remaining -= &members;
            if !members.is_empty() {
                *groups.entry((*engine_input, Vec::new())).or_default() |= members;
            }
        }
        for (position, override_spec) in item.spec.overrides.iter().enumerate() {
            if self.overrides.get(position).is_none_or(OverrideInput::is_empty) {
                continue;
            }
            let matched = index.select(&override_spec.selector);
            let before = std::mem::take(&mut groups);
            for ((engine_input, overrides), members) in before {
                let (with, without) = (&members & &matched, &members - &matched);
                if !with.is_empty() {
                    let mut overrides = overrides.clone();
                    overrides.push(position);
                    *groups.entry((engine_input, overrides)).or_default() |= with;
                }
                if !without.is_empty() {
                    *groups.entry((engine_input, overrides)).or_default() |= without;
                }
            }
        }
        groups
    }

    fn needs(&self, engine_input: usize, overrides: &[usize]) -> BTreeSet<NeededVariable> {
        let mut needs =
            self.engine_inputs.get(engine_input).map(|engine_input| engine_input.needs.clone()).unwrap_or_default();
        needs.extend(
            overrides.iter().filter_map(|index| self.overrides.get(*index)).flat_map(|extra| extra.needs.clone()),
        );
        needs
    }

    fn input(&self, (engine_input, overrides, early, supplied): CombinationKey, tools: &Tools) -> RenderInput {
        let engine_input = self.engine_inputs.get(engine_input).cloned().unwrap_or_default();
        let overrides: Vec<_> = overrides.iter().filter_map(|index| self.overrides.get(*index)).collect();
        let mut how = engine_input.engine;
        let (mut files, mut additions) = (engine_input.files, engine_input.additions);
        if let Engine::Helm(helm) = &mut how {
            helm.values.extend(overrides.iter().flat_map(|extra| extra.values.clone()));
            let is_encrypted = |path: &str| helm.values.iter().any(|layer| layer.encrypted_file() == Some(path));
            files.extend(
                overrides.iter().flat_map(|extra| &extra.files).filter(|file| is_encrypted(&file.path)).cloned(),
            );
            files.sort_by(|a, b| a.path.cmp(&b.path));
            files.dedup();
        }
        if matches!(how, Engine::Kustomize { .. }) {
            for extra in &overrides {
                files.extend(extra.files.iter().cloned());
                additions.extend(&extra.additions);
            }
            files.sort_by(|a, b| a.path.cmp(&b.path));
            files.dedup();
        }
        let mut patches = self.patches.clone();
        patches.extend(overrides.iter().flat_map(|extra| extra.patches.clone()));
        RenderInput {
            digest: Digest::default(),
            bundle: self.bundle.clone(),
            path: self.path.clone(),
            files,
            settings: self.settings.clone(),
            engine: how,
            patches,
            early,
            supplied,
            tools: tools.clone(),
            instance: None,
            additions,
            providers: Vec::new(),
            decryption_key: self.decryption_key.clone(),
        }
    }
}

impl ProviderRecipe {
    /// Gives each combination one rendering of this bundle from its own clusters. Splitting the combination by the
    /// renderings of its dependencies would multiply the renderings of every chart.
    fn add_to(&self, all: &mut [Combination], common: &SharedDeclarations<'_>, clusters: Clusters<'_>, tools: &Tools) {
        let own = self.valid.as_ref().and_then(|(item, recipe)| recipe.expand(item, common, clusters, tools).ok());
        // A provider that is withheld everywhere still has its CRDs. Rendering without them would delete objects.
        let own = own.filter(|(own, withheld)| !own.is_empty() || withheld.is_empty());
        let own: Option<Vec<_>> = own.map(|(own, _)| {
            own.into_iter().map(|combination| (combination.clusters, Arc::new(combination.input))).collect()
        });
        for combination in all {
            let mut provider = Provider { bundle: self.bundle.clone(), input: None };
            if let Some(own) = &own {
                let shared = own.iter().find(|(clusters, _)| !clusters.is_disjoint(&combination.clusters));
                let Some((_, input)) = shared.or(own.first()) else { continue };
                provider.input = Some(Arc::clone(input));
            }
            combination.input.providers.push(provider);
        }
    }
}

/// The bundle's defaults for the needed variables; `None` if one has no default.
fn defaults(item: &Declared<BundleSpec>, needs: &BTreeSet<NeededVariable>) -> Option<Variables> {
    let value = |need: &NeededVariable| {
        let spec = item.spec.variables.get(&need.name)?;
        Some((need.name.clone(), spec.default.as_ref()?.0.clone()))
    };
    needs.iter().map(value).collect::<Option<BTreeMap<_, _>>>().map(Variables)
}

/// Describes each needed variable that is missing or invalid in `table`.
fn variable_problems<'a>(
    table: &'a Variables,
    needs: &'a BTreeSet<NeededVariable>,
) -> impl Iterator<Item = String> + 'a {
    needs.iter().filter_map(|need| match table.0.get(&need.name) {
        None => Some(format!("variable {} has no value", need.name)),
        Some(value) if sops::in_text(value.text()) => {
            Some(format!("SOPS ciphertext is not decrypted, so variable {} has no plain value", need.name))
        }
        Some(value) => check_value(need.form, value).err().map(|error| format!("variable {} {error}", need.name)),
    })
}

fn input_digest(input: &RenderInput) -> Digest {
    let RenderInput {
        digest: _,
        instance: _,
        bundle,
        path,
        files,
        settings,
        engine: how,
        patches,
        early,
        supplied,
        tools,
        additions,
        providers,
        decryption_key,
    } = input;
    let how = match how {
        Engine::Manifests => json!("manifests"),
        Engine::Kustomize { root } => json!({"kustomize": root, "version": tools.kustomize}),
        Engine::Ansible(files) => json!({"ansible": files}),
        Engine::Helm(helm) => json!({"helm": helm, "version": tools.helm}),
    };
    let patched = (!patches.is_empty()).then_some(&tools.kustomize);
    let patches: Vec<String> = patches.iter().map(|patch| patch.digest.to_string()).collect();
    let inflated = (!additions.inflations.is_empty()).then_some(&tools.helm);
    let providers: Vec<_> =
        providers.iter().map(|item| (&item.bundle, item.input.as_ref().map(|input| input.digest))).collect();
    let key = json!([how, settings, path, patches, patched, early.0, additions, inflated, providers]);
    let head = [&b"rendering"[..], &RENDERER_VERSION.to_be_bytes()].map(<[u8]>::to_vec);
    // Sources share the cache. One that copies another's encrypted files must not get that source's rendering.
    let key = match decryption_key {
        Some(name) => json!([key, bundle.split_once('/').map(|(source, _)| source), name]),
        None => key,
    };
    let key = if supplied.is_empty() { key } else { json!([key, supplied]) };
    let key = key.to_string().into_bytes();
    let files = files.iter().flat_map(|file| [file.path.as_bytes(), file.id.as_bytes()]);
    Digest::of_parts(head.iter().map(Vec::as_slice).chain([&*key]).chain(files))
}

fn too_many_renderings(found: usize) -> String {
    format!(
        "the bundle's clusters need {found} different renderings, and the limit is {}; use variables in Helm values and \
         Kustomize generators only where a template computes on them, and leave the rest to be substituted in the cluster",
        limits::RENDERINGS_PER_BUNDLE_MAX
    )
}
