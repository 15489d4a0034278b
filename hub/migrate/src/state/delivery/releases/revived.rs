//! Gives new clusters the content that their peers run, where the hub has no revision of it: Git no longer has the bundle, or
//! a stage has changed since a recovered hub's backup.
//!
//! Example: a commit renames the folder `shop` to `web`, without `replaces`. The head targets a new store only with `web`, so
//! the leader computes the last completed commit of `shop` for it.
//!
//! | `web` | the store gets that content |
//! |---|---|
//! | is rolled back, and `shop` follows | as `shop`, like its peers |
//! | has not completed its first rollout | as `web`, because `shop` is being removed |
//! | repeats a release that was withdrawn in `shop` | the same |

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::backfill::{Backfill, BackfillRequest, GoalId, RetainedGoal, fill_revisions};
use crate::state::delivery::rollouts::approvals::has_unapproved_proof;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::{Bundle, ClusterId, Delivery, is_same_source};

/// The declared bundle that has taken objects over from an undeclared one.
struct Successor<'a> {
    name: &'a str,
    bundle: &'a Bundle,
    /// The commit that the undeclared one had completed.
    commit: &'a str,
}

fn successor<'a>(delivery: &'a Delivery, name: &str, former: &'a Bundle) -> Option<Successor<'a>> {
    if former.declaration.declared || former.goals.stale || former.assigned().is_empty() {
        return None;
    }
    let commit = |own: &str, bundle: &'a Bundle| {
        if former.is_rolling_back() {
            let follows = former.followed_rollback().is_some() && bundle.is_rolling_back();
            return if follows { bundle.past.commit_before_transfer(name) } else { None };
        }
        let is_unfinished = (bundle.is_soaking() || bundle.has_stopped()) && !bundle.is_rolling_back();
        if !is_unfinished || !bundle.proofs.proven.is_empty() {
            return None;
        }
        if is_withdrawn_rename(delivery, name, own, bundle) {
            // A force-push may have removed that commit since.
            let recorded = &bundle.proofs.withdrawal.as_ref()?.origin_commit;
            return commit_for_new_clusters(former).filter(|commit| commit == recorded);
        }
        // After a merge or a split, no single bundle stands for the former one.
        let is_rename = bundle.past.revision_before_first_transfer().is_some()
            && bundle.past.transfer_partners().all(|partner| partner == name)
            && former.past.transfer_partners().all(|partner| partner == own);
        if is_rename { bundle.past.commit_before_transfer(name) } else { None }
    };
    let mut others = delivery.bundles.iter().filter(|(_, bundle)| bundle.declaration.declared);
    others.find_map(|(own, bundle)| Some(Successor { name: own, bundle, commit: commit(own, bundle)? }))
}

/// Whether `bundle` has the objects of a release that was withdrawn in `former`. No cluster hands them over then, so only
/// the withdrawal links the two.
fn is_withdrawn_rename(delivery: &Delivery, former: &str, name: &str, bundle: &Bundle) -> bool {
    let Some(withdrawal) = &bundle.proofs.withdrawal else { return false };
    if withdrawal.origin.as_deref() != Some(former) || !bundle.past.transfers.is_empty() {
        return false;
    }
    // Another bundle that leaves or enters those clusters may be part of a merge or a split.
    let leaves_or_enters = |other: &Bundle| {
        let is_new_or_gone = !other.declaration.declared || other.past.revisions.completed().next().is_none();
        is_new_or_gone && withdrawal.samples.iter().any(|sample| !other.has_goal(sample.cluster))
    };
    let mut others = delivery.bundles.iter().filter(|(other, _)| *other != former && *other != name);
    !others.any(|(other, bundle)| is_same_source(other, name) && leaves_or_enters(bundle))
}

/// Call it when a bundle has inherited a withdrawal.
pub(in crate::state::delivery) fn record_origin_commit(delivery: &Delivery, bundle: &mut Bundle) {
    let Some(withdrawal) = bundle.proofs.withdrawal.as_mut().map(Arc::make_mut) else { return };
    let origin = withdrawal.origin.as_ref().and_then(|origin| delivery.bundles.get(origin));
    withdrawal.origin_commit = origin.and_then(|origin| commit_for_new_clusters(origin)).unwrap_or_default().into();
}

/// The last commit that a bundle completed before it left Git or gave objects away, if that has all its approvals.
pub(in crate::state::delivery) fn commit_for_new_clusters(bundle: &Bundle) -> Option<&str> {
    if has_unapproved_proof(bundle) {
        return None;
    }
    let last = bundle.past.revisions.completed().find(|revision| revision.release != Digest::default())?;
    (!last.commit.is_empty()).then_some(&last.commit)
}

