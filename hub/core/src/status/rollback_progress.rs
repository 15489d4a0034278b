//! How far a rollback has got, and which clusters still have the release that it undoes.

use roaring::RoaringBitmap;

use super::StatusSource;
use super::changes::Transition;
use crate::planner::guard;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Fleet, RollbackTarget, RolloutRecord};

/// Clusters that one sentence names; the rest are counted.
const NAMED_MAX: usize = 3;

/// It follows from the replicated state alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    Complete,
    /// The remaining clusters return by themselves, at the latest when they are back online or resumed.
    InProgress,
    /// Some cluster needs a fix or an operator.
    Incomplete,
}

impl Extent {
    /// Of the bundle's last rollback.
    pub(super) fn of(bundle: &Bundle) -> Self {
        let rollback = bundle.rollout.as_deref().filter(|rollout| rollout.is_rollback);
        let remaining = || bundle.unrestored.keys().copied();
        if bundle.unrestored.is_empty() {
            // Below level 9, only the waves tell.
            let is_running = rollback.is_some_and(|rollback| rollback.is_in_progress() && rollback.relapses.is_none());
            if is_running { Self::InProgress } else { Self::Complete }
        } else if rollback.is_some_and(|rollback| remaining().any(|cluster| rollback.failed.contains(cluster))) {
            Self::Incomplete
        } else if remaining().any(|cluster| bundle.can_restore(cluster)) {
            Self::InProgress
        } else {
            Self::Incomplete
        }
    }

    /// Of the rollback `records[at]`.
    pub(super) fn of_record(bundle: &Bundle, records: &[RolloutRecord], at: usize) -> Self {
        match records.get(at) {
            Some(record) if is_last_rollback(bundle, record) => Self::of(bundle),
            _ if unrestored_count(bundle, records, at) > 0 => Self::Incomplete,
            _ => Self::Complete,
        }
    }

    pub(super) fn verb(self) -> &'static str {
        match self {
            Self::Complete => "rolled back",
            Self::InProgress => "being rolled back",
            Self::Incomplete => "not fully rolled back",
        }
    }
}

/// Whether nothing has been deployed since this rollback.
fn is_last_rollback(bundle: &Bundle, record: &RolloutRecord) -> bool {
    bundle.rollout.as_ref().is_some_and(|current| {
        let is_blocked = current.state.is_refused();
        // A blocked rollout starts no wave, so it is not added to the history.
        let is_last = bundle.history.back().is_some_and(|last| last.number == record.number);
        let is_next = is_blocked && is_last && current.relapses.is_some();
        record.is_rollback && (current.number == record.number || is_next)
    })
}

/// The number of clusters that the rollback `records[at]` has not restored.
#[must_use]
pub fn unrestored_count(bundle: &Bundle, records: &[RolloutRecord], at: usize) -> u64 {
    let Some(record) = records.get(at).filter(|record| record.is_rollback) else { return 0 };
    let undone = at.checked_sub(1).and_then(|before| records.get(before));
    match undone.filter(|undone| matches!(undone.state, State::Failed(_))) {
        // Older versions recorded a rollback even if no cluster had anything to return to.
        Some(undone) if record.moved == 0 && record.release == undone.release && record.revision.is_none() => {
            undone.moved
        }
        _ if is_last_rollback(bundle, record) => bundle.unrestored.len() as u64,
        _ => record.unrestored,
    }
}

/// Why a cluster is not rolled back or updated. Ordered worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It is assigned the earlier content, but did not become Healthy in time.
    Unhealthy,
    NothingToReturnTo,
    /// An operator skipped it, or paused or aborted the rollback.
    Stopped,
    Skipped,
    /// Its spoke cannot run the content.
    Unsupported,
    Guarded,
    Frozen,
    Suspended,
    Offline,
    NotJoined,
    Updating,
}

impl Obstacle {
    /// The value in the API and in JSON output.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unhealthy => "unhealthy",
            Self::NothingToReturnTo => "nothing_to_return_to",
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
            Self::NothingToReturnTo => "no earlier release to return to",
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
pub struct RollbackCheck<'a, S> {
    pub fleet: &'a Fleet,
    pub replica: &'a S,
    pub name: &'a str,
    pub bundle: &'a Bundle,
    /// Limits the list to a caller's clusters.
    pub covered: Option<&'a RoaringBitmap>,
}

