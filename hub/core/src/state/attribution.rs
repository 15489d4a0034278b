//! The operator behind an action, and their reason.

use serde::{Deserialize, Serialize};

const ABRIDGED_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attribution {
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "why")]
    pub reason: String,
}

impl Attribution {
    /// For texts from a spoke: short, and without control characters.
    #[must_use]
    pub fn abridged(actor: &str, reason: &str) -> Self {
        let abridge = |text: &str| text[..text.floor_char_boundary(ABRIDGED_BYTES_MAX)].replace(char::is_control, " ");
        Self { actor: abridge(actor), reason: abridge(reason) }
    }
}
