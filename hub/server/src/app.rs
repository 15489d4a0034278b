//! Constructs, starts and stops one hub replica. No other module sees all of its components.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, anyhow};
use futures::future::select_all;
use hub_core::state::Fleet;
use hub_git::Fetcher;
use hub_raft::Options;
use hub_render::{Charts, Programs, Renderer, Tool};
use hub_store::{SealingKey, Store};
use proto_model::{limits, token::is_address};
use proto_wire::control::control_server::ControlServer;
use proto_wire::enroll::enroll_server::EnrollServer;
use proto_wire::peer::admission_server::AdmissionServer;
use proto_wire::peer::peer_server::PeerServer;
use proto_wire::sync::sync_server::SyncServer;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tonic::Status;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tracing::{info, warn};

use crate::api::{control, enroll, webhooks};
use crate::args::Run;
use crate::identity::{Authority, Identity, hosts};
use crate::leader::{CommandError, Leader, LeaderHandle};
use crate::metrics::{self, Metrics};
use crate::rate_limit::RateLimiter;
use crate::replicas::{self, Admission, PeerConnections, Replicas};
use crate::sources::{self, FetchLimiter, Triggers};
use crate::spokes;
use crate::status::StatusStore;
use crate::storage::body_cache::Bodies;
use crate::storage::data_dir::{Dir, write_durably};
use crate::storage::gc;
use crate::storage::state_machine::{Applied, FleetState, Raft, Replicated};
use crate::tls::{self, Acceptor, Certificate};

pub struct Hub {
    pub identity: Identity,
    pub status: Arc<StatusStore>,
    pub bodies: Arc<BodyCache>,
    pub applied: watch::Receiver<Applied>,
    pub raft: Raft,
    pub replicas: Replicas,
    pub leader: LeaderHandle,
    pub renderer: Arc<Renderer>,
    pub metrics: Arc<Metrics>,
    pub attaches: RateLimiter,
    pub enrolments: RateLimiter,
    pub fetches: FetchLimiter,
    pub rendering: Arc<Semaphore>,
    pub triggers: Triggers,
    pub stop: watch::Receiver<bool>,
}

impl Hub {
    #[must_use]
    pub fn state(&self) -> FleetState {
        FleetState::of(&self.applied.borrow())
    }

    pub(crate) async fn state_at(&self, min_applied_index: u64) -> Result<FleetState, Status> {
        let mut applied = self.applied.clone();
        let wait = Duration::from_secs(limits::MIN_APPLIED_WAIT_SECS_MAX);
        match tokio::time::timeout(wait, applied.wait_for(|now| now.index >= min_applied_index)).await {
            Ok(Ok(now)) => Ok(FleetState::of(&now)),
            Ok(Err(_)) => Err(Status::unavailable("the hub is stopping; try again")),
            Err(_) => Err(Status::unavailable(format!(
                "this replica is behind entry {min_applied_index}; try again, or ask another"
            ))),
        }
    }

