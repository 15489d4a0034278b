//! Requests to the spoke's own cluster as a management cluster.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::Method;
use proto_install::installed::secret_value;
use proto_model::join::NAMESPACE;
use proto_model::{GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_core::port::{EventSubject, Failure, KubeEvent, Reason};
use spoke_core::provision::object::{ClusterObject, GROUP};
use spoke_core::provision::status::Status;
use tokio::sync::mpsc;

use super::watch::{self, ClusterEvent, RESOURCE};
use super::workload::{get, subject};
use crate::api::{Api, Call, MERGE};
use crate::cluster::{Inner, KubeCluster};
use crate::failure::new_failure;

/// Differs from the bundles' managers, so that a bundle can own the rest of the object.
const FIELD_MANAGER: &str = "drover-enroll";

#[derive(Clone)]
pub struct ManagementCluster {
    inner: Arc<Inner>,
    /// Has its own concurrency limit, so that enrollment and bundles do not delay each other.
    api: Arc<Api>,
}

impl fmt::Debug for ManagementCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ManagementCluster").finish_non_exhaustive()
    }
}

impl ManagementCluster {
    #[must_use]
    pub fn of(cluster: &KubeCluster) -> Self {
        Self { inner: Arc::clone(&cluster.inner), api: Arc::new(cluster.inner.api.with_own_limit()) }
    }

    /// Whether this spoke's last request for the cluster's Lease succeeded.
    #[must_use]
    pub fn holds_lease(&self) -> bool {
        self.inner.was_held.load(Ordering::Relaxed)
    }

    pub async fn uid(&self) -> Result<String, Failure> {
        self.inner.uid(&self.api).await
    }

    /// Reports the `Cluster` objects of all namespaces until the receiver is dropped.
    pub async fn watch(&self, events: mpsc::Sender<ClusterEvent>) {
        watch::run(&self.api, &events).await;
    }

    /// The content of the Secret `<name>-kubeconfig`; `None` if it does not exist or has no key `value`.
    pub async fn kubeconfig(&self, object: &ClusterObject) -> Result<Option<Vec<u8>>, Failure> {
        let name = format!("{}-kubeconfig", object.name);
        Ok(secret_value(&get(&self.api, "/api/v1", (&object.namespace, "secrets", &name)).await?, "value"))
    }

    /// A copy of an image pull Secret in the spoke's namespace. The other Secrets there must stay in this cluster.
    pub async fn pull_secret(&self, name: &str) -> Result<Json, Failure> {
        let secret = get(&self.api, "/api/v1", (NAMESPACE, "secrets", name)).await?;
        if secret["type"] != "kubernetes.io/dockerconfigjson" && secret["type"] != "kubernetes.io/dockercfg" {
            let message = format!(
                "there is no image pull Secret {NAMESPACE}/{name}; create it with `kubectl create secret docker-registry`"
            );
            return Err(new_failure(Reason::Invalid, message));
        }
        let metadata = json!({"name": name, "namespace": NAMESPACE});
        Ok(
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": secret["type"], "data": secret["data"]}),
        )
    }

    pub async fn patch(&self, object: &ClusterObject, patch: &Json) -> Result<(), Failure> {
        let ClusterObject { version, namespace, name, .. } = object;
        let path =
            format!("/apis/{GROUP}/{version}/namespaces/{namespace}/clusters/{name}?fieldManager={FIELD_MANAGER}");
        let patched = self.api.call(Call::with(Method::PATCH, path, MERGE, patch)).await;
        patched.map(drop).map_err(|error| error.failure(&subject("patch", (namespace, RESOURCE, name))))
    }

    pub async fn record_event(&self, object: &ClusterObject, status: &Status) -> Result<(), Failure> {
        let kind = GroupKind { group: GROUP.into(), kind: "Cluster".into() };
        let identity = Identity { kind, namespace: object.namespace.clone(), name: object.name.clone() };
        let now = u64::try_from(k8s_openapi::jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        let event = KubeEvent {
            subject: EventSubject::Object { identity, version: object.version.into(), uid: object.uid.clone() },
            is_warning: status.state.is_warning(),
            reason: status.state.event_reason(),
            message: status.message.clone(),
            count: 1,
            first_unix_millis: now,
            last_unix_millis: now,
        };
        self.inner.recorder.create_event(&self.inner, &event).await
    }
}
