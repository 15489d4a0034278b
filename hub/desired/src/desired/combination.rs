//! Expands a recipe into render inputs: one for each combination of target, overrides and early variables that some
//! cluster uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::{Digest, Variables};
use roaring::RoaringBitmap;
use serde_json::json;

use super::chosen_paths::ChosenPaths;
use super::early_binding::NeededVariable;
use super::failures::Failures;
use super::input::{Engine, LateValues, Provider, RENDERER_VERSION, RenderInput, Tools};
use super::recipe::{EngineInput, OverrideInput, ProviderRecipe, Recipe};
use super::resolver::{ClusterValues, Need, Resolver};
use super::variable_checks::early_problems;
use super::variables::{ClusterFacts, Layers, SharedDeclarations, layers, needed_variables};
use super::{facts, late_values, providers};
use crate::limits;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, Defect};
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

/// Owns the indices of [`Clusters`].
pub(super) struct ClusterIndices<'a> {
    index: Index,
    by_number: BTreeMap<u32, &'a ClusterFacts>,
}

impl<'a> ClusterIndices<'a> {
    /// Of the clusters that the source may target.
    pub(super) fn of(catalog: &Catalog, all: &'a [ClusterFacts]) -> Self {
        let visible = all.iter().filter(|cluster| catalog.can_target(&cluster.labels));
        let by_number: BTreeMap<u32, &ClusterFacts> = visible.map(|cluster| (cluster.number, cluster)).collect();
        Self { index: by_number.values().map(|cluster| (cluster.number, &cluster.labels)).collect(), by_number }
    }

    pub(super) fn clusters(&self) -> Clusters<'_> {
        Clusters { index: &self.index, by_number: &self.by_number }
    }
}

/// The parts of a recipe that a cluster gets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Parts {
    engine_input: usize,
    overrides: Vec<usize>,
    paths: ChosenPaths,
    /// The positions in the recipe's settings of the dependencies that select other clusters, in ascending order.
    unselected_dependencies: Vec<usize>,
}

/// Distinguishes renderings.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct CombinationKey {
    parts: Parts,
    early: Variables,
    /// The names in `early` that the cluster supplied.
    supplied: BTreeSet<String>,
}

/// The clusters of each engine input and list of overrides.
type Groups = BTreeMap<(usize, Vec<usize>), RoaringBitmap>;
/// The clusters of each rendering and of its baseline, if it has one.
type Renderings = BTreeMap<(CombinationKey, Option<CombinationKey>), RoaringBitmap>;
/// The name and the late values of each cluster, by its number.
type LateByCluster = BTreeMap<u32, (String, Vec<String>)>;

/// A bundle's clusters, by the rendering that they need. A cluster's place depends on no other cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Members {
    by_key: BTreeMap<(CombinationKey, Option<CombinationKey>), SameRendering>,
    /// The targeted clusters that wait for no fact.
    ready: RoaringBitmap,
    /// The clusters that need no rendering for want of a value or a fact.
    pub(super) failures: Failures,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct SameRendering {
    clusters: RoaringBitmap,
    /// As in [`LateValues::clusters`].
    late: OrdMap<String, Vec<String>>,
}

impl Members {
    /// `name_of` gives the name that a cluster was added with.
    pub(super) fn remove<'a>(&mut self, clusters: &RoaringBitmap, name_of: impl Fn(u32) -> Option<&'a str>) {
        self.by_key.retain(|_, same| {
            let own = &same.clusters & clusters;
            same.clusters -= &own;
            for name in own.iter().filter_map(&name_of) {
                same.late.remove(name);
            }
            !same.clusters.is_empty()
        });
        self.ready -= clusters;
        self.failures.retain(&(self.failures.clusters() - clusters));
    }
}

impl Recipe {
    /// The renderings that these clusters need. A bundle without clusters is rendered once with its defaults, so that
    /// its defects are still reported. Fails if early variables hold the whole bundle, or if there are too many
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

