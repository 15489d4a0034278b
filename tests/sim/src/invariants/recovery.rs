//! A hub that came back from an older state changes nothing in any cluster until an operator lets it go on: what it says
//! of assignments until then is what the cluster holds, under its new fence.

use std::collections::BTreeSet;

use hub_core::state::Fleet;
use proto_model::assign::Entry;
use proto_model::delta::ToSpoke;

use super::{Context, Invariant, Seen};

/// Knows whether the hub is held.
#[derive(Debug, Default)]
pub struct Recovery {
    is_held: bool,
    /// Clusters that somebody lets go meanwhile: they are told so.
    leaving: BTreeSet<String>,
}

impl Recovery {
    fn look(&mut self, fleet: &Fleet) {
        self.is_held = fleet.recovery.is_some();
        let leaving = fleet.clusters.iter().filter(|(_, known)| known.leaving.is_some());
        self.leaving = leaving.map(|(name, _)| name.clone()).collect();
    }
}

impl Invariant for Recovery {
    fn name(&self) -> &'static str {
        "recovery"
    }

    fn see(&mut self, seen: &Seen<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Applied { after, .. } => self.look(after),
            Seen::Recovered => self.is_held = true,
            Seen::Told { cluster, message: ToSpoke::Delta(delta), .. } if self.is_held => {
                if self.leaving.contains(*cluster) {
                    return Ok(());
                }
                // What a spoke has lost of it is sent again, and a removal may come to its end.
                let roots = context.ledgers.get(*cluster).map(|ledger| &*ledger.roots).unwrap_or_default();
                let had = |name: &String| roots.iter().rev().find_map(|root| root.entries.get(name));
                let is_other = |(name, entry): &(&String, &Entry)| had(name).is_some_and(|had| had != *entry);
                let other: Vec<&String> = delta.set.iter().filter(is_other).map(|(name, _)| name).collect();
                let runs = |name: &&String| matches!(had(name), Some(Entry::Run(_)));
                let gone: Vec<&String> = delta.forget.iter().filter(runs).collect();
                if !other.is_empty() || !gone.is_empty() {
                    return Err(format!("{cluster} is told to change {other:?} and to forget {gone:?}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
