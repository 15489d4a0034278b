//! Finds the reasons that hold a bundle's clusters, for the planner, the status views and the pre-pull scheduler alike.
//!
//! These are the reasons that do not depend on a rollout's position; `rollout::add_gates` adds those. The planner also
//! compares the bundles' moves, which gives it the guard's holds and the other side of each transfer.

use roaring::RoaringBitmap;

use super::cluster_index::ClusterIndex;
use super::decision::{Holds, Reason, Route};
use super::dependencies::{self, DependencyWait};
use super::guard::{Claim, Facts, QueuedTransfers, keeps_assignment};
use super::index::BundleIndex;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Fleet};

/// One bundle, with the indexes of all its clusters or of those in question.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) members: &'a BundleIndex,
    pub(super) clusters: &'a ClusterIndex,
}

/// A bundle's holds, with the other bundles that they wait for.
#[derive(Debug)]
pub struct Decision {
    pub holds: Holds,
    pub dependencies: Vec<DependencyWait>,
    /// The bundles whose side of a transfer is queued or not promoted, each with the clusters that wait for it.
    pub queued_transfers: Vec<(String, RoaringBitmap)>,
    pub claims: Vec<Claim>,
    /// The dependents that keep the bundle from being removed, each with its clusters.
    pub dependents: Vec<(String, RoaringBitmap)>,
}

