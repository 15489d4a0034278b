//! The status that a spoke reports for a bundle. A report always refers to one generation, variant and set of
//! variables.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Digest, Identity};

macro_rules! status_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[$variant_doc])* $variant),+ }

        impl $name {
            /// Every variant, in declaration order. Stored bitmaps depend on this order.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The variant's name, which appears in the API and in metrics.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => stringify!($variant)),+ }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}

status_enum! {
    /// The progress of applying a bundle's objects.
    Sync {
        /// Assigned, but not reported on yet.
        Pending,
        /// Objects are being applied.
        Applying,
        /// Every object matches the assignment.
        Applied,
        /// Blocked on a dependency, a kind that does not exist yet, or a webhook.
        Waiting,
        /// The cluster rejected an object, and retrying will not help.
        Failed,
        /// The bundle is being removed.
        Removing,
    }
}

status_enum! {
    /// The health of a bundle's objects.
    Health {
        /// Not ready yet.
        Progressing,
        Healthy,
        Degraded,
        Unknown,
    }
}

/// The status of one bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Report {
    /// Full name of the bundle.
    pub bundle: String,
    pub generation: u64,
    /// `None` once the bundle is removed.
    pub variant: Option<Digest>,
    /// Digest of the variables.
    pub variables: Digest,
    pub sync: Sync,
    pub health: Health,
    /// Whether an object has drifted and has not been corrected yet.
    pub drifted: bool,
    /// Whether reconciliation is suspended.
    pub suspended: bool,
    /// Whether the bundle was Healthy in this cluster at least once.
    pub installed: bool,
    /// Number of objects that the bundle owns in the cluster.
    pub objects: u64,
    /// Most severe first; at most `limits::PROBLEMS_PER_REPORT_MAX`.
    pub problems: Vec<ObjectProblem>,
    /// Number of further problems that were omitted.
    pub problems_more: u64,
    /// When this state began, by the spoke's clock.
    pub since_unix_millis: u64,
}

/// A problem with one object or with the whole bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectProblem {
    /// The object; `None` for the bundle as a whole.
    pub object: Option<Identity>,
    /// True if retrying will not help.
    pub is_final: bool,
    /// At most `limits::PROBLEM_BYTES_MAX` bytes. Never includes object content.
    pub message: String,
}

impl Report {
    /// Used to avoid sending the same report twice.
    #[must_use]
    pub fn digest(&self) -> Digest {
        // Serializing plain maps to memory cannot fail.
        Digest::of(&serde_json::to_vec(self).unwrap_or_default())
    }

    /// Whether the report is about exactly this content.
    #[must_use]
    pub fn is_about(&self, variant: Digest, variables: Digest) -> bool {
        self.variant == Some(variant) && self.variables == variables
    }
}

/// Truncates a message to `limits::PROBLEM_BYTES_MAX` bytes, at a character boundary.
#[must_use]
pub fn truncate_message(text: &str) -> String {
    let mut end = text.len().min(crate::limits::PROBLEM_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_owned()
}
