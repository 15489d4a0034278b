//! The state of each bundle's current rollout, and its cause.

use std::rc::Rc;

use hub_core::per_cluster::{STILL_RENDERING, describe_late_checks, describe_rendering, rendering_progress};
use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, Status, journal, unrendered};
use hub_desired::goal::{Goal, Pair};
use hub_desired::source::catalog::DefectReason;
use hub_releases::WaveReport;
use hub_releases::facts::{Branch, Clusters, Progress as Mark, Standing, Union, places};
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use proto_model::Digest;
use proto_model::verdict::Verdict;

use super::context::Context;
use super::deployment::Severity;
use super::failing::{Failing, FailingClusters};
use super::hold::describe_hold;
use super::message::{Message, advice};
use super::replica::StatusSource;
use super::rollback_progress::unrestored;
use super::rollout_activity::{self, Activity, held_by};
use super::rollout_model::Rollout;
use super::rollout_progress::{Availability, Progress, describe_in, failed_with, has_failed_by_gate};
use super::rollout_state::RolloutState;
use super::rollout_stop::{Remainder, is_without_effect, stop, stop_of};
use super::rollout_wait::approval_hint;
use super::words::{STOPPED, attributed_to, count_clusters};
use super::{bundle_stage, freeze, hold_words, prepull, review, verdicts};

const AWAITED_CLUSTERS_MAX: usize = 20;

/// A bundle's current rollout. It does not change with the mere passing of time, except when a soak ends.
#[derive(Clone, Debug, PartialEq)]
pub struct RolloutSummary {
    pub bundle: String,
    /// 0 before its first rollout.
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
    pub(super) disconnected: Clusters,
    /// Clusters whose goal is pending.
    pub unrendered_clusters: u64,
    /// 0 if unknown.
    pub start_unix_millis: u64,
    /// 0 if the rollout has not ended, or the time is unknown.
    pub end_unix_millis: u64,
    /// Older releases that are still in later waves, or have failed there. Newest first.
    pub earlier: Vec<EarlierRollout>,
}

/// An older release that the current one has not replaced in all waves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierRollout {
    pub number: u64,
    pub commit: String,
    /// Names it in an approval.
    pub goal: Digest,
    pub state: RolloutState,
    pub message: Message,
    pub wave: String,
    /// The position of that wave in its policy.
    pub wave_index: u32,
    /// A newer release has come to the same wave. Lists leave this one out, but it can still be approved by name.
    pub is_replaced: bool,
    pub healthy_clusters: u64,
    pub failed_clusters: u64,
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

