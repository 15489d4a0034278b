//! Rule 5: a fence (epoch, incarnation, generation) always identifies the same content. Checked in Fleet, in deltas and
//! in ledgers.
//!
//! The content of a parked bundle is the entry that the spoke already has, if any. So a delta must not change that entry,
//! the other entries must be the same under one fence, and a ledger must hold a root that the hub sent with its fence.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_desired::goal::Pair;
use proto_model::delta::{Delta, ToHub, ToSpoke};
use proto_model::{Digest, Fence, Permit, assign};

use super::{Context, Invariant, Occurrence};

type FenceKey = (String, (u64, u64, u64));
/// By bundle: the assigned pair, the permit, and whether the bundle is being removed.
type Content = BTreeMap<String, (Option<Pair>, Permit, bool)>;

/// Records the content first seen for each fence.
#[derive(Debug, Default)]
pub struct OneContent {
    assigned: BTreeMap<FenceKey, Content>,
    /// Without the parked entries.
    roots: BTreeMap<FenceKey, Digest>,
    /// Only fences with a parked bundle.
    parked: BTreeMap<FenceKey, Parked>,
    /// The entries behind each root that a spoke listed or a delta produced.
    entries: BTreeMap<Digest, BTreeMap<String, Digest>>,
}

#[derive(Debug)]
struct Parked {
    bundles: BTreeSet<String>,
    sent_roots: BTreeSet<Digest>,
}

impl Parked {
    fn of(fleet: &Fleet, cluster: u32) -> Option<Self> {
        let waiting = fleet.bundles().iter().filter(|(_, bundle)| {
            let is_giving = bundle.assignments.transferring().contains(cluster)
                && bundle.reports.unconfirmed().contains_key(&cluster);
            is_giving || bundle.assignments.frozen().parked.contains(cluster)
        });
        let has_parked = fleet.bundles().values().any(|bundle| bundle.assignments.frozen().parked.contains(cluster));
        has_parked
            .then(|| Self { bundles: waiting.map(|(name, _)| name.clone()).collect(), sent_roots: BTreeSet::new() })
    }
}

impl OneContent {
    fn check_fleet(&mut self, fleet: &Fleet) -> Result<(), String> {
        // After a restore, the hub sends nothing to a cluster until it has reported its assignments.
        for (name, cluster) in fleet.clusters().iter().filter(|(_, cluster)| fleet.is_resynced(cluster)) {
            let mut content = Content::new();
            for (bundle, known) in fleet.bundles() {
                let pair = fleet.assigned(known, cluster.number);
                let is_removed = known.assignments.removing().contains(cluster.number);
                if pair.is_some() || is_removed {
                    let permit = known.assignments.permit(cluster.number);
                    content.insert(bundle.clone(), (pair, permit, is_removed));
                }
            }
            let fence = fleet.fence(cluster);
            let before = self.assigned.entry(fence_key(name, &fence)).or_insert_with_key(|key| {
                self.parked.extend(Parked::of(fleet, cluster.number).map(|parked| (key.clone(), parked)));
                content.clone()
            });
            if *before != content {
                return Err(format!(
                    "the content of generation {} of {name} (incarnation {}) changed from {before:?} to \
                         {content:?}",
                    fence.generation, fence.incarnation
                ));
            }
        }
        Ok(())
    }

    fn check_delta(&mut self, cluster: &str, delta: &Delta, context: &Context<'_>) -> Result<(), String> {
        let mut entries = self.entries.get(&delta.base).cloned().unwrap_or_default();
        entries.retain(|name, _| !delta.forget.contains(name));
        entries.extend(delta.set.iter().map(|(name, entry)| (name.clone(), entry.digest())));
        let root = assign::root(&entries);
        self.entries.insert(root, entries.clone());
        let Some(parked) = self.parked.get_mut(&fence_key(cluster, &delta.fence)) else {
            return self.check_root(cluster, &delta.fence, delta.root, "a delta");
        };
        if root != delta.root {
            return Err(format!("a delta of {cluster} produces root {root:?}, but declares {:?}", delta.root));
        }
        let is_changed = |name: &&String| delta.forget.contains(*name) || context.sets_new_entry(cluster, delta, name);
        if let Some(bundle) = parked.bundles.iter().find(is_changed) {
            return Err(format!("a delta of {cluster} changes {bundle}, which is parked at {:?}", delta.fence));
        }
        parked.sent_roots.insert(root);
        entries.retain(|name, _| !parked.bundles.contains(name));
        self.check_root(cluster, &delta.fence, assign::root(&entries), "a delta")
    }

    fn check_ledger(&mut self, cluster: &str, fence: &Fence, root: Digest) -> Result<(), String> {
        match self.parked.get(&fence_key(cluster, fence)) {
            None => self.check_root(cluster, fence, root, "the ledger"),
            Some(parked) if parked.sent_roots.contains(&root) => Ok(()),
            Some(_) => Err(format!("the ledger of {cluster} has root {root:?}, which was never sent for {fence:?}")),
        }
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
                self.check_delta(cluster, delta, context)
            }
            Occurrence::SpokeSent { message: ToHub::Holding(held), .. } => {
                let entries = held.iter().map(|(name, entry)| (name.clone(), entry.digest)).collect();
                self.entries.insert(assign::root(&entries), entries);
                Ok(())
            }
            Occurrence::Durable { cluster, key, bytes: Some(_) } if *key == spoke_core::ledger::ROOT_KEY => {
                let Some(last) = context.ledger(cluster)?.last() else { return Ok(()) };
                self.check_ledger(cluster, &last.fence, last.root)
            }
            _ => Ok(()),
        }
    }
}