    pub(crate) async fn confirms(&self, is_so: impl Fn(&Fleet) -> bool) -> Result<bool, Status> {
        if is_so(self.state().fleet()) {
            return Ok(true);
        }
        let index = self.replicas.leader_index().await;
        let index = index.ok_or_else(|| Status::unavailable(CommandError::NoLeader.to_string()))?;
        Ok(is_so(self.state_at(index).await?.fleet()))
    }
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

pub(crate) async fn stopping(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// A running replica.
pub struct Running {
    address: SocketAddr,
    metrics_address: Option<SocketAddr>,
    hooks_address: Option<SocketAddr>,
    hub: Arc<Hub>,
    stop: watch::Sender<bool>,
    acceptor: JoinHandle<()>,
    leader: JoinHandle<String>,
    tasks: Vec<JoinHandle<()>>,
    /// The lock on the data directory.
    _lock: std::fs::File,
}

impl Running {
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    #[must_use]
    pub fn hooks_address(&self) -> Option<SocketAddr> {
        self.hooks_address
    }

    #[must_use]
    pub fn hub_id(&self) -> &str {
        &self.hub.identity.hub.hub_id
    }

    #[must_use]
    pub fn hub(&self) -> &Arc<Hub> {
        &self.hub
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

    /// Redirects spokes to other replicas, drains connections and closes the log.
    pub async fn stop(self) {
        info!("stopping");
        self.stop.send_replace(true);
        if !self.acceptor.is_finished() {
            let _ = self.acceptor.await;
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
    start_with(args, Fetcher::default()).await
}

/// Like [`start`], with a custom fetcher, for programs whose `main` is not that of `drover-hub`.
pub async fn start_with(args: Run, fetcher: Fetcher) -> anyhow::Result<Running> {
    let fetcher = fetcher.private(&args.dir);
    let dir = Dir::new(&args.dir);
    let (lock, identity, store) = spawn_blocking({
        let dir = dir.clone();
        move || open(&dir)
    })
    .await
    .map_err(|_| anyhow!("opening the data directory panicked"))??;
    let listener = listen(&dir, args.listen).await?;
    let address = listener.local_addr()?;
    let addresses = advertised(&identity.hub.advertise, address);
    let fleet = Replicated::new(Fleet::new(&identity.hub.hub_id));
    let peers = PeerConnections::new(Arc::clone(&identity.authority));
    let options = Options { timeouts: args.timeouts.into(), ..Options::default() };
    let raft = Raft::open(&dir.raft(), fleet, peers.clone(), options).await?;
    sources::check_root(FleetState::of(&raft.applied().borrow()).fleet(), &args)?;
    let replicas = Replicas::new(raft.clone(), peers, addresses);
    let metrics = Arc::new(Metrics::default());
    let bodies = Arc::new(BodyCache::new(Arc::new(store)));
    let status = Arc::new(StatusStore::new(Arc::clone(&bodies)));
    let (leader, handle) =
        Leader::new(raft.clone(), replicas.clone(), Arc::clone(&bodies), Arc::clone(&status), Arc::clone(&metrics));
    let (stop, stopped) = watch::channel(false);
    let hub = Arc::new(Hub {
        identity,
        status,
        bodies,
        applied: raft.applied(),
        raft,
        replicas,
        leader: handle,
        renderer: Arc::new(renderer(&args, &dir)),
        metrics: Arc::clone(&metrics),
        attaches: RateLimiter::new(limits::ATTACHES_PER_SEC_MAX, Instant::now()),
        enrolments: RateLimiter::new(limits::ENROLMENTS_PER_SEC_MAX, Instant::now()),
        fetches: FetchLimiter::default(),
        rendering: Arc::new(Semaphore::new(limits::RENDER_BATCHES_KIB_MAX as usize)),
        triggers: Triggers::default(),
        stop: stopped.clone(),
    });
    let metrics_address = match args.metrics {
        Some(address) => Some(
            metrics::serve(Arc::clone(&metrics), address, stopped.clone())
                .await
                .with_context(|| format!("serve metrics on {address}"))?,
        ),
        None => None,
    };
    let hooks_address = match args.hooks {
        Some(address) => Some(webhooks::serve(Arc::clone(&hub), address, args.hooks_tls.clone()).await?),
        None => None,
    };
    let leader = tokio::spawn(leader.run());
    let (tls, fresh) = certificates(&hub)?;
    let acceptor = Acceptor::new(tls, &hub.identity.hub.hub_id, routes(&hub)?, tls::Limits::default(), metrics);
    let tasks = vec![
        tokio::spawn(fresh),
        tokio::spawn(spokes::dispatch(Arc::clone(&hub))),
        tokio::spawn(gc::run(Arc::clone(&hub))),
        tokio::spawn(replicas::fill(Arc::clone(&hub))),
        tokio::spawn(replicas::listen(Arc::clone(&hub))),
        tokio::spawn(crate::leader::membership(Arc::clone(&hub))),
        tokio::spawn(replicas::consistency(Arc::clone(&hub))),
        tokio::spawn(sources::lead(Arc::clone(&hub), dir, args, fetcher)),
    ];
    let acceptor = tokio::spawn(acceptor.serve(listener, stopped));
    info!(%address, hub_id = hub.identity.hub.hub_id, "serving");
    Ok(Running { address, metrics_address, hooks_address, hub, stop, acceptor, leader, tasks, _lock: lock })
}

/// Locks the directory, retrying briefly: a child that the previous process was forking may still hold the lock.
fn lock_dir(dir: &Dir) -> io::Result<std::fs::File> {
    const WAIT: Duration = Duration::from_millis(50);
    let mut remaining = Duration::from_secs(limits::CLAIM_SECS_MAX);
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

fn open(dir: &Dir) -> anyhow::Result<(std::fs::File, Identity, Store)> {
    // Check before locking, because the lock file would make an empty directory non-empty.
    crate::identity::HubFile::load(dir)?;
    let lock = lock_dir(dir).with_context(|| format!("lock {}", dir.root().display()))?;
    let identity = Identity::load(dir, &SealingKey::load(&dir.sealing_key())?)?;
    let store = Store::open(&dir.bodies(), SealingKey::load(&dir.sealing_key())?)?;
    Ok((lock, identity, store))
}

/// Retries for binding the port of the previous start.
const PORT_TRIES: u32 = 20;
const PORT_WAIT: Duration = Duration::from_millis(100);

/// Binds the listener. Port 0 reuses the port of the previous start if possible, so that spokes find the hub again.
async fn listen(dir: &Dir, wanted: SocketAddr) -> anyhow::Result<TcpListener> {
    if wanted.port() != 0 {
        return TcpListener::bind(wanted).await.with_context(|| format!("listen on {wanted}"));
    }
    let last = std::fs::read_to_string(dir.port()).ok();
    if let Some(port) = last.and_then(|text| text.trim().parse::<u16>().ok()) {
        let previous = SocketAddr::new(wanted.ip(), port);
        for _ in 0..PORT_TRIES {
            match TcpListener::bind(previous).await {
                Ok(listener) => return Ok(listener),
                // The port may be in use only briefly, and spokes know no other.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => tokio::time::sleep(PORT_WAIT).await,
                Err(error) => return Err(error).with_context(|| format!("listen on {previous}")),
            }
        }
        warn!(address = %previous, "the port of the previous start is in use; choosing another");
    }
    let listener = TcpListener::bind(wanted).await.with_context(|| format!("listen on {wanted}"))?;
    let port = listener.local_addr()?.port();
    write_durably(&dir.port(), port.to_string().as_bytes())
        .with_context(|| format!("write {}", dir.port().display()))?;
    Ok(listener)
}

/// The advertised addresses, with port 0 replaced by the bound port.
fn advertised(addresses: &[String], bound: SocketAddr) -> Vec<String> {
    addresses
        .iter()
        .map(|address| match address.strip_suffix(":0") {
            Some(host) => format!("{host}:{}", bound.port()),
            None => address.clone(),
        })
        .filter(|address| is_address(address))
        .collect()
}

type Renewal = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

fn certificates(hub: &Hub) -> anyhow::Result<(Arc<rustls::ServerConfig>, Renewal)> {
    let authority: &Arc<Authority> = &hub.identity.authority;
    let hosts = hosts(&hub.identity.hub.advertise)?;
    let (certificate, renew_at) = Certificate::make(authority, &hosts, SystemTime::now())?;
    let tls = tls::config(authority, Arc::clone(&certificate))?;
    Ok((tls, Box::pin(certificate.keep_current(Arc::clone(authority), hosts, renew_at))))
}

fn routes(hub: &Arc<Hub>) -> anyhow::Result<Routes> {
    let small = limits::SYNC_MESSAGE_BYTES_MAX;
    let large = limits::CONTROL_MESSAGE_BYTES_MAX;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(proto_wire::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .context("build the gRPC reflection service")?;
    let (reporter, health) = tonic_health::server::health_reporter();
    let serving = async move {
        reporter.set_serving::<ControlServer<control::Service>>().await;
        reporter.set_serving::<SyncServer<spokes::Service>>().await;
        reporter.set_serving::<EnrollServer<enroll::Service>>().await;
    };
    tokio::spawn(serving);
    let mut routes = Routes::builder();
    routes
        .add_service(
            SyncServer::new(spokes::Service::new(Arc::clone(hub)))
                .max_decoding_message_size(small)
                .max_encoding_message_size(small),
        )
        .add_service(
            EnrollServer::new(enroll::Service::new(Arc::clone(hub)))
                .max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX),
        )
        .add_service(ControlServer::new(control::Service::new(Arc::clone(hub))).max_decoding_message_size(large))
        // Authorize in an interceptor, before a possibly large message is read.
        .add_service(InterceptedService::new(
            PeerServer::new(replicas::Service::new(Arc::clone(hub)))
                .max_decoding_message_size(limits::REPLICA_MESSAGE_BYTES_MAX)
                .max_encoding_message_size(limits::REPLICA_MESSAGE_BYTES_MAX),
            replicas::only_replicas,
        ))
        .add_service(
            AdmissionServer::new(Admission::new(Arc::clone(hub)))
                .max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX),
        )
        .add_service(InterceptedService::new(reflection, control::only_operators))
        .add_service(health);
    Ok(routes.routes())
}

fn renderer(args: &Run, dir: &Dir) -> Renderer {
    let programs = Programs::new(hub_render::Options {
        helm: args.helm.clone(),
        kustomize: args.kustomize.clone(),
        scratch: Some(dir.renderings()),
        ..hub_render::Options::default()
    });
    for (tool, given) in [(Tool::Helm, &args.helm), (Tool::Kustomize, &args.kustomize)] {
        // If no path was configured, a missing tool is reported only on the bundles that need it.
        if let Some(problem) = given.as_ref().and_then(|_| programs.problem(tool)) {
            tracing::warn!("bundles that need {tool} are held: {problem}");
        }
    }
    for warning in programs.open_doors() {
        tracing::warn!("{warning}");
    }
    let mut charts = Charts::in_folder(dir.charts());
    if let Some(folder) = args.credentials_dir.clone() {
        charts = charts.with_credentials(move |name| hub_git::access(&folder, name).map_err(|error| error.to_string()));
    }
    Renderer { kube_version: args.kube_version.clone(), programs: Arc::new(programs), charts }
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
