//! The commits that came with a new head. They are in the log so that every replica derives the same history, which outlives
//! the head's stored notes. `Fleet` does not keep them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Push {
    /// Newest first, starting with the head.
    pub commits: Vec<PushedCommit>,
    /// Whether some did not fit, or the hub could not read back to the previous head.
    pub is_incomplete: bool,
    /// The commits of retained revisions that it takes out of the branch. From level 12.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removed: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PushedCommit {
    pub id: String,
    pub author: String,
    pub subject: String,
    pub unix_secs: i64,
}
