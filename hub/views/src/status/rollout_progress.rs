//! How far a bundle's clusters are with the release that has arrived at its stage, as sets of cluster numbers.

use hub_core::inputs::Connectivity;
use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, Pairs, Status};
use hub_releases::facts::{Clusters, Flag, Union, Verdict, places};
use proto_model::failure::Failure;
use proto_model::verdict::Verdict as Reported;
use proto_model::{Health, Sync};

use super::context::Context;
use super::message::Message;
use super::problem::{self, ClusterStatus};
use super::replica::{ConnectionState, StatusSource};
use super::rollout_model::Rollout;
use super::rollout_stop::Remainder;
use super::{bundle_stage, failing};

/// The clusters whose reports say nothing about the present, or that Git no longer covers.
#[derive(Clone)]
pub(crate) struct Availability {
    /// Offline, observing or not joined.
    pub(crate) disconnected: Clusters,
    /// Not resynchronized since a hub recovery.
    unsynced: Clusters,
    /// No longer declared in Git. They keep their releases until an operator removes them.
    undeclared: Clusters,
}

impl Availability {
    /// From the leader's sample, without the clusters that are back or have yet to return after a restart or failover.
    pub(crate) fn sampled(fleet: &Fleet, replica: &dyn StatusSource, connectivity: &Connectivity) -> Self {
        let is_away = |number: &u32| {
            let state = fleet.by_number(*number).map(|(name, record)| ConnectionState::read(replica, name, record));
            !matches!(state, Some(ConnectionState::Connected | ConnectionState::Unknown))
        };
        let mut away = &connectivity.disconnected & &connectivity.offline;
        away.extend((&connectivity.disconnected - &connectivity.offline).into_iter().filter(is_away));
        Self::new(fleet, away)
    }

    pub(crate) fn new(fleet: &Fleet, mut disconnected: Clusters) -> Self {
        let (mut unsynced, mut undeclared) = (Clusters::new(), Clusters::new());
        for cluster in fleet.clusters().values() {
            if cluster.key.is_none() || cluster.observing {
                disconnected.insert(cluster.number);
            } else if !fleet.is_resynced(cluster) {
                unsynced.insert(cluster.number);
            }
            if cluster.is_undeclared() {
                undeclared.insert(cluster.number);
            }
        }
        Self { disconnected, unsynced, undeclared }
    }
}

pub(crate) struct Progress {
    /// Clusters that should have the bundle, have it, or are removing it.
    pub(crate) all: Clusters,
    /// Clusters that last reported passing with their entry, whatever it is.
    reported: Clusters,
    /// Those of them that are connected.
    pub(crate) settled: Clusters,
    /// Clusters whose entry is that of the current release.
    pub(crate) at_goal: Clusters,
    /// Settled clusters that have the current release.
    pub(crate) ready: Clusters,
    /// Disconnected clusters that last reported passing with it, and so need nothing.
    pub(crate) ready_when_last_seen: Clusters,
    /// Clusters that have failed with it or are broken after its rollout, and have not recovered.
    pub(crate) failed: Clusters,
}

impl Progress {
    pub(crate) fn of(fleet: &Fleet, bundle: &Bundle, availability: &Availability) -> Self {
        let Availability { disconnected, unsynced, undeclared } = availability;
        let current = Rollout::current(fleet, bundle);
        let removing = bundle.with_status(Status::Removing);
        let targeted = targeted(bundle, current);
        let mut all = &targeted | bundle.assigned() | &removing;
        if bundle.spec.is_declared {
            all -= undeclared;
        }
        let passing =
            bundle.with_status(Status::Sync(Sync::Applied)) & bundle.with_status(Status::Verdict(Reported::Passing));
        let reported = (passing & &all) - &removing - bundle.with_status(Status::CutOff);
        let at_goal =
            current.map_or_else(|| &targeted - bundle_stage::behind(fleet.delivery(), bundle), with_release) & &all;
        let settled = &reported - disconnected - unsynced;
        let mut ready_when_last_seen =
            (&reported & disconnected & &at_goal) - unsynced - bundle.with_status(Status::Compared);
        let broken =
            bundle.with_status(Status::Sync(Sync::Failed)) | bundle.with_status(Status::Verdict(Reported::Failing));
        let mut failed = (broken & (&at_goal | removing)) - disconnected - bundle.with_status(Status::Dependency);
        if let Some(current) = current {
            let on_trial = on_trial(current);
            // These went offline before their soak had ended, and the release may be the cause.
            ready_when_last_seen -= &on_trial;
            failed = (failed - on_trial) | (failed_with(current) - (&reported & &at_goal));
        }
        Self {
            ready: &settled & &at_goal,
            ready_when_last_seen,
            failed: failed & &all,
            reported,
            settled,
            at_goal,
            all,
        }
    }

    /// The clusters that a rollback has restored, or had nothing to undo in.
    pub(crate) fn restored(&self, undone: Rollout<'_>) -> Clusters {
        // A cluster sends no report on a bundle that it does not have.
        let bundle = undone.own.bundle;
        let without_bundle = &self.all - bundle.assigned() - bundle.with_status(Status::Removing);
        (without_bundle | &self.reported) - places::clusters_of(&Remainder::of(undone).all())
    }

