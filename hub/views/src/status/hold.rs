//! Holds: the words for the planner's reasons, and for what a spoke reports about its assignment.
//!
//! **Invariant:** holds are derived from `Fleet` and spoke reports. Only those of the deletion guard and of operators
//! are stored.

use std::sync::Arc;

use hub_core::planner::decision::Reason;
use hub_core::planner::guard;
use hub_core::planner::holds::Decision;
use hub_core::planner::waits::{self, IncomingWait, OutgoingWait};
use hub_core::state::command::Quarantine;
use hub_core::state::{Bundle, Cluster, Fleet, Leaving};
use hub_core::sync::blocker;
use hub_desired::goal::{Goal, withheld};
use proto_model::plural::counted;
use proto_model::report::{ObjectProblem, ProblemReason};
use proto_model::{Health, Sync, time};

use super::bundle_view::BundleView;
use super::hold_kind::{Hold, HoldKind, hold, hold_with};
use super::message::{Message, advice};
use super::replica::{Connection, ConnectionState, Defect, Nack, StatusSource};
use super::rollout_holds::{RolloutHolds, pinned_hold};
use super::target::ClusterBundle;
use super::{guard_hold, host_holds};

impl ClusterBundle<'_> {
    /// `None` if the bundle neither targets the cluster nor is deployed there.
    pub(super) fn view(
        &self,
        fleet: &Fleet,
        replica: &dyn StatusSource,
        holds: &RolloutHolds<'_>,
    ) -> Option<BundleView> {
        let mut view = self.without_hold(fleet, replica)?;
        view.deployment.hold = of_bundle(fleet, replica, holds, self, &view).map(Arc::new);
        // A site that has undone its assignment runs the content before it.
        view.deployment.is_up_to_date &= !self.bundle.reports.reverted().contains(self.record.number);
        Some(view)
    }
}

/// The hold of one cluster, apart from its place in the rollout. It costs no pass over the fleet.
pub(super) fn own_hold(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
    number: u32,
) -> Option<Hold> {
    let (cluster, record) = fleet.by_number(number)?;
    let holds = RolloutHolds::without_gates(fleet, replica.planner_inputs());
    holds.set_scope([number].into());
    let connection = replica.connection(cluster);
    let target = ClusterBundle { cluster, record, name, bundle, connection: connection.as_ref(), defect: None };
    target.view(fleet, replica, &holds)?.deployment.hold.map(Arc::unwrap_or_clone)
}

pub(super) fn cluster_hold(
    fleet: &Fleet,
    name: &str,
    cluster: &Cluster,
    connection: Option<&Connection>,
    state: ConnectionState,
) -> Option<Hold> {
    of_cluster(cluster, connection, state).or_else(|| super::suspension::of_cluster(fleet, name))
}

fn of_cluster(cluster: &Cluster, connection: Option<&Connection>, state: ConnectionState) -> Option<Hold> {
    if cluster.revoked {
        return Some(hold(
            HoldKind::Revoked,
            None,
            Message::new("the cluster's certificates were revoked").detail("join it again with a new token"),
        ));
    }
    if let Some(reason) = cluster.quarantine {
        let message = match reason {
            Quarantine::DuplicateIdentity => Message::new(
                "duplicate identity: two spokes use this cluster name, or the cluster was restored from a \
                 backup",
            )
            .advise(replace_with_new_key()),
            Quarantine::OtherCluster => {
                Message::new("reinstalled or cloned: a different Kubernetes cluster connected under this name")
                    .advise(replace_with_new_key())
            }
            Quarantine::ForeignFence => Message::new("the spoke presented assignments that this hub never issued")
                .advise_command("run ", "drover cluster replace"),
        };
        return Some(hold(HoldKind::DuplicateIdentity, None, message));
    }
    if let Some(leaving) = &cluster.leaving {
        return Some(of_leaving(leaving, connection));
    }
    if cluster.declaration_removed {
        return Some(hold(
            HoldKind::DeclarationRemoved,
            None,
            Message::new("the cluster is no longer declared in Git")
                .advise_command("it keeps its labels and bundles until you run ", "drover cluster remove"),
        ));
    }
    if cluster.key.is_none() {
        return Some(hold(
            HoldKind::Offline,
            Some(cluster.since_unix_millis),
            Message::new("the cluster has not joined yet")
                .advise_command("create a token with ", "drover cluster join-token"),
        ));
    }
    if state == ConnectionState::Offline {
        let since = connection.map(|one| one.seen_unix_millis).filter(|at| *at > 0);
        if let Some(expired) = cluster.expired_unix_millis {
            let message = Message::new(format!(
                "the spoke is not connected: its certificate expired at {}, too long ago for the hub to \
                 renew it",
                time::utc(expired)
            ))
            .advise_command("restart the spoke with a new token from ", "drover cluster join-token");
            return Some(hold(HoldKind::Offline, since, message));
        }
        if let Some(error) = connection.map(|one| &one.cluster_error).filter(|error| !error.is_empty()) {
            return Some(hold(
                HoldKind::Offline,
                since,
                Message::new("the spoke is not connected").detail(&format!("it last reported: {error}")),
            ));
        }
        return Some(hold(HoldKind::Offline, since, "the spoke is not connected"));
    }
    None
}

