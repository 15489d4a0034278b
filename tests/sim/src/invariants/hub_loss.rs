//! Rule 10: losing the hub changes nothing in a cluster. With the hub permanently gone, manual edits and deletions are
//! still corrected, no ledger changes, and a restarted spoke continues from its ledger alone.

use std::collections::BTreeMap;

use proto_model::Digest;

use super::liveness::differences;
use crate::world::World;

/// The generation and root digest of each cluster's ledger.
pub type Ledgers = BTreeMap<String, Option<(u64, Digest)>>;

#[must_use]
pub fn ledgers(world: &World, clusters: &[String]) -> Ledgers {
    let last = |name: &String| {
        let ledger = world.ledger(name)?;
        Some((name.clone(), ledger.last().map(|root| (root.fence.generation, root.root))))
    };
    clusters.iter().filter_map(last).collect()
}

/// Checks that the ledgers are unchanged and that each cluster matches its ledger.
pub fn check(world: &World, before: &Ledgers) -> Result<(), String> {
    let clusters: Vec<String> = before.keys().cloned().collect();
    let after = ledgers(world, &clusters);
    if after != *before {
        return Err(format!("without a hub, ledgers changed from {before:?} to {after:?}"));
    }
    let different: Vec<String> = clusters.iter().flat_map(|name| differences(world, name)).collect();
    if different.is_empty() { Ok(()) } else { Err(format!("without a hub, {}", different.join("; "))) }
}
