//! Each cluster's assigned content and deletion permits.

use std::sync::Arc;

use hub_desired::goal::Bits;
use imbl::OrdMap;
use proto_model::Permit;
use proto_model::revert::RevertPermit;

use crate::state::{AppliedContent, ClusterId, Column, Frozen, Grouped, PairId};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Assignments {
    /// The pair that each cluster is told to run now.
    pub(in crate::state::delivery) pairs: Column<PairId>,
    /// Clusters from which the bundle is being removed.
    pub(in crate::state::delivery) removing: Bits,
    /// The deletions that each cluster may perform; no entry means none.
    pub(crate) permits: OrdMap<ClusterId, Permit>,
    /// Clusters where the current assignment transfers objects to other bundles and has not settled yet. If the new
    /// owner drops such an object in the meantime, this bundle is permitted to delete it too.
    pub(in crate::state::delivery) transferring: Bits,
    /// Clusters that reported this bundle after a hub recovery and have had no new assignment of it since.
    pub(crate) discovered: Bits,
    /// The commit that last changed each cluster's assignment. Read it with [`Delivery::assigned_commit`](super::Delivery).
    pub(in crate::state::delivery) commits: Arc<Grouped<String>>,
    /// The clusters that the last rollback has not restored, each with the pair that it had then.
    pub(in crate::state::delivery) unrestored: Column<Option<PairId>>,
    pub(crate) frozen: Arc<Frozen>,
    /// Clusters that have not carried out their approved deletions yet.
    pub(in crate::state::delivery) deleting: Bits,
    /// Read it with [`Fleet::applied_content`](crate::state::Fleet).
    pub(in crate::state::delivery) applied: Arc<AppliedContent>,
}

impl Assignments {
    pub(crate) fn removing(&self) -> &Bits {
        &self.removing
    }

    /// Returns whether the cluster's permit changed.
    pub(in crate::state::delivery) fn set_revert_permit(
        &mut self,
        cluster: ClusterId,
        revert: Option<Box<RevertPermit>>,
    ) -> bool {
        if self.permits.get(&cluster).and_then(|permit| permit.revert.as_ref()) == revert.as_ref() {
            return false;
        }
        let permit = Permit { revert, ..self.permit(cluster) };
        if permit == Permit::default() {
            self.permits.remove(&cluster);
        } else {
            self.permits.insert(cluster, permit);
        }
        true
    }

    pub(crate) fn permit(&self, cluster: ClusterId) -> Permit {
        self.permits.get(&cluster).cloned().unwrap_or_default()
    }

    /// Adds another bundle's permit to this one's. The cluster may still have transferred objects under this bundle,
    /// and no bundle declares them any more, so this one must delete or orphan them as the new owner would.
    pub(in crate::state::delivery) fn extend_permit(&mut self, cluster: ClusterId, permit: &Permit) {
        self.permits.insert(cluster, self.permit(cluster).and(permit));
    }

    /// Whether the bundle is assigned to the cluster or still being removed from it.
    pub(in crate::state::delivery) fn is_deployed_to(&self, cluster: ClusterId) -> bool {
        self.pairs.contains_key(&cluster) || self.removing.contains(cluster)
    }

    /// Whether a cluster is still assigned what a rollback is meant to undo.
    pub(crate) fn awaits_restore(&self, cluster: ClusterId) -> bool {
        self.unrestored.get(&cluster) == Some(&self.pairs.get(&cluster).copied())
    }
}
