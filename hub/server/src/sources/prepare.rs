//! Prepares a commit for publishing: reads, parses and renders it, and stores the bodies.
//!
//! Renderings recorded in the log by any leader are reused. A source's permissions are enforced only in `hub_core`,
//! when the catalog is parsed and when goals are computed.

mod push;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use hub_core::desired::{
    ClusterFacts, CommitInputs, Inputs, RecipeOptions, RecipePasses, RenderInput, RenderPlan, Renderings,
    SharedDeclarations, SourceRecipes, Tools, VariantMeta,
};
use hub_core::source::catalog::{self, Catalog, Defect, DefectReason};
use hub_core::source::tree::{Snapshot, is_declaration};
use hub_core::state::Fleet;
use proto_model::Digest;
use tokio::task::spawn_blocking;

use super::{SourceConfig, SourceError, SourceService};
use crate::leader::{PreparedCommit, assignable};
use crate::rendering::{RenderResults, first_within, sizes};
use crate::runtime::Panicked;
use crate::{ROOT_SOURCE, limits};

/// Keeps caches and results from one commit of a source to the next.
pub(super) struct Preparer {
    service: Arc<SourceService>,
    spec: SourceConfig,
    mirror: PathBuf,
    /// The previous catalog. A defective declaration keeps its last valid form.
    last: Option<Arc<Catalog>>,
    cache: catalog::Cache,
    results: RenderResults,
    /// The commit prepared last.
    head: Option<Head>,
    /// Its id and inputs, which the next commit is compared with.
    inputs: Option<(String, CommitInputs)>,
}

struct Head {
    prepared: Arc<PreparedCommit>,
    /// Its file list, without content.
    snapshot: Snapshot,
    /// Its defects, except those from rendering.
    defects: Vec<Defect>,
    /// The render inputs that its clusters need, each with its bundle.
    inputs: Vec<(Digest, String)>,
}

impl Preparer {
    pub(super) fn new(service: Arc<SourceService>, spec: SourceConfig, mirror: PathBuf) -> Self {
        let results = RenderResults::new(Arc::clone(&service.rendering), spec.name.clone(), mirror.clone());
        Self { service, spec, mirror, last: None, cache: catalog::Cache::default(), results, head: None, inputs: None }
    }

    pub(super) fn mirror(&self) -> &Path {
        &self.mirror
    }

    /// When the next failed rendering is due for a retry.
    pub(super) fn due(&self) -> Option<Instant> {
        self.results.due()
    }

    pub(super) fn is_at(&self, commit: &str) -> bool {
        self.head.as_ref().is_some_and(|head| head.prepared.commit == commit)
    }

    /// The number of the commit's renderings that are still running.
    pub(super) fn in_flight(&self) -> usize {
        self.head.iter().flat_map(|head| &head.inputs).filter(|(input, _)| self.results.is_in_flight(input)).count()
    }

    /// Resolves when there are finished renderings that have not been submitted.
    pub(super) async fn wait_for_results(&mut self) {
        match self.head {
            Some(_) => self.results.wait_for_results().await,
            None => std::future::pending().await,
        }
    }

