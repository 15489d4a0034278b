//! Computes goals: assigns each cluster a rendering and variable values for each bundle.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::bind::Use;
use proto_model::{Digest, Variables, Variant};
use roaring::RoaringBitmap;

use super::combination::{ClusterIndices, Clusters};
use super::failures::Failures;
use super::goal_cache::{CacheUpdate, CachedBundle, GoalCache, PreviousGoals, Published};
use super::input::{Purpose, RenderInput};
use super::inputs::Inputs;
use super::label_typos::LabelTypos;
use super::meta::VariantMeta;
use super::override_digests::{self, OverrideDigest};
use super::recipe::Recipe;
use super::renderings::{BundleRenderings, Lookup, Rendering, Unrendered};
use super::resolver::{Need, Resolver};
use super::settings::{LateSettings, SpokeNeeds};
use super::shared_configs::{Dependencies, Readers, SharedConfigs, Unknown};
use super::unlisted_variables::unlisted_variables;
use super::variable_checks::{VariableChecker, problem};
use super::variables::{ClusterFacts, Layers, layers};
use super::{ansible, facts, health, kind_typos, site_dependencies};
use crate::goal::{Pair, SiteDependency, StageRole, UnrenderedGap};
use crate::goal::{pending, withheld};
use crate::source::catalog::spec::{BundleSpec, RolloutPolicySpec};
use crate::source::catalog::{Catalog, Declared, Defect, DefectReason, Guard, full_name};
use crate::source::selector::Index;

/// The clusters that have each table of variables, sorted by table.
type Tables = Vec<(Variables, RoaringBitmap)>;

/// The number of similar defects listed for one bundle. The rest are only counted.
const LISTED_DEFECTS_MAX: usize = 5;

const RENDERING_IN_PROGRESS: &str = "rendering is in progress";

/// The content that a cluster should run for one bundle.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PairContent {
    pub variant: Digest,
    /// Only the variables that the objects use.
    pub variables: Arc<Variables>,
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
    /// The bundles that have goals although Git has errors for some of their clusters.
    pub partial: BTreeSet<String>,
    /// Inputs that are not rendered yet. Their bundles are held until they are.
    pub missing: Vec<RenderInput>,
    /// Bundles whose goals are unchanged since the last computation. They appear in no other field.
    pub unchanged: BTreeSet<String>,
    /// Replaced bundles whose successor is held, with that successor. They keep their objects until it can take them
    /// over.
    pub awaited: BTreeMap<String, String>,
    /// See [`SourceRecipes::has_stray_manifests`](super::SourceRecipes::has_stray_manifests).
    has_stray_manifests: bool,
    /// The cache for the case that every bundle is held.
    cache: GoalCache,
    /// The computed goals that a later computation can amend.
    amendable: BTreeMap<String, Arc<Published>>,
}

