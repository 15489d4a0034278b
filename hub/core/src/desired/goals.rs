//! Computes goals: assigns each cluster a rendering and variable values for each bundle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::bind::{BindError, Problem, Use, check_value};
use proto_model::{Digest, Variables, Variant};
use roaring::RoaringBitmap;

use super::combination::{Clusters, Combination};
use super::input::{RenderInput, Tools};
use super::meta::VariantMeta;
use super::recipe::Recipe;
use super::settings::LateSettings;
use super::source_recipes::SourceRecipes;
use super::supplied::{self, Need, Withheld};
use super::variables::{
    ClusterFacts, Layers, SharedDeclarations, fill_optional, layers, needed_variables, optional_names,
};
use super::{ansible, facts, health, site_dependencies, sops};
use crate::source::catalog::spec::{BundleSpec, RolloutPolicySpec};
use crate::source::catalog::{Catalog, Declared, Defect, DefectReason, Guard, full_name};
use crate::source::selector::Index;
use crate::state::command::{Pair, SiteDependency, StageRole, UnrenderedGap};
use crate::state::{pending, withheld};

/// The clusters that have each table of variables.
type Tables = BTreeMap<Variables, RoaringBitmap>;

/// The number of similar defects listed for one bundle. The rest are only counted.
const LISTED_DEFECTS_MAX: usize = 5;

const RENDERING_IN_PROGRESS: &str = "rendering is in progress";

/// A successful rendering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rendering {
    pub variant: Digest,
    pub meta: Arc<VariantMeta>,
}

/// The content that a cluster should run for one bundle.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PairContent {
    pub variant: Digest,
    /// Only the variables that the objects use.
    pub variables: Variables,
}

/// The goals of all bundles of a source. `B` is the form in which the caller of [`goals_after`] keeps them.
#[derive(Clone, Debug, PartialEq)]
pub struct Goals<B = BundleGoals> {
    /// By full name.
    pub bundles: BTreeMap<String, B>,
    /// Declared bundles that keep their previous goal, with the reason.
    pub held: BTreeMap<String, String>,
    /// The held bundles that only wait for a rendering.
    pub rendering: BTreeSet<String>,
    pub defects: Vec<Defect>,
    /// Inputs that are not rendered yet. Their bundles are held until they are.
    pub missing: Vec<RenderInput>,
    /// Bundles whose goals are unchanged since the last computation. They appear in no other field.
    pub unchanged: BTreeSet<String>,
    /// Replaced bundles whose successor is held, with that successor. They keep their objects until it can take them
    /// over.
    pub awaited: BTreeMap<String, String>,
}

impl<B> Default for Goals<B> {
    fn default() -> Self {
        Self {
            bundles: BTreeMap::new(),
            held: BTreeMap::new(),
            rendering: BTreeSet::new(),
            defects: Vec::new(),
            missing: Vec::new(),
            unchanged: BTreeSet::new(),
            awaited: BTreeMap::new(),
        }
    }
}

/// The inputs of the last goals that were published.
#[derive(Clone, Copy, Debug)]
pub struct PreviousGoals<'a> {
    pub inputs: Inputs<'a>,
    /// The bundles that had goals.
    pub bundles: &'a BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct BundleGoals {
    /// Each content with its clusters. The cluster sets are disjoint.
    pub pairs: Vec<(PairContent, RoaringBitmap)>,
    /// The hub's guard, tightened by the bundle's policy.
    pub guard: Guard,
    pub policy: Arc<RolloutPolicySpec>,
    /// The bundle's folder, relative to the source's path.
    pub path: String,
    pub site_dependencies: Vec<SiteDependency>,
    pub stage: Option<StageRole>,
    /// Variants with health checks or without preflight, by digest. They must be stored before a log entry refers to
    /// them.
    pub checked: BTreeMap<Digest, VariantWithChecks>,
    pub per_cluster: PerCluster,
}

/// The clusters of a bundle whose chart generates values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PerCluster {
    /// Their goals are pending.
    pub unrendered: Vec<Unrendered>,
    /// The pending goal that each cluster has until it is rendered.
    pub promises: Vec<(Pair, RoaringBitmap)>,
}