    /// Like [`Self::combinations`], with all clusters that the bundle targets.
    fn expand(
        &self,
        item: &Declared<BundleSpec>,
        common: &SharedDeclarations<'_>,
        clusters: Clusters<'_>,
        tools: &Tools,
    ) -> Result<(Vec<Combination>, Members), Vec<Defect>> {
        let mut members = Members::default();
        self.add_members(item, common, (clusters, clusters.index.all()), &mut members);
        Ok((self.combine(item, common, clusters, tools, &members)?, members))
    }

    /// Adds those of `added` that the bundle targets. `members` must have none of them.
    pub(super) fn add_members(
        &self,
        item: &Declared<BundleSpec>,
        common: &SharedDeclarations<'_>,
        (clusters, added): (Clusters<'_>, &RoaringBitmap),
        members: &mut Members,
    ) {
        let mut by_key: BTreeMap<CombinationKey, RoaringBitmap> = BTreeMap::new();
        let mut late = LateByCluster::new();
        let layers = layers(common, item, clusters.index);
        let mut groups = self.groups(item, clusters, added);
        // Without a hub, an override that depends on an unknown fact is left out.
        if !layers.uses_examples() {
            take_waiting(&item.spec, clusters, &mut groups, &mut members.failures);
        }
        groups.values().for_each(|group| members.ready |= group);
        let groups = self.split_by_paths(item, &layers, clusters, groups, &mut members.failures);
        for (parts, group) in split_by_dependencies(&item.spec, clusters.index, groups) {
            let needs = self.needs(&parts);
            if needs.is_empty() {
                by_key.insert(CombinationKey { parts, ..CombinationKey::default() }, group);
                continue;
            }
            let late_names = late_values::names(&item.spec, &needs);
            let resolver =
                Resolver::new(&layers, needs.iter().map(|need| Need::early(need, late_names.contains_key(&need.name))));
            for cluster in group.iter().filter_map(|number| clusters.by_number.get(&number)) {
                let values = early_values(item, &resolver, &needs, cluster, &mut members.failures);
                let Some(ClusterValues { mut table, supplied: own }) = values else { continue };
                if !late_names.is_empty() {
                    let values = late_values::take(&mut table, &late_names, &own);
                    late.insert(cluster.number, (cluster.name.clone(), values));
                }
                let key = CombinationKey { parts: parts.clone(), early: table, supplied: own };
                by_key.entry(key).or_default().insert(cluster.number);
            }
        }
        for (key, group) in split_by_facts(&item.spec, &layers, clusters, by_key) {
            let same = members.by_key.entry(key).or_default();
            same.late.extend(group.iter().filter_map(|number| late.remove(&number)));
            same.clusters |= group;
        }
    }

    /// The renderings of the members. Fails like [`Self::combinations`].
    pub(super) fn combine(
        &self,
        item: &Declared<BundleSpec>,
        common: &SharedDeclarations<'_>,
        clusters: Clusters<'_>,
        tools: &Tools,
        members: &Members,
    ) -> Result<Vec<Combination>, Vec<Defect>> {
        let default_key = members.ready.is_empty().then(|| self.default_key(item)).flatten();
        let default_key = default_key.map(|key| (key, None));
        let count = members.by_key.len() + usize::from(default_key.is_some());
        if count > limits::RENDERINGS_PER_BUNDLE_MAX {
            let defect = item.defect("spec.variables", too_many_renderings(count));
            return Err([&members.failures.defects[..], &[defect]].concat());
        }
        if members.failures.hold_bundle(common, count > 0) {
            return Err(members.failures.defects.clone());
        }
        let keys = members.by_key.clone().into_iter().chain(default_key.map(|key| (key, SameRendering::default())));
        let mut all = Vec::new();
        for ((key, baseline), SameRendering { clusters, late }) in keys {
            let mut names = late_values::names(&item.spec, &self.needs(&key.parts));
            let mut input = self.input(key, tools);
            input.baseline = baseline.map(|key| Arc::new(self.input(key, tools)));
            names.retain(|name, _| !input.early.0.contains_key(name));
            if !names.is_empty() {
                input.set_late(LateValues { names, clusters: late, ..LateValues::default() });
            }
            all.push(Combination { input, clusters });
        }
        let dependents = providers::dependents(item, self, clusters.index);
        for provider in &self.providers {
            let dependents = dependents.get(&provider.bundle).unwrap_or(clusters.index.all());
            let users =
                all.iter_mut().filter(|entry| entry.clusters.is_empty() || !entry.clusters.is_disjoint(dependents));
            provider.add_to(users, common, clusters, tools);
        }
        all.iter_mut().for_each(|entry| set_digests(&mut entry.input));
        late_values::cover(all.iter_mut().map(|entry| &mut entry.input));
        Ok(all)
    }

    /// The rendering of a bundle without clusters; `None` if a variable has no default.
    fn default_key(&self, item: &Declared<BundleSpec>) -> Option<CombinationKey> {
        let engine_input = self.targets.first().copied().unwrap_or_default();
        let default = |name: &str| Some(item.spec.variables.get(name)?.default.as_ref()?.0.text().to_owned());
        let paths = self.choose_paths(item, engine_input, &[], default).ok()?;
        let parts = Parts { engine_input, paths, ..Parts::default() };
        Some(CombinationKey { early: defaults(item, &self.needs(&parts))?, parts, supplied: BTreeSet::new() })
    }

    /// Splits the groups by the files that their variables choose, and withholds the clusters that lack one.
    fn split_by_paths(
        &self,
        item: &Declared<BundleSpec>,
        layers: &Layers<'_>,
        clusters: Clusters<'_>,
        groups: Groups,
        failures: &mut Failures,
    ) -> BTreeMap<Parts, RoaringBitmap> {
        let mut split: BTreeMap<Parts, RoaringBitmap> = BTreeMap::new();
        for ((engine_input, overrides), group) in groups {
            let parts = |paths| Parts { engine_input, overrides: overrides.clone(), paths, ..Parts::default() };
            if self.choices.is_empty() {
                split.insert(parts(ChosenPaths::new()), group);
                continue;
            }
            for cluster in group.iter().filter_map(|number| clusters.by_number.get(&number)) {
                let value_of = |name: &str| Some(layers.value(name, cluster)?.text().to_owned());
                match self.choose_paths(item, engine_input, &overrides, value_of) {
                    Ok(paths) => drop(split.entry(parts(paths)).or_default().insert(cluster.number)),
                    Err(defects) => failures.reject(cluster, defects),
                }
            }
        }
        split
    }

    /// Groups clusters by engine input and by the overrides that affect their rendering.
    fn groups(&self, item: &Declared<BundleSpec>, clusters: Clusters<'_>, added: &RoaringBitmap) -> Groups {
        let (Clusters { index, by_number }, mut groups) = (clusters, Groups::new());
        let mut remaining = index.all() & added;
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
            let selector = &override_spec.selector;
            let matched: RoaringBitmap = match selector.uses_facts() {
                true => {
                    added.iter().filter(|at| by_number.get(at).is_some_and(|one| one.is_selected(selector))).collect()
                }
                false => index.select(selector),
            };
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

    fn needs(&self, parts: &Parts) -> BTreeSet<NeededVariable> {
        let chosen = parts.paths.keys().filter_map(|index| self.chosen(*index, &parts.paths));
        let inputs = chosen.chain(self.engine_input(parts.engine_input, &parts.overrides));
        let overrides = parts.overrides.iter().filter_map(|index| self.overrides.get(*index));
        inputs.flat_map(|input| &input.needs).chain(overrides.flat_map(|extra| &extra.needs)).cloned().collect()
    }

    /// The engine input with the values, components and API versions of the overrides, and with its paths filled in.
    fn merged(&self, parts: &Parts, overrides: &[&OverrideInput]) -> EngineInput {
        let own = self.engine_input(parts.engine_input, &parts.overrides);
        let chosen = own.and_then(|own| self.chosen(own.stands_for?, &parts.paths));
        let mut input = chosen.or(own).cloned().unwrap_or_default();
        for extra in overrides {
            match &mut input.engine {
                Engine::Helm(helm) => {
                    helm.values.extend(extra.values.iter().cloned());
                    let is_values = |path: &str| extra.values.iter().any(|layer| layer.file() == Some(path));
                    input.files.extend(extra.files.iter().filter(|file| is_values(&file.path)).cloned());
                }
                Engine::Kustomize { .. } => {
                    input.files.extend(extra.files.iter().cloned());
                    input.additions.extend(&extra.additions);
                }
                Engine::Manifests | Engine::Ansible(_) => {}
            }
            input.choices.extend(&extra.choices);
        }
        if matches!(input.engine, Engine::Helm(_) | Engine::Kustomize { .. }) {
            self.fill_paths(&mut input, &parts.paths);
            input.files.sort_by(|a, b| a.path.cmp(&b.path));
            input.files.dedup();
        }
        let own = if let Engine::Helm(helm) = &mut input.engine { Some(&mut **helm) } else { None };
        for helm in input.additions.inflations.iter_mut().map(|item| &mut item.helm).chain(own) {
            helm.api_versions.extend(overrides.iter().flat_map(|extra| &extra.api_versions).cloned());
        }
        input
    }

    fn input(&self, CombinationKey { parts, early, supplied }: CombinationKey, tools: &Tools) -> RenderInput {
        let overrides: Vec<_> = parts.overrides.iter().filter_map(|index| self.overrides.get(*index)).collect();
        let EngineInput { engine, files, additions, .. } = self.merged(&parts, &overrides);
        let mut patches = self.patches.clone();
        patches.extend(overrides.iter().flat_map(|extra| extra.patches.clone()));
        let mut settings = self.settings.clone();
        for position in parts.unselected_dependencies.iter().rev() {
            settings.depends_on.remove(*position);
        }
        RenderInput {
            digest: Digest::default(),
            bundle: self.bundle.clone(),
            path: self.path.clone(),
            files,
            settings,
            engine,
            patches,
            early,
            values_only: self.values_only.clone(),
            supplied,
            tools: tools.clone(),
            late: None,
            baseline: None,
            instance: None,
            additions,
            providers: Vec::new(),
            decryption_key: self.decryption_key.clone(),
            source_namespaces: self.source_namespaces.clone(),
        }
    }
}

impl ProviderRecipe {
    /// Gives each combination one rendering of this bundle from its own clusters. Splitting the combination by the
    /// renderings of its dependencies would multiply the renderings of every chart.
    fn add_to<'a>(
        &self,
        all: impl Iterator<Item = &'a mut Combination>,
        common: &SharedDeclarations<'_>,
        clusters: Clusters<'_>,
        tools: &Tools,
    ) {
        let own = self.valid.as_ref().and_then(|(item, recipe)| recipe.expand(item, common, clusters, tools).ok());
        // A provider that is withheld everywhere still has its CRDs. Rendering without them would delete objects.
        let own = own.filter(|(own, members)| !own.is_empty() || members.failures.clusters().is_empty());
        let own: Option<Vec<_>> = own.map(|(own, _)| {
            own.into_iter()
                .map(|combination| (combination.clusters, Arc::new(combination.input.without_late_values())))
                .collect()
        });
        for combination in all {
            let mut provider = Provider { bundle: self.bundle.clone(), input: None, fallbacks: Vec::new() };
            if let Some(own) = &own {
                let has_shared = own.iter().any(|(clusters, _)| !clusters.is_disjoint(&combination.clusters));
                let usable =
                    own.iter().filter(|(clusters, _)| !has_shared || !clusters.is_disjoint(&combination.clusters));
                let mut inputs = usable.map(|(members, input)| {
                    // The facts of one cluster must not change the rendering of another.
                    let is_own = combination.input.baseline.is_some() && combination.clusters.is_subset(members);
                    input.baseline.as_ref().filter(|_| !is_own).unwrap_or(input)
                });
                let Some(first) = inputs.next() else { continue };
                let mut seen = BTreeSet::from([first.digest]);
                let others = inputs.filter(|input| seen.insert(input.digest));
                provider.fallbacks = others.take(limits::PROVIDER_FALLBACKS_MAX).cloned().collect();
                provider.input = Some(Arc::clone(first));
            }
            combination.input.providers.push(provider);
        }
    }
}

/// Removes the clusters that wait for a fact.
fn take_waiting(spec: &BundleSpec, clusters: Clusters<'_>, groups: &mut Groups, failures: &mut Failures) {
    for members in groups.values_mut().filter(|_| spec.used_facts().next().is_some()) {
        for cluster in members.clone().into_iter().filter_map(|number| clusters.by_number.get(&number)) {
            if let Some(reason) = facts::missing(spec, cluster) {
                failures.await_report(cluster.number, reason);
                members.remove(cluster.number);
            }
        }
    }
    groups.retain(|_, members| !members.is_empty());
}

/// Splits each key by its baseline.
fn split_by_facts(
    spec: &BundleSpec,
    layers: &Layers<'_>,
    clusters: Clusters<'_>,
    by_key: BTreeMap<CombinationKey, RoaringBitmap>,
) -> Renderings {
    let (mut split, selects) = (Renderings::new(), spec.overrides.iter().any(|one| one.selector.uses_facts()));
    for (key, members) in by_key {
        if members.is_empty() || !selects {
            *split.entry((key, None)).or_default() |= members;
            continue;
        }
        for cluster in members.iter().filter_map(|number| clusters.by_number.get(&number).copied()) {
            let (name, labels) = (cluster.name.clone(), cluster.labels.clone());
            let plain = ClusterFacts { number: cluster.number, name, labels, ..ClusterFacts::default() };
            let mut by_labels = key.clone();
            let is_selected =
                |index: &usize| spec.overrides.get(*index).is_some_and(|one| plain.is_selected(&one.selector));
            by_labels.parts.overrides.retain(is_selected);
            by_labels.early.0.extend(needed_variables(layers, key.early.0.keys().map(String::as_str), &plain).0);
            let baseline = Some(by_labels).filter(|baseline| *baseline != key);
            split.entry((key.clone(), baseline)).or_default().insert(cluster.number);
        }
    }
    split
}

/// Splits the groups by the dependencies that select their clusters.
fn split_by_dependencies(
    spec: &BundleSpec,
    index: &Index,
    mut groups: BTreeMap<Parts, RoaringBitmap>,
) -> BTreeMap<Parts, RoaringBitmap> {
    let in_same_cluster = spec.depends_on.iter().filter(|dependency| dependency.same_label.is_none());
    for (position, dependency) in in_same_cluster.enumerate() {
        let Some(selector) = &dependency.selector else { continue };
        let selected = index.select(selector);
        for (mut parts, members) in std::mem::take(&mut groups) {
            groups.insert(parts.clone(), &members & &selected);
            parts.unselected_dependencies.push(position);
            groups.insert(parts, members - &selected);
        }
        groups.retain(|_, members| !members.is_empty());
    }
    groups
}

/// A cluster's values for the renderer; `None` after a failure.
fn early_values(
    item: &Declared<BundleSpec>,
    resolver: &Resolver<'_>,
    needs: &BTreeSet<NeededVariable>,
    cluster: &ClusterFacts,
    failures: &mut Failures,
) -> Option<ClusterValues> {
    let values = resolver.resolve(cluster).map_err(|reason| failures.await_report(cluster.number, reason)).ok()?;
    let problems: Vec<String> = early_problems(&values.table, needs).collect();
    let Some(first) = problems.first() else { return Some(values) };
    failures.withhold(&[cluster.number].into(), format!("{first}; set it for this cluster in Git"));
    if failures.defects.len() < limits::DEFECTS_PER_BUNDLE_MAX {
        failures.defects.extend(problems.iter().map(|problem| {
            let message = format!("cluster {}: {problem}; the variable is needed at render time", cluster.name);
            item.defect("spec.variables", message)
        }));
    }
    None
}

/// The bundle's defaults for the needed variables; `None` if one has no default.
fn defaults(item: &Declared<BundleSpec>, needs: &BTreeSet<NeededVariable>) -> Option<Variables> {
    let value = |need: &NeededVariable| {
        let spec = item.spec.variables.get(&need.name)?;
        Some((need.name.clone(), spec.default.as_ref()?.0.clone()))
    };
    needs.iter().map(value).collect::<Option<BTreeMap<_, _>>>().map(Variables)
}

/// The digest covers the baseline, because a cached rendering has passed only the comparison with its own.
fn set_digests(input: &mut RenderInput) {
    input.digest = input_digest(input);
    let Some(baseline) = input.baseline.as_mut().map(Arc::make_mut) else { return };
    baseline.providers.clone_from(&input.providers);
    for provider in baseline.providers.iter_mut().filter_map(|provider| provider.input.as_mut()) {
        if let Some(plain) = provider.baseline.clone() {
            *provider = plain;
        }
    }
    baseline.digest = input_digest(baseline);
    if baseline.digest != input.digest {
        input.digest = Digest::of_parts([&input.digest.0[..], &baseline.digest.0[..]]);
    }
}

fn input_digest(input: &RenderInput) -> Digest {
    let RenderInput {
        digest: _,
        baseline: _,
        instance: _,
        bundle,
        path,
        files,
        settings,
        engine: how,
        patches,
        early,
        values_only,
        supplied,
        late,
        tools,
        additions,
        providers,
        decryption_key,
        source_namespaces,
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
        providers.iter().map(|item| (&item.bundle, Vec::from_iter(item.inputs().map(|input| input.digest)))).collect();
    let key = json!([how, settings, path, patches, patched, early.0, values_only, additions, inflated, providers]);
    let head = [&b"rendering"[..], &RENDERER_VERSION.to_be_bytes()].map(<[u8]>::to_vec);
    // Sources share the cache. One that copies another's encrypted files must not get that source's rendering.
    let key = match decryption_key {
        Some(name) => json!([key, bundle.split_once('/').map(|(source, _)| source), name]),
        None => key,
    };
    let key =
        if decryption_key.is_some() && source_namespaces.is_some() { json!([key, source_namespaces]) } else { key };
    let key = if supplied.is_empty() { key } else { json!([key, supplied]) };
    let key = match late {
        Some(late) => json!([key, Vec::from_iter(late.names.iter().map(|(name, form)| (name, form.as_str())))]),
        None => key,
    };
    let key = key.to_string().into_bytes();
    let files = files.iter().flat_map(|file| [file.path.as_bytes(), file.id.as_bytes()]);
    Digest::of_parts(head.iter().map(Vec::as_slice).chain([&*key]).chain(files))
}

fn too_many_renderings(found: usize) -> String {
    format!(
        "the bundle's clusters need {found} different renderings, and the limit is {}; set `late: true` on the variables \
         in Helm values and generators that are only copied, as in `variables: {{cluster: {{late: true}}}}`; see \
         docs/reference/rendering.md",
        limits::RENDERINGS_PER_BUNDLE_MAX
    )
}
