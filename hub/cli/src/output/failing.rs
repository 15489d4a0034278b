//! The clusters in which a release is failing, as several commands show them.

use proto_wire::status;
use schemars::JsonSchema;
use serde::Serialize;

/// Updated clusters that report a failure of their release, and still have time to recover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Failing {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The most urgent of the clusters.
    pub cluster: String,
    /// Number of failing clusters, including that one.
    pub clusters: u32,
    /// The failure that this cluster reports.
    pub cause: String,
    /// The next action unless they recover: roll_back, stop, count_against_budget or mark_failed. Releases may add values.
    pub action: String,
    /// Seconds until then; null while no deadline runs.
    pub remaining_secs: Option<u64>,
    /// All of this in words.
    pub message: String,
}

impl Failing {
    /// A form that changes only once a minute. Commands that append to a log compare it.
    pub(crate) fn by_minute(&self) -> Self {
        let remaining_secs = self.remaining_secs.map(|secs| secs.next_multiple_of(60));
        Self { remaining_secs, message: String::new(), ..self.clone() }
    }
}

impl From<status::Failing> for Failing {
    fn from(failing: status::Failing) -> Self {
        let status::Failing { bundle, cluster, clusters, cause, action, remaining_millis, message } = failing;
        let remaining_secs = remaining_millis.map(|millis| millis.div_ceil(1_000));
        Self { bundle, cluster, clusters, cause, action, remaining_secs, message }
    }
}