/// A copy that shares the key could take the name again.
fn replace_with_new_key() -> Message {
    let new_key =
        ", and join again with a new key: first delete the Secret drover-identity, or empty the spoke's directory";
    advice("run ", "drover cluster replace", new_key)
}

fn of_leaving(leaving: &Leaving, connection: Option<&Connection>) -> Hold {
    const REMOVE_NOW: &str = "drover cluster remove --now";
    let progress = if leaving.deletes_objects {
        "the cluster is being removed: its bundles and their objects are deleted first, subject to the \
             deletion guard"
    } else {
        "the cluster is being removed: its objects stay, and Drover's owner labels are removed from them first"
    };
    let next_step = if connection.is_some_and(|one| one.connected) {
        advice("", REMOVE_NOW, " skips this and leaves the labels in place")
    } else {
        let before = "the spoke is not connected, so this waits until it reconnects. ";
        advice(before, REMOVE_NOW, " skips it and leaves the labels in place")
    };
    hold(HoldKind::Leaving, Some(leaving.since_unix_millis), Message::new(progress).advise(next_step))
}

fn of_bundle(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
    view: &BundleView,
) -> Option<Hold> {
    if holds.inputs().is_hub_outdated {
        return Some(hold(HoldKind::Recovery, None, old_directory_message()));
    }
    let number = target.record.number;
    let found = if target.bundle.has_goal(number) || is_ahead(target.bundle, number) {
        at_goal(fleet, replica, holds, target, view)
    } else {
        let decision = holds.decision(replica, target.name, target.bundle);
        let mut reasons = decision.holds.reasons(number);
        let first = reasons.find_map(|reason| describe(fleet, replica, holds, &decision, target, view, reason));
        first.or_else(|| when_admitted(fleet, replica, holds, target, view))
    };
    found.or_else(|| of_defect(target))
}

pub(super) fn old_directory_message() -> Message {
    Message::new(blocker::OLD_DIRECTORY).advise_command(blocker::OLD_DIRECTORY_ADVICE, blocker::RECOVER)
}

/// Whether a cluster runs a queued commit as a head start, so that the current rollout has nothing left for it.
pub(super) fn is_ahead(bundle: &Bundle, cluster: u32) -> bool {
    bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_ahead(cluster))
}

const UNPROVEN: &str =
    "the spoke runs with --observe, so it gets this release only after the release has passed all waves";

pub(super) fn forbidden_policy() -> Message {
    Message::new("this release began under a rollout policy that may.rollouts of its Source does not offer")
        .detail("it starts again once the Bundle names a permitted one in `rollout`")
}

