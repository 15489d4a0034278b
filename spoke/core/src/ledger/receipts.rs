//! The ledger record of the hub's receipts, which the spoke returns to a restored hub.
//!
//! The spoke acts on none of them, so an unreadable record counts as missing. Older spokes ignore it.

use proto_model::limits;
use proto_model::receipt::{self, SealedReceipts};
use serde::{Deserialize, Serialize};

pub const KEY: &str = "receipts";

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
pub struct Record {
    version: u32,
    pub receipts: SealedReceipts,
}

#[derive(Debug, Default)]
pub(crate) struct KeptReceipts {
    receipts: SealedReceipts,
    is_unwritten: bool,
}

impl KeptReceipts {
    pub(crate) fn load(bytes: Option<&Vec<u8>>) -> Self {
        let record = bytes.and_then(|bytes| serde_json::from_slice::<Record>(bytes).ok());
        let receipts = record.filter(|record| record.version == VERSION).map(|record| record.receipts);
        Self { receipts: receipts.unwrap_or_default(), is_unwritten: false }
    }

    pub(crate) fn all(&self) -> &SealedReceipts {
        &self.receipts
    }

    pub(crate) fn sum(&self) -> u64 {
        receipt::sum(self.receipts.values().map(|receipt| receipt.id))
    }

    pub(crate) fn store(&mut self, mut receipts: SealedReceipts, is_complete: bool) {
        self.is_unwritten |= !receipts.is_empty() || is_complete && !self.receipts.is_empty();
        if !is_complete {
            let earlier =
                std::mem::take(&mut self.receipts).into_iter().filter(|(name, _)| !receipts.contains_key(name));
            let room = limits::BUNDLES_PER_CLUSTER_MAX.saturating_sub(receipts.len());
            receipts.append(&mut earlier.take(room).collect());
        }
        self.receipts = receipts;
    }

    pub(crate) fn is_unwritten(&self) -> bool {
        self.is_unwritten
    }

    pub(crate) fn mark_unwritten(&mut self) {
        self.is_unwritten |= !self.receipts.is_empty();
    }

    /// The record to write; `None` deletes it.
    pub(crate) fn take_record(&mut self) -> Option<Vec<u8>> {
        self.is_unwritten = false;
        let record = Record { version: VERSION, receipts: self.receipts.clone() };
        // Serializing plain structs to memory cannot fail.
        (!self.receipts.is_empty()).then(|| serde_json::to_vec(&record).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use proto_model::receipt::SealedReceipt;

    use super::*;

    fn receipts(list: &[(&str, u64)]) -> SealedReceipts {
        list.iter().map(|(name, id)| ((*name).to_owned(), SealedReceipt { id: *id, sealed: vec![7] })).collect()
    }

    #[test]
    fn a_receipt_replaces_its_own_and_a_complete_set_replaces_all() {
        let mut kept = KeptReceipts::default();
        kept.store(receipts(&[("main/a", 1), ("main/b", 2)]), true);
        kept.store(receipts(&[("main/b", u64::MAX)]), false);
        let loaded = KeptReceipts::load(kept.take_record().as_ref());
        assert_eq!(*loaded.all(), receipts(&[("main/a", 1), ("main/b", u64::MAX)]));
        assert_eq!((loaded.sum(), kept.is_unwritten()), (0, false));
        kept.store(SealedReceipts::new(), true);
        assert_eq!((kept.is_unwritten(), kept.take_record()), (true, None));
        assert!(KeptReceipts::load(Some(&b"{".to_vec())).all().is_empty());
    }
}