impl<B> Default for Goals<B> {
    fn default() -> Self {
        Self {
            bundles: BTreeMap::new(),
            held: BTreeMap::new(),
            rendering: BTreeSet::new(),
            defects: Vec::new(),
            partial: BTreeSet::new(),
            missing: Vec::new(),
            unchanged: BTreeSet::new(),
            awaited: BTreeMap::new(),
            has_stray_manifests: false,
            cache: GoalCache::default(),
            amendable: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct BundleGoals {
    /// Each content with its clusters. The cluster sets are disjoint.
    pub pairs: Vec<(PairContent, RoaringBitmap)>,
    /// If set, `pairs` covers only these clusters, and the others keep their goal from the previous computation.
    pub scope: Option<RoaringBitmap>,
    /// The hub's guard, tightened by the bundle's policy.
    pub guard: Guard,
    pub policy: Arc<RolloutPolicySpec>,
    /// The bundle's folder, relative to the source's path.
    pub path: String,
    pub site_dependencies: Vec<SiteDependency>,
    /// The full names of its dependencies in the same cluster.
    pub depends_on: Vec<String>,
    /// The full names of the dependencies whose ConfigMaps or Secrets its Pods read.
    pub reads_from: BTreeSet<String>,
    /// Whether it has an explicit `replaceStuckPods: false`. In a variant, that would change existing digests.
    pub keeps_stuck_pods: bool,
    /// Empty unless the policy has `cover`.
    pub overrides: Vec<OverrideDigest>,
    pub stage: Option<StageRole>,
    /// The full names of the bundles that it takes over from.
    pub replaces: Vec<String>,
    /// Variants with health checks or without preflight, by digest. They must be stored before a log entry refers to
    /// them.
    pub checked: BTreeMap<Digest, VariantWithChecks>,
    pub per_cluster: PerCluster,
}

/// The clusters of a bundle whose chart generates values, or that has late values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PerCluster {
    /// Their goals are pending.
    pub unrendered: Vec<Unrendered>,
    /// The pending goal that each cluster has until it is rendered.
    pub promises: Vec<(Pair, RoaringBitmap)>,
    pub has_late_checks: bool,
}

/// A rendered variant with its health checks and its preflight setting. They are added after rendering, so that
/// changing them renders nothing: a chart that prints the date would otherwise restart pods and rerun hooks.
#[derive(Clone, Debug, PartialEq)]
pub struct VariantWithChecks {
    /// The digest of the variant as it was rendered.
    pub rendered: Digest,
    pub variant: Variant,
}

/// Computes the goals of a source. A bundle is held if it has a defect, or if renderings are not available yet; those
/// are listed in `missing`. Clusters that only lack their generated values get pending goals.
#[must_use]
pub fn goals(inputs: Inputs<'_>, hub_guard: &Guard) -> Goals {
    goals_after(inputs, hub_guard, None, |_, bundle| bundle)
}

/// Like [`goals`], but skips the bundles and clusters whose inputs are the same as in `last`. Each bundle is passed to
/// `reduce` as soon as it is computed, because [`BundleGoals`] can take a kilobyte per cluster. It may still be held
/// afterwards.
#[must_use]
pub fn goals_after<B>(
    inputs: Inputs<'_>,
    hub_guard: &Guard,
    last: Option<PreviousGoals<'_>>,
    mut reduce: impl FnMut(&str, BundleGoals) -> B,
) -> Goals<B> {
    let indices = ClusterIndices::of(inputs.catalog, inputs.clusters);
    let clusters = indices.clusters();
    let excluded = inputs.clusters.iter().filter(|cluster| !clusters.index.all().contains(cluster.number));
    let excluded: Index = excluded.map(|cluster| (cluster.number, &cluster.labels)).collect();
    let update = CacheUpdate::new(last, inputs, clusters);
    let configs = SharedConfigs::new(inputs, clusters, &update);
    let mut goals = Goals { held: inputs.catalog.held.clone(), ..Goals::default() };
    goals.held.extend(inputs.source_recipes.held.clone());
    goals.has_stray_manifests = inputs.source_recipes.has_stray_manifests;
    let stages = inputs.catalog.stages();
    let mut typos = LabelTypos::new(inputs, clusters.index);
    let (mut declared, mut unchanged) = (inputs.catalog.bundles.iter().peekable(), Vec::new());
    for (bundle_name, recipe) in &inputs.source_recipes.recipes {
        while declared.next_if(|(name, _)| *name < bundle_name).is_some() {}
        let Some((_, item)) = declared.next_if(|(name, _)| *name == bundle_name) else {
            continue;
        };
        goals.defects.extend(excluded_target_notes(item, clusters.index, &excluded));
        let misspelt = typos.of(item);
        if !misspelt.is_empty() {
            goals.hold(bundle_name, misspelt);
            continue;
        }
        let (mut cached, _) = update.bundle(bundle_name, item, recipe);
        configs.invalidate(item, &mut cached);
        goals.cache.insert(bundle_name, cached.clone());
        if cached.published.is_some() && cached.outdated.is_empty() {
            unchanged.push(bundle_name.clone());
            continue;
        }
        let builder = BundleGoalsBuilder { inputs, item, recipe, clusters };
        match builder.build(&cached, &configs, hub_guard, &mut goals) {
            Ok(Some(bundle)) => {
                let stage = stages.get(bundle_name).map(|from| from.clone().map_or(StageRole::First, StageRole::After));
                goals.bundles.insert(bundle_name.clone(), reduce(bundle_name, BundleGoals { stage, ..bundle }));
            }
            Ok(None) => {}
            Err(defects) => goals.hold(bundle_name, defects),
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

impl BundleGoals {
    /// `templates` are the contents that the clusters would have if templates could be assigned. The clusters outside
    /// `generating` need only a check.
    fn add_pending(&mut self, templates: Contents, generating: &RoaringBitmap, unrendered: Vec<Unrendered>) {
        let waiting: RoaringBitmap =
            unrendered.iter().flat_map(|part| &part.clusters).map(|(number, _)| *number).collect();
        self.per_cluster.unrendered = unrendered;
        for (template, clusters) in merged(templates.pairs) {
            let (variant, body): (_, fn() -> Variant) = match clusters.is_disjoint(generating) {
                true => (pending::unchecked_digest(), pending::unchecked_variant),
                false => (pending::digest(), pending::variant),
            };
            let rendered = templates.checked.get(&template.variant).map_or(template.variant, |found| found.rendered);
            let variables = pending::table(template.variant, rendered, &template.variables);
            let own = &clusters & &waiting;
            self.per_cluster.promises.push((Pair { variant, variables: variables.digest() }, clusters));
            if !own.is_empty() {
                self.checked.entry(variant).or_insert_with(|| VariantWithChecks { rendered: variant, variant: body() });
                self.pairs.push((PairContent { variant, variables: variables.into() }, own));
            }
        }
    }

    /// Adds the clusters outside [`Self::scope`], with their content in `previous`.
    #[must_use]
    pub fn completed_from(mut self, previous: &Self) -> Self {
        let Some(scope) = self.scope.take() else { return self };
        let kept = previous.pairs.iter().map(|(content, clusters)| (content.clone(), clusters - &scope));
        self.pairs.extend(kept.filter(|(_, clusters)| !clusters.is_empty()));
        self.pairs = merged(self.pairs);
        self.reads_from.extend(previous.reads_from.iter().cloned());
        for (variant, checked) in &previous.checked {
            if self.pairs.binary_search_by_key(variant, |(content, _)| content.variant).is_ok() {
                self.checked.entry(*variant).or_insert_with(|| checked.clone());
            }
        }
        self
    }

    /// The clusters that should run the bundle.
    #[must_use]
    pub fn clusters(&self) -> RoaringBitmap {
        self.pairs.iter().flat_map(|(_, clusters)| clusters).collect()
    }
}

impl<B> Goals<B> {
    fn hold(&mut self, bundle: &str, defects: Vec<Defect>) {
        let reason = defects.first().map_or("rendering failed", |defect| &defect.message);
        self.held.insert(bundle.to_owned(), reason.to_owned());
        self.defects.extend(defects.into_iter().map(|defect| defect.with_held_bundle(bundle)));
    }

    /// The same goals in another form.
    pub fn map<C>(self, mut convert: impl FnMut(&str, B) -> C) -> Goals<C> {
        let converted = self.bundles.into_iter().map(|(name, goal)| (convert(&name, goal), name));
        Goals {
            bundles: converted.map(|(goal, name)| (name, goal)).collect(),
            held: self.held,
            rendering: self.rendering,
            defects: self.defects,
            partial: self.partial,
            missing: self.missing,
            unchanged: self.unchanged,
            awaited: self.awaited,
            has_stray_manifests: self.has_stray_manifests,
            cache: self.cache,
            amendable: self.amendable,
        }
    }

    /// The cache for the next computation, provided that the caller keeps the goals now in [`Self::bundles`].
    pub fn take_cache(&mut self) -> GoalCache {
        for name in self.bundles.keys() {
            self.cache.set_published(name, self.amendable.remove(name));
        }
        std::mem::take(&mut self.cache)
    }

    /// Moves the unchanged bundles into [`Self::bundles`], for a preview that shows all goals.
    pub fn keep_unchanged(&mut self, catalog: &Catalog, earlier: impl Fn(&str) -> Option<B>) {
        let unchanged = std::mem::take(&mut self.unchanged).into_iter();
        self.bundles.extend(unchanged.filter_map(|name| earlier(&name).map(|goal| (name, goal))));
        hold_dependents(self, catalog, true);
        self.await_successors(catalog);
    }

    /// The clusters for which the goals may be incomplete, because a bundle is held, a declaration is unreadable or a
    /// manifest is unread.
    #[must_use]
    pub fn gap(&self, catalog: &Catalog, clusters: &[ClusterFacts]) -> Option<UnrenderedGap> {
        let is_open = !catalog.boundaries.is_empty() || self.has_stray_manifests;
        if self.held.is_empty() && !is_open {
            return None;
        }
        let visible = clusters.iter().filter(|cluster| catalog.can_target(&cluster.labels));
        let index: Index = visible.map(|cluster| (cluster.number, &cluster.labels)).collect();
        // The last valid version of a declaration does not show which clusters the invalid one selects.
        let clusters = if catalog.held.is_empty() && !is_open {
            let targets =
                self.held.keys().filter_map(|name| catalog.bundles.get(name)).flat_map(|item| &item.spec.targets);
            targets.fold(RoaringBitmap::new(), |all, target| all | index.select(&target.selector))
        } else {
            index.all().clone()
        };
        let is_one = self.held.len() == 1 && !is_open;
        Some(UnrenderedGap { clusters: clusters.into(), only: self.held.keys().next().filter(|_| is_one).cloned() })
    }

    /// Withdraws a bundle's new goal until it is fully rendered.
    pub fn hold_for_rendering(&mut self, name: String, catalog: &Catalog) {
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

/// Sorted, with each content once. That is quick for a few sorted runs.
fn merged(mut pairs: Vec<(PairContent, RoaringBitmap)>) -> Vec<(PairContent, RoaringBitmap)> {
    pairs.sort_by(|one, other| one.0.cmp(&other.0));
    pairs.dedup_by(|later, earlier| {
        let is_same = later.0 == earlier.0;
        if is_same {
            earlier.1.extend(&later.1);
        }
        is_same
    });
    pairs.shrink_to_fit();
    pairs
}

/// Renderings with the variables of their clusters.
#[derive(Default)]
struct Contents {
    /// In no order, and a content may be repeated.
    pairs: Vec<(PairContent, RoaringBitmap)>,
    checked: BTreeMap<Digest, VariantWithChecks>,
    reads_from: BTreeSet<String>,
}

/// Computes the goals of one bundle.
struct BundleGoalsBuilder<'a> {
    inputs: Inputs<'a>,
    item: &'a Declared<BundleSpec>,
    recipe: &'a Recipe,
    clusters: Clusters<'a>,
}

impl BundleGoalsBuilder<'_> {
    /// `None` while renderings are missing. The error is empty if the caller of [`goals`] reports the cause.
    fn build<B>(
        &self,
        cached: &CachedBundle,
        configs: &SharedConfigs<'_>,
        hub_guard: &Guard,
        goals: &mut Goals<B>,
    ) -> Result<Option<BundleGoals>, Vec<Defect>> {
        let Inputs { common, renderings, tools, .. } = self.inputs;
        let name = &self.recipe.bundle;
        let combinations = self.recipe.combine(self.item, common, self.clusters, tools, &cached.members)?;
        let lookup = Lookup { item: self.item, clusters: self.clusters, renderings };
        let mut found = lookup.find(combinations, cached.members.failures.clone());
        let is_rendering = !found.missing.is_empty();
        goals.missing.append(&mut found.missing);
        if found.has_failed || is_rendering && found.failures.hold_bundle(common, true) {
            return Err(found.failures.defects);
        }
        let metas = found.complete.iter().chain(&found.templates).map(|(rendering, _)| &*rendering.meta);
        let dependencies = match configs.dependencies_of(self.item, metas) {
            Ok(dependencies) => Some(dependencies),
            Err(Unknown::Rendering) => None,
            Err(Unknown::Defective { bundle }) => {
                let message = format!(
                    "dependency {bundle} has a defect, and may declare a ConfigMap or Secret that this bundle's Pods read; \
                     fix that bundle first"
                );
                return Err(vec![self.item.defect("spec.dependsOn", message)]);
            }
        };
        let (false, Some(dependencies)) = (is_rendering, dependencies) else {
            // The poller reports only the renderings that it has started, and a failure can lead to further ones.
            if !found.failures.defects.is_empty() {
                let defect =
                    self.item.defect("spec.render", RENDERING_IN_PROGRESS).with_reason(DefectReason::Rendering);
                goals.defects.push(defect.with_held_bundle(name));
            }
            goals.held.insert(name.clone(), RENDERING_IN_PROGRESS.into());
            goals.rendering.insert(name.clone());
            return Ok(None);
        };
        let is_complete = found.unrendered.is_empty() && found.failures.defects.is_empty();
        let published = is_complete.then(|| Published::of(&found.complete, found.failures.clusters()));
        let changes = published.as_ref().zip(cached.published.as_ref()).map(|(now, before)| now.changes_since(before));
        let amendment = changes.and_then(|changes| {
            let scope = changes | &cached.outdated;
            // The text and the effect of an error depend on the other clusters.
            let (bundle, notes) = self.assign(found.within(&scope), &dependencies, hub_guard).ok()?;
            notes.is_empty().then_some(BundleGoals { scope: Some(scope), ..bundle })
        });
        let (bundle, notes) = amendment
            .map_or_else(|| self.assign(found, &dependencies, hub_guard), |bundle| Ok((bundle, Vec::new())))?;
        if notes.is_empty() {
            goals.amendable.extend(published.map(|published| (name.clone(), Arc::new(published))));
        } else {
            goals.partial.insert(name.clone());
            goals.defects.extend(notes.into_iter().map(|note| note.with_held_bundle(name)));
        }
        Ok(Some(bundle))
    }

    /// The goals of the clusters in `found`, and notes on the errors that hold only some of them.
    fn assign(
        &self,
        found: BundleRenderings<'_>,
        dependencies: &Dependencies<'_>,
        hub_guard: &Guard,
    ) -> Result<(BundleGoals, Vec<Defect>), Vec<Defect>> {
        let BundleRenderings { complete, mut templates, mut unrendered, has_late_checks, mut failures, .. } = found;
        self.check_slips(complete.iter().chain(&templates))?;
        let mut contents = self.bind(&complete, dependencies, &mut failures)?;
        templates.iter_mut().for_each(|(_, clusters)| *clusters -= failures.clusters());
        let generating = templates.iter().filter(|(template, _)| template.meta.is_template());
        let generating: RoaringBitmap = generating.flat_map(|(_, clusters)| clusters).collect();
        let templates = self.bind(&templates, dependencies, &mut failures)?;
        contents.reads_from.extend(templates.reads_from.iter().cloned());
        // A cluster that lacks another value has no use for a check.
        for part in unrendered.iter_mut().filter(|part| part.purpose == Purpose::LateCheck) {
            part.clusters.retain(|(number, _)| !failures.clusters().contains(*number));
        }
        unrendered.retain(|part| !part.clusters.is_empty());
        if failures.hold_bundle(self.inputs.common, !contents.pairs.is_empty() || !templates.pairs.is_empty()) {
            return Err(failures.defects);
        }
        for (reason, clusters) in failures.by_reason() {
            let variant = withheld::digest();
            contents.checked.insert(variant, VariantWithChecks { rendered: variant, variant: withheld::variant() });
            let variables = withheld::table(reason.clone()).into();
            contents.pairs.push((PairContent { variant, variables }, clusters.clone()));
        }
        let mut bundle = self.with_policy(contents, hub_guard)?;
        bundle.add_pending(templates, &generating, unrendered);
        bundle.per_cluster.has_late_checks = has_late_checks;
        Ok((bundle, failures.into_notes(self.inputs.common)))
    }

    /// Fails for unlisted variables and misspelt kinds, which only the rendered objects show.
    fn check_slips<'r>(
        &self,
        rendered: impl Iterator<Item = &'r (&'r Rendering, RoaringBitmap)>,
    ) -> Result<(), Vec<Defect>> {
        let Inputs { catalog, common, .. } = self.inputs;
        let protected = common.policy(catalog, self.item).ok().and_then(|policy| policy.guard.protected_kinds);
        let protected = protected.unwrap_or_default();
        let mut defects = BTreeSet::new();
        for (rendering, clusters) in rendered.filter(|_| !common.is_probe()) {
            let members = clusters.iter().filter_map(|number| self.clusters.by_number.get(&number).copied());
            let unlisted = unlisted_variables(self.item, self.recipe, &rendering.meta, common, members);
            defects.extend(unlisted.into_iter().filter(|defect| !defect.note));
            defects.extend(kind_typos::defects(self.inputs, self.item, &protected, &rendering.meta));
        }
        let listed = Vec::from_iter(defects.into_iter().take(crate::limits::DEFECTS_PER_BUNDLE_MAX));
        if listed.is_empty() { Ok(()) } else { Err(listed) }
    }

    /// Gives each cluster its variables, or adds it to `failures`. The error holds the bundle whichever clusters it hits.
    fn bind(
        &self,
        rendered: &[(&Rendering, RoaringBitmap)],
        dependencies: &Dependencies<'_>,
        failures: &mut Failures,
    ) -> Result<Contents, Vec<Defect>> {
        let mut contents = Contents::default();
        let layers = LazyCell::new(|| layers(self.inputs.common, self.item, self.clusters.index));
        let mut invalid = Vec::new();
        let mut misused = Vec::new();
        let mut forbidden = Vec::new();
        for (rendering, clusters) in rendered {
            let checked = &mut contents.checked;
            let variant = self.add_checks(rendering, checked)?;
            let mut tables = self.tables(&rendering.meta, clusters, &layers, failures);
            misused.extend(facts::secret_variables(&self.item.spec, &rendering.meta));
            self.check_permissions(&rendering.meta, &tables, &mut forbidden);
            invalid.extend(self.withhold_invalid(&rendering.meta, &mut tables, failures));
            let mut variants = BTreeMap::new();
            for Readers { variables, dependencies, clusters } in
                dependencies.add_digests(&rendering.meta, tables, failures)
            {
                let needs =
                    SpokeNeeds { binds_secrets: variables.secret_names().next().is_some(), reads_from: dependencies };
                let variant = *variants.entry(needs).or_insert_with_key(|needs| {
                    contents.reads_from.extend(needs.reads_from.iter().cloned());
                    self.with_needs(rendering, variant, needs, checked)
                });
                contents.pairs.push((PairContent { variant, variables: variables.into() }, clusters));
            }
        }
        // Examples stand in for reports, so a failure means that no cluster could supply a usable value.
        // A plan can have real reports, and must still show the other clusters.
        let list = if self.inputs.common.isolates_failures() { &mut invalid } else { &mut misused };
        list.extend(failures.unreported().iter().filter(|_| layers.uses_examples()).cloned());
        let holds_bundle = !misused.is_empty() || !forbidden.is_empty();
        invalid.extend(misused);
        failures.defects.extend(self.shorten("spec.variables", invalid));
        failures.defects.extend(self.shorten("spec.path", forbidden));
        if holds_bundle { Err(std::mem::take(&mut failures.defects)) } else { Ok(contents) }
    }

    fn with_policy(
        &self,
        Contents { pairs, checked, reads_from }: Contents,
        hub_guard: &Guard,
    ) -> Result<BundleGoals, Vec<Defect>> {
        let policy = self.inputs.common.policy(self.inputs.catalog, self.item);
        let policy = policy.map_err(|message| vec![self.item.defect("spec.rollout", message)])?;
        let in_cluster = self.item.spec.depends_on.iter().filter(|dependency| dependency.same_label.is_none());
        let overrides =
            if policy.has_cover() { override_digests::of(&self.item.spec, self.recipe) } else { Ok(Vec::new()) };
        Ok(BundleGoals {
            overrides: overrides.map_err(|message| vec![self.item.defect("spec.overrides", message)])?,
            pairs: merged(pairs),
            scope: None,
            guard: hub_guard.tightened(&policy.guard),
            policy: Arc::new(policy),
            path: self.recipe.path.clone(),
            site_dependencies: site_dependencies::of(self.inputs.catalog, self.item),
            depends_on: in_cluster.map(|dependency| full_name(&self.item.source, &dependency.bundle)).collect(),
            reads_from,
            keeps_stuck_pods: self.item.spec.replace_stuck_pods == Some(false),
            stage: None,
            replaces: self.item.spec.replaces.iter().map(|old| full_name(&self.item.source, old)).collect(),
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

    /// The digest of the variant with the settings that some clusters' variables need.
    fn with_needs(
        &self,
        rendering: &Rendering,
        variant: Digest,
        needs: &SpokeNeeds,
        checked: &mut BTreeMap<Digest, VariantWithChecks>,
    ) -> Digest {
        if *needs == SpokeNeeds::default() {
            return variant;
        }
        let plain = || rendering.meta.variant(&self.recipe.settings, Vec::new());
        let mut variant = checked.get(&variant).map_or_else(plain, |one| one.variant.clone());
        needs.add_to(&mut variant.settings);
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
        failures: &mut Failures,
    ) -> Tables {
        if clusters.is_empty() {
            return Tables::new();
        }
        let extra = self.extra_image_uses();
        let uses = meta.objects.iter().flat_map(|object| &object.uses).chain(&extra);
        let resolver = Resolver::new(layers, uses.map(Need::late));
        if resolver.is_empty() && meta.ansible.is_none() {
            return vec![(Variables::default(), clusters.clone())];
        }
        let mut found = Vec::new();
        for cluster in clusters.iter().filter_map(|number| self.clusters.by_number.get(&number)) {
            let table = match meta.ansible {
                Some(_) => Ok(ansible::extra_vars(meta, layers, cluster)),
                None => resolver.resolve(cluster).map(|values| values.table),
            };
            match table.and_then(|table| self.forbidden_secret(&table).map_or(Ok(table), Err)) {
                Ok(table) => found.push((table, cluster.number)),
                Err(reason) => failures.await_report(cluster.number, reason),
            }
        }
        // Values mostly follow the order of the clusters' names, which leaves a stable sort little to do.
        found.sort_by(|one, other| one.0.cmp(&other.0));
        let mut tables = Tables::new();
        for (table, cluster) in found {
            match tables.last_mut().filter(|(last, _)| *last == table) {
                Some((_, members)) => drop(members.insert(cluster)),
                None => tables.push((table, [cluster].into())),
            }
        }
        tables
    }

    /// Removes the tables that lack a valid value for a reference or give two objects one name, and describes them.
    fn withhold_invalid(&self, meta: &VariantMeta, tables: &mut Tables, failures: &mut Failures) -> Vec<String> {
        let checker = VariableChecker::new(meta);
        let extra = self.extra_image_uses();
        let mut found = Vec::new();
        tables.retain(|(table, clusters)| {
            let mut problems = checker.problems(table);
            if problems.is_empty() && !self.inputs.common.is_probe() {
                problems.extend(checker.label_problems(table));
            }
            problems.extend(extra.iter().filter_map(|used| Some(format!("extraImages: {}", problem(used, table)?))));
            problems.extend(ansible::variable_problems(self.recipe, meta, table));
            let Some(first) = problems.first() else { return true };
            failures.withhold(clusters, format!("this cluster's variables need a change in Git: {first}"));
            let cluster = clusters.min().and_then(|number| self.clusters.by_number.get(&number));
            let cluster = cluster.map_or("", |cluster| &cluster.name);
            let more = match clusters.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            found.extend(problems.iter().map(|problem| format!("cluster {cluster}{more}: {problem}")));
            false
        });
        found
    }

    /// Checks the objects against the source's permissions.
    fn check_permissions(&self, meta: &VariantMeta, tables: &Tables, found: &mut Vec<String>) {
        let Some(may) = &self.inputs.catalog.may else { return };
        found.extend(super::forbidden::forbidden_files(may, meta));
        // If no name contains a variable, all tables give the same result.
        let tables = tables.iter().map(|(table, _)| table).take(if meta.binds_identities() { usize::MAX } else { 1 });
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
