//! Constructs, starts and stops one hub replica. No other module sees all of its components.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures::future::select_all;
use hub_git::Fetcher;
use hub_listener::raise_file_limit;
use hub_raft::Options;
use hub_render::{ChartCache, DecryptionKeys, Programs, Renderer, Tool};
use hub_store::{SealingKey, Store};
use proto_model::token::{is_hub_address, websocket_endpoint};
use proto_os::file::write_durably;
use proto_wire::access::access_service_server::AccessServiceServer;
use proto_wire::control::control_server::ControlServer;
use proto_wire::enroll::enroll_server::EnrollServer;
use proto_wire::enroll::provision_service_server::ProvisionServiceServer;
use proto_wire::peer::admission_server::AdmissionServer;
use proto_wire::peer::peer_v2_server::PeerV2Server;
use proto_wire::status::status_service_server::StatusServiceServer;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic_health::pb::health_server::{Health, HealthServer};
use tracing::{info, warn};

use crate::api::status::{FleetQueries, HistoryQueries, ObjectQueries, RolloutQueries, StatusService};
use crate::api::web::{WebBackend, WebListener, WebServer};
use crate::api::{self, ControlService, EnrollService, PeerService, SyncService, WebhookServer, auth};
use crate::args::{Peers, Run};
use crate::bootstrap::{Inviter, SharedSecret};
use crate::identity::{Identity, hosts};
use crate::leader::{CaRotator, LeaderHandle, LeaderLoop, MembershipManager, MetricGates};
use crate::limits;
use crate::metrics::Metrics;
use crate::notifications::Notifier;
use crate::rendering::RenderService;
use crate::replicas::{
    BodySync, HistorySync, PeerConnections, ReplicaId, Replicas, StatusSync, consistency, readiness,
};
use crate::runtime::{SpokeRuntime, StopSignal, spawn};
use crate::sources::{self, SourceService};
use crate::spokes::{Prepuller, SpokeCaller, SpokeServer};
use crate::status::{FleetGauges, Indexer, StatusStore};
use crate::storage::history::History;
use crate::storage::{BodyCache, DataDir, FleetMachine, LogReader, Raft, gc};
use crate::tls::{self, Acceptor, Trust, WebSocketListener};
use crate::traces::Tracer;

/// The handles from which the services are built. Each service receives only the ones it uses.
#[derive(Clone)]
struct Hub {
    identity: Arc<Identity>,
    auth: auth::Authenticator,
    raft: Raft,
    replicas: Replicas,
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    history: History,
    indexer: Arc<Indexer>,
    leader: LeaderHandle,
    metrics: Arc<Metrics>,
    stop: StopSignal,
}

/// The services that are used by both a gRPC service and a background task.
#[derive(Clone)]
struct Services {
    spokes: Arc<SpokeServer>,
    sources: Arc<SourceService>,
    body_sync: BodySync,
    status_sync: StatusSync,
}

/// How long to wait for the log to report why it stopped.
const STOP_REASON_WAIT: Duration = Duration::from_secs(1);

/// Resolves with the reason when the log stops.
async fn log_ended(mut stopped: watch::Receiver<Option<Arc<str>>>) -> String {
    match stopped.wait_for(Option::is_some).await.as_deref() {
        Ok(Some(reason)) => format!("the Raft log stopped: {reason}"),
        _ => "the Raft log stopped".into(),
    }
}

/// The addresses that a replica listens on.
struct Addresses {
    grpc: SocketAddr,
    metrics: Option<SocketAddr>,
    hooks: Option<SocketAddr>,
    websocket: Option<SocketAddr>,
}

/// A running replica.
pub struct Running {
    addresses: Addresses,
    web: Option<WebServer>,
    hub: Hub,
    stop: watch::Sender<bool>,
    acceptor: JoinHandle<()>,
    leader: JoinHandle<String>,
    tasks: Vec<JoinHandle<()>>,
    _spokes: SpokeRuntime,
    /// The lock on the data directory.
    _lock: std::fs::File,
}