/// `None` if a later reason says more.
fn describe(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    decision: &Decision,
    target: &ClusterBundle<'_>,
    view: &BundleView,
    reason: Reason,
) -> Option<Hold> {
    let number = target.record.number;
    match reason {
        Reason::Recovery | Reason::Unpromoted => of_recovery(fleet, target),
        Reason::Guard => guard_hold::of(fleet, replica, holds, target),
        Reason::Rendering | Reason::LateCheck | Reason::ClusterValue => of_withheld(fleet, replica, target, view),
        Reason::Relabelled => of_state(target, view).or_else(|| of_defect(target)).or_else(|| Some(of_relabel(target))),
        Reason::WrongBackend => host_holds::of_backend(fleet, replica, target),
        Reason::SpokeTooOld => of_old_spoke(fleet, replica, target),
        Reason::Undeclared
        | Reason::Suspended
        | Reason::SuspendedOnSite
        | Reason::SuspendedAfterAssignment
        | Reason::NoEvidence
        | Reason::Interrupted
        | Reason::DependencyDown
        | Reason::TwoCommits
        | Reason::Neighbour
        | Reason::Observing
        | Reason::DependencyInCluster => of_state(target, view),
        Reason::Unproven => of_state(target, view).or_else(|| of_unproven(decision, number)),
        Reason::Ahead => at_goal(fleet, replica, holds, target, view),
        Reason::FailedHere => Some(hold(HoldKind::Failed, None, failed_here_message(target))),
        Reason::GoneBack => Some(hold(HoldKind::Recovery, None, gone_back_message(target.name))),
        Reason::ForbiddenPolicy => Some(hold(HoldKind::ForbiddenPolicy, None, forbidden_policy())),
        Reason::Frozen => of_freeze(fleet, target, view),
        Reason::Offline if may_be_connected(holds, view, number) => None,
        // The hold of a later wave names the approval that the current one waits for.
        Reason::Approval | Reason::Approvers if decision.holds.has(Reason::Wave, number) => None,
        Reason::Skipped
        | Reason::Withdrawn
        | Reason::Reverted
        | Reason::Stopped
        | Reason::Paused
        | Reason::Approval
        | Reason::Approvers
        | Reason::Impaired
        | Reason::Offline
        | Reason::Wave
        | Reason::Window
        | Reason::Images => {
            let outgoing = || of_outgoing_transfer(fleet, replica, holds, target);
            let transfer =
                is_handed_over(view, reason).then(|| holds.queued_transfer_hold(decision, number).or_else(outgoing));
            transfer.flatten().or_else(|| of_gate(replica, holds, target, view, reason))
        }
        Reason::Dependency | Reason::SharedCommit | Reason::SiteDependency | Reason::DependencyLeftBehind => {
            of_state(target, view).or_else(|| of_dependency(holds, decision, target))
        }
        Reason::Dependent => of_state(target, view).or_else(|| of_dependent(decision, target)),
        Reason::LapsedProof | Reason::LapsedGate => of_state(target, view).or_else(|| of_lapse(fleet, target)),
        Reason::FailedCatchUp => of_state(target, view).or_else(|| Some(RolloutHolds::catch_up_hold(target))),
        Reason::Relapse => holds.relapse_hold(target),
        Reason::Suspected => holds.suspicion_hold(target),
        Reason::Owned => of_claim(fleet, decision, target),
        Reason::Transfer | Reason::TransferLeftBehind => holds.queued_transfer_hold(decision, number),
        // Only the leader knows what it has loaded.
        Reason::MissingContent => None,
    }
}

/// A problem with the cluster itself is more useful than its position in the rollout.
fn of_gate(
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
    view: &BundleView,
    reason: Reason,
) -> Option<Hold> {
    of_state(target, view).or_else(|| holds.gate_hold(replica, target, reason, own_hold))
}

/// A bundle that is being removed moves together with the new owner of its objects, so that bundle's wave is the real cause.
fn is_handed_over(view: &BundleView, reason: Reason) -> bool {
    view.goal_variant.is_none() && !matches!(reason, Reason::Withdrawn | Reason::Stopped | Reason::Paused)
}

fn of_relabel(target: &ClusterBundle<'_>) -> Hold {
    if target.bundle.goals.relabels().uncomputed().contains(target.record.number) {
        return hold(HoldKind::Rendering, None, "the bundle is being rendered for the cluster's new labels");
    }
    let message = "this release was rendered for the cluster's former labels, so the cluster keeps what it runs until the \
                   next release reaches it";
    hold(HoldKind::Wave, None, message)
}

fn of_lapse(fleet: &Fleet, target: &ClusterBundle<'_>) -> Option<Hold> {
    let message = super::lapse::describe(target.name, target.bundle, fleet.delivery().lapsed_proof(target.bundle))?;
    Some(hold_with(HoldKind::ProofLapsed, None, message))
}

/// The leader's sample of connections lags behind a restart or a reconnect.
fn may_be_connected(holds: &RolloutHolds<'_>, view: &BundleView, cluster: u32) -> bool {
    view.connection == ConnectionState::Unknown
        || view.connection == ConnectionState::Connected && !holds.inputs().connectivity.offline.contains(cluster)
}

