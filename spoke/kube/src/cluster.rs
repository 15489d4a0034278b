//! [`KubeCluster`]: implements the `Cluster` trait on top of one API server connection.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::Method;
use kube::{Client, Config};
use parking_lot::Mutex;
use proto_dial::Proxy;
use serde_json::{Value as Json, json};
use spoke_core::port::log::{LogReader, LogRequest};
use spoke_core::port::{
    Cluster, ClusterFuture, Depth, DryRunPatch, Failure, Kind, KubeEvent, LedgerStorage, Live, Nodes, Op, Outcome,
    Reason, Sink, Write,
};

use crate::api::{Api, Call, JSON};
use crate::client::Target;
use crate::connect::PodNetwork;
use crate::credentials::reloading_client;
use crate::discovery::Discovery;
use crate::failure::{Chain, Subject, new_failure};
use crate::kubeconfig;
use crate::lease::Lease;
use crate::recorder::Recorder;
use crate::secrets::Secrets;
use crate::watch::Watches;

/// Where the API server's address and credentials come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    Kubeconfig {
        path: PathBuf,
        /// Defaults to the current context.
        context: Option<String>,
    },
    /// The service account of the pod that this process runs in.
    InCluster,
}

impl Access {
    fn load(&self) -> Result<Target, ConnectError> {
        match self {
            Self::Kubeconfig { path, context } => kubeconfig::read(path, context.as_deref(), &Proxy::from_env())
                .map_err(|reason| ConnectError::Kubeconfig { path: path.clone(), reason }),
            // A pod's `HTTPS_PROXY` leads out of the cluster, so it never applies to the cluster's own API server.
            Self::InCluster => Config::incluster()
                .map(|config| Target { config, proxy: None })
                .map_err(|error| ConnectError::InCluster(Chain(&error).to_string())),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("kubeconfig {path}: {reason}")]
    Kubeconfig { path: PathBuf, reason: String },
    /// The process is not in a pod, or the pod has no service account.
    #[error("cannot use the pod's service account: {0}; outside a cluster, pass a kubeconfig")]
    InCluster(String),
    #[error("cannot create the Kubernetes client: {0}")]
    Client(String),
}

/// A real cluster. Dropping it stops its watches.
pub struct KubeCluster {
    pub(crate) inner: Arc<Inner>,
}

/// State shared by requests and watches.
pub(crate) struct Inner {
    pub(crate) api: Api,
    /// Has its own concurrency limit, so that Lease renewals never queue behind applies.
    pub(crate) lease_api: Api,
    /// Has its own concurrency limit, because all other work waits for ledger writes.
    pub(crate) ledger_api: Api,
    pub(crate) discovery: Discovery,
    pub(crate) watches: Watches,
    pub(crate) pod_network: PodNetwork,
    /// Whether the last Lease request succeeded.
    pub(crate) was_held: AtomicBool,
    /// uid of the cluster whose ledger was last loaded.
    uid: Mutex<String>,
    secrets: Secrets,
    lease: Lease,
    pub(crate) recorder: Recorder,
}

impl KubeCluster {
    /// Creates the client without contacting the API server. A process-wide rustls provider must already be installed.
    /// `folder` stores ledger data that does not fit in the cluster; it must not be shared with another spoke and is
    /// created on demand.
    ///
    /// # Errors
    /// The kubeconfig or service account is unusable.
    pub async fn connect(access: &Access, folder: PathBuf) -> Result<Self, ConnectError> {
        let pod_network = if *access == Access::InCluster { PodNetwork::joined() } else { PodNetwork::default() };
        let (first, access) = (access.load()?, access.clone());
        let client = reloading_client(first, move || access.load().map_err(|error| error.to_string()));
        let client = client.map_err(|error| ConnectError::Client(Chain(&error).to_string()))?;
        Ok(Self { inner: Arc::new(Inner { pod_network, ..Inner::new(crate::startup::guarded(client), folder) }) })
    }
}

impl Drop for KubeCluster {
    fn drop(&mut self) {
        self.inner.watches.stop();
    }
}

impl Inner {
    pub(crate) fn new(client: Client, folder: PathBuf) -> Self {
        let api = Api::new(client);
        Self {
            lease_api: api.with_own_limit(),
            ledger_api: api.with_own_limit(),
            api,
            discovery: Discovery::default(),
            watches: Watches::default(),
            pod_network: PodNetwork::default(),
            was_held: AtomicBool::new(false),
            uid: Mutex::default(),
            secrets: Secrets::new(folder),
            lease: Lease::default(),
            recorder: Recorder::default(),
        }
    }

    /// Writes an object in the system namespace, creating the namespace if it is missing.
    pub(crate) async fn in_system_namespace(
        &self,
        api: &Api,
        subject: &Subject,
        method: Method,
        path: &str,
        content: &'static str,
        body: &Json,
    ) -> Result<Json, crate::failure::Error> {
        let call = || Call::with(method.clone(), path.to_owned(), content, body);
        match api.call(call()).await {
            Err(crate::failure::Error::Refused(refusal))
                if crate::failure::failure(subject, &refusal).reason == Reason::NoSuchNamespace =>
            {
                self.ensure_namespace(api, &subject.namespace).await.map_err(crate::failure::Error::Failed)?;
                api.call(call()).await
            }
            result => result,
        }
    }

