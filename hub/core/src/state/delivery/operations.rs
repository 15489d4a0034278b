//! Offers the functions of the folders to the other parts of the state, as methods of the handler.

use std::collections::BTreeSet;

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::{DeliveryHandler, assignments, releases, restores, rollouts};
use crate::state::backfill::Backfill;
use crate::state::command::{BundleMoves, Command, Observations, Publish, ResyncedCluster, RolloutAction};
use crate::state::rollout::Attribution;
use crate::state::sources::staging::AcceptedPublish;
use crate::state::{Cluster, ClusterId, GateResult, Membership, PrepullUpdate, Refused};

macro_rules! operations {
    ($($name:ident($($parameter:ident: $kind:ty),*) $(-> $result:ty)? = $($module:ident)::+;)+) => {
        impl DeliveryHandler<'_> {
            $(pub(in crate::state) fn $name(&mut self, $($parameter: $kind),*) $(-> $result)? {
                $($module)::+::$name(self, $($parameter),*)
            })+
        }
    };
}

// Each row names the module that has a function with this signature.
operations! {
    withdraw_from_cluster(cluster: &Cluster, deletes_objects: bool, moved: &mut BTreeSet<u32>)
        = assignments::cluster_changes;
    forget_cluster(number: u32, name: &str)
        = assignments::cluster_changes;
    replace_cluster(cluster: &Cluster)
        = assignments::cluster_changes;
    readmit_replaced(cluster: ClusterId, moved: &mut BTreeSet<u32>)
        = assignments::cluster_changes;
    prepare_transfers(commands: &[Command])
        = assignments::moves;
    apply_moves(moves: &BundleMoves, moved: &mut BTreeSet<u32>) -> Result<(), Refused>
        = assignments::moves;
    observe(observations: &Observations, moved: &mut BTreeSet<u32>) -> Result<(), Refused>
        = assignments::reports;
    backfill(command: &Backfill)
        = releases::backfill;
    fill(name: &str, pairs: &[(ClusterId, Pair)])
        = releases::pending;
    advance_stages()
        = releases::promotion::advance;
    publish(publish: &Publish, accepted: &AcceptedPublish) -> Result<(), Refused>
        = releases::publish;
    record_relabels(before: &Membership)
        = releases::relabels;
    forget_lost()
        = restores::lost_bodies;
    continue_cluster_removals(moved: &mut BTreeSet<u32>)
        = restores::resync;
    apply_resync(known: &Cluster, reported: &ResyncedCluster)
        = restores::resync;
    execute_rollout_action(name: &str, goal: Digest, action: &RolloutAction, by: Attribution, groups: &[String], moved: &mut BTreeSet<u32>) -> Result<String, Refused>
        = rollouts::actions;
    apply_rollout_action(name: &str, goal: Digest, action: &RolloutAction, by: Attribution, groups: &[String]) -> Result<String, Refused>
        = rollouts::actions;
    record_gate_result(result: &GateResult)
        = rollouts::metric_gate;
    replace_outdated_rollouts(source: &str)
        = rollouts::policies;
    record_prepulls(name: &str, updates: &[PrepullUpdate])
        = rollouts::prepull;
}