    /// Prepares a commit from the mirror. Its bodies are durable on return.
    pub(super) async fn prepare(&mut self, commit: &str) -> Result<Arc<PreparedCommit>, SourceError> {
        let state = self.service.log.state();
        if self.last.is_none() {
            let head = state.fleet().sources.get(&self.spec.name).and_then(|source| source.head.as_ref());
            self.last = head.and_then(|head| self.service.bodies.catalog(&head.catalog)).map(Arc::new);
        }
        let tree = hub_git::read(&self.mirror, commit, &self.spec.path, |path, _| is_declaration(path)).await?;
        let (mut snapshot, parsed) = self.parse(tree.snapshot).await?;
        let catalog = Arc::new(parsed.catalog);
        let mut wanted = self.wanted(&catalog, &mut snapshot).await?;
        let stored = state.fleet().sources.get(&self.spec.name).and_then(|source| source.head.as_ref());
        if let Some(before) =
            stored.filter(|head| head.commit == commit).and_then(|head| self.service.bodies.defects(&head.defects))
        {
            wanted.keep_link_holds(&before.defects);
        }
        // Each render batch loads the files it needs.
        drop_content(&mut snapshot);
        let tools = self.tools().await?;
        let clusters = expected(state.fleet(), &catalog);
        let plan = render_plan(&clusters, &catalog, &wanted, &tools);
        // Store first: this can fail, and the previous commit's renderings are cancelled below.
        let catalog_digest = self.service.store_catalog(&catalog).await?;
        let (renderings, needed) = self.render(&plan, (&catalog, &clusters), &snapshot).await?;
        let mut defects = tree.defects;
        defects.extend(parsed.defects);
        defects.extend(wanted.defects.iter().cloned());
        let (source, commit, wanted) = (self.spec.name.clone(), commit.to_owned(), Arc::new(wanted));
        let inputs = CommitInputs::new(Arc::clone(&catalog), Arc::clone(&wanted), &snapshot);
        let push = Box::pin(self.describe_push(&commit, inputs, rendered_objects(&needed, &renderings))).await;
        self.last = Some(Arc::clone(&catalog));
        let (kept, notes) = (defects.clone(), Vec::new());
        let prepared =
            PreparedCommit { source, commit, catalog, catalog_digest, wanted, renderings, tools, defects, notes, push };
        Ok(self.set_current(prepared, snapshot, kept, needed))
    }

    /// Cancels the renderings that a new commit does not need, and starts its own. Also returns all its inputs.
    async fn render(
        &mut self,
        plan: &RenderPlan,
        (catalog, clusters): (&Catalog, &[ClusterFacts]),
        snapshot: &Snapshot,
    ) -> Result<(Renderings, Vec<(Digest, String)>), SourceError> {
        let (mut renderings, shared) = (Renderings::default(), plan.inputs());
        let mut needed = digests_with_bundles(&shared);
        let before = self.head.as_ref().map(|head| &*head.prepared);
        let earlier = before.map(|before| &before.renderings);
        // A commit that leaves a template unchanged must not cancel the renderings of its clusters.
        let running = plan.per_cluster(clusters, earlier.unwrap_or(&renderings));
        let running = running.into_iter().flat_map(|part| part.clusters).map(|(_, input)| input);
        let current: BTreeSet<Digest> = needed.iter().map(|(input, _)| *input).chain(running).collect();
        self.results.switch_commit(&current, before.map(|before| &*before.notes));
        self.results.render(shared, snapshot, earlier, &mut renderings).await?;
        let (parts, state) = (plan.per_cluster(clusters, &renderings), self.service.log.state());
        for part in &parts {
            for (_, input) in &part.clusters {
                self.results.look_up(state.fleet(), *input, earlier, &mut renderings);
                needed.push((*input, part.input.bundle.clone()));
            }
        }
        let first = plan.first_clusters((state.fleet(), catalog, clusters), parts, &renderings);
        self.results.render_first_clusters(first, snapshot, &mut renderings).await?;
        Ok((renderings, needed))
    }

    /// Retries the renderings that failed with a transient error.
    pub(super) async fn retry_due(&mut self) -> Result<Option<Arc<PreparedCommit>>, SourceError> {
        let result = self.try_due().await;
        self.results.postpone();
        result
    }

    async fn try_due(&mut self) -> Result<Option<Arc<PreparedCommit>>, SourceError> {
        let Some(head) = &self.head else { return Ok(None) };
        let (commit, tools) = (head.prepared.commit.clone(), head.prepared.tools.clone());
        if self.tools().await? != tools {
            // A tool's version changed, which changes every cache key.
            return self.prepare(&commit).await.map(Some);
        }
        let due = self.results.due_now();
        self.prepare_more(&due).await
    }

    /// The tool versions. May run the tools to find out.
    async fn tools(&self) -> Result<Tools, Panicked> {
        let rendering = Arc::clone(&self.service.rendering);
        let tools = spawn_blocking(move || rendering.renderer().tools()).await;
        tools.map_err(|_| Panicked("querying the helm and kustomize versions"))
    }

