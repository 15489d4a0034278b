//! Reads the objects that an earlier installation left in a cluster.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::join::{ENROLLMENT_FILE, JoinReport};
use serde_json::Value as Json;

use crate::manifests::TOKEN_SECRET;

/// The objects of an earlier installation; null where there is none. No `Debug`, because of the private key.
#[derive(Default)]
pub struct Installed {
    pub deployment: Json,
    pub identity: Json,
    /// The ConfigMap drover-status, which also reveals a spoke that keeps its identity in a directory.
    pub status: Json,
    pub report: Option<JoinReport>,
}

/// The decoded value of one key of a Secret.
#[must_use]
pub fn secret_value(secret: &Json, key: &str) -> Option<Vec<u8>> {
    STANDARD.decode(secret["data"][key].as_str()?).ok()
}

/// The enrollment in the identity Secret; null if there is none.
#[must_use]
pub fn enrollment(secret: &Json) -> Json {
    secret_value(secret, ENROLLMENT_FILE).and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// The report in the ConfigMap drover-join.
#[must_use]
pub fn report(config_map: &Json) -> Option<JoinReport> {
    JoinReport::from_data(&serde_json::from_value(config_map["data"].clone()).ok()?)
}

impl Installed {
    /// The spoke's container.
    #[must_use]
    pub fn container(&self) -> Option<&Json> {
        let containers = self.deployment["spec"]["template"]["spec"]["containers"].as_array()?;
        containers.iter().find(|container| container["name"] == "spoke").or(containers.first())
    }

    #[must_use]
    pub fn reads_token_secret(&self) -> bool {
        let mut variables = self.container().and_then(|spoke| spoke["env"].as_array()).into_iter().flatten();
        variables.any(|variable| variable["valueFrom"]["secretKeyRef"]["name"] == TOKEN_SECRET)
    }

    /// The value of one of the spoke's flags.
    #[must_use]
    pub fn argument(&self, flag: &str) -> Option<&str> {
        let spoke = self.container()?;
        let mut words = spoke["args"].as_array()?.iter().filter_map(Json::as_str).flat_map(|arg| arg.splitn(2, '='));
        words.find(|word| *word == flag)?;
        words.next()
    }

    /// `None` unless the status says that the cluster is part of a fleet.
    #[must_use]
    pub fn hub_and_cluster_in_status(&self) -> Option<(&str, &str)> {
        let texts = self.status["data"].as_object()?.values().filter_map(Json::as_str);
        let lines = texts.flat_map(str::lines);
        let row = |title: &str| lines.clone().find_map(|line| line.strip_prefix(title)?.split_whitespace().next());
        Some((row("hub  ")?.strip_suffix(',')?, row("cluster  ")?))
    }
}
