//! Renders earlier commits of a source for the [newcomers](hub_core::state::backfill) of its bundles.
//!
//! It runs beside the poller and shares no result with it, so an old commit that is slow or broken delays no new one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::join_pacing;
use hub_core::state::Fleet;
use hub_core::state::backfill::{BackfillRequest, GoalId, RetainedGoal};
use hub_desired::desired::backfill::{EarlierCommit, Heads, Progress};
use hub_desired::desired::{ClusterFacts, Renderings, SourceRecipes};
use hub_desired::goal::Pair;
use hub_desired::source::tree::Snapshot;
use hub_git::Fetcher;
use proto_model::Digest;
use tokio::task::spawn_blocking;
use tracing::warn;

use super::compile::{Compilation, CompileOptions};
use super::{SourceConfig, SourceError, SourceService};
use crate::leader::{NewBodies, assignable, by_digest};
use crate::rendering::RenderResults;
use crate::runtime::Panicked;
use crate::storage::FleetState;
use crate::{ROOT_SOURCE, limits};

/// The folder in a source's mirror for commits that the mirror no longer has.
const EARLIER_MIRROR: &str = "earlier";

type Pairs = BTreeMap<u32, Pair>;

/// The newcomers of one bundle that have been computed for these goals, with or without a result.
struct Attempt {
    request: BackfillRequest,
    retry_at: Instant,
}

/// Serves the source's requests until it is dropped.
pub(super) async fn run(service: Arc<SourceService>, spec: SourceConfig, fetcher: Fetcher) {
    let mut attempts: BTreeMap<String, Attempt> = BTreeMap::new();
    let (mut compiled, mut without_requests) = (None, None::<FleetState>);
    loop {
        tokio::time::sleep(Duration::from_secs(limits::BACKFILL_INTERVAL_SECS)).await;
        let (state, started) = (service.log.state(), Instant::now());
        if without_requests.as_ref().is_some_and(|before| has_same_requests(before.fleet(), state.fleet())) {
            continue;
        }
        let requests = state.fleet().backfill_requests(&spec.name);
        without_requests = requests.is_empty().then(|| state.clone());
        attempts.retain(|bundle, attempt| {
            attempt.retry_at > Instant::now()
                && requests.iter().any(|request| request.bundle == *bundle && request.goals == attempt.request.goals)
        });
        let batch = limits::BACKFILL_CLUSTERS_MIN.max(state.fleet().clusters().len() / limits::BACKFILL_BATCHES_MAX);
        let mut has_worked = false;
        for mut request in requests {
            let attempt = attempts.entry(request.bundle.clone()).or_insert_with(|| Attempt {
                request: BackfillRequest { clusters: Pairs::new(), ..request.clone() },
                retry_at: Instant::now() + Duration::from_secs(limits::BACKFILL_REPEAT_SECS),
            });
            request.clusters.retain(|cluster, latest| attempt.request.clusters.get(cluster) != Some(latest));
            request.clusters = request.clusters.into_iter().take(batch).collect();
            if request.clusters.is_empty() {
                continue;
            }
            attempt.request.clusters.extend(&request.clusters);
            has_worked = true;
            let mut job = Job {
                service: &service,
                spec: &spec,
                fetcher: &fetcher,
                fleet: state.fleet(),
                request: &request,
                compiled: &mut compiled,
                variants: BTreeMap::new(),
            };
            if let Err(reason) = Box::pin(job.run()).await {
                warn!(bundle = request.bundle, %reason, "cannot render an earlier commit for new clusters; will retry");
                attempt.retry_at = Instant::now() + Duration::from_secs(limits::BACKFILL_RETRY_SECS);
            }
        }
        if has_worked {
            let pause = join_pacing::pause(state.fleet());
            drop(state);
            tokio::time::sleep(pause.saturating_sub(started.elapsed())).await;
        } else {
            // Newcomers are rare, and a compilation is as large as the source's tree.
            compiled = None;
        }
    }
}

