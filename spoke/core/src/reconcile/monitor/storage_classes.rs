//! Reads the StorageClass of Pending claims.
//!
//! A Pending PersistentVolumeClaim is Healthy only if its StorageClass exists and waits for the first consumer.

use proto_model::{GroupKind, Identity};

use super::Monitor;
use crate::limits;
use crate::port::{Live, Op, Outcome};
use crate::reconcile::object_state::StorageClassCheck;
use crate::reconcile::request::Request;

impl Monitor<'_> {
    /// Reads the StorageClass of each Pending claim once, and repeatedly while the class does not exist.
    pub(in crate::reconcile) fn check_storage_classes(&mut self) {
        let claims = self.bundle.objects.iter().filter_map(|(identity, object)| {
            let (class, due_at) = object.judged().pending_storage_class().zip(object.readiness.storage_class.due_at)?;
            Some((identity.clone(), class.to_owned(), due_at))
        });
        for (identity, class, due_at) in claims.collect::<Vec<_>>() {
            if due_at > self.now {
                self.bundle.timer.wake_at(due_at);
                continue;
            }
            if !self.admit() {
                return;
            }
            if let Some(object) = self.object_mut(&identity) {
                object.readiness.storage_class.due_at = None;
            }
            let kind = GroupKind::of("storage.k8s.io/v1", "StorageClass");
            let class = Identity { kind, namespace: String::new(), name: class };
            let request = Request::StorageClass { bundle: self.name.to_owned(), identity };
            self.send(request, Op::Get { identity: class, version: "v1".into() });
        }
    }

    pub(in crate::reconcile) fn on_storage_class(&mut self, identity: &Identity, outcome: &Outcome) {
        let Some(object) = self.bundle.objects.get_mut(identity) else { return };
        let Some(class) = object.judged().pending_storage_class() else { return };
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
