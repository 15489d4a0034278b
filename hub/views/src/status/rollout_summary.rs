//! The state of each bundle's current rollout and its cause, without computing waves.

use hub_core::per_cluster::{STILL_RENDERING, describe_late_checks, describe_rendering, rendering_progress};
use hub_core::planner::{PlannerInputs, WaveProgress};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Candidate, Fleet};
use hub_desired::goal::Bits;
use hub_desired::source::catalog::DefectReason;
use hub_desired::waves::{title, wave_label};

use super::application::{describe_suspicion, is_suspected};
use super::cluster_view::describe_hold;
use super::deployment::Severity;
use super::failing::{Failing, FailingClusters};
use super::hold::own_hold;
use super::message::{Message, advice};
use super::replica::{Defect, StatusSource, defects};
use super::rollback_progress::{has_recovered, stop_with_clusters};
use super::rollout_progress::{
    Availability, Progress, awaited_clusters, broken_earlier, describe_awaited, describe_clusters, describe_gate_hold,
    describe_reconnect_wait, describe_soak, describe_window_wait,
};
use super::rollout_state::RolloutState;
use super::rollout_stop::{active_rollout, retry_obstacle};
use super::words::{attributed_to, count_clusters};

const AWAITED_CLUSTERS_MAX: usize = 20;

/// A bundle's current rollout. It does not change with the mere passing of time, except when a soak ends.
#[derive(Clone, Debug, PartialEq)]
pub struct RolloutSummary {
    pub bundle: String,
    /// 0 for a bundle that updates all clusters at once.
    pub number: u64,
    pub commit: String,
    /// The commit that last changed the release's content. A cluster that is added does not change it.
    pub change_commit: String,
    /// The commit of the release whose failure explains the state; otherwise empty.
    pub(super) stopped_commit: String,
    /// Whether every cluster is assigned what Git asks for.
    pub is_up_to_date: bool,
    pub state: RolloutState,
    /// The cause of the state; empty for `Succeeded`.
    pub message: Message,
    pub failing: Option<Failing>,
    /// Gaps in the verdicts, objects that a rollback has left, and changes in Git since the rollout began.
    pub notes: Vec<String>,
    /// The wave that is running or has stopped the rollout; otherwise empty.
    pub wave: String,
    /// The first of the offline, suspended or undecided clusters that alone keep the wave from ending.
    pub awaited_clusters: Vec<String>,
    pub clusters: u64,
    pub healthy_clusters: u64,
    pub failed_clusters: u64,
    /// During and after a rollback, the clusters that are healthy without the undone release.
    pub restored_clusters: Option<u64>,
    /// The clusters that were counted as not connected, for counting again within a scope.
    pub(super) disconnected: Bits,
    /// Clusters whose goal is pending.
    pub unrendered_clusters: u64,
    /// 0 if unknown.
    pub start_unix_millis: u64,
    /// 0 if the rollout has not ended, or the time is unknown.
    pub end_unix_millis: u64,
}

impl RolloutSummary {
    #[must_use]
    pub fn severity(&self) -> Severity {
        use RolloutState::{
            Aborted, AwaitingApproval, Blocked, Failed, Incomplete, Paused, RolledBack, RollingBack, Running, Succeeded,
        };
        match self.state {
            _ if self.failing.is_some() => Severity::Degraded,
            Failed | RollingBack => Severity::Degraded,
            Running => Severity::Progressing,
            Succeeded if self.is_up_to_date => Severity::Settled,
            RolledBack | Aborted | Blocked | Paused | AwaitingApproval | Incomplete | Succeeded => Severity::Behind,
        }
    }

    /// The commit of the release that is failing, has failed or was rolled back after a failure; otherwise empty.
    #[must_use]
    pub fn failed_commit(&self) -> &str {
        if self.failing.is_some() { &self.change_commit } else { &self.stopped_commit }
    }

    /// Its place in a list, worst first. A failing release comes before all states.
    #[must_use]
    pub fn rank(&self) -> u8 {
        if self.failing.is_some() { 0 } else { self.state as u8 + 1 }
    }

    /// `now_millis` is fleet time.
    #[must_use]
    pub fn headline(&self, now_millis: u64) -> Option<Message> {
        match &self.failing {
            Some(failing) if self.state == RolloutState::Running || failing.cause.cause() != self.message.cause() => {
                Some(failing.message(now_millis).and(&self.message))
            }
            _ => Some(self.message.clone()).filter(|message| !message.is_empty()),
        }
    }
}

