//! Notices that Git has taken a change back before it reached a cluster.
//!
//! | commit | the store's goal | the store runs | conclusion |
//! |---|---|---|---|
//! | A | `web:1` | `web:0` | |
//! | B | `web:2` | `web:0` | |
//! | C | `web:1` | `web:0` | C reverts B. Unless B is rolled out after all, it never counts as deployed |

use std::sync::Arc;

use hub_desired::goal::Bits;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::delivery::DeliveryHandler;
use crate::state::{Bundle, Candidate, ClusterId, Column, Delivery, PairId};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevertedChange {
    pub commit: String,
    pub reverted_by: String,
    /// The clusters that have not had it.
    pub clusters: Bits,
}

/// The goals that clusters may still get, each with its commit, oldest first.
fn upcoming_goals(bundle: &Bundle) -> impl Iterator<Item = (&str, &Column<PairId>)> {
    let current = bundle
        .current_revision()
        .filter(|_| !bundle.is_rolling_back())
        .map(|revision| (revision.commit.as_str(), &bundle.goals.in_force));
    let queued = bundle.goals.queued.as_ref().map(|queued| (queued.commit.as_str(), &queued.goal));
    let waiting = bundle.goals.stage.iter().flat_map(|stage| stage.waiting());
    current
        .into_iter()
        .chain(queued)
        .chain(waiting.filter_map(|candidate| Some((candidate.commit(), &candidate.content.as_ref()?.goal))))
}

/// `changed` are the clusters whose goal at the head differs from that in `before`.
pub(super) fn record_reverted(bundle: &mut Bundle, before: &Bundle, changed: &RoaringBitmap, head: &str) {
    let mut previous = &before.assignments.pairs;
    let mut returned = RoaringBitmap::new();
    for (commit, goal) in upcoming_goals(before) {
        let latest = bundle.goals.latest_goal();
        let stepping = previous.changed_set(goal) & changed;
        returned.extend(stepping.iter().filter(|cluster| previous.get(cluster) == latest.get(cluster)));
        let is_undone = |cluster: &ClusterId| goal.contains_key(cluster) && goal.get(cluster) != latest.get(cluster);
        let clusters = Bits((stepping & &returned).iter().filter(is_undone).collect());
        if !clusters.is_empty() && commit != head {
            bundle.past.reverted_changes.push_back(RevertedChange {
                commit: commit.into(),
                reverted_by: head.into(),
                clusters,
            });
        }
        previous = goal;
    }
    while bundle.past.reverted_changes.len() > limits::RELEASES_KEPT {
        bundle.past.reverted_changes.pop_front();
    }
}

/// The same for clusters that still run the objects under another name, and so have nothing to compare.
pub(super) fn record_reverted_before_transfer(bundle: &mut Bundle, before: &Bundle, head: &str) {
    let Some(commit) = bundle.past.changes.commit_reverted_by(head) else { return };
    let awaits_transfer = |cluster: &ClusterId| {
        !before.assignments.pairs.contains_key(cluster)
            && (before.proofs.proven.contains_key(cluster) || before.proofs.proven.is_empty())
    };
    let changed = before.goals.latest_goal().changed_keys(bundle.goals.latest_goal());
    let changed = changed.filter(|cluster| before.goals.latest_goal().contains_key(cluster));
    let clusters = Bits(changed.filter(awaits_transfer).collect());
    if !clusters.is_empty() {
        bundle.past.reverted_changes.push_back(RevertedChange {
            commit: commit.into(),
            reverted_by: head.into(),
            clusters,
        });
    }
}

impl Delivery {
    /// The first waiting commit of a stage that takes back a change which its rollout has yet to make.
    pub fn reverting_candidate<'a>(&self, bundle: &'a Bundle) -> Option<&'a Candidate> {
        bundle.goals.stage.as_ref()?.waiting().find(|candidate| {
            let Some(content) = &candidate.content else { return false };
            let mut changed = content
                .goal
                .changed_keys(&bundle.goals.in_force)
                .filter(|cluster| !self.is_withheld(bundle.goals.in_force.get(cluster)));
            changed.any(|cluster| {
                bundle.assignments.pairs.get(&cluster).is_some_and(|pair| content.goal.get(&cluster) == Some(pair))
            })
        })
    }
}

/// Call it when clusters are assigned the goal in force, which may have a change that Git has reverted since.
pub(in crate::state::delivery) fn record_deployed_anyway(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    clusters: &RoaringBitmap,
) {
    let Some(current) = bundle.current_revision().map(|revision| revision.commit.clone()) else { return };
    let includes = |commit: &str| handler.sources.commit_order(name, commit, &current).is_le();
    for change in bundle.past.reverted_changes.iter_mut() {
        if !change.clusters.0.is_disjoint(clusters) && includes(&change.commit) && !includes(&change.reverted_by) {
            change.clusters.0 -= clusters;
        }
    }
}

/// Call it after an operator has approved or named a commit, and so was warned if it is reverted.
pub(in crate::state::delivery) fn accept_reverted(handler: &mut DeliveryHandler<'_>, name: &str) {
    if let Some(bundle) = handler.delivery.bundles.get_mut(name) {
        Arc::make_mut(bundle).edit_turns(|turns| {
            turns.is_approved_at_head = true;
            turns.makes_way = false;
        });
    }
}
