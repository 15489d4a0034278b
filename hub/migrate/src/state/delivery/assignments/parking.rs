//! The effect of the active freezes on each bundle, which is updated at the end of every entry.
//!
//! The planner assigns a frozen cluster nothing. That is not enough for a site that was assigned a change while it was
//! offline, so an assignment without a report at the start of a freeze is *parked*: its spoke keeps the entry that it has.
//!
//! | event | assigned | parked | the site runs |
//! |---|---|---|---|
//! | release 2 is assigned while the site is offline | 2 | | 1 |
//! | a freeze starts | 2 | yes | 1 |
//! | the site reconnects | 2 | yes | 1 |
//! | the freeze ends | 2 | | 2 |
//!
//! The planner also parks an offline site's assignment if Git takes it back and the new goal is held.
//!
//! **Invariant:** parking and unparking raise the cluster's generation, so the spoke gets the entry under a new fence.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::Digest;
use proto_model::plural::counted;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, ClusterId, Delivery, HubHolds, Refused, results};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Frozen {
    /// The clusters of the active freezes that do not except the bundle.
    pub clusters: Bits,
    /// Those that an admin lets have their goal, until it changes or another freeze starts.
    pub expedited: Bits,
    /// Those whose assignment is not sent.
    pub parked: Bits,
    /// Those of `parked` whose assignment Git has taken back. From level 12.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub taken_back: Bits,
}

impl Frozen {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.clusters.is_empty() && self.parked.is_empty()
    }

    /// Whether an assignment is parked although its freeze has ended.
    pub(crate) fn has_leftovers(&self) -> bool {
        !self.parked.is_empty() && !self.parked.0.is_subset(&(&self.clusters.0 | &self.taken_back.0))
    }
}

impl Bundle {
    /// Whether the cluster is one of [`Self::frozen_clusters`].
    pub(crate) fn is_frozen(&self, cluster: ClusterId) -> bool {
        self.assignments.frozen.clusters.contains(cluster)
            && !self.assignments.frozen.expedited.contains(cluster)
            && !goes_back(self, cluster)
    }

    /// Whether a freeze keeps the cluster from getting the goal.
    pub(crate) fn awaits_thaw(&self, cluster: ClusterId) -> bool {
        if self.has_goal(cluster) { self.assignments.frozen.parked.contains(cluster) } else { self.is_frozen(cluster) }
    }

    /// Whether the cluster's assignment is known to be from before a commit.
    pub(in crate::state::delivery) fn is_older_than(&self, cluster: ClusterId, commit: &str) -> bool {
        let age =
            |commit: &str| self.past.revisions.iter().rev().position(|one| !commit.is_empty() && one.commit == commit);
        let own = self.assignments.commits.get(cluster).and_then(|own| age(own));
        own.zip(age(commit)).is_some_and(|(own, other)| own > other)
    }
}

/// Whether a rollback undoes something in the cluster. It can also be a first installation or an update there.
fn goes_back(bundle: &Bundle, cluster: ClusterId) -> bool {
    let Some(rollback) = bundle.rollout.as_deref().filter(|rollout| rollout.is_rollback) else { return false };
    let is_rejected = bundle
        .assignments
        .pairs
        .get(&cluster)
        .is_some_and(|pair| bundle.proofs.rejected_in.contains(&(cluster, *pair)));
    bundle.assignments.unrestored.contains_key(&cluster)
        && !rollback.updates.contains(cluster)
        && (is_rejected || !bundle.is_older_than(cluster, &rollback.commit))
}

/// Whether a rollback updates a working cluster, because that had missed its target.
pub(in crate::state::delivery) fn catches_up_in_rollback(bundle: &Bundle, cluster: ClusterId) -> bool {
    let is_working = bundle.rollout.as_ref().is_some_and(|rollout| !rollout.broken.contains(cluster));
    is_working
        && bundle.is_rolling_back()
        && bundle.assignments.unrestored.contains_key(&cluster)
        && !goes_back(bundle, cluster)
}

/// Whether Git has taken back the commit of a cluster's assignment, and the goal has other content.
pub(crate) fn has_reverted_assignment(bundle: &Bundle, cluster: ClusterId) -> bool {
    let commit = bundle.assignments.commits.get(cluster);
    !bundle.has_goal(cluster) && commit.is_some_and(|commit| bundle.past.changes.was_taken_back(commit) == Some(true))
}

pub(super) fn park_taken_back(bundle: &mut Bundle, clusters: &RoaringBitmap, moved: &mut BTreeSet<u32>) {
    if clusters.is_empty() {
        return;
    }
    let frozen = Arc::make_mut(&mut bundle.assignments.frozen);
    moved.extend(clusters - &frozen.parked.0);
    frozen.parked.0 |= clusters;
    frozen.taken_back.0 |= clusters;
}

impl Delivery {
    pub(in crate::state) fn has_frozen_clusters(&self) -> bool {
        self.bundles.values().any(|bundle| !bundle.assignments.frozen.is_empty())
    }
}

