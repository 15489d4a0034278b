//! Words the engine's holds for all clusters that share one. `hold` adds what differs between those clusters.

use std::rc::Rc;

use hub_core::sync::blocker;
use hub_delivery::facts::Act;
use hub_desired::source::catalog::spec::Windows;
use hub_desired::source::window::Gate;
use hub_releases::Waiting;
use hub_releases::facts::{Branch, Cause, Cluster, Clusters, Number, Progress, Standing, Verdict, places};
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold as EngineHold;
use proto_model::time;

use super::bundle_stage::{BundleStage, ReleaseWave};
use super::context::Context;
use super::hold_kind::{Hold, HoldGroup, HoldKind, hold};
use super::message::{Message, advice};
use super::rollout_model::Rollout;
use super::rollout_state::RolloutState;
use super::words::attributed_to;
use super::{hold_content, rollout_stop, rollout_wait};

/// The stage's clusters that lack the newest release, by their hold and their wave.
pub(super) fn groups(context: &Context<'_>, stage: BundleStage<'_>) -> Rc<[HoldGroup]> {
    context.hold_groups(stage.name, || {
        let Some(newest) = stage.newest().map(|release| release.number) else { return Vec::new() };
        let mut groups = Vec::new();
        let skipped = stage.app.deployments.skipped_through.select(|last| *last >= newest) & stage.places();
        let skipped = places::clusters_of(&skipped);
        let all = context.waiting(stage.name);
        // The engine asks about a skip only once the cluster's wave has begun.
        let parts = all.iter().flat_map(|waiting| {
            let own = if awaits_turn(waiting.hold) { &waiting.clusters & &skipped } else { Clusters::new() };
            let others = Waiting { clusters: &waiting.clusters - &own, ..*waiting };
            [others, Waiting { clusters: own, hold: EngineHold::Skipped, ..*waiting }]
        });
        for waiting in parts.filter(|waiting| !waiting.clusters.is_empty()) {
            let mut rest = waiting.clusters.clone();
            let word = |own| Subject { context, stage, release: newest, front: waiting.wave, own }.word(waiting.hold);
            for (wave, own) in stage.waves_of(newest, places::within(stage.places(), &rest)) {
                let clusters = places::clusters_of(&own);
                rest -= &clusters;
                groups.push(HoldGroup {
                    cause: waiting.hold,
                    wave: Some(wave.index),
                    hold: word(Some(wave)),
                    clusters,
                });
            }
            if !rest.is_empty() {
                groups.push(HoldGroup { cause: waiting.hold, wave: None, hold: word(None), clusters: rest });
            }
        }
        groups
    })
}

fn awaits_turn(cause: EngineHold) -> bool {
    matches!(cause, EngineHold::Wave(_) | EngineHold::Approval | EngineHold::Doubt(_) | EngineHold::Untried(_))
}

/// Continues "which is".
fn state_of(cause: EngineHold) -> Option<&'static str> {
    match cause {
        EngineHold::Slot | EngineHold::Untried(_) => None,
        EngineHold::Offline => Some("offline"),
        EngineHold::Suspended => Some("suspended"),
        EngineHold::Frozen => Some("frozen"),
        EngineHold::Window => Some("outside its maintenance window"),
        EngineHold::Obstacle(Obstacle::Unfit) => Some("unable to run the release"),
        EngineHold::Dependency => Some("waiting for a dependency"),
        _ => Some("held"),
    }
}

/// Words the hold of a release at one of its waves.
#[must_use]
pub fn describe(
    context: &Context<'_>,
    stage: BundleStage<'_>,
    release: Number,
    wave: usize,
    cause: EngineHold,
) -> Hold {
    let own = stage.wave(release, wave).filter(|wave| wave.stage == stage.stage);
    Subject { context, stage, release, front: wave, own }.word(cause)
}

#[derive(Clone, Copy)]
struct Subject<'a> {
    context: &'a Context<'a>,
    stage: BundleStage<'a>,
    release: Number,
    /// The wave at which the release stands on its way to the clusters.
    front: usize,
    /// The clusters' own wave.
    own: Option<ReleaseWave<'a>>,
}

impl<'a> Subject<'a> {
    fn word(self, cause: EngineHold) -> Hold {
        let front = self.stage.wave(self.release, self.front);
        let found = match front {
            _ if let Some(found) = self.of_absence(cause) => found,
            Some(front) if front.stage != self.stage.stage => self.pinned().unwrap_or_else(|| self.unpromoted()),
            Some(front) => self.at_wave(front, cause),
            None => hold(HoldKind::Wave, None, "waiting for its wave"),
        };
        Hold { wave: self.own.map(ReleaseWave::title), ..found }
    }

