//! Reads and writes the Secret that holds the spoke's identity, and publishes the result of joining.
//!
//! The Secret has neither the ledger's label nor an owner label, so the ledger and pruning never see it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use proto_model::join::{IDENTITY_SECRET, JoinReport, NAMESPACE, REPORT_CONFIG_MAP};
use serde_json::{Value as Json, json};
use spoke_core::port::Failure;

use crate::api::{APPLY, Call, JSON, MERGE};
use crate::cluster::{Inner, KubeCluster};
use crate::failure::Subject;

const TYPE: &str = "drover.dev/identity";

/// The content of the identity Secret. It has no `Debug`, because it holds the private key.
pub struct StoredFiles {
    pub files: BTreeMap<String, Vec<u8>>,
    pub resource_version: String,
}

/// Access to the identity Secret of one cluster.
#[derive(Clone)]
pub struct IdentitySecret {
    inner: Arc<Inner>,
}

impl fmt::Debug for IdentitySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdentitySecret").finish_non_exhaustive()
    }
}

impl IdentitySecret {
    #[must_use]
    pub fn of(cluster: &KubeCluster) -> Self {
        Self { inner: Arc::clone(&cluster.inner) }
    }

    /// Returns `None` if the Secret does not exist.
    pub async fn read(&self) -> Result<Option<StoredFiles>, Failure> {
        let subject = subject("get", "secrets", IDENTITY_SECRET);
        let secret = match self.inner.ledger_api.call(Call::get(path("secrets", IDENTITY_SECRET))).await {
            Ok(secret) => secret,
            Err(error) if error.is_missing_object(&subject) => return Ok(None),
            Err(error) => return Err(error.failure(&subject)),
        };
        // The API server stores only valid base64.
        let decode = |(name, text): (&String, &Json)| Some((name.clone(), STANDARD.decode(text.as_str()?).ok()?));
        Ok(Some(StoredFiles {
            files: secret["data"].as_object().into_iter().flatten().filter_map(decode).collect(),
            resource_version: secret["metadata"]["resourceVersion"].as_str().unwrap_or_default().into(),
        }))
    }

    /// Writes the files in one request: over this version of the Secret, or as a new Secret. Other files are kept.
    pub async fn write(&self, files: &BTreeMap<String, Vec<u8>>, over: Option<&str>) -> Result<(), Failure> {
        let data: BTreeMap<&String, String> =
            files.iter().map(|(name, bytes)| (name, STANDARD.encode(bytes))).collect();
        let (verb, method, path, content, body) = match over {
            Some(version) => {
                let patch = json!({"metadata": {"resourceVersion": version}, "data": data});
                ("patch", Method::PATCH, path("secrets", IDENTITY_SECRET), MERGE, patch)
            }
            None => {
                let secret = json!({
                    "apiVersion": "v1", "kind": "Secret", "type": TYPE,
                    "metadata": {"name": IDENTITY_SECRET, "namespace": NAMESPACE}, "data": data,
                });
                ("create", Method::POST, format!("/api/v1/namespaces/{NAMESPACE}/secrets"), JSON, secret)
            }
        };
        let (inner, subject) = (&self.inner, subject(verb, "secrets", IDENTITY_SECRET));
        let written = inner.in_system_namespace(&inner.ledger_api, &subject, method, &path, content, &body).await;
        written.map(drop).map_err(|error| error.failure(&subject))
    }

    /// Replaces the report that `drover cluster join` reads.
    pub async fn publish(&self, report: &JoinReport) -> Result<(), Failure> {
        let manifest = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": REPORT_CONFIG_MAP, "namespace": NAMESPACE}, "data": report.to_data(),
        });
        let path = format!("{}?fieldManager=drover-spoke&force=true", path("configmaps", REPORT_CONFIG_MAP));
        let written = self.inner.api.call(Call::with(Method::PATCH, path, APPLY, &manifest)).await;
        written.map(drop).map_err(|error| error.failure(&subject("patch", "configmaps", REPORT_CONFIG_MAP)))
    }
}

fn path(resource: &str, name: &str) -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/{resource}/{name}")
}

fn subject(verb: &'static str, resource: &str, name: &str) -> Subject {
    Subject { verb, resource: resource.into(), namespace: NAMESPACE.into(), name: name.into() }
}