    /// The current commit, extended by `missing` and by renderings that finished late. Per-cluster inputs are only
    /// started, and give `None`: each submission makes the leader request more of them.
    pub(super) async fn prepare_more(
        &mut self,
        missing: &[RenderInput],
    ) -> Result<Option<Arc<PreparedCommit>>, SourceError> {
        let Some(Head { prepared: last, snapshot, defects, mut inputs }) = self.head.take() else { return Ok(None) };
        // Skip inputs whose files belong to a different commit.
        let known = |input: &RenderInput| {
            input
                .all_files()
                .all(|file| snapshot.files.get(file.stored_path()).is_some_and(|found| found.id == file.id))
        };
        let missing: Vec<RenderInput> = missing.iter().filter(|input| known(input)).cloned().collect();
        inputs.extend(digests_with_bundles(&missing));
        inputs.sort();
        inputs.dedup();
        let (mut instances, shared): (Vec<_>, Vec<_>) = missing.into_iter().partition(|input| input.instance.is_some());
        let only_starts = !instances.is_empty() && shared.is_empty();
        instances.retain(|input| !last.renderings.done.contains_key(&input.digest));
        let started = self.results.start_instances(instances, &snapshot).await;
        if only_starts || started.is_err() {
            self.head = Some(Head { prepared: last, snapshot, defects, inputs });
            return Ok(started.map(|_| None)?);
        }
        let mut prepared = PreparedCommit { defects: defects.clone(), ..PreparedCommit::clone(&last) };
        let rendered = self.results.render(shared, &snapshot, Some(&last.renderings), &mut prepared.renderings).await;
        match rendered {
            Ok(()) => Ok(Some(self.set_current(prepared, snapshot, defects, inputs))),
            Err(error) => {
                self.head = Some(Head { prepared: last, snapshot, defects, inputs });
                Err(error.into())
            }
        }
    }

    /// Adds the rendering defects to `prepared` and makes it the current commit. `defects` are all the other defects.
    fn set_current(
        &mut self,
        mut prepared: PreparedCommit,
        snapshot: Snapshot,
        defects: Vec<Defect>,
        inputs: Vec<(Digest, String)>,
    ) -> Arc<PreparedCommit> {
        prepared.defects.extend(self.results.defects(&inputs));
        prepared.defects.extend(self.still_rendering(&prepared.catalog, &inputs));
        prepared.defects.sort();
        prepared.defects.dedup();
        prepared.notes = self.results.notes(&inputs);
        let prepared = Arc::new(prepared);
        self.head = Some(Head { prepared: Arc::clone(&prepared), snapshot, defects, inputs });
        prepared
    }

    /// Defects that hold the bundles whose renderings are still running.
    fn still_rendering(&self, catalog: &Catalog, inputs: &[(Digest, String)]) -> BTreeSet<Defect> {
        let running = inputs.iter().filter(|(input, _)| self.results.is_in_flight(input));
        let message = hub_core::status::STILL_RENDERING;
        let defect = |bundle: &String| {
            let defect = catalog.bundles.get(bundle)?.defect("spec.render", message);
            Some(defect.with_reason(DefectReason::Rendering).with_held_bundle(bundle))
        };
        running.filter_map(|(_, bundle)| defect(bundle)).collect()
    }

    async fn parse(&mut self, snapshot: Snapshot) -> Result<(Snapshot, catalog::Parsed), SourceError> {
        let (name, permissions, last) = (self.spec.name.clone(), self.spec.permissions.clone(), self.last.clone());
        let mut cache = std::mem::take(&mut self.cache);
        let parsing = spawn_blocking(move || {
            let parsed = catalog::parse_within(&snapshot, &name, permissions.as_ref(), last.as_deref(), &mut cache);
            (snapshot, parsed, cache)
        });
        let (snapshot, parsed, cache) = parsing.await.map_err(|_| Panicked("parsing"))?;
        self.cache = cache;
        Ok((snapshot, parsed))
    }

