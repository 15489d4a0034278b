//! Controls the phases after fault injection: settling, the quiet period, and the loss of the hub.

use spoke_memory::Script;

use super::World;
use crate::invariants::Occurrence;

impl World {
    /// Stops injecting faults. From now on, operators only repair the fleet.
    pub fn stop_faults(&mut self) {
        self.is_injecting_faults = false;
        self.log(|| "-- faults stop".to_owned());
        self.repo.repair();
        for name in self.clusters() {
            if let Some(site) = self.sites.get_mut(&name) {
                let all: Vec<_> = site.state.identities().cloned().collect();
                let none: Option<Script> = None;
                all.into_iter().for_each(|identity| site.state.set_script(identity, none));
                // Remove unowned objects, which could block an apply.
                let foreign: Vec<_> = site.foreign.keys().chain(&site.unlabelled).cloned().collect();
                let now = super::START_UNIX_MILLIS + self.now;
                for identity in foreign {
                    let live = site.state.object(&identity);
                    if live.is_some_and(|live| crate::invariants::owners(&live).is_empty()) {
                        site.state.remove(&identity, now);
                    }
                }
            }
            self.start_api_server(&name);
            self.end_api_fault(&name);
            let all = self.sites.get(&name).map(|site| site.annotated.keys().cloned().collect::<Vec<_>>());
            all.into_iter().flatten().for_each(|identity| self.annotate(&name, &identity, None));
        }
        for stream in self.streams.values_mut() {
            stream.stalled_until = 0;
        }
        self.repair_hub();
    }

    /// Whether the owner labels of any object were removed.
    #[must_use]
    pub fn has_unlabelled(&self) -> bool {
        self.sites.values().any(|site| !site.unlabelled.is_empty())
    }

    /// Starts or ends the quiet period, in which any write is a violation.
    pub fn set_quiet(&mut self, is_quiet: bool) {
        let occurrence = if is_quiet { Occurrence::QuietStarted } else { Occurrence::QuietEnded };
        self.log(|| format!("-- {occurrence:?}"));
        self.check_invariants(&occurrence);
    }

    /// Stops the hub permanently.
    pub fn lose_hub(&mut self) {
        self.log(|| "-- the hub is stopped permanently".to_owned());
        self.hub.is_gone = true;
        self.kill_hub();
    }

    /// Edits and deletes objects in every cluster, and restarts every second spoke.
    pub fn cause_drift_everywhere(&mut self) {
        for (number, name) in self.clusters().into_iter().enumerate() {
            if let Some(site) = self.sites.get_mut(&name) {
                site.edits.clear();
            }
            for _ in 0..3 {
                self.delete(&name);
                self.edit(&name);
            }
            if number % 2 == 0 {
                self.kill_spoke(&name);
            }
        }
    }

    /// Records a violation that was detected outside the world.
    pub fn report_violation(&mut self, invariant: &'static str, message: String) {
        self.record_violation(invariant, message);
    }
}
