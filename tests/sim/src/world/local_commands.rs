//! Simulates local operator commands to a spoke: suspending or resuming a bundle or the whole cluster.

use spoke_core::Event;
use spoke_core::ledger::suspension::{CLUSTER, SuspensionRequest};
use spoke_core::status::local::Suspended;

use super::World;
use crate::counts::Event as Counted;
use crate::invariants::Occurrence;

impl World {
    /// Sends a random suspend or resume command to a spoke.
    pub(super) fn send_local_command(&mut self, cluster: &str) {
        let last = self.histories.get(cluster).and_then(|history| history.last());
        let Some(root) = last else { return };
        let bundles: Vec<String> = root.entries.keys().cloned().collect();
        let suspended: Vec<String> = root.local_suspensions.keys().cloned().collect();
        let named = |scope: String| (scope != CLUSTER).then_some(scope);
        let command = match self.rng.pick(&suspended).cloned().filter(|_| self.rng.chance(400)) {
            Some(scope) => {
                self.check_invariants(&Occurrence::Resumed { cluster });
                SuspensionRequest::Resume { bundle: named(scope) }
            }
            None => {
                let bundle = self.rng.pick(&bundles).cloned().filter(|_| self.rng.chance(700));
                let span_millis = self.rng.between(500, 15_000);
                SuspensionRequest::Suspend {
                    bundle,
                    duration_millis: span_millis,
                    reason: "it is meant".into(),
                    by: "ann".into(),
                }
            }
        };
        let Some(boot) = self.sites.get(cluster).map(|site| site.boot) else { return };
        self.operators.local_commands += 1;
        let id = self.operators.local_commands;
        self.step(cluster, boot, Event::SuspensionRequest { id, request: command });
    }

    /// Handles the result of a local command.
    pub(super) fn finish_local_command(&mut self, cluster: &str, result: &Result<Vec<Suspended>, String>) {
        if let Ok(suspended) = result {
            self.counts.event(Counted::LocalCommandDone);
            self.check_invariants(&Occurrence::SuspensionsStored { cluster, suspended });
        }
    }
}
