//! Evaluates a working tree with the hub's own code, so that `drover lint`, `drover render` and `drover plan` report
//! what the hub would for a commit with these files.

mod ansible;
mod artifact;
mod duplicate_owners;
mod facts;
mod fetch_base;
mod ignored;
mod image_markers;
pub mod images;
mod late_checks;
mod late_notes;
mod loader;
pub mod lock;
mod macs;
mod object_notes;
pub mod plan;
mod restart_notes;
mod service_notes;
mod shared_crds;
mod sizes;
mod source_role;
pub mod tree;
mod variable_notes;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hub_desired::desired::{
    BundleGoals, ClusterFacts, DeployedBundles, GoalCache, Goals, Inputs, Layers, PairContent, PreviousGoals, Recipe,
    RecipeOptions, RenderFailure, RenderInput, RenderPlan, Rendering, Renderings, Resolved, SharedDeclarations,
    SourceRecipes, Tools, UnreadFiles, VariantMeta, forbidden_objects, goals_after, kube_version, layers,
    source_recipes, unknown_labels, unmatched_kinds, unused, unused_policies,
};
use hub_desired::source::catalog::{Catalog, Defect, Guard, Parsed, full_name};
use hub_desired::source::inventory::Inventory;
use hub_desired::source::selector::Index;
use hub_desired::source::tree::Snapshot;
use hub_desired::source::yaml::unknown;
use hub_desired::waves::{Candidate, lint_policy, missing_windows};
use proto_model::bind::{BindError, bind, stamp};
use proto_model::{Digest, limits};
use roaring::RoaringBitmap;
use serde_json::Value as Json;

use crate::decryption::Decryption;
use crate::error::RenderError;
use crate::parallel::parallel_map;
use crate::rendered::{EncryptedValues, Rendered};
use crate::renderer::{LateScope, Progress, Renderer};
pub use loader::Loader;
pub use source_role::{FleetCluster, RoleError, SOURCE, SourceRole};
pub use tree::TreeError;

/// A working tree is local, so it may use charts on this machine.
fn recipe_options(renderer: &Renderer) -> RecipeOptions<'_> {
    RecipeOptions { kube_version: &renderer.kube_version, is_local: true, decryption_key: None }
}

fn input_key(input: &RenderInput) -> (String, Digest) {
    (input.bundle.clone(), input.digest)
}

/// A working tree as the hub would read it. Its clusters are those declared in the root source, without the labels that
/// join tokens would add, plus any that its role lists as joined.
#[derive(Debug)]
pub struct Worktree {
    role: SourceRole,
    catalog: Catalog,
    source_recipes: SourceRecipes,
    clusters: Vec<ClusterFacts>,
    /// By the bundle's full name and the variant's digest.
    rendered: BTreeMap<String, BTreeMap<Digest, Arc<Rendered>>>,
    /// The same by the bundle's full name and the input's digest.
    by_input: BTreeMap<(String, Digest), Arc<Rendered>>,
    /// The full names of the bundles whose chart reads the Kubernetes version.
    version_readers: BTreeSet<String>,
    tools: Tools,
    cache: GoalCache,
    /// By the bundle's full name and the file.
    encrypted: BTreeMap<String, BTreeMap<String, EncryptedValues>>,
    /// The files in `encryptedVars`, by the bundle's full name.
    encrypted_vars: BTreeMap<String, BTreeSet<String>>,
    /// The files that any rendering read.
    input_files: BTreeSet<String>,
    /// A later tree shares the bundles that it leaves unchanged.
    goals: Goals<Arc<BundleGoals>>,
    defects: BTreeSet<Defect>,
    /// Whether all declarations were valid.
    is_complete: bool,
    /// Whether all invalid declarations are known to be bundles.
    has_all_clusters: bool,
}

