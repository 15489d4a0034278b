//! Renders earlier commits of a source for the clusters that are newer than a release, when a [`Backfill`] asks for that.
//!
//! It runs beside the poller and shares no result with it, so an old commit that is slow or broken delays no new one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::join_pacing;
use hub_core::state::Fleet;
use hub_core::state::command::{self, Command};
use hub_delivery::{Backfill, BodyKind, NewBodies, by_digest};
use hub_desired::desired::backfill::{EarlierCommit, Heads, Progress};
use hub_desired::desired::{ClusterFacts, Renderings, SourceRecipes};
use hub_desired::goal::{Pair, withheld};
use hub_desired::source::tree::Snapshot;
use hub_git::Fetcher;
use hub_releases::facts::{Clusters, places};
use tokio::task::spawn_blocking;
use tracing::warn;

use super::compile::{Compilation, CompileOptions};
use super::{SourceConfig, SourceError, SourceService};
use crate::leader::{assignable, store_bodies};
use crate::rendering::RenderResults;
use crate::runtime::Panicked;
use crate::{ROOT_SOURCE, limits};

/// The folder in a source's mirror for commits that the mirror no longer has.
const EARLIER_MIRROR: &str = "earlier";

type Pairs = BTreeMap<u32, Pair>;

/// Serves the source's requests until it is dropped.
pub(super) async fn run(service: Arc<SourceService>, spec: SourceConfig, fetcher: Fetcher) {
    let all = service.leader.backfills();
    // The last request for each bundle and commit, and when it may be repeated.
    let mut attempts: BTreeMap<(String, String), (Backfill, Instant)> = BTreeMap::new();
    let (mut failed, mut compiled) = (BTreeSet::new(), None);
    loop {
        tokio::time::sleep(Duration::from_secs(limits::BACKFILL_INTERVAL_SECS)).await;
        let started = Instant::now();
        attempts.retain(|_, (_, retry_at)| *retry_at > started);
        let is_own = |request: &&Backfill| request.bundle.split('/').next() == Some(&spec.name);
        let requests = Vec::from_iter(all.borrow().iter().filter(is_own).cloned());
        failed.retain(|(bundle, _)| requests.iter().any(|request| request.bundle == *bundle));
        let mut pause = None;
        for mut request in requests {
            let state = service.log.state();
            let batch =
                limits::BACKFILL_CLUSTERS_MIN.max(state.fleet().clusters().len() / limits::BACKFILL_BATCHES_MAX);
            request.clusters = request.clusters.iter().take(batch).collect();
            let key = (request.bundle.clone(), request.commit.clone());
            if attempts.get(&key).is_some_and(|(last, _)| *last == request) {
                continue;
            }
            let is_retry = failed.remove(&key);
            let (service, spec, fetcher, fleet) = (&*service, &spec, &fetcher, state.fleet());
            let mut job = Job { service, spec, fetcher, fleet, request: &request, is_retry, compiled: &mut compiled };
            if let Err(reason) = Box::pin(job.run()).await {
                warn!(bundle = request.bundle, %reason, "cannot render an earlier commit for new clusters; will retry");
                failed.insert(key.clone());
            }
            attempts.insert(key, (request, Instant::now() + Duration::from_secs(limits::BACKFILL_RETRY_SECS)));
            pause = Some(join_pacing::pause(fleet));
        }
        match pause {
            Some(pause) => tokio::time::sleep(pause.saturating_sub(started.elapsed())).await,
            // New clusters are rare, and a compilation is as large as the source's tree.
            None => compiled = None,
        }
    }
}

struct Job<'a> {
    service: &'a SourceService,
    spec: &'a SourceConfig,
    fetcher: &'a Fetcher,
    fleet: &'a Fleet,
    request: &'a Backfill,
    /// Whether the last attempt for this commit has failed.
    is_retry: bool,
    compiled: &'a mut Option<Box<Compilation>>,
}

