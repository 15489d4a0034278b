//! Gives a bundle the history of the one that it `replaces`, so that a rename keeps the way back. From level 10.

use std::sync::Arc;

use super::command::BundleHead;
use super::{Bundle, Column, Fleet};

impl Fleet {
    /// Call it before the publish changes either bundle. A merge of several bundles has no single past to return to.
    pub(super) fn inherit_history(&mut self, head: &BundleHead, commit: &str) {
        let mut replaced = head.replaces.iter().filter_map(|name| self.bundles.get(name));
        let (Some(old), None) = (replaced.next(), replaced.next()) else { return };
        if self.bundles.contains_key(&head.bundle) {
            return;
        }
        // Revisions lead back from the bundle's goal, which is empty at first.
        let mut emptied = Bundle { goal: Column::new(), release: proto_model::Digest::default(), ..Bundle::clone(old) };
        self.archive_rollout(&mut emptied);
        self.record_revision(&mut emptied, Some(old), commit);
        let Bundle { revisions, history, proven, rejected, rejected_in, charts, .. } = emptied;
        let renamed = Bundle { revisions, history, proven, rejected, rejected_in, charts, ..Bundle::new() };
        self.bundles.insert(head.bundle.clone(), Arc::new(renamed));
    }
}