/// Why a bundle cannot be rendered for a cluster.
#[derive(Debug, thiserror::Error)]
pub enum WorktreeError {
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// The cluster or bundle does not exist.
    #[error("{0}")]
    Unknown(String),
    #[error("bundle {bundle} is held: {why}")]
    Held { bundle: String, why: String, defects: Vec<Defect> },
    #[error("bundle {bundle} has no target that matches cluster {cluster}")]
    NotDeployed { bundle: String, cluster: String },
    /// A variable is missing or has an invalid value.
    #[error(transparent)]
    Bind(#[from] BindError),
}

impl Worktree {
    /// Reads and renders the tree in a folder, without writing anything.
    pub fn load(path: &Path, role: &SourceRole, renderer: &Renderer) -> Result<Self, TreeError> {
        let (loader, snapshot) = Loader::read(path, role, None, renderer)?;
        let mut worktree = loader.evaluate(&snapshot, None, None);
        worktree.defects.extend(ignored::notes(&worktree, &snapshot));
        worktree.defects.extend(image_markers::notes(path, &worktree.catalog, snapshot)?);
        Ok(worktree)
    }

    /// Like [`Self::load`], but renders only one bundle.
    pub fn load_one(path: &Path, role: &SourceRole, bundle: &str, renderer: &Renderer) -> Result<Self, TreeError> {
        let (loader, snapshot) = Loader::read(path, role, None, renderer)?;
        Ok(loader.evaluate(&snapshot, None, Some(&full_name(&role.source, bundle))))
    }

    /// Like [`Self::load`], as a hub that has read `before` would. It computes only what differs from that.
    pub fn load_after(path: &Path, role: &SourceRole, before: &Self, renderer: &Renderer) -> Result<Self, TreeError> {
        let (loader, snapshot) = Loader::read(path, role, Some(&before.catalog), renderer)?;
        Ok(loader.finish(snapshot, Some(before)))
    }

    /// Evaluates a snapshot that has the content of all needed files. `last` is the previous catalog.
    #[must_use]
    pub fn from_snapshot(snapshot: &Snapshot, role: &SourceRole, last: Option<&Catalog>, renderer: &Renderer) -> Self {
        let mut inventory = Inventory::default();
        for path in inventory.outdated(snapshot, None) {
            inventory.inspect(&path, snapshot.read(&path).map_or(&[][..], |bytes| &bytes[..]));
        }
        Loader::with_inventory(snapshot, inventory, role, last, renderer).evaluate(snapshot, None, None)
    }

    fn evaluate(
        (snapshot, parsed, mut unread): (&Snapshot, Parsed, UnreadFiles),
        role: &SourceRole,
        before: Option<&Self>,
        only: Option<&str>,
        renderer: &Renderer,
    ) -> Self {
        let mut wanted = source_recipes(&parsed.catalog, snapshot, recipe_options(renderer));
        if wanted.needed_files.is_empty() {
            unread.enforce(&parsed.catalog, snapshot, &mut wanted);
        }
        let is_whole = parsed.defects.iter().all(|defect| defect.note);
        let has_all_clusters = parsed.defects.iter().all(|defect| defect.note || defect.bundle.is_some());
        let (ignored, declared): (Vec<Defect>, Vec<Defect>) =
            parsed.defects.into_iter().partition(|defect| !snapshot.declares(&defect.file));
        let mut defects: BTreeSet<Defect> = declared.into_iter().collect();
        defects.extend(wanted.defects.iter().cloned());
        let facts = facts::assumed(role, renderer);
        let earlier = before.map_or(&[][..], |before| &before.clusters);
        let mut free = earlier.iter().map(|cluster| cluster.number + 1).max().unwrap_or_default()..;
        let clusters: Vec<ClusterFacts> = role
            .clusters(&parsed.catalog)
            .into_iter()
            .map(|(name, labels)| {
                let position = earlier.binary_search_by(|cluster| cluster.name.cmp(&name));
                let number = position.map_or_else(|_| free.next().unwrap_or(u32::MAX), |at| earlier[at].number);
                let (known, mut facts) = (role.fleet.get(&name), facts.clone());
                facts.extend(known.into_iter().flat_map(|known| known.facts.clone()));
                ClusterFacts { number, name, labels, facts, variables: known.map(|known| known.variables.clone()) }
            })
            .collect();
        let mut worktree = Self {
            role: role.clone(),
            catalog: parsed.catalog,
            source_recipes: wanted,
            clusters,
            rendered: BTreeMap::new(),
            by_input: BTreeMap::new(),
            version_readers: BTreeSet::new(),
            tools: renderer.tools(),
            cache: GoalCache::default(),
            encrypted: BTreeMap::new(),
            encrypted_vars: BTreeMap::new(),
            input_files: BTreeSet::new(),
            goals: Goals::default(),
            defects,
            is_complete: is_whole,
            has_all_clusters,
        };
        let renderings = worktree.render_all(snapshot, before, only, renderer);
        worktree.compute_goals(&renderings, before, renderer);
        worktree.add_unless_reported(ignored);
        if worktree.clusters.is_empty() {
            let forbidden = forbidden_objects(&worktree.catalog, &worktree.metas());
            worktree.defects.extend(forbidden);
        }
        worktree
    }

