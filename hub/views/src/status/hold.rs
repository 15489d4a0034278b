//! Finds the one hold of a deployment, from the engine's reason, the cluster's state and its spoke's report.
//!
//! **Invariant:** no hold is stored. A problem with the cluster itself comes before its position in a rollout.

use std::sync::Arc;

use hub_delivery::facts::{Bundle, Status};
use hub_releases::facts::Cause;
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold as EngineHold;
use proto_model::plural::counted;
use proto_model::report::{ObjectProblem, ProblemReason};
use proto_model::verdict::Verdict;
use proto_model::{Health, Sync};

use super::bundle_stage::BundleStage;
use super::bundle_view::BundleView;
use super::context::Context;
use super::hold_cluster::of_cluster;
use super::hold_kind::{Hold, HoldGroup, HoldKind, hold, hold_with};
use super::message::{Message, advice};
use super::replica::{ConnectionState, Defect, Nack};
use super::target::ClusterBundle;
use super::{application, freeze, guard_hold, hold_content, hold_words, prepull, suspension, verdicts};

pub(super) const UNANNOUNCED_RENAME: &str = "a bundle of the application seems to have been renamed without `replaces`";

/// One bundle in one cluster, with its hold. `None` if the bundle neither targets the cluster nor has an entry there.
#[must_use]
pub fn view(context: &Context<'_>, name: &str, number: u32) -> Option<BundleView> {
    let ((cluster, record), bundle) = context.fleet.by_number(number).zip(context.fleet.bundle(name))?;
    let connection = context.replica.connection(cluster);
    ClusterBundle { cluster, record, name: &bundle.spec.name, bundle, connection: connection.as_ref() }.view(context)
}

/// Names a cluster and what keeps a bundle's update from it; `None` if nothing does.
#[must_use]
pub fn describe_hold(context: &Context<'_>, name: &str, number: u32) -> Option<Message> {
    let view = view(context, name, number)?;
    let unassigned = (!view.is_up_to_date && view.goal_variant.is_some()).then(|| "waiting for its update".into());
    let message = view.hold.as_ref().map(|hold| hold.message.clone()).or(unassigned)?;
    Some(message.after(&format!("{}: ", context.cluster_name(number)?)))
}

impl ClusterBundle<'_> {
    pub(super) fn view(&self, context: &Context<'_>) -> Option<BundleView> {
        let mut view = self.without_hold(context)?;
        let case = Case { context, target: self, view: &view, stage: context.stage(self.name) };
        view.deployment.hold = case.hold().map(Arc::new);
        Some(view)
    }
}

struct Case<'a> {
    context: &'a Context<'a>,
    target: &'a ClusterBundle<'a>,
    view: &'a BundleView,
    stage: Option<BundleStage<'a>>,
}