impl Subject<'_> {
    /// The reasons that need no other bundle.
    pub(super) fn own_holds(&self) -> Holds {
        let Self { fleet, name, bundle, members, clusters } = *self;
        let off_goal = &members.off_goal;
        let mut holds = Holds::new(Route::to_goal(bundle));
        // Whatever an observing cluster is assigned, its wave treats it like one that has not joined.
        holds.add(
            Reason::Observing,
            (&clusters.observing & &members.targeted) | (&clusters.observing & &members.deployed),
        );
        holds.add(Reason::Frozen, &bundle.assignments.frozen().parked.0 - off_goal);
        holds.add(
            Reason::SuspendedAfterAssignment,
            bundle.assignments.applied().not_started(&bundle.reports.suspended().0) - off_goal,
        );
        holds.add(Reason::NoEvidence, bundle.without_evidence());
        bundle.rollout.iter().for_each(|rollout| super::application::set_holds(&mut holds, rollout));
        if off_goal.is_empty() {
            return holds;
        }
        let mut hold = |reason: Reason, held: &RoaringBitmap| holds.add(reason, held & off_goal);
        // A goal from before a hub recovery would redeploy old content.
        hold(Reason::Recovery, if fleet.recovery().is_some() { off_goal } else { &clusters.unsynced });
        if bundle.goals.stale() {
            let newcomers = fleet.newcomers_before_promotion(bundle);
            let others = off_goal - &newcomers;
            hold(Reason::Recovery, &others.iter().filter(|cluster| !bundle.goals.must_release(*cluster)).collect());
            hold(Reason::Unpromoted, &newcomers);
        }
        hold(Reason::Rendering, &(&members.pending - &members.unchecked));
        hold(Reason::LateCheck, &members.unchecked);
        hold(Reason::ClusterValue, &members.withheld);
        hold(Reason::Relabelled, &bundle.goals.relabels().outdated_in(bundle.goal()));
        hold(Reason::WrongBackend, &members.with_wrong_backend(clusters));
        hold(Reason::SpokeTooOld, &members.with_old_spoke(clusters, bundle.required_rules()));
        hold(Reason::Suspended, &suspended_at_hub(fleet, name));
        hold(Reason::SuspendedOnSite, &bundle.reports.suspended().0);
        hold(Reason::Frozen, &bundle.frozen_clusters());
        if fleet.forbids_policy_of(name, bundle) {
            hold(Reason::ForbiddenPolicy, off_goal);
        }
        if bundle.declaration.declared() {
            hold(Reason::Undeclared, &clusters.undeclared);
        }
        if let Some(rollout) = &bundle.rollout {
            hold(Reason::Skipped, &rollout.skipped.0);
            hold(Reason::FailedHere, &bundle.proofs.track_record().reverted_on(bundle.goal()));
            if rollout.is_rollback {
                hold(Reason::FailedHere, &bundle.proofs.track_record().failed_on(bundle.goal()));
            } else if matches!(rollout.state, State::Aborted(_)) {
                hold(Reason::Withdrawn, off_goal);
            }
            hold(Reason::Ahead, &rollout.turns.ahead.0);
            if !rollout.ignores_revert() {
                hold(Reason::Reverted, &rollout.turns.reverted.0);
            }
            if !rollout.is_rollback && rollout.state != State::Done && !clusters.observing.is_empty() {
                hold(Reason::Unproven, &self.observers_of_tried_release(rollout));
            }
            if fleet.delivery().lapsed_proof(bundle).is_some() {
                hold(Reason::LapsedProof, &rollout.without_exempt(off_goal));
            }
            if rollout.lapsed_gate().is_some() {
                hold(Reason::LapsedGate, &rollout.without_exempt(off_goal));
            }
            if bundle.may_be_rolled_back() {
                hold(Reason::GoneBack, &(rollout.without_exempt(off_goal) | &bundle.proofs.gone_back().0));
            }
        }
        holds
    }

    /// An observing spoke applies its assignment as soon as it stops observing, so it gets a release only once that has passed
    /// all waves. Until one has, it would have nothing to compare: it gets the first, and all while no cluster applies any.
    fn observers_of_tried_release(&self, rollout: &Rollout) -> RoaringBitmap {
        let observing = &self.clusters.observing;
        // A bundle that has taken objects over, as from a renamed folder, has only its name for the first time.
        let has_past = !self.bundle.past.transfers().is_empty()
            || self.bundle.last_completed_revision().is_some() && !self.bundle.reports.installed().is_empty();
        let applies_nothing = |cluster: &ClusterId| {
            self.fleet.by_number(*cluster).is_none_or(|(_, known)| known.observing || known.key.is_none())
        };
        if self.bundle.goal().keys().all(applies_nothing) {
            // No cluster could try the release, and `compare` has to follow Git.
            RoaringBitmap::new()
        } else if !self.bundle.proofs.proven().is_empty() || has_past {
            rollout.without_exempt(observing)
        } else if self.bundle.reports.installed().is_empty() && rollout.moved.is_empty() {
            RoaringBitmap::new()
        } else {
            observing & &self.members.deployed
        }
    }

    /// `queued` must be up to date.
    pub(super) fn decide(&self, facts: &dyn Facts, queued: &mut QueuedTransfers, offline: &RoaringBitmap) -> Decision {
        let mut holds = self.own_holds();
        let off_goal = &self.members.off_goal;
        holds.add(Reason::Interrupted, self.bundle.interrupted(offline) - off_goal);
        if off_goal.is_empty() {
            return Decision {
                holds,
                dependencies: Vec::new(),
                queued_transfers: Vec::new(),
                claims: Vec::new(),
                dependents: Vec::new(),
            };
        }
        let keeps = |cluster: &ClusterId| keeps_assignment(self.fleet, facts, (self.name, self.bundle), *cluster);
        holds.add(Reason::Undeclared, (&self.clusters.undeclared & off_goal).into_iter().filter(keeps).collect());
        let dependencies = dependencies::hold(self, facts, offline, &mut holds);
        let mut queued_transfers = queued.awaited(self.fleet, facts, self.name, self.bundle);
        for (other, clusters) in &mut queued_transfers {
            let Some(other) = self.fleet.bundles().get(other) else { continue };
            *clusters = off_goal
                .iter()
                .filter(|cluster| self.awaits_queued(other, *cluster, clusters.contains(*cluster)))
                .collect();
            // A later stage gets the commit only after this rollout has ended.
            let is_later_stage = self.fleet.delivery().earlier_stages(other).any(|name| name == self.name);
            holds.add(if is_later_stage { Reason::TransferLeftBehind } else { Reason::Transfer }, clusters.clone());
        }
        let claims = queued.claims(self.fleet, facts, self.name, self.bundle, off_goal);
        claims.iter().for_each(|claim| holds.add(Reason::Owned, claim.clusters.clone()));
        let dependents = super::dependents::hold(self, facts, &mut holds);
        Decision { holds, dependencies, queued_transfers, claims, dependents }
    }

    /// Whether a cluster waits for the queued goal of a bundle that this one exchanges objects with, there or elsewhere.
    fn awaits_queued(&self, other: &Bundle, cluster: ClusterId, has_transfer: bool) -> bool {
        if self.bundle.goals.is_in_other_stage(cluster) && other.goal().contains_key(&cluster) {
            // A relabelled cluster gets what its new stage runs, and not that stage's later commits.
            return false;
        }
        let is_new = !other.assigned().contains_key(&cluster) && other.goals.latest_goal().contains_key(&cluster);
        if is_new
            && (self.bundle.starts_with_proven(cluster)
                || other.goals.pinned().is_some() && self.bundle.assigned().is_empty())
        {
            // It goes through the transfer like its peers.
            return true;
        }
        // Where the cluster has neither bundle, the claim of the outdated goal gives way.
        has_transfer && (!is_new || self.members.deployed.contains(cluster))
    }
}

