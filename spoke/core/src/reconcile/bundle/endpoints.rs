//! Reads the endpoints of a bundle's Services: once before a release, once after it, and throughout its soak.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, GroupKind, Identity};
use serde_json::Value as Json;

use super::BundleReconciler;
use crate::ledger::release::PortTargets;
use crate::limits;
use crate::object::health::Workload;
use crate::object::ports::{self, Mismatch};
use crate::object::service;
use crate::port::{Kind, Op, Outcome};
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::exposure::{self, service_of};
use crate::reconcile::object_state::{Loss, ObjectState};
use crate::reconcile::port_checks::{self, PortStep};
use crate::reconcile::release::EndpointCheck;
use crate::reconcile::request::{Request, into_failure};
use crate::reconcile::{dependencies, foreign_services};

impl BundleReconciler<'_> {
    pub(super) fn monitor_endpoints(&mut self) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let release = bundle.release.state.id;
        let mut due = due_services(bundle, self.now);
        due.extend(foreign_services::due(self.bundles, self.name, self.now));
        for identity in due {
            if !self.admit() {
                return;
            }
            self.update_object(&identity, |object| {
                object.readiness.endpoints.iter_mut().for_each(|check| check.due_at = None)
            });
            if let Some(bundle) = self.bundle_mut() {
                bundle.release.foreign_services.on_sent(&identity);
            }
            let op = list_endpoints(identity.namespace.clone(), identity.name.clone());
            let request = Request::Endpoints { bundle: self.name.to_owned(), identity, release };
            self.requests.send(&mut self.env, self.bundles, request, op);
        }
        for identity in port_checks::due(self.bundles, self.name, self.now) {
            if !self.admit() {
                return;
            }
            let first = self.bundle_mut().map(|bundle| bundle.release.ports.start(&identity));
            self.send_port_step(identity, release, first);
        }
    }

    pub(in crate::reconcile) fn on_port_step(
        &mut self,
        identity: Identity,
        release: Digest,
        step: PortStep,
        outcome: Outcome,
    ) {
        if self.bundles.get(self.name).is_some_and(|bundle| bundle.release.state.id == release) {
            let next = port_checks::on_response(self.bundles, self.name, &identity, step, outcome, self.now);
            self.send_port_step(identity, release, next);
        }
    }

    fn send_port_step(&mut self, identity: Identity, release: Digest, next: Option<(PortStep, Op)>) {
        if let Some((step, op)) = next {
            let request = Request::Ports { bundle: self.name.to_owned(), identity, release, step };
            self.requests.send(&mut self.env, self.bundles, request, op);
        }
    }

    pub(in crate::reconcile) fn on_service_endpoints(
        &mut self,
        identity: &Identity,
        release: Digest,
        outcome: Outcome,
    ) {
        let has_foreign_pods = self.may_select_foreign_pods(identity);
        let Some(bundle) = self.bundles.get_mut(self.name).filter(|bundle| bundle.release.state.id == release) else {
            return;
        };
        let (targets, mismatch) = match &outcome {
            Outcome::Listed(slices) => compare_ports(bundle, identity, slices),
            _ => Default::default(),
        };
        let served = match outcome {
            Outcome::Listed(slices) => Ok(service::served_ports(&slices)),
            other => Err(into_failure(other)),
        };
        if bundle.release.foreign_services.contains(identity) {
            return foreign_services::on_read(self.bundles, self.name, identity, served, self.now);
        }
        let loss = match served.as_ref().ok().and_then(|served| find_loss(bundle, identity, served.as_ref())) {
            Some(Loss::Selection) if has_foreign_pods => Some(Loss::Endpoints),
            None if mismatch == Some(Mismatch::Clear) => Some(Loss::PortNumber),
            loss => loss,
        };
        let Some(object) = bundle.objects.get_mut(identity) else { return };
        let Some(check) = object.readiness.endpoints.as_mut().filter(|check| check.due_at.is_none()) else { return };
        check.due_at = Some(self.now + limits::ENDPOINTS_READ_MILLIS);
        match served {
            Err(failure) if failure.reason.is_final() => {
                (check.has_result, check.is_forbidden, object.readiness.loss) = (true, true, None);
            }
            Err(failure) if failure.reason == crate::port::Reason::NoSuchKind => check.has_result = true,
            Err(_) => check.due_at = Some(self.now + limits::POD_READ_MILLIS),
            Ok(served) if bundle.release.state.needs_baseline => {
                if let Some(served) = served {
                    object.baseline.served_ports.get_or_insert_default().extend(served);
                    object.baseline.port_targets.get_or_insert(Box::new(targets));
                }
                check.has_result = true;
            }
            // The connections may be about to prove the number.
            Ok(_) if mismatch.is_some() && bundle.release.ports.is_unchecked() => {
                check.due_at = Some(self.now + limits::ENDPOINTS_SETTLE_MILLIS);
            }
            Ok(_) if loss.is_some() && !check.is_suspect => {
                (check.is_suspect, check.due_at) = (true, Some(self.now + limits::ENDPOINTS_SETTLE_MILLIS));
            }
            Ok(_) => {
                (check.has_result, check.is_suspect, object.readiness.loss) = (true, loss.is_some(), loss);
                object.readiness.has_unknown_port = mismatch == Some(Mismatch::Possible);
            }
        }
    }

    /// Whether a Service selects a Pod template of any bundle, or a dependency may be about to apply one.
    fn may_select_foreign_pods(&self, identity: &Identity) -> bool {
        let Some(service) = self.object(identity).and_then(service_of) else { return false };
        let is_updating = |name: &str| self.bundles.get(name).is_some_and(|bundle| !bundle.is_applied());
        exposure::selected(self.bundles, &identity.namespace, service).next().is_some()
            || dependencies::transitive(self.env.store, self.name).into_iter().any(is_updating)
    }
}

