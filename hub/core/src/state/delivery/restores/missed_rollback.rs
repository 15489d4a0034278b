//! Extends a recalled rollback to the clusters that had not heard of it.
//!
//! Example: `c` was offline while an operator rolled back from release 2 to 1, so only the other receipts name the rollback.
//!
//! | `c` | the rollback |
//! |---|---|
//! | has not reported yet | counts it as not rolled back |
//! | runs 2, and 1 is in the backup | goes on to it |
//! | runs 2, and 1 is from after the backup | counts it as not rolled back, until a backfill has rendered 1 for it, with variables that are known to be right |
//! | runs 1, or something older | leaves it alone |

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::restores::passed_release;
use crate::state::rollout::Rollout;
use crate::state::{Bundle, ClusterId, Delivery, PairId};

impl Bundle {
    /// Whether its rollout is a rollback that the hub knows only from receipts.
    #[must_use]
    pub fn has_recalled_rollback(&self) -> bool {
        let recalled = self.proofs.recalled.as_ref().and_then(|recalled| recalled.untold.as_ref());
        recalled.zip(self.rollout.as_ref()).is_some_and(|((number, _), rollout)| *number == rollout.number)
    }
}

/// The recalled rollback, while it is the bundle's rollout, and the clusters whose part in it is open.
fn open_rollback(bundle: &Bundle) -> Option<(&Rollout, &RoaringBitmap)> {
    let (number, untold) = bundle.proofs.recalled.as_ref()?.untold.as_ref()?;
    let rollback = bundle.rollout.as_deref().filter(|rollout| rollout.number == *number && !untold.is_empty())?;
    Some((rollback, &untold.0))
}

/// Such a revision has only a guess for the clusters whose receipts do not name it.
fn has_recalled_target(rollback: &Rollout) -> bool {
    rollback.revision == Some(passed_release::revision_id(&rollback.commit))
}

/// The clusters that have reported, and whose target must be rendered. Others have confirmed that its commit renders as before.
pub(super) fn unrendered(bundle: &Bundle) -> RoaringBitmap {
    let release = bundle.proofs.recalled.as_ref().and_then(|recalled| recalled.release.as_ref());
    let Some((_, untold)) = open_rollback(bundle).filter(|(rollback, _)| {
        has_recalled_target(rollback) && release.is_some_and(|release| release.commit == rollback.commit)
    }) else {
        return RoaringBitmap::new();
    };
    untold.iter().filter(|cluster| bundle.assignments.unrestored.get(cluster).is_some_and(Option::is_some)).collect()
}

/// The bundle's goal must not be stale.
pub(super) fn follow(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(known) = handler.delivery.bundles.get(name).cloned() else { return };
    let Some((rollback, untold)) = open_rollback(&known) else { return };
    let mut bundle = Bundle::clone(&known);
    for cluster in untold {
        let has_reported = handler.membership.by_number(cluster).map(|(_, one)| handler.header.is_resynced(one));
        match (has_reported, bundle.assignments.pairs.get(&cluster).copied()) {
            (Some(false), Some(_)) => {
                if !bundle.assignments.unrestored.contains_key(&cluster) {
                    bundle.assignments.unrestored.insert(cluster, None);
                }
            }
            (Some(true), Some(assigned)) if rollback.revision.is_none() || has_recalled_target(rollback) => {
                await_target(handler.delivery, &mut bundle, rollback, cluster, assigned);
            }
            (Some(true), Some(assigned)) => {
                let target = content_of_target(handler.delivery, &bundle, rollback, cluster);
                settle(handler.delivery, &mut bundle, rollback, (cluster, assigned), target);
            }
            _ => bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster)),
        }
    }
    if bundle != *known {
        store(handler.delivery, name, bundle);
    }
}

/// Takes the targets that a backfill has rendered for [`unrendered`] clusters.
pub(super) fn fill(delivery: &mut Delivery, name: &str, rendered: &[(ClusterId, Pair)]) {
    let Some(known) = delivery.bundles.get(name).cloned().filter(|_| !rendered.is_empty()) else { return };
    let Some((rollback, untold)) = open_rollback(&known) else { return };
    let mut bundle = Bundle::clone(&known);
    let told = known.goals.in_force.iter().filter(|(cluster, _)| !untold.contains(**cluster));
    let confirmed = told.filter(|(cluster, pair)| known.proofs.proven.get(cluster) == Some(pair));
    let of_peers = BTreeSet::from_iter(confirmed.filter_map(|(_, pair)| Some(delivery.pairs.pair(*pair)?.variables)));
    for &(cluster, pair) in rendered {
        let Some(&assigned) = known.assignments.pairs.get(&cluster) else { continue };
        // A variable from outside the commit has today's value, which may be the one that the rollback undoes.
        if !of_peers.contains(&pair.variables) && !has_passed_with(delivery, &known, cluster, pair.variables) {
            passed_release::set_content(delivery, &mut bundle, &rollback.commit, cluster, None);
            bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster));
            continue;
        }
        delivery.lost.remove(&pair);
        let target = delivery.pairs.intern(pair);
        passed_release::set_content(delivery, &mut bundle, &rollback.commit, cluster, Some(pair));
        settle(delivery, &mut bundle, rollback, (cluster, assigned), Some(target));
    }
    store(delivery, name, bundle);
}

