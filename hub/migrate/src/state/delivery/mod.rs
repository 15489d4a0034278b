//! The bundles: what Git wants each cluster to run, how far that has been rolled out, and what each cluster is assigned.
//!
//! A commit changes `web` from pair 1 to pair 2, in the clusters `canary` and `prod`:
//!
//! | command | folder | goal | assigned | rollout |
//! |---|---|---|---|---|
//! | `Publish` | `releases` | 2, 2 | 1, 1 | begins |
//! | `Move` | `assignments` | 2, 2 | 2, 1 | is in its first wave |
//! | `Observe`: `canary` fails | `assignments` | 2, 2 | 2, 1 | runs the deadline |
//! | `Move` that stops the wave | `rollouts` | 1, 1 | 2, 1 | is a rollback, with `onFailure: rollback` |
//!
//! `decisions` has the rules by which the leader chooses the next goal, and `restores` handles what a restored hub or cluster has
//! forgotten. All of that is written for the newest fleet level. Below it, `operations` passes a command to `legacy` instead.
//!
//! These folders are **one owner**, because they change the same [`Bundle`] in one step: a new goal starts a rollout, and
//! a rollback replaces the goal. No other part can change a stored bundle.
//!
//! A function takes the first of these that has what it needs. It is a method if other parts of the hub call it.
//!
//! | type | reads | changes |
//! |---|---|---|
//! | a part of a bundle, such as `Reports` | that part | that part |
//! | [`Bundle`] | one bundle | that bundle |
//! | [`Delivery`] | all bundles, and the pairs behind their ids | a copy of a bundle that it is given |
//! | `DeliveryView` | the other parts of the state too, to answer a question | nothing |
//! | `DeliveryHandler` | the other parts too, to apply a command | this part |

pub(super) mod assignments;
pub(super) mod bundle;
pub(super) mod decisions;
mod garbage;
mod legacy;
pub(super) mod links;
mod operations;
pub(super) mod releases;
pub(super) mod restores;
pub(super) mod rollouts;

use std::sync::Arc;

use hub_desired::goal::Pair;
use imbl::OrdMap;
pub(crate) use legacy::since::Since;
use proto_model::Digest;

use crate::state::delivery::bundle::{adopt_guard, drop_stale_approvals};
use crate::state::delivery::releases::relabels::tidy_relabels;
use crate::state::delivery::rollouts::policies::replace_outdated_rollout;
use crate::state::header::Header;
use crate::state::recovery::RecoveryState;
use crate::state::sources::Sources;
use crate::state::stored_form::StoredFleet;
use crate::state::{Bundle, Deletions, HubHolds, Interner, Membership};

/// The bundles, and the pairs that they refer to by number.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Delivery {
    /// The fleet time until which an operator has overridden the "hub impaired" check, so that disconnected clusters
    /// count as offline.
    impairment_ignored_until: u64,
    /// Bundles by full name.
    bundles: OrdMap<String, Arc<Bundle>>,
    pairs: Interner,
    /// Pairs whose bodies were lost. The value is the digest of their object list, if a spoke has reported it.
    lost: OrdMap<Pair, Option<Digest>>,
}

pub(crate) struct DeliveryView<'a> {
    pub(super) delivery: &'a Delivery,
    pub(crate) header: &'a Header,
    pub(super) membership: &'a Membership,
    pub(super) sources: &'a Sources,
    pub(super) holds: &'a HubHolds,
    pub(crate) recovery: &'a RecoveryState,
}

pub(super) struct DeliveryHandler<'a> {
    pub(super) delivery: &'a mut Delivery,
    pub(super) answers: &'a mut decisions::Answers,
    pub(super) header: &'a Header,
    pub(super) membership: &'a Membership,
    pub(super) sources: &'a Sources,
    pub(super) holds: &'a HubHolds,
    pub(super) recovery: &'a RecoveryState,
}

impl Delivery {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            impairment_ignored_until: stored.impairment_ignored_until,
            bundles: stored.bundles.clone(),
            pairs: stored.pairs.clone(),
            lost: stored.lost.clone(),
        }
    }

    pub(super) fn impairment_ignored_until(&self) -> u64 {
        self.impairment_ignored_until
    }

    pub(super) fn bundles(&self) -> &OrdMap<String, Arc<Bundle>> {
        &self.bundles
    }

    pub(super) fn pairs(&self) -> &Interner {
        &self.pairs
    }

    pub(crate) fn lost(&self) -> &OrdMap<Pair, Option<Digest>> {
        &self.lost
    }

    fn edit(&mut self, name: &str, edit: impl FnOnce(&mut Bundle)) {
        if let Some(bundle) = self.bundles.get_mut(name) {
            edit(Arc::make_mut(bundle));
        }
    }

    fn bundle_or_new(&self, name: &str) -> Bundle {
        self.bundles.get(name).map_or_else(Bundle::new, |bundle| (**bundle).clone())
    }
}

impl DeliveryHandler<'_> {
    /// The guard would otherwise count these deletions until the wrong time has come.
    pub(in crate::state) fn redate_future_deletions(&mut self) {
        let now = self.header.guard_window().current_hour();
        let redated =
            |counts: &[(u64, u64)]| Vec::from_iter(counts.iter().map(|(hour, count)| (now.min(*hour), *count)));
        for (name, mut bundle) in self.delivery.bundles.clone() {
            let Deletions { deleted, emptied, .. } = &mut Arc::make_mut(&mut bundle).deletions;
            *deleted = deleted.iter().map(|(cluster, counts)| (*cluster, redated(counts))).collect();
            *emptied = emptied.iter().map(|(cluster, hour)| (*cluster, now.min(*hour))).collect();
            self.delivery.bundles.insert(name, bundle);
        }
    }

    fn view(&self) -> DeliveryView<'_> {
        let Self { delivery, header, membership, sources, holds, recovery, .. } = self;
        DeliveryView { delivery, header, membership, sources, holds, recovery }
    }
}

/// Once a bundle is at its goal, activates the goal's guard and clears approvals and holds. A bundle that is
/// neither declared nor deployed anywhere is dropped.
fn tidy_bundle(handler: &mut DeliveryHandler<'_>, name: &str) {
    let mut bundle = handler.delivery.bundle_or_new(name);
    replace_outdated_rollout(handler, name, &mut bundle);
    drop_stale_approvals(&mut bundle);
    tidy_relabels(&mut bundle);
    bundle.deletions.expire_deletion_counts(handler.header.guard_window());
    if adopt_guard(&mut bundle) {
        bundle.deletions.held.clear();
        bundle.deletions.approved.clear();
        if !bundle.declaration.declared
            && bundle.assignments.pairs.is_empty()
            && bundle.assignments.removing.0.is_empty()
        {
            handler.delivery.bundles.remove(name);
            return;
        }
    }
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}
