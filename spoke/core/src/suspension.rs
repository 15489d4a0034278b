//! Starts, ends and expires suspensions. A suspended bundle is still watched and reported, but none of its objects is changed.
//!
//! A suspension takes effect immediately and is confirmed once it is stored in the ledger. Local suspensions and those from the hub
//! are independent: neither side can end the other's.
//!
//! A suspension never lasts longer than its requested duration. It expires when either the monotonic clock or the wall clock reaches
//! its end, so setting the wall clock back does not extend it. The hub resends all its suspensions in every session, which does not
//! extend them either.

use std::collections::BTreeMap;

use proto_model::{ObjectProblem, ProblemParts, ProblemReason, limits, suspend};

use crate::context::Context;
use crate::effect::{Effect, Now};
use crate::ledger::Ledger;
use crate::ledger::suspension::{self, CLUSTER, Origin, Suspension, SuspensionRequest};
use crate::ledger_store::LedgerStore;
use crate::lifecycle::Lifecycle;
use crate::status::local::{Suspended, time};
use crate::status::recorder::EventReason;

/// A suspension that started or ended, with the Event to record for it.
pub(crate) struct SuspensionChange {
    /// A full bundle name or [`CLUSTER`].
    pub(crate) scope: String,
    pub(crate) reason: EventReason,
    pub(crate) message: String,
}

impl SuspensionChange {
    fn new(scope: &str, reason: EventReason, text: &str) -> Self {
        let subject = if scope == CLUSTER { "all bundles" } else { scope };
        Self { scope: scope.to_owned(), reason, message: format!("{subject}: {text}") }
    }
}

/// The suspensions themselves are stored in the ledger root; this holds their deadlines and the unconfirmed requests.
#[derive(Debug, Default)]
pub(crate) struct SuspensionManager {
    /// Expiry on the monotonic clock, by origin and scope.
    deadlines: BTreeMap<(Origin, String), u64>,
    /// Requests that the next root write will confirm.
    unwritten: Vec<u64>,
    /// Requests that the write in flight will confirm.
    writing: Vec<u64>,
}

impl SuspensionManager {
    /// Replaces the hub's suspensions with the complete set that it sent.
    pub(crate) fn sync_from_hub(
        &mut self,
        all: suspend::Suspensions,
        store: &mut LedgerStore,
        now: Now,
    ) -> Vec<SuspensionChange> {
        let mut changes = Vec::new();
        let previous = std::mem::take(store.suspensions_mut(Origin::Hub));
        for scope in previous.keys().filter(|scope| !all.contains_key(*scope)) {
            self.deadlines.remove(&(Origin::Hub, scope.clone()));
            changes.push(SuspensionChange::new(scope, EventReason::RESUMED, "reconciliation resumed at the hub"));
        }
        for (scope, suspend::Suspension { id, remaining_millis: left_millis, reason, by }) in all {
            // A resent suspension keeps its original end time.
            if let Some(known) = previous.get(&scope).filter(|known| known.id == id) {
                store.suspensions_mut(Origin::Hub).insert(scope, known.clone());
                continue;
            }
            let remaining = left_millis.min(limits::SUSPENSION_SECS_MAX * 1_000);
            let until_unix_millis = now.unix_millis.saturating_add(remaining);
            let suspension = Suspension { until_unix_millis, duration_millis: remaining, reason, by, id };
            let text = format!("suspended at the hub until {}", describe(&suspension));
            changes.push(SuspensionChange::new(&scope, EventReason::SUSPENDED, &text));
            self.deadlines.insert((Origin::Hub, scope.clone()), now.mono_millis + remaining);
            store.suspensions_mut(Origin::Hub).insert(scope, suspension);
        }
        if !changes.is_empty() {
            store.mark_root_dirty();
        }
        changes
    }

