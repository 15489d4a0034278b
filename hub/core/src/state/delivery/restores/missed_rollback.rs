//! Extends a recalled rollback to the clusters that had not heard of it. From level 12.
//!
//! Example: `c` was offline while an operator rolled back from release 2 to 1, so only the other receipts name the rollback.
//!
//! | `c` | the rollback |
//! |---|---|
//! | has not reported yet | counts it as not rolled back |
//! | runs 2, and the hub has its content of 1 | goes on to it |
//! | runs 2, and the hub lacks that | counts it as not rolled back |
//! | runs 1, or something older | leaves it alone |

use std::sync::Arc;

use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::Rollout;
use crate::state::{Bundle, ClusterId, Delivery, PairId};

/// The bundle's goal must not be stale.
pub(super) fn follow(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(known) = handler.delivery.bundles.get(name).cloned() else { return };
    let Some((number, untold)) = known.proofs.recalled.as_ref().and_then(|recalled| recalled.untold.as_ref()) else {
        return;
    };
    let Some(rollback) = known.rollout.as_deref().filter(|rollout| rollout.number == *number && !untold.is_empty())
    else {
        return;
    };
    let mut bundle = Bundle::clone(&known);
    for cluster in &untold.0 {
        let has_reported = handler.membership.by_number(cluster).map(|(_, one)| handler.header.is_resynced(one));
        match (has_reported, bundle.assignments.pairs.get(&cluster).copied()) {
            (Some(false), Some(_)) => {
                if !bundle.assignments.unrestored.contains_key(&cluster) {
                    bundle.assignments.unrestored.insert(cluster, None);
                }
            }
            (Some(true), Some(assigned)) => settle(handler.delivery, &mut bundle, rollback, cluster, assigned),
            _ => bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster)),
        }
    }
    if bundle != *known {
        let goal = handler.delivery.goal_digest(&bundle);
        bundle.rollout = Some(Arc::new(Rollout { goal, ..rollback.clone() }));
        handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    }
}

fn settle(delivery: &Delivery, bundle: &mut Bundle, rollback: &Rollout, cluster: ClusterId, assigned: PairId) {
    let is_withdrawn = |id: PairId| {
        bundle.proofs.rejected_in.iter().any(|(_, pair)| *pair == id)
            || delivery.pairs.pair(id).is_some_and(|pair| bundle.proofs.rejected.contains(&pair.variant))
    };
    let target = content_of_target(delivery, bundle, rollback, cluster)
        .filter(|id| !is_withdrawn(*id) && !bundle.proofs.track_record.has_failed(cluster, *id));
    let is_ahead_of_pin = bundle.goals.pinned.is_some()
        && target.is_some_and(|target| target != assigned)
        && !bundle.is_older_than(cluster, &rollback.commit);
    let is_undone = is_withdrawn(assigned) || is_ahead_of_pin;
    bundle.goals.in_force.insert(cluster, target.filter(|_| is_undone).unwrap_or(assigned));
    if is_undone {
        bundle.proofs.reject_in(cluster, assigned);
        bundle.assignments.unrestored.insert(cluster, Some(assigned));
        if bundle.proofs.proven.get(&cluster) == Some(&assigned) {
            bundle.proofs.proven.remove(&cluster);
            bundle.proofs.proven.extend(target.map(|target| (cluster, target)));
        }
    } else {
        bundle.assignments.unrestored.remove(&cluster);
    }
    // A backfill may still bring the target.
    if target.is_some() || rollback.revision.is_some() {
        bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster));
    }
}

/// Only of a revision that has passed all waves, because the cluster's approvals are forgotten.
fn content_of_target(delivery: &Delivery, bundle: &Bundle, rollback: &Rollout, cluster: ClusterId) -> Option<PairId> {
    let id = rollback.revision.filter(|id| bundle.past.revisions.completed().any(|done| done.id == *id))?;
    let mut contents = bundle.past.revisions.iter().zip(delivery.contents_of(bundle, cluster));
    let (pair, _) = contents.find(|(revision, _)| revision.id == id)?.1?;
    delivery.pairs.number(&pair).filter(|_| !delivery.lost.contains_key(&pair))
}
