//! The parts of the spoke that a backend may use. The only backend is the Kubernetes [`Reconciler`](crate::reconcile::Reconciler).

use crate::context::Context;
use crate::ledger_store::LedgerStore;
use crate::lifecycle::Lifecycle;
use crate::port::event::EventSubject;
use crate::status::publisher::StatusPublisher;
use crate::status::recorder::{EventReason, EventRecorder};

/// Borrowed for one call. A backend can emit effects and status, but cannot change the ledger or the lifecycle.
pub(crate) struct Env<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) lifecycle: &'a Lifecycle,
    pub(crate) store: &'a LedgerStore,
    pub(crate) recorder: &'a mut EventRecorder,
    pub(crate) publisher: &'a mut StatusPublisher,
}

impl Env<'_> {
    pub(crate) fn reborrow(&mut self) -> Env<'_> {
        let Self { cx, lifecycle, store, recorder, publisher } = self;
        Env { cx, lifecycle, store, recorder, publisher }
    }

    pub(crate) fn record_event(&mut self, about: EventSubject, bundle: &str, reason: EventReason, message: &str) {
        self.recorder.record(self.cx, self.lifecycle, about, bundle, reason, message);
    }
}
