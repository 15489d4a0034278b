//! How far a rollback has got, and which clusters still have the release that it undoes.

use std::sync::Arc;

use hub_core::planner::decision::Reason;
use hub_core::planner::guard::QueuedTransfers;
use hub_core::planner::holds::Decider;
use hub_core::state::command::RolloutAction;
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Fleet, RollbackTarget, not_rolled_back};
use hub_desired::goal::Goal;
use roaring::RoaringBitmap;

use super::changes::Transition;
use super::message::advice;
use super::replica::StatusSource;
use super::review::{deploy_uncleared, failed_here};
use super::rollout_progress::recovered;
use super::rollout_stop::{Stop, active_rollout, stop};

/// Clusters that one sentence names; the rest are counted.
const NAMED_MAX: usize = 3;

/// Why a cluster is not rolled back or updated. Ordered worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It is assigned the earlier content, but did not become Healthy in time.
    Unhealthy,
    NothingToReturnTo,
    /// The target neither ran there nor passed its wave.
    NotCleared,
    /// The target failed there, or cut it off.
    FailedHere,
    /// An operator skipped it, or paused or aborted the rollback.
    Stopped,
    Skipped,
    /// Its spoke cannot run the content.
    Unsupported,
    Guarded,
    /// Another hold, which the message names.
    Held,
    Frozen,
    Suspended,
    Offline,
    NotJoined,
    Updating,
}

impl Obstacle {
    /// `None` for a reason that ends as the rollout goes on.
    fn of(reason: Reason) -> Option<Self> {
        Some(match reason {
            Reason::Guard => Self::Guarded,
            Reason::WrongBackend | Reason::SpokeTooOld => Self::Unsupported,
            Reason::Suspended | Reason::SuspendedOnSite | Reason::SuspendedAfterAssignment => Self::Suspended,
            Reason::Skipped => Self::Skipped,
            Reason::FailedHere => Self::FailedHere,
            Reason::Stopped | Reason::Paused => Self::Stopped,
            Reason::Frozen => Self::Frozen,
            Reason::Offline | Reason::Interrupted => Self::Offline,
            Reason::Recovery
            | Reason::Unpromoted
            | Reason::ClusterValue
            | Reason::Undeclared
            | Reason::GoneBack
            | Reason::NoEvidence
            | Reason::Dependency
            | Reason::SharedCommit
            | Reason::SiteDependency
            | Reason::DependencyLeftBehind
            | Reason::Dependent
            | Reason::Owned
            | Reason::Transfer
            | Reason::TransferLeftBehind => Self::Held,
            // This holds the release in Git, and not the rollback.
            Reason::Withdrawn
            | Reason::Rendering
            | Reason::Relabelled
            | Reason::LateCheck
            | Reason::Observing
            | Reason::Unproven
            | Reason::Ahead
            | Reason::Reverted
            | Reason::ForbiddenPolicy
            | Reason::Approval
            | Reason::Approvers
            | Reason::Impaired
            | Reason::Wave
            | Reason::LapsedProof
            | Reason::LapsedGate
            | Reason::FailedCatchUp
            | Reason::Relapse
            | Reason::Suspected
            | Reason::DependencyDown
            | Reason::TwoCommits
            | Reason::Neighbour
            | Reason::Window
            | Reason::Images
            | Reason::DependencyInCluster
            | Reason::MissingContent => return None,
        })
    }

    /// The value in the API and in JSON output.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unhealthy => "unhealthy",
            Self::NothingToReturnTo => "nothing_to_return_to",
            Self::NotCleared => "not_cleared",
            Self::Held | Self::FailedHere => "held",
            Self::Stopped => "stopped",
            Self::Skipped => "skipped",
            Self::Unsupported => "unsupported",
            Self::NotJoined => "not_joined",
            Self::Guarded => "guard",
            Self::Frozen => "frozen",
            Self::Suspended => "suspended",
            Self::Offline => "offline",
            Self::Updating => "updating",
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::NothingToReturnTo => {
                "no release to return to at the target; if it ran an older commit, name that with --to"
            }
            Self::NotCleared => "keeps its release: the target neither ran there nor passed its wave",
            Self::Stopped => "skipped, or the rollback was stopped",
            Self::Guarded => "held by the deletion guard",
            Self::Unsupported => "its spoke is too old for the release, or of the wrong kind",
            Self::NotJoined => "has not joined",
            other => other.as_str(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnrestoredCluster {
    pub cluster: String,
    pub obstacle: Obstacle,
    pub message: String,
}

/// The first clusters of a list, worst first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unrestored {
    pub clusters: Vec<UnrestoredCluster>,
    pub more: u64,
}

impl Unrestored {
    /// Such as `not rolled back: a (offline), b (suspended)`; `None` if the list is empty.
    pub(super) fn sentence(&self) -> Option<String> {
        let named = self.clusters.iter().take(NAMED_MAX).map(|one| format!("{} ({})", one.cluster, one.message));
        let named = named.collect::<Vec<_>>().join(", ");
        match self.more + self.clusters.len().saturating_sub(NAMED_MAX) as u64 {
            _ if named.is_empty() => None,
            0 => Some(format!("not rolled back: {named}")),
            more => Some(format!("not rolled back: {named} and {more} more")),
        }
    }
}

/// Lists the clusters of one bundle that a rollback or rollout does not reach.
pub struct RollbackCheck<'a> {
    pub fleet: &'a Fleet,
    pub replica: &'a dyn StatusSource,
    pub name: &'a str,
    pub bundle: &'a Bundle,
    /// Limits the list to a caller's clusters.
    pub covered: Option<&'a RoaringBitmap>,
}

