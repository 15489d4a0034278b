//! The set of bundles to reconcile in the current step.

use std::collections::BTreeSet;

use proto_model::Identity;

#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    dirty: BTreeSet<String>,
    /// Bundles that received a routine response and can run their queued steps without a full pass.
    continuations: BTreeSet<String>,
    /// Bundles with a deletion or transfer that waits for the pending ledger change.
    commit_waiters: BTreeSet<String>,
    /// Shared objects (Namespaces and CRDs) whose set of claimants may have changed.
    changed_claims: BTreeSet<Identity>,
}

impl WorkQueue {
    pub(super) fn push(&mut self, bundle: &str) {
        self.dirty.insert(bundle.to_owned());
    }

    pub(super) fn push_all<'a>(&mut self, bundles: impl IntoIterator<Item = &'a String>) {
        self.dirty.extend(bundles.into_iter().cloned());
    }

    pub(super) fn contains(&self, bundle: &str) -> bool {
        self.dirty.contains(bundle)
    }

    pub(super) fn has_work(&self) -> bool {
        !self.dirty.is_empty() || !self.changed_claims.is_empty()
    }

    pub(super) fn snapshot(&self) -> BTreeSet<String> {
        self.dirty.clone()
    }

    pub(super) fn take(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.dirty)
    }

    pub(super) fn push_continuation(&mut self, bundle: &str) {
        self.continuations.insert(bundle.to_owned());
    }

    pub(super) fn take_continuations(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.continuations)
    }

    pub(super) fn wait_for_commit(&mut self, bundle: &str) {
        self.commit_waiters.insert(bundle.to_owned());
    }

    pub(super) fn release_commit_waiters(&mut self) {
        self.dirty.append(&mut self.commit_waiters);
    }

    /// Does nothing for kinds that cannot be shared.
    pub(super) fn claims_changed(&mut self, identity: &Identity) {
        if identity.kind.is_shared() {
            self.changed_claims.insert(identity.clone());
        }
    }

    pub(super) fn take_changed_claims(&mut self) -> BTreeSet<Identity> {
        std::mem::take(&mut self.changed_claims)
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.dirty.len() + self.changed_claims.len()
    }
}
