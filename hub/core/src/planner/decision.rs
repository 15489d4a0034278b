//! The one decision on what a cluster may run: the reasons that hold it, and the table of what each reason means.
//!
//! [`Holds`] has one bundle's clusters by [`Reason`]. Every assignment takes a [`Route`], and [`Holds::admit`] removes
//! the clusters with a reason that the route may not pass. The status views print the first reason of the same `Holds`.
//!
//! Example: release 2 awaits approval, store `a` runs release 1, and the stores `b` and `c` are new. `c` is frozen.
//!
//! | cluster | reasons | `Route::Wave` | `Route::FirstInstall` |
//! |---|---|---|---|
//! | a | `Approval` | held | |
//! | b | `Approval` | held | gets release 1 |
//! | c | `Approval`, `Frozen` | held | held |
//!
//! **Invariant:** only `admit` makes an [`Admitted`], and only that becomes an assignment in the planner's moves.

#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use hub_desired::goal::{Bits, Pair};
use roaring::RoaringBitmap;

use crate::state::command::BundleMoves;
use crate::state::{Bundle, ClusterId};

/// A way in which a cluster gets an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// The goal, in the cluster's wave or afterwards.
    Wave,
    Rollback,
    /// The goal of a bundle without waves.
    AtOnce,
    /// The newest good revision, for a cluster that does not have the bundle.
    FirstInstall,
    /// The same, for a cluster that missed it.
    CatchUp,
    /// The goal, together with a bundle that this one exchanges objects with.
    Transfer,
    /// The same out of turn, where the two bundles would otherwise wait for each other forever.
    EarlyTransfer,
    /// The bundle's removal, as another bundle takes its objects over.
    Handover,
    /// The same out of turn.
    EarlyHandover,
    /// A hand-over where the other bundle is a stage of the same pipeline.
    Relabel,
    /// The bundle's removal from a cluster that an operator removes.
    ClusterRemoval,
    /// The goal, for a spoke that applies nothing.
    Observe,
    /// The same, as its first assignment of a bundle that has no proven revision.
    FirstObserve,
    /// The bundle's removal from such a spoke, because its release was withdrawn.
    Recall,
    /// The queued goal, for the first wave of a rollout that waits for maintenance windows.
    HeadStart,
    /// No assignment yet, but the goal's images.
    Prepull,
}

impl Route {
    /// A route passes whatever its base does.
    fn base(self) -> Self {
        match self {
            Self::EarlyTransfer => Self::Transfer,
            Self::EarlyHandover => Self::Handover,
            Self::FirstObserve => Self::Observe,
            Self::Recall => Self::ClusterRemoval,
            other => other,
        }
    }

    /// The ordinary route to a bundle's goal.
    pub(crate) fn to_goal(bundle: &Bundle) -> Self {
        match &bundle.rollout {
            Some(rollout) if rollout.is_rollback => Self::Rollback,
            Some(_) => Self::Wave,
            None => Self::AtOnce,
        }
    }
}

/// What a wave does about a held cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaveEffect {
    Waits,
    /// A rollback goes on without it.
    WaitsUnlessRollback,
    /// It goes on without it if a later wave or stage would be held too, and so does a rollback.
    WaitsUnlessOthersDo,
    /// It goes on without as many such clusters as it could lose to failures.
    WaitsBeyondBudget,
    /// It goes on once another cluster has tried the goal, and the held one catches up.
    Defers,
    LeavesOut,
    /// The policy's `offline` decides.
    ByPolicy,
}

/// Whether the cluster's deadline runs, if it has been assigned the goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deadline {
    Runs,
    Stops,
}

struct Rule {
    wave: WaveEffect,
    deadline: Deadline,
    passed_by: &'static [Route],
}