    /// Computes the render recipes, loading the files that they refer to.
    async fn wanted(&self, catalog: &Arc<Catalog>, snapshot: &mut Snapshot) -> Result<SourceRecipes, SourceError> {
        let mut budget = limits::BUILD_FILES_BYTES_MAX as u64;
        // Files can refer to further files. The nesting limit of charts and kustomizations bounds this loop.
        let mut resolver = RecipePasses::default();
        loop {
            let (known, catalog) = (std::mem::take(snapshot), Arc::clone(catalog));
            let (rendering, is_local) = (Arc::clone(&self.service.rendering), self.is_local());
            let key = self.spec.decryption_key.clone();
            let work = spawn_blocking(move || {
                let kube_version = &rendering.renderer().kube_version;
                let rules = RecipeOptions { kube_version, is_local, decryption_key: key.as_deref() };
                let wanted = resolver.next(&catalog, &known, rules);
                (known, wanted, resolver)
            });
            let (known, wanted, after) = work.await.map_err(|_| Panicked("computing render recipes"))?;
            (*snapshot, resolver) = (known, after);
            if wanted.needed_files.is_empty() {
                return Ok(wanted);
            }
            // A requested file that stays unloaded is too large, which the bundle that needs it reports.
            snapshot.requested.extend(wanted.needed_files.iter().cloned());
            let sizes = sizes(&self.mirror, snapshot, &wanted.needed_files).await?;
            let (paths, remaining) = first_within(wanted.needed_files, &sizes, budget);
            budget = remaining;
            hub_git::fill(&self.mirror, snapshot, &paths).await?;
        }
    }

    /// Whether the root source is a local path, in which case its authors already have access to this machine.
    fn is_local(&self) -> bool {
        let state = self.service.log.state();
        state.fleet().sources.get(ROOT_SOURCE).is_some_and(|root| super::is_local(&root.url))
    }
}

/// The objects of each finished rendering, with its bundle.
fn rendered_objects(inputs: &[(Digest, String)], renderings: &Renderings) -> Arc<[(String, Arc<VariantMeta>)]> {
    let meta = |input: &Digest| Some(Arc::clone(&renderings.done.get(input)?.meta));
    inputs.iter().filter_map(|(input, bundle)| Some((bundle.clone(), meta(input)?))).collect()
}

fn drop_content(snapshot: &mut Snapshot) {
    for file in snapshot.files.values_mut() {
        file.bytes = None;
    }
}

/// The clusters as they will be once this catalog is published, with its labels.
fn expected(fleet: &Fleet, catalog: &Catalog) -> Vec<ClusterFacts> {
    let mut clusters: BTreeMap<String, ClusterFacts> =
        assignable(fleet, catalog).map(|cluster| (cluster.name.clone(), cluster)).collect();
    let free = (0..=u32::MAX).rev();
    for (number, (name, item)) in free.zip(&catalog.clusters) {
        let known = fleet.clusters.get(name);
        let mut labels = known.map(|known| known.token_labels.clone()).unwrap_or_default();
        labels.extend(item.labels.clone());
        let number = known.map_or(number, |known| known.number);
        let reported = known.map(|known| ClusterFacts::of(name, known)).unwrap_or_default();
        clusters.insert(name.clone(), ClusterFacts { number, name: name.clone(), labels, ..reported });
    }
    clusters.into_values().collect()
}

fn render_plan(
    clusters: &[ClusterFacts],
    catalog: &Catalog,
    source_recipes: &SourceRecipes,
    tools: &Tools,
) -> RenderPlan {
    let common = &SharedDeclarations::of([catalog]);
    let inputs = Inputs { catalog, common, source_recipes, clusters, renderings: &Renderings::default(), tools };
    // A dependency may lack only variables from another source. The leader has those, and requests the correct input.
    RenderPlan::of(inputs, |input| input.providers.iter().all(|provider| provider.input.is_some()))
}

fn digests_with_bundles(inputs: &[RenderInput]) -> Vec<(Digest, String)> {
    inputs.iter().map(|input| (input.digest, input.bundle.clone())).collect()
}