/// The clusters for which a template has not been filled yet.
#[derive(Clone, Debug, PartialEq)]
pub struct Unrendered {
    /// The input of the template.
    pub input: RenderInput,
    pub template: Digest,
    /// The number of each cluster, and the digest of its input.
    pub clusters: Vec<(u32, Digest)>,
}

/// A rendered variant with its health checks and its preflight setting. They are added after rendering, so that
/// changing them renders nothing: a chart that prints the date would otherwise restart pods and rerun hooks.
#[derive(Clone, Debug, PartialEq)]
pub struct VariantWithChecks {
    /// The digest of the variant as it was rendered.
    pub rendered: Digest,
    pub variant: Variant,
}

/// Render results, by the digest of their input.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Renderings {
    pub done: BTreeMap<Digest, Rendering>,
    /// Their defects are reported separately.
    pub failed: BTreeSet<Digest>,
    /// For `lint` and `plan`: goals keep the placeholders of generated values.
    pub is_preview: bool,
}

/// The inputs of [`goals`].
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    pub catalog: &'a Catalog,
    /// Declarations that apply across sources.
    pub common: &'a SharedDeclarations<'a>,
    pub source_recipes: &'a SourceRecipes,
    /// All clusters that can receive assignments.
    pub clusters: &'a [ClusterFacts],
    pub renderings: &'a Renderings,
    pub tools: &'a Tools,
}

/// Computes the goals of a source. A bundle is held if one of its renderings failed or is not available yet; the latter
/// are listed in `missing`. Clusters that only lack their generated values get pending goals.
#[must_use]
pub fn goals(inputs: Inputs<'_>, hub_guard: &Guard) -> Goals {
    goals_after(inputs, hub_guard, None, |_, bundle| bundle)
}

/// Like [`goals`], but skips bundles whose inputs are the same as in `last`, so that a commit to one bundle costs only
/// that bundle. Each bundle is passed to `reduce` as soon as it is computed, because [`BundleGoals`] can take a kilobyte
/// per cluster. It may still be held afterwards.
#[must_use]
pub fn goals_after<B>(
    inputs: Inputs<'_>,
    hub_guard: &Guard,
    last: Option<PreviousGoals<'_>>,
    mut reduce: impl FnMut(&str, BundleGoals) -> B,
) -> Goals<B> {
    let last = last.filter(|last| last.inputs.has_same_shared_inputs(&inputs));
    let can_target = |cluster: &&ClusterFacts| inputs.catalog.can_target(&cluster.labels);
    let (visible, excluded): (Vec<&ClusterFacts>, Vec<_>) = inputs.clusters.iter().partition(can_target);
    let index: Index = visible.iter().map(|cluster| (cluster.number, &cluster.labels)).collect();
    let by_number = visible.iter().map(|cluster| (cluster.number, *cluster)).collect();
    let excluded: Index = excluded.iter().map(|cluster| (cluster.number, &cluster.labels)).collect();
    let clusters = Clusters { index: &index, by_number: &by_number };
    let mut goals = Goals { held: inputs.catalog.held.clone(), ..Goals::default() };
    goals.held.extend(inputs.source_recipes.held.clone());
    let stages = inputs.catalog.stages();
    let (mut declared, mut unchanged) = (inputs.catalog.bundles.iter().peekable(), Vec::new());
    for (bundle_name, recipe) in &inputs.source_recipes.recipes {
        while declared.next_if(|(name, _)| *name < bundle_name).is_some() {}
        let Some((_, item)) = declared.next_if(|(name, _)| *name == bundle_name) else {
            continue;
        };
        goals.defects.extend(excluded_target_notes(item, &index, &excluded));
        if last.is_some_and(|last| last.is_unchanged(bundle_name, (recipe, inputs.catalog))) {
            unchanged.push(bundle_name.clone());
            continue;
        }
        let result =
            recipe.expand(item, inputs.common, clusters, inputs.tools).and_then(|(mut combinations, mut withheld)| {
                withhold_failed(item, inputs.renderings, &mut combinations, &mut withheld)?;
                let Some(rendered) = rendered(combinations, clusters, inputs.renderings, bundle_name, &mut goals)
                else {
                    return Ok(None);
                };
                let builder = |rendered| BundleGoalsBuilder { inputs, item, recipe, rendered, clusters };
                let mut bundle = builder(rendered.complete).goals(hub_guard, withheld)?;
                if !rendered.templates.is_empty() {
                    let templates = builder(rendered.templates).goals(hub_guard, Withheld::default())?;
                    bundle.add_pending(templates, rendered.unrendered);
                }
                Ok(Some(bundle))
            });
        match result {
            Ok(Some(bundle)) => {
                let stage = stages.get(bundle_name).map(|from| from.clone().map_or(StageRole::First, StageRole::After));
                goals.bundles.insert(bundle_name.clone(), reduce(bundle_name, BundleGoals { stage, ..bundle }));
            }
            Ok(None) => {}
            Err(defects) => {
                let reason = defects.first().map_or("the bundle has a defect", |defect| &defect.message);
                goals.held.insert(bundle_name.clone(), reason.to_owned());
                goals.defects.extend(defects.into_iter().map(|defect| defect.with_held_bundle(bundle_name)));
            }
        }
    }
    goals.unchanged = BTreeSet::from_iter(unchanged);
    hold_dependents(&mut goals, inputs.catalog, inputs.renderings.is_preview);
    goals.await_successors(inputs.catalog);
    goals
}

