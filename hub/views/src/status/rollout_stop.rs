//! Explains why a rollout failed, was aborted or was rolled back, from the bundle's history.

use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, FailedCluster, Fleet, RolloutRecord, stored_text};
use hub_desired::source::catalog::spec::OnFailure;
use hub_desired::waves::wave_label;
use proto_model::Digest;

use super::message::{Message, advice};
use super::problem;
use super::rollback_extent::Extent;
use super::rollout_state::{RolloutState, state_name};
use super::words::attributed_to;

/// The reason why a bundle's rollout does not continue without a fix or an operator.
pub(super) struct Stop {
    pub(super) state: RolloutState,
    pub(super) message: Message,
    /// Whether failed clusters caused it, not an operator.
    pub(super) is_failure: bool,
    /// Set if a rollback followed: who requested it or what failed, as the end of a sentence.
    pub(super) rollback_cause: Option<String>,
}

impl Stop {
    fn new(state: RolloutState, message: Message, is_failure: bool) -> Self {
        Self { state, message, is_failure, rollback_cause: None }
    }

    fn rollback(extent: Extent, cause: String) -> Self {
        let state = match extent {
            Extent::Complete => RolloutState::RolledBack,
            Extent::InProgress => RolloutState::RollingBack,
            Extent::Incomplete => RolloutState::Failed,
        };
        Self {
            state,
            message: format!("{}{cause}", extent.verb()).into(),
            is_failure: false,
            rollback_cause: Some(cause),
        }
    }

    fn automatic_rollback(extent: Extent, failure: Message) -> Self {
        let stop = Self::rollback(extent, format!(": {failure}"));
        Self { message: failure.leading_to(extent.verb()), is_failure: true, ..stop }
    }

    pub(super) fn advise(self, advice: Message) -> Self {
        Self { message: self.message.advise(advice), ..self }
    }
}

/// The bundle's rollout, unless Git has returned to what the clusters run. `Fleet` then keeps the stopped rollout,
/// because there is nothing for a new one to do.
pub(super) fn active_rollout(bundle: &Bundle) -> Option<&Rollout> {
    let rollout = bundle.rollout.as_deref()?;
    let is_outdated = match rollout.state {
        _ if rollout.is_rollback => true,
        State::Aborted(_) => !wants_rejected_content(bundle) && !bundle.is_withdrawn(),
        State::Failed(_) | State::Paused(_) => rollout.release != bundle.past.release(),
        State::Running | State::Done => false,
    };
    let follows_git = || bundle.goals.queued().is_none() && bundle.goals.pinned().is_none() && bundle.is_at_goal();
    (!is_outdated || !follows_git()).then_some(rollout)
}

/// Whether Git asks for content in a cluster in which it failed, was aborted or was rolled back.
pub(super) fn wants_rejected_content(bundle: &Bundle) -> bool {
    let goal = bundle.goals.wanted().0;
    bundle.proofs.rejected_in().iter().any(|(cluster, pair)| goal.get(cluster) == Some(pair))
}

/// Whether a rollout deployed the bundle's withdrawn release. Later commits can repeat that under other digests.
pub(super) fn has_withdrawn_release(bundle: &Bundle, record: &RolloutRecord) -> bool {
    let own = bundle.proofs.withdrawal().as_ref().filter(|withdrawal| withdrawal.origin.is_none());
    !record.state.is_refused() && own.is_some_and(|own| !own.commit().is_empty() && own.commit() == record.commit)
}

/// Whether a bundle stays behind Git until Git changes, or an operator deploys the withdrawn release after all.
pub(super) fn waits_for_fix(bundle: &Bundle) -> bool {
    let has_stopped = |rollout: &Rollout| rollout.is_rollback || matches!(rollout.state, State::Aborted(_));
    bundle.rollout.as_deref().is_some_and(has_stopped) && wants_rejected_content(bundle)
}

/// Why the hub would refuse to retry a stage's aborted rollout.
#[must_use]
pub fn retry_obstacle(fleet: &Fleet, bundle: &Bundle) -> Option<String> {
    let rollout = bundle.rollout.as_deref()?;
    let is_aborted = matches!(rollout.state, State::Aborted(_)) && !rollout.is_rollback;
    if is_aborted { fleet.delivery().withdrawal(bundle) } else { None }
}

/// The next step for an aborted rollout. It names `rollout retry` only if the hub would accept that.
pub(super) fn advice_after_abort(fleet: &Fleet, name: &str, bundle: &Bundle) -> Message {
    match (retry_obstacle(fleet, bundle), fleet.delivery().withdrawn_by(bundle)) {
        (_, Some(earlier)) => Message::new(format!("push a fix or retry it in {earlier} first")),
        (Some(obstacle), None) => advice(format!("{obstacle}; see "), "drover get stages", ""),
        (None, None) => advice("push a fix or run ", format!("drover rollout retry {name}"), ""),
    }
}

