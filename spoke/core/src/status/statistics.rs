//! The numbers behind the spoke's metrics and readiness.

use std::collections::BTreeMap;

use proto_model::{Health, Report, Sync};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Whether the hub has accepted the current stream.
    pub is_connected: bool,
    pub is_ledger_loaded: bool,
    pub generation: u64,
    /// Number of bundles in each state that occurs.
    pub bundles: BTreeMap<(Sync, Health), u64>,
    pub bundles_drifted: u64,
    pub objects: u64,
}

impl Statistics {
    pub(crate) fn count(&mut self, report: &Report) {
        *self.bundles.entry((report.sync, report.health)).or_default() += 1;
        self.bundles_drifted += u64::from(report.drifted);
        self.objects += report.objects;
    }
}
