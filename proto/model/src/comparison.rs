//! The answer behind `drover compare`: what a takeover from another tool would do to each object of a cluster.

use serde::{Deserialize, Serialize};

use crate::Identity;
use crate::live_diff::FieldDiff;
use crate::old_tools::Unit;

/// The status message of each bundle in an observing cluster.
pub const OBSERVING: &str =
    "the spoke runs with --observe and applies nothing; `drover compare` shows what it would change";

/// A cursor must fit in one message of the sync stream.
pub const CURSOR_BYTES_MAX: usize = 3 * 1024;
/// Objects and gaps together.
pub const PAGE_ITEMS_MAX: usize = 500;
/// A page ends once it has [`PAGE_ITEMS_MAX`] of them, after the units of the API server's page.
pub const PAGE_UNITS_MAX: usize = 4 * PAGE_ITEMS_MAX;

crate::status_enum! {
    Verdict {
        /// A takeover changes only the labels and annotations with which tools track the object.
        Equal,
        Different,
        OnlyOld,
        OnlyDrover,
        Unreadable,
        /// A hook that runs to completion or does not exist between runs, so there is nothing to compare.
        Hook,
        /// A part of the old tool or of the spoke, which no bundle is meant to have.
        Tool,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComparisonPage {
    /// Of the assignments that were compared.
    pub generation: u64,
    pub objects: Vec<Compared>,
    /// Why objects may be missing.
    pub gaps: Vec<String>,
    /// The cursor of the next page, which only the spoke can read; empty on the last.
    pub next: String,
    /// The other tools' units that this page found; `None` unless they were asked for and the spoke can list them.
    pub units: Option<Vec<Unit>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    pub object: Identity,
    pub verdict: Verdict,
    /// The bundle's full name, or the old tool's unit as `KIND/NAMESPACE/NAME`.
    pub owner: String,
    pub fields: Vec<FieldDiff>,
    pub fields_more: u64,
    pub restarts_pods: bool,
    pub message: String,
}

impl Compared {
    #[must_use]
    pub fn new(object: Identity, verdict: Verdict, owner: &str, message: &str) -> Self {
        let (owner, message) = (owner.to_owned(), message.to_owned());
        Self { object, verdict, owner, fields: Vec::new(), fields_more: 0, restarts_pods: false, message }
    }

    /// The approximate encoded size.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let fields = self.fields.iter().map(|field| field.pointer.len() + text(&field.live) + text(&field.bound) + 32);
        self.object.to_string().len() + self.owner.len() + self.message.len() + 64 + fields.sum::<usize>()
    }
}
