//! Tells the log which commits a force-push has removed.

use std::collections::BTreeSet;

use crate::state::Fleet;
use crate::state::command::Publish;

/// The newest are kept. They take about 2 KiB.
const REMOVED_COMMITS_MAX: usize = 48;

/// Names those of a force-push's `commits` that a new cluster could still get.
pub fn add_removed_commits(publish: &mut Publish, fleet: &Fleet, commits: &[String]) {
    let accepted = fleet.sources().get(&publish.source).and_then(|source| source.head.as_ref());
    if commits.is_empty() || accepted.is_none_or(|head| head.commit == publish.commit) {
        return;
    }
    let revisions = fleet.bundles().values().flat_map(|bundle| bundle.past.revisions().iter());
    let retained = BTreeSet::from_iter(revisions.map(|revision| &revision.commit));
    let removed = commits.iter().rev().filter(|commit| retained.contains(commit));
    publish.push.removed = removed.take(REMOVED_COMMITS_MAX).cloned().collect();
}