/// `None` if the rollout has stopped, because the release then passes no further wave.
fn of_unproven(decision: &Decision, cluster: u32) -> Option<Hold> {
    let stops = [Reason::Withdrawn, Reason::Stopped, Reason::Paused];
    let has_stopped = stops.into_iter().any(|reason| decision.holds.has(reason, cluster));
    (!has_stopped).then(|| hold(HoldKind::Observing, None, UNPROVEN))
}

fn failed_here_message(target: &ClusterBundle<'_>) -> Message {
    let ClusterBundle { name, cluster, .. } = target;
    if !target.bundle.is_rolling_back() {
        return Message::new("this release cut the cluster off before it was replaced, so it gets an earlier one")
            .advise_command(
                "push a fix, or try it again with ",
                format!("drover rollout retry {name} --cluster {cluster}"),
            );
    }
    Message::new(
        "the release that the rollback restores has failed in this cluster or cut it off, so the \
                 cluster keeps what it runs",
    )
    .advise(advice(
        "",
        format!("drover rollout retry {name} --cluster {cluster}"),
        " gives it that release anyway",
    ))
}

/// A cluster that its own bundle admits can still wait for a free slot, or for the other side of a transfer.
fn when_admitted(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
    view: &BundleView,
) -> Option<Hold> {
    let slot = holds.slot_hold(target);
    let outgoing =
        (slot.is_none() || view.goal_variant.is_none()).then(|| of_outgoing_transfer(fleet, replica, holds, target));
    let found = outgoing.flatten().or_else(|| of_state(target, view)).or(slot);
    found
        .or_else(|| of_incoming_transfer(fleet, replica, holds, target))
        .or_else(|| holds.first_install_hold(replica, target))
        .or_else(|| holds.kept_slot_hold(replica, target))
        .or_else(|| pinned_hold(target).filter(|_| !view.is_up_to_date))
}

/// The cluster is assigned the goal in force or a head start, so it can wait only for its spoke or for a newer goal.
fn at_goal(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
    view: &BundleView,
) -> Option<Hold> {
    let recovery = (!view.is_up_to_date || target.bundle.goals.stale()).then(|| of_recovery(fleet, target)).flatten();
    let unusable = recovery
        .or_else(|| of_withheld(fleet, replica, target, view))
        .or_else(|| host_holds::of_backend(fleet, replica, target));
    if unusable.is_some() {
        return unusable;
    }
    if let Some(hold) = super::rollout_holds::promotion_hold(target) {
        return of_state(target, view).or_else(|| of_defect(target)).or_else(|| pinned_hold(target)).or(Some(hold));
    }
    of_freeze(fleet, target, view)
        .or_else(|| of_state(target, view))
        .or_else(|| left_out_of_pin(target))
        .or_else(|| (!view.is_up_to_date).then(|| holds.queued_goal_hold(target)).flatten())
}

/// The cluster still runs what an operator has rolled back elsewhere.
fn left_out_of_pin(target: &ClusterBundle<'_>) -> Option<Hold> {
    let (_, attribution) = target
        .bundle
        .goals
        .pinned()
        .as_ref()
        .filter(|_| target.bundle.assignments.awaits_restore(target.record.number))?;
    let message = Message::new("not rolled back, because the pinned release has nothing for this cluster")
        .advise_command("push a fix, and run ", format!("drover rollback {} --unpin", target.name));
    Some(Hold { by: Some(attribution.actor.clone()), ..hold_with(HoldKind::Pinned, None, message) })
}

fn of_freeze(fleet: &Fleet, target: &ClusterBundle<'_>, view: &BundleView) -> Option<Hold> {
    let hold = super::freeze::hold_in(fleet, (target.name, target.bundle), target.record.number)?;
    of_cluster(target.record, target.connection, view.connection)
        .filter(|own| own.kind != HoldKind::Offline)
        .or(Some(hold))
}