pub(super) fn suspended_at_hub(fleet: &Fleet, bundle: &str) -> RoaringBitmap {
    let suspended = fleet.suspensions().keys().filter(|cluster| fleet.suspension(cluster, bundle).is_some());
    suspended.filter_map(|cluster| Some(fleet.clusters().get(cluster)?.number)).collect()
}

/// Decides for some clusters of one state of the fleet, without the planner's index of all of them.
pub struct Decider<'a> {
    fleet: &'a Fleet,
    clusters: ClusterIndex,
    queued: QueuedTransfers,
    is_queued_current: bool,
}

impl<'a> Decider<'a> {
    /// `queued` is a cache, which may be empty or from an earlier state.
    pub fn new(fleet: &'a Fleet, queued: QueuedTransfers) -> Self {
        Self { fleet, clusters: ClusterIndex::default(), queued, is_queued_current: false }
    }

    pub fn into_queued_transfers(self) -> QueuedTransfers {
        self.queued
    }

    /// The result is valid for the clusters in `scope`. Its guard holds are those that the planner has stored.
    pub fn decide(
        &mut self,
        facts: &dyn Facts,
        name: &str,
        bundle: &Bundle,
        scope: &RoaringBitmap,
        offline: &RoaringBitmap,
    ) -> Decision {
        let fleet = self.fleet;
        if !std::mem::replace(&mut self.is_queued_current, true) {
            self.queued.update(fleet, facts);
        }
        self.clusters.add(fleet, scope);
        let members = &BundleIndex::of(fleet, facts, bundle, scope);
        let subject = Subject { fleet, name, bundle, members, clusters: &self.clusters };
        let mut decision = subject.decide(facts, &mut self.queued, offline);
        decision
            .holds
            .add(Reason::Guard, scope.iter().filter(|cluster| bundle.deletions.held().contains_key(cluster)).collect());
        decision
    }
}

/// The reasons of `scope` that follow from `Fleet` alone.
pub(crate) fn stored_holds(fleet: &Fleet, name: &str, bundle: &Bundle, scope: &RoaringBitmap) -> Holds {
    own_holds(fleet, &super::facts::InMemoryFacts::default(), name, bundle, scope)
}

pub(super) fn own_holds(fleet: &Fleet, facts: &dyn Facts, name: &str, bundle: &Bundle, scope: &RoaringBitmap) -> Holds {
    let mut clusters = ClusterIndex::default();
    clusters.add(fleet, scope);
    Subject { fleet, name, bundle, members: &BundleIndex::of(fleet, facts, bundle, scope), clusters: &clusters }
        .own_holds()
}
