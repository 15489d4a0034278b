//! Suspensions, which pause reconciliation of a bundle or the whole cluster. They are stored in the ledger's root
//! record.
//!
//! Local suspensions and those from the hub are stored separately, and neither side can end the other's. A suspension
//! never lasts longer than its requested duration.

use std::collections::BTreeMap;

use proto_model::limits;
pub use proto_model::suspend::CLUSTER;
use serde::{Deserialize, Serialize};

/// Suspensions by scope: a full bundle name or [`CLUSTER`].
pub type Suspensions = BTreeMap<String, Suspension>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Suspension {
    /// The end time, by the spoke's clock.
    pub until_unix_millis: u64,
    /// The requested duration. It caps the remaining time if the clock is set back.
    #[serde(rename = "span_millis")]
    pub duration_millis: u64,
    pub reason: String,
    /// The user who requested it.
    pub by: String,
    /// The hub's id for it, which identifies it when the hub sends it again; 0 for a local suspension.
    #[serde(default, skip_serializing_if = "is_local")]
    pub id: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_local(id: &u64) -> bool {
    *id == 0
}

/// Where a suspension was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    Cluster,
    Hub,
}

impl Suspension {
    /// The remaining time, capped at the full duration if the clock is earlier than the start.
    #[must_use]
    pub fn remaining_millis(&self, unix_millis: u64) -> u64 {
        self.until_unix_millis.saturating_sub(unix_millis).min(self.duration_millis)
    }
}

/// A request to change a local suspension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SuspensionRequest {
    /// Starts a suspension or replaces the existing one.
    Suspend {
        /// `None` for the whole cluster.
        bundle: Option<String>,
        /// At most `limits::SUSPENSION_SECS_MAX`.
        duration_millis: u64,
        /// At most `limits::REASON_BYTES_MAX` bytes.
        reason: String,
        /// The user who requests it.
        by: String,
    },
    /// Ends a suspension early.
    Resume {
        /// `None` for the whole cluster.
        bundle: Option<String>,
    },
}

/// Validates a suspension's duration, reason and user.
pub(crate) fn check(duration_millis: u64, reason: &str, by: &str) -> Result<(), String> {
    let days = limits::SUSPENSION_SECS_MAX / 86_400;
    if duration_millis == 0 || duration_millis > limits::SUSPENSION_SECS_MAX * 1_000 {
        return Err(format!(
            "the suspension must be longer than zero and at most {days} days; renew it before it expires if you \
             need longer"
        ));
    }
    if reason.len() > limits::REASON_BYTES_MAX || by.len() > limits::REASON_BYTES_MAX {
        return Err(format!("the reason is longer than {} bytes", limits::REASON_BYTES_MAX));
    }
    if reason.chars().chain(by.chars()).any(char::is_control) {
        return Err("the reason contains control characters; write it on one line".into());
    }
    Ok(())
}

/// An active suspension.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Suspended {
    /// The suspended bundle; null for the whole cluster.
    pub bundle: Option<String>,
    /// End time, in Unix milliseconds.
    pub until_unix_millis: u64,
    /// The reason that the user gave.
    pub reason: String,
    /// The user who requested it.
    pub by: String,
    /// Whether it was created at the hub. If so, only the hub can end it early.
    #[serde(default)]
    pub at_hub: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_never_exceeds_the_duration() {
        let suspension = Suspension {
            until_unix_millis: 5_000,
            duration_millis: 1_000,
            reason: String::new(),
            by: String::new(),
            id: 0,
        };
        let left: Vec<u64> = [0, 4_000, 4_400, 5_000, 9_000].map(|now| suspension.remaining_millis(now)).into();
        assert_eq!(left, [1_000, 1_000, 600, 0, 0]);
    }

    #[test]
    fn validates_duration_and_text() {
        let max = limits::SUSPENSION_SECS_MAX * 1_000;
        assert!(check(1, "", "").is_ok() && check(max, "why", "who").is_ok());
        assert!(check(0, "", "").is_err() && check(max + 1, "", "").is_err());
        assert!(check(1, &"x".repeat(limits::REASON_BYTES_MAX + 1), "").is_err());
        assert!(check(1, "two\nlines", "").is_err() && check(1, "", "\u{1b}[2J").is_err());
    }
}