/// The message names no other cluster, because the caller may be allowed to see only this one.
fn of_dependency(holds: &RolloutHolds<'_>, decision: &Decision, target: &ClusterBundle<'_>) -> Option<Hold> {
    let wait = decision.dependencies.iter().find(|wait| wait.clusters.contains(target.record.number))?;
    let bundle = &wait.bundle;
    let message = match &wait.site_label {
        Some(label) => {
            let site = format!("{label}={}", target.record.label(label)?);
            Message::new(format!("waiting for bundle {bundle} to be current and healthy on the spokes with {site}"))
                .advise_command("see ", format!("drover status -l {site}"))
        }
        None if let Some(commit) = &wait.shared_commit => {
            Message::new(format!("waiting for bundle {bundle}, which commit {commit:.8} also changed (dependsOn)"))
                .advise(holds.shared_commit_step(target, bundle))
        }
        None => Message::new(format!("waiting for bundle {bundle} to be updated first (dependsOn)"))
            .advise(holds.dependency_step(target, bundle)),
    };
    Some(Hold { bundle: Some(bundle.clone()), ..hold(HoldKind::Dependency, None, message) })
}

fn of_dependent(decision: &Decision, target: &ClusterBundle<'_>) -> Option<Hold> {
    let (bundle, _) = decision.dependents.iter().find(|(_, clusters)| clusters.contains(target.record.number))?;
    let message = Message::new(format!(
        "waiting for bundle {bundle}, which depends on this one, to be removed first or to drop \
                 its dependsOn"
    ))
    .advise_command("see ", format!("drover explain {} {bundle}", target.cluster));
    Some(Hold { bundle: Some(bundle.clone()), ..hold(HoldKind::Dependency, None, message) })
}

fn of_claim(fleet: &Fleet, decision: &Decision, target: &ClusterBundle<'_>) -> Option<Hold> {
    let guard::Claim { object, owner, .. } =
        decision.claims.iter().find(|claim| claim.clusters.contains(target.record.number))?;
    let leader = target.bundle.followed_rollback().unwrap_or(target.name);
    let other = fleet.bundles().get(owner);
    let next_step = if !target.bundle.is_rolling_back() {
        Message::new("the cluster waits for the newer commit, which leaves it there")
    } else if other.is_some_and(|other| other.followed_rollback() == Some(leader)) {
        advice(
            "that bundle goes back too; run ",
            format!("drover explain {} {owner}", target.cluster),
            " to see how far it is",
        )
    } else if other.is_some_and(|other| other.is_held_back()) {
        advice(
            "that bundle's own rollback keeps it; go further back with ",
            format!("drover rollback {owner} --to"),
            ", or push a fix",
        )
    } else {
        // A transfer from before 0.4.0 has no record, so nothing follows by itself.
        Message::new("roll that bundle back too, or push a fix")
    };
    let message =
        Message::new(format!("this older release has {object}, which now belongs to bundle {owner}")).advise(next_step);
    Some(Hold { bundle: Some(owner.clone()), ..hold(HoldKind::Owner, None, message) })
}

pub(super) fn gone_back_message(bundle: &str) -> Message {
    Message::new(
        "the hub was recovered and may have lost a rollback of the release in Git, so it does not \
                 deploy that release by itself",
    )
    .advise_command("push a fix, or run ", format!("drover rollout retry {bundle}"))
}

fn of_defect(target: &ClusterBundle<'_>) -> Option<Hold> {
    let Defect { message, reason, since_unix_millis } = target.defect?;
    let message = format!("{message} (the cluster keeps its current release until this is fixed)");
    Some(Hold { defect: *reason, ..hold_with(HoldKind::Defect, *since_unix_millis, message.into()) })
}

fn of_withheld(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    target: &ClusterBundle<'_>,
    view: &BundleView,
) -> Option<Hold> {
    let number = target.record.number;
    let lacks_value = |reason: &str| {
        hold_with(HoldKind::ClusterValue, None, format!("{reason}. The cluster keeps what it runs").into())
    };
    let found = match fleet.delivery().goal_in(target.bundle.goals.latest_goal(), number) {
        Goal::Pending { .. } => {
            let message =
                "the hub has not rendered this cluster's generated values yet. The cluster keeps what it runs";
            of_defect(target).unwrap_or_else(|| hold(HoldKind::Rendering, None, message))
        }
        Goal::Unchecked { .. } => {
            let message = "the hub has not checked this cluster's late values yet. The cluster keeps what it runs";
            of_defect(target).unwrap_or_else(|| hold(HoldKind::Rendering, None, message))
        }
        Goal::Withheld { reason } => {
            let table = replica.variable_table(&reason);
            lacks_value(table.as_deref().and_then(withheld::reason).unwrap_or("a value of the cluster is unusable"))
        }
        Goal::Run(_) | Goal::Remove if fleet.delivery().is_withheld(target.bundle.goal().get(&number)) => {
            let cause = "the current rollout began without this cluster's values, and its update is queued";
            hold(
                HoldKind::ClusterValue,
                None,
                Message::new(cause).advise(queued_update_step(target)).continued(". The cluster keeps what it runs"),
            )
        }
        Goal::Run(_) | Goal::Remove => return None,
    };
    of_cluster(target.record, target.connection, view.connection).or(Some(found))
}

