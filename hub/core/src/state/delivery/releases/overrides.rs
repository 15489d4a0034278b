//! The commits that changed each override of a bundle with `cover`.
//!
//! A rollout covers those since the last completed one, so a commit that was queued, replaced or rolled back loses no canary.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::desired::{OverrideDigest, changed_overrides};
use hub_desired::source::selector::Selector;
use serde::{Deserialize, Serialize};

use crate::state::Bundle;
use crate::state::delivery::DeliveryHandler;

/// It decides what is stored.
const COMMITS_MAX: usize = 50;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Overrides {
    source: String,
    /// As in Git.
    pub(crate) head: Vec<OverrideDigest>,
    /// By commit, oldest first.
    changes: Vec<(String, BTreeSet<Selector>)>,
}

impl Overrides {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.source.is_empty()
    }
}

/// `commit` is `None` if no cluster's goal has changed, which needs no canary.
pub(in crate::state::delivery) fn record_overrides(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    head: &[OverrideDigest],
    commit: Option<&str>,
) {
    let mut bundle = match handler.delivery.bundles.get(name) {
        Some(bundle) if bundle.declaration.overrides.head == head => return,
        None if head.is_empty() => return,
        _ => handler.delivery.bundle_or_new(name),
    };
    let overrides = Arc::make_mut(&mut bundle.declaration.overrides);
    let changed = changed_overrides(&overrides.head, head);
    overrides.changes.extend(commit.map(|commit| (commit.to_owned(), changed)));
    overrides.changes.drain(..overrides.changes.len().saturating_sub(COMMITS_MAX));
    overrides.head = head.to_vec();
    overrides.source = name.split('/').next().unwrap_or_default().to_owned();
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

/// The overrides that a rollout of `commit` changes.
pub(in crate::state::delivery) fn overrides_to_cover(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    commit: &str,
) -> Vec<Selector> {
    let completed = bundle.past.revisions.completed().next();
    let is_after = |change: &str, other: &str| {
        handler.sources.commit_order(&bundle.declaration.overrides.source, change, other).is_gt()
    };
    let untried = bundle.declaration.overrides.changes.iter().filter(|(change, _)| {
        completed.is_none_or(|completed| is_after(change, &completed.commit)) && !is_after(change, commit)
    });
    BTreeSet::from_iter(untried.flat_map(|(_, selectors)| selectors).cloned()).into_iter().collect()
}
