//! Starts and stops a spoke: wires the event loop to its components and spawns the background tasks.

pub(crate) mod age_keys;
mod comparison;
mod dry_run;
pub(crate) mod event_loop;
mod executor;
mod lease;
mod logs;
mod playbooks;
mod prepull;
mod profile;
mod recorder;
mod trace;
mod tree_read;
pub(crate) mod variables;
mod watch_queue;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto_model::name::check_cluster;
use proto_model::token::JoinToken;
use spoke_ansible::{Runner, StateFolder};
use spoke_core::agent::{Agent, DiffPolicy};
use spoke_core::port::Cluster;
use spoke_core::port::read_only::ReadOnly;
use spoke_kube::IdentitySecret;
use tokio::sync::{mpsc, watch};
use tracing::{Instrument as _, debug_span, warn};

use crate::admin::server::{AdminServer, AdminSocket};
use crate::clock::Clock;
use crate::hub::connection::HubConnection;
use crate::hub::join_report::{self, JoinReporter};
use crate::hub::reconnect::Reconnector;
use crate::identity::load;
use crate::identity::state_dir::StateDir;
use crate::identity::store::Identity;
use crate::limits;
use crate::monitoring::{Monitor, Server};
use crate::provision::{self, Provisioning};
use age_keys::{KeyLoader, SharedKeys};
use event_loop::{EventLoop, RunError};
use executor::Executor;
use lease::Lease;
use logs::Logs;
use playbooks::Playbooks;
use variables::{VariableReader, VariableSources};

#[derive(Clone, Debug)]
pub struct Config {
    /// State directory for the key, certificates and hub addresses. Created if missing.
    pub dir: PathBuf,
    /// Holds the key, certificates and hub addresses instead of `dir`.
    pub identity_secret: Option<IdentitySecret>,
    /// Age keys to use beside the spoke's own.
    pub shared_keys: SharedKeys,
    /// Empty if every age key serves every source.
    pub key_sources: Vec<proto_sops::KeySources>,
    pub variables: VariableSources,
    /// The name of the cluster.
    pub cluster: String,
    /// Only needed to join the hub.
    pub token: Option<JoinToken>,
    pub lease_secs: u32,
    /// The longest time between two pings of an idle connection, at both ends. `None` for the usual interval.
    pub keepalive_secs: Option<u64>,
    /// Which live queries from the hub are answered.
    pub ask: DiffPolicy,
    /// Whether unmerged objects are dry-run.
    pub answers_plans: bool,
    /// Metrics and probes are served on the first of these addresses that can be bound. Empty disables them.
    pub metrics: Vec<SocketAddr>,
    /// Enrolls the Cluster API clusters of this management cluster.
    pub provisioning: Option<Provisioning>,
}

/// What a spoke reconciles.
pub enum Managed {
    Cluster(Arc<dyn Cluster>),
    /// A cluster that is only compared.
    Observed(Arc<ReadOnly>),
    /// The ledger is kept in the state directory.
    Hosts(Runner),
}

impl Managed {
    #[must_use]
    pub fn kubernetes(cluster: Arc<dyn Cluster>, is_observing: bool) -> Self {
        if is_observing { Self::Observed(Arc::new(ReadOnly(cluster))) } else { Self::Cluster(cluster) }
    }

    fn into_parts(self, dir: &Path) -> (Agent, Executor, Option<Runner>) {
        let (version, cluster) = (env!("CARGO_PKG_VERSION"), self.cluster());
        match self {
            Self::Cluster(ledger) => (Agent::new(version), Executor::new(ledger, cluster), None),
            Self::Observed(ledger) => (Agent::for_observing(version), Executor::new(ledger, cluster), None),
            Self::Hosts(runner) => {
                (Agent::for_hosts(version), Executor::new(Arc::new(StateFolder::new(dir)), None), Some(runner))
            }
        }
    }

    fn cluster(&self) -> Option<Arc<dyn Cluster>> {
        match self {
            Self::Cluster(cluster) => Some(Arc::clone(cluster)),
            Self::Observed(cluster) => Some(cluster.clone()),
            Self::Hosts(_) => None,
        }
    }
}

impl Config {
    #[must_use]
    pub fn new(dir: PathBuf, cluster: String, token: Option<JoinToken>) -> Self {
        Self {
            dir,
            identity_secret: None,
            shared_keys: SharedKeys::default(),
            key_sources: Vec::new(),
            variables: VariableSources::default(),
            cluster,
            token,
            lease_secs: limits::LEASE_SECS,
            keepalive_secs: None,
            ask: DiffPolicy::default(),
            answers_plans: false,
            metrics: Vec::new(),
            provisioning: None,
        }
    }
}

