//! Operator actions on a later stage: the promotion of a named commit, and hotfixes.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::waves::WaveGroup;

use super::{Candidate, Outcome};
use crate::limits;
use crate::state::command::RolloutAction;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::releases::promotion::advance::{is_force_pushed, promote};
use crate::state::delivery::releases::promotion::eligibility::is_eligible;
use crate::state::delivery::releases::reverted_commits::accept_reverted;
use crate::state::delivery::restores::evidence::confirm_after_recovery;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, Delivery, Refused, results};

/// A promotion does not lift the block on content that has failed in the stage itself. The commit still becomes the
/// goal, because only that can be retried.
///
/// A rollout that has started is not blocked, even if its goal has since lost the cluster that made it count as a fix.
fn is_blocked(delivery: &Delivery, name: &str) -> bool {
    delivery.bundles.get(name).is_some_and(|bundle| {
        let release = bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback);
        let has_started = release.is_some_and(|rollout| matches!(rollout.state, State::Running | State::Paused(_)));
        !has_started && delivery.is_rejected(bundle, bundle.goals.wanted().0)
    })
}

/// Starts an eligible commit unless it is the current one, and approves a wave.
pub(in crate::state::delivery) fn promote_commit(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    commit: &str,
    wave: Option<u32>,
    by: Attribution,
    groups: &[String],
) -> Result<String, Refused> {
    let bundle = handler.delivery.bundle_or_new(name);
    let named = promotable(handler, name, &bundle, commit)?;
    let promoted = bundle.goals.stage.as_ref().map(|stage| stage.promoted);
    let is_current = !bundle.is_withdrawn() && named.iter().any(|candidate| Some(candidate.number) == promoted);
    if !is_current {
        let Some(candidate) = named.iter().rfind(|candidate| is_eligible(handler.delivery, &bundle, candidate)) else {
            let cause = named
                .last()
                .map(|newest| handler.delivery.describe_eligibility(name, &bundle, newest))
                .unwrap_or_default();
            return Err(Refused::Invalid(format!(
                "commit {commit:.8} is not eligible for {name}: {cause}; name an eligible commit, or deploy this one \
                     as a hotfix"
            )));
        };
        if is_behind(&bundle, candidate) {
            return Ok(results::already_deployed(name, format_args!("{commit:.8}")));
        }
        choose(handler, name, &bundle, candidate, None);
    }
    accept_reverted(handler, name);
    // A commit with the same content leaves a failed rollout as it is.
    let rollout = handler.delivery.bundles.get(name).and_then(|bundle| bundle.rollout.as_ref());
    let has_failed = rollout.is_some_and(|rollout| matches!(rollout.state, State::Failed(_)));
    if is_blocked(handler.delivery, name) || has_failed && !is_current {
        return Ok(results::promoted_but_blocked(name, format_args!("{commit:.8}")));
    }
    if let Some(bundle) = handler.delivery.bundles.get_mut(name) {
        confirm_after_recovery(Arc::make_mut(bundle));
    }
    let rollout = handler.delivery.bundles.get_mut(name).and_then(|bundle| Arc::make_mut(bundle).rollout.as_mut());
    if let Some(rollout) = rollout.filter(|rollout| rollout.is_in_progress())
        && let Some(wave) = wave.or_else(|| wave_to_approve(rollout))
    {
        if wave as usize > rollout.policy.waves.len() {
            return Err(Refused::Invalid(format!("the rollout policy has no wave {}", u64::from(wave) + 1)));
        }
        if let Some(incomplete) = Arc::make_mut(rollout).approve(name, wave, by, groups).map_err(Refused::Invalid)? {
            return Ok(incomplete);
        }
        if is_current {
            return Ok(results::wave_approved(name, wave + 1));
        }
    }
    Ok(results::promoted(name, format_args!("{commit:.8}")))
}

/// Starts a commit whatever the earlier stages have done with it.
pub(in crate::state::delivery) fn hotfix(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    commit: &str,
    by: Attribution,
) -> Result<String, Refused> {
    if by.reason.trim().is_empty() {
        return Err(Refused::Invalid("a hotfix needs a reason for the audit log; pass --reason".into()));
    }
    let bundle = handler.delivery.bundle_or_new(name);
    if let Some(candidate) = promotable(handler, name, &bundle, commit)?.pop() {
        if is_behind(&bundle, candidate) {
            return Ok(results::already_deployed(name, format_args!("{commit:.8}")));
        }
        choose(handler, name, &bundle, candidate, Some(by));
        accept_reverted(handler, name);
        if let Some(rollout) =
            handler.delivery.bundles.get_mut(name).and_then(|bundle| Arc::make_mut(bundle).rollout.as_mut())
        {
            Arc::make_mut(rollout).passed_gates.retain(|passed| passed.breach.is_none());
        }
    }
    if is_blocked(handler.delivery, name) {
        return Ok(results::promoted_but_blocked(name, format_args!("{commit:.8}")));
    }
    Ok(results::hotfix_started(name, format_args!("{commit:.8}")))
}