impl<'a> RollbackCheck<'a> {
    /// The clusters that the last rollback has not restored.
    #[must_use]
    pub fn remaining(&self) -> Unrestored {
        let bundle = self.bundle;
        let remaining = not_rolled_back(bundle);
        if remaining.is_empty() {
            return Unrestored::default();
        }
        let held = self.obstacles(&remaining);
        let rollback = bundle.rollout.as_deref().filter(|rollout| rollout.is_rollback);
        let is_paused = rollback.is_some_and(|rollback| matches!(rollback.state, State::Paused(_)));
        // The rollback is from a backup, and has ended since.
        let has_moved_on =
            |cluster: u32| bundle.assignments.discovered().contains(cluster) && !bundle.has_recalled_rollback();
        let obstacle = |cluster: u32| {
            let (is_waiting, can_restore) = (bundle.assignments.awaits_restore(cluster), bundle.can_restore(cluster));
            match held(cluster) {
                Some(Obstacle::FailedHere) => Obstacle::FailedHere,
                _ if is_waiting && bundle.has_goal(cluster) && !has_moved_on(cluster) => Obstacle::NothingToReturnTo,
                _ if is_waiting && (is_paused || !can_restore) => Obstacle::Stopped,
                Some(obstacle) => obstacle,
                None if !can_restore => Obstacle::Unhealthy,
                None => Obstacle::Updating,
            }
        };
        self.list(remaining.iter().map(|cluster| (obstacle(cluster), cluster)))
    }

    /// The clusters that a rollback would not reach now.
    #[must_use]
    pub fn preview(&self, target: &RollbackTarget) -> Unrestored {
        let fleet = &self
            .fleet
            .after_action(self.name, &RolloutAction::RollBack { to: target.id })
            .unwrap_or_else(|| self.fleet.clone());
        let Some(bundle) = fleet.bundles().get(self.name) else { return Unrestored::default() };
        let after = RollbackCheck { fleet, bundle, ..*self };
        let changed: RoaringBitmap = bundle
            .goal()
            .changed_keys(bundle.assigned())
            .filter(|cluster| bundle.assigned().contains_key(cluster) && !target.spared.contains(*cluster))
            .collect();
        let held = after.obstacles(&changed);
        // The guard's holds are those of the goal before the rollback.
        let held = changed
            .iter()
            .filter_map(|cluster| Some((held(cluster).filter(|obstacle| *obstacle != Obstacle::Guarded)?, cluster)));
        let stranded =
            (&target.stranded - &target.unreached).into_iter().map(|cluster| (Obstacle::NothingToReturnTo, cluster));
        let unreached = (&target.unreached - &target.spared).into_iter().map(|cluster| (Obstacle::NotCleared, cluster));
        let spared = target.spared.iter().map(|cluster| (Obstacle::FailedHere, cluster));
        after.list(held.chain(stranded).chain(unreached).chain(spared))
    }

    /// The clusters that would not make their transition now. `rollout` makes them, if it has started.
    pub(super) fn unreached(&self, transitions: &[Transition], rollout: Option<&Rollout>) -> Unrestored {
        let mut fleet = self.fleet.clone();
        let mut bundle = self.bundle.clone();
        if rollout.is_none() {
            // Decide as if the goal were in force, in a rollout of its own.
            bundle.rollout = bundle.rollout.map(|_| Arc::default());
            let changes =
                transitions.iter().filter(|change| self.fleet.goal(self.bundle, change.cluster) != change.after);
            fleet = fleet.with_pairs(changes.clone().filter_map(|change| change.after));
            for &Transition { cluster, after, .. } in changes {
                bundle.assume_goal(cluster, after.and_then(|pair| fleet.pairs().number(&pair)));
            }
        }
        let check = RollbackCheck { fleet: &fleet, bundle: &bundle, ..*self };
        let held = check.obstacles(&transitions.iter().map(|change| change.cluster).collect());
        let obstacle = |&Transition { cluster, after, .. }: &Transition| {
            let is_done = if after.is_some() {
                bundle.is_passing(cluster)
            } else {
                !bundle.assignments.removing().contains(cluster)
            };
            if fleet.assigned(&bundle, cluster) == after && is_done {
                return None;
            }
            let has_joined = fleet.by_number(cluster)?.1.key.is_some();
            Some((if has_joined { held(cluster)? } else { Obstacle::NotJoined }, cluster))
        };
        let is_rollback = rollout.is_some_and(|rollout| rollout.is_rollback);
        let is_stranded =
            |cluster: &u32| is_rollback && bundle.assignments.awaits_restore(*cluster) && bundle.has_goal(*cluster);
        let stranded = bundle.assignments.unrestored().keys().copied().filter(is_stranded);
        let stranded = stranded.map(|cluster| (Obstacle::NothingToReturnTo, cluster));
        // A cluster that lacks a value has no transition.
        let lacks_value = |cluster: &u32| {
            rollout.is_some() && matches!(fleet.delivery().goal_in(bundle.goal(), *cluster), Goal::Withheld { .. })
        };
        let withheld = bundle.goal().keys().copied().filter(lacks_value).map(|cluster| (Obstacle::Held, cluster));
        check.list(transitions.iter().filter_map(obstacle).chain(stranded).chain(withheld))
    }

