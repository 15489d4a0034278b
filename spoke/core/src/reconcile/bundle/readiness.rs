//! Readiness checks that need to read other objects.
//!
//! A webhook configuration is created only when its Services have endpoints; until then it would reject the requests it intercepts.
//! A Pending PersistentVolumeClaim is Healthy only if its StorageClass exists and waits for the first consumer.

use proto_model::{GroupKind, Identity};

use super::BundleReconciler;
use crate::limits;
use crate::object::order;
use crate::port::{Live, Op, Outcome};
use crate::reconcile::object_state::StorageClassCheck;
use crate::reconcile::request::{Action, Request, into_failure};
use crate::retry_state::Operation;

impl BundleReconciler<'_> {
    /// Checks the Services of a webhook configuration one at a time, starting at `index`.
    pub(super) fn check_endpoints(&mut self, identity: &Identity, index: usize) -> bool {
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return true };
        let waited = object.readiness.wait_for_endpoints(self.now);
        let target = object.target.as_ref().filter(|target| waited < target.endpoint_wait_millis);
        let Some((namespace, service)) = target.and_then(|target| target.calls.get(index).cloned()) else {
            (object.readiness.endpoints_ready, object.requests.retry) = (true, None);
            self.queue.push(self.name);
            return true;
        };
        let (action, op) = (Action::ListEndpoints(index), super::endpoints::list_endpoints(namespace, service));
        if index == 0 {
            return self.start(identity, action, op);
        }
        object.requests.begin_step();
        self.send(identity, action, op);
        true
    }

    pub(super) fn on_endpoints(&mut self, identity: &Identity, index: usize, outcome: Outcome) {
        let Some((namespace, service)) =
            self.object(identity).and_then(|object| object.target.as_ref()?.calls.get(index))
        else {
            return;
        };
        match outcome {
            Outcome::Listed(slices) if slices.iter().any(|slice| order::has_ready_endpoint(slice)) => {
                self.check_endpoints(identity, index + 1);
            }
            Outcome::Listed(_) => {
                let message = format!("is waiting for an endpoint of its webhook Service {namespace}/{service}");
                self.block(identity, Operation::CheckEndpoints, message, false);
            }
            other => self.fail(identity, Operation::CheckEndpoints, &into_failure(other)),
        }
    }

    /// Reads the StorageClass of each Pending claim once, and repeatedly while the class does not exist.
    pub(super) fn check_storage_classes(&mut self) {
        let objects = self.bundles.get(self.name).into_iter().flat_map(|bundle| &bundle.objects);
        let claims = objects.filter_map(|(identity, object)| {
            let (class, due_at) = object.pending_storage_class().zip(object.readiness.storage_class.due_at)?;
            Some((identity.clone(), class.to_owned(), due_at))
        });
        for (identity, class, due_at) in claims.collect::<Vec<_>>() {
            if let Some(bundle) = self.bundles.get_mut(self.name).filter(|_| due_at > self.now) {
                bundle.timer.wake_at(due_at);
                continue;
            }
            if !self.admit() {
                return;
            }
            self.update_object(&identity, |object| object.readiness.storage_class.due_at = None);
            let kind = GroupKind::of("storage.k8s.io/v1", "StorageClass");
            let class = Identity { kind, namespace: String::new(), name: class };
            let request = Request::Object { bundle: self.name.to_owned(), identity, action: Action::GetStorageClass };
            self.requests.send(&mut self.env, self.bundles, request, Op::Get { identity: class, version: "v1".into() });
        }
    }

    pub(super) fn on_storage_class(&mut self, identity: &Identity, outcome: &Outcome) {
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return };
        let Some(class) = object.pending_storage_class() else { return };
        let (message, delay) = match outcome {
            Outcome::Got(None) => (
                Some(format!("is waiting for StorageClass {class}, which does not exist")),
                Some(limits::UNWATCHED_MILLIS_MIN),
            ),
            Outcome::Got(Some(Live { object: Some(body), .. }))
                if body["volumeBindingMode"] != "WaitForFirstConsumer" =>
            {
                (Some(format!("is waiting for a volume, although StorageClass {class} binds immediately")), None)
            }
            Outcome::Failed(failure) if !failure.reason.is_final() => {
                (object.readiness.storage_class.message.take(), Some(limits::RETRY_MILLIS_MAX))
            }
            _ => (None, None),
        };
        object.readiness.storage_class = StorageClassCheck { message, due_at: delay.map(|delay| self.now + delay) };
    }
}
