//! Rolls back to releases that were recorded without a revision, before 0.2.0.
//!
//! Such a release has variants but no variables. A cluster gets its earlier pair if that is still known, and otherwise
//! the release's variant with its current variables. The operator's request is refused where that would be a guess.

use std::collections::BTreeSet;

use hub_desired::goal::Pair;
use proto_model::Digest;

use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Delivery, PairId, Release, RollbackTarget};

const NO_EARLIER_RELEASE: &str = "the history has no earlier release to roll back to";

impl Delivery {
    /// The pairs for a release without a revision: a cluster's earlier pair if that is still known, otherwise the
    /// release's variant with the current variables.
    pub(in crate::state) fn rollback_pairs(&self, bundle: &Bundle, release: &Release) -> Vec<(ClusterId, Pair)> {
        let back = |(cluster, pair): (&ClusterId, &PairId)| {
            let was = release.clusters.iter().find(|(_, clusters)| clusters.contains(*cluster));
            // A cluster that joined later gets the release's variant if there is only one, and otherwise keeps its
            // assignment.
            let only = release.variants.first().filter(|_| release.variants.len() == 1);
            let now = self.pairs.pair(*pair)?;
            let Some(variant) = was.map(|(variant, _)| variant).or(only) else {
                return Some((*cluster, self.pairs.pair(*bundle.assignments.pairs.get(cluster)?)?));
            };
            let before = bundle.rollout.as_ref().and_then(|rollout| rollout.previous_pairs.get(cluster)?.as_ref());
            let known = before
                .into_iter()
                .chain(bundle.proofs.proven.get(cluster))
                .chain(bundle.assignments.pairs.get(cluster));
            let known = known.filter_map(|pair| self.pairs.pair(*pair)).find(|pair| pair.variant == *variant);
            Some((*cluster, known.unwrap_or(Pair { variant: *variant, ..now })))
        };
        bundle.goals.wanted().0.iter().filter_map(back).collect()
    }
}

pub(in crate::state::delivery) fn target_without_revision(
    delivery: &Delivery,
    bundle: &Bundle,
    to: &Digest,
) -> Option<RollbackTarget> {
    let release = bundle.past.retained_release(to)?;
    Some(RollbackTarget {
        pairs: delivery.rollback_pairs(bundle, release),
        ..RollbackTarget::of(*to, *to, &release.commit)
    })
}

/// Finds a release that was recorded without a revision.
pub(in crate::state::delivery) fn find_old_release(
    delivery: &Delivery,
    bundle: &Bundle,
    text: &str,
) -> Result<Digest, String> {
    let to = bundle.find_release(text)?;
    let revisions = &bundle.past.revisions;
    let first = bundle.past.releases.iter().find(|release| release.release == to);
    if !revisions.is_empty() && first.is_none_or(|release| release.at_unix_millis > revisions.since_unix_millis) {
        return Err(match text {
            "" if bundle
                .rollout
                .as_ref()
                .is_some_and(|rollout| rollout.is_in_progress() && rollout.moved.is_empty()) =>
            {
                format!(
                    "{NO_EARLIER_RELEASE}, and the current rollout has updated no cluster; stop it with `drover rollout abort`"
                )
            }
            "" => NO_EARLIER_RELEASE.into(),
            _ => format!(
                "{text} has no rollout in the history that reached a cluster; `drover history` lists the available commits"
            ),
        });
    }
    let release = bundle.past.retained_release(&to).ok_or(NO_EARLIER_RELEASE)?;
    // Until the fleet has revisions, the current rollout still knows what it replaced.
    let rollout =
        bundle.rollout.as_deref().filter(|rollout| text.is_empty() && revisions.is_empty() && !rollout.is_rollback);
    let replaced = |cluster: ClusterId| match rollout.map(|rollout| (rollout, rollout.previous_pairs.get(&cluster))) {
        Some((_, Some(previous))) => delivery.pair_of(*previous),
        Some((rollout, None)) if rollout.previous_pairs.values().any(Option::is_some) => {
            delivery.assigned(bundle, cluster)
        }
        _ => None,
    };
    let is_exact = |(cluster, pair): &(ClusterId, Pair)| !pair.has_variables() || replaced(*cluster) == Some(*pair);
    if delivery.rollback_pairs(bundle, release).iter().all(is_exact) {
        return Ok(to);
    }
    Err(format!(
        "{} was recorded by an older version of Drover, without its variables, so it cannot be restored; revert to \
             it in Git instead",
        if text.is_empty() { "the previous release" } else { text }
    ))
}

