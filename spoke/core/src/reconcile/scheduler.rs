//! Limits the number of API requests in flight and shares the capacity fairly between bundles.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use proto_model::Identity;
use proto_model::decrypted::Redactor;
use proto_model::variant::ServiceAccount;

use super::bundle_state::Bundles;
use super::request::{Action, Request};
use crate::backend::Env;
use crate::effect::Effect;
use crate::lifecycle::Lifecycle;
use crate::limits;
use crate::port::{Failure, Op, Outcome, Reason};

#[derive(Debug, Default)]
pub(super) struct RequestScheduler {
    in_flight: BTreeMap<u64, Request>,
    /// The decrypted values in the applies that are in flight.
    redactors: BTreeMap<u64, Redactor>,
    /// Bundles that wait for capacity.
    throttled: BTreeSet<String>,
    last_served: String,
    /// A throttled bundle is taking its turn and need not queue behind the others.
    is_serving: bool,
    /// Writes that were not sent and will be completed with a failure.
    withheld: Vec<u64>,
}

impl RequestScheduler {
    /// Whether the bundle may start a request now. If it has to wait for capacity, it is queued.
    pub(super) fn admit(&mut self, lifecycle: &Lifecycle, bundle: &str) -> bool {
        if !lifecycle.may_act() {
            return false;
        }
        let must_queue = !self.is_serving && self.throttled.iter().any(|other| other != bundle);
        if must_queue || !self.has_capacity(bundle) {
            self.throttled.insert(bundle.to_owned());
            return false;
        }
        true
    }

    /// Sends a request under the bundle's service account. The caller was admitted, or reuses the capacity of a finished request.
    ///
    /// A multi-request operation can outlast the Lease or run into a suspension. Its writes are then withheld.
    pub(super) fn send(&mut self, env: &mut Env<'_>, bundles: &Bundles, request: Request, op: Op) {
        let account = request.bundle().and_then(|name| bundles.get(name)?.account.as_ref());
        self.send_as(env, account, request, op);
    }

    pub(super) fn send_as(&mut self, env: &mut Env<'_>, account: Option<&ServiceAccount>, request: Request, op: Op) {
        let id = env.cx.next_id();
        if let Op::Apply { manifest, .. } | Op::DryRunCreate { manifest, .. } = &op {
            self.redactors.extend(Redactor::of(manifest).map(|redactor| (id, redactor)));
        }
        let is_write = match op {
            Op::Apply { .. }
            | Op::DryRunCreate { .. }
            | Op::Delete { .. }
            | Op::Patch { .. }
            | Op::EnsureNamespace(_)
            | Op::As(..) => !request.is_diff(),
            Op::Discover(_)
            | Op::Get { .. }
            | Op::List { .. }
            | Op::ListPods { .. }
            | Op::ListPage(_)
            | Op::DeletedJobs { .. }
            | Op::Connect(_)
            | Op::Contents { .. } => false,
        };
        let is_suspended = || request.bundle().is_some_and(|name| env.store.ledger().is_suspended(name));
        if is_write && (!env.lifecycle.may_act() || is_suspended()) {
            self.withheld.push(id);
        } else {
            let op = match account.cloned() {
                Some(account) => Op::As(account, Box::new(op)),
                None => op,
            };
            env.cx.emit(Effect::Execute { id, op });
        }
        self.in_flight.insert(id, request);
    }

    /// Removes decrypted values from a failure. Returns `None` for a request from before the ledger was reloaded.
    pub(super) fn finish(&mut self, id: u64, outcome: &mut Outcome) -> Option<Request> {
        if let (Some(redactor), Outcome::Failed(failure)) = (self.redactors.remove(&id), outcome) {
            failure.message = redactor.redact(&failure.message);
        }
        self.in_flight.remove(&id)
    }

    /// The id of a withheld write, with the failure to complete it with.
    pub(super) fn next_withheld(&mut self) -> Option<(u64, Outcome)> {
        let id = self.withheld.pop()?;
        let message = "the write was cancelled because the bundle was suspended or the spoke lost its Lease".to_owned();
        Some((id, Outcome::Failed(Failure::new(Reason::Server, message))))
    }

    /// Picks the throttled bundle with the fewest requests in flight, round-robin among equals. Call [`Self::end_turn`] afterwards.
    pub(super) fn begin_turn(&mut self, lifecycle: &Lifecycle) -> Option<String> {
        if self.throttled.is_empty() || !lifecycle.may_act() {
            return None;
        }
        let after = (Bound::Excluded(&self.last_served), Bound::Unbounded);
        let in_turn =
            || self.throttled.range::<String, _>(after).chain(self.throttled.range::<String, _>(..=&self.last_served));
        let idle = in_turn().find(|name| self.count(name) == 0);
        let next = idle.or_else(|| in_turn().min_by_key(|name| self.count(name)));
        let name = next.filter(|name| self.has_capacity(name))?.clone();
        self.throttled.remove(&name);
        self.last_served.clone_from(&name);
        self.is_serving = true;
        Some(name)
    }

    pub(super) fn end_turn(&mut self) {
        self.is_serving = false;
    }

    pub(super) fn is_throttled(&self, bundle: &str) -> bool {
        self.throttled.contains(bundle)
    }

    pub(super) fn forget_bundle(&mut self, bundle: &str) {
        self.throttled.remove(bundle);
    }

    /// The number of steps worth computing: the free capacity, plus one so that a bundle with more work gets throttled and resumed.
    pub(super) fn step_budget(&self) -> usize {
        limits::API_REQUESTS_MAX.saturating_sub(self.in_flight.len()) + 1
    }

    pub(super) fn deletes_in_flight(&self) -> bool {
        self.object_requests().any(|(_, _, action)| matches!(action, Action::Delete))
    }

    /// Whether a write is in flight that moves an object from one bundle to another.
    pub(super) fn transfers_in_flight(&self, bundles: &Bundles) -> bool {
        self.object_requests().any(|(bundle, identity, action)| {
            matches!(action, Action::Apply | Action::TakeOwnership)
                && bundles.object(bundle, identity).is_some_and(|object| object.previous_bundle().is_some())
        })
    }

    pub(super) fn is_applying(&self, bundle: &str, identity: &Identity) -> bool {
        self.object_requests()
            .any(|request| (request.0, request.1) == (bundle, identity) && matches!(request.2, Action::Apply))
    }

    fn object_requests(&self) -> impl Iterator<Item = (&str, &Identity, &Action)> {
        self.in_flight.values().filter_map(|request| match request {
            Request::Object { bundle, identity, action, .. } => Some((bundle.as_str(), identity, action)),
            _ => None,
        })
    }

    /// Spare capacity is reserved for bundles with nothing in flight, so that one slow bundle cannot block the others.
    fn has_capacity(&self, bundle: &str) -> bool {
        let spare = if self.count(bundle) == 0 { limits::API_REQUESTS_SPARE } else { 0 };
        self.in_flight.len() < limits::API_REQUESTS_MAX + spare
    }

    fn count(&self, bundle: &str) -> usize {
        self.in_flight.values().filter(|request| request.bundle() == Some(bundle)).count()
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.in_flight.len() + self.throttled.len()
    }
}
