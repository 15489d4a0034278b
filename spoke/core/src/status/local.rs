//! The admin socket protocol, which `drover-spoke status` and related commands use to query the running spoke without a
//! hub.
//!
//! Each request and response is one line of versioned JSON, and never includes object content or secrets. The doc
//! comments of the `JsonSchema` types are the descriptions in `docs/schemas/cli`.

pub mod text;

pub use proto_model::time;
use serde::{Deserialize, Serialize};

pub use crate::ledger::suspension::Suspended;

/// The protocol version, which both sides send.
pub const VERSION: u32 = 1;

/// A request with the client's protocol version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestEnvelope {
    pub version: u32,
    #[serde(rename = "ask")]
    pub request: AdminRequest,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminRequest {
    Status,
    /// Shows the state of each object, and the reason if it is not applied or not Healthy.
    Explain {
        /// `None` lists only the objects with problems, across all bundles.
        bundle: Option<String>,
    },
    /// Lists the objects that each bundle owns.
    Inventory {
        /// `None` for all bundles.
        bundle: Option<String>,
    },
    /// Pauses reconciliation.
    Suspend {
        /// `None` for the whole cluster.
        bundle: Option<String>,
        secs: u64,
        reason: String,
    },
    /// Ends a suspension.
    Resume {
        /// `None` for the suspension of the whole cluster.
        bundle: Option<String>,
    },
}

/// A response with the running spoke's protocol version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseEnvelope {
    pub version: u32,
    /// The response, or an error message for the user.
    #[serde(rename = "told")]
    pub result: Result<AdminResponse, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminResponse {
    Status(Box<Status>),
    Explained(Vec<Explanation>),
    Inventory(Vec<Owned>),
    /// The stored suspensions, after a suspend or resume request.
    Suspended(Vec<Suspended>),
}

/// The status of a cluster and its bundles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Status {
    /// Name of the cluster.
    pub cluster: String,
    /// uid of the `kube-system` namespace; empty until the ledger has been read.
    pub cluster_uid: String,
    /// Version of the spoke.
    pub version: String,
    /// Time of this status, in Unix milliseconds.
    pub now_unix_millis: u64,
    /// The reason that the spoke is not reconciling; empty if it is.
    pub idle_because: String,
    /// The connection to the hub.
    pub hub: HubLink,
    /// Epoch of the stored assignments. It increases when the hub is restored or force-recovered.
    pub epoch: u64,
    /// Incarnation of the cluster. It increases when the cluster registered under this name is replaced.
    pub incarnation: u64,
    /// Generation of the stored assignments. It increases with each change.
    pub generation: u64,
    /// The last error writing the ledger, if the write is being retried.
    pub ledger_trouble: Option<RetryStatus>,
    /// Describes the kinds that could not be searched for owned objects missing from the inventories; empty if there
    /// are none.
    #[serde(default)]
    pub search_trouble: String,
    /// The active suspensions.
    pub suspended: Vec<Suspended>,
    /// Bundles, by name, at most `limits::LOCAL_BUNDLES_MAX`.
    pub bundles: Vec<Bundle>,
    /// Number of further bundles that were omitted.
    pub bundles_more: u64,
}

/// The connection to the hub.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HubLink {
    /// The hub's id; empty before the first contact.
    pub id: String,
    /// Whether the spoke is connected to the hub.
    pub is_attached: bool,
    /// When the connection state last changed, in Unix milliseconds; null before the first session.
    pub since_unix_millis: Option<u64>,
    /// The reason that the spoke is not connected, if known.
    pub trouble: String,
}

/// A failed operation and its retry schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RetryStatus {
    /// The error message.
    pub message: String,
    /// True if retrying alone will not help.
    pub is_final: bool,
    /// Number of attempts so far.
    pub attempts: u32,
    /// Seconds until the next attempt.
    pub retry_secs: u64,
}

