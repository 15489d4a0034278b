//! Relates workloads to the Services that select them, in whichever bundle. It needs no request.

use proto_model::Identity;

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use crate::object::health::Workload;
use crate::object::service::Service;

/// From the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exposure {
    /// No Service selects the workload.
    #[default]
    Unselected,
    Served,
    /// One of its Services has no ready Pod.
    Unserved,
}

/// Updates the exposure of a bundle's workloads. While all their Pods are ready, it is kept until the next release.
pub(super) fn refresh(bundles: &mut Bundles, name: &str) {
    let Some(bundle) = bundles.get(name) else { return };
    let lacks_pods =
        bundle.targets().filter_map(|(_, object)| object.workload()).any(|workload| workload.lacks_ready_pods);
    let found = bundle.targets().filter_map(|(identity, object)| {
        let workload = object.judged().lasting_workload()?;
        let is_settled = object.readiness.exposure.is_some_and(|known| known != Exposure::Unserved);
        (lacks_pods || !is_settled).then(|| (identity.clone(), find(bundles, identity, workload)))
    });
    for (identity, exposure) in found.collect::<Vec<_>>() {
        if let Some(object) = bundles.object_mut(name, &identity) {
            object.readiness.exposure = Some(exposure);
        }
    }
}

fn find(bundles: &Bundles, identity: &Identity, workload: &Workload) -> Exposure {
    let namespace = &identity.namespace;
    let all = bundles.values().flat_map(|bundle| services(bundle, namespace));
    let through = |(_, service): (_, &Service)| {
        let is_unserved =
            workload.is_down() && selected(bundles, namespace, service).all(|other| other.pods.ready == 0);
        if is_unserved { Exposure::Unserved } else { Exposure::Served }
    };
    all.filter(|(_, service)| service.selects(&workload.template.labels)).map(through).max().unwrap_or_default()
}

/// A bundle's Services in a namespace that must have endpoints.
pub(super) fn services<'a>(
    bundle: &'a Bundle,
    namespace: &'a str,
) -> impl Iterator<Item = (&'a Identity, &'a Service)> {
    let all = bundle.of_kind("v1", "Service").filter(move |(identity, _)| identity.namespace == namespace);
    all.filter_map(|(identity, object)| Some((identity, service_of(object)?)))
}

/// The workloads of all bundles that a Service selects, including those that have yet to be pruned.
pub(super) fn selected<'a>(
    bundles: &'a Bundles,
    namespace: &'a str,
    service: &'a Service,
) -> impl Iterator<Item = &'a Workload> {
    let kinds = ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"].into_iter();
    let all = kinds.flat_map(|kind| bundles.values().flat_map(move |bundle| bundle.of_kind("apps/v1", kind)));
    all.filter(move |(identity, _)| identity.namespace == namespace)
        .filter_map(|(_, object)| object.workload())
        .filter(|workload| service.selects(&workload.template.labels))
}

/// `None` unless the object is a Service that must have endpoints.
pub(super) fn service_of(object: &ObjectState) -> Option<&Service> {
    let target = object.target.as_ref()?;
    target.service.as_deref().filter(|_| !target.allows_empty && target.delegation.is_none() && !object.is_idle_hook())
}
