//! Polls the Git sources and submits their rendered commits to the leader loop.
//!
//! **Invariant:** only the leader reads sources. All tasks here start with a term and are aborted when it ends.

mod admission;
mod backfill;
mod compile;
mod error;
mod images;
mod poller;
mod prepare;
mod root;
mod supervisor;
mod trigger;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hub_desired::desired::Tools;
use hub_desired::source::catalog::Catalog;
use hub_desired::source::catalog::spec::May;
use hub_git::{Locality, Signers};
use hub_store::Kind;
use proto_model::{Digest, limits};
use tokio::task::spawn_blocking;

use crate::leader::LeaderHandle;
use crate::metrics::Metrics;
use crate::rendering::RenderService;
use crate::runtime::{Panicked, StopSignal};
use crate::status::StatusStore;
use crate::storage::{BodyCache, LogReader};
use crate::traces::Tracer;

use admission::FetchQueues;
use error::SourceError;
pub(crate) use images::ImageScheduler;
pub(crate) use root::{check_root, run};
pub(crate) use trigger::{PollResult, Trigger, Triggers};

/// The state shared by the supervisor and all pollers.
pub(crate) struct SourceService {
    rendering: Arc<RenderService>,
    log: LogReader,
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    leader: LeaderHandle,
    metrics: Arc<Metrics>,
    stop: StopSignal,
    fetches: FetchQueues,
    triggers: Arc<Triggers>,
    tracer: Tracer,
}

impl SourceService {
    pub(crate) fn new(
        rendering: Arc<RenderService>,
        log: LogReader,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        leader: LeaderHandle,
        metrics: Arc<Metrics>,
        stop: StopSignal,
    ) -> Self {
        let (fetches, triggers) = (FetchQueues::default(), Arc::default());
        Self { rendering, log, bodies, status, leader, metrics, stop, fetches, triggers, tracer: Tracer::default() }
    }

    pub(crate) fn with_tracer(self, tracer: Tracer) -> Self {
        Self { tracer, ..self }
    }

    pub(crate) fn triggers(&self) -> Arc<Triggers> {
        Arc::clone(&self.triggers)
    }

    /// The tool versions. May run the tools to find out.
    async fn tools(&self) -> Result<Tools, Panicked> {
        let rendering = Arc::clone(&self.rendering);
        let tools = spawn_blocking(move || rendering.renderer().tools()).await;
        tools.map_err(|_| Panicked("querying the helm and kustomize versions"))
    }

    async fn store_catalog(&self, catalog: &Arc<Catalog>) -> Result<Digest, SourceError> {
        let (bodies, catalog) = (Arc::clone(&self.bodies), Arc::clone(catalog));
        let put = spawn_blocking(move || {
            let body = catalog.encode();
            if body.len() > limits::BODY_BYTES_MAX {
                return Err(SourceError::CatalogTooLarge(body.len()));
            }
            let digest = Digest::of(&body);
            bodies.put(&[(digest, Kind::Catalog, &body)])?;
            bodies.share_catalog(digest, &catalog);
            Ok(digest)
        });
        put.await.map_err(|_| Panicked("storing a catalog"))?
    }
}

/// The configuration of one source.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SourceConfig {
    name: String,
    /// A path or a URL.
    url: String,
    /// Branch, tag or commit.
    reference: String,
    /// Folder within the repository; empty for the top level.
    path: String,
    /// Poll interval; `None` uses the default for a local or remote repository.
    poll: Option<Duration>,
    /// File containing the webhook secrets.
    hook_secret: Option<PathBuf>,
    /// File containing an access token; an alternative to `credentials`.
    token_file: Option<PathBuf>,
    /// Name of a folder in `credentials_dir`.
    credentials: Option<String>,
    credentials_dir: Option<PathBuf>,
    /// Name of the folder in `credentials_dir` with the source's age keys.
    decryption_key: Option<String>,
    /// If set, the head commit must be signed by one of these keys.
    signers: Option<Signers>,
    /// Whether to accept a head that does not descend from the previous one without approval.
    follows_rewinds: bool,
    /// The source's permissions; `None` for the root source, which is unrestricted.
    permissions: Option<May>,
    /// Contains the Git mirrors of all sources.
    mirrors: PathBuf,
}

impl SourceConfig {
    /// The mirror's path depends on the URL, so that histories never mix.
    fn mirror(&self) -> PathBuf {
        let mut url = Digest::of(self.url.as_bytes()).to_string();
        url.truncate(8);
        self.mirrors.join(format!("{}-{url}", self.name))
    }

    fn is_local(&self) -> bool {
        is_local(&self.url)
    }

    /// `accepted` is the commit from which the next one must descend.
    fn git_source(&self, accepted: Option<String>) -> Result<hub_git::Source, hub_credentials::Error> {
        let credentials = match &self.credentials {
            Some(name) => Some(hub_credentials::folder_of(self.credentials_dir.as_deref(), name)?),
            None => self.token_file.clone(),
        };
        let (url, reference, signers) = (self.url.clone(), self.reference.clone(), self.signers.clone());
        Ok(hub_git::Source { url, reference, dir: self.mirror(), credentials, signers, accepted })
    }
}

fn is_local(url: &str) -> bool {
    hub_git::locality(url) == Locality::Local
}