/// Holds the bundles whose dependency is held. The planner would take its previous goal for the current one, and deploy
/// one half of a commit. A preview may render a single bundle, so it does not wait for renderings.
fn hold_dependents<B>(goals: &mut Goals<B>, catalog: &Catalog, is_preview: bool) {
    let find = |goals: &Goals<B>| {
        goals.bundles.keys().find_map(|name| {
            let dependencies = site_dependencies::of(catalog, catalog.bundles.get(name)?);
            let mut held = dependencies.iter().map(|on| &on.bundle).filter(|other| goals.held.contains_key(*other));
            let other = held.find(|other| !is_preview || !goals.rendering.contains(*other))?;
            Some((name.clone(), other.clone(), goals.rendering.contains(other)))
        })
    };
    while let Some((name, other, is_rendering)) = find(goals) {
        goals.bundles.remove(&name);
        let mut reason = RENDERING_IN_PROGRESS.to_owned();
        if is_rendering {
            goals.rendering.insert(name.clone());
        } else if let Some(item) = catalog.bundles.get(&name) {
            reason = format!("dependency {other} has a defect; fix that bundle first");
            goals.defects.push(item.defect("spec.dependsOn", &reason).with_held_bundle(&name));
        }
        goals.held.insert(name, reason);
    }
}

impl Renderings {
    /// The variant of an input whose chart generates values, and which therefore needs one more rendering for each cluster.
    #[must_use]
    pub fn template(&self, input: &RenderInput) -> Option<Digest> {
        self.done.get(&input.digest).filter(|done| !self.is_preview && done.meta.is_template()).map(|done| done.variant)
    }
}

impl BundleGoals {
    /// `templates` are the goals that the clusters would have if templates could be assigned.
    fn add_pending(&mut self, templates: Self, unrendered: Vec<Unrendered>) {
        let waiting: RoaringBitmap =
            unrendered.iter().flat_map(|part| &part.clusters).map(|(number, _)| *number).collect();
        self.per_cluster.unrendered = unrendered;
        for (mut content, clusters) in templates.pairs {
            let (own, mut variant) = (&clusters & &waiting, withheld::variant());
            if content.variant != withheld::digest() {
                variant = pending::variant();
                let rendered = templates.checked.get(&content.variant).map_or(content.variant, |one| one.rendered);
                content = PairContent {
                    variant: pending::digest(),
                    variables: pending::table(content.variant, rendered, &content.variables),
                };
                let promise = Pair { variant: content.variant, variables: content.variables.digest() };
                self.per_cluster.promises.push((promise, clusters));
            }
            if !own.is_empty() {
                self.checked.insert(content.variant, VariantWithChecks { rendered: content.variant, variant });
                self.pairs.push((content, own));
            }
        }
    }

    /// The clusters that should run the bundle.
    #[must_use]
    pub fn clusters(&self) -> RoaringBitmap {
        self.pairs.iter().flat_map(|(_, clusters)| clusters).collect()
    }
}