    /// The holds that do not depend on how far the release is.
    fn of_absence(self, cause: EngineHold) -> Option<Hold> {
        let (kind, message) = match cause {
            EngineHold::Defect => (HoldKind::Defect, "the application has an error in Git".into()),
            EngineHold::Recovery => return Some(recovery(self.context, self.stage.name)),
            EngineHold::Observing => (HoldKind::Wave, "no wave of the release selects the cluster".into()),
            EngineHold::Offline => (
                HoldKind::Offline,
                Message::new("the spoke is not connected").detail("the cluster is updated when it reconnects"),
            ),
            EngineHold::Suspended => (HoldKind::Suspended, "a bundle of the application is suspended".into()),
            EngineHold::Frozen => (HoldKind::Frozen, "a freeze holds a bundle of the application".into()),
            EngineHold::Obstacle(Obstacle::Unfit) => {
                (HoldKind::ClusterValue, "the release needs a value or a spoke that the cluster lacks".into())
            }
            _ => return None,
        };
        Some(hold(kind, None, message))
    }

    fn at_wave(self, front: ReleaseWave<'_>, cause: EngineHold) -> Hold {
        let name = self.stage.name;
        let (kind, message) = match cause {
            EngineHold::Withdrawn => return self.pinned().unwrap_or_else(|| self.withdrawn(front)),
            EngineHold::Failed if !front.release.is_open(front.stage) => return self.withdrawn(front),
            EngineHold::Failed => (HoldKind::Failed, "this release has failed in the cluster".into()),
            EngineHold::Stopped => return self.pinned().unwrap_or_else(|| self.stopped()),
            EngineHold::Paused => return self.paused(),
            _ if awaits_turn(cause) && self.stage.app.header.paused.contains(&front.stage) => return self.paused(),
            EngineHold::Approval if self.is_own(front) => (HoldKind::Approval, self.approval(front)),
            EngineHold::Skipped => {
                (HoldKind::Skipped, "an operator skipped this cluster in the current rollout".into())
            }
            EngineHold::Obstacle(Obstacle::Refused) => match self.has_forbidden_policy(front) {
                true => (HoldKind::ForbiddenPolicy, forbidden_policy()),
                false => (HoldKind::Guard, "held by the deletion guard".into()),
            },
            EngineHold::Obstacle(_) if front.declared().prepull => {
                (HoldKind::Images, "checking that the nodes have the release's images".into())
            }
            EngineHold::Obstacle(_) => (HoldKind::Rendering, "the hub is rendering the release for the cluster".into()),
            EngineHold::Dependency => (HoldKind::Dependency, "waiting for a bundle in dependsOn".into()),
            EngineHold::Window => return window(self.context, front, None),
            EngineHold::Slot => return self.slot(front),
            EngineHold::EmptyStage => (
                HoldKind::Wave,
                Message::new("the stage has no clusters, so nothing has tried the release")
                    .advise_command("see ", format!("drover get stages {name}")),
            ),
            _ => return self.behind(front, cause),
        };
        hold(kind, None, message)
    }

    fn is_own(self, wave: ReleaseWave<'_>) -> bool {
        self.own.is_none_or(|own| own.index == wave.index || own.group.wave == wave.group.wave)
    }

