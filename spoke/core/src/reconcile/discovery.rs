//! Finds out which kinds the cluster serves and whether they are namespaced, and retries work that waited for a kind or namespace.
//!
//! "No such kind" can be transient when an aggregated API server serves the group. Otherwise it means that the CRD was deleted, and
//! all its objects with it.

use std::collections::BTreeMap;

use proto_model::{GroupKind, Identity, ObjectProblem};
use serde_json::Value as Json;

use super::bundle_state::{Bundle, Bundles};
use super::queue::WorkQueue;
use super::request::{Request, into_failure};
use super::scheduler::RequestScheduler;
use crate::backend::Env;
use crate::object::target::Scopes;
use crate::object::{health, order};
use crate::port::{Kind, Op, Outcome, Reason};
use crate::retry_state::{Operation, RetryState};
use crate::status::report;

/// Consecutive "no such kind" responses after which an object counts as deleted: about ten seconds.
const MISSES_UNTIL_GONE: u32 = 5;
/// The same for a kind that only a CRD can define: about two seconds, enough for a lagging API server replica to see a new CRD.
const MISSES_UNTIL_CRD_GONE: u32 = 3;

#[derive(Debug)]
enum Lookup {
    InFlight,
    Failed(RetryState),
}

/// The source that would serve a missing kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Provider {
    Checking,
    AggregatedOrUnknown,
    Crd,
}

#[derive(Debug, Default)]
pub(super) struct Discovery {
    scopes: Scopes,
    /// Kinds whose scope is needed and not known yet.
    lookups: BTreeMap<Kind, Lookup>,
    /// Kinds that were missing when one of their objects was due for deletion.
    missing: BTreeMap<GroupKind, Provider>,
}

impl Discovery {
    /// Infers scopes from the inventories, so that a restart needs no discovery requests.
    pub(super) fn from_inventories(bundles: &Bundles) -> Self {
        let scopes = bundles.all_objects().map(|(identity, object)| {
            (
                Kind { kind: identity.kind.clone(), version: object.tracked.version.clone() },
                !identity.namespace.is_empty(),
            )
        });
        Self { scopes: scopes.collect(), ..Self::default() }
    }

    pub(super) fn scopes(&self) -> &Scopes {
        &self.scopes
    }

    /// Looks up the bundle's unknown kinds. Returns whether new content may be applied: every kind is known, or known to be missing.
    pub(super) fn discover(
        &mut self,
        env: &mut Env<'_>,
        bundles: &mut Bundles,
        requests: &mut RequestScheduler,
        name: &str,
        problems: &mut Vec<ObjectProblem>,
    ) -> bool {
        let Some(desired) = bundles.get(name).and_then(Bundle::desired) else { return false };
        let mut may_apply = true;
        for (kind, example) in desired.unknown_kinds.clone() {
            let previous = match (self.scopes.contains_key(&kind), self.lookups.get(&kind)) {
                // A kind that is known by now takes effect when the bundle's other lookups finish and it is planned again.
                (true, _) | (_, Some(Lookup::InFlight)) => {
                    may_apply = false;
                    continue;
                }
                (_, Some(Lookup::Failed(retry))) => Some(retry.clone()),
                (_, None) => None,
            };
            may_apply &= previous.as_ref().is_some_and(|retry| retry.reason == Some(Reason::NoSuchKind));
            problems.extend(previous.iter().map(|retry| report::problem(&example, retry.is_final, &retry.message)));
            if let Some(retry) = previous.as_ref().filter(|retry| retry.retry_at > env.cx.now()) {
                if let Some(bundle) = bundles.get_mut(name) {
                    bundle.timer.wake_at(retry.retry_at);
                }
            } else if requests.admit(env.lifecycle, name) {
                requests.send(
                    env,
                    bundles,
                    Request::Discover { kind: kind.clone(), previous },
                    Op::Discover(kind.clone()),
                );
                self.lookups.insert(kind, Lookup::InFlight);
            }
        }
        may_apply
    }