/// Lets the other actions treat the next candidate as a queued goal. Returns a result if nothing is left to do.
pub(in crate::state::delivery) fn prepare_stage_action(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    action: &RolloutAction,
) -> Result<Option<String>, Refused> {
    let Some(bundle) = handler.delivery.bundles.get(name).cloned() else { return Ok(None) };
    match (action, handler.delivery.next_candidate(&bundle)) {
        (RolloutAction::Retry { .. }, _) if !bundle.is_rolling_back() => {
            if is_force_pushed(&bundle) {
                return Err(Refused::Invalid(
                    "a force-push replaced this commit; `drover get stages` lists the commits that can be deployed"
                        .into(),
                ));
            }
            if let Some(earlier) = handler.delivery.withdrawn_by(&bundle) {
                return Err(Refused::Invalid(format!(
                    "this commit was rolled back in {earlier}; push a fix, retry it there first, or deploy it as a \
                         hotfix"
                )));
            }
        }
        (RolloutAction::Unpin | RolloutAction::Supersede, Some(next)) => {
            promote(handler, name, &bundle, next);
            let is_done = *action == RolloutAction::Supersede && !bundle.is_held_back();
            return Ok(is_done.then(|| results::superseded(name)));
        }
        _ => {}
    }
    Ok(None)
}

/// The candidates of a commit, of which there is at least one.
pub(in crate::state::delivery) fn promotable<'a>(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &'a Bundle,
    commit: &str,
) -> Result<Vec<&'a Candidate>, Refused> {
    let named = with_commit(bundle, commit);
    let ids = named.iter().flat_map(|candidate| &candidate.commits);
    let ids: BTreeSet<&String> = ids.filter(|id| id.starts_with(&commit.to_ascii_lowercase())).collect();
    Err(Refused::Invalid(if bundle.goals.promoted_from().is_none() {
        format!("bundle {name} has no promotedFrom, so it follows Git without a promotion")
    } else if handler.recovery.pending().is_some() {
        "the hub was recovered and does not deploy yet; see `drover hub status`".into()
    } else if bundle.goals.pinned.is_some() {
        format!("bundle {name} is pinned to a release; run `drover rollback {name} --unpin` first")
    } else if bundle.is_held_back() {
        format!("bundle {name} is rolling back; wait for that, or run `drover rollout abort {name}`")
    } else if commit.len() < 7 || ids.len() > 1 {
        format!("{commit:?} does not identify one commit; give more digits, at least 7")
    } else if named.is_empty() && is_unrendered_head(handler, name, bundle, commit) {
        format!(
            "commit {commit:.8} is not a candidate for {name} yet, because the bundle is still rendering for some clusters \
                 or has a defect; `drover status {name}` shows which, so repeat this command once it shows neither"
        )
    } else if named.is_empty() {
        format!(
            "commit {commit:.8} is not a candidate for {name}; name a commit that the hub has fetched as the head \
                 and rendered. It keeps {} of them, and none older than the deployed one",
            limits::CANDIDATES_KEPT
        )
    } else {
        return Ok(named);
    }))
}

fn is_unrendered_head(handler: &DeliveryHandler<'_>, name: &str, bundle: &Bundle, commit: &str) -> bool {
    let head = handler.sources.source_of(name).and_then(|source| source.head.as_ref());
    bundle.goals.stage.as_ref().is_some_and(|stage| stage.is_held)
        && head.is_some_and(|head| head.commit.starts_with(commit))
}

fn choose(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    bundle: &Bundle,
    candidate: &Candidate,
    hotfix: Option<Attribution>,
) {
    promote(handler, name, bundle, candidate);
    if let Some(chosen) = handler.stage_mut(name).and_then(|stage| stage.get_mut(candidate.number)) {
        (chosen.is_chosen, chosen.hotfix) = (true, hotfix);
    }
}

/// Whether the stage has finished this candidate, and a newer one has not begun.
pub(in crate::state::delivery) fn is_behind(bundle: &Bundle, candidate: &Candidate) -> bool {
    let is_deployed = |stage: &super::Stage| stage.deployed == candidate.number && stage.promoted > candidate.number;
    candidate.outcome == Outcome::Proven && bundle.goals.stage.as_deref().is_some_and(is_deployed)
}

/// Oldest first. A commit has several candidates if clusters changed while it was the head.
fn with_commit<'a>(bundle: &'a Bundle, commit: &str) -> Vec<&'a Candidate> {
    let (Some(stage), commit) = (&bundle.goals.stage, commit.to_ascii_lowercase()) else { return Vec::new() };
    let open =
        stage.candidates.iter().filter(|candidate| candidate.content.is_some() && candidate.number >= stage.deployed);
    open.filter(|candidate| candidate.has_commit(&commit)).collect()
}

/// The wave that awaits approval, or else the first that will. Repeating a request approves no further wave in advance.
pub(in crate::state::delivery) fn wave_to_approve(rollout: &Rollout) -> Option<u32> {
    if rollout.is_awaiting_approval() {
        return rollout.current.as_ref().map(|group| group.wave);
    }
    let first = rollout.current.as_ref().map_or(0, |group| group.wave);
    let mut waves = first..u32::try_from(rollout.policy.waves.len()).ok()?;
    let next = waves.find(|wave| rollout.needs_approval(&WaveGroup { wave: *wave, group: String::new() }));
    next.filter(|_| rollout.approved.is_empty() && rollout.state == State::Running)
}