    /// A bundle that reads an ignored declaration as a manifest has reported it already, with the better advice.
    fn add_unless_reported(&mut self, mut ignored: Vec<Defect>) {
        let errors = self.defects.iter().filter(|defect| !defect.note);
        let places = BTreeSet::from_iter(errors.map(|defect| (&defect.file, defect.line)));
        ignored.retain(|defect| defect.note || !places.contains(&(&defect.file, defect.line)));
        self.defects.extend(ignored);
    }

    /// Renders all bundles, or `only`, unless `before` has the result.
    fn render_all(
        &mut self,
        snapshot: &Snapshot,
        before: Option<&Self>,
        only: Option<&str>,
        renderer: &Renderer,
    ) -> Renderings {
        let mut renderings = Renderings { is_preview: true, ..Renderings::default() };
        // A source that is known to have no key gets the hub's defect.
        let decryption =
            if self.role.lacks_key() { Decryption::Keys(&renderer.keys) } else { Decryption::Placeholders };
        let is_selected = |input: &RenderInput| only.is_none_or(|only| input.bundle == only);
        let mut plan = self.with_inputs(&renderings, before, |inputs, last| {
            RenderPlan::after(inputs, last, |_, _| true, is_selected).0
        });
        let read = |path: &str| snapshot.read(path).cloned();
        let render = |input: &RenderInput| renderer.render_with(input, &read, &|| true, decryption);
        let inputs = plan.inputs();
        self.defects.extend(late_notes::notes(&self.catalog, &inputs));
        self.render_inputs(&inputs, before, renderer, render, &mut renderings);
        let versioned = plan.split_by_version(&self.clusters, |probe| renderings.reads_version(probe));
        self.render_inputs(&versioned, before, renderer, render, &mut renderings);
        renderings
    }

    fn render_inputs(
        &mut self,
        inputs: &[RenderInput],
        before: Option<&Self>,
        renderer: &Renderer,
        render: impl Fn(&RenderInput) -> Result<Rendered, RenderError> + Sync + Copy,
        renderings: &mut Renderings,
    ) {
        let known = |input: &RenderInput| before?.by_input.get(&input_key(input)).cloned();
        let done = AtomicUsize::new(0);
        let mut results = parallel_map(inputs.len(), |index| {
            let result = known(&inputs[index]).map_or_else(|| render(&inputs[index]).map(Arc::new), Ok);
            renderer.report(Progress::Rendering, done.fetch_add(1, Ordering::Relaxed) + 1, inputs.len());
            result
        });
        results.sort_by_key(|(index, _)| *index);
        let scope = &renderer.late_scope;
        for (input, (index, result)) in inputs.iter().zip(results) {
            if result.as_ref().is_ok_and(|rendered| rendered.variant == kube_version::variant()) {
                self.version_readers.insert(input.bundle.clone());
                renderings
                    .done
                    .insert(input.digest, Rendering { variant: kube_version::digest(), meta: Arc::default() });
            } else if self.role.isolates_failures {
                self.settle_as_hub(input.clone(), result, scope, render, renderings);
            } else {
                match result.and_then(|shared| late_checks::run(scope, input, &shared, render).map(|()| shared)) {
                    Ok(rendered) => drop(renderings.done.insert(input.digest, self.record(input, rendered))),
                    Err(error) => {
                        renderings.failed.insert(input.digest);
                        self.defects.extend(error.defects.into_iter().chain(self.example_note(input)));
                    }
                }
            }
            renderer.report(Progress::CheckingValues, index + 1, inputs.len());
        }
    }