impl<B> Goals<B> {
    /// The clusters for which the goals may be incomplete, because a bundle is held or a declaration is unreadable.
    #[must_use]
    pub fn gap(&self, catalog: &Catalog, clusters: &[ClusterFacts]) -> Option<UnrenderedGap> {
        if self.held.is_empty() && catalog.boundaries.is_empty() {
            return None;
        }
        let visible = clusters.iter().filter(|cluster| catalog.can_target(&cluster.labels));
        let index: Index = visible.map(|cluster| (cluster.number, &cluster.labels)).collect();
        // The last valid version of a declaration does not show which clusters the invalid one selects.
        let clusters = if catalog.held.is_empty() && catalog.boundaries.is_empty() {
            let targets =
                self.held.keys().filter_map(|name| catalog.bundles.get(name)).flat_map(|item| &item.spec.targets);
            targets.fold(RoaringBitmap::new(), |all, target| all | index.select(&target.selector))
        } else {
            index.all().clone()
        };
        let is_one = self.held.len() == 1 && catalog.boundaries.is_empty();
        Some(UnrenderedGap { clusters: clusters.into(), only: self.held.keys().next().filter(|_| is_one).cloned() })
    }

    /// Withdraws a bundle's new goal until it is fully rendered.
    pub(crate) fn hold_for_rendering(&mut self, name: String, catalog: &Catalog) {
        if self.bundles.remove(&name).is_some() {
            self.held.insert(name.clone(), RENDERING_IN_PROGRESS.into());
            self.rendering.insert(name);
            hold_dependents(self, catalog, false);
            self.await_successors(catalog);
        }
    }

    /// Keeps replaced bundles whose successor is held, because it cannot take over their objects yet.
    pub fn await_successors(&mut self, catalog: &Catalog) {
        let held = self.held.keys().filter_map(|bundle_name| Some((bundle_name, catalog.bundles.get(bundle_name)?)));
        for (bundle_name, item) in held {
            let replaced = item.spec.replaces.iter().map(|old| full_name(&item.source, old));
            let removed = replaced.filter(|old| !catalog.bundles.contains_key(old) && !catalog.held.contains_key(old));
            self.awaited.extend(removed.map(|old| (old, bundle_name.clone())));
        }
    }
}

impl Inputs<'_> {
    /// Whether the inputs that all bundles share are equal.
    fn has_same_shared_inputs(&self, other: &Inputs<'_>) -> bool {
        self.clusters == other.clusters
            && self.common == other.common
            && self.tools == other.tools
            && self.catalog.policies == other.catalog.policies
            && self.catalog.may == other.catalog.may
            && (std::ptr::eq(self.catalog, other.catalog) || self.catalog.stages() == other.catalog.stages())
    }
}

impl PreviousGoals<'_> {
    fn is_unchanged(&self, bundle_name: &str, now: (&Arc<Recipe>, &Catalog)) -> bool {
        self.bundles.contains(bundle_name) && self.inputs.source_recipes.has_same(self.inputs.catalog, bundle_name, now)
    }
}

/// Notes on targets that match only clusters outside the source's `may.clusters`.
fn excluded_target_notes(item: &Declared<BundleSpec>, visible: &Index, excluded: &Index) -> Vec<Defect> {
    if excluded.all().is_empty() {
        return Vec::new();
    }
    let targets = item.spec.targets.iter().enumerate();
    let excluded_only = targets.filter(|(_, target)| {
        visible.select(&target.selector).is_empty() && !excluded.select(&target.selector).is_empty()
    });
    let note = |(index, _)| {
        let message = "the target matches only clusters that may.clusters of this Source excludes";
        item.defect(&format!("spec.targets.{index}"), message).as_note()
    };
    excluded_only.map(note).collect()
}

/// Withholds the clusters whose own values do not render. If nothing renders, the cause is more likely in Git.
fn withhold_failed(
    item: &Declared<BundleSpec>,
    renderings: &Renderings,
    combinations: &mut Vec<Combination>,
    withheld: &mut Withheld,
) -> Result<(), Vec<Defect>> {
    let has_failed = |one: &mut Combination| {
        !renderings.is_preview && one.input.depends_on_spoke() && renderings.failed.contains(&one.input.digest)
    };
    let failed: Vec<Combination> = combinations.extract_if(.., has_failed).collect();
    for Combination { input, clusters } in failed {
        let values = input.supplied.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let parts =
            [input.baseline.map(|_| "facts".to_owned()), (!values.is_empty()).then(|| format!("value of {values}"))];
        let reason = format!(
            "rendering fails with the cluster's {}; the notes in `drover get sources -o json` have the cause",
            Vec::from_iter(parts.into_iter().flatten()).join(" and ")
        );
        if combinations.is_empty() {
            return Err(vec![item.defect("spec.render", reason).with_reason(DefectReason::RenderFailed)]);
        }
        *withheld.entry(reason).or_default() |= clusters;
    }
    Ok(())
}

