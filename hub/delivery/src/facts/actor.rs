//! The person or program behind a command.

use serde::{Deserialize, Serialize};

/// The author of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// As in the audit log.
    pub name: String,
    /// The groups of a signed-in person. `None` for a certificate or a token.
    pub groups: Option<Vec<String>>,
    pub reason: String,
    pub at_unix_millis: u64,
}