impl Running {
    pub fn address(&self) -> SocketAddr {
        self.addresses.grpc
    }

    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.addresses.metrics
    }

    pub fn hooks_address(&self) -> Option<SocketAddr> {
        self.addresses.hooks
    }

    pub fn websocket_address(&self) -> Option<SocketAddr> {
        self.addresses.websocket
    }

    pub fn web(&self) -> Option<&WebServer> {
        self.web.as_ref()
    }

    pub fn hub_id(&self) -> &str {
        &self.hub.identity.hub.hub_id
    }

    pub fn metrics(&self) -> &Metrics {
        &self.hub.metrics
    }

    /// Resolves with the reason when the replica fails.
    pub async fn failed(&mut self) -> String {
        const BUG: &str = "this is a bug in drover-hub; see the log for details";
        let mut log = pin!(log_ended(self.hub.raft.stopped()));
        let ended = tokio::select! {
            biased;
            reason = &mut log => return reason,
            result = &mut self.leader => match result {
                Ok(reason) => reason,
                Err(_) => format!("the leader loop panicked; {BUG}"),
            },
            _ = &mut self.acceptor => format!("the connection acceptor exited; {BUG}"),
            _ = select_all(&mut self.tasks) => format!("a background task exited; {BUG}"),
        };
        // When the log stops, other tasks exit too and may be noticed first, but only the log knows the cause.
        tokio::time::timeout(STOP_REASON_WAIT, log).await.unwrap_or(ended)
    }

    /// Transfers leadership, redirects spokes to other replicas, drains connections and closes the log.
    pub async fn stop(self) {
        info!("stopping");
        // First, because the transfer needs the connections that are closed next.
        if let Some(successor) = self.hub.raft.hand_over().await {
            info!(to = %ReplicaId(successor), "transferred leadership");
        }
        self.stop.send_replace(true);
        if !self.acceptor.is_finished() {
            let _ = self.acceptor.await;
        }
        if let Some(web) = self.web {
            let _ = web.task.await;
        }
        for task in &self.tasks {
            task.abort();
        }
        self.leader.abort();
        self.hub.raft.shutdown().await;
    }
}

/// Starts a replica in an initialized directory. It is serving when this returns.
pub async fn start(args: Run) -> anyhow::Result<Running> {
    Box::pin(start_with(args, Fetcher::default())).await
}