/// The renderings of one bundle, each with its clusters.
#[derive(Default)]
struct BundleRenderings<'a> {
    complete: Vec<(&'a Rendering, RoaringBitmap)>,
    templates: Vec<(&'a Rendering, RoaringBitmap)>,
    unrendered: Vec<Unrendered>,
}

/// The renderings of all combinations. If one has failed, or a shared one is missing, holds the bundle and returns `None`.
fn rendered<'a, B>(
    combinations: Vec<Combination>,
    known: Clusters<'_>,
    renderings: &'a Renderings,
    bundle_name: &str,
    goals: &mut Goals<B>,
) -> Option<BundleRenderings<'a>> {
    let (mut found, mut has_failed, mut is_missing) = (BundleRenderings::default(), false, false);
    for Combination { input, clusters } in combinations {
        match renderings.done.get(&input.digest) {
            None if renderings.failed.contains(&input.digest) => has_failed = true,
            None => {
                is_missing = true;
                goals.missing.push(input);
            }
            Some(shared) if renderings.template(&input).is_none() => found.complete.push((shared, clusters)),
            Some(template) => {
                let mut waiting = Vec::new();
                for cluster in clusters.iter().filter_map(|number| known.by_number.get(&number)) {
                    let digest = input.digest_for(&cluster.name);
                    match renderings.done.get(&digest) {
                        Some(own) => found.complete.push((own, [cluster.number].into())),
                        None if renderings.failed.contains(&digest) => has_failed = true,
                        None => waiting.push((cluster.number, digest)),
                    }
                }
                if !waiting.is_empty() {
                    found.unrendered.push(Unrendered { input, template: template.variant, clusters: waiting });
                }
                found.templates.push((template, clusters));
            }
        }
    }
    if has_failed {
        goals.held.insert(bundle_name.to_owned(), "rendering failed".into());
    } else if is_missing {
        goals.held.insert(bundle_name.to_owned(), RENDERING_IN_PROGRESS.into());
        goals.rendering.insert(bundle_name.to_owned());
    }
    (!has_failed && !is_missing).then_some(found)
}

/// Computes the goals of one bundle.
struct BundleGoalsBuilder<'a> {
    inputs: Inputs<'a>,
    item: &'a Declared<BundleSpec>,
    recipe: &'a Recipe,
    rendered: Vec<(&'a Rendering, RoaringBitmap)>,
    clusters: Clusters<'a>,
}

