//! Executes a spoke's requests at the simulated API server, and injects request failures.

use proto_model::Identity;
use spoke_core::Event;
use spoke_core::port::{Failure, Op, Outcome, Reason};

use super::{SimEvent, World};
use crate::counts::{Fault, REASONS};
use crate::invariants::{Occurrence, request_target};

impl World {
    pub(super) fn receive_request(&mut self, cluster: &str, boot: u64, id: u64, op: Op) {
        let Some(site) = self.sites.get(cluster) else { return };
        if site.boot != boot {
            // The spoke has died. Its in-flight request may still arrive, provided that the ledger records needed to
            // check it still exist.
            if boot < site.wiped_at || self.rng.chance(500) {
                return;
            }
            self.counts.fault(Fault::RequestAfterKill);
        }
        self.race_delete(cluster, &op);
        let op = self.inject_into_request(cluster, op);
        let outcome = match self.random_failure() {
            Some(failure) => Outcome::Failed(failure),
            None => self.execute(cluster, &op),
        };
        self.check_invariants(&Occurrence::RequestCompleted { cluster, op: &op, outcome: &outcome });
        let outcome = if self.is_injecting_faults && self.rng.chance(8) {
            self.counts.fault(Fault::ResponseLost);
            Outcome::Failed(failure(Reason::Unreachable))
        } else {
            self.inject_into_outcome(cluster, outcome)
        };
        let outcome = Box::new(outcome);
        let response = SimEvent::ApiResponse { cluster: cluster.to_owned(), boot, id, outcome };
        self.schedule(1, 15, response);
    }

    pub(super) fn deliver_response(&mut self, cluster: &str, boot: u64, id: u64, outcome: Outcome) {
        if self.sites.get(cluster).is_some_and(|site| site.boot == boot) {
            self.check_invariants(&Occurrence::ResponseReceived { cluster, outcome: &outcome });
        }
        self.step(cluster, boot, Event::Done { id, outcome });
    }

    /// Sometimes injects an API server error.
    fn random_failure(&mut self) -> Option<Failure> {
        if !self.is_injecting_faults || !self.rng.chance(self.odds().refusal) {
            return None;
        }
        let reason = *self.rng.pick(&REASONS)?;
        self.counts.refusal(reason);
        Some(failure(reason))
    }

    fn execute(&mut self, cluster: &str, op: &Op) -> Outcome {
        let now = self.unix_millis();
        let Some(site) = self.sites.get_mut(cluster) else {
            return Outcome::Failed(failure(Reason::Unreachable));
        };
        site.state.advance(now);
        if self.script.is_active {
            let outcome = site.state.execute(op, now);
            self.watch_workload(cluster, op);
            self.after_change(cluster);
            return outcome;
        }
        let identity = request_target(op);
        let live = identity.as_ref().and_then(|identity| site.state.object(identity));
        let foreign_since = identity.as_ref().and_then(|identity| self.last_external_change(cluster, identity));
        self.check_invariants(&Occurrence::RequestArrived { cluster, op, live: live.as_ref(), foreign_since });
        let Some(site) = self.sites.get_mut(cluster) else {
            return Outcome::Failed(failure(Reason::Unreachable));
        };
        let outcome = site.state.execute(op, now);
        self.count_request(cluster, op, live.as_ref(), &outcome);
        self.after_change(cluster);
        outcome
    }

    /// Whether any entry in the newest ledger root declares the object.
    pub(super) fn is_declared(&self, cluster: &str, identity: &Identity) -> bool {
        let last = self.histories.get(cluster).and_then(|history| history.last());
        last.is_some_and(|root| {
            root.entries.values().any(|entry| {
                crate::history::expected(&self.bodies, Some(entry)).is_some_and(|all| all.contains_key(identity))
            })
        })
    }
}

pub(super) fn failure(reason: Reason) -> Failure {
    let retry_after_millis = (reason == Reason::Throttled).then_some(1_000);
    Failure { retry_after_millis, ..Failure::new(reason, format!("{reason:?} injected by the simulation")) }
}
