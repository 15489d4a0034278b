//! Says what the next wave of a rollout is doing or waiting for, from the engine's report on it.

use std::rc::Rc;

use hub_delivery::facts::Status;
use hub_releases::WaveReport;
use hub_releases::facts::{Cluster, Clusters, Progress, Union, Verdict, places};
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use proto_model::time::format_duration;

use super::context::Context;
use super::message::{Message, advice};
use super::rollout_model::Rollout;
use super::rollout_state::RolloutState;
use super::rollout_wait::approval_hint;
use super::words::{count_clusters, with_more};
use super::{hold, hold_words, verdicts};

/// The first wave that has not passed a release.
pub(super) struct Activity {
    pub(super) state: RolloutState,
    pub(super) message: Message,
    /// The clusters that are away, and alone keep the wave from passing.
    pub(super) awaited: Clusters,
}

/// The engine's reports on the rollout's waves.
pub(super) fn reports(cx: &Context<'_>, rollout: Rollout<'_>) -> Rc<[WaveReport]> {
    cx.waves(rollout.own, rollout.release.number)
}

/// The places that a hold keeps from the release.
pub(super) fn held_by(report: &WaveReport, hold: Hold) -> Clusters {
    report.held.iter().filter(|(own, _)| *own == hold).map(|(_, places)| places).union()
}

/// Why a metric gate of the wave does not pass. It continues "because".
pub(super) fn gate_reason(rollout: Rollout<'_>, wave: usize) -> Option<&str> {
    rollout.record()?.gate.as_ref().filter(|gate| gate.wave == wave).map(|gate| gate.reason.as_str())
}

impl Activity {
    /// `None` once the rollout has finished.
    pub(super) fn of(cx: &Context<'_>, rollout: Rollout<'_>, reports: &[WaveReport]) -> Option<Self> {
        let front = rollout.front()?;
        let report = reports.iter().find(|report| report.index == front)?;
        let activity = Wave { cx, rollout, report }.activity();
        Some(Self { message: activity.message.after(&format!("{} ", rollout.label(front))), ..activity })
    }

    fn new(state: RolloutState, message: impl Into<Message>) -> Self {
        Self { state, message: message.into(), awaited: Clusters::new() }
    }

    fn running(message: impl Into<Message>) -> Self {
        Self::new(RolloutState::Running, message)
    }
}

/// Its messages continue "wave NAME".
struct Wave<'c, 'a> {
    cx: &'c Context<'a>,
    rollout: Rollout<'a>,
    report: &'c WaveReport,
}

impl Wave<'_, '_> {
    fn name(&self) -> &str {
        self.rollout.own.name
    }

    fn activity(&self) -> Activity {
        let Self { rollout, report, .. } = *self;
        match report.hold {
            Some(Hold::Approval | Hold::Stopped) => {
                Activity::new(RolloutState::AwaitingApproval, approval_hint(self.name(), rollout, report.index))
            }
            _ if rollout.progress(report.index) == Progress::Waiting => Activity::running(self.before_start()),
            Some(Hold::EmptyStage) => {
                Activity::new(RolloutState::Incomplete, "has no cluster that has joined, so the next stage waits")
            }
            Some(Hold::Doubt(place)) => self.in_doubt(place),
            Some(Hold::Wave(Some(place))) if report.awaited.is_empty() => self.without_clusters(place),
            _ => self.at_work(),
        }
    }

    fn before_start(&self) -> Message {
        let Some(older) = self.rollout.queued_behind() else { return "is about to start".into() };
        let next = advice("", format!("drover rollout supersede {}", self.name()), " starts the newer commit now");
        Message::new(format!("finishes commit {:.8} first", older.commit())).advise(next)
    }

    fn words(&self, hold: Hold) -> Message {
        hold_words::describe(self.cx, self.rollout.own, self.rollout.release.number, self.report.index, hold).message
    }

    /// A blamed trial recovers or fails by itself. Any other doubt needs a repair or a person.
    fn in_doubt(&self, place: Cluster) -> Activity {
        let own = &self.rollout.app.deployments;
        let blamed = hub_releases::failing(&self.rollout.delivery.rules, self.rollout.app);
        let is_starting = own.verdict.get(&Verdict::Starting).contains(place);
        let is_due = !self.report.arrived.contains(place) && self.report.awaited.contains(place);
        let is_held = self.report.held.iter().any(|(_, places)| places.contains(place));
        let ends_by_itself =
            is_starting || is_due && !is_held || blamed.iter().any(|blame| blame.clusters.contains(place));
        match (ends_by_itself, self.report.members.contains(place)) {
            (true, true) => Activity::running("is running"),
            (true, false) => Activity::running(self.words(Hold::Doubt(place)).after("is held: ")),
            (false, _) => Activity::new(RolloutState::Blocked, self.words(Hold::Doubt(place)).after("is held: ")),
        }
    }

    /// All the clusters that the release changes are away.
    fn without_clusters(&self, place: Cluster) -> Activity {
        let away = (&self.report.members - &self.report.skipped - &self.report.failed) | Clusters::from([place]);
        let unproven = &away - (&self.report.arrived & self.working());
        let awaited = places::clusters_of(&(unproven | Clusters::from([place])));
        Activity { state: RolloutState::Blocked, ..self.waiting_for(awaited) }
    }