/// How to start an update that is queued or not promoted.
fn queued_update_step(target: &ClusterBundle<'_>) -> Message {
    let ClusterBundle { name, bundle, .. } = *target;
    if bundle.goals.pinned().is_some() {
        advice("run ", format!("drover rollback {name} --unpin"), " to follow Git again")
    } else if bundle.is_held_back() || bundle.followed_rollback().is_some() {
        Message::new("it starts after the rollback")
    } else if let Some(from) = bundle.goals.promoted_from().filter(|_| bundle.goals.queued().is_none()) {
        let after = format!("), or `{}`", hotfix_command(name));
        advice(format!("it needs a promotion from {from} (see "), format!("drover get stages {name}"), after)
    } else {
        advice("run ", format!("drover rollout supersede {name}"), " to start it now")
    }
}

fn hotfix_command(name: &str) -> String {
    format!("drover rollout hotfix {name} --commit COMMIT --reason REASON")
}

/// For a stage whose goal predates a hub recovery. An approval does not move it.
pub(super) fn unpromoted_since_recovery(name: &str, from: &str) -> Message {
    Message::new(format!("the hub was recovered and has promoted nothing from {from} since"))
        .advise_command("a hotfix from before must be repeated with ", hotfix_command(name))
}

/// The goal needs a feature that the connected spoke lacks. An offline spoke may be upgraded by the time it connects.
fn of_old_spoke(fleet: &Fleet, replica: &dyn StatusSource, target: &ClusterBundle<'_>) -> Option<Hold> {
    let number = target.record.number;
    let is_connected = target.connection.is_some_and(|one| one.connected);
    let goal = fleet.goal(target.bundle, number).filter(|_| is_connected && !target.bundle.has_goal(number))?;
    let for_policy = Some(target.bundle.required_rules()).filter(|rules| *rules > target.record.supported_rules());
    let required = guard::unsupported_rules(fleet, replica, number, &goal.variant).max(for_policy)?;
    let next_step = Message::new(format!("the spoke supports version {}", target.record.supported_rules()))
        .detail("upgrade drover-spoke in this cluster");
    let message = next_step
        .after(&format!("the new release needs apply rules version {required}: "))
        .continued(". Other bundles are not held");
    Some(hold(HoldKind::SpokeTooOld, None, message))
}

fn of_recovery(fleet: &Fleet, target: &ClusterBundle<'_>) -> Option<Hold> {
    if let Some(recovery) = fleet.recovery() {
        let state = time::utc(recovery.state_unix_millis);
        let message = advice(
            format!("the hub was recovered from its state of {state} and changes no assignments until you run "),
            "drover hub resume",
            "",
        )
        .detail("the cluster keeps its current release");
        return Some(hold(HoldKind::Recovery, Some(recovery.at_unix_millis), message));
    }
    let message = if let Some(from) = target.bundle.goals.promoted_from().filter(|_| target.bundle.goals.stale()) {
        unpromoted_since_recovery(target.name, from).detail("the cluster keeps its current release")
    } else if target.bundle.goals.stale() {
        let source = target.name.split('/').next().unwrap_or_default();
        Message::new(format!("the hub was recovered and has not read source {source} since"))
            .detail("the cluster keeps its current release")
    } else if target.record.key.is_some() && !fleet.is_resynced(target.record) {
        Message::new("the hub was recovered and the spoke has not reported its assignments since")
            .detail("the cluster keeps its current release")
    } else {
        return None;
    };
    Some(hold(HoldKind::Recovery, None, message))
}

