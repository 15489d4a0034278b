//! The JSON document of `drover get freezes`. The compatibility rules of [`super::document`] apply.

use proto_wire::millis;
use proto_wire::status::{self as wire, FreezeState};
use schemars::JsonSchema;
use serde::Serialize;

use super::time::rfc3339;

/// Output of `drover get freezes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Freezes {
    /// The freezes, active ones first.
    pub freezes: Vec<Freeze>,
}

/// A time in which some clusters get no changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Freeze {
    /// Name of the freeze.
    pub freeze: String,
    /// One of: active, scheduled, ended.
    pub state: String,
    /// The reason for the freeze.
    pub reason: String,
    /// Its label selector; empty for all clusters, and null for a caller with a scope.
    pub selector: Option<String>,
    /// The number of clusters that it covers, or would if it were active.
    pub clusters: u32,
    /// Full names of the bundles that are still deployed.
    pub except_bundles: Vec<String>,
    /// The operator who started it; null if Git declares it.
    pub by: Option<String>,
    /// The start of the current or next period.
    pub from: Option<String>,
    /// The end of that period; null if it has none.
    pub until: Option<String>,
    /// Whether it follows a schedule.
    pub recurring: bool,
}

impl From<&wire::Freeze> for Freeze {
    fn from(freeze: &wire::Freeze) -> Self {
        Self {
            freeze: freeze.name.clone(),
            state: state_name(freeze.state()),
            reason: freeze.reason.clone(),
            selector: freeze.selector.clone(),
            clusters: freeze.clusters,
            except_bundles: freeze.except_bundles.clone(),
            by: Some(freeze.actor.clone()).filter(|actor| !actor.is_empty()),
            from: rfc3339(millis(freeze.start_time)),
            until: rfc3339(millis(freeze.end_time)),
            recurring: freeze.recurring,
        }
    }
}

pub(crate) fn state_name(state: FreezeState) -> String {
    state.as_str_name().trim_start_matches("FREEZE_STATE_").to_lowercase()
}
