//! The settings that Git's head declares for a bundle. They apply at once, also while a goal is queued.

use std::sync::Arc;

use hub_desired::goal::SiteDependency;

use crate::state::Overrides;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Declaration {
    /// The bundle's folder in its source.
    pub(in crate::state::delivery) path: String,
    /// Whether a catalog declares it.
    pub(in crate::state::delivery) declared: bool,
    /// As in Git, even while a goal is queued, so that removing one ends its waits at once.
    pub(in crate::state::delivery) site_dependencies: Vec<SiteDependency>,
    /// Whether a release was checked for each cluster's late values. Its pairs then say nothing about other clusters, so a
    /// newcomer gets earlier content only from a backfill.
    pub(crate) has_late_checks: bool,
    /// Its dependencies in the same cluster, as in Git.
    pub(crate) depends_on: Vec<String>,
    /// Whether it has an explicit `replaceStuckPods: false`.
    pub(crate) keeps_stuck_pods: bool,
    pub(crate) overrides: Arc<Overrides>,
}

impl Declaration {
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn declared(&self) -> bool {
        self.declared
    }

    pub(crate) fn site_dependencies(&self) -> &[SiteDependency] {
        &self.site_dependencies
    }
}