impl DeliveryView<'_> {
    /// The clusters that must skip a generation. After a revert, a new assignment can equal the entry that a spoke kept in
    /// place of a parked one. The spoke sees no change then, but it reports on every bundle after a gap in the generations.
    pub(in crate::state) fn reassigned_while_parked(&self, before: &Delivery) -> RoaringBitmap {
        let parked =
            before.bundles.values().fold(RoaringBitmap::new(), |all, bundle| all | &bundle.assignments.frozen.parked.0);
        if parked.is_empty() {
            return parked;
        }
        let mut reassigned = RoaringBitmap::new();
        for (name, bundle) in &self.delivery.bundles {
            if let Some(old) = before.bundles.get(name).filter(|old| !Arc::ptr_eq(old, bundle)) {
                let changed = old.reports.unconfirmed().changed_keys(bundle.reports.unconfirmed());
                reassigned.extend(changed.filter(|cluster| bundle.reports.unconfirmed().contains_key(cluster)));
            }
        }
        let is_synced =
            |number: &u32| self.membership.by_number(*number).is_some_and(|(_, known)| self.header.is_resynced(known));
        (reassigned & parked).iter().filter(is_synced).collect()
    }
}

impl DeliveryHandler<'_> {
    /// Call it after the commands of an entry, with the bundles and the freezes from before them.
    pub(in crate::state) fn update_frozen(
        &mut self,
        before: &Delivery,
        holds_before: &HubHolds,
        moved: &mut BTreeSet<u32>,
    ) {
        let has_same_freezes = self.holds.freezes() == holds_before.freezes();
        for (name, bundle) in &self.delivery.bundles.clone() {
            let old = before.bundles.get(name);
            if has_same_freezes && old.is_some_and(|old| Arc::ptr_eq(old, bundle)) {
                continue;
            }
            let old = old.unwrap_or(bundle);
            let frozen = frozen_since(self, holds_before, name, bundle, old);
            // A resync compares the recovered generation with the spoke's, and then raises it anyway.
            let is_synced =
                |number: &u32| self.membership.by_number(*number).is_some_and(|(_, one)| self.header.is_resynced(one));
            moved.extend((&frozen.parked.0 ^ &old.assignments.frozen.parked.0).iter().filter(is_synced));
            if frozen != *bundle.assignments.frozen {
                self.delivery.edit(name, |bundle| bundle.assignments.frozen = Arc::new(frozen));
            }
        }
    }

    pub(in crate::state) fn unpark_thawed(&mut self) {
        for (name, mut bundle) in
            self.delivery.bundles.clone().into_iter().filter(|(_, bundle)| bundle.assignments.frozen.has_leftovers())
        {
            let frozen = Arc::make_mut(&mut Arc::make_mut(&mut bundle).assignments.frozen);
            frozen.parked.0 &= &frozen.clusters.0 | &frozen.taken_back.0;
            self.delivery.bundles.insert(name, bundle);
        }
    }

    pub(in crate::state) fn expedite_through_freezes(
        &mut self,
        name: &str,
        goal: Digest,
        by: Attribution,
    ) -> Result<String, Refused> {
        let mut bundle =
            Bundle::clone(self.delivery.bundles.get(name).ok_or_else(|| Refused::unknown("bundle", name))?);
        let waiting: RoaringBitmap =
            bundle.assignments.frozen.clusters.0.iter().filter(|one| bundle.awaits_thaw(*one)).collect();
        let refuse =
            |cause: &str, verb: &str| Err(Refused::Invalid(format!("{name}: {cause} `drover rollout {verb} {name}`")));
        if self.delivery.goal_digest(&bundle) != goal {
            return refuse("the release has changed since it was shown; check it again with", "describe");
        }
        if bundle.goals.queued.is_some() && !bundle.is_rolling_back() {
            return refuse("this would deploy an older release than the queued one; first run", "supersede");
        }
        if waiting.is_empty() {
            return refuse("no change is waiting for a freeze; see", "describe");
        }
        if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.state == State::Running) {
            Arc::make_mut(rollout).expedited = Some(by);
        }
        Arc::make_mut(&mut bundle.assignments.frozen).expedited.0 |= &waiting;
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
        Ok(results::expedited_through_freeze(name, counted(waiting.len(), "frozen cluster")))
    }
}

fn frozen_since(handler: &DeliveryHandler<'_>, before: &HubHolds, name: &str, bundle: &Bundle, old: &Bundle) -> Frozen {
    let mut clusters = RoaringBitmap::new();
    let mut started = RoaringBitmap::new();
    for (id, freeze) in handler.holds.freezes().iter().filter(|(_, freeze)| !freeze.spec.except_bundles.contains(name))
    {
        let members = &freeze.clusters.0;
        clusters |= members;
        started |= before.freezes().get(id).map_or_else(|| members.clone(), |old| members - &old.clusters.0);
    }
    let mut expedited = (&bundle.assignments.frozen.expedited.0 & &clusters) - &started;
    expedited -= old.goals.in_force.changed_set(&bundle.goals.in_force);
    // A report shows that the spoke has the assignment, and a new assignment was allowed to pass the freeze.
    let mut parked = bundle.assignments.frozen.parked.0.clone();
    parked -= old.reports.unconfirmed().changed_set(bundle.reports.unconfirmed());
    // An outdated assignment stays parked until the planner has had its turn, so that the site can skip it.
    parked -= (&parked - (&clusters - &expedited))
        .iter()
        .filter(|cluster| bundle.has_goal(*cluster))
        .collect::<RoaringBitmap>();
    if !started.is_empty() {
        let is_rollback = |cluster: ClusterId| {
            bundle.assignments.unrestored.contains_key(&cluster) && !bundle.assignments.awaits_restore(cluster)
        };
        parked.extend(
            bundle.reports.unconfirmed().keys().copied().filter(|one| started.contains(*one) && !is_rollback(*one)),
        );
    }
    let taken_back = Bits(&bundle.assignments.frozen.taken_back.0 & &parked);
    Frozen { clusters: Bits(clusters), expedited: Bits(expedited), parked: Bits(parked), taken_back }
}
