//! Gives a recovered hub back the last release that had passed, if that is neither in its backup nor at Git's head. From level 12.
//!
//! Example: the backup has release 1, the clusters run 2, and Git has 3. If 3 fails, they must return to 2.
//!
//! | step | |
//! |---|---|
//! | a receipt names 2 and its commit | `recalled` notes the cluster as awaiting it |
//! | the hub lacks that content | a backfill renders the commit again, and counts only if it gives the same digests |
//! | the bundle has its goal from Git | 2 becomes a completed revision between 1 and 3 |
//! | another bundle `replaces` it, and has inherited the backup's revisions | that bundle gets 2 as well |

use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;

use crate::state::backfill::{Backfill, Newcomer};
use crate::state::command::PassedRelease;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::restores::evidence::identify_adopted;
use crate::state::delivery::restores::missed_rollback;
use crate::state::delivery::rollouts::approvals::update_exemptions;
use crate::state::{Bundle, ClusterId, Delivery, PairId};

/// The clusters that await the release, each with its content.
fn awaited<'a>(delivery: &'a Delivery, bundle: &'a Bundle) -> impl Iterator<Item = (ClusterId, PairId, Pair)> {
    let all = bundle.proofs.recalled.iter().flat_map(|recalled| &recalled.awaited);
    all.filter_map(|(cluster, id)| Some((*cluster, *id, delivery.pairs.pair(*id)?)))
}

/// A cluster whose content has come out differently no longer awaits it.
pub(in crate::state::delivery) fn backfill(delivery: &mut Delivery, command: &Backfill) {
    let missed = delivery.bundles.get(&command.bundle).map(|bundle| missed_rollback::unrendered(bundle));
    let has_missed = |one: &&Newcomer| missed.as_ref().is_some_and(|missed| missed.contains(one.cluster));
    let targets =
        command.newcomers.iter().filter(has_missed).filter_map(|one| Some((one.cluster, (*one.pairs.first()?)?)));
    missed_rollback::fill(delivery, &command.bundle, &Vec::from_iter(targets));
    for one in &command.newcomers {
        if !has_missed(&one) && one.pairs == [Some(one.latest)] {
            delivery.lost.remove(&one.latest);
        } else {
            delivery.edit(&command.bundle, |bundle| {
                bundle.proofs.edit_recalled(|recalled| {
                    recalled.awaited.remove(&one.cluster);
                });
            });
        }
    }
}

pub(super) fn revision_id(commit: &str) -> Digest {
    Digest::of_parts([b"recalled".as_slice(), commit.as_bytes()])
}

/// Whether `release` is the recalled one, and has been added to the revisions.
pub(super) fn has_revision(bundle: &Bundle, release: Option<&PassedRelease>) -> bool {
    let recalled = bundle.proofs.recalled.as_ref().and_then(|recalled| recalled.release.as_ref());
    release.is_some_and(|one| Some(one) == recalled && bundle.past.revisions.get(&revision_id(&one.commit)).is_some())
}

