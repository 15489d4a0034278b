//! Promotes a named commit, or starts a hotfix, below level 12.

use std::sync::Arc;

use crate::state::command::RolloutAction;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::legacy::actions::accept_reverted;
use crate::state::delivery::legacy::restores::confirm_after_recovery;
use crate::state::delivery::legacy::stages::promote;
use crate::state::delivery::releases::promotion::Candidate;
use crate::state::delivery::releases::promotion::actions::{is_behind, promotable, wave_to_approve};
use crate::state::delivery::releases::promotion::advance::is_force_pushed;
use crate::state::delivery::releases::promotion::eligibility::is_eligible;
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, Delivery, Refused, results};

fn is_blocked(delivery: &Delivery, name: &str) -> bool {
    delivery.bundles.get(name).is_some_and(|bundle| delivery.is_rejected(bundle, bundle.goals.wanted().0))
}

pub(super) fn promote_commit(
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
    let has_failed =
        rollout.is_some_and(|rollout| rollout.approval_scope.is_stored() && matches!(rollout.state, State::Failed(_)));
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

pub(super) fn hotfix(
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

pub(super) fn prepare_stage_action(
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