/// The status of one bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Bundle {
    /// Full name of the bundle.
    pub bundle: String,
    /// Sync status. Also `Unassigned` if the hub has not assigned the bundle, and `Lost` if its manifests are missing
    /// from the ledger and the hub must send them again.
    pub sync: String,
    /// Health status.
    pub health: String,
    /// Whether an object was changed or deleted and has not been corrected.
    pub drifted: bool,
    /// End of its suspension, in Unix milliseconds; null if it is not suspended.
    pub suspended_until_unix_millis: Option<u64>,
    /// Whether it has been Healthy in this cluster at least once.
    pub installed: bool,
    /// Number of objects that it owns.
    pub objects: u64,
    /// Short digest of the assigned variant; empty during removal.
    pub variant: String,
    /// When this state began, in Unix milliseconds.
    pub since_unix_millis: u64,
    /// The most severe problem; empty if there is none.
    pub problem: String,
    /// Number of further problems.
    pub problems_more: u64,
}

/// The status of one bundle and each of its objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Explanation {
    /// The bundle's status.
    pub bundle: Bundle,
    /// Problems that block the whole bundle.
    pub stopped_by: Vec<String>,
    /// Its objects in apply order, followed by those being deleted. At most `limits::LOCAL_OBJECTS_MAX` across all
    /// bundles.
    pub objects: Vec<Object>,
    /// Number of further objects that were omitted.
    pub objects_more: u64,
}

/// The status of one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Object {
    /// Kind, namespace and name.
    pub object: String,
    /// Its sync state.
    pub state: State,
    /// Health of the live object, even if the assigned manifest has not been applied yet.
    pub health: String,
    /// The reason that it is not Healthy.
    pub reason: String,
    /// If it has drifted, the field manager that last wrote to it.
    pub changed_by: Option<String>,
    /// The field manager that keeps reverting Drover's changes, if any.
    pub contested: Option<String>,
    /// The last failure.
    pub trouble: Option<RetryStatus>,
    /// The prerequisite that it is waiting for.
    pub waits_for: Option<String>,
}

/// The sync state of one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum State {
    /// It matches the assignment.
    Applied,
    /// A request for it is in flight.
    Busy,
    /// Not applied yet.
    Pending,
    /// Another client changed it.
    Drifted,
    /// Another client deleted it.
    Missing,
    /// It exists, but this bundle does not own it.
    Foreign,
    /// It is being deleted.
    Removing,
}

/// The inventory of one bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Owned {
    /// Full name of the bundle.
    pub bundle: String,
    /// The objects that it owns. At most `limits::LOCAL_OBJECTS_MAX` across all bundles.
    pub objects: Vec<Line>,
    /// Number of further objects that were omitted.
    pub objects_more: u64,
}

/// One inventory entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Line {
    /// Kind, namespace and name.
    pub object: String,
    /// API version at which it was applied.
    pub version: String,
    /// Its uid; empty until it has been observed.
    pub uid: String,
    /// The value of its `drover.dev/order` annotation.
    pub order: i32,
    /// Short digest of the last applied manifest; empty if there is none or it is unknown.
    pub applied: String,
    /// Health status.
    pub health: String,
    /// Whether this entry has been written to the ledger.
    pub is_durable: bool,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::path::Path;

    use schemars::{Schema, schema_for};

    use super::*;

    fn check(name: &str, schema: &Schema) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/schemas/cli/spoke-{name}.json"));
        let found = serde_json::to_string_pretty(schema).unwrap() + "\n";
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&path, &found).unwrap();
        }
        let expected = std::fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(found, expected, "{} differs; run with UPDATE=1 to rewrite it", path.display());
    }

    #[test]
    fn documented_schemas_match_the_types() {
        check("status", &schema_for!(Status));
        check("explain", &schema_for!(Vec<Explanation>));
        check("inventory", &schema_for!(Vec<Owned>));
        check("suspended", &schema_for!(Vec<Suspended>));
    }

    #[test]
    fn requests_are_one_line_of_json() {
        let request = AdminRequest::Suspend { bundle: Some("main/web".into()), secs: 60, reason: "a\nb".into() };
        let line = serde_json::to_string(&RequestEnvelope { version: VERSION, request: request.clone() }).unwrap();
        assert_eq!(line, r#"{"version":1,"ask":{"suspend":{"bundle":"main/web","secs":60,"reason":"a\nb"}}}"#);
        assert_eq!(serde_json::from_str::<RequestEnvelope>(&line).unwrap().request, request);
        let status =
            serde_json::to_string(&RequestEnvelope { version: VERSION, request: AdminRequest::Status }).unwrap();
        assert_eq!(status, r#"{"version":1,"ask":"status"}"#);
    }
}
