//! The ledger record of the fields that Git has removed from a bundle's objects. It exists until applies show that all are gone.
//!
//! It only leads to notes, so an unreadable record counts as missing. Older spokes ignore it.

use std::collections::BTreeSet;

use proto_model::Identity;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;

/// Hashes of an object's fields.
pub(crate) type FieldSet = BTreeSet<u32>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RemovedFieldsRecord {
    version: u32,
    pub(crate) objects: Vec<(Identity, FieldSet)>,
}

impl RemovedFieldsRecord {
    pub(crate) const KEY_PREFIX: &str = "removed-fields/";

    pub(crate) fn new(objects: Vec<(Identity, FieldSet)>) -> Self {
        Self { version: VERSION, objects }
    }

    pub(crate) fn key(bundle: &str) -> String {
        format!("{}{bundle}", Self::KEY_PREFIX)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // Serializing plain structs to memory cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok().filter(|record: &Self| record.version == VERSION)
    }
}