    fn working(&self) -> Clusters {
        let passing = self.rollout.app.deployments.verdict.get(&Verdict::Passing);
        places::within(passing, &self.cx.now.online)
    }

    fn waiting_for(&self, awaited: Clusters) -> Activity {
        let (name, now) = (self.name(), &self.cx.now);
        let Some((number, cluster)) = awaited.min().and_then(|number| Some((number, self.cx.cluster_name(number)?)))
        else {
            return Activity::running("is running");
        };
        let skip = |before: &str| advice(before, format!("drover rollout skip {name} --cluster {cluster}"), "");
        let suspended = now.suspended(name) | self.rollout.own.bundle.with_status(Status::Suspended);
        let idle = places::clusters_of(self.rollout.app.deployments.verdict.get(&Verdict::NoEvidence)) & &awaited;
        let (state, remedy) = match () {
            () if suspended.contains(number) => ("is suspended", "resume it, or"),
            () if !now.online.contains(number) => ("is offline", "reconnect it, or"),
            () if let Some(cause) = verdicts::describe_without_evidence(self.cx, name, &idle) => {
                let message = Message::new(format!("is waiting for {cause}")).advise(skip("to go on without it, run "));
                return Activity { awaited, ..Activity::running(message) };
            }
            () if now.frozen(name).contains(number) => ("is frozen", "wait for the end of the freeze, or"),
            () if let Some(hold) = hold::describe_hold(self.cx, name, number) => {
                let message = hold.after("is waiting for ").advise(skip("to go on without it, run "));
                return Activity { awaited, ..Activity::running(message) };
            }
            () => ("is held", "to go on without it,"),
        };
        let cause = with_more(format!("is waiting for {cluster}, which {state}"), awaited.len() - 1);
        Activity { awaited, ..Activity::running(Message::new(cause).advise(skip(&format!("{remedy} run ")))) }
    }

    fn at_work(&self) -> Activity {
        let Self { cx, report, .. } = *self;
        if let Some(activity) = self.soaking() {
            return activity;
        }
        let held = report.held.iter().map(|(_, places)| places).union();
        let unsettled = &report.awaited - (&report.arrived & self.working());
        let connected = places::within(&unsettled, &cx.now.connected);
        if unsettled.is_empty() || !(&connected - held).is_empty() {
            return Activity::running("is running");
        }
        let is_cause = |(hold, places): &&(Hold, Clusters)| *hold != Hold::Slot && !places.is_disjoint(&connected);
        if let Some((hold, places)) = report.held.iter().find(is_cause) {
            return self.held(*hold, &places::clusters_of(&(places & &connected)));
        }
        let absent = places::clusters_of(&(unsettled - connected));
        match absent.min().and_then(|first| cx.cluster_name(first)) {
            None => Activity::running("is running"),
            Some(_) if !absent.is_subset(&cx.now.online) => self.waiting_for(absent - &cx.now.online),
            Some(first) => {
                let grace = format_duration(hub_core::limits::SILENCE_GRACE_SECS);
                Activity::running(with_more(
                    format!("is waiting for {first} to reconnect within {grace}"),
                    absent.len() - 1,
                ))
            }
        }
    }

    fn soaking(&self) -> Option<Activity> {
        let report = self.report;
        if let Some(reason) = gate_reason(self.rollout, report.index).filter(|_| !report.unmeasured.is_empty()) {
            let words = "if that lasts, fix the query in Git, or skip the gates with ";
            let message = Message::new(format!("is held because {reason}"));
            let message = message.advise_command(words, format!("drover rollout expedite {}", self.name()));
            return Some(Activity::new(RolloutState::Blocked, message));
        }
        if let Some(soak) = report.soak {
            return Some(Activity::running(format!("is soaking for {}", format_duration(soak.secs))));
        }
        let awaits_gates =
            !report.unmeasured.is_empty() && report.awaited.is_subset(&(&report.arrived & self.working()));
        awaits_gates.then(|| Activity::running("is waiting for its metric gates to pass"))
    }

    /// Nothing is updating, and this hold keeps the next clusters.
    fn held(&self, hold: Hold, clusters: &Clusters) -> Activity {
        match hold {
            Hold::Doubt(place) => self.in_doubt(place),
            Hold::Untried(place) if places::find(&self.cx.now.online, places::cluster_of(place)).is_some() => {
                let first = self.cx.cluster_name(place).unwrap_or("one cluster");
                Activity::running(format!("is trying a change in {first} first, because it has passed nowhere yet"))
            }
            Hold::Untried(place) => self.waiting_for([places::cluster_of(place)].into()),
            Hold::Window => {
                let wave =
                    self.rollout.own.wave(self.rollout.release.number, self.report.index).map(|wave| wave.declared());
                let cause = match self.cx.inputs.without_window(wave.as_deref(), clusters).len() {
                    0 => String::new(),
                    count => format!("; add `maintenance` to the {} that Git gives none", count_clusters(count)),
                };
                Activity::running(format!(
                    "is waiting for a maintenance window in {}{cause}",
                    count_clusters(clusters.len())
                ))
            }
            Hold::Obstacle(Obstacle::Preparing) => Activity::running("is running"),
            _ => {
                let cause = clusters.min().and_then(|first| hold::describe_hold(self.cx, self.name(), first));
                Activity::running(cause.map_or_else(|| "is running".into(), |cause| cause.after("is waiting for ")))
            }
        }
    }
}