/// Runs a spoke until `stop` completes. If the hub is unreachable, the spoke keeps reconciling and
/// reconnects indefinitely.
///
/// # Errors
/// The state directory is unusable, the spoke is not enrolled and has no token, the metrics address cannot be
/// bound, the ledger is unusable, or a task panicked.
pub async fn run(config: Config, managed: Managed, stop: impl Future<Output = ()> + Send) -> Result<(), RunError> {
    check_cluster(&config.cluster)?;
    tokio::pin!(stop);
    let token = config.token.as_ref();
    let identity = match &config.identity_secret {
        None => Identity::open(StateDir::open(&config.dir)?, &config.cluster, token)?,
        Some(secret) => tokio::select! {
            identity = Box::pin(load::from_secret(secret, &config.dir, &config.cluster, token)) => identity?,
            () = &mut stop => return Ok(()),
        },
    };
    let lease = Lease::new(identity.holder()?, config.lease_secs);
    let loader = KeyLoader::new(&identity, config.identity_secret.clone(), config.shared_keys, config.key_sources)?;
    let (key_task, age_keys) = tokio::select! {
        started = Box::pin(loader.start()) => started,
        () = &mut stop => return Ok(()),
    };
    let reader = VariableReader::new(managed.cluster(), config.variables);
    let (variable_task, age_keys, variables) = Box::pin(reader.start(age_keys)).await;

    let (probe_sender, probes) = mpsc::channel(1);
    let metrics_task = match config.metrics.last() {
        Some(&address) => {
            let server = Server::bind(&config.metrics).await.map_err(|source| RunError::Metrics { address, source })?;
            Some(tokio::spawn(server.serve(probe_sender)))
        }
        None => None,
    };
    let (call_sender, calls) = mpsc::channel(1);
    let admin_task = open_admin_socket(&config.dir).map(|socket| tokio::spawn(socket.serve(call_sender)));
    let (event_sender, events) = mpsc::channel(limits::SPOKE_INBOX_MAX);
    let (ready, is_ready) = watch::channel(false);
    let reporter = JoinReporter::new(token.map(|token| token.id.clone()).unwrap_or_default());
    let report_task =
        config.identity_secret.map(|secret| tokio::spawn(join_report::publish(secret, reporter.subscribe())));
    let reconnector = Reconnector::new(identity, config.token, event_sender, is_ready, reporter);
    let reconnector = reconnector.with_keepalive(config.keepalive_secs);
    let provision_task = config.provisioning.map(|one| tokio::spawn(provision::run(one, reconnector.channel())));
    let profile_task =
        managed.cluster().map(|cluster| tokio::spawn(profile::poll(cluster, variables, reconnector.profile())));
    let (logs, profile) = (Logs::new(reconnector.channel()), reconnector.profile().subscribe());
    let span = debug_span!("spoke", cluster = %config.cluster);
    let hub_task = tokio::spawn(Box::pin(reconnector.run()).instrument(span.clone()));

    let (mut agent, executor, runner) = managed.into_parts(&config.dir);
    agent.set_diff_policy(config.ask);
    agent.set_answers_plans(config.answers_plans);
    agent.set_cluster_name(config.cluster);
    if trace::is_wanted() {
        agent.enable_trace();
    }
    let (hub, admin) = (HubConnection::new(events, ready), AdminServer::new(calls));
    let event_loop = EventLoop::new(agent, Clock::new(), executor, lease, hub, admin, Monitor::new(probes));
    let event_loop = event_loop.with_playbooks(Playbooks::new(runner)).with_logs(logs).with_profile(profile);
    let result = Box::pin(event_loop.with_age_keys(age_keys).run(stop)).instrument(span).await;

    // Await the aborted tasks, so that the socket is removed and the state directory is unlocked on return.
    let optional = admin_task.into_iter().chain(metrics_task).chain(report_task).chain(provision_task);
    for task in optional.chain(profile_task).chain([hub_task, key_task, variable_task]) {
        task.abort();
        let _ = task.await;
    }
    result
}

fn open_admin_socket(dir: &Path) -> Option<AdminSocket> {
    let socket = AdminSocket::open(dir).inspect_err(|error| {
        warn!(%error, dir = %dir.display(), "cannot open the admin socket; `drover-spoke status` will not work");
    });
    socket.ok()
}
