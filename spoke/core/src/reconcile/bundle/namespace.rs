//! Creates the bundle's default namespace.

use super::BundleReconciler;
use crate::port::{Op, Outcome, Reason};
use crate::reconcile::admission;
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::request::{Request, into_failure};
use crate::retry_state::{Operation, RetryState};

impl BundleReconciler<'_> {
    pub(super) fn create_namespace(&mut self, namespace: &str) -> bool {
        if !self.admit() {
            return false;
        }
        self.env.trace(self.name, None, "create the namespace", "it does not exist");
        let request = Request::CreateNamespace { bundle: self.name.to_owned() };
        self.requests.send(&mut self.env, self.bundles, request, Op::EnsureNamespace(namespace.to_owned()));
        if let Some(desired) = self.bundle_mut().and_then(Bundle::desired_mut) {
            desired.is_creating_namespace = true;
        }
        true
    }

    pub(in crate::reconcile) fn on_namespace_created(&mut self, outcome: Outcome) {
        let Some(desired) = self.bundles.get_mut(self.name).and_then(Bundle::desired_mut) else { return };
        desired.is_creating_namespace = false;
        let previous = desired.namespace_retry.take();
        if outcome == Outcome::NamespaceReady {
            desired.namespace_exists = true;
            self.discovery.retry_now(self.bundles, self.queue, Reason::NoSuchNamespace, self.now);
        } else {
            let failure = into_failure(outcome);
            let retry =
                RetryState::failed(previous.as_ref(), Operation::CreateNamespace, &failure, self.name, self.now);
            desired.namespace_retry = Some(retry);
            if let Some(bundle) = self.bundle_mut() {
                admission::put_cause_first(bundle, &failure);
            }
        }
    }
}
