//! The approval to delete what a rollback or a restore has left in a cluster. The cluster's permit is the only list of those objects.

use std::collections::BTreeSet;

use proto_model::{Identity, Permit};

use crate::state::delivery::DeliveryHandler;
use crate::state::{Bundle, ClusterId, Refused};

impl Bundle {
    /// `None` while the guard holds a move, so that approving that one deletes nothing else.
    pub(crate) fn deletable_kept(&self, cluster: ClusterId) -> Option<&BTreeSet<Identity>> {
        // The release that is on its way may declare them again.
        let awaits_release = self.is_soaking() && !self.has_goal(cluster);
        let is_offered = !awaits_release
            && self.deletions.held.is_empty()
            && self.reports.verdicts().with_kept_objects.contains(cluster);
        is_offered
            .then(|| self.assignments.permits.get(&cluster))
            .flatten()
            .map(|permit| &permit.keep)
            .filter(|kept| !kept.is_empty())
    }
}

/// Gives the cluster the same content again, with a permit for its kept objects.
pub(super) fn permit_kept_deletions(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    number: u32,
) -> Result<(), Refused> {
    let Some((cluster, known)) = handler.membership.by_number(number) else { return Ok(()) };
    if let Some(obstacle) = handler.view().obstacle_to_new_permit(name, bundle, number) {
        return Err(Refused::Invalid(format!(
            "cluster {cluster} cannot delete the objects of {name} during {obstacle}; approve the deletions afterwards"
        )));
    }
    let mut permit = bundle.assignments.permit(number);
    let kept = std::mem::take(&mut permit.keep);
    if bundle.reports.has_pruned(number) {
        permit = Permit { revert: permit.revert, ..Permit::default() };
    }
    permit.deletions += kept.len() as u64;
    permit.protected.extend(kept.into_iter().map(|object| object.kind));
    permit.confirmed = true;
    bundle.assignments.permits.insert(number, permit);
    bundle.reports.await_generation(number, known.generation + 1);
    Ok(())
}
