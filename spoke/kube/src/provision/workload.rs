//! Requests to a workload cluster, with the kubeconfig from its Secret.

use http::Method;
use proto_dial::Proxy;
use proto_install::installed::{self, Installed};
use proto_install::manifests::{self, NAME, PODS, TOKEN_SECRET};
use proto_model::join::{FIELD_MANAGER, IDENTITY_SECRET, NAMESPACE, REPORT_CONFIG_MAP};
use serde_json::Value as Json;
use spoke_core::port::{Failure, Reason, STATUS_NAME};
use spoke_core::provision::plan::Workload;

use super::kubeconfig;
use crate::api::{APPLY, Api, Call};
use crate::client::client;
use crate::failure::{Subject, new_failure};

pub struct WorkloadCluster {
    api: Api,
    server: (String, u16),
}

impl WorkloadCluster {
    /// Creates the client without contacting the cluster.
    ///
    /// # Errors
    /// The kubeconfig is invalid or not allowed. The text continues the sentence "the kubeconfig …".
    pub fn new(kubeconfig: &[u8]) -> Result<Self, String> {
        let target = kubeconfig::read(kubeconfig, &Proxy::from_env())?;
        let url = &target.config.cluster_url;
        let server =
            (url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned(), url.port_u16().unwrap_or(443));
        let client = client(target).map_err(|_| "has an invalid certificate, key or token")?;
        Ok(Self { api: Api::new(client), server })
    }

    /// The API server's host and port.
    #[must_use]
    pub fn server(&self) -> (String, u16) {
        self.server.clone()
    }

    pub async fn read(&self) -> Result<Workload, Failure> {
        let system = get(&self.api, "/api/v1", ("", "namespaces", "kube-system")).await?;
        let missing = || new_failure(Reason::Server, "namespace kube-system does not exist yet");
        let uid = system["metadata"]["uid"].as_str().ok_or_else(missing)?.to_owned();
        let own = |resource: &'static str, name: &'static str| get(&self.api, "/api/v1", (NAMESPACE, resource, name));
        let installed = Installed {
            deployment: get(&self.api, "/apis/apps/v1", (NAMESPACE, "deployments", NAME)).await?,
            status: own("configmaps", STATUS_NAME).await?,
            report: installed::report(&own("configmaps", REPORT_CONFIG_MAP).await?),
            identity: own("secrets", IDENTITY_SECRET).await?,
        };
        let pods = self.api.call(Call::get(PODS)).await;
        let pods = pods.map_err(|error| error.failure(&subject("list", (NAMESPACE, "pods", ""))))?;
        Ok(Workload { uid, installed, token_secret: own("secrets", TOKEN_SECRET).await?, pods })
    }

    /// Applies one of the spoke's manifests.
    pub async fn apply(&self, object: &Json) -> Result<(), Failure> {
        let path = format!("{}?fieldManager={FIELD_MANAGER}&force=true", manifests::path_of(object));
        let resource = format!("{}s", object["kind"].as_str().unwrap_or_default().to_lowercase());
        let [namespace, name] = ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        let applied = self.api.call(Call::with(Method::PATCH, path, APPLY, object)).await;
        applied.map(drop).map_err(|error| error.failure(&subject("patch", (namespace, &resource, name))))
    }

    pub async fn delete_token(&self) -> Result<(), Failure> {
        let call = Call::get(format!("/api/v1/namespaces/{NAMESPACE}/secrets/{TOKEN_SECRET}"));
        match self.api.call(Call { method: Method::DELETE, ..call }).await {
            Err(error) if !error.is_code(404) => {
                Err(error.failure(&subject("delete", (NAMESPACE, "secrets", TOKEN_SECRET))))
            }
            _ => Ok(()),
        }
    }
}

/// Namespace, resource and name.
type Place<'a> = (&'a str, &'a str, &'a str);

/// Returns null if the object does not exist.
pub(super) async fn get(api: &Api, prefix: &str, place: Place<'_>) -> Result<Json, Failure> {
    let path = match place {
        ("", resource, name) => format!("{prefix}/{resource}/{name}"),
        (namespace, resource, name) => format!("{prefix}/namespaces/{namespace}/{resource}/{name}"),
    };
    match api.call(Call::get(path)).await {
        Err(error) if error.is_code(404) => Ok(Json::Null),
        result => result.map_err(|error| error.failure(&subject("get", place))),
    }
}

pub(super) fn subject(verb: &'static str, (namespace, resource, name): Place<'_>) -> Subject {
    Subject { verb, resource: resource.into(), namespace: namespace.into(), name: name.into() }
}