macro_rules! decision_table {
    ($(#[doc = $text:literal] $reason:ident: $wave:ident, $deadline:ident, [$($route:ident),*];)+) => {
        /// Why a cluster does not have a bundle's goal, in the order in which the views choose one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason { $(#[doc = $text] $reason),+ }

        impl Reason {
            /// With the text of each.
            pub const ALL: &[(Self, &str)] = &[$((Self::$reason, $text)),+];

            const fn rule(self) -> Rule {
                match self {
                    $(Self::$reason => Rule {
                        wave: WaveEffect::$wave,
                        deadline: Deadline::$deadline,
                        passed_by: &[$(Route::$route),*],
                    }),+
                }
            }
        }
    };
}

// Each row has the effect on the wave, the effect on the deadline, and the routes that may pass.
decision_table! {
    /// The hub was restored, and lacks `hub resume`, the source or the cluster's report
    Recovery: Defers, Runs, [];
    /// The cluster is new to a stage that has promoted nothing since a hub restore
    Unpromoted: Defers, Runs, [FirstInstall];
    /// The deletion guard needs an approval
    Guard: WaitsUnlessRollback, Runs, [Recall, Prepull];
    /// The cluster's generated values are not rendered yet
    Rendering: Waits, Runs, [];
    /// The cluster's late values are not checked yet
    LateCheck: Waits, Runs, [];
    /// A value of the cluster is missing or invalid
    ClusterValue: Defers, Runs, [];
    /// The goal was computed from the cluster's former labels
    Relabelled: Defers, Runs, [Rollback, ClusterRemoval];
    /// The spoke is of the wrong kind
    WrongBackend: Defers, Runs, [Prepull];
    /// The spoke is too old
    SpokeTooOld: Defers, Runs, [Prepull];
    /// Git no longer declares the cluster
    Undeclared: Defers, Runs, [];
    /// Suspended at the hub
    Suspended: Defers, Runs, [];
    /// Suspended in the cluster
    SuspendedOnSite: Defers, Runs, [Rollback, AtOnce, ClusterRemoval];
    /// Assigned, but suspended before the spoke began to apply it
    SuspendedAfterAssignment: Defers, Stops, [];
    /// Updated, but the cluster cannot try the release
    NoEvidence: Defers, Stops, [];
    /// Updated, and offline before the release has failed there or ended its soak
    Interrupted: WaitsBeyondBudget, Stops, [];
    /// Updated and not working, while a dependency is down or after another bundle's later change
    DependencyDown: WaitsBeyondBudget, Stops, [Wave, Rollback, Transfer, Handover, Relabel, ClusterRemoval, Observe];
    /// Updated, and a bundle is failing there that either of two commits may have broken
    TwoCommits: WaitsBeyondBudget, Stops, [Wave, Rollback, Transfer, Handover, Relabel, ClusterRemoval, Observe];
    /// Updated and working, but a watched bundle is not, and that cannot fail the release
    Neighbour: WaitsBeyondBudget, Stops, [Wave, Rollback, Transfer, Handover, Relabel, ClusterRemoval, Observe];
    /// The spoke runs with `--observe`
    Observing: Defers, Runs, [AtOnce, FirstInstall, CatchUp, Transfer, Handover, Relabel, ClusterRemoval, Observe];
    /// The spoke runs with `--observe`, and the release is still being tried in other clusters
    Unproven: Defers, Runs, [FirstInstall, CatchUp, Handover, Relabel, ClusterRemoval];
    /// The target of the rollback failed in the cluster or cut it off, or the goal cut it off before it was replaced
    FailedHere: LeavesOut, Runs, [FirstInstall, ClusterRemoval];
    /// The cluster already runs a queued commit
    Ahead: LeavesOut, Runs, [Handover, Relabel, ClusterRemoval, HeadStart];
    /// An operator skipped the cluster
    Skipped: LeavesOut, Runs, [FirstInstall, Handover, Relabel, ClusterRemoval, Observe, HeadStart];
    /// The release is withdrawn: it was aborted or rolled back, or repeats one that was or that failed
    Withdrawn: Waits, Runs, [FirstInstall, CatchUp, Relabel, ClusterRemoval];
    /// The rollout has exceeded its failure budget, or a rollback was aborted
    Stopped: Waits, Runs, [FirstInstall, CatchUp, Relabel, ClusterRemoval];
    /// The rollout is paused
    Paused: Waits, Runs, [FirstInstall, CatchUp, Relabel, ClusterRemoval, Prepull];
    /// The release may have been rolled back before a hub restore
    GoneBack: Waits, Runs, [Rollback, FirstInstall, Relabel, ClusterRemoval, Observe];
    /// `may.rollouts` does not offer the rollout's policy to the bundle's source
    ForbiddenPolicy: Waits, Runs, [Rollback, FirstInstall, CatchUp, Relabel, ClusterRemoval, Observe];
    /// The previous stage has proven the commit, and has failed on it since, beyond its failure budget
    LapsedProof: Waits, Runs, [Rollback, FirstInstall, CatchUp, Relabel, ClusterRemoval, Observe, Prepull];
    /// A metric gate of a wave that has passed is out of bounds
    LapsedGate: Waits, Runs, [Rollback, FirstInstall, CatchUp, Relabel, ClusterRemoval, Observe, Prepull];
    /// The cluster's wave or an earlier one lacks the approvals of enough signed-in people
    Approvers: Waits, Runs, [Rollback, FirstInstall, CatchUp, Handover, Relabel, ClusterRemoval, FirstObserve, Prepull];
    /// The cluster's wave or an earlier one lacks its approval
    Approval: Waits, Runs, [Rollback, FirstInstall, CatchUp, Handover, Relabel, ClusterRemoval, FirstObserve, Prepull];
    /// The head has taken the change back, and nobody has approved it since
    Reverted: Waits, Runs, [FirstInstall, CatchUp, Relabel, ClusterRemoval];
    /// A freeze covers the cluster, and the change is no step back
    Frozen: WaitsUnlessOthersDo, Stops, [Recall];
    /// The hub itself may be the cause of disconnections
    Impaired: Waits, Runs, [Rollback, FirstInstall, CatchUp, ClusterRemoval, Observe, Prepull];
    /// The spoke is not connected
    Offline: ByPolicy, Runs, [AtOnce, Transfer, Handover, Relabel, ClusterRemoval, Prepull];
    /// The cluster has missed a release, and more of its wave have failed while catching up than the failure budget allows
    FailedCatchUp: Waits, Runs, [Rollback, FirstInstall, Transfer, Handover, Relabel, ClusterRemoval, Observe, Prepull];
    /// The cluster's wave has not begun
    Wave: Waits, Runs, [FirstInstall, CatchUp, EarlyTransfer, EarlyHandover, Relabel, ClusterRemoval, Observe, Prepull];
    /// The release has begun to fail in an earlier wave, beyond that wave's failure budget
    Relapse: Waits, Runs, [Rollback, FirstInstall, CatchUp, Relabel, ClusterRemoval, Observe, Prepull];
    /// The release may have broken another bundle, in more clusters of a wave than its failure budget
    Suspected: Waits, Runs, [Rollback, FirstInstall, CatchUp, Relabel, ClusterRemoval, Observe, Prepull];
    /// The maintenance window is closed, and the change is no step back
    Window: WaitsUnlessRollback, Runs, [EarlyTransfer, Handover, Relabel, ClusterRemoval, Observe, Prepull];
    /// The nodes do not have the images yet, and the change is no step back
    Images: WaitsUnlessRollback, Runs, [FirstInstall, Transfer, Handover, Relabel, ClusterRemoval, Observe, Prepull];
    /// A dependency with `until: current` lacks a change up to the commit
    Dependency: Waits, Runs, [Rollback, FirstInstall, CatchUp, Transfer, Observe, Prepull];
    /// A dependency's part of the same commit has failed or is withdrawn or, after the first wave, is missing or failing there
    SharedCommit: Waits, Runs, [Rollback, FirstInstall, CatchUp, Transfer, Observe, Prepull];
    /// A dependency is not ready on another spoke of the site
    SiteDependency: Waits, Runs, [Rollback, Transfer, Prepull];
    /// The rollout of such a dependency has gone on without the cluster or site
    DependencyLeftBehind: Defers, Runs, [Rollback, Transfer, Prepull];
    /// The spoke waits for a dependency in its cluster
    DependencyInCluster: Waits, Stops, [Wave, Rollback, AtOnce, FirstInstall, CatchUp, Transfer, Handover, Relabel, ClusterRemoval, Observe, Prepull];
    /// An older revision claims an object that another bundle has now
    Owned: Defers, Runs, [FirstInstall, CatchUp, Prepull];
    /// Objects move to or from a bundle whose turn has not come
    Transfer: Waits, Runs, [FirstInstall, Prepull];
    /// Objects move to or from a bundle whose rollout goes on without the cluster
    TransferLeftBehind: Defers, Runs, [Prepull];
    /// The bundle is being removed, and a bundle that depends on it is still in the cluster
    Dependent: Defers, Runs, [Rollback, Handover, Relabel, ClusterRemoval, Observe];
    /// The hub has not loaded the content, so the deletions are unknown
    MissingContent: Defers, Runs, [Prepull];
}

impl Reason {
    fn stops(self, route: Route) -> bool {
        !self.rule().passed_by.iter().any(|passing| [route, route.base()].contains(passing))
    }
}

/// The held clusters of one bundle, by reason.
#[derive(Clone, Debug, PartialEq)]
pub struct Holds {
    goal_route: Route,
    clusters: BTreeMap<Reason, RoaringBitmap>,
}

impl Holds {
    #[must_use]
    pub fn new(goal_route: Route) -> Self {
        Self { goal_route, clusters: BTreeMap::new() }
    }

    pub(crate) fn goal_route(&self) -> Route {
        self.goal_route
    }

    pub(crate) fn add(&mut self, reason: Reason, clusters: RoaringBitmap) {
        #[cfg(debug_assertions)]
        if testing::SWITCHED_OFF.get() == Some(reason) {
            return;
        }
        if !clusters.is_empty() {
            *self.clusters.entry(reason).or_default() |= clusters;
        }
    }

    /// Replaces the clusters of a reason.
    pub(super) fn set(&mut self, reason: Reason, clusters: RoaringBitmap) {
        self.clusters.remove(&reason);
        self.add(reason, clusters);
    }

    pub fn of(&self, reason: Reason) -> RoaringBitmap {
        self.clusters.get(&reason).cloned().unwrap_or_default()
    }

    pub fn has(&self, reason: Reason, cluster: ClusterId) -> bool {
        self.clusters.get(&reason).is_some_and(|clusters| clusters.contains(cluster))
    }

    /// The reasons that keep a cluster from a route, most important first.
    pub(crate) fn against(&self, route: Route, cluster: ClusterId) -> impl Iterator<Item = Reason> {
        let held =
            self.clusters.iter().filter(move |(reason, clusters)| clusters.contains(cluster) && reason.stops(route));
        held.map(|(reason, _)| *reason)
    }

    /// The reasons that keep a cluster from the goal, most important first.
    pub fn reasons(&self, cluster: ClusterId) -> impl Iterator<Item = Reason> {
        self.against(self.goal_route, cluster)
    }

    /// Those of `clusters` that may take a route now.
    pub(crate) fn admit(&self, route: Route, clusters: &RoaringBitmap) -> Admitted {
        let held = self.clusters.iter().filter(|(reason, _)| reason.stops(route));
        Admitted(held.fold(clusters.clone(), |admitted, (_, clusters)| admitted - clusters))
    }

    fn union(&self, is_selected: impl Fn(Reason) -> bool) -> RoaringBitmap {
        let selected = self.clusters.iter().filter(|(reason, _)| is_selected(**reason));
        selected.fold(RoaringBitmap::new(), |all, (_, clusters)| all | clusters)
    }

    fn wave_effect(&self, reason: Reason) -> WaveEffect {
        match reason.rule().wave {
            WaveEffect::WaitsUnlessRollback | WaveEffect::WaitsUnlessOthersDo if self.goal_route == Route::Rollback => {
                WaveEffect::Defers
            }
            effect => effect,
        }
    }

    /// The clusters that cannot take a route for a cause of their own, and that catch up later.
    pub(super) fn deferred_on(&self, route: Route) -> RoaringBitmap {
        self.union(|reason| reason.stops(route) && self.wave_effect(reason) == WaveEffect::Defers)
    }

    pub fn deferred(&self) -> RoaringBitmap {
        self.deferred_on(self.goal_route)
    }

    /// The clusters that a wave defers only for the sake of those after it.
    pub(super) fn deferred_for_others(&self) -> RoaringBitmap {
        self.union(|reason| self.wave_effect(reason) == WaveEffect::WaitsUnlessOthersDo)
    }

    /// Whether a wave goes on without a cluster that has this reason.
    pub(super) fn leaves_behind(&self, reason: Reason) -> bool {
        matches!(self.wave_effect(reason), WaveEffect::Defers | WaveEffect::LeavesOut)
    }

    /// The clusters that their wave goes on without.
    #[must_use]
    pub fn left_behind(&self) -> RoaringBitmap {
        self.union(|reason| reason.stops(self.goal_route) && self.leaves_behind(reason))
    }

    pub(super) fn awaited_beyond_budget(&self) -> RoaringBitmap {
        self.union(|reason| reason.rule().wave == WaveEffect::WaitsBeyondBudget)
    }

    pub(super) fn without_deadline(&self) -> RoaringBitmap {
        self.union(|reason| reason.rule().deadline == Deadline::Stops)
    }
}

/// Clusters that the table lets through. The set can be narrowed or joined with another, but not extended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admitted(RoaringBitmap);

impl Admitted {
    pub(crate) fn clusters(&self) -> &RoaringBitmap {
        &self.0
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn within(self, clusters: &RoaringBitmap) -> Self {
        Self(self.0 & clusters)
    }

    pub(super) fn without(self, other: &Self) -> Self {
        Self(self.0 - &other.0)
    }
}

/// One bundle's moves, whose assignments have all been admitted.
#[derive(Clone, Debug, PartialEq)]
pub struct AdmittedMoves(BundleMoves);

impl AdmittedMoves {
    /// `details` has the steps, permits and guard holds. Any assignments in it are dropped.
    pub(super) fn new(
        goal: Admitted,
        proven: Vec<(Pair, Admitted)>,
        head_starts: Admitted,
        recalls: Admitted,
        details: BundleMoves,
    ) -> Self {
        let fallbacks = proven.into_iter().filter(|(_, admitted)| !admitted.0.is_empty());
        let fallbacks = fallbacks.map(|(pair, admitted)| (pair, Bits(admitted.0))).collect();
        Self(BundleMoves {
            clusters: Bits(goal.0),
            fallbacks,
            head_starts: Bits(head_starts.0),
            recalls: Bits(recalls.0),
            ..details
        })
    }
}

impl std::ops::Deref for AdmittedMoves {
    type Target = BundleMoves;

    fn deref(&self) -> &BundleMoves {
        &self.0
    }
}

impl From<AdmittedMoves> for BundleMoves {
    fn from(moves: AdmittedMoves) -> Self {
        moves.0
    }
}