impl BundleGoalsBuilder<'_> {
    fn goals(&self, hub_guard: &Guard, mut withheld: Withheld) -> Result<BundleGoals, Vec<Defect>> {
        let layers = layers(self.inputs.common, self.item, self.clusters.index);
        let mut pairs: BTreeMap<PairContent, RoaringBitmap> = BTreeMap::new();
        let (mut checked, mut found, mut forbidden) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (rendering, clusters) in &self.rendered {
            let variant = self.add_checks(rendering, &mut checked)?;
            let tables = self.tables(&rendering.meta, clusters, &layers, &mut withheld);
            self.check_variables(&rendering.meta, &tables, &mut found);
            found.extend(facts::secret_variables(&self.item.spec, &rendering.meta));
            self.check_permissions(&rendering.meta, &tables, &mut forbidden);
            let mut with_secrets = None;
            for (variables, members) in tables {
                let variant = match variables.secret_names().next() {
                    Some(_) => {
                        *with_secrets.get_or_insert_with(|| self.require_secrets(rendering, variant, &mut checked))
                    }
                    None => variant,
                };
                *pairs.entry(PairContent { variant, variables }).or_default() |= members;
            }
        }
        for (reason, clusters) in withheld {
            if layers.uses_examples() {
                found.push(reason);
                continue;
            }
            let variant = withheld::digest();
            checked.insert(variant, VariantWithChecks { rendered: variant, variant: withheld::variant() });
            pairs.insert(PairContent { variant, variables: withheld::table(reason) }, clusters);
        }
        if !found.is_empty() || !forbidden.is_empty() {
            let mut defects = self.shorten("spec.variables", found);
            defects.extend(self.shorten("spec.path", forbidden));
            return Err(defects);
        }
        let named = self.inputs.catalog.policy_of(self.item);
        let policy = named.map(|policy| &policy.spec).or_else(|| self.inputs.common.default_policy());
        let policy = policy.cloned().unwrap_or_else(RolloutPolicySpec::built_in);
        Ok(BundleGoals {
            pairs: pairs.into_iter().collect(),
            guard: hub_guard.tightened(&policy.guard),
            policy: Arc::new(policy),
            path: self.recipe.path.clone(),
            site_dependencies: site_dependencies::of(self.inputs.catalog, self.item),
            stage: None,
            checked,
            per_cluster: PerCluster::default(),
        })
    }

    /// The digest of a rendering's variant after adding the health checks that can apply to its objects, and the
    /// [`LateSettings`].
    fn add_checks(
        &self,
        rendering: &Rendering,
        checked: &mut BTreeMap<Digest, VariantWithChecks>,
    ) -> Result<Digest, Vec<Defect>> {
        let checks = health::checks(self.item, self.inputs.common.health_checks(), &rendering.meta);
        let checks = checks.map_err(|defect| vec![defect])?;
        let late = LateSettings::of(&self.item.spec, &rendering.meta);
        if checks.is_empty() && late == LateSettings::default() {
            return Ok(rendering.variant);
        }
        let mut variant = rendering.meta.variant(&self.recipe.settings, checks);
        late.add_to(&mut variant.settings);
        let digest = variant.digest();
        checked.insert(digest, VariantWithChecks { rendered: rendering.variant, variant });
        Ok(digest)
    }

    /// The digest of a copy of the variant that needs a spoke which can bind values from its Secret.
    fn require_secrets(
        &self,
        rendering: &Rendering,
        variant: Digest,
        checked: &mut BTreeMap<Digest, VariantWithChecks>,
    ) -> Digest {
        let plain = || rendering.meta.variant(&self.recipe.settings, Vec::new());
        let mut variant = checked.get(&variant).map_or_else(plain, |one| one.variant.clone());
        variant.settings.apply_rules = variant.settings.apply_rules.max(proto_model::supplied::APPLY_RULES);
        let digest = variant.digest();
        checked.insert(digest, VariantWithChecks { rendered: rendering.variant, variant });
        digest
    }

    fn forbidden_secret(&self, table: &Variables) -> Option<String> {
        let may = self.inputs.catalog.may.as_ref()?;
        let name = table.secret_names().find(|name| !may.secret_variables.contains(*name))?;
        Some(format!("this source may not use the secret variable {name}; add it to may.secretVariables of its Source"))
    }

    /// Validation has ruled out the references that cannot be bound.
    fn extra_image_uses(&self) -> Vec<Use> {
        let images = serde_json::json!({"spec": self.item.spec.extra_images});
        proto_model::bind::uses(&images, &self.recipe.settings.binds).into_iter().flatten().collect()
    }

    /// Groups clusters by the values of the variables that the objects use.
    fn tables(
        &self,
        meta: &VariantMeta,
        clusters: &RoaringBitmap,
        layers: &Layers<'_>,
        withheld: &mut Withheld,
    ) -> Tables {
        let (mut used, extra) = (meta.used(), self.extra_image_uses());
        used.extend(extra.iter().map(|used| used.name.as_str()));
        let mut tables: Tables = BTreeMap::new();
        if clusters.is_empty() {
            return tables;
        }
        if used.is_empty() && meta.ansible.is_none() {
            tables.insert(Variables::default(), clusters.clone());
            return tables;
        }
        let uses = meta.objects.iter().flat_map(|object| &object.uses).chain(&extra);
        let needs = uses.clone().map(Need::late).collect();
        let optional = optional_names(uses.map(|used| (&*used.name, used.has_default)));
        for cluster in clusters.iter().filter_map(|number| self.clusters.by_number.get(&number)) {
            let mut table = match meta.ansible {
                Some(_) => ansible::extra_vars(meta, layers, cluster),
                None => needed_variables(layers, used.iter().copied(), cluster),
            };
            let problem = supplied::add_to(&mut table, &needs, layers, cluster).err();
            let group = match problem.or_else(|| self.forbidden_secret(&table)) {
                Some(reason) => withheld.entry(reason).or_default(),
                None => tables.entry(fill_optional(table, &optional)).or_default(),
            };
            group.insert(cluster.number);
        }
        tables
    }

    /// Checks that each table has a valid value for every reference, and that object names stay unique.
    fn check_variables(&self, meta: &VariantMeta, tables: &Tables, found: &mut Vec<String>) {
        let (checker, extra) = (VariableChecker::new(meta), self.extra_image_uses());
        for (table, clusters) in tables {
            let cluster = clusters.min().and_then(|number| self.clusters.by_number.get(&number));
            let cluster = cluster.map_or("", |cluster| &cluster.name);
            let more = match clusters.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let in_images = extra.iter().filter_map(|used| Some(format!("extraImages: {}", problem(used, table)?)));
            let problems = checker.problems(table).into_iter().chain(in_images);
            let problems = problems.chain(ansible::variable_problems(self.recipe, meta, table));
            found.extend(problems.map(|problem| format!("cluster {cluster}{more}: {problem}")));
        }
    }

    /// Checks the objects against the source's permissions.
    fn check_permissions(&self, meta: &VariantMeta, tables: &Tables, found: &mut Vec<String>) {
        let Some(may) = &self.inputs.catalog.may else { return };
        // If no name contains a variable, all tables give the same result.
        let tables = tables.keys().take(if meta.binds_identities() { usize::MAX } else { 1 });
        for table in tables {
            // Missing values have already been reported.
            found.extend(meta.identities(table).iter().flatten().filter_map(|identity| may.problem(identity)));
        }
        found.dedup();
    }

    fn shorten(&self, field: &str, mut defects: Vec<String>) -> Vec<Defect> {
        let rest = defects.len().saturating_sub(LISTED_DEFECTS_MAX);
        defects.truncate(LISTED_DEFECTS_MAX);
        if rest > 0 {
            defects.push(format!("and {rest} more similar defects"));
        }
        defects.into_iter().map(|problem| self.item.defect(field, problem)).collect()
    }
}

