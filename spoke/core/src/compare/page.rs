//! Collects one page of a comparison, within the limits of an answer.

use proto_model::comparison::{Compared, ComparisonPage, PAGE_ITEMS_MAX};
use proto_model::printable::truncate;

use crate::limits::{FAILURE_BYTES_MAX, LIVE_DIFF_BYTES_MAX};

pub(super) struct Page<'a> {
    is_late: &'a (dyn Fn() -> bool + Sync),
    objects: Vec<Compared>,
    gaps: Vec<String>,
    bytes: usize,
}

impl<'a> Page<'a> {
    pub(super) fn new(is_late: &'a (dyn Fn() -> bool + Sync)) -> Self {
        Self { is_late, objects: Vec::new(), gaps: Vec::new(), bytes: 0 }
    }

    pub(super) fn push(&mut self, mut compared: Compared) {
        compared.message = truncate(compared.message, FAILURE_BYTES_MAX);
        compared.owner = truncate(compared.owner, FAILURE_BYTES_MAX);
        while compared.bytes() > LIVE_DIFF_BYTES_MAX && compared.fields.pop().is_some() {
            compared.fields_more += 1;
        }
        self.bytes += compared.bytes();
        self.objects.push(compared);
    }

    pub(super) fn note(&mut self, gap: String) {
        self.bytes += FAILURE_BYTES_MAX;
        self.gaps.push(truncate(gap, FAILURE_BYTES_MAX));
    }

    /// Ask after each addition, so that every page makes progress.
    pub(super) fn is_full(&self) -> bool {
        self.objects.len() + self.gaps.len() >= PAGE_ITEMS_MAX || self.bytes >= LIVE_DIFF_BYTES_MAX || (self.is_late)()
    }

    pub(super) fn finish(self, generation: u64, next: String) -> ComparisonPage {
        ComparisonPage { generation, objects: self.objects, gaps: self.gaps, next }
    }
}