/// One summary per bundle, sorted by name.
#[must_use]
pub fn rollout_summaries(fleet: &Fleet, replica: &dyn StatusSource) -> Vec<RolloutSummary> {
    rollout_summaries_where(fleet, replica, |_, _| true)
}

/// Like [`rollout_summaries`], for some bundles. The cost is one pass over the clusters, and one for each such bundle.
#[must_use]
pub fn rollout_summaries_where(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    is_wanted: impl Fn(&str, &Bundle) -> bool,
) -> Vec<RolloutSummary> {
    let (inputs, defects) = (replica.planner_inputs(), defects(fleet, replica));
    let availability = Availability::sampled(fleet, replica, &inputs.connectivity);
    let wanted = fleet.bundles().iter().filter(|(name, bundle)| is_wanted(name, bundle));
    wanted
        .map(|(name, bundle)| {
            let (progress, rollout) = (Progress::of(bundle, &availability), active_rollout(bundle));
            Summarizer { fleet, replica, inputs: &inputs, availability: &availability, name, bundle, rollout, progress }
                .summary(defects.get(name))
        })
        .collect()
}

struct Summarizer<'a> {
    fleet: &'a Fleet,
    replica: &'a dyn StatusSource,
    inputs: &'a PlannerInputs,
    availability: &'a Availability,
    name: &'a str,
    bundle: &'a Bundle,
    rollout: Option<&'a Rollout>,
    progress: Progress,
}