impl RolloutSummary {
    /// For a caller who may see only some of the bundle's clusters. Counts cover those, and no text describes others.
    #[must_use]
    pub fn within(self, fleet: &Fleet, covered: &Clusters) -> Option<Self> {
        let bundle = fleet.bundle(&self.bundle)?;
        let availability = Availability::new(fleet, self.disconnected.clone());
        let (progress, shown) = (Progress::of(fleet, bundle, &availability), Rollout::shown(fleet, bundle));
        let restored = shown.filter(|_| self.restored_clusters.is_some()).map(|undone| progress.restored(undone));
        let all = &progress.all & covered;
        let (healthy, failed) = (healthy(&progress, shown) & covered, failed(&progress, shown) & covered);
        let remaining = &all - &healthy - &progress.ready_when_last_seen;
        let is_unfinished =
            shown.is_some_and(|shown| shown.front().is_some() || shown.mark().standing != Standing::Open);
        let is_own_wave = shown.is_some_and(|shown| {
            let own = shown.own.waves_of(shown.release.number, places::within(shown.own.places(), covered));
            own.iter().any(|(wave, _)| wave.title() == self.wave)
        });
        use RolloutState::{
            Aborted, AwaitingApproval, Blocked, Failed, Incomplete, Paused, RolledBack, RollingBack, Running,
        };
        let (state, message) = match self.state {
            Paused => (Paused, self.message),
            AwaitingApproval if is_own_wave => (AwaitingApproval, self.message),
            AwaitingApproval => (AwaitingApproval, "a wave outside your scope is waiting for approval".into()),
            RollingBack | RolledBack | Aborted | Blocked => (self.state, STOPPED.into()),
            Failed if is_unfinished => (Failed, STOPPED.into()),
            _ if is_unfinished => (Running, "a wave is running".into()),
            _ if !failed.is_empty() => (Failed, format!("{} failed", count_clusters(failed.len())).into()),
            _ if shown.is_none() && bundle.spec.promoted_from.is_some() => {
                (Running, "waiting for the first promotion".into())
            }
            _ if remaining.is_empty() => (RolloutState::Succeeded, Message::default()),
            _ if remaining.is_subset(&availability.disconnected) => {
                (Incomplete, format!("{} offline or not joined", count_clusters(remaining.len())).into())
            }
            _ => (Running, format!("{} not ready", count_clusters(remaining.len())).into()),
        };
        Some(Self {
            stopped_commit: if state == self.state { self.stopped_commit } else { String::new() },
            restored_clusters: restored.map(|restored| restored.intersection_len(covered)),
            state,
            message,
            wave: if is_own_wave { self.wave } else { String::new() },
            awaited_clusters: Vec::new(),
            is_up_to_date: bundle_stage::behind(fleet.delivery(), bundle).is_disjoint(covered),
            // Callers that have the reports add it with `failing_within`.
            failing: None,
            notes: Vec::new(),
            earlier: Vec::new(),
            disconnected: Clusters::new(),
            clusters: all.len(),
            healthy_clusters: healthy.len(),
            failed_clusters: failed.len(),
            unrendered_clusters: promised(bundle, &all, |goal| matches!(goal, Goal::Pending { .. })),
            ..self
        })
    }
}

/// One summary per bundle, sorted by name.
#[must_use]
pub fn rollout_summaries(fleet: &Fleet, replica: &dyn StatusSource) -> Vec<RolloutSummary> {
    rollout_summaries_where(fleet, replica, |_, _| true)
}

/// The summary of one bundle.
#[must_use]
pub fn rollout_summary(fleet: &Fleet, replica: &dyn StatusSource, name: &str) -> Option<RolloutSummary> {
    let name = &fleet.bundle(name)?.spec.name;
    rollout_summaries_where(fleet, replica, |other, _| other == name).pop()
}

/// Like [`rollout_summaries`], for some bundles.
#[must_use]
pub fn rollout_summaries_where(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    is_wanted: impl Fn(&str, &Bundle) -> bool,
) -> Vec<RolloutSummary> {
    let cx = Context::new(fleet, replica);
    let availability = Availability::sampled(fleet, replica, &cx.inputs.connectivity);
    let wanted = fleet.bundles().filter(|(name, bundle)| is_wanted(name, bundle));
    wanted.map(|(_, bundle)| Summarizer::new(&cx, &availability, bundle).summary()).collect()
}

/// The operator action that a bundle waits for, if any.
#[must_use]
pub fn operator_wait(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    _: &str,
    bundle: &Bundle,
) -> Option<(RolloutState, Message)> {
    let cx = Context::new(fleet, replica);
    let availability = Availability::sampled(fleet, replica, &cx.inputs.connectivity);
    Summarizer::new(&cx, &availability, bundle).operator_wait()
}

fn healthy(progress: &Progress, shown: Option<Rollout<'_>>) -> Clusters {
    shown.map_or_else(|| progress.ready.clone(), |shown| progress.healthy(shown))
}

/// The clusters that lists and details count as failed.
fn failed(progress: &Progress, shown: Option<Rollout<'_>>) -> Clusters {
    match shown {
        Some(undone) if undone.rollback().is_some() => {
            let remainder = Remainder::of(undone);
            let left = places::clusters_of(&(remainder.stranded | remainder.due)) - &progress.settled;
            (left & failed_with(undone)) | places::clusters_of(&remainder.unhealthy)
        }
        Some(shown) if has_failed_by_gate(shown) => failed_with(shown) & &progress.all,
        _ => progress.failed.clone(),
    }
}

