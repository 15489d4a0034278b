//! Checks that a hub restored from a backup changes no cluster until an operator resumes it. Until then, its deltas
//! only repeat the cluster's existing assignments under the new fence.

use std::collections::BTreeSet;

use hub_core::state::Fleet;
use proto_model::assign::Entry;
use proto_model::delta::ToSpoke;

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Recovery {
    is_held: bool,
    /// Clusters that an operator has removed during the pause.
    leaving: BTreeSet<String>,
    /// Their entries are only compared, so a change of those changes no cluster.
    observing: BTreeSet<String>,
}

impl Recovery {
    fn update(&mut self, before: &Fleet, after: &Fleet) {
        self.is_held = after.recovery().is_some();
        if !self.is_held {
            return self.leaving.clear();
        }
        self.observing =
            after.clusters().iter().filter(|(_, known)| known.observing).map(|(name, _)| name.clone()).collect();
        for (name, known) in after.clusters().iter().filter(|(_, known)| known.leaving.is_some()) {
            if before.clusters().get(name).is_some_and(|earlier| earlier.leaving != known.leaving) {
                self.leaving.insert(name.clone());
            }
        }
    }
}

impl Invariant for Recovery {
    fn name(&self) -> &'static str {
        "recovery"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { before, after, .. } => self.update(before, after),
            Occurrence::Recovered => self.is_held = true,
            Occurrence::HubSent { cluster, message: ToSpoke::Delta(delta), .. } if self.is_held => {
                if self.leaving.contains(*cluster) || self.observing.contains(*cluster) {
                    return Ok(());
                }
                // The hub may resend entries that a spoke lost, and may complete a removal.
                let roots = context.ledgers.get(*cluster).map(|ledger| &*ledger.roots).unwrap_or_default();
                let had = |name: &String| roots.iter().rev().find_map(|root| root.entries.get(name));
                let is_other = |(name, entry): &(&String, &Entry)| had(name).is_some_and(|had| had != *entry);
                let other: Vec<&String> = delta.set.iter().filter(is_other).map(|(name, _)| name).collect();
                let runs = |name: &&String| matches!(had(name), Some(Entry::Run(_)));
                let gone: Vec<&String> = delta.forget.iter().filter(runs).collect();
                if !other.is_empty() || !gone.is_empty() {
                    return Err(format!(
                        "during recovery, the hub told {cluster} to change {other:?} and to forget {gone:?}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