impl Summarizer<'_> {
    fn summary(&self, defect: Option<&Defect>) -> RolloutSummary {
        let (rollout, release) = (self.rollout, self.bundle.past.releases().back());
        let unrendered = self.fleet.delivery().pending_clusters(self.bundle).intersection_len(&self.progress.all);
        let unchecked = self.fleet.delivery().unchecked_clusters(self.bundle).intersection_len(&self.progress.all);
        let (state, message) = self.trouble(defect).unwrap_or_else(|| match self.activity() {
            (state, message) if unrendered > 0 => {
                (state, Message::new(describe_rendering(unrendered, self.progress.all.len())).and(&message))
            }
            (state, message) if unchecked > 0 => {
                (state, Message::new(describe_late_checks(unchecked, self.progress.all.len())).and(&message))
            }
            activity => activity,
        });
        let commit = rollout.map(|rollout| &*rollout.commit).or(self.bundle.past.last_commit());
        let wave = rollout.and_then(|rollout| match &rollout.state {
            State::Failed(group) => Some(title(&rollout.policy, group)),
            _ => rollout.current.as_ref().map(|group| title(&rollout.policy, group)),
        });
        let revision = rollout.and_then(|rollout| self.bundle.past.revisions().get(rollout.revision.as_ref()?));
        let change_commit = revision.map(|revision| &*revision.commit).filter(|commit| !commit.is_empty()).or(commit);
        let start = match rollout {
            Some(rollout) => rollout.entered.first().map(|(_, at)| *at),
            None => release.map(|release| release.at_unix_millis),
        };
        let offline = &self.inputs.connectivity.offline;
        let awaited = awaited_clusters(self.bundle, offline) | super::verdicts::undecided(self.bundle, offline);
        let awaited = awaited.iter().filter_map(|number| self.fleet.names().get(&number).cloned());
        let absent = super::verdicts::absent_names(self.fleet, self.bundle, AWAITED_CLUSTERS_MAX);
        let failing = FailingClusters::of(self.fleet, self.name, self.bundle, &self.inputs.connectivity);
        RolloutSummary {
            bundle: self.name.to_owned(),
            number: self.bundle.rollout.as_ref().map_or(0, |rollout| rollout.number),
            commit: commit.unwrap_or_default().to_owned(),
            change_commit: change_commit.unwrap_or_default().to_owned(),
            stopped_commit: self.stopped_commit(state, change_commit).unwrap_or_default().to_owned(),
            restored_clusters: matches!(state, RolloutState::RolledBack | RolloutState::RollingBack)
                .then(|| self.progress.restored(self.bundle).len()),
            is_up_to_date: super::rollout_progress::outdated(self.bundle).next().is_none(),
            state,
            message,
            failing: failing.and_then(|failing| failing.among(self.replica, &self.progress.all)),
            notes: self.notes(),
            wave: wave.unwrap_or_default(),
            awaited_clusters: if absent.is_empty() { awaited.take(AWAITED_CLUSTERS_MAX).collect() } else { absent },
            clusters: self.progress.all.len(),
            healthy_clusters: self.progress.on_release(self.bundle).len(),
            unrendered_clusters: unrendered,
            disconnected: Bits(&self.availability.disconnected & &self.progress.all),
            failed_clusters: self.progress.counted_as_failed(self.bundle, self.availability).len(),
            start_unix_millis: start.unwrap_or_default(),
            end_unix_millis: rollout.map_or(0, |rollout| rollout.ended_unix_millis),
        }
    }

    fn notes(&self) -> Vec<String> {
        let Self { fleet, replica, name, bundle, .. } = *self;
        let mut notes = super::verdicts::notes(fleet, replica, name, bundle);
        notes.extend(super::review::head_notes(fleet, name, bundle));
        notes.extend(super::review::merged_bundle_note(fleet, bundle));
        notes.extend(super::application::rollback_warnings(fleet, name, bundle));
        notes.extend(super::rollback_extent::catch_up_note(fleet, bundle));
        notes
    }

    /// After a rollback, the current rollout is no longer the one that failed.
    fn stopped_commit<'s>(&'s self, state: RolloutState, change_commit: Option<&'s str>) -> Option<&'s str> {
        use RolloutState::{Aborted, Failed, RolledBack, RollingBack};
        if !matches!(state, Failed | RollingBack | RolledBack | Aborted) {
            return None;
        }
        if !self.rollout.is_some_and(|rollout| rollout.is_rollback || rollout.state.is_refused()) {
            return if state == Failed { change_commit } else { None };
        }
        let past = &self.bundle.past;
        let undone = past.rollouts().iter().rev().find(|record| !record.is_rollback && !record.state.is_refused())?;
        let revision = undone.revision.and_then(|id| past.revisions().get(&id));
        let commit = revision.map(|revision| &revision.commit).filter(|commit| !commit.is_empty());
        matches!(undone.state, State::Failed(_)).then(|| commit.unwrap_or(&undone.commit).as_str())
    }

    /// The states that need a fix or an operator.
    fn trouble(&self, defect: Option<&Defect>) -> Option<(RolloutState, Message)> {
        let Self { fleet, replica, name, bundle, rollout, .. } = *self;
        if let Some(stop) = stop_with_clusters(fleet, replica, name, bundle) {
            let is_suspect =
                |next: &&Candidate| bundle.goals.stage().as_ref().is_some_and(|stage| stage.precedes_stop(next));
            let next = fleet.delivery().next_candidate(bundle).filter(is_suspect).filter(|_| !bundle.is_held_back());
            let next = next.filter(|next| next.content.as_ref().is_some_and(|content| content.goal != *bundle.goal()));
            let next = next.map(|next| {
                Message::from(fleet.delivery().eligibility_parts(name, bundle, next))
                    .after(&format!("commit {:.8} is ", next.commit()))
            });
            let next = next.or_else(|| missing_advice(fleet, name, bundle));
            let next = next.filter(|_| !rollout.is_some_and(|rollout| has_recovered(bundle, rollout)));
            return Some((stop.state, stop.message.advise(next.unwrap_or_default())));
        }
        if rollout.is_none_or(|rollout| rollout.state == State::Done)
            && let Some(failure) = describe_clusters(fleet, replica, (name, bundle), &self.progress.failed)
        {
            return Some((RolloutState::Failed, failure));
        }
        if let Some(defect) = defect {
            return Some(match defect.reason {
                Some(DefectReason::Rendering) => {
                    let progress = rendering_progress(&defect.message);
                    (RolloutState::Running, format!("the bundle {STILL_RENDERING}{progress}").into())
                }
                _ => (RolloutState::Blocked, format!("error in Git: {}", defect.message).into()),
            });
        }
        operator_wait(fleet, replica, name, bundle).or_else(|| {
            let broken = broken_earlier(bundle, self.availability);
            Some((RolloutState::Failed, describe_clusters(fleet, replica, (name, bundle), &broken)?))
        })
    }

    /// The state of a rollout that needs no operator.
    fn activity(&self) -> (RolloutState, Message) {
        let Self { fleet, replica, name, bundle, rollout, .. } = *self;
        let waves = || {
            Some(
                wave_activity(fleet, replica, self.inputs, name, bundle)?
                    .advise(supersede_advice(fleet, name, bundle).unwrap_or_default()),
            )
        };
        let frozen =
            super::freeze::freeze_wait(fleet, name, bundle).map(|message| {
                match super::review::approval_warning(fleet, name, bundle) {
                    Some(warning) => Message::new(message).advise(warning),
                    None => message.into(),
                }
            });
        if let Some(message) = frozen.or_else(waves) {
            return (RolloutState::Running, message);
        }
        if let Some(from) = bundle.goals.promoted_from().filter(|_| {
            self.progress.all.is_empty() && !bundle.goals.latest_goal().is_empty()
                || bundle.has_only_inherited_content()
        }) {
            return (RolloutState::Running, format!("waiting for the first promotion from {from}").into());
        }
        let remaining = &self.progress.all - &self.progress.ready - &self.progress.ready_when_last_seen;
        let offline = &remaining & &self.availability.disconnected;
        let skipped = rollout.map(|rollout| &(&remaining - &offline) & &rollout.skipped.0).unwrap_or_default();
        let without_evidence = (bundle.without_evidence() & &remaining) - &offline - &skipped;
        let updating = &remaining - &offline - &skipped - &without_evidence;
        // The health of a cluster that has settled on an earlier release does not say why it is behind.
        let excused = super::rollout_progress::excused_after_rollout(bundle);
        let behind = updating.min().filter(|number| {
            self.progress.settled.contains(*number) || !bundle.has_goal(*number) || excused.contains(*number)
        });
        let hold = behind.and_then(|number| describe_hold(fleet, replica, name, number));
        if let Some(message) = hold.or_else(|| describe_clusters(fleet, replica, (name, bundle), &updating)) {
            let is_suspended = |number: u32| {
                let at_hub = |cluster: &String| fleet.suspension(cluster, name).is_some();
                bundle.reports.suspended().contains(number) || fleet.names().get(&number).is_some_and(at_hub)
            };
            let state = if (updating - excused).iter().all(is_suspended) {
                RolloutState::Incomplete
            } else {
                RolloutState::Running
            };
            return (state, message);
        }
        let causes = [(offline.len(), "offline or not joined"), (skipped.len(), "skipped")];
        let causes = causes.iter().filter(|(count, _)| *count > 0);
        let causes: Vec<String> = causes
            .map(|(count, cause)| format!("{} {cause}", count_clusters(*count)))
            .chain(super::verdicts::describe_without_evidence(fleet, replica, name, &without_evidence))
            .collect();
        match causes.is_empty() {
            true if self.progress.all.is_empty() => (RolloutState::Incomplete, "the bundle targets no cluster".into()),
            true => (RolloutState::Succeeded, Message::default()),
            false => (RolloutState::Incomplete, causes.join(", ").into()),
        }
    }
}