impl Case<'_> {
    fn number(&self) -> u32 {
        self.target.record.number
    }

    fn hold(&self) -> Option<Hold> {
        if self.context.inputs.is_hub_outdated {
            return Some(hold(HoldKind::Recovery, None, hold_words::old_directory_message()));
        }
        let is_removing = self.view.goal_variant.is_none() && self.target.has(Status::Removing);
        let found = if self.view.is_up_to_date || is_removing { self.at_goal() } else { self.behind() };
        found.or_else(|| self.of_defect()).or_else(|| self.of_rename())
    }

    /// The cluster has the entry that Git asks for, so it can wait only for its spoke.
    fn at_goal(&self) -> Option<Hold> {
        let is_unread = self.stage.is_none_or(|stage| stage.app.live().is_empty());
        let is_leaving = self.target.record.leaving.is_some();
        (if is_unread { self.of_recovery() } else { None })
            .or_else(|| if is_leaving { guard_hold::of(self.context, self.target) } else { None })
            .or_else(|| if self.view.sync == Sync::Applied { None } else { self.of_spoke(true) })
            .or_else(|| self.of_state())
    }

    fn behind(&self) -> Option<Hold> {
        let groups = self.stage.map(|stage| hold_words::groups(self.context, stage)).unwrap_or_default();
        let group = groups.iter().find(|group| group.clusters.contains(self.number()));
        let own_cluster = || of_cluster(self.target.record, self.target.connection, self.view.connection);
        let decisive = self
            .of_recovery()
            .or_else(|| guard_hold::of(self.context, self.target))
            .or_else(|| self.of_withheld().map(|found| own_cluster().unwrap_or(found)))
            .or_else(|| self.of_spoke(false))
            .or_else(|| {
                let frozen = self.of_freeze(group)?;
                Some(own_cluster().filter(|own| own.kind != HoldKind::Offline).unwrap_or(frozen))
            });
        decisive.or_else(|| self.of_state()).or_else(|| match self.stage.zip(group) {
            Some((stage, group)) => self.of_group(stage, group),
            // A cluster that has changed stages, and has the same content there, waits only for a freeze.
            None => hold_content::of_order(self.context, self.target)
                .or_else(|| freeze::hold_in(self.context.fleet, self.target.name, self.number())),
        })
    }

    /// Adds what differs between the clusters of a group.
    fn of_group(&self, stage: BundleStage<'_>, group: &HoldGroup) -> Option<Hold> {
        let (context, target, number) = (self.context, self.target, self.number());
        let retry = || format!("drover rollout retry {} --cluster {}", target.name, target.cluster);
        let wave = stage.newest().zip(group.wave).and_then(|(newest, index)| stage.wave(newest.number, index));
        let with = |next_step: Message| {
            Some(Hold { message: group.hold.message.clone().advise(next_step), ..group.hold.clone() })
        };
        let lacks_content = |other: &Bundle| other.wanted.get(number).is_some_and(|pair| pair.is_withheld());
        let own = match (group.cause, group.hold.kind) {
            // The leader's sample of connections lags behind a restart or a reconnect.
            (EngineHold::Offline, _) if self.view.connection != ConnectionState::Offline => return None,
            (EngineHold::Obstacle(Obstacle::Preparing), _) if !context.now.connected.contains(number) => return None,
            (EngineHold::Defect, _) => self.of_defect().or_else(|| self.of_rename()),
            (_, HoldKind::Pinned) => self
                .commit_beside_pin(stage)
                .and_then(|own| with(format!("this cluster has its content of commit {own:.8}").into())),
            (EngineHold::Skipped, _) => with(advice("", retry(), " includes it again")),
            (EngineHold::Failed, HoldKind::Failed) if wave.is_some_and(|wave| wave.release.is_open(wave.stage)) => {
                with(advice("push a fix, or try it again with ", retry(), ""))
            }
            (EngineHold::Obstacle(Obstacle::Refused), HoldKind::Guard) => {
                let is_guarded = |other: &Bundle| {
                    guard_hold::in_cluster(&context.held_deletions(&other.spec.name), number).is_some()
                };
                let unloaded =
                    || hold(HoldKind::Rendering, None, "the hub has not loaded the content that the cluster runs");
                Some(hold_content::of_sibling(stage, target, is_guarded).unwrap_or_else(unloaded))
            }
            (EngineHold::Obstacle(Obstacle::Unfit | Obstacle::Preparing), _) => {
                hold_content::of_sibling(stage, target, lacks_content)
            }
            (_, HoldKind::Dependency) => hold_content::of_dependency(stage, target),
            (_, HoldKind::Window) => wave.map(|wave| hold_words::window(context, wave, Some(number))),
            _ => None,
        };
        let mut found = Hold { wave: group.hold.wave.clone(), ..own.unwrap_or_else(|| group.hold.clone()) };
        prepull::add_to_hold(stage, number, &mut found);
        Some(found)
    }

    fn of_defect(&self) -> Option<Hold> {
        let Defect { message, reason, since_unix_millis } = self.context.defect(self.target.name)?;
        let message = format!("{message} (the cluster keeps its current release until this is fixed)");
        Some(Hold { defect: *reason, ..hold(HoldKind::Defect, *since_unix_millis, message) })
    }

    /// The error of a rename without `replaces` is filed under the new name, which has no deployments.
    fn of_rename(&self) -> Option<Hold> {
        self.stage.filter(|stage| stage.app.has_defect())?;
        let message = Message::new(UNANNOUNCED_RENAME);
        Some(hold(HoldKind::Defect, None, message.advise(advice("", "drover status", " shows the error"))))
    }

    /// A rollback gives a cluster an earlier release if the pinned one never reached it, or has failed there.
    fn commit_beside_pin(&self, stage: BundleStage<'_>) -> Option<&str> {
        let Cause::Person { base } = stage.delivery.pin(stage.name)?.cause else { return None };
        let pinned = stage.bundle.goal(stage.app.releases.find(base?)?.content, stage.place(self.number())?);
        self.view.commit.as_deref().filter(|_| pinned != stage.bundle.released(self.number()))
    }

    fn of_withheld(&self) -> Option<Hold> {
        let found = hold_content::of_withheld(self.context, self.target.bundle.wanted.get(self.number())?)?;
        if found.kind == HoldKind::Rendering { self.of_defect().or(Some(found)) } else { Some(found) }
    }

    /// Content can be assigned to the wrong kind of spoke if that had not connected yet.
    fn of_spoke(&self, is_assigned: bool) -> Option<Hold> {
        let found = hold_content::of_spoke(self.context, self.target, self.target.bundle.wanted.get(self.number())?);
        found.filter(|found| !is_assigned || found.kind == HoldKind::WrongBackend)
    }

    fn of_freeze(&self, group: Option<&HoldGroup>) -> Option<Hold> {
        let stage = self.stage?;
        let passes = stage.newest()?.marks.stages.get(stage.stage).is_some_and(|mark| mark.passes_freezes);
        let waits = !passes && matches!(group?.cause, EngineHold::Frozen | EngineHold::Offline | EngineHold::Suspended);
        if waits { freeze::hold_in(self.context.fleet, self.target.name, self.number()) } else { None }
    }

    fn of_recovery(&self) -> Option<Hold> {
        let (fleet, ClusterBundle { record, bundle, name, .. }) = (self.context.fleet, *self.target);
        let cause = if fleet.recovery().is_some() {
            return Some(hold_words::recovery(self.context, name));
        } else if fleet.was_recovered() && self.stage.is_none_or(|stage| stage.app.live().is_empty()) {
            format!("the hub was recovered and has not read source {} since", bundle.spec.source())
        } else if record.key.is_some() && !fleet.is_resynced(record) {
            "the hub was recovered and the spoke has not reported its assignments since".into()
        } else {
            return None;
        };
        Some(hold(HoldKind::Recovery, None, Message::new(cause).detail("the cluster keeps its current release")))
    }

    /// The hold caused by the cluster's own state or its spoke's report.
    fn of_state(&self) -> Option<Hold> {
        let Self { target, view, .. } = *self;
        let lacks_evidence = view.is_up_to_date && target.has(Status::Verdict(Verdict::NoEvidence));
        let stage = self.stage.filter(|_| view.is_up_to_date);
        let finding = || application::finding_hold(self.context, stage?, self.number());
        if view.is_settled() && !lacks_evidence {
            return finding();
        }
        let of_cluster = || of_cluster(target.record, target.connection, view.connection);
        let suspended = || view.suspensions.first().map(suspension::hold_of);
        // A suspension is what blocks an update. Without one, a cluster hold better explains the unknown health.
        let found = if view.is_up_to_date { of_cluster().or_else(suspended) } else { suspended().or_else(of_cluster) };
        if found.is_some() {
            return found;
        }
        if let Some(Nack { message, is_spoke_too_old }) = target.connection.and_then(|one| one.nack.as_ref()) {
            let kind = if *is_spoke_too_old { HoldKind::SpokeTooOld } else { HoldKind::Refused };
            return Some(hold(kind, None, format!("the spoke rejected the update: {message}")));
        }
        if target.record.observing {
            return Some(observing(view));
        }
        if lacks_evidence {
            return Some(hold(
                HoldKind::NoEvidence,
                view.since_unix_millis(),
                verdicts::no_evidence(view.report.as_deref()),
            ));
        }
        of_report(view).or_else(finding)
    }
}