/// Like [`start`], with a custom fetcher, for programs whose `main` is not that of `drover-hub`.
pub async fn start_with(args: Run, fetcher: Fetcher) -> anyhow::Result<Running> {
    args.web.check()?;
    let (dir, advertise) = (DataDir::new(&args.dir), args.advertise.clone());
    let opening = spawn_blocking(move || open(&dir, &advertise).map(|opened| (dir, opened)));
    let (dir, (lock, identity, store)) =
        opening.await.map_err(|_| anyhow!("opening the data directory panicked"))??;
    let listener = listen(&dir.port(), args.listen).await?;
    let web = listen_web(&dir, &args, &identity).await?;
    let address = listener.local_addr()?;
    let addresses = advertised(&identity.hub.advertise, address);
    let fleet = FleetMachine::initial(&identity.hub.hub_id);
    let peers = PeerConnections::new(identity.authorities());
    let options = Options { timeouts: args.timeouts.into(), ..Options::default() };
    let raft = Raft::open(&dir.raft(), fleet, peers.clone(), options).await?;
    sources::check_root(raft.applied().borrow().machine.converted()?, &args)?;
    let bodies = Arc::new(BodyCache::new(Arc::new(store)).with_grace(Duration::from_secs(args.body_grace_secs)));
    let status = Arc::new(StatusStore::new(Arc::clone(&bodies)).with_log(LogReader::new(&raft)));
    let replicas = Replicas::new(raft.clone(), peers, addresses, args.peers.peer_address.clone(), Arc::clone(&status));
    let indexer = Arc::new(Indexer::new(replicas.log(), Arc::clone(&status)));
    let metrics = Arc::new(Metrics::default().with_collector(FleetGauges::new(Arc::clone(&indexer))));
    let (leader_loop, leader) =
        LeaderLoop::new(raft.clone(), replicas.clone(), Arc::clone(&bodies), Arc::clone(&status), Arc::clone(&metrics));
    let (stop, stopped) = watch::channel(false);
    let identity = Arc::new(identity);
    let history = History::new(dir.history(), identity.hub.hub_id.clone(), args.history_retention);
    let auth = auth::Authenticator::new(Arc::clone(&identity), replicas.clone());
    let hub = Hub {
        identity,
        auth,
        raft,
        replicas,
        bodies,
        status,
        history,
        indexer,
        leader,
        metrics,
        stop: stopped.clone(),
    };
    let renderer = renderer(&args, &dir);
    let fetcher = fetcher.private(&args.dir).budget(renderer.programs.budget());
    let services = hub.services(renderer, hub.tracer(&args)?);
    let websocket = hub.listen_websocket(&args).await?;
    let addresses = Addresses {
        grpc: address,
        metrics: hub.serve_metrics(args.metrics)?,
        hooks: hub.serve_webhooks(&args, &services).await?,
        websocket: websocket.as_ref().map(|listener| listener.socket.local_addr()).transpose()?,
    };
    let leader = spawn(leader_loop.run());
    let (trust, renewal) = Trust::follow(hub.identity.authorities(), hosts(&hub.identity.hub.advertise)?)?;
    let (routes, metrics) = (hub.routes(&services, &args, web.as_ref())?, Arc::clone(&hub.metrics));
    let web = hub.serve_web(web, routes.clone()).await?;
    let acceptor = Acceptor::new(trust, routes, tls::Limits::new(args.keepalive, raise_file_limit()), metrics)
        .with_backlog(services.spokes.backlog());
    let mut tasks = vec![spawn(renewal), spawn(Arc::clone(&hub.indexer).run(stopped.clone()))];
    tasks.extend(hub.spawn_tasks(&services, &dir));
    tasks.extend(hub.spawn_configured_tasks(&services, &args, web.as_ref().map(|web| web.url.clone())));
    tasks.extend(hub.serve_bootstrap(&args.peers)?);
    tasks.push(spawn(sources::run(services.sources, dir, args, fetcher)));
    let (spokes, handle) = SpokeRuntime::start().context("start the threads for spokes")?;
    tasks.push(handle.spawn(Arc::clone(&services.spokes).wake_changed()));
    let acceptor = spawn(acceptor.with_websocket(websocket).with_spoke_runtime(handle).serve(listener, stopped));
    info!(%address, hub_id = hub.identity.hub.hub_id, "serving");
    Ok(Running { addresses, web, hub, stop, acceptor, leader, tasks, _spokes: spokes, _lock: lock })
}

/// Locks the directory, retrying briefly: a child that the previous process was forking may still hold the lock.
fn lock_dir(dir: &DataDir) -> io::Result<std::fs::File> {
    const WAIT: Duration = Duration::from_millis(50);
    let mut remaining = Duration::from_secs(limits::DIR_LOCK_WAIT_SECS_MAX);
    loop {
        match dir.lock() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !remaining.is_zero() => {
                remaining = remaining.saturating_sub(WAIT);
                std::thread::sleep(WAIT);
            }
            result => return result,
        }
    }
}

fn open(dir: &DataDir, advertise: &[String]) -> anyhow::Result<(std::fs::File, Identity, Store)> {
    // Check before locking, because the lock file would make an empty directory non-empty.
    crate::identity::HubFile::load(dir)?;
    let lock = lock_dir(dir).with_context(|| format!("lock {}", dir.root().display()))?;
    if !advertise.is_empty() {
        crate::identity::set_advertised(dir, advertise)?;
    }
    let identity = Identity::load(dir, &SealingKey::load(&dir.sealing_key())?)?;
    let store = Store::open(&dir.bodies(), SealingKey::load(&dir.sealing_key())?)?;
    Ok((lock, identity, store))
}

