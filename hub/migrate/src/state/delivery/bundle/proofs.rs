//! Which content has worked or failed, and where.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Bits;
use imbl::OrdSet;
use proto_model::Digest;

use crate::limits;
use crate::state::delivery::restores::recalled::Recalled;
use crate::state::delivery::rollouts::joint_failures::JointFailure;
use crate::state::{ClusterId, Column, PairId, TrackRecord, Withdrawal};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Proofs {
    /// The goal of the last completed rollout. New clusters get it while the current rollout is in progress.
    pub(crate) proven: Column<PairId>,
    /// Clusters that were offline during that rollout and still run older content.
    pub(crate) missed: Bits,
    /// Clusters that run content from a rollout that never completed.
    pub(in crate::state::delivery) unproven: Bits,
    /// Variants of failed or aborted rollouts. A goal that contains one starts only when an operator retries it.
    pub(in crate::state::delivery) rejected: BTreeSet<Digest>,
    /// The (cluster, pair) combinations of those rollouts. Any other pair for such a cluster counts as new content.
    pub(in crate::state::delivery) rejected_in: OrdSet<(ClusterId, PairId)>,
    /// Clusters that may have been rolled back in the time that a hub recovery lost.
    pub(crate) gone_back: Bits,
    pub(crate) track_record: TrackRecord,
    /// The last release that was withdrawn, until it is retried or another one completes.
    pub(in crate::state::delivery) withdrawal: Option<Arc<Withdrawal>>,
    /// The other bundles' parts of the commit that failed last.
    pub(in crate::state::delivery) joint_failure: Option<Arc<JointFailure>>,
    /// What receipts have told the hub since its last recovery.
    pub(in crate::state::delivery) recalled: Option<Arc<Recalled>>,
}

impl Proofs {
    /// Records that a pair failed or was aborted in a cluster. Keeps the newest `RELEASES_KEPT` pairs per cluster.
    pub(in crate::state::delivery) fn reject_in(&mut self, cluster: ClusterId, pair: PairId) {
        self.rejected_in.insert((cluster, pair));
        let pairs = || self.rejected_in.range((cluster, PairId::MIN)..=(cluster, PairId::MAX));
        if pairs().count() > limits::RELEASES_KEPT
            && let Some(oldest) = pairs().find(|(_, one)| *one != pair).copied()
        {
            self.rejected_in.remove(&oldest);
        }
    }
}