    /// Handles a local request. A rejection is answered at once, a change once it is durable. `resolve` expands a short bundle name.
    pub(crate) fn handle_request(
        &mut self,
        cx: &mut Context,
        lifecycle: &Lifecycle,
        store: &mut LedgerStore,
        id: u64,
        request: SuspensionRequest,
        resolve: impl Fn(&str) -> Result<String, String>,
    ) -> Option<SuspensionChange> {
        let scope_of = |bundle: Option<String>| bundle.map_or(Ok(CLUSTER.to_owned()), |name| resolve(&name));
        let result = match request {
            _ if !lifecycle.owns_ledger() => {
                Err("this spoke does not hold the cluster's Lease, so it is not reconciling and \
                                                  cannot store the request; run `drover-spoke status` for the cause"
                    .into())
            }
            SuspensionRequest::Suspend { bundle, duration_millis: span_millis, reason, by } => {
                let scope = suspension::check(span_millis, &reason, &by).and_then(|()| scope_of(bundle));
                let until_unix_millis = cx.time().unix_millis.saturating_add(span_millis);
                let suspension = Suspension { until_unix_millis, duration_millis: span_millis, reason, by, id: 0 };
                scope.map(|scope| self.suspend(scope, suspension, store, cx.now()))
            }
            // A bundle that no longer exists may still be suspended.
            SuspensionRequest::Resume { bundle: Some(name) } if store.ledger().suspensions.contains_key(&name) => {
                self.resume(&name, store)
            }
            SuspensionRequest::Resume { bundle } => scope_of(bundle).and_then(|scope| self.resume(&scope, store)),
        };
        let change = result.map_err(|error| cx.emit(Effect::SuspensionResponse { id, result: Err(error) })).ok()?;
        self.unwritten.push(id);
        store.mark_root_dirty();
        Some(change)
    }

    fn suspend(
        &mut self,
        scope: String,
        suspension: Suspension,
        store: &mut LedgerStore,
        now: u64,
    ) -> SuspensionChange {
        let text = format!("suspended until {}", describe(&suspension));
        let change = SuspensionChange::new(&scope, EventReason::SUSPENDED, &text);
        self.deadlines.insert((Origin::Cluster, scope.clone()), now + suspension.duration_millis);
        store.suspensions_mut(Origin::Cluster).insert(scope, suspension);
        change
    }

    fn resume(&mut self, scope: &str, store: &mut LedgerStore) -> Result<SuspensionChange, String> {
        let hub_until = store.ledger().hub_suspensions.get(scope).map(|at_hub| time::utc(at_hub.until_unix_millis));
        if store.suspensions_mut(Origin::Cluster).remove(scope).is_none() {
            let subject = if scope == CLUSTER { "the cluster as a whole" } else { scope };
            if let Some(until) = hub_until {
                return Err(format!(
                    "{subject} was suspended at the hub until {until}; end it there with `drover resume`"
                ));
            }
            let scopes = store.ledger().suspensions.keys();
            let scopes: Vec<&str> = scopes.map(|scope| if scope == CLUSTER { "the cluster" } else { scope }).collect();
            let scopes = if scopes.is_empty() { "none".into() } else { scopes.join(", ") };
            return Err(format!("{subject} is not suspended; local suspensions: {scopes}"));
        }
        self.deadlines.remove(&(Origin::Cluster, scope.to_owned()));
        let text = match hub_until {
            Some(until) => format!("resumed locally, but still suspended at the hub until {until}"),
            None => "reconciliation resumed".to_owned(),
        };
        Ok(SuspensionChange::new(scope, EventReason::RESUMED, &text))
    }

    /// Removes expired suspensions, and corrects stored end times if the wall clock was set back.
    pub(crate) fn expire(&mut self, store: &mut LedgerStore, now: Now) -> Vec<SuspensionChange> {
        let (mut changes, mut is_corrected) = (Vec::new(), false);
        for origin in [Origin::Cluster, Origin::Hub] {
            store.suspensions_mut(origin).retain(|scope, suspension| {
                let remaining = suspension.remaining_millis(now.unix_millis);
                let deadline = *self.deadlines.entry((origin, scope.clone())).or_insert(now.mono_millis + remaining);
                if remaining == 0 || deadline <= now.mono_millis {
                    self.deadlines.remove(&(origin, scope.clone()));
                    changes.push(SuspensionChange::new(
                        scope,
                        EventReason::RESUMED,
                        "suspension expired; reconciliation resumed",
                    ));
                    return false;
                }
                let until = now.unix_millis + (deadline - now.mono_millis);
                if suspension.until_unix_millis > until + limits::CLOCK_SKEW_SECS * 1_000 {
                    // Otherwise a restart would start the full duration again.
                    suspension.until_unix_millis = until;
                    is_corrected = true;
                }
                true
            });
        }
        if is_corrected || !changes.is_empty() {
            store.mark_root_dirty();
        }
        changes
    }