    /// Stores a result, and those that the hub asks for next: the input without refused late values, and their checks.
    /// The goals then decide which clusters a failure holds.
    fn settle_as_hub(
        &mut self,
        mut input: RenderInput,
        mut result: Result<Arc<Rendered>, RenderError>,
        scope: &LateScope,
        render: impl Fn(&RenderInput) -> Result<Rendered, RenderError> + Sync,
        renderings: &mut Renderings,
    ) {
        let mut fail = |digest: Digest, RenderError { defects, refused, .. }| {
            renderings.failed.insert(digest);
            renderings.causes.insert(digest, RenderFailure { defects, refused }.into());
        };
        for _ in 0..=crate::limits::LATE_REFUSALS_MAX {
            let error = match result {
                Ok(shared) => {
                    late_checks::failures(scope, &input, &shared, render)
                        .into_iter()
                        .for_each(|(check, error)| fail(check, error));
                    renderings.done.insert(input.digest, self.record(&input, shared));
                    return;
                }
                Err(error) => error,
            };
            let refused = error.refused.clone();
            fail(input.digest, error);
            self.defects.extend(self.example_note(&input));
            let Some(refused) = refused else { return };
            input.drop_late_values(&refused);
            result = render(&input).map(Arc::new);
        }
    }

    fn compute_goals(&mut self, renderings: &Renderings, before: Option<&Self>, renderer: &Renderer) {
        let (mut tables, mut done, total) = (HashSet::new(), 0, self.source_recipes.recipes.len());
        let earlier = |name: &str| before?.goals.bundles.get(name);
        let keep = |name: &str, mut goal: BundleGoals| {
            // Most bundles have the same table in a cluster, and a clone of a bitmap has no spare capacity.
            for (content, clusters) in &mut goal.pairs {
                match tables.get(&content.variables) {
                    Some(shared) => content.variables = Arc::clone(shared),
                    None => drop(tables.insert(Arc::clone(&content.variables))),
                }
                *clusters = clusters.clone();
            }
            done += 1;
            renderer.report(Progress::BindingVariables, done, total);
            Arc::new(match earlier(name) {
                Some(previous) => goal.completed_from(previous),
                None => goal,
            })
        };
        let mut goals =
            self.with_inputs(renderings, before, |inputs, last| goals_after(inputs, &Guard::default(), last, keep));
        renderer.report(Progress::BindingVariables, total, total);
        self.cache = goals.take_cache();
        goals.keep_unchanged(&self.catalog, |name| earlier(name).cloned());
        self.defects.extend(goals.defects.iter().cloned());
        self.goals = goals;
    }

    fn with_inputs<T>(
        &self,
        renderings: &Renderings,
        before: Option<&Self>,
        compute: impl FnOnce(Inputs<'_>, Option<PreviousGoals<'_>>) -> T,
    ) -> T {
        let before = before.map(|before| (before, before.common()));
        let last = before
            .as_ref()
            .map(|(tree, common)| PreviousGoals { inputs: tree.inputs(common, renderings), cache: &tree.cache });
        compute(self.inputs(&self.common(), renderings), last)
    }

    fn inputs<'a>(&'a self, common: &'a SharedDeclarations<'a>, renderings: &'a Renderings) -> Inputs<'a> {
        let Self { catalog, source_recipes, clusters, tools, .. } = self;
        Inputs { catalog, common, source_recipes, clusters, renderings, tools }
    }

    fn record(&mut self, input: &RenderInput, rendered: Arc<Rendered>) -> Rendering {
        self.by_input.insert(input_key(input), Arc::clone(&rendered));
        self.defects.extend(rendered.notes.iter().cloned());
        self.encrypted.entry(input.bundle.clone()).or_default().extend(rendered.encrypted.clone());
        self.input_files.extend(input.files.iter().map(|file| file.stored_path().clone()));
        self.encrypted_vars.entry(input.bundle.clone()).or_default().extend(macs::encrypted_vars(input));
        let (variant, meta) = (rendered.variant.digest(), rendered.meta.clone().into());
        self.rendered.entry(input.bundle.clone()).or_default().insert(variant, rendered);
        Rendering { variant, meta }
    }

    /// The shared declarations, with those of the root source first.
    fn common(&self) -> SharedDeclarations<'_> {
        let catalogs = self.role.root.as_deref().into_iter().chain([&self.catalog]);
        let common = SharedDeclarations::of(catalogs).with_examples();
        let common = if self.role.is_probe { common.probing() } else { common };
        if self.role.isolates_failures { common.isolating_failures() } else { common }
    }

