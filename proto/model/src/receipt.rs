//! Receipts: what the hub has decided about a bundle in one cluster, kept by the spoke for a hub that is restored from an
//! older state. They are sealed, so only the hub can read or make one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::suspend::Suspensions;

/// The size of one sealed receipt.
pub const SEALED_BYTES_MAX: usize = 3 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedReceipt {
    /// Changes with the content.
    pub id: u64,
    #[serde(with = "hex::serde")]
    pub sealed: Vec<u8>,
}

/// By full bundle name.
pub type SealedReceipts = BTreeMap<String, SealedReceipt>;

/// What a spoke sends back to a restored hub.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Returned {
    pub receipts: SealedReceipts,
    /// Those that the hub has sent, and that have not ended.
    pub suspensions: Suspensions,
}

/// Stands for a set of receipts in a Hello.
#[must_use]
pub fn sum(ids: impl IntoIterator<Item = u64>) -> u64 {
    ids.into_iter().fold(0, u64::wrapping_add)
}
