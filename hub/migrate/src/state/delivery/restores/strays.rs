//! Records the strays of a [`RestoreFinding`], and offers them to the deletion guard.
//!
//! A *stray* has a bundle's owner marks, but no assignment accounts for it. Git drops a worker and the bundle `mailer`,
//! and then a backup of the cluster brings both back:
//!
//! - the worker joins the objects that its bundle's permit keeps, like those that a rollback leaves;
//! - `mailer` gets an assignment that stands for its objects and is never sent, so that its removal is an ordinary move.
//!
//! **Invariant:** a stray is deleted only after an operator has approved a list with its name.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::{Digest, Identity, Permit, Variables};

use crate::limits;

use crate::state::command::{GoalPart, ResyncedBundle};
use crate::state::delivery::restores::resync::adopt_assignment;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::{Bundle, ClusterId, Delivery, Refused};

/// The assignment of a stray bundle. No such variant exists, so it is lost from the start.
fn stand_in(objects: Digest) -> Pair {
    Pair { variant: Digest::of_parts([b"stray".as_slice(), &objects.0]), variables: Variables::default().digest() }
}

impl Delivery {
    /// Whether the bundle is in the cluster only because its spoke found it there.
    pub(crate) fn is_stray(&self, bundle: &Bundle, cluster: ClusterId) -> bool {
        let is_stand_in = |pair: Pair| self.lost.get(&pair).copied().flatten().map(stand_in) == Some(pair);
        bundle.assignments.discovered.contains(cluster) && self.assigned(bundle, cluster).is_some_and(is_stand_in)
    }
}

/// A new permit would make a spoke that has reverted its assignment try it again.
fn can_keep_strays(delivery: &Delivery, bundle: &Bundle, cluster: ClusterId) -> bool {
    bundle.assignments.pairs.contains_key(&cluster)
        && !delivery.is_stray(bundle, cluster)
        && !bundle.reports.reverted().contains(cluster)
}

impl DeliveryView<'_> {
    /// The cluster's number, if its spoke had the current assignments and the bundle may take note of strays now.
    fn cluster_for_strays(&self, cluster: &str, generation: u64, name: &str) -> Result<u32, Refused> {
        let known = self.membership.clusters().get(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        let bundle = self.delivery.bundle_or_new(name);
        let is_ready = known.generation == generation
            && known.leaving.is_none()
            && self.recovery.pending().is_none()
            && self.header.is_resynced(known)
            && !bundle.goals.stale
            && self.delivery.bundles_in(known).len() < limits::BUNDLES_PER_CLUSTER_MAX;
        // Showing a stray bundle sends nothing to the cluster, so it need not wait for a freeze to end.
        let may_change =
            is_absent_from(&bundle, known.number) || self.obstacle_to_new_permit(name, &bundle, known.number).is_none();
        if is_ready && may_change { Ok(known.number) } else { Err(outdated(cluster)) }
    }
}

impl DeliveryHandler<'_> {
    pub(in crate::state) fn record_stray_objects(
        &mut self,
        cluster: &str,
        generation: u64,
        name: &str,
        objects: &BTreeSet<Identity>,
        moved: &mut BTreeSet<u32>,
    ) -> Result<(), Refused> {
        let number = self.view().cluster_for_strays(cluster, generation, name)?;
        let mut bundle = self.delivery.bundle_or_new(name);
        if !can_keep_strays(self.delivery, &bundle, number) {
            return Err(outdated(cluster));
        }
        let mut permit = bundle.assignments.permit(number);
        permit.keep.extend(objects.iter().cloned());
        bundle.assignments.permits.insert(number, permit);
        bundle.reports.await_generation(number, generation + 1);
        self.delivery.bundles.insert(name.to_owned(), Arc::new(bundle));
        moved.insert(number);
        Ok(())
    }

    pub(in crate::state) fn record_stray_bundle(
        &mut self,
        cluster: &str,
        generation: u64,
        name: &str,
        objects: Digest,
    ) -> Result<(), Refused> {
        let number = self.view().cluster_for_strays(cluster, generation, name)?;
        let mut bundle = self.delivery.bundle_or_new(name);
        if !is_absent_from(&bundle, number) {
            return Err(outdated(cluster));
        }
        let pair = stand_in(objects);
        let reported = ResyncedBundle {
            bundle: name.to_owned(),
            run: Some(pair),
            permit: Permit::default(),
            objects: Some(objects),
        };
        adopt_assignment(&mut bundle, number, Some(self.delivery.pairs.intern(pair)), &reported);
        self.delivery.lost.insert(pair, Some(objects));
        self.delivery.bundles.insert(name.to_owned(), Arc::new(bundle));
        Ok(())
    }
}

/// Where Git wants a stray bundle again, it is installed as in any other cluster, and takes its objects back.
pub(in crate::state::delivery) fn welcome_back(handler: &mut DeliveryHandler<'_>, part: &GoalPart) {
    let Some(bundle) =
        handler.delivery.bundles.get(&part.bundle).filter(|bundle| !bundle.assignments.discovered.is_empty())
    else {
        return;
    };
    let wanted: Vec<u32> = part
        .clusters
        .iter()
        .map(|(cluster, _)| *cluster)
        .filter(|cluster| handler.delivery.is_stray(bundle, *cluster))
        .collect();
    if let Some(bundle) = handler.delivery.bundles.get_mut(&part.bundle).map(Arc::make_mut) {
        wanted.into_iter().for_each(|cluster| bundle.mark_removed(cluster));
    }
}

/// Whether the cluster neither has the bundle nor waits for it.
fn is_absent_from(bundle: &Bundle, cluster: ClusterId) -> bool {
    let is_queued = bundle.goals.queued.as_ref().is_some_and(|next| next.goal.contains_key(&cluster));
    !bundle.assignments.pairs.contains_key(&cluster)
        && !bundle.assignments.removing.contains(cluster)
        && !bundle.goals.in_force.contains_key(&cluster)
        && !is_queued
}

fn outdated(cluster: &str) -> Refused {
    Refused::Invalid(format!("cluster {cluster} has changed since its spoke reported these objects"))
}