    /// The clusters that are healthy on the rollout's release or, once that is rolled back, without it.
    pub(crate) fn healthy(&self, rollout: Rollout<'_>) -> Clusters {
        match rollout.rollback() {
            Some(_) => self.restored(rollout) & &self.settled,
            None => with_release(rollout) & &self.settled,
        }
    }
}

/// The clusters to which the current release gives the bundle. A first stage has those of Git's head until it has one.
fn targeted(bundle: &Bundle, current: Option<Rollout<'_>>) -> Clusters {
    match current {
        Some(current) => {
            places::clusters_of(&(goal(current).map(Pairs::clusters).unwrap_or_default() & current.own.places()))
        }
        None if bundle.spec.promoted_from.is_some() => Clusters::new(),
        None => bundle.wanted.clusters(),
    }
}

pub(super) fn goal(rollout: Rollout<'_>) -> Option<&Pairs> {
    rollout.own.bundle.goals.get(&rollout.release.content)
}

/// The clusters whose entry is the bundle's part of the release, whichever release has brought it.
pub(super) fn with_release(rollout: Rollout<'_>) -> Clusters {
    let (bundle, own) = (rollout.own.bundle, rollout.own.places());
    let Some(goal) = goal(rollout) else { return Clusters::new() };
    let first = goal.clusters() & own;
    let same = bundle
        .entries
        .values()
        .map(|entries| (&first & entries.released.clusters()) - entries.released.differences(goal));
    let further = places::extra(&first).filter(|place| goal.get(*place) == bundle.released(places::cluster_of(*place)));
    let mut all = same.union() | Clusters::from_iter(further.map(places::cluster_of));
    // A rename changes a release's variants, but nothing rolls out for it.
    let others = places::within(&first, &(bundle.assigned() - &all - bundle.unassigned.all()));
    all |= places::clusters_of(&rollout.app.running(rollout.release.content, &others));
    all - bundle.with_status(Status::CutOff)
}

/// The clusters whose trial has yet to pass or fail.
fn on_trial(rollout: Rollout<'_>) -> Clusters {
    let own = &rollout.app.deployments;
    let released = own.runs.select(|version| version.release.is_some()) & rollout.own.places();
    let finished = rollout.app.last_finished(rollout.stage);
    let recent = own.runs.select(|version| version.release > finished) & own.verdict.get(&Verdict::Failing);
    places::clusters_of(&((&released - own.flags.get(&Flag::Passed)) | (recent & released)))
}

/// The clusters that have failed with the release, or that a metric gate or `offline: fail` has failed.
pub(super) fn failed_with(rollout: Rollout<'_>) -> Clusters {
    let tried = rollout.app.failed_with(rollout.release.content, rollout.own.places());
    places::clusters_of(&tried) | recorded_failures(rollout)
}

fn recorded_failures(rollout: Rollout<'_>) -> Clusters {
    let record = rollout.record().filter(|_| rollout.has_failed());
    record.iter().flat_map(|record| &record.failed).map(|failed| failed.cluster).collect()
}

/// A metric gate fails clusters that are healthy, so they have nothing to recover from.
pub(super) fn has_failed_by_gate(rollout: Rollout<'_>) -> bool {
    let record = rollout.record().filter(|_| rollout.has_failed());
    record.is_some_and(|record| record.failed.iter().any(|failed| failed.cause.is_by_metric_gate()))
}

/// The cause or state of the first of `clusters`; `None` if there is none.
pub(crate) fn describe_in(cx: &Context<'_>, name: &str, clusters: &Clusters) -> Option<Message> {
    let status = |number: u32| {
        let Some((cluster, record)) = cx.fleet.by_number(number) else {
            return ("a removed cluster", (&Failure::Offline).into());
        };
        let status = match ConnectionState::read(cx.replica, cluster, record) {
            ConnectionState::Connected => reported_status(cx, name, number),
            ConnectionState::Unknown => ClusterStatus::State("expected to reconnect".into()),
            ConnectionState::Offline | ConnectionState::NotJoined => (&Failure::Offline).into(),
        };
        (cluster, status)
    };
    problem::of_clusters(clusters.iter().map(status), clusters.len(), "is")
}

/// The first problem in a cluster's report, or else its sync and health.
pub(super) fn reported_status(cx: &Context<'_>, name: &str, cluster: u32) -> ClusterStatus {
    if cx.report(name, cluster).is_some_and(|report| !report.problems.is_empty()) {
        return ClusterStatus::Cause(failing::cause(cx, name, cluster));
    }
    let (mut sync, mut health) = (Sync::Pending, Health::Unknown);
    let entries = cx.fleet.bundle(name).and_then(|bundle| bundle_stage::entry_of(bundle, cluster));
    for (status, _) in entries.iter().flat_map(|(_, own)| own.status.iter()).filter(|(_, all)| all.contains(cluster)) {
        match status {
            Status::Sync(own) => sync = *own,
            Status::Health(own) => health = *own,
            _ => {}
        }
    }
    (&Failure::Reported { sync, health, problem: None }).into()
}

/// Like [`reported_status`], as text.
pub(super) fn reported_text(cx: &Context<'_>, name: &str, cluster: u32) -> String {
    match reported_status(cx, name, cluster) {
        ClusterStatus::Cause(cause) => cause.into(),
        ClusterStatus::State(state) => state,
    }
}
