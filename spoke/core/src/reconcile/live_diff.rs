//! Answers `drover diff`: compares a bundle's live objects with its desired state.
//!
//! Objects are compared one at a time, each with a dry-run of the real apply. Nothing is changed, and Secret values never leave
//! the spoke.

use std::collections::VecDeque;

use proto_model::live_diff::{BundleDiff, Change, ObjectDiff, compare};
use proto_model::query::Answer;
use proto_model::{Identity, name as names};

use super::bundle_state::{Bundle, Bundles, Plan};
use super::discovery::Discovery;
use super::manifest;
use super::object_state::ObjectState;
use super::ownership::Owners;
use super::request::{Comparison, ComparisonStep as Step, Request, into_failure};
use super::scheduler::RequestScheduler;
use crate::backend::{DiffPolicy, Env};
use crate::context::Context;
use crate::object::{kept_values, owner};
use crate::port::{Live, Op, Outcome, Reason};
use crate::{ledger, limits};

#[derive(Debug, Default)]
pub(super) struct LiveDiff {
    policy: DiffPolicy,
    active: Option<ActiveDiff>,
}

#[derive(Debug)]
struct ActiveDiff {
    /// The hub's id for the request.
    id: u64,
    /// Tells this diff's responses from late responses to an earlier one.
    token: u64,
    bundle: String,
    deadline: u64,
    remaining: VecDeque<Identity>,
    result: BundleDiff,
    result_bytes: usize,
}

impl LiveDiff {
    pub(super) fn new(policy: DiffPolicy) -> Self {
        Self { policy, active: None }
    }

    pub(super) fn policy(&self) -> DiffPolicy {
        self.policy
    }

    pub(super) fn set_policy(&mut self, policy: DiffPolicy) {
        self.policy = policy;
    }

    pub(super) fn cancel(&mut self) {
        self.active = None;
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.active.as_ref().map(|diff| diff.deadline)
    }

    pub(super) fn poll(
        &mut self,
        env: &mut Env<'_>,
        bundles: &Bundles,
        requests: &mut RequestScheduler,
        request: Option<(u64, String)>,
    ) {
        if let Some(mut diff) = self.active.take_if(|diff| env.cx.now() >= diff.deadline) {
            // Count the object whose request is in flight.
            diff.result.skipped += 1;
            diff.finish(env.cx);
        }
        let Some((id, bundle)) = request else { return };
        match self.begin(env, bundles, id, bundle) {
            Ok(diff) => self.get_next(env, bundles, requests, diff),
            Err(error) => env.cx.answer(id, Err(error)),
        }
    }

    fn begin(&self, env: &mut Env<'_>, bundles: &Bundles, id: u64, name: String) -> Result<ActiveDiff, String> {
        if self.policy == DiffPolicy::None {
            return Err("live diffs are disabled on this spoke; start it without `--ask none`".into());
        }
        if self.active.is_some() {
            return Err("the spoke is computing another diff; try again".into());
        }
        if !env.lifecycle.may_act() {
            return Err("the spoke does not hold the cluster's Lease".into());
        }
        let entry = env.store.ledger().entries.get(&name);
        let strays = super::strays::lists(bundles, env.store.ledger()).remove(&name).unwrap_or_default();
        let Some(bundle) = bundles.get(&name).filter(|_| entry.is_some() || !strays.is_empty()) else {
            return Err(format!("the spoke has not received an assignment for bundle {name} yet"));
        };
        let result = BundleDiff {
            generation: bundle.generation,
            variant: entry.and_then(ledger::variant),
            ..BundleDiff::default()
        };
        let (token, deadline) = (env.cx.next_id(), env.cx.now() + limits::LIVE_DIFF_MILLIS_MAX);
        let mut diff =
            ActiveDiff { id, token, bundle: name, deadline, remaining: VecDeque::new(), result, result_bytes: 0 };
        if diff.result.variant.is_some() {
            diff.queue_desired(bundle)?;
        }
        let obsolete = bundle
            .objects
            .iter()
            .filter(|(identity, object)| object.target.is_none() && object.exists() && !strays.contains_key(identity));
        for identity in obsolete.map(|(identity, _)| identity).chain(strays.keys()) {
            if diff.result.objects.len() + diff.remaining.len() < limits::LIVE_DIFF_OBJECTS_MAX {
                diff.push(identity.clone(), Change::Unwanted);
            } else {
                diff.result.skipped += 1;
            }
        }
        Ok(diff)
    }

    /// Reads the next object, or sends the result if there is none.
    fn get_next(
        &mut self,
        env: &mut Env<'_>,
        bundles: &Bundles,
        requests: &mut RequestScheduler,
        mut diff: ActiveDiff,
    ) {
        while let Some(identity) = diff.remaining.pop_front_if(|_| env.lifecycle.may_act()) {
            let Some(target) = bundles.object(&diff.bundle, &identity).and_then(|object| object.target.as_ref()) else {
                continue;
            };
            let op = Op::Get { identity: identity.clone(), version: target.version.clone() };
            let comparison =
                Comparison { diff_token: diff.token, bundle: diff.bundle.clone(), identity, step: Step::Get };
            self.active = Some(diff);
            return requests.send(env, bundles, Request::Diff(comparison), op);
        }
        diff.finish(env.cx);
    }

