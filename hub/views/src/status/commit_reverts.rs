//! Finds the clusters that got a later commit only after Git had reverted or removed an earlier one.
//!
//! Other commits can lie between a commit and its revert, so only the content shows it. A commit that has had a rollout
//! has a revision to compare. Any other has its [`ChangedContent`].

use std::collections::BTreeMap;

use hub_core::planner::RevertComparison;
use hub_core::state::backfill::GoalId;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, ChangedContent, Fleet, Revision, RolloutRecord};
use hub_desired::goal::Pair;
use roaring::RoaringBitmap;

use super::commit_position::Position;
use super::replica::StatusSource;
use crate::limits;

#[derive(Default)]
pub(super) struct Reverts {
    /// The clusters whose first release since the commit lacks one of its changes.
    pub(super) clusters: RoaringBitmap,
    /// Whether the hub no longer has the content or the history that would show a revert or a rollback.
    pub(super) lacks_evidence: bool,
}

/// The content before a commit and with it.
enum Change<'a> {
    Recorded(&'a ChangedContent),
    Revisions([BTreeMap<u32, Pair>; 2]),
}

impl<'a> Change<'a> {
    fn of(fleet: &Fleet, bundle: &'a Bundle, commit: &str) -> Option<Self> {
        if let Some(content) = bundle.past.changes().content(commit) {
            return Some(Self::Recorded(content));
        }
        let mut steps = bundle.past.revisions().iter().zip(bundle.past.revisions().iter().skip(1));
        let (before, own) = steps.find(|(_, own)| own.commit == commit)?;
        Some(Self::Revisions([before, own].map(|revision| pairs_of(fleet, bundle, revision))))
    }

    /// `None` if the cluster had no content before or with the commit.
    fn pairs(&self, cluster: u32, later: Pair) -> Option<[Pair; 2]> {
        let pairs = match self {
            Self::Recorded(content) => content.pairs(cluster, later),
            Self::Revisions([before, own]) => [*before.get(&cluster)?, *own.get(&cluster)?],
        };
        Some(pairs).filter(|pairs| !pairs.iter().any(Pair::is_withheld))
    }
}

/// Examines the `ready` clusters. While others are pending, the commit cannot succeed, so a sample is enough.
pub(super) fn find(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    position: &Position<'_>,
    bundle: &Bundle,
    ready: &RoaringBitmap,
    has_pending: bool,
) -> Reverts {
    let records = fleet.rollout_records(bundle);
    let mut found = Reverts { lacks_evidence: is_before_history(fleet, position, bundle, &records), ..<_>::default() };
    let mut skipped = later_rollouts(position, &records, ready);
    skipped.extend(
        bundle.past.changes().assigned_instead(position.head()).into_iter().map(|(later, all)| (later, all & ready)),
    );
    if skipped.is_empty() {
        return found;
    }
    // The first later release may be the revert that Git has taken back since, so only the newest counts.
    if bundle.past.changes().reapplied_by(position.head()).is_some()
        && let Some(newest) = bundle.past.changes().last_commit()
    {
        skipped.iter_mut().for_each(|(commit, _)| *commit = newest);
    }
    let Some(change) = Change::of(fleet, bundle, position.head()) else {
        found.lacks_evidence |= bundle.past.changes().was_taken_back(position.head()).is_some();
        return found;
    };
    let mut comparison = RevertComparison::default();
    let is_removed = |commit: &str| bundle.past.changes().was_force_pushed(commit);
    for (commit, clusters) in skipped {
        let revision = bundle.past.revisions().iter().rfind(|revision| includes(position, commit, &revision.commit));
        let later = revision.map(|revision| pairs_of(fleet, bundle, revision)).unwrap_or_default();
        for (cluster, later) in clusters.iter().filter_map(|cluster| Some((cluster, *later.get(&cluster)?))) {
            if (has_pending || !found.clusters.is_empty())
                && comparison.compared_variants() >= limits::REVERT_SAMPLE_VARIANTS_MAX
            {
                return found;
            }
            let Some([before, own]) = change.pairs(cluster, later) else { continue };
            // Other content from the rewritten branch does not build on a commit that is no longer in it.
            if is_removed(position.head()) && !is_removed(commit) && later != own {
                found.clusters.insert(cluster);
                continue;
            }
            match comparison.is_undone(replica, [before, own, later]) {
                Some(is_undone) => found.clusters.extend(is_undone.then_some(cluster)),
                None => found.lacks_evidence = true,
            }
        }
    }
    found
}

/// The later commits that had a rollout, each with those of `clusters` for which it was the first since the commit.
fn later_rollouts<'a>(
    position: &Position<'_>,
    records: &'a [RolloutRecord],
    clusters: &RoaringBitmap,
) -> Vec<(&'a str, RoaringBitmap)> {
    let mut unreached = clusters.clone();
    let mut found = Vec::new();
    // A force-push can return to an earlier head. That then counts as later, but its first rollout does not.
    let own = records.iter().position(|record| record.commit == position.head()).unwrap_or_default();
    for record in
        records.iter().skip(own).filter(|record| !record.is_rollback && position.is_included_in(&record.commit))
    {
        let reached = if record.state == State::Done { unreached.clone() } else { &unreached & &record.reached.0 };
        unreached -= &reached;
        if !reached.is_empty() && position.is_before(&record.commit) {
            found.push((&*record.commit, reached));
        }
    }
    found
}

/// Whether the commit changed the bundle so many rollouts ago that its failure, in this or an earlier stage, would not show.
fn is_before_history(fleet: &Fleet, position: &Position<'_>, bundle: &Bundle, records: &[RolloutRecord]) -> bool {
    let own = position.head();
    let begins_later = |bundle: &Bundle| {
        bundle.past.rollouts().len() >= limits::RELEASES_KEPT
            && bundle.past.rollouts().iter().all(|record| record.is_rollback || position.is_before(&record.commit))
    };
    let earlier = fleet.delivery().earlier_stages(bundle).filter_map(|name| fleet.bundles().get(name));
    earlier.map(|stage| &**stage).chain([bundle]).any(begins_later)
        && bundle.past.changes().was_taken_back(own).is_some()
        && bundle.past.changes().last_commit() != Some(own)
        && bundle.past.revisions().completed().all(|revision| revision.commit != own)
        && records.iter().all(|record| record.commit != own)
}

fn includes(position: &Position<'_>, later: &str, commit: &str) -> bool {
    position.source.heads.iter().rev().skip_while(|head| *head != later).any(|head| head == commit)
}

fn pairs_of(fleet: &Fleet, bundle: &Bundle, revision: &Revision) -> BTreeMap<u32, Pair> {
    fleet.delivery().retained_pairs(bundle, GoalId::Revision(revision.id))
}