/// Retries for binding the port of the previous start.
const PORT_TRIES: u32 = 20;
const PORT_WAIT: Duration = Duration::from_millis(100);

/// Binds the listener. Port 0 reuses the port of the previous start if possible, so that spokes find the hub again.
async fn listen(port_file: &Path, wanted: SocketAddr) -> anyhow::Result<TcpListener> {
    if wanted.port() != 0 {
        return hub_listener::bind(wanted).with_context(|| format!("listen on {wanted}"));
    }
    let last = std::fs::read_to_string(port_file).ok();
    if let Some(port) = last.and_then(|text| text.trim().parse::<u16>().ok()) {
        let previous = SocketAddr::new(wanted.ip(), port);
        for _ in 0..PORT_TRIES {
            match hub_listener::bind(previous) {
                Ok(listener) => return Ok(listener),
                // The port may be in use only briefly, and spokes know no other.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => tokio::time::sleep(PORT_WAIT).await,
                Err(error) => return Err(error).with_context(|| format!("listen on {previous}")),
            }
        }
        warn!(address = %previous, "the port of the previous start is in use; choosing another");
    }
    let listener = hub_listener::bind(wanted).with_context(|| format!("listen on {wanted}"))?;
    let port = listener.local_addr()?.port();
    write_durably(port_file, port.to_string().as_bytes()).with_context(|| format!("write {}", port_file.display()))?;
    Ok(listener)
}

async fn listen_web(dir: &DataDir, args: &Run, identity: &Identity) -> anyhow::Result<Option<WebListener>> {
    let Some(address) = args.web.web else { return Ok(None) };
    let listener = listen(&dir.web_port(), address).await.context("serve the web console")?;
    WebListener::new(listener, &args.web, identity).map(Some)
}

/// The advertised addresses, with port 0 replaced by the bound port.
fn advertised(addresses: &[String], bound: SocketAddr) -> Vec<String> {
    addresses
        .iter()
        .map(|address| match address.strip_suffix(":0") {
            Some(host) => format!("{host}:{}", bound.port()),
            None => address.clone(),
        })
        .filter(|address| is_hub_address(address))
        .collect()
}

impl Hub {
    fn services(&self, renderer: Renderer, tracer: Tracer) -> Services {
        let Self { replicas, bodies, metrics, stop, .. } = self.clone();
        let rendering = Arc::new(RenderService::new(renderer, replicas.log(), bodies, metrics, stop));
        let Self { replicas, bodies, status, leader, metrics, stop, .. } = self.clone();
        let sources = SourceService::new(rendering, replicas.log(), bodies, status, leader, metrics, stop);
        let sources = Arc::new(sources.with_tracer(tracer));
        let Self { identity, replicas, bodies, status, leader, metrics, stop, .. } = self.clone();
        let spokes = Arc::new(SpokeServer::new(identity, bodies, status, replicas, leader, metrics, stop));
        let Self { replicas, bodies, status, metrics, stop, .. } = self.clone();
        let body_sync = BodySync::new(bodies, replicas.clone(), metrics, stop.clone());
        Services { spokes, sources, body_sync, status_sync: StatusSync::new(status, replicas, stop) }
    }

    fn membership(&self) -> MembershipManager {
        let Self { raft, replicas, bodies, status, leader, metrics, stop, .. } = self.clone();
        MembershipManager::new(raft, replicas, status, bodies, leader, metrics, stop)
    }

    fn metric_gates(&self, args: &Run) -> MetricGates {
        let Self { replicas, status, leader, .. } = self.clone();
        MetricGates { log: replicas.log(), status, leader, credentials_dir: args.credentials_dir.clone() }
    }

    fn prepuller(&self, services: &Services) -> Prepuller {
        let Self { replicas, bodies, status, leader, .. } = self.clone();
        let spokes = SpokeCaller::new(Arc::clone(&status), services.spokes.registry(), replicas);
        Prepuller { spokes, bodies, status, leader }
    }

