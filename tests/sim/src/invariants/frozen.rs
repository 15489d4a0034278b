//! Checks that no update starts in a frozen cluster, unless an admin has expedited its release through freezes.
//!
//! The frozen clusters are derived here from the selectors, without the hub's own sets.

use std::collections::BTreeSet;

use hub_core::state::Fleet;

use super::changes::updates;
use super::{Context, Invariant, Occurrence};

/// Each active freeze with each cluster that has matched it. A cluster that loses its labels stays frozen.
type Members = BTreeSet<(String, u32)>;

#[derive(Debug, Default)]
pub struct FrozenUnchanged {
    members: Members,
    backup: Members,
}

impl FrozenUnchanged {
    fn update_members(&mut self, fleet: &Fleet) {
        let before = std::mem::take(&mut self.members);
        for (id, freeze) in fleet.freezes().iter().filter(|(_, freeze)| freeze.is_active()) {
            // Removing a cluster is an admin's order.
            for cluster in fleet.clusters().values().filter(|cluster| cluster.leaving.is_none()) {
                let member = (id.clone(), cluster.number);
                if before.contains(&member) || freeze.spec.selector.matches(&cluster.labels()) {
                    self.members.insert(member);
                }
            }
        }
    }

    fn is_frozen(&self, fleet: &Fleet, cluster: u32, bundle: &str) -> bool {
        let mut binding = fleet.freezes().iter().filter(|(_, freeze)| !freeze.spec.except_bundles.contains(bundle));
        binding.any(|(id, _)| self.members.contains(&(id.clone(), cluster)))
    }
}

impl Invariant for FrozenUnchanged {
    fn name(&self) -> &'static str {
        "frozen"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::BackedUp => self.backup = self.members.clone(),
            Occurrence::Recovered => self.members = self.backup.clone(),
            Occurrence::Applied { before, after, .. } => {
                self.update_members(after);
                for update in if self.members.is_empty() { Vec::new() } else { updates(before, after) } {
                    let is_frozen =
                        |cluster| update.bundles.iter().any(|bundle| self.is_frozen(after, cluster, bundle));
                    if !update.release.marks.stages[update.wave().stage].passes_freezes
                        && update.clusters().iter().any(is_frozen)
                    {
                        return Err(format!("{update} during a freeze"));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}