    pub(super) fn on_discovered(
        &mut self,
        bundles: &mut Bundles,
        queue: &mut WorkQueue,
        kind: &Kind,
        previous: Option<RetryState>,
        outcome: Outcome,
        now: u64,
    ) {
        if let Outcome::Discovered { namespaced, .. } = outcome {
            self.lookups.remove(kind);
            self.missing.remove(&kind.kind);
            self.scopes.insert(kind.clone(), namespaced);
        } else {
            let (failure, Kind { kind: name, version }) = (into_failure(outcome), kind);
            let mut retry =
                RetryState::failed(previous.as_ref(), Operation::Discover, &failure, &name.to_string(), now);
            if failure.reason == Reason::NoSuchKind {
                retry.message = match health::is_built_in(&name.group) {
                    true => format!(
                        "this Kubernetes version does not serve {name}/{version}; change the manifest to an API version that \
                         the cluster supports"
                    ),
                    false => format!("is waiting for kind {name}/{version} to exist; is its CRD installed?"),
                };
            }
            self.lookups.insert(kind.clone(), Lookup::Failed(retry));
        }
        let is_known = |kind: &Kind| self.scopes.contains_key(kind);
        let is_settled = |kind: &Kind| is_known(kind) || matches!(self.lookups.get(kind), Some(Lookup::Failed(_)));
        for (name, bundle) in bundles.iter_mut().filter(|(_, bundle)| bundle.lacks_kind(kind)) {
            // Plan once for all of the bundle's kinds, not once for each.
            let unknown = || bundle.desired().into_iter().flat_map(|desired| desired.unknown_kinds.keys());
            if unknown().all(is_settled) && unknown().any(is_known) {
                bundle.invalidate_plan();
            }
            queue.push(name);
        }
    }

    /// Forgets custom kinds that no bundle uses, because their CRDs may be recreated with a different scope.
    pub(super) fn forget_unused_scopes(&mut self, bundles: &Bundles) {
        self.scopes.retain(|kind, _| {
            health::is_built_in(&kind.kind.group)
                || bundles.values().any(|bundle| bundle.has_kind(&kind.kind) || bundle.lacks_kind(kind))
        });
    }

    /// Retries work that waited for this object, if it is a CRD or a Namespace.
    pub(super) fn on_became_healthy(
        &mut self,
        bundles: &mut Bundles,
        queue: &mut WorkQueue,
        identity: &Identity,
        now: u64,
    ) {
        if order::is_crd(&identity.kind) {
            self.retry_now(bundles, queue, Reason::NoSuchKind, now);
        } else if identity.kind.is_shared() {
            self.retry_now(bundles, queue, Reason::NoSuchNamespace, now);
        }
    }

    /// Ends the backoff of everything that failed for `reason`.
    pub(super) fn retry_now(&mut self, bundles: &mut Bundles, queue: &mut WorkQueue, reason: Reason, now: u64) {
        for lookup in self.lookups.values_mut() {
            if let Lookup::Failed(retry) = lookup
                && retry.reason == Some(reason)
            {
                retry.retry_at = now;
            }
        }
        for (name, bundle) in bundles.iter_mut() {
            if bundle.retry_now(reason, now) || (reason == Reason::NoSuchKind && bundle.has_unknown_kinds()) {
                queue.push(name);
            }
        }
    }

    pub(super) fn misses_until_gone(&self, kind: &GroupKind) -> u32 {
        if self.missing.get(kind) == Some(&Provider::Crd) { MISSES_UNTIL_CRD_GONE } else { MISSES_UNTIL_GONE }
    }

    /// Checks, once per missing kind, whether an aggregated API server serves its group.
    pub(super) fn check_provider(
        &mut self,
        env: &mut Env<'_>,
        bundles: &Bundles,
        requests: &mut RequestScheduler,
        name: &str,
        kind: &GroupKind,
    ) {
        // Built-in kinds disappear only in a Kubernetes upgrade, where a shorter wait does not matter.
        if self.missing.contains_key(kind) || health::is_built_in(&kind.group) || !env.lifecycle.may_act() {
            return;
        }
        self.missing.retain(|kind, _| bundles.values().any(|bundle| bundle.has_kind(kind)));
        self.missing.insert(kind.clone(), Provider::Checking);
        let services = Kind { kind: GroupKind::of("apiregistration.k8s.io/v1", "APIService"), version: "v1".into() };
        let op = Op::List { kind: services, namespace: String::new(), name: String::new(), labels: BTreeMap::new() };
        requests.send(env, bundles, Request::ListApiServices { bundle: name.to_owned(), kind: kind.clone() }, op);
    }

    pub(super) fn on_api_services(&mut self, kind: &GroupKind, outcome: Outcome) {
        let Some(provider) = self.missing.get_mut(kind) else { return };
        let is_aggregated = |spec: &Json| spec["group"] == *kind.group && !spec["service"].is_null();
        match outcome {
            Outcome::Listed(all) if !all.iter().any(|service| is_aggregated(&service["spec"])) => {
                *provider = Provider::Crd
            }
            Outcome::Listed(_) => *provider = Provider::AggregatedOrUnknown,
            Outcome::Failed(failure) if failure.reason.is_final() => *provider = Provider::AggregatedOrUnknown,
            // The next miss repeats the check.
            _ => drop(self.missing.remove(kind)),
        }
    }

    pub(super) fn on_kind_served(&mut self, kind: &GroupKind) {
        self.missing.remove(kind);
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.scopes.len() + self.lookups.len()
    }
}