pub(in crate::reconcile) fn list_endpoints(namespace: String, service: String) -> Op {
    let kind = Kind { kind: GroupKind::of("discovery.k8s.io/v1", "EndpointSlice"), version: "v1".into() };
    let labels = BTreeMap::from([("kubernetes.io/service-name".to_owned(), service)]);
    Op::List { kind, namespace, name: String::new(), labels }
}

/// Starts and ends the checks, and returns the Services to read now.
fn due_services(bundle: &mut Bundle, now: u64) -> Vec<Identity> {
    let is_before = bundle.release.state.needs_baseline;
    let is_judging = bundle.is_judging();
    let services = bundle.objects.iter().filter(|(identity, object)| {
        let may_be_renamed = is_before && object.target.is_none() && identity.kind.is("", "Service");
        let is_forbidden = object.readiness.endpoints.as_ref().is_some_and(|check| check.is_forbidden);
        (service_of(object).is_some() || may_be_renamed) && !is_forbidden
    });
    let wanted = services.map(|(identity, object)| {
        let is_open = (is_judging || object.readiness.loss.is_some()) && object.baseline.served_ports.is_some();
        (
            identity.clone(),
            if is_before { object.exists() } else { is_open && must_have_endpoints(bundle, identity, object) },
        )
    });
    let mut due = Vec::new();
    for (identity, is_wanted) in wanted.collect::<Vec<_>>() {
        let Some(readiness) = bundle.objects.get_mut(&identity).map(|object| &mut object.readiness) else { continue };
        if !is_wanted {
            (readiness.endpoints, readiness.loss) = (None, None);
            continue;
        }
        let check = readiness.endpoints.get_or_insert_with(|| Box::new(EndpointCheck::new(&bundle.release.state, now)));
        match check.due_at {
            Some(at) if at <= now => due.push(identity),
            Some(at) => bundle.timer.wake_at(at),
            None => {}
        }
    }
    due
}