/// The number of clusters for which Git's head has such a goal.
fn promised(bundle: &Bundle, among: &Clusters, accepts: fn(Goal) -> bool) -> u64 {
    let variants = bundle.wanted.variants(among);
    variants
        .filter(|(variant, _)| accepts(Pair { variant: *variant, ..unrendered() }.into()))
        .map(|(_, own)| own.len())
        .sum()
}

struct Summarizer<'c, 'a> {
    cx: &'c Context<'a>,
    availability: &'c Availability,
    name: &'c str,
    bundle: &'c Bundle,
    shown: Option<Rollout<'a>>,
    progress: Progress,
    /// Empty if no cluster can lack the release.
    reports: Rc<[WaveReport]>,
    activity: Option<Activity>,
}

impl<'c, 'a> Summarizer<'c, 'a> {
    fn new(cx: &'c Context<'a>, availability: &'c Availability, bundle: &'c Bundle) -> Self {
        let (shown, progress) = (Rollout::shown(cx.fleet, bundle), Progress::of(cx.fleet, bundle, availability));
        let is_behind = !(&progress.all - &progress.at_goal).is_subset(&availability.disconnected);
        let open =
            shown.filter(|shown| shown.mark().standing == Standing::Open && (is_behind || shown.front().is_some()));
        let reports = open.map(|open| rollout_activity::reports(cx, open)).unwrap_or_default();
        let activity = open.filter(|open| open.is_under_way()).and_then(|open| Activity::of(cx, open, &reports));
        Self { cx, availability, name: &bundle.spec.name, bundle, shown, progress, reports, activity }
    }

    fn summary(&self) -> RolloutSummary {
        let Self { cx, name, bundle, shown, progress, .. } = self;
        let unrendered = promised(bundle, &progress.all, |goal| matches!(goal, Goal::Pending { .. }));
        let unchecked = promised(bundle, &progress.all, |goal| matches!(goal, Goal::Unchecked { .. }));
        let (state, message) = self.trouble().unwrap_or_else(|| match self.activity() {
            (state, message) if unrendered > 0 => {
                (state, Message::new(describe_rendering(unrendered, progress.all.len())).and(&message))
            }
            (state, message) if unchecked > 0 => {
                (state, Message::new(describe_late_checks(unchecked, progress.all.len())).and(&message))
            }
            activity => activity,
        });
        let record = shown_record(cx, name, *shown);
        let rollback = shown.filter(|_| matches!(state, RolloutState::RolledBack | RolloutState::RollingBack));
        let deployed = shown.map(deployed);
        let commit = |rollout: Option<Rollout<'_>>| rollout.map(|own| own.commit().to_owned()).unwrap_or_default();
        let stopped = shown
            .filter(|shown| shown.has_failed() && !shown.release.is_open(shown.stage) || state == RolloutState::Failed);
        let wave = shown
            .filter(|_| rollback.is_none())
            .and_then(|shown| Some(shown.title(shown.failed_wave().or(shown.front())?)));
        let awaited =
            self.activity.iter().flat_map(|activity| &activity.awaited).filter_map(|number| cx.cluster_name(number));
        let mut notes = verdicts::notes(cx, name);
        notes.extend(review::head_notes(cx.fleet, name, bundle));
        RolloutSummary {
            bundle: (*name).to_owned(),
            number: record.map_or(0, |record| record.number),
            commit: commit(deployed.flatten()),
            change_commit: commit(deployed.flatten().map(Rollout::origin)),
            stopped_commit: commit(stopped.map(Rollout::origin)),
            restored_clusters: rollback.map(|undone| progress.restored(undone).len()),
            is_up_to_date: bundle_stage::behind(cx.delivery(), bundle).is_empty(),
            state,
            message,
            failing: FailingClusters::of(cx, name).and_then(|failing| failing.among(&progress.all)),
            notes,
            wave: wave.unwrap_or_default(),
            awaited_clusters: awaited.take(AWAITED_CLUSTERS_MAX).map(str::to_owned).collect(),
            clusters: progress.all.len(),
            healthy_clusters: healthy(progress, *shown).len(),
            failed_clusters: failed(progress, *shown).len(),
            unrendered_clusters: unrendered,
            disconnected: &self.availability.disconnected & &progress.all,
            start_unix_millis: record.map_or(0, |record| record.started_unix_millis),
            end_unix_millis: record.map_or(0, |record| record.ended_unix_millis),
            earlier: shown.map(|shown| self.all_earlier(shown)).unwrap_or_default(),
        }
    }

