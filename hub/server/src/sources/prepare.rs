//! Prepares a commit for publishing: reads, parses and renders it, and stores the bodies.
//!
//! Renderings recorded in the log by any leader are reused. A source's permissions are enforced only in `hub_core`,
//! when the catalog is parsed and when goals are computed.

mod push;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::Fleet;
use hub_desired::desired::{
    ClusterFacts, CommitInputs, Inputs, PreviousPlan, RenderInput, RenderPlan, Renderings, SharedDeclarations,
    SourceRecipes, Tools, VariantMeta, kube_version, used_facts,
};
use hub_desired::source::catalog::{Catalog, Defect, DefectReason};
use hub_desired::source::tree::Snapshot;
use proto_model::Digest;

use super::compile::{Compilation, CompileOptions};
use super::{SourceConfig, SourceError, SourceService};
use crate::leader::{PreparedCommit, assignable, used_facts_of};
use crate::rendering::RenderResults;
use crate::runtime::unix_millis;

/// Keeps caches and results from one commit of a source to the next.
pub(super) struct Preparer {
    service: Arc<SourceService>,
    spec: SourceConfig,
    mirror: PathBuf,
    /// The previous catalog. A defective declaration keeps its last valid form.
    last: Option<Arc<Catalog>>,
    /// The commit that was read last, which may be an earlier one of the same push.
    compiled: Option<Box<Compilation>>,
    planned: PreviousPlan,
    results: RenderResults,
    /// The commit prepared last.
    head: Option<Head>,
    /// Its id and inputs, which the next commit is compared with.
    inputs: Option<(String, CommitInputs)>,
    /// When the first of its generated certificates is due.
    renews_at_unix_secs: Option<i64>,
}

struct Head {
    prepared: Arc<PreparedCommit>,
    /// Its file list. Only declarations have content.
    snapshot: Snapshot,
    /// Its defects, except those from rendering.
    defects: Vec<Defect>,
    /// The render inputs that its clusters need, each with its bundle.
    inputs: Vec<(Digest, String)>,
}

impl Preparer {
    pub(super) fn new(service: Arc<SourceService>, spec: SourceConfig, mirror: PathBuf) -> Self {
        let results = RenderResults::new(Arc::clone(&service.rendering), spec.name.clone(), mirror.clone());
        Self {
            service,
            spec,
            mirror,
            last: None,
            compiled: None,
            planned: PreviousPlan::default(),
            results,
            head: None,
            inputs: None,
            renews_at_unix_secs: None,
        }
    }

    pub(super) fn mirror(&self) -> &Path {
        &self.mirror
    }

    /// When the next failed rendering is due for a retry, or a certificate for renewal.
    pub(super) fn due(&self) -> Option<Instant> {
        let renewal = self.renewal_in().and_then(|wait| Instant::now().checked_add(wait));
        self.results.due().into_iter().chain(renewal).min()
    }

