//! Chooses the code that applies a command: that of the newest fleet level, or the frozen code in `legacy`.
//!
//! The handler's other methods are the same at every level.

use std::collections::BTreeSet;

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::{DeliveryHandler, assignments, legacy, releases, restores, rollouts};
use crate::state::backfill::Backfill;
use crate::state::command::{BundleMoves, Command, Observations, Publish, ResyncedCluster, RolloutAction};
use crate::state::rollout::Attribution;
use crate::state::sources::staging::AcceptedPublish;
use crate::state::{Cluster, ClusterId, GateResult, Membership, PrepullUpdate, Refused};

macro_rules! operations {
    ($($name:ident($($parameter:ident: $kind:ty),*) $(-> $result:ty)? = $($current:ident)::+, $($old:ident)::+;)+) => {
        impl DeliveryHandler<'_> {
            $(pub(in crate::state) fn $name(&mut self, $($parameter: $kind),*) $(-> $result)? {
                let apply = if self.view().logs_decisions() { $($current)::+::$name } else { $($old)::+::$name };
                apply(self, $($parameter),*)
            })+
        }
    };
}

// Each row names the two modules that have a function with this signature.
operations! {
    withdraw_from_cluster(cluster: &Cluster, deletes_objects: bool, moved: &mut BTreeSet<u32>)
        = assignments::cluster_changes, legacy::moves;
    forget_cluster(number: u32, name: &str)
        = assignments::cluster_changes, legacy::moves;
    replace_cluster(cluster: &Cluster)
        = assignments::cluster_changes, legacy::moves;
    readmit_replaced(cluster: ClusterId, moved: &mut BTreeSet<u32>)
        = assignments::cluster_changes, legacy::moves;
    prepare_transfers(commands: &[Command])
        = assignments::moves, legacy::moves;
    apply_moves(moves: &BundleMoves, moved: &mut BTreeSet<u32>) -> Result<(), Refused>
        = assignments::moves, legacy::moves;
    observe(observations: &Observations, moved: &mut BTreeSet<u32>) -> Result<(), Refused>
        = assignments::reports, legacy::moves;
    backfill(command: &Backfill)
        = releases::backfill, legacy::backfill;
    fill(name: &str, pairs: &[(ClusterId, Pair)])
        = releases::pending, legacy::publish;
    advance_stages()
        = releases::promotion::advance, legacy::stages;
    publish(publish: &Publish, accepted: &AcceptedPublish) -> Result<(), Refused>
        = releases::publish, legacy::publish;
    record_relabels(before: &Membership)
        = releases::relabels, legacy::records;
    forget_lost()
        = restores::lost_bodies, legacy::restores;
    continue_cluster_removals(moved: &mut BTreeSet<u32>)
        = restores::resync, legacy::restores;
    apply_resync(known: &Cluster, reported: &ResyncedCluster)
        = restores::resync, legacy::restores;
    execute_rollout_action(name: &str, goal: Digest, action: &RolloutAction, by: Attribution, groups: &[String], moved: &mut BTreeSet<u32>) -> Result<String, Refused>
        = rollouts::actions, legacy::actions;
    record_gate_result(result: &GateResult)
        = rollouts::metric_gate, legacy::moves;
    replace_outdated_rollouts(source: &str)
        = rollouts::policies, legacy::rollouts;
    record_prepulls(name: &str, updates: &[PrepullUpdate])
        = rollouts::prepull, legacy::moves;
}