    fn ca_rotator(&self, dir: &DataDir) -> CaRotator {
        let Self { identity, replicas, leader, metrics, .. } = self.clone();
        CaRotator { identity, dir: dir.clone(), replicas, leader, metrics }
    }

    fn history_sync(&self) -> HistorySync {
        HistorySync::new(self.history.clone(), self.replicas.clone())
    }

    fn notifier(&self, args: &Run, web_url: Option<String>) -> Notifier {
        let Self { replicas, bodies, status, leader, metrics, .. } = self.clone();
        Notifier::new(replicas.log(), bodies, status, leader, metrics, args.credentials_dir.clone(), web_url)
    }

    fn tracer(&self, args: &Run) -> anyhow::Result<Tracer> {
        let Some(endpoint) = &args.otlp_endpoint else { return Ok(Tracer::default()) };
        Tracer::start(endpoint, &self.replicas, Arc::clone(&self.status), self.stop.clone())
    }

    async fn serve_webhooks(&self, args: &Run, services: &Services) -> anyhow::Result<Option<SocketAddr>> {
        let Some(address) = args.hooks else { return Ok(None) };
        let Self { replicas, metrics, stop, .. } = self.clone();
        let server = WebhookServer::new(services.sources.triggers(), replicas, metrics, stop);
        server.serve(address, args.hooks_tls.clone()).await.map(Some)
    }

    async fn listen_websocket(&self, args: &Run) -> anyhow::Result<Option<WebSocketListener>> {
        let is_advertised = self.identity.hub.advertise.iter().any(|address| websocket_endpoint(address).is_some());
        let Some(address) = args.websocket.websocket else {
            if is_advertised {
                warn!("a wss:// address is advertised, but this replica has no --websocket listener; add the flag");
            }
            return Ok(None);
        };
        if !is_advertised {
            warn!("no client learns of the --websocket listener; add its public wss:// address to --advertise");
        }
        let socket = hub_listener::bind(address).with_context(|| format!("serve WebSockets on {address}"))?;
        let tls = match args.websocket.websocket_tls.clone() {
            Some(files) => {
                Some(api::tls_files::acceptor("--websocket-tls", files, &["http/1.1"], self.stop.clone()).await?)
            }
            None => None,
        };
        info!(address = %socket.local_addr()?, tls = tls.is_some(), "serving WebSockets");
        Ok(Some(WebSocketListener { socket, tls }))
    }

    fn serve_metrics(&self, address: Option<SocketAddr>) -> anyhow::Result<Option<SocketAddr>> {
        let Some(address) = address else { return Ok(None) };
        let Self { metrics, replicas, stop, .. } = self.clone();
        let serving = api::metrics::serve(address, metrics, replicas, stop);
        Ok(Some(serving.with_context(|| format!("serve metrics on {address}"))?))
    }

    fn serve_bootstrap(&self, args: &Peers) -> anyhow::Result<Option<JoinHandle<()>>> {
        let Some((address, file)) = args.bootstrap_listen.zip(args.bootstrap_secret_file.as_ref()) else {
            return Ok(None);
        };
        let Self { identity, replicas, status, leader, .. } = self.clone();
        let serving = SharedSecret::read(file)?.serve(address, Inviter { identity, replicas, status, leader })?;
        Ok(Some(spawn(serving)))
    }

    async fn serve_web(&self, listener: Option<WebListener>, routes: Routes) -> anyhow::Result<Option<WebServer>> {
        let Some(listener) = listener else { return Ok(None) };
        let Self { identity, replicas, auth, stop, .. } = self.clone();
        listener.serve(WebBackend { identity, replicas, auth, routes }, stop).await.map(Some)
    }