    /// Whether the cluster has been replaced since the ledger was loaded. A reinstalled cluster keeps its address and
    /// may keep its certificates.
    pub(crate) async fn is_replaced(&self) -> Result<bool, Failure> {
        let known = self.uid.lock().clone();
        // There is nothing to compare with before the ledger has been loaded.
        Ok(!known.is_empty() && known != self.uid(&self.lease_api).await?)
    }

    pub(crate) async fn uid(&self, api: &Api) -> Result<String, Failure> {
        let subject = Subject {
            verb: "get",
            resource: "namespaces".into(),
            namespace: String::new(),
            name: "kube-system".into(),
        };
        let found = api.call(Call::get("/api/v1/namespaces/kube-system")).await;
        let found = found.map_err(|error| error.failure(&subject))?;
        match found["metadata"]["uid"].as_str() {
            Some(uid) => Ok(uid.into()),
            None => Err(new_failure(Reason::Server, "namespace kube-system has no uid")),
        }
    }
}

impl LedgerStorage for KubeCluster {
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        Box::pin(async move {
            let uid = self.inner.uid(&self.inner.api).await?;
            self.inner.uid.lock().clone_from(&uid);
            Ok(uid)
        })
    }

    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>> {
        Box::pin(self.inner.secrets.load(&self.inner))
    }

    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>> {
        Box::pin(self.inner.secrets.store(&self.inner, write))
    }

    fn ledger_spill_reason(&self) -> String {
        self.inner.secrets.spill_reason()
    }
}

impl Cluster for KubeCluster {
    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome> {
        Box::pin(self.inner.run(op))
    }

    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink) {
        self.inner.watches.set(&self.inner, kinds, &sink);
    }

    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>> {
        Box::pin(async move {
            let held = self.inner.lease.renew(&self.inner, &holder, secs).await;
            let is_held = held == Ok(true) && secs > 0;
            // Flush only while the Lease is held continuously: after a loss, the ledger must be reloaded first.
            if self.inner.was_held.swap(is_held, Ordering::Relaxed) && is_held {
                // In a separate task, because flushing can be slow and must not delay the Lease.
                let inner = Arc::clone(&self.inner);
                tokio::spawn(async move { inner.secrets.flush_in_background(&inner).await });
            }
            held
        })
    }

    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>> {
        Box::pin(self.inner.discovery.listable_kinds(&self.inner.api))
    }

    fn watch_object<'a>(
        &'a self,
        object: &'a proto_model::Identity,
        changed: &'a (dyn Fn() + Sync),
    ) -> ClusterFuture<'a, ()> {
        Box::pin(crate::object_watch::run(&self.inner.api, object, changed))
    }

    fn version(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        Box::pin(crate::facts::version(&self.inner.api))
    }

    fn nodes(&self) -> ClusterFuture<'_, Result<Nodes, Failure>> {
        Box::pin(crate::facts::nodes(&self.inner.api))
    }

    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>> {
        Box::pin(async move { self.inner.owned(&kind).await })
    }

    fn list_metadata(&self, kind: Kind, limit: usize, page: Option<String>) -> ClusterFuture<'_, Outcome> {
        Box::pin(async move { self.inner.list_metadata(&kind, limit, page).await.unwrap_or_else(Outcome::Failed) })
    }

    fn dry_run_patch(&self, request: DryRunPatch) -> ClusterFuture<'_, Result<Json, Failure>> {
        Box::pin(self.inner.dry_run_patch(request))
    }

    fn open_log(&self, request: LogRequest) -> ClusterFuture<'_, Result<Box<dyn LogReader>, Failure>> {
        Box::pin(crate::logs::open(&self.inner.api, request))
    }

    fn record_event(&self, note: KubeEvent) -> ClusterFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.inner.recorder.create_event(&self.inner, &note).await })
    }

    fn publish_status(&self, data: BTreeMap<String, String>) -> ClusterFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.inner.recorder.publish(&self.inner, &data).await })
    }
}

/// Content type and body of an empty `DeleteOptions`.
pub(crate) fn delete_options() -> (&'static str, Json) {
    (JSON, json!({"apiVersion": "v1", "kind": "DeleteOptions"}))
}

#[cfg(test)]
mod tests {
    use crate::limits;

    use super::*;
    use crate::api::tests::hangs_on_patch;

    #[tokio::test(start_paused = true)]
    async fn lease_renewal_does_not_queue_behind_stuck_applies() {
        let cluster = KubeCluster { inner: Arc::new(Inner::new(hangs_on_patch(), PathBuf::new())) };
        let body = Json::Null;
        let hangs = || cluster.inner.api.call(Call::with(Method::PATCH, "/x".into(), JSON, &body));
        let all =
            futures::future::join_all((0..limits::API_REQUESTS_MAX + limits::API_REQUESTS_SPARE).map(|_| hangs()));
        let start = tokio::time::Instant::now();
        let renewals = async {
            for _ in 0..2 {
                assert_eq!(cluster.lease("a".into(), 75).await, Ok(true));
            }
        };
        tokio::select! {
            biased;
            _ = all => {}
            () = renewals => {}
        }
        assert!(start.elapsed().is_zero(), "it waited for {:?}", start.elapsed());
    }
}