    fn all_earlier(&self, shown: Rollout<'a>) -> Vec<EarlierRollout> {
        let mut awaited = Vec::from_iter(shown.front().map(|wave| shown.title(wave)));
        let all = shown.older().filter_map(|older| {
            let waiting = older.front().filter(|wave| older.progress(*wave) == Mark::Waiting && older.is_under_way());
            let title = waiting.map(|wave| older.title(wave));
            let is_replaced = title.as_ref().is_some_and(|title| awaited.contains(title));
            awaited.extend(title);
            self.earlier(older, is_replaced)
        });
        all.collect()
    }

    fn earlier(&self, older: Rollout<'a>, is_replaced: bool) -> Option<EarlierRollout> {
        let wave = older.failed_wave().or(older.front()).filter(|wave| !older.is_overtaken(*wave))?;
        let (state, message) = if is_replaced {
            older.clearance(wave).filter(|hold| *hold == Hold::Approval)?;
            (
                RolloutState::AwaitingApproval,
                approval_hint(self.name, older, wave).after(&format!("{} ", older.label(wave))),
            )
        } else if older.is_under_way() {
            let activity = Activity::of(self.cx, older, &rollout_activity::reports(self.cx, older))?;
            older.paused_by().map_or((activity.state, activity.message), |_| (RolloutState::Paused, Message::default()))
        } else {
            let stop = stop_of(self.cx.fleet, self.name, older).filter(|stop| stop.is_failure)?;
            (stop.state, stop.message)
        };
        Some(EarlierRollout {
            number: older.record().map_or(0, |record| record.number),
            commit: older.commit().to_owned(),
            goal: older.home().goal(Some(older.release.number)),
            state,
            message,
            is_replaced,
            wave: older.title(wave),
            wave_index: older.notes.waves.get(wave).map_or(0, |group| group.wave),
            healthy_clusters: self.progress.healthy(older).len(),
            failed_clusters: (failed_with(older) - &self.progress.settled).len(),
        })
    }

    /// The states that need a fix or an operator.
    fn trouble(&self) -> Option<(RolloutState, Message)> {
        if let Some(stopped) = self.stopped() {
            return Some(stopped);
        }
        if self.shown.is_none_or(|shown| shown.front().is_none())
            && let Some(failure) = describe_in(self.cx, self.name, &self.progress.failed)
        {
            return Some((RolloutState::Failed, failure));
        }
        if let Some(defect) = self.cx.defect(self.name) {
            return Some(match defect.reason {
                Some(DefectReason::Rendering) => {
                    let progress = rendering_progress(&defect.message);
                    (RolloutState::Running, format!("the bundle {STILL_RENDERING}{progress}").into())
                }
                _ => (RolloutState::Blocked, format!("error in Git: {}", defect.message).into()),
            });
        }
        if self.cx.stage(self.name).is_some_and(|stage| stage.app.has_defect()) {
            return Some((RolloutState::Blocked, format!("error in Git: {}", super::hold::UNANNOUNCED_RENAME).into()));
        }
        self.operator_wait()
    }