/// Checks tables of variables against one variant.
struct VariableChecker<'a> {
    meta: &'a VariantMeta,
    /// One reference for each distinct requirement, so that a valid table costs no pass over the objects.
    distinct: Vec<&'a Use>,
    binds_identities: bool,
}

impl<'a> VariableChecker<'a> {
    fn new(meta: &'a VariantMeta) -> Self {
        let mut seen = BTreeSet::new();
        let uses = meta.objects.iter().flat_map(|object| &object.uses);
        let distinct = uses.filter(|used| seen.insert((used.name.clone(), used.form, used.has_default))).collect();
        Self { meta, distinct, binds_identities: meta.binds_identities() }
    }

    fn problems(&self, table: &Variables) -> Vec<String> {
        let encrypted = table.0.iter().filter(|(_, value)| sops::in_text(value.text()));
        let mut found: Vec<String> = encrypted.map(|(name, _)| format!("variable {name} {}", sops::REFUSAL)).collect();
        if self.distinct.iter().any(|used| problem(used, table).is_some()) {
            for object in &self.meta.objects {
                found.extend(object.uses.iter().filter_map(|used| {
                    let (problem, pointer) = (problem(used, table)?, used.pointer.clone());
                    Some(BindError { object: object.identity.to_string(), pointer, problem }.to_string())
                }));
            }
        }
        if found.is_empty() && self.binds_identities {
            found.extend(name_collisions(self.meta, table));
        }
        found
    }
}

fn problem(used: &Use, table: &Variables) -> Option<Problem> {
    match table.0.get(&used.name) {
        None => (!used.has_default).then(|| Problem::Missing(used.name.clone())),
        Some(value) => {
            check_value(used.form, value).err().map(|bad| Problem::BadValue { name: used.name.clone(), bad })
        }
    }
}

/// Reports objects whose names collide after binding.
fn name_collisions(meta: &VariantMeta, table: &Variables) -> Vec<String> {
    let identities = match meta.identities(table) {
        Ok(identities) => identities,
        Err(error) => return vec![error.to_string()],
    };
    let mut visible = BTreeSet::new();
    identities
        .iter()
        .filter(|identity| !visible.insert(*identity))
        .map(|identity| format!("two objects are both named {identity} after variable substitution"))
        .collect()
}