/// The bundle's workloads in a Service's namespace.
fn neighbours<'a>(bundle: &'a Bundle, service: &'a Identity) -> impl Iterator<Item = &'a Workload> {
    let objects = bundle.targets().filter(|(identity, _)| identity.namespace == service.namespace);
    objects.filter_map(|(_, object)| object.workload()).filter(|workload| !workload.is_job())
}

/// False while another object explains a lack of endpoints, or Git declares it by removing or scaling down the Pods.
fn must_have_endpoints(bundle: &Bundle, identity: &Identity, object: &ObjectState) -> bool {
    let Some(service) = service_of(object) else { return false };
    if bundle.only_removes() || !bundle.is_applied() || bundle.has_obsolete_objects() {
        return false;
    }
    let selected: Vec<&Workload> =
        neighbours(bundle, identity).filter(|workload| service.selects(&workload.template.labels)).collect();
    if selected.is_empty() {
        // A custom resource may create the Pods.
        let is_explanation = |other: &ObjectState| {
            other.workload().is_none()
                && service_of(other).is_none()
                && !other.is_healthy()
                && other.baseline.symptom.is_none()
        };
        return !bundle.targets().any(|(_, other)| is_explanation(other));
    }
    let is_updated =
        |workload: &&Workload| workload.is_observed && (workload.pods.outdated == 0 || workload.keeps_old_pods);
    let has_pods = selected.iter().any(|workload| workload.pods.desired > 0 && workload.pods.ready > 0);
    selected.iter().all(is_updated) && (has_pods || has_moved_to_idle_workloads(bundle, identity, object))
}

/// Whether a changed Service selects only workloads that had no Pods and get none. Git has then scaled nothing down.
fn has_moved_to_idle_workloads(bundle: &Bundle, identity: &Identity, object: &ObjectState) -> bool {
    let Some(service) = service_of(object).filter(|_| object.baseline.is_changed) else { return false };
    let mut neighbours = bundle.targets().filter(|(other, _)| other.namespace == identity.namespace);
    neighbours.all(|(_, other)| match other.workload() {
        Some(workload) if !workload.is_job() && service.selects(&workload.template.labels) => {
            workload.pods.desired == 0 && other.baseline.workload.as_ref().is_none_or(|before| !before.had_pods)
        }
        _ => true,
    })
}

/// Where a Service's ports lead, and how that differs from before the release.
fn compare_ports(bundle: &Bundle, identity: &Identity, slices: &[Arc<Json>]) -> (PortTargets, Option<Mismatch>) {
    let object = bundle.objects.get(identity);
    let Some((object, service)) = object.zip(object.and_then(service_of)) else { return Default::default() };
    let selected = neighbours(bundle, identity).filter(|workload| service.selects(&workload.template.labels));
    let pods = Vec::from_iter(selected.map(|workload| &workload.template.ports));
    let targets = ports::targets(slices, &pods);
    let mut numeric = targets.clone();
    numeric.retain(|name, _| !service.has_named_target(name));
    let tried = &bundle.release.ports;
    if tried.is_refused(identity) || tried.has_proved(identity, numeric.values().map(|target| target.number)) {
        return (targets, None);
    }
    let mismatch = object.baseline.port_targets.as_ref().and_then(|before| ports::mismatch(before, &numeric, &pods));
    (targets, mismatch)
}

fn find_loss(bundle: &Bundle, identity: &Identity, served: Option<&BTreeSet<String>>) -> Option<Loss> {
    let object = bundle.objects.get(identity)?;
    let (service, before) = service_of(object).zip(object.baseline.served_ports.as_ref())?;
    if let Some(served) = served {
        return service.has_lost_port(before, served).then_some(Loss::Port);
    }
    let mut workloads = neighbours(bundle, identity).peekable();
    let selects_none =
        workloads.peek().is_some() && workloads.all(|workload| !service.selects(&workload.template.labels));
    Some(if selects_none && !bundle.release.state.has_passed { Loss::Selection } else { Loss::Endpoints })
}