/// The hold caused by the cluster's own state or its spoke's report.
fn of_state(target: &ClusterBundle<'_>, view: &BundleView) -> Option<Hold> {
    // During a rollback, a cluster that is Healthy on the release in Git still has to move.
    let lacks_evidence = target.bundle.reports.verdicts().no_evidence.contains(target.record.number);
    let finding = || super::application::finding_hold(target.name, target.bundle, target.cluster, target.record.number);
    if view.is_settled() && target.bundle.has_goal(target.record.number) && !lacks_evidence {
        return finding();
    }
    let of_cluster = || of_cluster(target.record, target.connection, view.connection);
    let suspended = || view.suspensions.first().map(super::suspension::hold_of);
    // Off the goal, a suspension is what blocks the update. At the goal, a cluster hold better explains the unknown
    // health.
    let found = if view.is_up_to_date { of_cluster().or_else(suspended) } else { suspended().or_else(of_cluster) };
    if found.is_some() {
        return found;
    }
    if let Some(Nack { message, is_spoke_too_old }) = target.connection.and_then(|one| one.nack.as_ref()) {
        let kind = if *is_spoke_too_old { HoldKind::SpokeTooOld } else { HoldKind::Refused };
        return Some(hold_with(kind, None, format!("the spoke rejected the update: {message}").into()));
    }
    if target.record.observing {
        // Off the goal, the rollout has the cause.
        let is_current = view.is_up_to_date || view.sync == Sync::Removing;
        let message = if view.sync == Sync::Removing {
            Message::new(
                "the spoke runs with --observe, so it cannot release or delete the objects that it has applied",
            )
            .advise_command("end that with ", "drover cluster join CLUSTER --observe=false")
        } else {
            Message::new("the spoke runs with --observe and applies nothing").advise(advice(
                "",
                "drover compare",
                " shows what it would change",
            ))
        };
        return is_current.then(|| hold(HoldKind::Observing, None, message));
    }
    let number = target.record.number;
    if lacks_evidence && target.bundle.has_goal(number) && target.bundle.rollout.is_some() {
        return Some(hold_with(
            HoldKind::NoEvidence,
            view.since_unix_millis(),
            super::verdicts::no_evidence(view.report.as_deref()).into(),
        ));
    }
    of_report(view).or_else(finding)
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

/// The hold for objects that move to a bundle that is not updated yet.
fn of_outgoing_transfer(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
) -> Option<Hold> {
    let number = target.record.number;
    let wait = waits::to_give(fleet, replica, target.name, target.bundle, number)?;
    let (new_owner, objects, other_owners) = match &wait {
        OutgoingWait::NewOwner { bundle, objects, other_owners } => (bundle, *objects, *other_owners),
        OutgoingWait::Rendering(other) => {
            let awaited = match fleet
                .bundles()
                .get(other)
                .map(|other| fleet.delivery().goal_in(other.goals.latest_goal(), number))
            {
                Some(Goal::Unchecked { .. }) => "check of the late values",
                _ => "generated values",
            };
            let message = format!(
                "waiting for the {awaited} of bundle {other}, which may take over objects that this change removes"
            );
            return Some(Hold { bundle: Some(other.to_owned()), ..hold(HoldKind::Rendering, None, message) });
        }
    };
    let more = match other_owners {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let (objects, them) =
        if objects == 1 { ("1 object moves".to_owned(), "it") } else { (format!("{objects} objects move"), "them") };
    let message = Message::new(format!(
        "{objects} to bundle {new_owner}{more}, which must be updated first to avoid deleting and \
                 recreating {them}"
    ))
    .advise(holds.next_step(replica, target, new_owner));
    Some(Hold { bundle: Some(new_owner.clone()), ..hold(HoldKind::Owner, None, message) })
}

/// The hold for objects that another bundle has not released yet.
fn of_incoming_transfer(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    holds: &RolloutHolds<'_>,
    target: &ClusterBundle<'_>,
) -> Option<Hold> {
    let old_owner = match waits::to_take(fleet, replica, target.name, target.bundle, target.record.number)? {
        IncomingWait::OldOwner(owner) => owner,
        IncomingWait::NewerGoal => {
            return holds.queued_goal_hold(target).or_else(|| super::rollout_holds::awaited_promotion(target));
        }
    };
    let message = Message::new(format!(
        "this bundle takes objects over from bundle {old_owner}, which has not been updated in \
                 this cluster yet"
    ))
    .advise(holds.next_step(replica, target, old_owner));
    Some(Hold { bundle: Some(old_owner.to_owned()), ..hold(HoldKind::Owner, None, message) })
}