/// A release digest does not tell commits apart that differ only in variables.
pub(super) fn pinned_name(bundle: &Bundle, release: &Digest) -> String {
    match bundle.current_revision().filter(|revision| !revision.commit.is_empty()) {
        Some(revision) => format!("release {} of commit {:.8}", release.short(), revision.commit),
        None => format!("release {}", release.short()),
    }
}

/// The action that releases the bundles that follow the rollback of `leader`.
pub(super) fn end_of_rollback(fleet: &Fleet, leader: &str) -> Message {
    match fleet.bundles().get(leader).is_some_and(|bundle| bundle.goals.pinned().is_some()) {
        true => advice("that ends with ", format!("drover rollback {leader} --unpin"), ""),
        false => Message::new(format!("that ends with the rollback of {leader}, whose release needs a fix")),
    }
}

pub(super) fn stop(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Stop> {
    if let Some((release, by)) = bundle.goals.pinned() {
        let (by, target) = (attributed_to(by), pinned_name(bundle, release));
        let stop = Stop::rollback(Extent::of(bundle), format!(" {by}"));
        return Some(stop.advise(advice(
            format!("pinned to {target} until "),
            format!("drover rollback {name} --unpin"),
            "",
        )));
    }
    let rollout = active_rollout(bundle)?;
    if let Some(leader) = bundle.followed_rollback() {
        let cause = format!(" together with {leader}, because {}", super::application::link_cause(bundle));
        return Some(Stop::rollback(Extent::of(bundle), cause).advise(end_of_rollback(fleet, leader)));
    }
    if !rollout.is_rollback && !matches!(rollout.state, State::Failed(_) | State::Aborted(_)) {
        return None;
    }
    let records = fleet.rollout_records(bundle);
    let last_attempt = |matches: &dyn Fn(&RolloutRecord) -> bool| {
        let at = records.iter().rposition(|record| !record.is_rollback && matches(record))?;
        recorded_stop(fleet, name, &records, at)
    };
    let unknown = |state, message: &str| Stop::new(state, message.into(), false);
    Some(match &rollout.state {
        _ if rollout.is_rollback => last_attempt(&|_| true)
            .filter(|stop| stop.rollback_cause.is_some())
            .unwrap_or_else(|| Stop::rollback(Extent::of(bundle), String::new())),
        State::Aborted(by) if by.actor == stored_text::HUB => {
            let stop = last_attempt(&|record| record.release == rollout.release && record.number != rollout.number);
            let cause = match bundle.proofs.withdrawal().as_ref().and_then(|withdrawal| withdrawal.origin.as_ref()) {
                Some(origin) => format!("this release has objects that were withdrawn in {origin}").into(),
                None => last_attempt(&|record| has_withdrawn_release(bundle, record))
                    .map_or_else(|| "this release was stopped earlier".into(), |stop| stop.message),
            };
            let stop = stop.unwrap_or_else(|| Stop::new(RolloutState::Aborted, cause, false));
            stop.advise(advice_after_abort(fleet, name, bundle).after("Git still asks for that release; "))
        }
        State::Failed(group) => {
            let result = format!("{} failed", wave_label(&rollout.policy, group));
            let mut message = records
                .last()
                .and_then(describe_failures)
                .map_or_else(|| Message::new(&result), |cause| cause.leading_to(&result));
            if rollout.policy.on_failure == OnFailure::Rollback && bundle.pauses_after_hook() {
                message = message
                    .detail(
                        "not rolled back: a hook of this release ran, and nothing would revert it (pauseAfterHooks)",
                    )
                    .advise_command(
                        "push a fix, or undo the hook's change and run ",
                        format!("drover rollback {name}"),
                    );
            } else if rollout.policy.on_failure == OnFailure::Rollback && !rollout.moved.is_empty() {
                message = message.detail("not rolled back: no cluster has an earlier release to return to");
            } else {
                message = message.suggesting(failure_advice(name, bundle).command());
            }
            Stop::new(RolloutState::Failed, message, true)
        }
        _ => last_attempt(&|_| true).unwrap_or_else(|| unknown(RolloutState::Aborted, "aborted")),
    })
}

/// Why `records[at]` stopped; `None` if it completed, is still in progress or made way for a newer release.
pub(super) fn recorded_stop(fleet: &Fleet, name: &str, records: &[RolloutRecord], at: usize) -> Option<Stop> {
    let record = records.get(at)?;
    let failure = matches!(record.state, State::Failed(_))
        .then(|| describe_failures(record).unwrap_or_else(|| "too many clusters failed".into()));
    // A rollback may have been followed by one to another target.
    let follows = |(next, number): &(&RolloutRecord, u64)| next.is_rollback && next.number == *number;
    let rollbacks = records.iter().skip(at + 1).zip(record.number + 1..).take_while(follows).count();
    if rollbacks > 0 {
        let by = records.get(at + 1)?.requested_by.as_ref();
        let extent = Extent::of_record(fleet.bundles().get(name)?, records, at + rollbacks);
        return Some(match (by, failure) {
            (Some(by), _) => Stop::rollback(extent, format!(" {}", attributed_to(by))),
            (None, Some(failure)) => Stop::automatic_rollback(extent, failure),
            (None, None) => Stop::rollback(extent, String::new()),
        });
    }
    match &record.state {
        State::Aborted(by) if !record.is_superseded => {
            let message = format!("aborted {}", attributed_to(by));
            Some(Stop::new(RolloutState::Aborted, message.into(), false))
        }
        _ => failure.map(|message| Stop::new(RolloutState::Failed, message, true)),
    }
}

/// The rollout whose outcome `records[at]` shares. That is a later one if its rollback went back beyond both, as it does
/// after a cluster has joined, and nobody has deployed either again.
pub(super) fn deciding_record(bundle: &Bundle, records: &[RolloutRecord], at: usize) -> usize {
    let age = |record: &RolloutRecord| bundle.past.revisions().iter().position(|one| Some(one.id) == record.revision);
    let Some(own) = records.get(at).filter(|record| record.state == State::Done).and_then(age) else { return at };
    let (mut last_attempt, mut undone) = (at, None::<usize>);
    for (index, record) in records.iter().enumerate().skip(at + 1).filter(|(_, record)| !record.state.is_refused()) {
        let newest_undone = undone.and_then(|undone| age(records.get(undone)?));
        match age(record) {
            Some(target) if record.is_rollback && target < own => undone = undone.or(Some(last_attempt)),
            Some(again) if Some(again) <= newest_undone => undone = None,
            _ => {}
        }
        if !record.is_rollback {
            last_attempt = index;
        }
    }
    undone.unwrap_or(at)
}

/// The number of the rollback that has undone `records[at]`.
#[must_use]
pub fn undone_by(bundle: &Bundle, records: &[RolloutRecord], at: usize) -> Option<u64> {
    records.get(at).filter(|record| !record.is_rollback)?;
    let [attempt, next] = records.get(deciding_record(bundle, records, at)..)?.first_chunk()?;
    (next.is_rollback && next.number == attempt.number + 1).then_some(next.number)
}

pub(super) fn describe_failures(record: &RolloutRecord) -> Option<Message> {
    problem::of_clusters(record.failed.iter().map(status_of), record.failed.len() as u64 + record.failed_more, "was")
}

pub(super) fn describe_failure(failed: &FailedCluster) -> Option<Message> {
    problem::of_clusters([status_of(failed)].into_iter(), 1, "was")
}

fn status_of(failed: &FailedCluster) -> (&str, problem::ClusterStatus) {
    (&failed.0, (&*failed.cause()).into())
}

/// The cause and next step if the bundle's release was rolled back, such as "bad image (a); rolled back; …".
#[must_use]
pub fn rollback_cause(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    stop(fleet, name, bundle).filter(|stop| stop.rollback_cause.is_some()).map(|stop| stop.message)
}

/// The `state` label under which `drover_hub_rollouts` counts a bundle. An automatic rollback counts as failed until
/// Git has a fix.
#[must_use]
pub fn metric_state(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<&'static str> {
    let rollout = active_rollout(bundle)?;
    Some(if stop(fleet, name, bundle).is_some_and(|stop| stop.is_failure) {
        "failed"
    } else if rollout.state == State::Running && rollout.is_awaiting_approval() {
        "approval"
    } else {
        state_name(&rollout.state)
    })
}

pub(super) fn failure_advice(name: &str, bundle: &Bundle) -> Message {
    let resume = format!("(`drover rollout resume {name}` would deploy the failing release to more clusters)");
    match has_earlier_release(bundle) {
        true => advice("push a fix or run ", format!("drover rollback {name}"), format!(" {resume}")),
        false => Message::new(format!("push a fix {resume}")),
    }
}

/// False if every release of the bundle has failed or reached no cluster.
fn has_earlier_release(bundle: &Bundle) -> bool {
    let has_run = |record: &RolloutRecord| record.moved > 0 && !matches!(record.state, State::Failed(_));
    // Releases from before the bundle had waves are in no record.
    let had_no_waves = bundle.past.rollouts().is_empty() && bundle.past.releases().len() > 1;
    had_no_waves || !bundle.proofs.proven().is_empty() || bundle.past.rollouts().iter().any(has_run)
}