/// Proves the awaited content that the hub has by now. The bundle's goal must not be stale.
pub(super) fn place(handler: &mut DeliveryHandler<'_>, name: &str, known: &Bundle) {
    let delivery = &*handler.delivery;
    let stored = Vec::from_iter(awaited(delivery, known).filter(|(.., pair)| !delivery.lost.contains_key(pair)));
    if stored.is_empty() {
        return;
    }
    let mut bundle = known.clone();
    let release = known.proofs.recalled.as_ref().and_then(|recalled| recalled.release.as_ref());
    let last_passed = known.past.revisions.completed().next().map(|revision| revision.id);
    let is_superseded = known.proofs.recalled().is_none()
        && has_revision(known, release)
        && last_passed != release.map(|release| revision_id(&release.commit));
    if !is_superseded {
        bundle.proofs.proven.extend(stored.iter().map(|(cluster, id, _)| (*cluster, *id)));
    }
    bundle.proofs.edit_recalled(|recalled| {
        for (cluster, ..) in &stored {
            recalled.awaited.remove(cluster);
        }
    });
    let is_unknown = |(cluster, _, pair): &(ClusterId, PairId, Pair)| {
        delivery.contents_of(known, *cluster).into_iter().flatten().all(|(content, _)| content != *pair)
    };
    if let Some(release) = release {
        let id = revision_id(&release.commit);
        let after = known.proofs.recalled.as_ref().and_then(|recalled| recalled.last_revision);
        let placed = Vec::from_iter(stored.iter().map(|(cluster, ..)| *cluster));
        let contents = if bundle.past.revisions.get(&id).is_some() {
            Vec::from_iter(stored.iter().map(|(cluster, id, _)| (*cluster, *id)))
        } else if stored.iter().any(is_unknown) && add_revision(&mut bundle, after, release) {
            Vec::from_iter(bundle.proofs.proven.iter().map(|(cluster, id)| (*cluster, *id)))
        } else {
            Vec::new()
        };
        set_contents(delivery, &mut bundle, &release.commit, &contents);
        continue_rollback(delivery, &mut bundle, release, &placed);
        hand_on(handler.delivery, name, (release, after), &contents);
    }
    identify_adopted(handler, &mut bundle);
    update_exemptions(handler.delivery, &mut bundle);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

/// Gives the release to the bundle that replaces `former`. Until a cluster hands its objects over, no receipt has that name.
fn hand_on(
    delivery: &mut Delivery,
    former: &str,
    (release, after): (&PassedRelease, Option<Digest>),
    contents: &[(ClusterId, PairId)],
) {
    let Some((name, known)) = delivery.renamed_to(former).filter(|_| !contents.is_empty()) else { return };
    let (name, mut bundle, id) = (name.to_owned(), known.clone(), revision_id(&release.commit));
    if bundle.past.revisions.get(&id).is_none() && !add_revision(&mut bundle, after, release) {
        return;
    }
    let waiting =
        Vec::from_iter(contents.iter().copied().filter(|(cluster, _)| !known.assigned().contains_key(cluster)));
    set_contents(delivery, &mut bundle, &release.commit, &waiting);
    if bundle.past.revisions.completed().next().is_some_and(|last| last.id == id) {
        bundle.proofs.proven.extend(waiting);
    }
    update_exemptions(delivery, &mut bundle);
    delivery.bundles.insert(name, Arc::new(bundle));
}

/// Returns `false` if the bundle has no revision that it could precede.
fn add_revision(bundle: &mut Bundle, after: Option<Digest>, release: &PassedRelease) -> bool {
    let id = revision_id(&release.commit);
    let Some(later) = Arc::make_mut(&mut bundle.past.revisions).insert(after, id, &release.commit, release.release)
    else {
        return false;
    };
    let mut completed =
        Vec::from_iter(bundle.past.revisions.completed().map(|one| one.id).filter(|id| later.contains(id)));
    completed.push(id);
    completed.into_iter().rev().for_each(|id| bundle.past.mark_completed(id));
    true
}

/// Leaves out withdrawn content.
fn set_contents(delivery: &Delivery, bundle: &mut Bundle, commit: &str, contents: &[(ClusterId, PairId)]) {
    for &(cluster, id) in contents {
        if let Some(pair) = delivery.pairs.pair(id)
            && !bundle.proofs.rejected_in.contains(&(cluster, id))
            && !bundle.proofs.rejected.contains(&pair.variant)
        {
            set_content(delivery, bundle, commit, cluster, Some(pair));
        }
    }
}

/// Stores a cluster's content in the revision that was added for `commit`.
pub(super) fn set_content(
    delivery: &Delivery,
    bundle: &mut Bundle,
    commit: &str,
    cluster: ClusterId,
    pair: Option<Pair>,
) {
    let (before, id) = (bundle.clone(), revision_id(commit));
    let Some(at) = before.past.revisions.iter().position(|one| one.id == id) else { return };
    let mut contents = delivery.contents_of(&before, cluster);
    if let Some(content) = contents.get_mut(at).filter(|content| content.map(|(known, _)| known) != pair) {
        *content = pair.map(|pair| (pair, commit));
        Arc::make_mut(&mut bundle.past.revisions).set_contents(cluster, &contents);
    }
}

/// A recalled rollback to the release now reaches those of the `placed` clusters that still run what it undoes. What the
/// others have proven is older than the release.
fn continue_rollback(delivery: &Delivery, bundle: &mut Bundle, release: &PassedRelease, placed: &[ClusterId]) {
    if bundle.rollout.as_ref().is_none_or(|rollout| !rollout.is_rollback || rollout.commit != release.commit) {
        return;
    }
    let is_withdrawn = |cluster: &ClusterId| {
        bundle.goals.in_force.get(cluster).is_some_and(|pair| bundle.proofs.rejected_in.contains(&(*cluster, *pair)))
    };
    let stranded = placed.iter().filter(|one| bundle.assignments.unrestored.contains_key(one) && is_withdrawn(one));
    let targets = Vec::from_iter(stranded.filter_map(|cluster| Some((*cluster, *bundle.proofs.proven.get(cluster)?))));
    bundle.goals.in_force.extend(targets);
    let (goal, revision) =
        (delivery.goal_digest(bundle), bundle.past.revisions.get(&revision_id(&release.commit)).map(|one| one.id));
    for rollback in bundle.rollout.iter_mut().map(Arc::make_mut) {
        (rollback.goal, rollback.revision) = (goal, rollback.revision.or(revision));
    }
}