    pub(crate) fn next_wake(&self, ledger: &Ledger, now: Now) -> Option<u64> {
        let expiry = |(origin, scope, suspension): (Origin, &String, &Suspension)| {
            let by_wall_clock = now.mono_millis + suspension.remaining_millis(now.unix_millis);
            self.deadlines.get(&(origin, scope.clone())).map_or(by_wall_clock, |deadline| by_wall_clock.min(*deadline))
        };
        all(ledger).map(expiry).min()
    }

    pub(crate) fn on_root_write_started(&mut self) {
        self.writing.append(&mut self.unwritten);
    }

    /// Confirms the requests in the write or, if it failed, leaves them for the retry.
    pub(crate) fn on_root_write_finished(&mut self, cx: &mut Context, ledger: &Ledger, is_durable: bool) {
        if !is_durable {
            return self.unwritten.append(&mut self.writing);
        }
        for id in self.writing.drain(..) {
            cx.emit(Effect::SuspensionResponse { id, result: Ok(list(ledger)) });
        }
    }

    /// Fails all unconfirmed requests, because another spoke may now overwrite the ledger.
    pub(crate) fn on_lease_lost(&mut self, cx: &mut Context) {
        for id in self.unwritten.drain(..).chain(self.writing.drain(..)) {
            let error = "the cluster's Lease was lost before the request was stored, so it may not have taken effect; check \
                         `drover-spoke status` and try again";
            cx.emit(Effect::SuspensionResponse { id, result: Err(error.into()) });
        }
    }
}

fn all(ledger: &Ledger) -> impl Iterator<Item = (Origin, &String, &Suspension)> {
    let from =
        |origin| ledger.suspensions_from(origin).iter().map(move |(scope, suspension)| (origin, scope, suspension));
    from(Origin::Cluster).chain(from(Origin::Hub))
}

/// The hub's suspensions, as it has sent them.
pub(crate) fn from_hub(ledger: &Ledger, now: Now) -> suspend::Suspensions {
    let remaining = |(scope, one): (&String, &Suspension)| {
        let (remaining_millis, reason, by) =
            (one.remaining_millis(now.unix_millis), one.reason.clone(), one.by.clone());
        (scope.clone(), suspend::Suspension { id: one.id, remaining_millis, reason, by })
    };
    ledger.hub_suspensions.iter().map(remaining).collect()
}

/// All suspensions, for status output.
pub(crate) fn list(ledger: &Ledger) -> Vec<Suspended> {
    let view = |(origin, scope, suspension): (Origin, &String, &Suspension)| Suspended {
        bundle: (scope != CLUSTER).then(|| scope.clone()),
        until_unix_millis: suspension.until_unix_millis,
        reason: suspension.reason.clone(),
        by: suspension.by.clone(),
        at_hub: origin == Origin::Hub,
    };
    all(ledger).map(view).collect()
}

/// The problem reported for a suspended bundle.
pub(crate) fn problem(origin: Origin, suspension: &Suspension) -> ObjectProblem {
    let (prefix, reason) = match origin {
        Origin::Cluster => ("is suspended until ", ProblemReason::SuspendedLocally),
        Origin::Hub => ("is suspended at the hub until ", ProblemReason::SuspendedAtHub),
    };
    let mut detail = describe(suspension);
    detail.truncate(detail.floor_char_boundary(limits::PROBLEM_BYTES_MAX - prefix.len()));
    let problem = ObjectProblem::new(None, false, format!("{prefix}{detail}")).with_reason(reason);
    ObjectProblem { parts: Some(Box::new(ProblemParts { detail, ..ProblemParts::default() })), ..problem }
}

/// Formats `<end time>[ by <user>][: <reason>]`.
fn describe(suspension: &Suspension) -> String {
    let Suspension { until_unix_millis, reason, by, .. } = suspension;
    let by = if by.is_empty() { String::new() } else { format!(" by {by}") };
    let separator = if reason.is_empty() { "" } else { ": " };
    format!("{}{by}{separator}{reason}", time::utc(*until_unix_millis))
}