    /// All defects and notes, sorted by file and line.
    #[must_use]
    pub fn lint(&self) -> Vec<Defect> {
        let mut defects = self.defects.clone();
        self.unused_clusters(&mut defects);
        defects.extend(self.unmatched_entries());
        self.duplicate_owner_notes(&mut defects);
        self.shared_crd_notes(&mut defects);
        // An invalid declaration may be the missing cluster, or the bundle that uses a policy.
        if self.has_all_clusters {
            self.rollout_notes(&mut defects);
        }
        if self.is_complete {
            defects.extend(unused_policies(&self.catalog));
            defects.extend(self.catalog.lint_applications());
        }
        defects.extend(self.goals.bundles.keys().flat_map(|bundle| self.window_notes(bundle)));
        defects.extend(self.restart_note());
        self.check_bundle_limit(&mut defects);
        self.variable_notes(&mut defects);
        self.hiding_default_notes(&mut defects);
        self.typographic_quote_notes(&mut defects);
        self.host_notes(&mut defects);
        defects.extend(self.version_notes());
        self.object_notes(&mut defects);
        self.check_sizes(&mut defects);
        for (full_path, item) in &self.catalog.bundles {
            let note = |path: &str, message: &str| item.defect(path, message).as_note();
            if let Some(goal) = self.goals.bundles.get(full_path)
                && goal.pairs.is_empty()
                && !self.clusters.is_empty()
                && self.has_all_clusters
            {
                defects.insert(note("spec.targets", "no target of this bundle matches a declared cluster; check the selectors against the clusters' labels"));
            }
            if self.source_recipes.recipes.get(full_path).is_some_and(|recipe| recipe.has_no_files()) {
                defects
                    .insert(note("spec.include", "the bundle has no manifests; check its path, include and exclude"));
            }
            if self.rendered.contains_key(full_path) {
                let used = self.used(full_path);
                let cluster = |name: &str| used.iter().any(|entry| entry.starts_with(&format!("{name}.")));
                for name in item.spec.variables.keys() {
                    if !(used.contains(&**name) || name == "cluster" && cluster(name)) {
                        let message = format!("variable {name} is listed but no object uses it");
                        defects.insert(note(&format!("spec.variables.{name}"), &message));
                    }
                }
            }
        }
        defects.into_iter().collect()
    }

    /// Notes on the labels, kinds and variables in declarations that match nothing.
    fn unmatched_entries(&self) -> Vec<Defect> {
        let metas = self.metas();
        let mut notes = unused(&self.catalog, &metas);
        notes.extend(unmatched_kinds(&self.catalog, &metas));
        // An invalid declaration may be the missing cluster.
        if self.has_all_clusters {
            notes.extend(unknown_labels(&self.catalog, self.root_catalog(), &self.clusters));
        }
        // A clear typo has a defect on the same line.
        let errors = self.defects.iter().filter(|defect| !defect.note);
        let places = BTreeSet::from_iter(errors.map(|defect| (&defect.file, defect.line)));
        notes.retain(|note| !places.contains(&(&note.file, note.line)));
        notes
    }

    fn check_bundle_limit(&self, defects: &mut BTreeSet<Defect>) {
        let max = limits::BUNDLES_PER_CLUSTER_MAX;
        let message =
            format!("a cluster that this bundle targets would run more than {max} bundles; target fewer clusters");
        for name in DeployedBundles::default().over_limit(&self.goals, |goal| goal.clusters()) {
            defects.extend(
                self.catalog
                    .bundles
                    .get(&name)
                    .map(|item| item.defect("spec.targets", &message).with_held_bundle(&name)),
            );
        }
    }

    fn unused_clusters(&self, defects: &mut BTreeSet<Defect>) {
        // A held bundle may be the one that matches.
        if !self.goals.held.is_empty() {
            return;
        }
        let used = self.goals.bundles.values().fold(RoaringBitmap::new(), |all, goal| all | goal.clusters());
        for cluster in self.clusters.iter().filter(|cluster| !used.contains(cluster.number)) {
            if let Some(item) = self.catalog.clusters.get(&cluster.name) {
                defects.insert(item.defect("", "no bundle targets this cluster").as_note());
            }
        }
    }

    /// The declared policy of one of its bundles, which may be the root source's.
    #[must_use]
    pub fn policy_of(
        &self,
        bundle: &str,
    ) -> Option<&hub_desired::source::catalog::Declared<hub_desired::source::catalog::spec::RolloutPolicySpec>> {
        self.catalog.policy_with(self.role.root_catalog(&self.catalog), self.catalog.bundles.get(bundle)?)
    }

