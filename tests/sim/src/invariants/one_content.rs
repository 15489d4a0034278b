//! Rule 5: a fence (epoch, incarnation, generation) always identifies the same content. Checked in Fleet, in deltas and
//! in ledgers.

use std::collections::BTreeMap;

use hub_core::state::Fleet;
use hub_desired::goal::Pair;
use proto_model::delta::ToSpoke;
use proto_model::{Digest, Fence, Permit};

use super::changes::entries_in;
use super::{Context, Invariant, Occurrence};

type FenceKey = (String, (u64, u64, u64));
/// By bundle. An entry without a pair is a removal.
type Content = BTreeMap<String, (Option<Pair>, Permit)>;

/// Records the content first seen for each fence.
#[derive(Debug, Default)]
pub struct OneContent {
    assigned: BTreeMap<FenceKey, Content>,
    roots: BTreeMap<FenceKey, Digest>,
}

impl OneContent {
    fn check_fleet(&mut self, fleet: &Fleet) -> Result<(), String> {
        // After a restore, the hub sends nothing to a cluster until it has reported its assignments.
        for (name, cluster) in fleet.clusters().iter().filter(|(_, cluster)| fleet.is_resynced(cluster)) {
            let number = cluster.number;
            let entries = entries_in(fleet, number).into_iter();
            let content: Content =
                entries.map(|(name, own)| (name.to_owned(), (own.pair(number), own.permit(number)))).collect();
            let fence = fleet.fence(cluster);
            let before = self.assigned.entry(fence_key(name, &fence)).or_insert_with(|| content.clone());
            if *before != content {
                return Err(format!("the content of {name} at {fence:?} changed from {before:?} to {content:?}"));
            }
        }
        Ok(())
    }

    fn check_root(&mut self, cluster: &str, fence: &Fence, root: Digest, origin: &str) -> Result<(), String> {
        if fence.hub_id.is_empty() {
            return Ok(());
        }
        let before = *self.roots.entry(fence_key(cluster, fence)).or_insert(root);
        if before == root {
            return Ok(());
        }
        Err(format!("{origin} of {cluster}: the root for {fence:?} changed from {before:?} to {root:?}"))
    }
}

fn fence_key(cluster: &str, fence: &Fence) -> FenceKey {
    (cluster.to_owned(), (fence.epoch, fence.incarnation, fence.generation))
}

impl Invariant for OneContent {
    fn name(&self) -> &'static str {
        "one_content"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { after, .. } => self.check_fleet(after),
            Occurrence::HubSent { cluster, message: ToSpoke::Delta(delta), .. } => {
                self.check_root(cluster, &delta.fence, delta.root, "a delta")
            }
            Occurrence::Durable { cluster, key, bytes: Some(_) } if *key == spoke_core::ledger::ROOT_KEY => {
                let Some(last) = context.ledger(cluster)?.last() else { return Ok(()) };
                self.check_root(cluster, &last.fence, last.root, "the ledger")
            }
            _ => Ok(()),
        }
    }
}
