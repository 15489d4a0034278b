//! Finds the revision that an operator names for a rollback, and describes what the clusters would get.
//!
//! **Invariant:** a target is restored exactly or refused. Variables are never guessed.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryView;
use crate::state::delivery::decisions::rollbacks;
use crate::state::delivery::releases::without_revision::find_old_release;
use crate::state::delivery::restores::recalled::has_lost_rollback;
use crate::state::{Bundle, ClusterId, Delivery, PairId, Revision};

/// As in Git. A shorter number is never taken for the start of a hash alone.
const HASH_DIGITS_MIN: usize = 4;

/// The content that a rollback would deploy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RollbackTarget {
    /// The revision, or the release if it has none.
    pub id: Digest,
    pub release: Digest,
    /// Empty if unknown.
    pub commit: String,
    /// The new goal, by cluster.
    pub pairs: Vec<(ClusterId, Pair)>,
    /// Clusters that keep what they have, because the target has nothing for them.
    pub stranded: RoaringBitmap,
    /// Clusters that keep what they have, because the target neither ran there nor passed their wave. Those with a newer
    /// revision are also in `stranded`.
    pub unreached: RoaringBitmap,
    /// Clusters that keep what they have, because the target failed there or cut them off.
    pub spared: RoaringBitmap,
    /// Clusters that get an earlier revision for either of those causes, by its commit.
    pub further_back: BTreeMap<String, RoaringBitmap>,
    /// Clusters that get newer content than they have, because they had missed the target.
    pub(in crate::state::delivery) updated: RoaringBitmap,
    /// Whether the target has run in every cluster, or has passed its wave.
    pub(in crate::state::delivery) is_cleared_everywhere: bool,
}

impl RollbackTarget {
    /// Without clusters.
    pub(in crate::state::delivery) fn of(id: Digest, release: Digest, commit: &str) -> Self {
        Self { id, release, commit: commit.into(), is_cleared_everywhere: true, ..Self::default() }
    }

    /// Whether no cluster would get the release that the rollback is named after.
    fn reaches_none(&self) -> bool {
        let others = self.further_back.values().fold(&self.unreached | &self.stranded, |all, clusters| all | clusters);
        !self.is_cleared_everywhere && self.pairs.iter().all(|(cluster, _)| others.contains(*cluster))
    }
}

/// The clusters that would change to a pair which has failed there.
pub(in crate::state::delivery) fn failed_before(
    delivery: &Delivery,
    bundle: &Bundle,
    pairs: &[(ClusterId, Pair)],
) -> RoaringBitmap {
    let has_failed = |(cluster, pair): &&(ClusterId, Pair)| {
        // A site that has undone the pair by itself is still assigned it.
        let is_change = |number: &PairId| {
            bundle.assignments.pairs.get(cluster) != Some(number) || bundle.reports.reverted().contains(*cluster)
        };
        let number = delivery.pairs.number(pair).filter(is_change);
        number.is_some_and(|number| bundle.proofs.track_record.has_failed(*cluster, number))
    };
    pairs.iter().filter(has_failed).map(|(cluster, _)| *cluster).collect()
}

fn have_same_goal(delivery: &Delivery, bundle: &Bundle, one: &Revision, other: &Revision) -> bool {
    let pairs = |revision: &Revision| {
        delivery.goal_at(bundle, &revision.id).into_iter().flatten().map(|(cluster, (pair, _))| (cluster, pair))
    };
    one.id == other.id || one.release == other.release && pairs(one).eq(pairs(other))
}

impl<'a> DeliveryView<'a> {
    pub(in crate::state) fn find_rollback_target(&self, bundle: &'a Bundle, text: &str) -> Result<Digest, String> {
        if bundle.rollout.is_none() {
            return Err(bundle.goals.without_rollout().into());
        }
        let typed = text.trim().to_ascii_lowercase();
        let text = numbered_rollout(bundle, &typed)?.map_or_else(|| typed.clone(), |id| id.to_string());
        let found = if text.is_empty() { self.previous_revision(bundle) } else { self.find_revision(bundle, &text)? };
        if text.is_empty() {
            self.check_default_after_recovery(bundle, found)?;
            check_default_is_in_git(bundle, found)?;
        }
        // The old name hands nothing over while it is pinned or busy.
        if let Some((old, _)) = self
            .delivery
            .renamed_from(bundle)
            .find(|(_, old)| text.is_empty() && found.is_none() || old.goals.queued.is_some())
        {
            return Err(format!(
                "clusters still run this bundle as {old}; roll that back with `drover rollback {old}`"
            ));
        }
        let before_transfer =
            || bundle.past.revision_before_first_transfer().filter(|origin| origin.commit.starts_with(&text));
        let Some(revision) = found.or_else(before_transfer) else {
            if text.is_empty() && bundle.assignments.pairs.is_empty() {
                return Err(
                    match bundle.proofs.withdrawal.as_ref().and_then(|withdrawal| withdrawal.origin.as_ref()) {
                        Some(old) => {
                            format!(
                                "clusters still run its objects in {old}; roll that back with `drover rollback {old}`"
                            )
                        }
                        None => "no cluster has been assigned the bundle yet, so there is nothing to roll back".into(),
                    },
                );
            }
            if text != typed && bundle.past.revisions.iter().any(|revision| revision.id.to_string() == text) {
                return Err(format!("rollout {typed} reached no cluster, or removed the bundle; name another one"));
            }
            return find_old_release(self.delivery, bundle, &text);
        };
        if !text.is_empty() && self.rollback_target(bundle, &revision.id).is_some_and(|target| target.reaches_none()) {
            return Err(format!(
                "no cluster can return to {typed}: the history has no record that it ran in one or passed its wave; \
                 name an earlier release, or deploy it through Git"
            ));
        }
        Ok(revision.id)
    }