    fn rollout(self, release: Number) -> Option<Rollout<'a>> {
        Rollout::of(self.context.fleet, self.stage.bundle, release)
    }

    fn approval(self, wave: ReleaseWave<'_>) -> Message {
        let hint =
            self.rollout(wave.release.number).map(|own| rollout_wait::approval_hint(self.stage.name, own, wave.index));
        hint.unwrap_or_else(|| "is waiting for approval".into()).after(&format!("{} ", wave.label()))
    }

    /// For clusters whose turn has not come. It also says what the release is waiting for.
    fn behind(self, front: ReleaseWave<'_>, cause: EngineHold) -> Hold {
        let name = self.stage.name;
        let waiting = Message::new(format!("waiting for {}", self.own.unwrap_or(front).label()));
        let has_begun =
            front.release.marks.waves.get(front.index).is_some_and(|mark| mark.progress != Progress::Waiting);
        let (message, soak_left_secs) = match cause {
            EngineHold::Approval => (waiting.and(&self.approval(front)), None),
            EngineHold::Doubt(cluster) => (self.doubt(cluster), None),
            EngineHold::Untried(cluster) => {
                let first = self.named(cluster).unwrap_or("one cluster");
                let cause = format!("the release has a change that no earlier wave has tried, so {first} goes first");
                let rollout = self.stage.record.rollout(front.stage, self.release);
                let gate = rollout.and_then(|rollout| rollout.gate.as_ref());
                let gate = gate.map(|gate| format!("it is held because {}", gate.reason)).unwrap_or_default();
                (Message::new(cause).detail(&gate), None)
            }
            _ if !has_begun => {
                let next_step = advice("run ", format!("drover rollout supersede {name}"), " to start it now");
                (Message::new("a newer release is queued behind the current rollout").advise(next_step), None)
            }
            _ if self.context.is_steady => (waiting, None),
            _ => {
                let (progress, soak_left_secs) = self.progress(front, cause);
                (waiting.and(&progress.after(&format!("{} ", front.label()))), soak_left_secs)
            }
        };
        Hold {
            blocking_wave: (!self.context.is_steady).then(|| front.title()),
            until_unix_millis: soak_left_secs.map(|secs| self.context.unix_millis() + secs * 1_000),
            ..hold(HoldKind::Wave, None, message)
        }
    }

    /// Continues "wave NAME". Also returns the rest of its soak.
    fn progress(self, front: ReleaseWave<'_>, cause: EngineHold) -> (Message, Option<u64>) {
        let reports = self.context.waves(self.stage, self.release);
        let report = reports.iter().find(|report| report.index == front.index);
        // The soak stands still while a gate has no data.
        let gate = self.stage.record.rollout(front.stage, self.release).and_then(|rollout| rollout.gate.as_ref());
        if let Some(gate) = gate.filter(|gate| gate.wave == front.index) {
            return (format!("is held because {}", gate.reason).into(), None);
        }
        if let Some(soak) = report.and_then(|report| report.soak) {
            let left = time::format_duration(soak.left_secs);
            return (format!("is soaking for another {left}").into(), Some(soak.left_secs));
        }
        let awaited = if let EngineHold::Wave(place) = cause { place } else { None };
        let held = awaited.and_then(|place| {
            let (hold, _) = report?.held.iter().find(|(_, all)| all.contains(place))?;
            let (cluster, state) = self.named(place).zip(state_of(*hold))?;
            let wanted = self.stage.bundle.wanted.get(places::cluster_of(place));
            let message = match wanted.and_then(|pair| hold_content::of_withheld(self.context, pair)) {
                Some(own) => own.message.after(&format!("is waiting for {cluster}: ")),
                None => Message::new(format!("is waiting for {cluster}, which is {state}")),
            };
            Some(message.advise_command("see ", format!("drover explain {cluster} {}", self.stage.name)))
        });
        (held.unwrap_or_else(|| "is running".into()), None)
    }

    /// The index names no other cluster, because that changes with each report.
    fn named(self, place: Cluster) -> Option<&'a str> {
        self.context.cluster_name(place).filter(|_| !self.context.is_steady)
    }

    /// It names no cluster of another stage, because a caller's scope may cover only this one.
    fn doubt(self, place: Cluster) -> Message {
        let name = self.stage.name;
        let theirs = self.stage.app.deployments.stage.key_of(place).and_then(|stage| self.stage.in_stage(*stage));
        let bundle = theirs.map_or(name, |other| other.name);
        let Some(cluster) = self.named(place).filter(|_| bundle == name) else {
            return Message::new(format!("the rollout is waiting for another cluster, where {bundle} is in doubt"))
                .advise_command("see ", format!("drover rollout describe {bundle}"));
        };
        Message::new(format!("the rollout is waiting for {cluster}, where {name} is in doubt"))
            .advise_command("see ", format!("drover explain {cluster} {name}"))
            .advise_command("to go on without it, run ", format!("drover rollout skip {name} --cluster {cluster}"))
    }

    fn slot(self, wave: ReleaseWave<'_>) -> Hold {
        let reports = self.context.waves(self.stage, self.release);
        let starting = self.stage.app.deployments.verdict.get(&Verdict::Starting);
        let report = reports.iter().find(|report| report.index == wave.index);
        let slots =
            report.and_then(|report| report.slots.filter(|slots| report.members.intersection_len(starting) >= *slots));
        let message = match slots {
            Some(slots) => format!("waiting for a free slot: the wave updates {slots} at a time (maxConcurrent)"),
            None => "waiting for another application's update in this cluster to start (revertIfCutOff)".into(),
        };
        Hold { slots, ..hold(HoldKind::Slot, None, message) }
    }

    fn has_forbidden_policy(self, wave: ReleaseWave<'_>) -> bool {
        let permitted = self.context.now.permitted_policies.get(wave.spec.source());
        permitted.is_some_and(|all| all.iter().all(|policy| !wave.policy().has_same_approvals(policy)))
    }

    fn paused(self) -> Hold {
        let by = self.stage.record.last_decision(self.stage.stage, &[Act::Pause]).map(|decision| &decision.by);
        let attribution = by.map(|by| format!(" {}", attributed_to(&by.name, &by.reason))).unwrap_or_default();
        let message = Message::new(format!("the rollout was paused{attribution}"))
            .advise_command("continue it with ", format!("drover rollout resume {}", self.stage.name));
        Hold { by: by.map(|by| by.name.clone()), ..hold(HoldKind::Paused, None, message) }
    }

    /// Set while a manual rollback holds the stage.
    fn pinned(self) -> Option<Hold> {
        let BundleStage { name, record, stage, .. } = self.stage;
        let Cause::Person { base } = self.stage.delivery.pin(name)?.cause else { return None };
        let commit = base.map(|base| self.stage.commit(base)).filter(|commit| !commit.is_empty());
        let release = commit.map_or_else(|| "an earlier release".into(), |commit| format!("commit {commit:.8}"));
        let by = record.last_decision(stage, &[Act::RollBack]).map(|decision| &decision.by);
        let attribution = by.map(|by| format!(" {}", attributed_to(&by.name, &by.reason))).unwrap_or_default();
        let next_step = advice(
            "revert the change in Git, or push a fix and run ",
            format!("drover rollback {name} --unpin"),
            " to follow Git again",
        );
        let message = Message::new(format!("pinned to {release}{attribution}")).advise(next_step);
        Some(Hold { by: by.map(|by| by.name.clone()), ..hold(HoldKind::Pinned, None, message) })
    }

    fn withdrawn(self, front: ReleaseWave<'_>) -> Hold {
        let BundleStage { name, record, stage, .. } = self.stage;
        let standing = front.release.marks.stages.get(stage).map(|mark| mark.standing).unwrap_or_default();
        if standing == Standing::Open {
            let cause = match front.release.marks.branch {
                Branch::Included => "the release was withdrawn from an earlier stage",
                Branch::Reverted => "the head has reverted this change, so the cluster keeps what it runs",
                Branch::Removed => "a force-push has removed this commit, so the cluster keeps what it runs",
            };
            let message = Message::new(cause).advise_command("see ", format!("drover rollout describe {name}"));
            return hold(HoldKind::Aborted, None, message);
        }
        let is_rolling_back =
            record.rollouts_of(stage).next_back().is_some_and(|last| last.is_rollback() && last.is_under_way());
        let rollout = self.rollout(self.release);
        let stop = rollout.and_then(|own| rollout_stop::stop_of(self.context.fleet, name, own));
        let has_failed = stop.as_ref().is_some_and(|stop| stop.state == RolloutState::Failed);
        let kind = if has_failed || is_rolling_back { HoldKind::Failed } else { HoldKind::Aborted };
        let message = stop.map_or_else(|| "the release is withdrawn".into(), |stop| stop.message);
        let message = match (standing, rollout) {
            (Standing::Failed, Some(rollout)) => message.and(&rollout_stop::failure_advice(name, rollout)),
            (Standing::Aborted, _) => message.after("the rollout was ").advise(rollout_stop::abort_advice(name)),
            _ => message,
        };
        let abort = record.last_decision(stage, &[Act::Abort]).filter(|_| standing == Standing::Aborted);
        Hold {
            by: abort.map(|decision| decision.by.name.clone()),
            blocking_wave: (standing == Standing::Failed).then(|| front.title()),
            ..hold(kind, None, message)
        }
    }

    /// Rule 7: the release still has what an earlier one was stopped for.
    fn stopped(self) -> Hold {
        let BundleStage { name, app, stage, .. } = self.stage;
        let stop = app.header.stops.iter().rfind(|stop| stop.stage == stage && stop.release < self.release);
        let stopped = stop.map_or("", |stop| self.stage.commit(stop.release));
        let (kind, cause) = match stop.map(|stop| &stop.cause) {
            Some(Cause::Failure(_)) => (
                HoldKind::Failed,
                format!("commit {stopped:.8} failed, and the newest one changes nothing that it changed"),
            ),
            _ => (HoldKind::Aborted, format!("commit {stopped:.8} was aborted, and the newest one does not revert it")),
        };
        let approve = format!("drover rollout approve {name} --commit {:.10}", self.stage.commit(self.release));
        hold(kind, None, Message::new(cause).advise_command("revert it in Git, or deploy anyway with ", approve))
    }

    /// Also names what an earlier release needs in this stage.
    fn unpromoted(self) -> Hold {
        let BundleStage { delivery, app, bundle, stage, .. } = self.stage;
        let upstream = bundle.spec.promoted_from.and_then(|id| delivery.bundles.get(&id));
        let from = upstream.map(|upstream| upstream.spec.name.clone());
        let words = format!(
            "the newest commit has not been promoted from {} (",
            from.as_deref().unwrap_or("its earlier stage")
        );
        let mut message = advice(words, "drover get stages", " says why)");
        let earlier = app.live().iter().rev().take_while(|release| Some(release.number) > app.last_finished(stage));
        let waves = earlier.flat_map(|release| (0..release.marks.waves.len()).map(|index| (release.number, index)));
        let unapproved = waves.filter_map(|(number, index)| self.stage.wave(number, index)).find(|wave| {
            let (hub, number) = (&delivery.rules, wave.release.number);
            wave.stage == stage
                && hub_releases::clearance(hub, app, number, wave.index) == Some(EngineHold::Approval)
                && !hub_releases::is_overtaken(hub, app, number, wave.index)
        });
        if app.header.paused.contains(&stage) {
            message = message.and(&self.paused().message);
        } else if let Some(wave) = unapproved
            && let Some(rollout) = self.rollout(wave.release.number)
        {
            let hint = rollout_wait::approval_hint(self.stage.name, rollout, wave.index);
            message = message.and(&hint.after("an earlier commit "));
        }
        Hold { bundle: from, ..hold(HoldKind::Promotion, None, message) }
    }
}