fn observing(view: &BundleView) -> Hold {
    let message = if view.goal_variant.is_none() {
        Message::new("the spoke runs with --observe, so it cannot release or delete the objects that it has applied")
            .advise_command("end that with ", "drover cluster join CLUSTER --observe=false")
    } else {
        let next_step = advice("", "drover compare", " shows what it would change");
        Message::new("the spoke runs with --observe and applies nothing").advise(next_step)
    };
    hold(HoldKind::Observing, None, message)
}

fn of_report(view: &BundleView) -> Option<Hold> {
    let report = view.report.as_ref()?;
    let first = report.problems.first()?;
    let since = Some(report.since_unix_millis);
    if report.sync == Sync::Waiting && first.object.is_none() {
        return Some(Hold {
            bundle: first.other_bundle.clone(),
            ..hold_with(HoldKind::Dependency, since, Message::new(&first.message))
        });
    }
    let foreign = report.sync == Sync::Failed && report.health != Health::Healthy;
    let is_owned = |problem: &&ObjectProblem| {
        matches!(problem.reason, Some(ProblemReason::NotOwned | ProblemReason::OwnedByBundle))
    };
    if !foreign || !is_owned(&first) {
        return None;
    }
    let more = match report.problems.iter().filter(is_owned).count() - 1 {
        0 => String::new(),
        more => format!(" (and {})", counted(more, "more object")),
    };
    Some(Hold {
        bundle: first.other_bundle.clone(),
        ..hold_with(HoldKind::Owner, since, Message::new(super::problem::with_object(first) + &more))
    })
}