/// Spares an idle hub the search of every bundle's clusters.
fn has_same_requests(before: &Fleet, now: &Fleet) -> bool {
    before.bundles().ptr_eq(now.bundles())
        && before.lost().ptr_eq(now.lost())
        && before.clusters().ptr_eq(now.clusters())
        && before.recovery() == now.recovery()
}

struct Job<'a> {
    service: &'a SourceService,
    spec: &'a SourceConfig,
    fetcher: &'a Fetcher,
    fleet: &'a Fleet,
    request: &'a BackfillRequest,
    compiled: &'a mut Option<Box<Compilation>>,
    /// The variants so far, by the name of the cluster. A generated value must be the same in all commits.
    variants: BTreeMap<String, Vec<Digest>>,
}

impl Job<'_> {
    async fn run(&mut self) -> Result<(), SourceError> {
        let heads = self.heads().await?;
        let mut pairs: BTreeMap<GoalId, Pairs> = BTreeMap::new();
        for goal in &self.request.goals {
            match self.pairs(goal, &heads).await {
                Ok(found) => pairs.extend([(goal.id, found)]),
                // It may be gone for good, as after a force-push, and must not keep the newcomers from the others.
                Err(reason) if !goal.is_required => {
                    warn!(bundle = self.request.bundle, commit = goal.commit, %reason, "new clusters will lack a commit");
                }
                Err(reason) => return Err(reason),
            }
        }
        for command in self.request.commands(|goal, cluster| pairs.get(&goal.id)?.get(&cluster).copied()) {
            self.service.leader.command(command).await?;
        }
        Ok(())
    }

    async fn heads(&self) -> Result<Arc<Heads>, SourceError> {
        let sources = self.fleet.sources().iter();
        let mut heads =
            Vec::from_iter(sources.filter_map(|(name, source)| Some((name, source.head.as_ref()?.catalog))));
        heads.sort_by_key(|(name, _)| *name != ROOT_SOURCE);
        let own = heads.iter().position(|(name, _)| **name == self.spec.name).ok_or(SourceError::CatalogMissing)?;
        let digests = Vec::from_iter(heads.into_iter().map(|(_, digest)| digest));
        let bodies = Arc::clone(&self.service.bodies);
        let read = spawn_blocking(move || digests.iter().map(|digest| bodies.catalog(digest)).collect::<Option<_>>());
        let catalogs = read.await.map_err(|_| Panicked("decoding catalogs"))?.ok_or(SourceError::CatalogMissing)?;
        Ok(Arc::new(Heads { catalogs, own }))
    }

    async fn pairs(&mut self, goal: &RetainedGoal, heads: &Arc<Heads>) -> Result<Pairs, SourceError> {
        let BackfillRequest { bundle, clusters: newcomers, .. } = self.request;
        let Checkout { compiled, recipes, mirror } = self.check_out(&goal.commit).await?;
        let has_defects = compiled.defects().iter().any(|defect| !defect.note);
        let commit = EarlierCommit::new(bundle, &compiled.catalog, &recipes, has_defects, Arc::clone(heads));
        let known =
            self.fleet.bundles().get(bundle).map(|bundle| self.fleet.delivery().retained_pairs(bundle, goal.id));
        let known = known.unwrap_or_default();
        let used = hub_desired::desired::used_facts(&compiled.catalog, &recipes);
        let mut peers = Vec::from_iter(assignable(self.fleet, &used));
        let mut clusters = Vec::from_iter(peers.extract_if(.., |cluster| newcomers.contains_key(&cluster.number)));
        peers.retain(|peer| known.contains_key(&peer.number));
        // A receipt has the digests of the release that it names, so that needs no peer.
        let is_recalled = goal.id == GoalId::Passed;
        let commit = if is_recalled { commit.with_clusters_of(&compiled.catalog) } else { commit };
        let witnesses = commit.witnesses(&clusters, &peers).filter(|_| !is_recalled);
        if is_recalled {
            self.remember(&clusters, &known);
        }
        peers.retain(|peer| witnesses.iter().flatten().any(|(_, witness)| *witness == peer.number));
        self.remember(&peers, &known);
        clusters.extend(peers);

        let mut pairs = self.render(&commit, &clusters, compiled.snapshot(), mirror).await?;
        *self.compiled = Some(compiled);
        if let Some(mut witnesses) = witnesses {
            witnesses.retain(|_, witness| pairs.get(witness) == known.get(witness));
            pairs.retain(|cluster, _| witnesses.contains_key(cluster));
            if witnesses.len() < newcomers.len() {
                warn!(
                    bundle,
                    commit = goal.commit,
                    "no peer confirms a new cluster's variables; it waits for its wave"
                );
            }
        }
        self.remember(&clusters, &pairs);
        Ok(pairs)
    }

    fn remember(&mut self, clusters: &[ClusterFacts], pairs: &Pairs) {
        for cluster in clusters {
            let variant = pairs.get(&cluster.number).map(|pair| pair.variant);
            self.variants.entry(cluster.name.clone()).or_default().extend(variant);
        }
    }

    /// The mirror of a remote source is shallow, so the commit may have to be fetched by its id.
    async fn check_out(&mut self, commit: &str) -> Result<Checkout, SourceError> {
        match self.compile(commit, self.spec.mirror()).await {
            Err(SourceError::Read(_)) => {}
            result => return result,
        }
        let dir = self.spec.mirror().join(EARLIER_MIRROR);
        let source = self.spec.git_source(None).map_err(hub_git::FetchError::from)?;
        // The signature was verified when the commit was the head, and may have been that of a tag.
        let source = hub_git::Source { reference: commit.to_owned(), dir: dir.clone(), signers: None, ..source };
        let permit = self.service.fetches.routine.acquire(&hub_git::host(&self.spec.url)).await;
        self.fetcher.fetch(&source).await?;
        drop(permit);
        self.compile(commit, dir).await
    }

    async fn compile(&mut self, commit: &str, mirror: PathBuf) -> Result<Checkout, SourceError> {
        let options = CompileOptions {
            ignores_unread_files: true,
            ..CompileOptions::of(self.service, self.spec, mirror.clone())
        };
        let next = Box::pin(self.compiled.take().unwrap_or_default().next(options, commit, None)).await;
        next.map(|(compiled, recipes)| Checkout { compiled, recipes, mirror })
    }

    /// The bodies are durable on return.
    async fn render(
        &self,
        commit: &EarlierCommit,
        clusters: &[ClusterFacts],
        snapshot: &Snapshot,
        mirror: PathBuf,
    ) -> Result<Pairs, SourceError> {
        let tools = self.service.tools().await?;
        let mut results = RenderResults::new(Arc::clone(&self.service.rendering), self.spec.name.clone(), mirror);
        let mut renderings = Renderings::default();
        let goals = loop {
            let mut missing = match commit.goals(clusters, &renderings, &tools) {
                Progress::Missing(missing) => missing,
                Progress::Done(goals) => break *goals,
                Progress::Failed(reason) => {
                    let bundle = &self.request.bundle;
                    warn!(bundle, commit = snapshot.commit, reason, "an earlier commit has nothing for new clusters");
                    return Ok(Pairs::new());
                }
            };
            for instance in missing.iter_mut().filter_map(|input| input.instance.as_mut()) {
                instance.previous = self.variants.get(&instance.cluster).cloned().unwrap_or_default();
            }
            results.render_to_end(missing, snapshot, &mut renderings).await?;
        };
        let mut new_bodies = NewBodies::new();
        let desired = by_digest(goals, &mut new_bodies);
        let bodies = Arc::clone(&self.service.bodies);
        let stored = spawn_blocking(move || {
            bodies.put(&Vec::from_iter(new_bodies.iter().map(|(digest, (kind, body))| (*digest, *kind, &body[..]))))
        });
        stored.await.map_err(|_| Panicked("storing variables"))??;
        Ok(desired.goal.iter().flat_map(|(pair, members)| members.iter().map(|cluster| (cluster, *pair))).collect())
    }
}

struct Checkout {
    compiled: Box<Compilation>,
    recipes: SourceRecipes,
    mirror: PathBuf,
}
