//! Takes objects back from a Rollout or Canary that has left the bundle, without a gap in service.
//!
//! Example: Flagger runs four Pods of `web-primary`, and keeps `web` at zero. The Canary leaves Git. `web` is patched to
//! four replicas, because an apply cannot reset a field that Git omits. Once `web` is Healthy, the Service gets Git's
//! selector back. Only then is the Canary pruned, and Kubernetes collects `web-primary`.

use proto_model::Identity;

use crate::object::progressive::{self, Delegation};
use crate::object::target::DesiredObjects;
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::{ObjectState, Standing};

#[derive(Clone, Debug)]
pub(in crate::reconcile) struct Reclaim {
    pub(in crate::reconcile) part: Delegation,
    /// The Argo Rollout that ran the workload's Pods.
    pub(in crate::reconcile) rollout: Option<Identity>,
    /// The patch is sent once, so that a controller which undoes it causes no loop.
    pub(in crate::reconcile) is_resumed: bool,
}

impl ObjectState {
    /// Set until Git's manifest is applied again.
    pub(in crate::reconcile) fn pending_reclaim(&self) -> Option<&Reclaim> {
        self.readiness.reclaim.as_deref().filter(|_| self.tracked.applied.is_none())
    }

    /// Whether it is a Service that still sends its traffic to the Pods of a Canary that has left.
    pub(super) fn routes_to_primary(&self) -> bool {
        self.pending_reclaim().is_some_and(|reclaim| reclaim.part == Delegation::PrimaryRouting)
    }
}

/// Marks the objects whose delegation ends with `desired`. Call it before the bundle's targets are replaced.
pub(super) fn begin(bundle: &mut Bundle, desired: &DesiredObjects, now: u64) {
    let ended: Vec<(Identity, Reclaim)> = (bundle.objects.iter())
        .filter(|(identity, _)| desired.targets.get(*identity).is_some_and(|target| target.delegation.is_none()))
        .filter_map(|(identity, object)| {
            let part = match &object.target {
                Some(target) => target.delegation?,
                None => interrupted(bundle, desired, identity, object)?,
            };
            Some((identity.clone(), Reclaim { part, rollout: rollout_of(bundle, identity), is_resumed: false }))
        })
        .collect();
    let is_unfinished = bundle.targets().any(|(_, object)| object.pending_reclaim().is_some());
    for (identity, object) in &mut bundle.objects {
        let is_ours = || desired.targets.get(identity).is_some_and(|target| target.delegation.is_none());
        object.readiness.reclaim.take_if(|_| !is_unfinished || !is_ours());
    }
    for (identity, reclaim) in ended {
        let Some(object) = bundle.objects.get_mut(&identity) else { continue };
        object.readiness.reclaim = Some(Box::new(reclaim));
        object.tracked.applied = None;
        object.stored.invalidate();
        bundle.mark_unsaved(now);
    }
}

/// Keeps on record which objects are delegated, because a restart can come between a change and its first plan.
pub(super) fn record_delegations(bundle: &mut Bundle, now: u64) {
    let mut has_changed = false;
    for object in bundle.objects.values_mut().filter(|object| object.is_applied()) {
        let Some(target) = &object.target else { continue };
        has_changed |= object.baseline.is_delegated != target.delegation.is_some();
        object.baseline.is_delegated = target.delegation.is_some();
    }
    if has_changed {
        bundle.mark_unsaved(now);
    }
}

/// After a restart, the ledger shows an unfinished reclaim as an obsolete controller next to an object that is still
/// delegated, or that has lost the record of its apply.
fn interrupted(
    bundle: &Bundle,
    desired: &DesiredObjects,
    identity: &Identity,
    object: &ObjectState,
) -> Option<Delegation> {
    let is_leaving = |other: &Identity| {
        let is_controller = progressive::is_canary(&other.kind) || progressive::is_rollout(&other.kind);
        is_controller && other.namespace == identity.namespace && !desired.targets.contains_key(other)
    };
    let was_reset = object.tracked.applied.is_none() && object.tracked.managed.is_some();
    let is_unfinished = (object.baseline.is_delegated || was_reset) && bundle.objects.keys().any(is_leaving);
    if is_unfinished { Delegation::of_kind(&identity.kind) } else { None }
}

fn rollout_of(bundle: &Bundle, workload: &Identity) -> Option<Identity> {
    bundle.targets().find_map(|(identity, object)| {
        let subject = object.target.as_ref()?.subject.as_ref()?;
        (progressive::is_rollout(&identity.kind) && subject.workload == *workload).then(|| identity.clone())
    })
}

/// Whether a Service must keep its route, because Git's selector would find no ready Pods yet.
pub(super) fn awaits_pods(bundle: &Bundle) -> bool {
    let workloads = || bundle.targets().filter(|(identity, _)| identity.kind.group == "apps").map(|(_, object)| object);
    let is_ready = |object: &ObjectState| {
        let works = object.is_healthy() || matches!(object.judged().standing(), Standing::Unrelated(_));
        object.is_applied() && works || object.is_reconcile_disabled()
    };
    // A restart forgets which workloads were resumed before it, so then all of them count.
    let are_known = workloads().any(|object| object.readiness.reclaim.is_some());
    !workloads().filter(|object| !are_known || object.readiness.reclaim.is_some()).all(is_ready)
}
