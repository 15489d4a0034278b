//! The message for a release that has failed where it had passed: in the previous stage, or at an earlier wave's metric gate.

use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, LapsedProof};
use hub_desired::waves::wave_label;
use proto_model::{Digest, Health};

use super::message::{Message, advice};

/// Set while a rollout waits for that.
pub(crate) fn awaited(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    bundle.rollout.as_ref().filter(|rollout| rollout.state == State::Running)?;
    describe(name, bundle, fleet.delivery().awaited_proof(bundle))
}

/// For the review of a rollout. A cluster that has stopped working holds nothing until it counts as failing.
#[must_use]
pub fn lapse_warning(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<String> {
    if let Some(lapse) = awaited(fleet, name, bundle) {
        return Some(format!("warning: {lapse}"));
    }
    bundle.rollout.as_ref().filter(|rollout| rollout.is_in_progress() && !rollout.is_rollback)?;
    let stage = bundle.goals.promoted_from()?;
    let previous = fleet.bundles().get(stage)?;
    let proof = previous.rollout.as_ref().filter(|rollout| rollout.state == State::Done)?;
    let is_same_commit = Some(previous.current_candidate()?.number) == bundle.current_candidate()?.upstream;
    let idle = previous.without_evidence() - &*previous.reports.with_health(Health::Degraded);
    let unready = &proof.moved.0 - &proof.skipped.0 - previous.passing() - idle;
    let has_unready = unready.iter().any(|cluster| previous.goal().contains_key(&cluster));
    (is_same_commit && has_unready)
        .then(|| format!("warning: {stage} has proven this commit, but is not ready now; see `drover status {stage}`"))
}

/// Set if a rollback's target was failing when the stage left it.
pub(super) fn rollback_warning(bundle: &Bundle, to: &Digest) -> Option<String> {
    let mut candidates = bundle.goals.stage().as_ref()?.candidates.iter();
    let failed = candidates.find(|candidate| candidate.revisions.contains(to) && !candidate.failed_later.is_empty())?;
    Some(format!(
        "warning: commit {:.8} failed in this stage after its rollout, and did not recover; --to names an older commit",
        failed.commit()
    ))
}

pub(super) fn describe(name: &str, bundle: &Bundle, proof: Option<LapsedProof<'_>>) -> Option<Message> {
    let rollout = bundle.rollout.as_deref()?;
    let Some(LapsedProof { stage, can_recover }) = proof else {
        let (group, breach) = rollout.lapsed_gate()?;
        let cause = format!("{} has passed, but since then its {}", wave_label(&rollout.policy, group), breach.reason);
        return Some(Message::new(cause).advise(advice(
            "the rollout waits for a recovery, a rollback or a fix; ",
            format!("drover rollout expedite {name}"),
            " goes on anyway",
        )));
    };
    let commit = bundle.current_candidate()?.commit();
    let message = if can_recover {
        Message::new(format!("commit {commit:.8} has begun to fail in {stage} since it passed there")).advise_command(
            "the rollout waits for a recovery, a rollback or a fix; see ",
            format!("drover status {stage}"),
        )
    } else {
        Message::new(format!("commit {commit:.8} was failing in {stage} when another replaced it there"))
            .detail(&format!("the rollout waits until {stage} has proven a fix"))
    };
    Some(if bundle.can_approve_by_commit(commit) {
        message.advise(advice(
            "",
            format!("drover rollout hotfix {name} --commit {commit:.10} --reason TEXT"),
            " goes on anyway",
        ))
    } else {
        message
    })
}
