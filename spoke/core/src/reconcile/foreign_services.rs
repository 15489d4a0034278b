//! Checks that other bundles' Services keep the Pods that they had from this bundle.
//!
//! Once its own bundle changes such a Service's selector or ports, that bundle's release answers for it. Messages name
//! the Service, which shares a namespace with the workload, and never its bundle, which may be another team's.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Identity, ObjectProblem, ProblemReason};

use super::bundle_state::{Bundle, Bundles};
use super::exposure;
use super::object_state::{Loss, ObjectState, Standing};
use super::release::EndpointCheck;
use crate::ledger::release::ForeignService;
use crate::limits;
use crate::object::service::Service;
use crate::port::{Failure, Reason};
use crate::status::report;

#[derive(Debug, Default)]
pub(super) struct ForeignServices(BTreeMap<Identity, Check>);

#[derive(Debug)]
struct Check {
    reads: EndpointCheck,
    loss: Option<Loss>,
}

impl ForeignServices {
    pub(super) fn contains(&self, service: &Identity) -> bool {
        self.0.contains_key(service)
    }

    pub(super) fn has_lost(&self, service: &Identity) -> bool {
        self.0.get(service).is_some_and(|check| check.loss.is_some())
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.0.values().any(|check| !check.reads.has_result)
    }

    pub(super) fn on_sent(&mut self, service: &Identity) {
        if let Some(check) = self.0.get_mut(service) {
            check.reads.due_at = None;
        }
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = ObjectProblem> {
        self.0.iter().filter_map(|(identity, check)| {
            let message = match check.loss? {
                Loss::Port => {
                    "has lost the endpoints of a port: the new Pods have no container port with the name in its \
                     targetPort; keep that name, or change the Service in the same commit"
                }
                _ => {
                    "has lost all its endpoints: its selector no longer matches this bundle's Pods; keep their labels, \
                     or change the Service in the same commit"
                }
            };
            let problem = report::problem(identity, false, message).with_reason(ProblemReason::NoEndpoints);
            Some(ObjectProblem { is_crashing_update: true, ..problem })
        })
    }
}

/// Starts and ends the checks, and returns the Services to read now.
pub(super) fn due(bundles: &mut Bundles, name: &str, now: u64) -> Vec<Identity> {
    let Some(bundle) = bundles.get(name) else { return Vec::new() };
    let is_before = bundle.release.state.needs_baseline;
    let wanted = if is_before { at_risk(bundles, bundle) } else { to_check(bundles, bundle) };
    let Some(bundle) = bundles.get_mut(name) else { return Vec::new() };
    let checks = &mut bundle.release.foreign_services.0;
    checks.retain(|identity, _| wanted.contains(identity));
    let mut due = Vec::new();
    for identity in wanted {
        let reads = EndpointCheck::new(&bundle.release.state, now);
        match checks.entry(identity.clone()).or_insert(Check { reads, loss: None }).reads.due_at {
            Some(at) if at <= now => due.push(identity),
            Some(at) => bundle.timer.wake_at(at),
            None => {}
        }
    }
    due
}

/// The Services that select a workload which the release is about to change or remove.
fn at_risk(bundles: &Bundles, bundle: &Bundle) -> BTreeSet<Identity> {
    let mut found = BTreeSet::new();
    for (identity, object) in
        bundle.objects.iter().filter(|(_, object)| object.target.is_none() || !object.is_applied())
    {
        let Some(workload) = object.judged().lasting_workload() else { continue };
        for (other, service) in bundles.values().flat_map(|owner| exposure::services(owner, &identity.namespace)) {
            if service.selects(&workload.template.labels) && !bundle.objects.contains_key(other) {
                found.insert(other.clone());
            }
        }
    }
    found
}

fn to_check(bundles: &Bundles, bundle: &Bundle) -> BTreeSet<Identity> {
    let recorded = &bundle.release.state.foreign_services;
    if recorded.is_empty() || bundle.only_removes() {
        return BTreeSet::new();
    }
    let is_open = |before: &&ForeignService| {
        let is_ours = declared(bundles, &before.identity)
            .is_some_and(|(object, service)| service.routing == before.routing || !object.is_applied());
        is_ours
            && !bundle.objects.contains_key(&before.identity)
            && (bundle.is_judging() || bundle.release.foreign_services.has_lost(&before.identity))
    };
    recorded.iter().filter(is_open).map(|before| before.identity.clone()).collect()
}

pub(super) fn declared<'a>(bundles: &'a Bundles, identity: &Identity) -> Option<(&'a ObjectState, &'a Service)> {
    let mut copies = bundles.values().filter_map(|bundle| bundle.objects.get(identity));
    copies.find_map(|object| Some((object, exposure::service_of(object)?)))
}

/// `served` has the ports with ready endpoints, or `None` if there are no such endpoints.
pub(super) fn on_read(
    bundles: &mut Bundles,
    name: &str,
    identity: &Identity,
    served: Result<Option<BTreeSet<String>>, Failure>,
    now: u64,
) {
    let Some((bundle, (_, service))) = bundles.get(name).zip(declared(bundles, identity)) else { return };
    let routing = service.routing;
    let mut recorded = bundle.release.state.foreign_services.iter();
    let before = recorded.find(|before| before.identity == *identity && before.routing == routing);
    let loss = before.zip(served.as_ref().ok()).and_then(|(before, served)| match served {
        Some(served) => service.has_lost_port(&before.served_ports, served).then_some(Loss::Port),
        // A workload that it still selects answers for its own Pods.
        None => exposure::selected(bundles, &identity.namespace, service).next().is_none().then_some(Loss::Selection),
    });
    // Without `before`, the Service's own bundle is about to follow.
    let is_conclusive = before.is_some() && !may_have_old_pods(bundle);

    let Some(release) = bundles.get_mut(name).map(|bundle| &mut bundle.release) else { return };
    let Some(check) = release.foreign_services.0.get_mut(identity) else { return };
    check.reads.due_at = Some(now + limits::ENDPOINTS_READ_MILLIS);
    match served {
        Err(failure) => check.reads.has_result |= failure.reason.is_final() || failure.reason == Reason::NoSuchKind,
        Ok(served) if release.state.needs_baseline => {
            check.reads.has_result = true;
            if let Some(served_ports) = served {
                release.state.foreign_services.retain(|known| known.identity != *identity);
                release.state.foreign_services.push(ForeignService {
                    identity: identity.clone(),
                    routing,
                    served_ports,
                });
            }
        }
        Ok(_) if loss.is_some() && !check.reads.is_suspect => {
            check.reads.is_suspect = true;
            check.reads.due_at = Some(now + limits::ENDPOINTS_SETTLE_MILLIS);
        }
        Ok(_) => {
            check.reads.has_result |= is_conclusive;
            check.reads.is_suspect = loss.is_some();
            check.loss = loss;
        }
    }
}

pub(super) fn may_have_old_pods(bundle: &Bundle) -> bool {
    let is_updating = |object: &ObjectState| {
        (object.judged().lasting_workload().is_some() || object.readiness.owned.is_some())
            && !matches!(object.judged().standing(), Standing::Works | Standing::Unrelated(_))
    };
    !bundle.is_applied() || bundle.has_obsolete_objects() || bundle.targets().any(|(_, object)| is_updating(object))
}