    /// Like [`Self::spawn_tasks`], for those that depend on flags.
    fn spawn_configured_tasks(&self, services: &Services, args: &Run, web_url: Option<String>) -> [JoinHandle<()>; 5] {
        [
            spawn(self.replicas.clone().watch_health(args.dir.clone(), Arc::clone(&self.metrics))),
            spawn(Arc::clone(&services.spokes).rebalance(args.rebalance_after)),
            spawn(self.metric_gates(args).run()),
            spawn(self.prepuller(services).run()),
            spawn(self.notifier(args, web_url).run()),
        ]
    }

    /// Starts the tasks that every replica runs, whether or not it is the leader.
    fn spawn_tasks(&self, services: &Services, dir: &DataDir) -> [JoinHandle<()>; 11] {
        let clock = self.replicas.clone();
        let Self { replicas, bodies, status, metrics, stop, .. } = self.clone();
        let registry = services.spokes.registry();
        [
            spawn(services.spokes.clone().dispatch()),
            spawn(gc::run(replicas.log(), bodies, stop.clone())),
            spawn(services.body_sync.clone().run(move || registry.wake_all())),
            spawn(services.status_sync.clone().run()),
            spawn(self.history_sync().run()),
            spawn(self.membership().run()),
            spawn(replicas.clone().keep_connected()),
            spawn(self.ca_rotator(dir).run()),
            spawn(self.history.clone().run(replicas.log(), move || clock.confirmed_unix_millis().is_some())),
            spawn(readiness::track(replicas.clone(), services.body_sync.clone(), Arc::clone(&metrics), stop.clone())),
            spawn(consistency::run(replicas, status, metrics, stop)),
        ]
    }

    /// All gRPC services, which share one port.
    fn routes(&self, services: &Services, args: &Run, web: Option<&WebListener>) -> anyhow::Result<Routes> {
        let spokes = SpokeCaller::new(self.status.clone(), services.spokes.registry(), self.replicas.clone());
        let Self { identity, replicas, leader, metrics, .. } = self.clone();
        let enroll = Arc::new(EnrollService::new(identity, replicas, leader, metrics));
        let Self { auth, status, indexer, bodies, replicas, stop, .. } = self.clone();
        let details = api::status::DetailQueries::new(auth, status, indexer, bodies, replicas, stop);
        let Self { identity, replicas, bodies, status, leader, .. } = self.clone();
        let control = ControlService::new(identity, bodies, status, replicas, leader, services.sources.triggers());
        let Self { replicas, bodies, leader, .. } = self.clone();
        let Services { sources, body_sync, status_sync, .. } = services.clone();
        let syncs = (body_sync, status_sync, self.history_sync());
        let peer = PeerService::new(replicas, bodies, leader, syncs, spokes.clone(), sources.triggers());
        let Self { auth, identity, replicas, leader, .. } = self.clone();
        let access = api::AccessService::new(auth, identity, replicas, leader, args.credentials_dir.clone());
        let access = access.with_web_url(web.map(WebListener::url));
        let access = AccessServiceServer::new(access).max_decoding_message_size(limits::CONTROL_MESSAGE_BYTES_MAX);
        let status = StatusService {
            auth: self.auth.clone(),
            fleet: FleetQueries::new(self.indexer.clone(), self.replicas.clone(), self.stop.clone()),
            rollouts: RolloutQueries::new(self.status.clone(), self.bodies.clone()),
            versions: api::status::VersionQueries::new(self.indexer.clone(), self.bodies.clone(), self.status.clone()),
            history: HistoryQueries::new(self.history.clone()),
            changes: api::status::ChangeQueries::new(self.bodies.clone(), self.status.clone()),
            details,
            diffs: api::status::LiveDiffs { spokes: spokes.clone() },
            objects: ObjectQueries::new(spokes.clone()),
            plans: api::status::LivePlans { spokes: spokes.clone(), bodies: self.bodies.clone() },
            logs: api::status::LogQueries::new(spokes.clone(), self.leader.clone(), self.stop.clone()),
            images: api::status::ImageQueries { triggers: sources.triggers(), replicas: self.replicas.clone() },
        };
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto_wire::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .build_v1()
            .context("build the gRPC reflection service")?;
        let control = ControlServer::new(control).max_decoding_message_size(limits::CONTROL_MESSAGE_BYTES_MAX);
        let status = StatusServiceServer::new(status).max_decoding_message_size(limits::CONTROL_MESSAGE_BYTES_MAX);
        let peer = PeerV2Server::new(peer)
            .max_decoding_message_size(limits::REPLICA_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::REPLICA_MESSAGE_BYTES_MAX);
        let Self { identity, replicas, bodies, leader, .. } = self.clone();
        let provision = ProvisionServiceServer::new(api::Provisioner::new(identity, replicas, bodies, leader));
        let mut routes = Routes::builder();
        routes
            .add_service(SyncService::new(services.spokes.clone()))
            .add_service(api::LogUploads::server(spokes.logs()))
            .add_service(
                EnrollServer::from_arc(enroll.clone()).max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX),
            )
            .add_service(provision.max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX))
            // Authenticate in an interceptor, before a possibly large message is read.
            .add_service(InterceptedService::new(control, self.auth.clone().require_credential()))
            .add_service(InterceptedService::new(status, self.auth.clone().require_credential()))
            .add_service(InterceptedService::new(access, self.auth.clone().allow_anonymous()))
            .add_service(InterceptedService::new(peer, auth::only_replicas))
            .add_service(AdmissionServer::from_arc(enroll).max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX))
            .add_service(InterceptedService::new(reflection, self.auth.clone().only_operators()))
            .add_service(health_service().max_decoding_message_size(limits::HEALTH_MESSAGE_BYTES_MAX));
        Ok(routes.routes())
    }
}