    fn renewal_in(&self) -> Option<Duration> {
        let at = u64::try_from(self.head.as_ref().and(self.renews_at_unix_secs)?).ok()?;
        Some(Duration::from_secs(at).saturating_sub(Duration::from_millis(unix_millis())))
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
            let head = state.fleet().sources().get(&self.spec.name).and_then(|source| source.head.as_ref());
            self.last = head.and_then(|head| self.service.bodies.catalog(&head.catalog));
        }
        let (compiled, mut wanted) = self.compile(commit).await?;
        let (catalog, snapshot) = (Arc::clone(&compiled.catalog), compiled.snapshot());
        let stored = state.fleet().sources().get(&self.spec.name).and_then(|source| source.head.as_ref());
        if let Some(before) =
            stored.filter(|head| head.commit == commit).and_then(|head| self.service.bodies.defects(&head.defects))
        {
            wanted.keep_link_holds(&before.defects);
        }
        let (wanted, tools) = (Arc::new(wanted), self.service.tools().await?);
        // Store first: this can fail, and the previous commit's renderings are cancelled below.
        let catalog_digest = self.store_catalog(&catalog, stored.map(|head| head.catalog)).await?;
        let (plan, kept) = self.plan(state.fleet(), &catalog, &wanted, &tools);
        let (renderings, mut needed) = self.render(plan, kept, snapshot).await?;
        let mut defects = compiled.defects();
        defects.extend(wanted.defects.iter().cloned());
        let (source, commit) = (self.spec.name.clone(), commit.to_owned());
        let inputs = CommitInputs::new(Arc::clone(&catalog), Arc::clone(&wanted), snapshot);
        let snapshot = compiled.copy_snapshot(self.head.take().map(|head| head.snapshot));
        self.compiled = Some(compiled);
        // The order of notes must not depend on which bundles were planned.
        needed.sort_by(|one, other| one.1.cmp(&other.1));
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
        mut plan: RenderPlan,
        kept: Vec<(Digest, String)>,
        snapshot: &Snapshot,
    ) -> Result<(Renderings, Vec<(Digest, String)>), SourceError> {
        let PreviousPlan { catalog, clusters, .. } = &self.planned;
        let before = self.head.as_ref().map(|head| &*head.prepared);
        let earlier = before.map(|before| &before.renderings);
        let done = kept.iter().filter_map(|(input, _)| Some((*input, earlier?.done.get(input)?.clone()))).collect();
        let (mut renderings, mut needed) = (Renderings { done, ..Renderings::default() }, kept);
        let mut shared = plan.inputs();
        // The known probes are split first, so that the renderings of their versions are not cancelled.
        let known = self.service.log.state();
        let is_known = |probe: &Digest| known.fleet().renderings().get(probe) == Some(&kube_version::digest());
        shared.extend(plan.split_by_version(clusters, is_known));
        drop(known);
        needed.extend(digests_with_bundles(&shared));
        // A commit that leaves a template unchanged must not cancel the renderings of its clusters.
        let running = plan.per_cluster(clusters, earlier.unwrap_or(&renderings));
        let running =
            running.into_iter().flat_map(|part| part.clusters).map(|(_, input)| input).chain(plan.late_checks());
        let current: BTreeSet<Digest> = needed.iter().map(|(input, _)| *input).chain(running).collect();
        self.results.switch_commit(&current, before.map(|before| &*before.notes));
        renderings.renewed_at_unix_secs = self.results.renew_certificates();
        self.results.render(shared, snapshot, earlier, &mut renderings).await?;
        let versioned = plan.split_by_version(clusters, |probe| renderings.reads_version(probe));
        needed.extend(digests_with_bundles(&versioned));
        self.results.render(versioned, snapshot, earlier, &mut renderings).await?;
        let (parts, state) = (plan.per_cluster(clusters, &renderings), self.service.log.state());
        for part in &parts {
            for (_, input) in &part.clusters {
                self.results.look_up(state.fleet(), *input, earlier, &mut renderings);
                needed.push((*input, part.input.bundle.clone()));
            }
        }
        let first =
            hub_core::per_cluster::first_clusters(&plan, (state.fleet(), catalog, clusters), parts, &renderings);
        self.results.render_first_clusters(first, snapshot, &mut renderings).await?;
        Ok((renderings, needed))
    }

    /// Retries the renderings that failed with a transient error, or renews certificates.
    pub(super) async fn retry_due(&mut self) -> Result<Option<Arc<PreparedCommit>>, SourceError> {
        let result = self.try_due().await;
        self.results.postpone();
        result
    }

    async fn try_due(&mut self) -> Result<Option<Arc<PreparedCommit>>, SourceError> {
        let Some(head) = &self.head else { return Ok(None) };
        let (commit, tools) = (head.prepared.commit.clone(), head.prepared.tools.clone());
        // After a failure, the next poll prepares the commit again.
        let is_renewal = self.renewal_in() == Some(Duration::ZERO) && self.renews_at_unix_secs.take().is_some();
        // Another version of a tool changes every cache key.
        if is_renewal || self.service.tools().await? != tools {
            return self.prepare(&commit).await.map(Some);
        }
        let due = self.results.due_now();
        self.prepare_more(&due).await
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
            return Ok(started.map(|()| None)?);
        }
        let mut prepared = PreparedCommit { defects: defects.clone(), ..PreparedCommit::clone(&last) };
        // Each join would otherwise leave a result behind, and a removed cluster its defect.
        for input in shared.iter().filter(|input| input.late.is_some()) {
            inputs.retain(|(other, _)| !input.supersedes(other));
            prepared.renderings.done.retain(|other, _| !input.supersedes(other));
            prepared.renderings.failed.retain(|other| !input.supersedes(other));
        }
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
        self.renews_at_unix_secs = prepared.renderings.next_renewal_unix_secs();
        let prepared = Arc::new(prepared);
        self.head = Some(Head { prepared: Arc::clone(&prepared), snapshot, defects, inputs });
        prepared
    }

    /// Defects that hold the bundles whose renderings are still running.
    fn still_rendering(&self, catalog: &Catalog, inputs: &[(Digest, String)]) -> BTreeSet<Defect> {
        let running = inputs.iter().filter(|(input, _)| self.results.is_in_flight(input));
        let message = hub_core::per_cluster::STILL_RENDERING;
        let defect = |bundle: &String| {
            let defect = catalog.bundles.get(bundle)?.defect("spec.render", message);
            Some(defect.with_reason(DefectReason::Rendering).with_held_bundle(bundle))
        };
        running.filter_map(|(_, bundle)| defect(bundle)).collect()
    }

    /// The caller puts the result back into `compiled`.
    async fn compile(&mut self, commit: &str) -> Result<(Box<Compilation>, SourceRecipes), SourceError> {
        let options = CompileOptions::of(&self.service, &self.spec, self.mirror.clone());
        Box::pin(self.compiled.take().unwrap_or_default().next(options, commit, self.last.clone())).await
    }

    /// The `published` catalog is durable already.
    async fn store_catalog(&self, catalog: &Arc<Catalog>, published: Option<Digest>) -> Result<Digest, SourceError> {
        match self.head.as_ref().map(|head| &head.prepared) {
            Some(last) if Arc::ptr_eq(&last.catalog, catalog) && published == Some(last.catalog_digest) => {
                Ok(last.catalog_digest)
            }
            _ => self.service.store_catalog(catalog).await,
        }
    }

    /// Plans the bundles that changed or are incomplete, and returns the inputs of the others.
    fn plan(
        &mut self,
        fleet: &Fleet,
        catalog: &Arc<Catalog>,
        recipes: &Arc<SourceRecipes>,
        tools: &Tools,
    ) -> (RenderPlan, Vec<(Digest, String)>) {
        let (common, clusters, none) =
            (SharedDeclarations::of([&**catalog]), expected(fleet, catalog, recipes), Renderings::default());
        let inputs =
            Inputs { catalog, common: &common, source_recipes: recipes, clusters: &clusters, renderings: &none, tools };
        let earlier = self.head.as_ref().map_or(&none.done, |head| &head.prepared.renderings.done);
        let is_complete = |input: &Digest| {
            earlier.get(input).is_some_and(|done| {
                let needs_more = done.meta.is_template() || done.variant == kube_version::digest();
                !needs_more && fleet.renderings().get(input) == Some(&done.variant)
            })
        };
        // A dependency may lack only variables from another source. The leader has those, and requests the correct input.
        let has_providers = |input: &RenderInput| input.providers.iter().all(|provider| provider.input.is_some());
        let (kept, plan, cache) = self.planned.carry_over(inputs, is_complete, has_providers);
        let mut shared = kept.clone();
        shared.extend(digests_with_bundles(&plan.inputs()));
        // The results of their checks must be looked up for each commit.
        let checked: BTreeSet<&String> = plan.with_late_values().map(|input| &input.bundle).collect();
        shared.retain(|(_, bundle)| !checked.contains(bundle));
        shared.sort_by(|one, other| one.1.cmp(&other.1));
        let (catalog, recipes) = (Arc::clone(catalog), Arc::clone(recipes));
        self.planned = PreviousPlan { catalog, recipes, clusters, tools: tools.clone(), shared, cache };
        (plan, kept)
    }
}

