//! Simulates local operator commands to a spoke: suspending or resuming a bundle or the whole cluster.

use spoke_core::Event;
use spoke_core::ledger::suspension::{CLUSTER, Order};
use spoke_core::status::local::Suspended;

use super::World;
use crate::counts::Event as Counted;
use crate::invariants::Seen;

impl World {
    /// Sends a random suspend or resume command to a spoke.
    pub(super) fn order(&mut self, cluster: &str) {
        let last = self.histories.get(cluster).and_then(|history| history.last());
        let Some(root) = last else { return };
        let bundles: Vec<String> = root.entries.keys().cloned().collect();
        let suspended: Vec<String> = root.suspensions_here.keys().cloned().collect();
        let named = |scope: String| (scope != CLUSTER).then_some(scope);
        let command = match self.rng.pick(&suspended).cloned().filter(|_| self.rng.chance(400)) {
            Some(scope) => {
                self.see(&Seen::Resumed { cluster });
                Order::Resume { bundle: named(scope) }
            }
            None => {
                let bundle = self.rng.pick(&bundles).cloned().filter(|_| self.rng.chance(700));
                let span_millis = self.rng.between(500, 15_000);
                Order::Suspend { bundle, span_millis, reason: "it is meant".into(), by: "ann".into() }
            }
        };
        let Some(boot) = self.sites.get(cluster).map(|site| site.boot) else { return };
        self.people.orders += 1;
        let id = self.people.orders;
        self.step(cluster, boot, Event::Order { id, order: command });
    }

    /// Handles the result of a local command.
    pub(super) fn obeyed(&mut self, cluster: &str, result: &Result<Vec<Suspended>, String>) {
        if let Ok(suspended) = result {
            self.counts.event(Counted::LocalCommandDone);
            self.see(&Seen::Obeyed { cluster, suspended });
        }
    }
}
