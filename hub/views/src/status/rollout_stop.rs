//! Explains why a rollout has failed, was aborted or was rolled back. It reads only the replicated state.

use hub_core::state::Fleet;
use hub_delivery::facts::{Act, Bundle, journal};
use hub_releases::Moment;
use hub_releases::facts::{Clusters, Flag, Standing, Union, Verdict};
use hub_releases::obstacles::NoObstacles;
use hub_releases::policy::OnFailure;
use hub_releases::rules::holds::Hold;

use super::message::{Message, advice};
use super::problem;
use super::rollout_model::{Rollout, attribution};
use super::rollout_state::{Phase, RolloutState};
use super::rollout_wait::approval_command;
use super::words::attributed_to;

/// Why a rollout does not go on without a fix or an operator.
pub struct Stop {
    pub state: RolloutState,
    pub message: Message,
    /// Whether failed clusters caused it, not an operator.
    pub is_failure: bool,
    /// Set if a rollback followed: who requested it or what failed, as the end of a sentence.
    pub rollback_cause: Option<String>,
}

impl Stop {
    fn new(state: RolloutState, message: Message, is_failure: bool) -> Self {
        Self { state, message, is_failure, rollback_cause: None }
    }

    pub(super) fn advise(self, advice: Message) -> Self {
        Self { message: self.message.advise(advice), ..self }
    }
}

/// The places of a stage that its last rollback has not restored.
#[derive(Default)]
pub(super) struct Remainder {
    /// They run a rolled-back release, and have nothing to return to.
    pub(super) stranded: Clusters,
    /// They run one, and have yet to go back.
    pub(super) due: Clusters,
    /// They have gone back, and still have time to work.
    pub(super) updating: Clusters,
    /// They have gone back, and do not work.
    pub(super) unhealthy: Clusters,
}

impl Remainder {
    pub(super) fn of(rollout: Rollout<'_>) -> Self {
        let mut remainder = Self::default();
        let moment = Moment { now: 0, obstacles: &NoObstacles };
        for (hold, places) in hub_releases::not_returned(&rollout.delivery.rules, rollout.app, moment, rollout.stage) {
            *(if hold.is_some() { &mut remainder.due } else { &mut remainder.stranded }) |= places;
        }
        // Once a rollback is complete, a later crash is not its result.
        let is_complete = |record: &journal::Rollout| {
            !record.is_under_way() && record.rollback.as_ref().is_some_and(|rollback| rollback.unrestored == 0)
        };
        if !rollout.rollback().is_some_and(is_complete) {
            let own = &rollout.app.deployments;
            let returned = (own.flags.get(&Flag::Returned) & rollout.own.places()) - remainder.all();
            let failing = &returned & own.verdict.get(&Verdict::Failing);
            remainder.unhealthy = &failing - own.flags.get(&Flag::Patient);
            remainder.updating = ((returned & own.verdict.get(&Verdict::Starting)) | failing) - &remainder.unhealthy;
        }
        remainder
    }

    pub(super) fn all(&self) -> Clusters {
        [&self.stranded, &self.due, &self.updating, &self.unhealthy].union()
    }

    fn extent(&self) -> (RolloutState, &'static str) {
        let is_moving = !self.due.is_empty() || !self.updating.is_empty();
        match () {
            () if is_moving && self.unhealthy.is_empty() => (RolloutState::RollingBack, "being rolled back"),
            () if self.all().is_empty() => (RolloutState::RolledBack, "rolled back"),
            () => (RolloutState::Failed, "not fully rolled back"),
        }
    }
}

