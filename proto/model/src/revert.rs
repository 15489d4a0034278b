//! The terms on which a spoke undoes a change that cuts it off from the hub.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{GroupKind, assign, kind_name};

/// The first apply rules with [`RevertPermit`].
pub const APPLY_RULES: u32 = 5;

pub const AFTER_SECS_MIN: u64 = 4;
pub const AFTER_SECS_MAX: u64 = 24 * 3_600;
/// Long enough for the kubelet to update a ConfigMap's volume, and for CoreDNS to reload it.
const SETTLE_MILLIS_MAX: u64 = 150_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevertPermit {
    /// How long the spoke may be cut off before it reverts.
    pub after_secs: u64,
    /// The generation in which the hub assigned or retried the content. Only another value lets reverted content run again.
    pub attempt: u64,
    /// The kinds that the policy protects beyond the built-in ones, each a [`kind_name`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub protected_kinds: BTreeSet<String>,
}

impl RevertPermit {
    #[must_use]
    pub fn after_millis(&self) -> u64 {
        self.after_secs.clamp(AFTER_SECS_MIN, AFTER_SECS_MAX) * 1_000
    }

    /// Whether the deletion guard would ask an operator about this kind, so that a revert must keep it.
    #[must_use]
    pub fn protects(&self, kind: &GroupKind) -> bool {
        let is_listed = self.protected_kinds.iter().any(|text| kind_name::names(text, kind));
        is_listed || assign::is_protected(kind) || kind.is("apps", "StatefulSet")
    }
}

/// How long a change must be Healthy before a connection confirms it. Network changes take effect after their apply.
#[must_use]
pub fn settle_millis(after_secs: u64) -> u64 {
    after_secs.saturating_mul(250).min(SETTLE_MILLIS_MAX)
}