/// Whether the cluster had these variables in the backup, or in a release that it has passed and left.
fn has_passed_with(delivery: &Delivery, bundle: &Bundle, cluster: ClusterId, variables: Digest) -> bool {
    let Some(recalled) = &bundle.proofs.recalled else { return false };
    let passed = [recalled.awaited.get(&cluster), bundle.proofs.proven.get(&cluster)].into_iter().flatten();
    let left = passed.filter(|id| bundle.assignments.pairs.get(&cluster) != Some(id));
    let mut contents = bundle.past.revisions.iter().zip(delivery.contents_of(bundle, cluster));
    let in_backup = contents.find(|(revision, _)| Some(revision.id) == recalled.last_revision);
    let in_backup = in_backup.and_then(|(_, content)| Some(content?.0));
    left.filter_map(|id| delivery.pairs.pair(*id)).chain(in_backup).any(|pair| pair.variables == variables)
}

/// Whether the rollback must stay open for a cluster whose target is not known yet.
pub(in crate::state::delivery) fn is_unfinished(bundle: &Bundle) -> bool {
    open_rollback(bundle)
        .is_some_and(|(_, untold)| untold.iter().any(|cluster| bundle.assignments.unrestored.contains_key(&cluster)))
}

fn store(delivery: &mut Delivery, name: &str, mut bundle: Bundle) {
    let goal = delivery.goal_digest(&bundle);
    bundle.rollout.iter_mut().for_each(|rollback| Arc::make_mut(rollback).goal = goal);
    delivery.bundles.insert(name.into(), Arc::new(bundle));
}

fn is_withdrawn(delivery: &Delivery, bundle: &Bundle, id: PairId) -> bool {
    bundle.proofs.rejected_in.iter().any(|(_, pair)| *pair == id)
        || delivery.pairs.pair(id).is_some_and(|pair| bundle.proofs.rejected.contains(&pair.variant))
}

/// An operator's rollback undoes all that is newer than its target, and an automatic one what has not passed.
fn may_be_undone(bundle: &Bundle, rollback: &Rollout, cluster: ClusterId) -> bool {
    let has_passed = bundle.proofs.proven.get(&cluster) == bundle.assignments.pairs.get(&cluster)
        || bundle.proofs.recalled.as_ref().is_some_and(|recalled| recalled.passed.contains(cluster));
    (bundle.goals.pinned.is_some() || !has_passed) && !bundle.is_older_than(cluster, &rollback.commit)
}

/// The cluster keeps what it runs.
fn await_target(delivery: &Delivery, bundle: &mut Bundle, rollback: &Rollout, cluster: ClusterId, assigned: PairId) {
    bundle.goals.in_force.insert(cluster, assigned);
    let is_withdrawn = is_withdrawn(delivery, bundle, assigned);
    if is_withdrawn {
        bundle.proofs.reject_in(cluster, assigned);
    }
    if is_withdrawn || may_be_undone(bundle, rollback, cluster) {
        bundle.assignments.unrestored.insert(cluster, Some(assigned));
    } else {
        bundle.assignments.unrestored.remove(&cluster);
    }
}

fn settle(
    delivery: &Delivery,
    bundle: &mut Bundle,
    rollback: &Rollout,
    (cluster, assigned): (ClusterId, PairId),
    content: Option<PairId>,
) {
    let target = content
        .filter(|id| !is_withdrawn(delivery, bundle, *id) && !bundle.proofs.track_record.has_failed(cluster, *id));
    let is_ahead = content.is_some_and(|content| content != assigned) && may_be_undone(bundle, rollback, cluster);
    let is_undone = is_withdrawn(delivery, bundle, assigned) || is_ahead;
    bundle.goals.in_force.insert(cluster, target.filter(|_| is_undone).unwrap_or(assigned));
    if is_undone {
        // An automatic rollback withdraws only what has failed.
        if bundle.goals.pinned.is_some() || is_withdrawn(delivery, bundle, assigned) {
            bundle.proofs.reject_in(cluster, assigned);
        }
        bundle.assignments.unrestored.insert(cluster, Some(assigned));
        if bundle.proofs.proven.get(&cluster) == Some(&assigned) {
            bundle.proofs.proven.remove(&cluster);
            bundle.proofs.proven.extend(target.map(|target| (cluster, target)));
        }
    } else {
        bundle.assignments.unrestored.remove(&cluster);
    }
    bundle.proofs.edit_recalled(|recalled| recalled.tell(cluster));
}

/// Only of a revision that has passed all waves, because the cluster's approvals are forgotten.
fn content_of_target(delivery: &Delivery, bundle: &Bundle, rollback: &Rollout, cluster: ClusterId) -> Option<PairId> {
    let id = rollback.revision.filter(|id| bundle.past.revisions.completed().any(|done| done.id == *id))?;
    let mut contents = bundle.past.revisions.iter().zip(delivery.contents_of(bundle, cluster));
    let (pair, _) = contents.find(|(revision, _)| revision.id == id)?.1?;
    delivery.pairs.number(&pair).filter(|_| !delivery.lost.contains_key(&pair))
}
