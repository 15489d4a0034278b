//! Remembers which rows each recent update changed, so that a watch can continue from an earlier version.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::tables::Bitmaps;
use crate::limits;

/// The heap memory of a map entry with a small bitmap, and of a batch's map itself.
const ENTRY_BYTES: usize = 128;
const BATCH_BYTES: usize = 768;

/// A set of rows that are identified by cluster number. A rollout has the number 0.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Table {
    Clusters,
    Deployments(Arc<str>),
    Rollout(Arc<str>),
}

pub(super) type Keys = Bitmaps<Table>;

/// The changes of one update.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) keys: Keys,
    /// Clusters whose labels or connection changed, so that a filter may now select other deployments.
    pub(super) rescoped: RoaringBitmap,
    pub(super) removed_clusters: Vec<(u32, Arc<str>)>,
}

impl Batch {
    fn bytes(&self) -> usize {
        let bitmaps = self.keys.0.values().chain([&self.rescoped]).map(|one| one.serialized_size() + ENTRY_BYTES);
        BATCH_BYTES + bitmaps.sum::<usize>() + self.removed_clusters.len() * ENTRY_BYTES
    }
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The version before the first batch.
    start: u64,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// The clusters that those batches removed.
    former_names: BTreeMap<u32, Arc<str>>,
}

impl Journal {
    pub(super) fn version(&self) -> u64 {
        self.start + self.batches.len() as u64
    }

    pub(super) fn push(&mut self, batch: Batch) {
        if !batch.keys.0.is_empty() {
            self.bytes += batch.bytes();
            self.former_names.extend(batch.removed_clusters.iter().cloned());
            self.batches.push_back(batch);
            self.shrink_to(limits::INDEX_JOURNAL_BYTES_MAX);
        }
    }

    /// Drops the oldest batches, but never the newest.
    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.batches.len() > 1 {
            let Some(oldest) = self.batches.pop_front() else { return };
            self.start += 1;
            self.bytes -= oldest.bytes();
            for (number, _) in &oldest.removed_clusters {
                self.former_names.remove(number);
            }
        }
    }

    /// The batches after `version`; `None` if some were dropped, or if the index never had that version.
    pub(super) fn since(&self, version: u64) -> Option<impl Iterator<Item = &Batch>> {
        let skipped = usize::try_from(version.checked_sub(self.start)?).ok()?;
        (skipped <= self.batches.len()).then(|| self.batches.range(skipped..))
    }

    pub(super) fn former_name(&self, number: u32) -> Option<&Arc<str>> {
        self.former_names.get(&number)
    }
}