impl Job<'_> {
    async fn run(&mut self) -> Result<(), SourceError> {
        let mut new_bodies = NewBodies::new();
        let pairs = self.pairs(&mut new_bodies).await?;
        let bodies = Arc::clone(&self.service.bodies);
        let stored = spawn_blocking(move || store_bodies(&bodies, &new_bodies));
        stored.await.map_err(|_| Panicked("storing variables"))??;
        for answer in command::Backfill::answering(self.request, |cluster| pairs.get(&cluster).copied()) {
            self.service.leader.command(Command::Backfill(answer)).await?;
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

    /// A cluster for which the commit cannot be repeated gets a withheld goal, and waits for a newer release.
    async fn pairs(&mut self, new_bodies: &mut NewBodies) -> Result<Pairs, SourceError> {
        let Backfill { bundle, commit: id, clusters: newcomers, .. } = self.request;
        let heads = self.heads().await?;
        let Checkout { compiled, recipes, mirror } = match self.check_out(id).await {
            Ok(checkout) => checkout,
            // The commit may be gone for good. The head then becomes a release, so that the clusters are not stuck.
            Err(error) if self.is_retry && self.is_newest() => {
                return Ok(self.withheld(newcomers, &error.to_string(), new_bodies));
            }
            Err(error) => return Err(error),
        };
        let has_defects = compiled.defects().iter().any(|defect| !defect.note);
        let commit = EarlierCommit::new(bundle, &compiled.catalog, &recipes, has_defects, heads);
        let used = hub_desired::desired::used_facts(&compiled.catalog, &recipes);
        let mut peers = Vec::from_iter(assignable(self.fleet, &used));
        let mut clusters = Vec::from_iter(peers.extract_if(.., |cluster| newcomers.contains(cluster.number)));
        peers.retain(|peer| self.released(peer.number).is_some());
        let witnesses = commit.witnesses(&clusters, &peers);
        peers.retain(|peer| witnesses.iter().flatten().any(|(_, witness)| *witness == peer.number));
        clusters.extend(peers);
        let rendered = self.render(&commit, &clusters, (compiled.snapshot(), mirror), new_bodies).await?;
        *self.compiled = Some(compiled);

        let is_confirmed = |pairs: &Pairs, cluster: u32| match witnesses.as_ref().map(|all| all.get(&cluster)) {
            Some(witness) => witness.is_some_and(|peer| pairs.get(peer).copied() == self.released(*peer)),
            None => true,
        };
        let (mut pairs, unknown, reason) = match rendered {
            Ok(pairs) => {
                let unknown = newcomers.iter().filter(|cluster| !is_confirmed(&pairs, *cluster)).collect();
                (pairs, unknown, "no peer confirms its variables".to_owned())
            }
            Err(reason) => (Pairs::new(), newcomers.clone(), reason),
        };
        pairs.extend(self.withheld(&unknown, &reason, new_bodies));
        Ok(pairs)
    }

    fn withheld(&self, clusters: &Clusters, reason: &str, new_bodies: &mut NewBodies) -> Pairs {
        if clusters.is_empty() {
            return Pairs::new();
        }
        let Backfill { bundle, commit, .. } = self.request;
        warn!(bundle, commit, reason, "an earlier commit has nothing for new clusters");
        let table = withheld::table(format!("commit {commit:.8} cannot be rendered for this cluster: {reason}"));
        let pair = Pair { variant: withheld::digest(), variables: table.digest() };
        new_bodies.insert(pair.variant, (BodyKind::Variant, withheld::variant().encode()));
        new_bodies.insert(pair.variables, (BodyKind::Variables, table.encode()));
        clusters.iter().map(|cluster| (cluster, pair)).collect()
    }

    fn is_newest(&self) -> bool {
        let (app, number) = self.request.release;
        let newest = self.fleet.delivery().rules.applications.find(app).and_then(|app| app.releases.last());
        newest.is_some_and(|newest| newest.number == number)
    }

    /// The content that the release has for a cluster already.
    fn released(&self, cluster: u32) -> Option<Pair> {
        let (delivery, (app, number)) = (self.fleet.delivery(), self.request.release);
        let (app, bundle) = (delivery.rules.applications.find(app)?, delivery.bundles.get(&self.request.id)?);
        let place = places::find(app.deployments.stage.get(&bundle.spec.stage()), cluster)?;
        let pair = bundle.goal(app.releases.find(number)?.content, place)?;
        (!pair.is_withheld() && pair != hub_delivery::facts::unrendered()).then_some(pair)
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

    /// The inner error says why the commit has nothing for any of the clusters.
    async fn render(
        &self,
        commit: &EarlierCommit,
        clusters: &[ClusterFacts],
        (snapshot, mirror): (&Snapshot, PathBuf),
        new_bodies: &mut NewBodies,
    ) -> Result<Result<Pairs, String>, SourceError> {
        let tools = self.service.tools().await?;
        let mut results = RenderResults::new(Arc::clone(&self.service.rendering), self.spec.name.clone(), mirror);
        let mut renderings = Renderings::default();
        let goals = loop {
            let mut missing = match commit.goals(clusters, &renderings, &tools) {
                Progress::Missing(missing) => missing,
                Progress::Done(goals) => break *goals,
                Progress::Failed(reason) => return Ok(Err(reason)),
            };
            // A witness must get the generated values that it has in the release.
            for instance in missing.iter_mut().filter_map(|input| input.instance.as_mut()) {
                let known = self.fleet.clusters().get(&instance.cluster).and_then(|known| self.released(known.number));
                instance.previous = Vec::from_iter(known.map(|pair| pair.variant));
            }
            results.render_to_end(missing, snapshot, &mut renderings).await?;
        };
        let pairs = by_digest(&goals, new_bodies);
        Ok(Ok(pairs.flat_map(|(pair, members)| members.iter().map(move |cluster| (cluster, pair))).collect()))
    }
}

struct Checkout {
    compiled: Box<Compilation>,
    recipes: SourceRecipes,
    mirror: PathBuf,
}