fn health_service() -> HealthServer<impl Health> {
    let (reporter, health) = tonic_health::server::health_reporter();
    spawn(async move {
        reporter.set_serving::<ControlServer<ControlService>>().await;
        reporter.set_serving::<StatusServiceServer<StatusService>>().await;
        reporter.set_serving::<AccessServiceServer<api::AccessService>>().await;
        reporter.set_serving::<SyncService>().await;
        reporter.set_serving::<EnrollServer<EnrollService>>().await;
    });
    health
}

fn renderer(args: &Run, dir: &DataDir) -> Renderer {
    let programs = Programs::new(hub_render::Options {
        helm: args.helm.clone(),
        kustomize: args.kustomize.clone(),
        scratch: Some(dir.renderings()),
        container_bytes: crate::cgroup::memory_limit_bytes(),
        ..hub_render::Options::default()
    });
    for (tool, given) in [(Tool::Helm, &args.helm), (Tool::Kustomize, &args.kustomize)] {
        // If no path was configured, a missing tool is reported only on the bundles that need it.
        if let Some(problem) = given.as_ref().and_then(|_| programs.problem(tool)) {
            tracing::warn!("bundles that need {tool} are held: {problem}");
        }
    }
    for warning in programs.sandbox_warnings() {
        tracing::warn!("{warning}");
    }
    let mut charts = ChartCache::in_folder(dir.charts());
    if let Some(folder) = args.credentials_dir.clone() {
        charts = charts
            .with_credentials(move |name| hub_credentials::access(&folder, name).map_err(|error| error.to_string()));
    }
    let keys = args.credentials_dir.clone().map_or_else(DecryptionKeys::default, |folder| {
        DecryptionKeys::new(move |name| hub_credentials::age_keys(&folder, name).map_err(|error| error.to_string()))
    });
    Renderer {
        kube_version: args.kube_version.clone(),
        programs: Arc::new(programs),
        charts,
        keys,
        late_scope: hub_render::LateScope::default(),
        on_progress: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_zero_is_replaced_by_bound_port() {
        let bound = SocketAddr::from(([127, 0, 0, 1], 4711));
        let addresses = ["hub.example.com:7443".to_owned(), "127.0.0.1:0".to_owned()];
        assert_eq!(advertised(&addresses, bound), ["hub.example.com:7443", "127.0.0.1:4711"]);
    }
}
