//! The spec types of metric gates. Their doc comments are the schema descriptions.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::amount::DurationSpec;

/// A server with the Prometheus HTTP API, such as Prometheus, Thanos or Mimir. The hub's leader queries it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PrometheusSpec {
    /// The base URL, without `/api/v1`.
    pub url: String,
    /// Name of a folder in the hub's credentials directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// The tenant, sent as the header X-Scope-OrgID, which Mimir and Cortex require.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// How often the queries of a soaking wave run.
    #[serde(default = "default_interval")]
    pub interval: DurationSpec,
}

/// A Prometheus query whose result must stay within bounds while a wave soaks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MetricGate {
    /// Names the gate in messages.
    pub name: String,
    /// A PromQL instant query. It may use `${clusters}`, a regular expression for the wave's updated clusters, and
    /// `${bundle}`, `${source}`, `${commit}` and `${group}`.
    pub query: String,
    /// The lowest allowed value of each returned series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    /// The highest allowed value of each returned series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    /// How many measurements in a row may be out of bounds before the wave fails.
    #[serde(default)]
    pub failure_limit: u32,
}

/// The names that a query may use as `${name}`.
pub const QUERY_PLACEHOLDERS: [&str; 5] = ["clusters", "bundle", "source", "commit", "group"];

impl MetricGate {
    /// The names that the query uses as `${name}`. Numbers are left out, because `label_replace` uses them.
    #[must_use]
    pub fn placeholders(&self) -> BTreeSet<&str> {
        let names = self.query.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
        names.filter(|name| name.parse::<u32>().is_err()).collect()
    }
}

fn default_interval() -> DurationSpec {
    DurationSpec { secs: 30 }
}