/// The objects of each finished rendering, with its bundle.
fn rendered_objects(inputs: &[(Digest, String)], renderings: &Renderings) -> Arc<[(String, Arc<VariantMeta>)]> {
    let meta = |input: &Digest| Some(Arc::clone(&renderings.done.get(input)?.meta));
    inputs.iter().filter_map(|(input, bundle)| Some((bundle.clone(), meta(input)?))).collect()
}

/// The clusters as they will be once this catalog is published, with its labels.
fn expected(fleet: &Fleet, catalog: &Catalog, recipes: &SourceRecipes) -> Vec<ClusterFacts> {
    // If another cluster takes one of these numbers first, the next commit only has more clusters to place.
    let (used, mut free) = (used_facts(catalog, recipes), fleet.next_number()..);
    let (mut clusters, mut assignable) = (Vec::new(), assignable(fleet, &used).peekable());
    for (name, item) in &catalog.clusters {
        clusters.extend(std::iter::from_fn(|| assignable.next_if(|cluster| cluster.name < *name)));
        let known = fleet.clusters().get(name);
        let mut cluster = assignable.next_if(|cluster| cluster.name == *name).unwrap_or_else(|| match known {
            Some(known) => used_facts_of(name, known, &used),
            None => ClusterFacts { number: free.next().unwrap_or(u32::MAX), name: name.clone(), ..<_>::default() },
        });
        if known.is_none_or(|known| known.declared.as_ref() != Some(&item.labels)) {
            cluster.labels = known.map(|known| (*known.token_labels).clone()).unwrap_or_default();
            cluster.labels.extend(item.labels.clone());
        }
        clusters.push(cluster);
    }
    clusters.extend(assignable);
    clusters
}

fn digests_with_bundles(inputs: &[RenderInput]) -> Vec<(Digest, String)> {
    inputs.iter().map(|input| (input.digest, input.bundle.clone())).collect()
}