    /// Looks up what holds each of `clusters`. An unavailable one cannot even apply what it has been assigned.
    fn obstacles(&self, clusters: &RoaringBitmap) -> impl Fn(u32) -> Option<Obstacle> + use<'a> {
        let Self { fleet, replica, name, bundle, .. } = *self;
        let connectivity = replica.planner_inputs().connectivity;
        let holds = Decider::new(fleet, QueuedTransfers::default())
            .decide(replica, name, bundle, clusters, &connectivity.offline)
            .holds;
        move |number| {
            let (cluster, known) = fleet.by_number(number)?;
            // It stays behind even when it is back online or resumed.
            if bundle.is_spared_by_rollback(number) {
                return Some(Obstacle::FailedHere);
            }
            if bundle.reports.suspended().contains(number) || fleet.suspension(cluster, name).is_some() {
                return Some(Obstacle::Suspended);
            }
            let is_offline = connectivity.disconnected.contains(number) || known.key.is_none();
            is_offline.then_some(Obstacle::Offline).or_else(|| holds.reasons(number).find_map(Obstacle::of))
        }
    }

    fn list(&self, all: impl Iterator<Item = (Obstacle, u32)>) -> Unrestored {
        let is_covered = |(_, cluster): &(Obstacle, u32)| self.covered.is_none_or(|covered| covered.contains(*cluster));
        let mut all: Vec<(Obstacle, u32)> = all.filter(is_covered).collect();
        all.sort_unstable();
        let describe = |(obstacle, number): &(Obstacle, u32)| {
            let (cluster, _) = self.fleet.by_number(*number)?;
            let message = match obstacle {
                Obstacle::Unhealthy => self
                    .fleet
                    .delivery()
                    .reported_failure(self.name, self.bundle, *number, |name| self.replica.report(cluster, name))
                    .to_string(),
                Obstacle::Updating if let Some(dependent) = self.bundle.harmed_dependent(*number) => {
                    format!("its dependent {dependent} has yet to recover")
                }
                Obstacle::Held => super::hold::own_hold(self.fleet, self.replica, self.name, self.bundle, *number)
                    .map_or_else(|| obstacle.text().into(), |hold| hold.message.into()),
                Obstacle::FailedHere => format!("keeps its release: {}", failed_here(self.name, cluster)),
                Obstacle::NotCleared => format!("{}; {}", obstacle.text(), deploy_uncleared(self.name)),
                other => other.text().into(),
            };
            Some(UnrestoredCluster { cluster: cluster.into(), obstacle: *obstacle, message })
        };
        let clusters: Vec<_> = all.iter().filter_map(describe).take(hub_core::state::FAILED_NAMED_MAX).collect();
        Unrestored { more: (all.len() - clusters.len()) as u64, clusters }
    }
}

/// Like [`stop`], and names the clusters that a rollback has not restored.
pub(super) fn stop_with_clusters(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
) -> Option<Stop> {
    let mut stop = stop(fleet, name, bundle)?;
    if let Some(remaining) = (RollbackCheck { fleet, replica, name, bundle, covered: None }).remaining().sentence() {
        stop.message = stop.message.detail(&remaining);
    }
    if active_rollout(bundle).is_some_and(|rollout| has_recovered(bundle, rollout)) {
        stop = stop.advise(advice(
            "the failed clusters are healthy again, so ",
            format!("drover rollout retry {name}"),
            " can go on",
        ));
    }
    Some(stop)
}

/// Whether all clusters that stopped the rollout work again.
pub(super) fn has_recovered(bundle: &Bundle, rollout: &Rollout) -> bool {
    let is_stopped = matches!(rollout.state, State::Failed(_)) && !rollout.is_rollback;
    is_stopped && !rollout.failed.is_empty() && recovered(bundle, rollout) == rollout.failed.0
}