impl<S: StatusSource> RollbackCheck<'_, S> {
    /// The clusters that the last rollback has not restored.
    #[must_use]
    pub fn remaining(&self) -> Unrestored {
        let bundle = self.bundle;
        if bundle.unrestored.is_empty() {
            return Unrestored::default();
        }
        let disconnected = self.replica.planner_inputs().connectivity.disconnected;
        let rollback = bundle.rollout.as_deref().filter(|rollout| rollout.is_rollback);
        let is_paused = rollback.is_some_and(|rollback| matches!(rollback.state, State::Paused(_)));
        let obstacle = |cluster: u32| {
            let (is_waiting, can_restore) = (bundle.awaits_restore(cluster), bundle.can_restore(cluster));
            match self.unavailable(cluster, &disconnected) {
                _ if is_waiting && bundle.has_goal(cluster) => Obstacle::NothingToReturnTo,
                _ if is_waiting && (is_paused || !can_restore) => Obstacle::Stopped,
                Some(obstacle) => obstacle,
                None if bundle.awaits_thaw(cluster) => Obstacle::Frozen,
                None if !can_restore => Obstacle::Unhealthy,
                None if bundle.held.contains_key(&cluster) => Obstacle::Guarded,
                None => Obstacle::Updating,
            }
        };
        self.list(bundle.unrestored.keys().map(|cluster| (obstacle(*cluster), *cluster)))
    }

    /// The clusters that a rollback would not reach now.
    #[must_use]
    pub fn preview(&self, target: &RollbackTarget) -> Unrestored {
        let disconnected = self.replica.planner_inputs().connectivity.disconnected;
        let differs =
            |(cluster, pair): &&(u32, _)| self.fleet.assigned(self.bundle, *cluster).is_some_and(|now| now != *pair);
        let frozen = |cluster: u32| {
            let is_update =
                self.bundle.frozen.clusters.contains(cluster) && self.bundle.is_older_than(cluster, &target.commit);
            is_update.then_some(Obstacle::Frozen)
        };
        let changed = target.pairs.iter().filter(differs);
        let unavailable = changed.filter_map(|(cluster, _)| {
            Some((self.unavailable(*cluster, &disconnected).or_else(|| frozen(*cluster))?, *cluster))
        });
        self.list(unavailable.chain(target.stranded.iter().map(|cluster| (Obstacle::NothingToReturnTo, cluster))))
    }

    /// The clusters that would not make their transition now. `rollout` makes them, if it has started.
    pub(super) fn unreached(&self, transitions: &[Transition], rollout: Option<&Rollout>) -> Unrestored {
        let (fleet, bundle) = (self.fleet, self.bundle);
        let disconnected = self.replica.planner_inputs().connectivity.disconnected;
        let obstacle = |&Transition { cluster, after, .. }: &Transition| {
            let (_, known) = fleet.by_number(cluster)?;
            let is_assigned = fleet.assigned(bundle, cluster) == after;
            let is_unsupported = after.is_some_and(|pair| {
                guard::unsupported_rules(fleet, self.replica, cluster, &pair.variant).is_some()
                    || guard::missing_backend(fleet, self.replica, cluster, &pair.variant).is_some()
            });
            let is_done = if after.is_some() { bundle.is_settled(cluster) } else { !bundle.removing.contains(cluster) };
            let found = match self.unavailable(cluster, &disconnected) {
                _ if is_assigned && is_done => return None,
                _ if known.key.is_none() => Obstacle::NotJoined,
                Some(obstacle) => obstacle,
                None if bundle.awaits_thaw(cluster) || !is_assigned && bundle.is_frozen(cluster) => Obstacle::Frozen,
                None if is_assigned => return None,
                None if rollout.is_some_and(|rollout| rollout.skipped.contains(cluster)) => Obstacle::Skipped,
                None if is_unsupported => Obstacle::Unsupported,
                None if bundle.held.contains_key(&cluster) && fleet.goal(bundle, cluster) == after => Obstacle::Guarded,
                None => return None,
            };
            Some((found, cluster))
        };
        let is_rollback = rollout.is_some_and(|rollout| rollout.is_rollback);
        let is_stranded = |cluster: &u32| is_rollback && bundle.awaits_restore(*cluster) && bundle.has_goal(*cluster);
        let stranded = bundle.unrestored.keys().copied().filter(is_stranded);
        let stranded = stranded.map(|cluster| (Obstacle::NothingToReturnTo, cluster));
        self.list(transitions.iter().filter_map(obstacle).chain(stranded))
    }

    fn unavailable(&self, cluster: u32, disconnected: &RoaringBitmap) -> Option<Obstacle> {
        let (name, known) = self.fleet.by_number(cluster)?;
        if self.bundle.suspended.contains(cluster) || self.fleet.suspension(name, self.name).is_some() {
            return Some(Obstacle::Suspended);
        }
        (disconnected.contains(cluster) || known.key.is_none()).then_some(Obstacle::Offline)
    }

    fn list(&self, all: impl Iterator<Item = (Obstacle, u32)>) -> Unrestored {
        let is_covered = |(_, cluster): &(Obstacle, u32)| self.covered.is_none_or(|covered| covered.contains(*cluster));
        let mut all: Vec<(Obstacle, u32)> = all.filter(is_covered).collect();
        all.sort_unstable();
        let describe = |(obstacle, number): &(Obstacle, u32)| {
            let (cluster, _) = self.fleet.by_number(*number)?;
            let message = match obstacle {
                Obstacle::Unhealthy => {
                    self.bundle.status_message(*number, self.replica.report(cluster, self.name).as_deref())
                }
                other => other.text().into(),
            };
            Some(UnrestoredCluster { cluster: cluster.into(), obstacle: *obstacle, message })
        };
        let clusters: Vec<_> = all.iter().filter_map(describe).take(crate::state::FAILED_NAMED_MAX).collect();
        Unrestored { more: (all.len() - clusters.len()) as u64, clusters }
    }
}