impl Bundle {
    /// Finds a retained release by a prefix of its digest or of a commit that produced it. An empty text selects the
    /// release before the current rollout, or the target of the current rollback.
    ///
    /// # Errors
    /// No release or several releases match. The text is meant for the operator.
    pub(crate) fn find_release(&self, text: &str) -> Result<Digest, String> {
        if text.is_empty() {
            let current = self.rollout.as_deref().ok_or(self.goals.without_rollout())?;
            let keeps_release = current.is_rollback || changes_only_variables(self, current);
            let same =
                Some(current.release).filter(|release| keeps_release && self.past.retained_release(release).is_some());
            let before = same.or_else(|| release_before(self, &current.release));
            return before.ok_or_else(|| "the history has no earlier release to roll back to".into());
        }
        let releases = self.past.releases.iter().map(|one| (one.release, &one.commit));
        let rollouts = self.past.rollouts.iter().map(|one| (one.release, &one.commit));
        let current = self.rollout.iter().map(|one| (one.release, &one.commit));
        let is_match =
            |(release, commit): &(Digest, &String)| release.to_string().starts_with(text) || commit.starts_with(text);
        // Exclude the empty release, which marks the bundle's removal.
        let matching = releases.chain(rollouts).chain(current).filter(is_match).map(|(release, _)| release);
        let found: BTreeSet<Digest> =
            matching.filter(|release| self.past.retained_release(release).is_some()).collect();
        match found.len() {
            0 => Err(format!(
                "no release or commit {text} is in the history; `drover history` lists the available releases"
            )),
            1 => found.into_iter().next().ok_or_else(String::new),
            _ => Err(format!("{text} matches several releases; give more characters")),
        }
    }
}

/// The last commit that produced a release; empty if the release is no longer retained.
pub(in crate::state::delivery) fn commit_of(bundle: &Bundle, release: &Digest) -> String {
    let found = bundle.past.releases.iter().rev().find(|one| one.release == *release);
    found.map(|one| one.commit.clone()).unwrap_or_default()
}

/// The default rollback target: the last release whose rollout completed, else the last one from before the bundle
/// had rollouts, else the last one that was tried. A release that was only queued never ran, so it does not
/// qualify.
fn release_before(bundle: &Bundle, current: &Digest) -> Option<Digest> {
    let is_kept = |release: &Digest| release != current && bundle.past.retained_release(release).is_some();
    let others = || bundle.past.rollouts.iter().rev().filter(|one| is_kept(&one.release));
    let completed = others().find(|one| one.state == State::Done).map(|one| one.release);
    let is_tried =
        |release: &Digest| release == current || bundle.past.rollouts.iter().any(|one| one.release == *release);
    let before_rollouts =
        || bundle.past.releases.iter().map(|one| one.release).take_while(|release| !is_tried(release));
    completed.or_else(|| before_rollouts().filter(is_kept).last()).or_else(|| others().next().map(|one| one.release))
}

/// Whether the rollout changes only the variables of the last completed release.
fn changes_only_variables(bundle: &Bundle, rollout: &Rollout) -> bool {
    let same = bundle.past.rollouts.iter().rev().take_while(|one| one.release == rollout.release && !one.is_rollback);
    rollout.previous_pairs.values().any(Option::is_some) && same.into_iter().any(|one| one.state == State::Done)
}