    /// Also names the clusters that a rollback has not restored.
    fn stopped(&self) -> Option<(RolloutState, Message)> {
        let (name, shown) = (self.name, self.shown?);
        let mut stop = stop(self.cx.fleet, name, self.bundle)?;
        if stop.rollback_cause.is_some() {
            stop.message = stop.message.detail(&unrestored(self.cx, shown, None).sentence().unwrap_or_default());
        }
        let failed = failed_with(shown);
        let has_recovered = !failed.is_empty() && failed.is_subset(&self.progress.ready) && !has_failed_by_gate(shown);
        if shown.mark().standing == Standing::Failed && has_recovered {
            let retry = format!("drover rollout retry {name}");
            stop = stop.advise(advice("the failed clusters are healthy again, so ", retry, " can go on"));
        }
        Some((stop.state, stop.message))
    }

    fn operator_wait(&self) -> Option<(RolloutState, Message)> {
        let Self { cx, name, .. } = *self;
        let blocked = |message: Message| Some((RolloutState::Blocked, message));
        let shown = self.shown?;
        if cx.inputs.is_hub_outdated {
            return blocked(hold_words::old_directory_message());
        }
        if let Some(by) = shown.paused_by() {
            let mut message = Message::new(format!("paused {}", attributed_to(&by.actor, &by.reason)));
            // No cluster has a hold that names the way out.
            if self.progress.all.is_subset(&self.progress.at_goal) {
                message = message.advise_command("continue it with ", format!("drover rollout resume {name}"));
            }
            return Some((RolloutState::Paused, message));
        }
        if let Some(message) = self.refusal().or_else(|| self.unconfirmed(shown)).or_else(|| self.late_gate(shown)) {
            return blocked(message);
        }
        if shown.front().is_some() && shown.release.marks.branch != Branch::Included {
            return blocked(
                "Git has reverted its change; it ends once the revert has passed the earlier stages".into(),
            );
        }
        let activity = self.activity.as_ref()?;
        if activity.state != RolloutState::AwaitingApproval
            && let Some(failures) = prepull::describe_failures(cx, name)
        {
            return blocked(failures);
        }
        let is_frozen = activity.state == RolloutState::Blocked && freeze::freeze_wait(cx, name).is_some();
        let needs_operator =
            matches!(activity.state, RolloutState::Blocked | RolloutState::AwaitingApproval) && !is_frozen;
        needs_operator.then(|| (activity.state, self.with_review_notes(activity.message.clone())))
    }

    /// The deletion guard, or `may.rollouts`.
    fn refusal(&self) -> Option<Message> {
        let Self { cx, name, .. } = *self;
        let refused = self.reports.iter().map(|report| held_by(report, Hold::Obstacle(Obstacle::Refused))).union();
        let first = places::cluster_of(refused.min()?);
        match cx.held_deletions(name).iter().filter(|held| held.content.is_some()).count() as u64 {
            0 => describe_hold(cx, name, first),
            count => {
                let next =
                    advice("review the deletions, then run ", format!("drover rollout approve {name} --deletions"), "");
                Some(Message::new(format!("the deletion guard holds {}", count_clusters(count))).advise(next))
            }
        }
    }

    /// A metric gate that holds the clusters which get the release after its last wave has passed.
    fn late_gate(&self, shown: Rollout<'_>) -> Option<Message> {
        let gate = shown.record()?.gate.as_ref().filter(|_| shown.front().is_none())?;
        let mut holds = self.reports.iter().flat_map(|report| &report.held);
        let is_held = holds.any(|(hold, _)| matches!(hold, Hold::Untried(_) | Hold::Doubt(_)));
        is_held.then(|| format!("{} is held because {}", shown.label(gate.wave), gate.reason).into())
    }

    /// A cluster that waits for `drover rollout resume` after a restore.
    fn unconfirmed(&self, shown: Rollout<'_>) -> Option<Message> {
        let held = shown.app.deployments.unconfirmed.all() & shown.own.places();
        let first =
            (places::clusters_of(&held) & &self.cx.now.connected).min().filter(|_| !self.cx.now.awaits_resume)?;
        describe_hold(self.cx, self.name, first)
    }

