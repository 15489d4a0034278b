//! Reads a Secret that holds age keys which several clusters share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::encrypted::SecretName;
use serde_json::Value as Json;
use spoke_core::port::{Failure, Reason};

use crate::api::Call;
use crate::cluster::{Inner, KubeCluster};
use crate::failure::Subject;

#[derive(Clone)]
pub struct KeySecret {
    inner: Arc<Inner>,
    name: SecretName,
}

impl KeySecret {
    #[must_use]
    pub fn new(cluster: &KubeCluster, name: SecretName) -> Self {
        Self { inner: Arc::clone(&cluster.inner), name }
    }

    /// Its entries; `None` if the Secret does not exist.
    pub async fn read(&self) -> Result<Option<BTreeMap<String, Vec<u8>>>, Failure> {
        let SecretName { namespace, name } = self.name.clone();
        let path = format!("/api/v1/namespaces/{namespace}/secrets/{name}");
        let subject = Subject { verb: "get", resource: "secrets".into(), namespace, name };
        let secret = match self.inner.ledger_api.call(Call::get(path)).await {
            Ok(secret) => secret,
            Err(error) => {
                let is_missing = error.is_missing_object(&subject);
                let failure = error.failure(&subject);
                return if is_missing || failure.reason == Reason::NoSuchNamespace { Ok(None) } else { Err(failure) };
            }
        };
        let decode = |(name, text): (&String, &Json)| Some((name.clone(), STANDARD.decode(text.as_str()?).ok()?));
        Ok(Some(secret["data"].as_object().into_iter().flatten().filter_map(decode).collect()))
    }
}

impl fmt::Display for KeySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret {}", self.name)
    }
}

impl fmt::Debug for KeySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