/// The hold of a cluster that waits for a person after a restore, or after its bundles were regrouped.
pub(super) fn recovery(context: &Context<'_>, name: &str) -> Hold {
    const KEEPS: &str = "the cluster keeps its current release";
    if let Some(recovery) = context.fleet.recovery() {
        let state = time::utc(recovery.state_unix_millis);
        let words =
            format!("the hub was recovered from its state of {state} and changes no assignments until you run ");
        return hold(
            HoldKind::Recovery,
            Some(recovery.at_unix_millis),
            advice(words, "drover hub resume", "").detail(KEEPS),
        );
    }
    let cause = "the hub was recovered or the application was regrouped, and not all clusters run Git's head";
    let message = Message::new(cause).detail(KEEPS);
    hold(
        HoldKind::Recovery,
        None,
        message.advise_command("to deploy the head, run ", format!("drover rollout resume {name}")),
    )
}

pub(super) fn old_directory_message() -> Message {
    Message::new(blocker::OLD_DIRECTORY).advise_command(blocker::OLD_DIRECTORY_ADVICE, blocker::RECOVER)
}

pub(super) fn forbidden_policy() -> Message {
    Message::new("this release began under a rollout policy that may.rollouts of its Source does not offer")
        .detail("it starts again once the Bundle names a permitted one in `rollout`")
}