    /// Notes on how each bundle's rollout policy applies to its clusters.
    fn rollout_notes(&self, defects: &mut BTreeSet<Defect>) {
        let fleet = self.role.root_catalog(&self.catalog);
        let maintenance =
            |name: &str| fleet.clusters.get(name).map(|item| &item.spec.maintenance[..]).unwrap_or_default();
        for (full_path, goal) in &self.goals.bundles {
            let policy = self.catalog.bundles.get(full_path).and_then(|item| self.catalog.policy_of(item));
            let clusters = goal.clusters();
            let Some(policy) = policy.filter(|_| !clusters.is_empty()) else { continue };
            let clusters = self.clusters.iter().filter(|entry| clusters.contains(entry.number));
            let clusters = clusters.map(|entry| Candidate {
                number: entry.number,
                name: &entry.name,
                labels: &entry.labels,
                is_deferred: false,
            });
            let notes = lint_policy(&policy.spec, &clusters.collect::<Vec<_>>(), maintenance);
            let own = full_path.strip_prefix(&format!("{}/", self.role.source)).unwrap_or(full_path);
            defects.extend(
                notes
                    .into_iter()
                    .map(|(path, message)| policy.defect(&path, format!("bundle {own}: {message}")).as_note()),
            );
        }
    }

    /// Notes on the clusters of a bundle that lack the maintenance window which its policy relies on.
    fn window_notes(&self, bundle: &str) -> Vec<Defect> {
        let Some((item, goal)) = self.catalog.bundles.get(bundle).zip(self.goals.bundles.get(bundle)) else {
            return Vec::new();
        };
        if self.policy_of(bundle).is_none_or(|policy| !policy.spec.has_cluster_windows()) {
            return Vec::new();
        }
        let targeted = goal.clusters();
        let clusters = self.clusters.iter().filter(|cluster| targeted.contains(cluster.number));
        let clusters = clusters.map(|cluster| (cluster.name.as_str(), &cluster.labels));
        missing_windows(&self.catalog, self.root_catalog(), item, clusters)
    }

    /// The metadata of all renderings, by the bundle's full name.
    fn metas(&self) -> BTreeMap<&str, Vec<&VariantMeta>> {
        let metas = self.rendered.iter();
        metas.map(|(full_path, all)| (full_path.as_str(), all.values().map(|item| &item.meta).collect())).collect()
    }

    /// The objects that a cluster would get from a bundle, with variables substituted, in the variant's order.
    pub fn render(&self, bundle: &str, cluster: &str) -> Result<Vec<Json>, WorktreeError> {
        let full_path = full_name(&self.role.source, bundle);
        let cluster = self.cluster(cluster)?;
        self.check_renderable(&full_path)?;
        let not_deployed = || WorktreeError::NotDeployed { bundle: full_path.clone(), cluster: cluster.name.clone() };
        let goal = self.goals.bundles.get(&full_path).ok_or_else(not_deployed)?;
        let (content, _) =
            goal.pairs.iter().find(|(_, clusters)| clusters.contains(cluster.number)).ok_or_else(not_deployed)?;
        self.bound(&full_path, content)
    }

    fn bound(&self, full_path: &str, content: &PairContent) -> Result<Vec<Json>, WorktreeError> {
        let unknown = || WorktreeError::Unknown(format!("bundle {full_path} is not rendered"));
        let rendered = self.rendered(full_path, &content.variant).ok_or_else(unknown)?;
        if let Some(documents) = ansible::documents(rendered, &content.variables) {
            return Ok(documents.into_iter().map(|(_, document)| document).collect());
        }
        let (mut objects, mut changed) = (Vec::new(), Vec::new());
        for object in &rendered.objects {
            let manifest = object.manifest();
            let bound = bind(&manifest, &content.variables, &rendered.variant.settings.binds)?;
            // Without a key, any new ciphertext may be a new value that restarts pods.
            changed.push(bound != manifest || manifest.get(proto_model::encrypted::FILES_FIELD).is_some());
            objects.push(bound);
        }
        let checked = self.goals.bundles.get(full_path).and_then(|goal| goal.checked.get(&content.variant));
        let settings = &checked.map_or(&rendered.variant, |checked| &checked.variant).settings;
        stamp(&mut objects, &changed, settings, &content.variables);
        Ok(objects)
    }

