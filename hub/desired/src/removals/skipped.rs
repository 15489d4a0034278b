//! Applies the prune policies of the releases that a cluster has skipped.
//!
//! A cluster runs A, and was offline for B. Its move to C keeps the Secret, as it would have after B:
//!
//! | release | Secret `keys` |
//! |---|---|
//! | A | declared |
//! | B | declared with `prune: keep` |
//! | C | removed |

use std::sync::Arc;

use proto_model::Identity;
use proto_model::annotations::Prune;

use super::{Identities, Removals, is_workload};

/// The releases in Git since the one that a cluster is assigned.
#[derive(Clone, Debug, Default)]
pub struct SkippedReleases {
    /// Newest first.
    pub releases: Vec<Arc<Identities>>,
    /// Whether there are older ones, which the hub no longer has.
    pub has_gap: bool,
    /// Whether a commit among them may have marked objects to be kept, and was not rendered.
    pub has_unrendered_keep: bool,
}

impl SkippedReleases {
    /// The policy with which the object left Git, or has there now. If it left several times, the safest.
    fn policy(&self, object: &Identity) -> Option<Prune> {
        let mut later = None;
        let last_declarations = self.releases.iter().filter_map(|release| {
            let policy = release.objects.get(object).copied();
            if std::mem::replace(&mut later, policy).is_none() { policy } else { None }
        });
        last_declarations.max()
    }
}

impl Removals {
    /// `None` if the skipped releases change nothing. `is_removal`: the bundle leaves the cluster.
    #[must_use]
    pub fn after_skipping(&self, skipped: &SkippedReleases, is_removal: bool) -> Option<Self> {
        let orphans = is_removal && skipped.releases.first().is_some_and(|newest| newest.orphans);
        let mut changed: Option<Self> = None;
        for id in &self.objects {
            match skipped.policy(id) {
                policy if orphans || policy == Some(Prune::Keep) => {
                    changed.get_or_insert_with(|| self.clone()).kept.push(id.clone());
                }
                Some(Prune::Confirm) => {
                    changed.get_or_insert_with(|| self.clone()).to_confirm.insert(id.clone());
                }
                policy if (skipped.has_unrendered_keep || skipped.has_gap && policy.is_none()) && self.counts(id) => {
                    changed.get_or_insert_with(|| self.clone()).unverified.insert(id.clone());
                }
                _ => {}
            }
        }
        let mut removals = changed?;
        removals.kept.sort();
        removals.objects.retain(|id| removals.kept.binary_search(id).is_err());
        removals.orphans |= orphans;
        removals.empties &= removals.kept.is_empty();
        removals.is_last_workload &= removals.objects.iter().any(is_workload);
        Some(removals.recounted())
    }
}