/// A wave with `windows: cluster` needs the cluster to say when that opens.
pub(super) fn window(context: &Context<'_>, wave: ReleaseWave<'_>, cluster: Option<Cluster>) -> Hold {
    let (inputs, declared) = (&context.inputs, wave.declared());
    if cluster.is_none() && declared.windows == Some(Windows::Cluster) {
        return hold(HoldKind::Window, None, "waiting for the maintenance window");
    }
    let cluster = cluster.unwrap_or_default();
    if !inputs.without_window(Some(&declared), &[cluster].into()).is_empty() {
        let message = Message::new("its wave has `windows: cluster`, but the cluster has no maintenance window")
            .detail("add `maintenance` to its Cluster declaration");
        return hold(HoldKind::Window, None, message);
    }
    let opens = if let Gate::Closed(opens) = inputs.gate_of(Some(&declared), cluster) { opens } else { None };
    let message = match (opens, inputs.minute()) {
        (_, None) => {
            Message::new("the clocks of the hub replicas disagree, so all maintenance windows count as closed")
                .detail("synchronize the clocks")
        }
        (Some(opens), Some(minute)) => {
            let left = time::format_duration((opens / 1_000).saturating_sub(minute * 60));
            let countdown = if context.is_steady { String::new() } else { format!(" (in {left})") };
            format!("waiting for the maintenance window, which opens at {}{countdown}", time::utc(opens)).into()
        }
        (None, _) => Message::new("the maintenance window never opens").detail("check its schedule"),
    };
    Hold { until_unix_millis: opens, ..hold(HoldKind::Window, None, message) }
}