/// `None` unless the peers of a new cluster run this bundle, and Git no longer has it.
pub(super) fn request(view: &DeliveryView<'_>, name: &str, former: &Bundle) -> Option<BackfillRequest> {
    let Successor { bundle, commit, .. } = successor(view.delivery, name, former)?;
    let is_waiting = |cluster: &ClusterId| {
        let has_joined = view
            .membership
            .by_number(*cluster)
            .is_some_and(|(_, known)| known.key.is_some() && known.leaving.is_none());
        let lacks_content = if former.is_rolling_back() {
            bundle.has_goal(*cluster)
                && !bundle.assignments.unrestored.contains_key(cluster)
                && !former.goal().contains_key(cluster)
        } else {
            !bundle.assignments.is_deployed_to(*cluster) && !bundle.past.before_rename.contains_key(cluster)
        };
        has_joined && lacks_content && !former.assignments.is_deployed_to(*cluster)
    };
    let latest = bundle.goals.latest_goal().iter().filter(|(cluster, _)| is_waiting(cluster));
    let pairs = latest.filter_map(|(cluster, pair)| Some((*cluster, view.delivery.pairs.pair(*pair)?)));
    let clusters: BTreeMap<ClusterId, Pair> = pairs.filter(|(_, pair)| !pair.is_withheld()).collect();
    let goals = vec![RetainedGoal { id: GoalId::Revived, commit: commit.into(), is_required: true }];
    (!clusters.is_empty()).then(|| BackfillRequest { bundle: name.into(), clusters, goals })
}

/// `None` unless a receipt has named the commit that a later stage runs, and the backup does not have it.
pub(super) fn request_after_recovery(view: &DeliveryView<'_>, name: &str, stage: &Bundle) -> Option<BackfillRequest> {
    let commit = view.recalled_commit(stage).filter(|_| !view.has_confirmed_backup(stage))?;
    let is_waiting = |cluster: &ClusterId| {
        let known = view.membership.by_number(*cluster);
        known.is_some_and(|(_, known)| known.key.is_some() && known.leaving.is_none() && view.header.is_resynced(known))
            && !stage.assignments.is_deployed_to(*cluster)
            && stage.proofs.recalled.as_ref().is_some_and(|recalled| !recalled.newcomers.contains(*cluster))
    };
    let latest = stage.goals.latest_goal().iter().filter(|(cluster, _)| is_waiting(cluster));
    let pairs = latest.filter_map(|(cluster, pair)| Some((*cluster, view.delivery.pairs.pair(*pair)?)));
    let clusters: BTreeMap<ClusterId, Pair> = pairs.filter(|(_, pair)| !pair.is_withheld()).collect();
    let goals = vec![RetainedGoal { id: GoalId::Revived, commit: commit.into(), is_required: true }];
    (!clusters.is_empty()).then(|| BackfillRequest { bundle: name.into(), clusters, goals })
}

/// Leaves out the newcomers that no longer wait, or whose values have changed since the request.
pub(super) fn backfill(handler: &mut DeliveryHandler<'_>, command: &Backfill) {
    let mut former = handler.delivery.bundle_or_new(&command.bundle);
    let view = handler.view();
    let waiting =
        request(&view, &command.bundle, &former).or_else(|| request_after_recovery(&view, &command.bundle, &former));
    let Some(waiting) = waiting else { return };
    let mut pairs = Vec::new();
    for newcomer in command.newcomers.iter().filter(|one| waiting.clusters.get(&one.cluster) == Some(&one.latest)) {
        if let [Some(pair)] = newcomer.pairs[..] {
            handler.delivery.lost.remove(&pair);
            pairs.push((newcomer.cluster, handler.delivery.pairs.intern(pair)));
        }
    }
    if former.goals.stale {
        let before = former.clone();
        for (cluster, pair) in pairs {
            former.goals.in_force.insert(cluster, pair);
            former.proofs.proven.insert(cluster, pair);
            former.proofs.edit_recalled(|recalled| recalled.newcomers.0.extend([cluster]));
            fill_revisions(handler.delivery, &mut former, &before, cluster, &BTreeMap::new());
        }
        handler.delivery.bundles.insert(command.bundle.clone(), Arc::new(former));
    } else if former.is_rolling_back() {
        former.goals.in_force.extend(pairs);
        let goal = handler.delivery.goal_digest(&former);
        former.rollout.iter_mut().for_each(|rollout| Arc::make_mut(rollout).goal = goal);
        handler.delivery.bundles.insert(command.bundle.clone(), Arc::new(former));
    } else if let Some(name) = successor(handler.delivery, &command.bundle, &former).map(|one| one.name.to_owned()) {
        handler.delivery.edit(&name, |bundle| bundle.past.before_rename.extend(pairs));
    }
}