    /// A recovered hub must not count back from a release that the clusters have left already.
    fn check_default_after_recovery(&self, bundle: &Bundle, found: Option<&Revision>) -> Result<(), String> {
        let has_reported = |cluster: &ClusterId| {
            self.membership.by_number(*cluster).is_some_and(|(_, one)| self.header.is_resynced(one))
        };
        let is_unread = bundle.goals.stale && bundle.goals.promoted_from().is_none();
        if bundle.proofs.recalled().is_some()
            && !bundle.assigned().is_empty()
            && (is_unread || !bundle.assigned().keys().any(has_reported))
        {
            return Err(
                "the restored hub does not know yet what the clusters run and what Git asks for; wait until they \
                        have reported, or name a release with --to"
                    .into(),
            );
        }
        if has_lost_rollback(bundle)
            && (found.is_none() || bundle.is_rolling_back())
            && last_rollback_target(bundle).is_none()
        {
            let certainty = if bundle.may_be_rolled_back() { "may have" } else { "have" };
            return Err(format!(
                "the clusters {certainty} been rolled back already, to a release that the restored hub does not know; they \
                 keep it until you push a fix. To go further back, name a release with --to"
            ));
        }
        Ok(())
    }

    fn previous_revision(&self, bundle: &'a Bundle) -> Option<&'a Revision> {
        let last = last_rollback_target(bundle);
        // An automatic rollback can return to a revision that still lacks its approval.
        let is_repeated = |target: &&Revision| {
            bundle.goals.pinned.is_some()
                || bundle.past.revisions.completed().any(|completed| completed.id == target.id)
        };
        let Some(repeated) = last.filter(is_repeated) else {
            return rollbacks::default_ceiling(self, bundle).or(last);
        };
        if bundle.goals.pinned.is_some() {
            return Some(repeated);
        }
        // The automatic rollback has left clusters of earlier waves alone, and they may have had a later good release.
        let position = |revision: &Revision| bundle.past.revisions.iter().position(|one| one.id == revision.id);
        let later = rollbacks::default_ceiling(self, bundle).filter(|one| position(one) > position(repeated));
        later.or(Some(repeated))
    }

    fn find_revision(&self, bundle: &'a Bundle, text: &str) -> Result<Option<&'a Revision>, String> {
        let revisions = &bundle.past.revisions;
        let matches = |digest: &Digest| digest.to_string().starts_with(text);
        // Leave out the removal of the bundle, and a goal that is only queued: no cluster has run it.
        let rollouts = bundle.past.rollouts.iter().map(|record| (record.revision, &record.commit, record.release));
        let rollouts: Vec<_> =
            rollouts.chain(bundle.rollout.iter().map(|one| (one.revision, &one.commit, one.release))).collect();
        // A later stage passes over commits that nobody approved.
        let has_started = |id: Option<Digest>| {
            bundle.goals.promoted_from().is_none()
                || bundle.past.rollouts.iter().any(|record| record.revision == id && record.moved > 0)
                || bundle.rollout.iter().any(|one| one.revision == id && !one.moved.is_empty())
        };
        let has_run = |revision: &&Revision| {
            let is_used = rollouts.iter().any(|(id, ..)| *id == Some(revision.id)) && has_started(Some(revision.id))
                || revisions.completed().any(|completed| completed.id == revision.id);
            is_used && revision.release != Digest::default()
        };
        // A cluster that joins starts a rollout of the same revision, under a later commit and maybe another digest.
        let names = |revision: &'a Revision| {
            let own = rollouts.iter().filter(move |(id, ..)| *id == Some(revision.id));
            own.map(|(_, commit, release)| (*commit, *release)).chain([(&revision.commit, revision.release)])
        };
        let commits_of = |revision| names(revision).map(|(commit, _)| commit).filter(|commit| commit.starts_with(text));
        let releases_of = |revision| names(revision).map(|(_, release)| release).filter(matches);
        let candidates = || revisions.iter().rev().filter(has_run);
        let commits: BTreeSet<&String> = candidates().flat_map(commits_of).collect();
        let releases: BTreeSet<Digest> = candidates().flat_map(releases_of).collect();
        if commits.len() + releases.len() > 1 {
            return Err(format!("{text} matches several releases or commits; give more characters"));
        }
        // One commit has several revisions if a cluster's labels changed while it was the head.
        let is_named =
            |revision: &&'a Revision| commits_of(*revision).next().is_some() || revision.id.to_string() == text;
        if let Some(found) = candidates().find(is_named) {
            return Ok(Some(found));
        }
        let same: Vec<&Revision> = candidates().filter(|revision| releases_of(*revision).next().is_some()).collect();
        let Some(newest) = same.first() else { return Ok(None) };
        let previous = self.previous_revision(bundle).filter(|previous| same.iter().any(|one| one.id == previous.id));
        if previous.is_some() || same.iter().all(|other| have_same_goal(self.delivery, bundle, newest, other)) {
            return Ok(previous.or(Some(newest)));
        }
        let commits: Vec<String> = same.iter().map(|revision| format!("{:.8}", revision.commit)).collect();
        Err(format!(
            "release {} was deployed with different variables by the commits {}; name one of them",
            newest.release.short(),
            commits.join(", ")
        ))
    }

    pub(in crate::state) fn rollback_target(&self, bundle: &Bundle, to: &Digest) -> Option<RollbackTarget> {
        rollbacks::manual(self, bundle, to)
    }
}

impl Bundle {
    /// The clusters that a rollback may change: those that have or should have the bundle, and those that the current
    /// rollout removed it from. Where Git removed it earlier, the source may no longer be allowed to deploy.
    #[must_use]
    pub(crate) fn rollback_clusters(&self) -> RoaringBitmap {
        let updated = self.rollout.iter().flat_map(|rollout| rollout.previous_pairs.keys());
        let all = self.goals.wanted().0.keys().chain(self.assignments.pairs.keys()).chain(updated).copied();
        all.filter(|cluster| !self.goals.is_in_other_stage(*cluster)).collect()
    }
}

/// A force-push may have removed a bad release, or only have reworded a good one's commit. Only the operator knows which.
fn check_default_is_in_git(bundle: &Bundle, found: Option<&Revision>) -> Result<(), String> {
    match found.filter(|revision| revision.is_force_pushed && bundle.goals.pinned.is_none()) {
        Some(Revision { commit, .. }) => Err(format!(
            "a force-push has removed the previous release's commit {commit:.8} from the branch; name another release \
             with --to (`drover history` lists them), or add `--to {commit:.8}` to return to that one anyway"
        )),
        None => Ok(()),
    }
}

/// The revision or release of the rollout that `drover history` lists under a number; `None` if `text` is a hash.
fn numbered_rollout(bundle: &Bundle, text: &str) -> Result<Option<Digest>, String> {
    let Some(number) = text.parse::<u64>().ok().filter(|number| number.to_string() == text) else {
        return Ok(None);
    };
    let past = bundle.past.rollouts.iter().map(|one| (one.number, one.revision, one.release, &one.commit));
    let current = bundle.rollout.iter().map(|one| (one.number, one.revision, one.release, &one.commit));
    let rollouts = Vec::from_iter(past.chain(current));
    let Some(&(_, revision, release, commit)) = rollouts.iter().rfind(|(own, ..)| *own == number) else {
        if text.len() < HASH_DIGITS_MIN {
            return Err(format!("the history has no rollout {text}; `drover history` lists the rollouts"));
        }
        return Ok(None);
    };
    for (other, other_revision, other_release, other_commit) in rollouts {
        let rival = if (other_revision, other_release) == (revision, release) {
            continue;
        } else if other == number {
            format!("the number of a rollout under the bundle's former name, of commit {other_commit:.8}")
        } else if other_commit.starts_with(text) {
            format!("the start of commit {other_commit:.8}, of rollout {other}")
        } else if other_release.to_string().starts_with(text) {
            format!("the start of release {}, of rollout {other}", other_release.short())
        } else {
            continue;
        };
        return Err(format!(
            "{text} is both rollout {text}, of commit {commit:.8}, and {rival}; name the commit or release instead"
        ));
    }
    Ok(Some(revision.unwrap_or(release)))
}

/// While Git still asks for what a rollback has undone, the command repeats that rollback instead of going further back.
fn last_rollback_target(bundle: &Bundle) -> Option<&Revision> {
    let rollout = bundle.rollout.as_ref()?;
    let current = rollout.revision.filter(|_| rollout.is_rollback).and_then(|id| bundle.past.revisions.get(&id));
    let ended = bundle.past.rollouts.back().filter(|last| last.is_rollback && rollout.state.is_refused());
    current.or_else(|| bundle.past.revisions.get(&ended?.revision?))
}