    /// The value and origin of each of a bundle's variables in a cluster; `None` for one without a value.
    pub fn variables(&self, bundle: &str, cluster: &str) -> Result<BTreeMap<String, Option<Resolved>>, WorktreeError> {
        let full_path = full_name(&self.role.source, bundle);
        let cluster = self.cluster(cluster)?;
        let Some(item) = self.catalog.bundles.get(&full_path) else {
            return Err(self.unknown_bundle(&full_path));
        };
        let index: Index = self.clusters.iter().map(|entry| (entry.number, &entry.labels)).collect();
        let common = self.common();
        let layers: Layers<'_> = layers(&common, item, &index);
        let mut names: BTreeSet<&str> = item.spec.variables.keys().map(String::as_str).collect();
        if names.remove("cluster") {
            names.extend(self.used(&full_path).into_iter().filter(|name| name.starts_with("cluster.")));
        }
        Ok(names.into_iter().map(|name| (name.to_owned(), layers.resolve(name, cluster))).collect())
    }

    /// Whether all declarations were valid, so that anything missing from the catalog is really undeclared.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    #[must_use]
    pub fn input_files(&self) -> &BTreeSet<String> {
        &self.input_files
    }

    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    #[must_use]
    pub fn root_catalog(&self) -> &Catalog {
        self.role.root_catalog(&self.catalog)
    }

    #[must_use]
    pub fn goals(&self) -> &Goals<Arc<BundleGoals>> {
        &self.goals
    }

    #[must_use]
    pub fn clusters(&self) -> &[ClusterFacts] {
        &self.clusters
    }

    /// A bundle's recipe, by its full name; `None` if the bundle is held or unknown.
    #[must_use]
    pub fn recipe(&self, bundle: &str) -> Option<&Recipe> {
        self.source_recipes.recipes.get(bundle).map(|recipe| &**recipe)
    }

    /// A variant of a bundle, by the bundle's full name.
    #[must_use]
    pub fn rendered(&self, bundle: &str, variant: &Digest) -> Option<&Rendered> {
        let checked = self.goals.bundles.get(bundle).and_then(|goal| goal.checked.get(variant));
        self.rendered.get(bundle)?.get(checked.map_or(variant, |checked| &checked.rendered)).map(Arc::as_ref)
    }

    /// The variables that a bundle uses, whether bound early or late.
    fn used(&self, full_path: &str) -> BTreeSet<&str> {
        let late = self.rendered.get(full_path).into_iter().flat_map(BTreeMap::values);
        let early = self.source_recipes.recipes.get(full_path).into_iter().flat_map(|recipe| recipe.early_names());
        late.flat_map(|item| item.meta.used()).chain(early).collect()
    }

    fn cluster(&self, name: &str) -> Result<&ClusterFacts, WorktreeError> {
        self.clusters.iter().find(|cluster| cluster.name == name).ok_or_else(|| {
            let known: Vec<&str> = self.clusters.iter().map(|cluster| &*cluster.name).collect();
            WorktreeError::Unknown(unknown("cluster", name, &known))
        })
    }

    fn check_renderable(&self, full_path: &str) -> Result<(), WorktreeError> {
        if let Some(reason) = self.goals.held.get(full_path) {
            let is_own = |defect: &&Defect| defect.bundle.as_deref() == Some(full_path);
            let defects = self.defects.iter().filter(is_own).cloned().collect();
            return Err(WorktreeError::Held { bundle: full_path.into(), why: reason.clone(), defects });
        }
        if self.source_recipes.recipes.contains_key(full_path) { Ok(()) } else { Err(self.unknown_bundle(full_path)) }
    }

    fn unknown_bundle(&self, full_path: &str) -> WorktreeError {
        let names = self.catalog.bundles.keys().chain(self.catalog.held.keys());
        let known: Vec<&str> =
            names.filter_map(|name| name.strip_prefix(&*self.role.source)?.strip_prefix('/')).collect();
        let own = full_path.strip_prefix(&format!("{}/", self.role.source)).unwrap_or(full_path);
        WorktreeError::Unknown(unknown("bundle", own, &known))
    }
}