    pub(super) fn on_response(
        &mut self,
        env: &mut Env<'_>,
        bundles: &mut Bundles,
        requests: &mut RequestScheduler,
        discovery: &Discovery,
        comparison: Comparison,
        outcome: Outcome,
    ) {
        let Comparison { diff_token, bundle: name, identity, step } = comparison;
        let Some(mut diff) = self.active.take_if(|diff| diff.token == diff_token) else { return };
        match (step, outcome) {
            (Step::Get, Outcome::Got(None)) => {
                if let Some(manifest) = manifest::desired(bundles, env, discovery.scopes(), &name, &identity) {
                    let op = Op::Apply { manifest, manager: names::field_manager(&name), dry_run: true };
                    let comparison = Comparison { diff_token, bundle: name, identity, step: Step::DryRunCreate };
                    self.active = Some(diff);
                    return requests.send(env, bundles, Request::Diff(comparison), op);
                }
                diff.push(identity, Change::Missing);
            }
            (Step::DryRunCreate, outcome) => {
                let change = creation(bundles.get(&name), &identity, outcome);
                diff.push(identity, change);
            }
            (Step::Get, Outcome::Got(Some(live))) => {
                let conflict =
                    owner::conflict_message(&Owners::new(bundles, env.store).ownership(&name, &live), &identity);
                if let Some(conflict) = conflict.filter(|_| !bundles.tracks(&name, &identity, &live.uid)) {
                    diff.push(identity, Change::Unknown(conflict));
                } else if let Some(manifest) =
                    manifest::for_update(bundles, env, discovery.scopes(), &name, &identity, &live)
                {
                    if let Some(field) = manifest::kept_field(env.store.settings(&name), &manifest, &live) {
                        diff.push(identity, Change::Unknown(kept_values::failure(field).message));
                        return self.get_next(env, bundles, requests, diff);
                    }
                    let op = Op::Apply { manifest, manager: names::field_manager(&name), dry_run: true };
                    let comparison =
                        Comparison { diff_token, bundle: name, identity, step: Step::DryRunUpdate(live.object) };
                    self.active = Some(diff);
                    return requests.send(env, bundles, Request::Diff(comparison), op);
                }
            }
            (Step::DryRunUpdate(Some(live)), Outcome::Applied(Live { object: Some(desired), .. })) => {
                match compare(&live, &desired) {
                    Change::Fields { fields, .. } if fields.is_empty() => diff.result.unchanged += 1,
                    change => diff.push(identity, change),
                }
            }
            (_, other) => diff.push(identity, Change::Unknown(into_failure(other).message)),
        }
        self.get_next(env, bundles, requests, diff);
    }
}

/// The change for a missing object, from the dry-run of its creation.
fn creation(bundle: Option<&Bundle>, identity: &Identity, outcome: Outcome) -> Change {
    let Outcome::Failed(failure) = outcome else { return Change::Missing };
    // An apply creates the bundle's own namespaces and CRDs first.
    let is_provided = bundle.and_then(|bundle| bundle.desired()).is_some_and(|desired| match failure.reason {
        Reason::NoSuchNamespace => {
            desired.own_namespaces.iter().chain(&desired.namespace).any(|name| *name == identity.namespace)
        }
        Reason::NoSuchKind => desired.crds.contains_key(&identity.kind),
        _ => false,
    });
    if is_provided {
        return Change::Missing;
    }
    Change::Unknown(format!("it is missing, and a dry-run of its creation failed: {}", failure.message))
}

impl ActiveDiff {
    fn queue_desired(&mut self, bundle: &Bundle) -> Result<(), String> {
        let desired = match &bundle.plan {
            Plan::Ready(desired) => desired,
            Plan::None => return Err("the spoke is still computing the bundle's desired state; try again".into()),
            Plan::Failed(problems, _) => {
                let cause = problems.first().map_or("binding its variables failed", |problem| &problem.message);
                return Err(format!("the spoke cannot compute the bundle's desired state: {cause}"));
            }
        };
        for identity in desired.unknown_kinds.values() {
            self.push(identity.clone(), Change::Unknown("its kind is not known in this cluster".into()));
        }
        // A hook that is not due, or that ran and was cleaned up, is not missing.
        let is_inactive_hook = |object: &ObjectState| {
            object.is_idle_hook() && !object.is_missing_hook()
                || object.tracked.finished.is_some() && !object.exists() && object.is_applied()
        };
        let is_left_alone = |object: &ObjectState| {
            let tolerates_drift = object.target.as_ref().is_some_and(|target| target.tolerates_drift);
            is_inactive_hook(object) || tolerates_drift && object.exists() && object.is_applied()
        };
        let mut targets =
            desired.order.iter().filter(|identity| !bundle.objects.get(*identity).is_some_and(is_left_alone));
        let capacity = limits::LIVE_DIFF_OBJECTS_MAX.saturating_sub(self.result.objects.len());
        self.remaining.extend(targets.by_ref().take(capacity).cloned());
        self.result.skipped += targets.count() as u64;
        Ok(())
    }

    /// Beyond the size limit, differing fields are only counted.
    fn push(&mut self, object: Identity, change: Change) {
        let mut diff = ObjectDiff { object, change };
        if self.result_bytes + diff.bytes() > limits::LIVE_DIFF_BYTES_MAX
            && let Change::Fields { fields, more } = &mut diff.change
        {
            *more += fields.len() as u64;
            fields.clear();
        }
        self.result_bytes += diff.bytes();
        self.result.objects.push(diff);
    }

    fn finish(mut self, cx: &mut Context) {
        self.result.skipped += self.remaining.len() as u64;
        cx.answer(self.id, Ok(Answer::Diff(self.result)));
    }
}
