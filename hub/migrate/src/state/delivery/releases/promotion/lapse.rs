//! A proof lapses while more clusters of its stage fail on the commit than the failure budget allows. From level 11.
//!
//! | staging | production, with commit A |
//! |---|---|
//! | proves A | starts |
//! | crashes on A | waits |
//! | gets the fix B | still waits, because A has not recovered |
//! | proves B | replaces A with B |

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Bits;
use roaring::RoaringBitmap;

use super::{Candidate, Outcome, Stage};
use crate::state::delivery::{DeliveryHandler, legacy};
use crate::state::{Bundle, Delivery};

/// The first apply rules under which a repaired object that breaks again is `Failing`, and no longer "already broken".
const REPAIR_RULES: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LapsedProof<'a> {
    /// The full name of the previous stage.
    pub stage: &'a str,
    /// False once that stage has gone on to another commit.
    pub can_recover: bool,
}

impl Delivery {
    /// The lapse of the proof behind a stage's goal. A hotfix needs no proof, nor does a goal that the stage has proven itself.
    pub(crate) fn lapsed_proof<'a>(&'a self, bundle: &'a Bundle) -> Option<LapsedProof<'a>> {
        bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback)?;
        let current = bundle
            .current_candidate()
            .filter(|current| current.outcome != Outcome::Proven && current.hotfix.is_none())?;
        lapse_of(self, bundle, current)
    }

    /// Like [`Self::lapsed_proof`], if that holds any cluster.
    pub(crate) fn awaited_proof<'a>(&'a self, bundle: &'a Bundle) -> Option<LapsedProof<'a>> {
        let lapse = self.lapsed_proof(bundle)?;
        let rollout = bundle.rollout.as_ref()?;
        let off_goal = bundle.goals.in_force.changed_keys(&bundle.assignments.pairs).collect();
        (!rollout.without_exempt(&off_goal).is_subset(&rollout.skipped.0)).then_some(lapse)
    }
}

pub(in crate::state::delivery) fn lapse_of<'a>(
    delivery: &'a Delivery,
    bundle: &'a Bundle,
    candidate: &'a Candidate,
) -> Option<LapsedProof<'a>> {
    let parent = delivery.ancestors(bundle, candidate).next()?;
    let previous = parent.bundle;
    previous.goals.has_lapsed(parent.candidate).then(|| {
        let current = previous.current_candidate();
        let can_recover = current.is_some_and(|current| !current.failed_later.is_empty());
        LapsedProof { stage: parent.name, can_recover }
    })
}

/// The bundle's stage with the failures and recoveries of its proven candidates; `None` if there is nothing new.
pub(in crate::state::delivery) fn stage_with_later_failures(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &Bundle,
) -> Option<Arc<Stage>> {
    let has_old_spoke = |cluster: &u32| {
        handler.membership.by_number(*cluster).is_some_and(|(_, known)| known.supported_rules() < REPAIR_RULES)
    };
    let guessed = legacy::records::broken_again(bundle).into_iter().filter(has_old_spoke).collect();
    stage_with_failures(handler, name, bundle, guessed)
}

/// `guessed` are the clusters that count as failing although their spokes do not say so.
pub(in crate::state::delivery) fn stage_with_failures(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &Bundle,
    guessed: RoaringBitmap,
) -> Option<Arc<Stage>> {
    let stage = bundle.goals.stage.as_deref()?;
    let failing = bundle.failing() | bundle.reports.apply_failed() | guessed;
    let troubled = stage.candidates.iter().fold(failing.clone(), |all, candidate| all | &candidate.failed_later.0);
    if troubled.is_empty() || handler.delivery.bundles.values().all(|other| other.goals.promoted_from() != Some(name)) {
        return None;
    }
    let mut left_out = bundle.rollout.as_ref().map(|rollout| rollout.skipped.0.clone()).unwrap_or_default();
    // A cluster that has missed no rollout runs every proven commit since the one that last changed it.
    let mut by_commit: BTreeMap<&str, RoaringBitmap> = BTreeMap::new();
    for cluster in troubled {
        let is_observing = handler.membership.by_number(cluster).is_none_or(|(_, known)| known.observing);
        if is_observing || !bundle.goals.in_force.contains_key(&cluster) {
            left_out.insert(cluster);
        } else if (bundle.has_goal(cluster)
            || bundle.proofs.proven.get(&cluster) == bundle.assignments.pairs.get(&cluster))
            && let Some(commit) = handler.delivery.assigned_commit(bundle, cluster)
        {
            by_commit.entry(commit).or_default().insert(cluster);
        }
    }
    let passing = bundle.passing();
    let mut changed: Option<Stage> = None;
    for (index, candidate) in
        stage.candidates.iter().enumerate().filter(|(_, candidate)| candidate.outcome == Outcome::Proven)
    {
        let mut failed = candidate.failed_later.0.clone();
        for (commit, clusters) in &by_commit {
            if handler.sources.commit_order(name, commit, candidate.commit()).is_le() {
                failed = (failed - (clusters & &passing)) | (clusters & &failing);
            }
        }
        failed -= &left_out;
        if failed != candidate.failed_later.0 {
            changed.get_or_insert_with(|| stage.clone()).candidates.get_mut(index)?.failed_later = Bits(failed);
        }
    }
    changed.map(Arc::new)
}