/// A stage that cannot start its wave may be waiting for a bundle that needs the stage's next commit.
fn supersede_advice(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    let next = fleet.delivery().next_candidate(bundle)?;
    let rollout = bundle.rollout.as_ref().filter(|rollout| rollout.state == State::Running && !rollout.is_rollback)?;
    let is_waiting = rollout.in_flight() == 0 && !WaveProgress::of(bundle, rollout).is_assigned();
    is_waiting.then(|| {
        advice(
            "",
            format!("drover rollout supersede {name}"),
            format!(" starts the newer commit {:.8} instead", next.commit()),
        )
    })
}

/// The way out of a stopped stage where no cluster's hold names it: all clusters have the release, or the earlier stage
/// has taken its rollback back.
fn missing_advice(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Message> {
    let rollout = bundle.rollout.as_ref().filter(|rollout| !rollout.state.is_refused())?;
    let retry = || advice("push a fix or run ", format!("drover rollout retry {name}"), "");
    match rollout.state {
        _ if retry_obstacle(fleet, bundle).is_some() => {
            let earlier = fleet.bundles().get(fleet.delivery().withdrawn_by(bundle)?)?;
            active_rollout(earlier).is_none().then(|| "push a fix".into())
        }
        _ if bundle.is_withdrawn() => Some(retry()),
        _ if !bundle.is_at_goal() => None,
        State::Paused(_) => Some(advice("continue it with ", format!("drover rollout resume {name}"), "")),
        State::Aborted(_) | State::Failed(_) if bundle.goals.stage().is_some() && !rollout.is_rollback => Some(retry()),
        _ => None,
    }
}

/// The operator action that a bundle waits for, if any.
pub(super) fn operator_wait(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
) -> Option<(RolloutState, Message)> {
    let rollout = active_rollout(bundle);
    if rollout.is_some() && replica.planner_inputs().is_hub_outdated {
        return Some((RolloutState::Blocked, super::hold::old_directory_message()));
    }
    if let Some(State::Paused(by)) = rollout.map(|rollout| &rollout.state) {
        let next = missing_advice(fleet, name, bundle).unwrap_or_default();
        return Some((RolloutState::Paused, Message::new(format!("paused {}", attributed_to(by))).advise(next)));
    }
    if !bundle.deletions.held().is_empty() {
        let clusters = count_clusters(bundle.deletions.held().len() as u64);
        let next = advice("review the deletions, then run ", format!("drover rollout approve {name} --deletions"), "");
        return Some((
            RolloutState::Blocked,
            Message::new(format!("the deletion guard holds {clusters}")).advise(next),
        ));
    }
    if bundle.may_be_rolled_back() && fleet.recovery().is_none() {
        return Some((RolloutState::Blocked, super::hold::gone_back_message(name)));
    }
    if fleet.forbids_policy_of(name, bundle) && !bundle.is_at_goal() {
        return Some((RolloutState::Blocked, super::hold::forbidden_policy()));
    }
    if let Some(message) = super::lapse::awaited(fleet, name, bundle) {
        return Some((RolloutState::Blocked, message));
    }
    let suspicion = || describe_suspicion(fleet, name, bundle).filter(|_| is_suspected(fleet, bundle));
    if let Some(cause) = super::verdicts::describe_absent(fleet, replica, name, bundle).or_else(suspicion) {
        let wave = rollout.and_then(|rollout| Some(wave_label(&rollout.policy, rollout.current.as_ref()?)))?;
        return Some((RolloutState::Blocked, with_review_notes(fleet, name, bundle, cause.after(&format!("{wave} ")))));
    }
    if let Some(hold) = rollout.and_then(describe_gate_hold) {
        let next =
            advice("fix the query in Git, or skip the gates with ", format!("drover rollout expedite {name}"), "");
        return Some((RolloutState::Blocked, Message::new(hold).advise(next.after("if that lasts, "))));
    }
    let unattended = rollout.filter(|rollout| !rollout.is_awaiting_approval());
    if let Some(failures) = unattended.and_then(|rollout| super::prepull::describe_failures(name, rollout)) {
        return Some((RolloutState::Blocked, failures));
    }
    let rollout = rollout.filter(|rollout| rollout.state == State::Running && rollout.is_awaiting_approval())?;
    if let Some(from) = bundle.goals.promoted_from().filter(|_| bundle.goals.stale() && fleet.recovery().is_none()) {
        return Some((RolloutState::Blocked, super::hold::unpromoted_since_recovery(name, from)));
    }
    if !rollout.turns.reverted.is_empty() && !rollout.ignores_revert() {
        let message =
            Message::new("Git has reverted its change; it ends once the revert has passed the earlier stages");
        return Some((RolloutState::Blocked, message));
    }
    let wave = wave_label(&rollout.policy, rollout.current.as_ref()?);
    let waiting = super::rollout_holds::awaited_approval(rollout, rollout.current.as_ref().map(|group| group.wave));
    let mut message = Message::new(format!("{wave} {waiting}"));
    // A reverted commit is not recommended. Its warning has the way out.
    if super::review::approval_warning(fleet, name, bundle).is_none() {
        message = message.ended_by(super::rollout_holds::approval_command(name, bundle, rollout));
    }
    Some((RolloutState::AwaitingApproval, with_review_notes(fleet, name, bundle, message)))
}

fn with_review_notes(fleet: &Fleet, name: &str, bundle: &Bundle, message: Message) -> Message {
    super::review::review_notes(fleet, name, bundle).iter().fold(message, Message::and)
}

/// What a running rollout is doing; `None` if the bundle has none.
fn wave_activity(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    inputs: &PlannerInputs,
    name: &str,
    bundle: &Bundle,
) -> Option<Message> {
    let rollout = active_rollout(bundle).filter(|rollout| rollout.state == State::Running)?;
    if inputs.connectivity.halts(rollout) {
        return Some("on hold: many clusters disconnected together, and the hub may be the cause".into());
    }
    let Some(group) = &rollout.current else { return Some("the first wave is about to start".into()) };
    let soak = describe_soak(bundle, rollout, inputs.now_millis.max(fleet.clock_millis()));
    let soak = soak.filter(|_| WaveProgress::of(bundle, rollout).is_assigned()).map(Message::new);
    let activity = describe_awaited(fleet, replica, name, bundle, &inputs.connectivity.offline, own_hold)
        .or_else(|| describe_window_wait(inputs, bundle, rollout).map(Message::new))
        .or_else(|| describe_reconnect_wait(fleet, bundle, &inputs.connectivity))
        .unwrap_or_else(|| "is running".into());
    let mut message = soak.unwrap_or_else(|| activity.after(&(wave_label(&rollout.policy, group) + " ")));
    if let Some(queued) = bundle.goals.queued().as_ref().filter(|_| !rollout.is_rollback) {
        message = message.detail(&format!("commit {:.8} is queued", queued.commit));
    }
    Some(with_review_notes(fleet, name, bundle, message))
}
