//! Stores each cluster's desired state from Git: goals, their revisions, and their promotion between stages.
//!
//! Example: a commit changes `web-dev` and `web-prod`, which is promoted from it. `publish` gives `web-dev` its new goal,
//! and `revisions` records the way back. `promotion` keeps the goal of `web-prod` as a candidate until `web-dev` has
//! proven the commit. If a store joins in the meantime, `backfill` adds it to the goal that its peers run.

pub mod backfill;
pub(in crate::state) mod changed_content;
pub(in crate::state) mod changes;
pub(in crate::state) mod commit_results;
mod goals;
pub(in crate::state) mod overrides;
pub(super) mod peers;
pub(in crate::state::delivery) mod pending;
pub(in crate::state) mod promotion;
pub(in crate::state::delivery) mod publish;
pub(in crate::state) mod relabels;
pub(in crate::state::delivery) mod rename;
pub(in crate::state) mod reverted_commits;
pub(in crate::state) mod revisions;
pub(super) mod revived;
pub(in crate::state) mod skipped;
pub(in crate::state::delivery) mod withheld;
pub(in crate::state::delivery) mod without_revision;