    fn with_review_notes(&self, message: Message) -> Message {
        review::review_notes(self.cx.fleet, self.name, self.bundle).iter().fold(message, Message::and)
    }

    /// The state of a rollout that needs no operator.
    fn activity(&self) -> (RolloutState, Message) {
        let Self { cx, name, bundle, .. } = *self;
        if let Some(frozen) = freeze::freeze_wait(cx, name) {
            return (RolloutState::Running, frozen.into());
        }
        match &self.activity {
            Some(_) if cx.inputs.connectivity.is_impaired => (
                RolloutState::Running,
                "on hold: many clusters disconnected together, and the hub may be the cause".into(),
            ),
            Some(activity) if activity.state != RolloutState::Incomplete => {
                (activity.state, self.with_review_notes(activity.message.clone()))
            }
            _ => match bundle
                .spec
                .promoted_from
                .and_then(|id| cx.delivery().bundles.get(&id))
                .filter(|_| self.shown.is_none())
            {
                Some(from) => {
                    (RolloutState::Running, format!("waiting for the first promotion from {}", from.spec.name).into())
                }
                None => self.after_waves(),
            },
        }
    }

    /// Some clusters can still lack the release, or be starting it.
    fn after_waves(&self) -> (RolloutState, Message) {
        let Self { cx, name, bundle, ref progress, .. } = *self;
        let remaining = &progress.all - &progress.ready - &progress.ready_when_last_seen;
        let offline = &remaining & &self.availability.disconnected;
        let skipped = places::clusters_of(&self.reports.iter().map(|report| &report.skipped).union());
        let skipped = (&remaining - &offline) & skipped;
        let without_evidence =
            (bundle.with_status(Status::Verdict(Verdict::NoEvidence)) & &remaining) - &offline - &skipped;
        let updating = &remaining - &offline - &skipped - &without_evidence;
        // The health of a cluster that has an earlier release does not say why it is behind.
        let behind = updating.min().filter(|number| !progress.at_goal.contains(*number));
        let hold = behind.and_then(|number| describe_hold(cx, name, number));
        if let Some(message) = hold.or_else(|| describe_in(cx, name, &updating)) {
            let suspended = cx.now.suspended(name) | bundle.with_status(Status::Suspended);
            return (
                if updating.is_subset(&suspended) { RolloutState::Incomplete } else { RolloutState::Running },
                message,
            );
        }
        let counts = [(offline.len(), "offline or not joined"), (skipped.len(), "skipped")];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let mut causes = Vec::from_iter(counts.map(|(count, cause)| format!("{} {cause}", count_clusters(*count))));
        causes.extend(verdicts::describe_without_evidence(cx, name, &without_evidence));
        match causes.is_empty() {
            true if progress.all.is_empty() => (RolloutState::Incomplete, "the bundle targets no cluster".into()),
            true => (RolloutState::Succeeded, Message::default()),
            false => (RolloutState::Incomplete, causes.join(", ").into()),
        }
    }
}

/// The release that the stage deploys: the rollout's own, or the one to which its rollback returns. `None` for what the
/// clusters have brought along.
pub(super) fn deployed(shown: Rollout<'_>) -> Option<Rollout<'_>> {
    match shown.rollback().filter(|_| !is_without_effect(shown, &Remainder::of(shown))) {
        Some(rollback) => Rollout::in_stage(shown.own, rollback.release?),
        None => Some(shown),
    }
}

/// The journal's entry that lists show. A restored hub has no rollout until its next release, and shows the last one.
pub(super) fn shown_record<'a>(
    cx: &Context<'a>,
    name: &str,
    shown: Option<Rollout<'a>>,
) -> Option<&'a journal::Rollout> {
    let Some(shown) = shown else {
        let stage = cx.stage(name)?;
        return stage.record.rollouts_of(stage.stage).rfind(|record| !record.is_idle()).map(|record| &**record);
    };
    match shown.rollback() {
        Some(rollback) if !is_without_effect(shown, &Remainder::of(shown)) => Some(rollback),
        _ => shown.telling_record(),
    }
}