/// The stop of the rollout that lists show, with the way out.
#[must_use]
pub fn stop(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Stop> {
    let shown = Rollout::shown(fleet, bundle)?;
    let stop = stop_of(fleet, name, shown)?;
    let waiting = Rollout::current(fleet, bundle).filter(|current| current.release.number > shown.release.number);
    Some(match waiting {
        Some(waiting) if waiting.is_under_way() => {
            let words = format!("commit {:.8} does not revert it, and waits for ", waiting.commit());
            stop.advise(advice(words, approval_command(name, waiting), ""))
        }
        None if shown.mark().standing == Standing::Aborted && shown.withdrawn_upstream().is_none() => {
            stop.advise(abort_advice(name))
        }
        _ => stop,
    })
}

pub(super) fn abort_advice(name: &str) -> Message {
    advice("revert it in Git, or run ", format!("drover rollout retry {name}"), "")
}

/// `None` unless the release is withdrawn from the stage.
#[must_use]
pub fn stop_of(fleet: &Fleet, name: &str, rollout: Rollout<'_>) -> Option<Stop> {
    match rollout.mark().standing {
        Standing::Failed => Some(failure(fleet, name, rollout)),
        Standing::RolledBack => Some(rollback(fleet, name, rollout)),
        Standing::Aborted => {
            let by = rollout.decision(Act::Abort).unwrap_or_default();
            let message = format!("aborted {}", attributed_to(&by.actor, &by.reason));
            Some(Stop::new(RolloutState::Aborted, message.into(), false))
        }
        Standing::Open => {
            let earlier = rollout.withdrawn_upstream()?;
            let outcome = match earlier.mark().standing {
                Standing::Aborted => "was aborted",
                Standing::RolledBack => "was rolled back",
                Standing::Failed | Standing::Open => "has failed",
            };
            let (commit, stage) = (rollout.commit(), earlier.own.name);
            let message = Message::new(format!("commit {commit:.8} {outcome} in {stage}, so it goes no further"));
            Some(Stop::new(
                RolloutState::Aborted,
                message.detail(&format!("push a fix or retry it in {stage} first")),
                false,
            ))
        }
    }
}

fn failure(fleet: &Fleet, name: &str, rollout: Rollout<'_>) -> Stop {
    let message = failure_in_wave(fleet, rollout);
    let wave = rollout.failed_wave().and_then(|wave| rollout.release.declaration.waves.get(wave));
    let message = if wave.is_some_and(|wave| wave.on_failure == OnFailure::RollBackBeforeHooks) {
        message
            .detail("not rolled back: a hook of this release ran, and nothing would revert it (pauseAfterHooks)")
            .advise_command("push a fix, or undo the hook's change and run ", format!("drover rollback {name}"))
    } else {
        message.suggesting(failure_advice(name, rollout).command())
    };
    Stop::new(RolloutState::Failed, message, true)
}

fn failure_in_wave(fleet: &Fleet, rollout: Rollout<'_>) -> Message {
    let wave = rollout.failed_wave().map_or_else(|| "a wave".into(), |wave| rollout.label(wave));
    let result = format!("{wave} failed");
    let cause = rollout.record().and_then(|record| describe_failures(fleet, record));
    cause.map_or_else(|| Message::new(&result), |cause| cause.leading_to(&result))
}

fn rollback(fleet: &Fleet, name: &str, rollout: Rollout<'_>) -> Stop {
    let remainder = Remainder::of(rollout);
    let (state, verb) = remainder.extent();
    let record = rollout.rollback();
    let by = match record.and_then(|record| record.rollback.as_ref()) {
        Some(rollback) => rollback.by.as_ref().map(attribution),
        None if rollout.has_failed() => None,
        None => rollout.decision(Act::RollBack),
    };
    if let Some(by) = by {
        let cause = format!(" {}", attributed_to(&by.actor, &by.reason));
        let stop =
            Stop { state, message: format!("{verb}{cause}").into(), is_failure: false, rollback_cause: Some(cause) };
        return stop.advise(pin_advice(name, rollout).unwrap_or_default());
    }
    if is_without_effect(rollout, &remainder) {
        let message =
            failure_in_wave(fleet, rollout).detail("not rolled back: no cluster has an earlier release to return to");
        return Stop::new(RolloutState::Failed, message, true);
    }
    let cause = rollout.record().and_then(|record| describe_failures(fleet, record));
    let cause = cause.unwrap_or_else(|| "too many clusters failed".into());
    let rollback_cause = Some(format!(": {cause}"));
    let stop = Stop { state, message: cause.leading_to(verb), is_failure: true, rollback_cause };
    let is_current = rollout.delivery.arrived(name) == Some(rollout.release.number);
    if state != RolloutState::RolledBack || !is_current {
        return stop;
    }
    stop.advise(match rollout.withdrawn_upstream() {
        Some(earlier) => format!("push a fix or retry it in {} first", earlier.own.name).into(),
        None => {
            advice("Git still asks for that release; push a fix or run ", format!("drover rollout retry {name}"), "")
        }
    })
}

/// Whether `onFailure` has asked for a rollback that could move no cluster.
pub(super) fn is_without_effect(rollout: Rollout<'_>, remainder: &Remainder) -> bool {
    let is_idle = |record: &journal::Rollout| {
        record.moved == 0 && record.rollback.as_ref().is_some_and(|rollback| rollback.by.is_none())
    };
    rollout.rollback().is_some_and(is_idle) && !remainder.stranded.is_empty() && remainder.stranded == remainder.all()
}

fn pin_advice(name: &str, rollout: Rollout<'_>) -> Option<Message> {
    rollout.delivery.pin(name)?;
    let target = rollout.rollback().and_then(|record| Rollout::in_stage(rollout.own, record.release?));
    let target = target.map_or_else(
        || "what the clusters ran before".into(),
        |target| {
            let release = rollout.own.bundle.release_digest(target.release.content);
            format!("release {} of commit {:.8}", release.short(), target.commit())
        },
    );
    let words = format!("pinned to {target} until a revert in Git, or a fix and ");
    Some(advice(words, format!("drover rollback {name} --unpin"), ""))
}

/// The recorded causes of a rollout's failed clusters.
#[must_use]
pub fn describe_failures(fleet: &Fleet, record: &journal::Rollout) -> Option<Message> {
    let statuses = record.failed.iter().map(|failed| {
        (fleet.names().get(&failed.cluster).map_or("a removed cluster", String::as_str), (&*failed.cause).into())
    });
    problem::of_clusters(statuses, record.failed.len() as u64 + record.failed_more, "was")
}

/// The way out of a failure.
#[must_use]
pub fn failure_advice(name: &str, rollout: Rollout<'_>) -> Message {
    let resume = format!("(`drover rollout resume {name}` would deploy the failing release to more clusters)");
    let mut worked = rollout.app.deployments.worked.split(rollout.own.places());
    match worked.any(|((_, version), _)| version.release < Some(rollout.release.number)) {
        true => advice("push a fix or run ", format!("drover rollback {name}"), format!(" {resume}")),
        false => Message::new(format!("push a fix {resume}")),
    }
}

/// The cause and next step if the bundle's release was rolled back, such as "bad image (a); rolled back; …".
#[must_use]
pub fn rollback_cause(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    stop(fleet, name, bundle).filter(|stop| stop.rollback_cause.is_some()).map(|stop| stop.message)
}

/// The `state` label under which `drover_hub_rollouts` counts a bundle. An automatic rollback counts as failed until Git
/// has a fix.
#[must_use]
pub fn metric_state(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<&'static str> {
    let shown = Rollout::shown(fleet, bundle)?;
    let awaits_approval = |rollout: Rollout<'_>| {
        matches!(rollout.front().and_then(|wave| rollout.clearance(wave)), Some(Hold::Approval | Hold::Stopped))
    };
    Some(match (stop_of(fleet, name, shown), shown.phase()) {
        (Some(stop), _) if stop.is_failure => "failed",
        (Some(Stop { state: RolloutState::RollingBack, .. }), _) => "running",
        (Some(Stop { rollback_cause: Some(_), .. }), _) => "done",
        (None, Phase::Running) if Rollout::under_way(fleet, bundle).into_iter().any(awaits_approval) => "approval",
        (_, phase) => phase.as_str(),
    })
}
