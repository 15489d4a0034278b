//! Sends the live fields that were requested on one stream, when they change and at a limited rate.

use std::collections::BTreeMap;

use proto_model::delta::ToHub;
use proto_model::live_fields::{FieldReport, Reading};

use crate::backend::Backend;
use crate::context::Context;
use crate::effect::Effect;
use crate::limits;

#[derive(Debug, Default)]
pub(super) struct FieldSender(BTreeMap<String, Sent>);

#[derive(Debug, Default)]
struct Sent {
    /// Empty until the last request has been answered.
    readings: Vec<Reading>,
    may_differ: bool,
    not_before: u64,
}

impl FieldSender {
    pub(super) fn on_request(&mut self, bundle: String) {
        let sent = self.0.entry(bundle).or_default();
        (sent.readings, sent.may_differ) = (Vec::new(), true);
    }

    pub(super) fn on_change(&mut self, bundle: &str) {
        if let Some(sent) = self.0.get_mut(bundle) {
            sent.may_differ = true;
        }
    }

    pub(super) fn send(&mut self, cx: &mut Context, backend: &dyn Backend) {
        let now = cx.now();
        for (bundle, sent) in self.0.iter_mut().filter(|(_, sent)| sent.may_differ && sent.not_before <= now) {
            sent.may_differ = false;
            let Some(readings) = backend.readings(bundle, now) else { continue };
            if readings.iter().map(|new| &new.value).ne(sent.readings.iter().map(|old| &old.value)) {
                (sent.readings, sent.not_before) = (readings.clone(), now + limits::LIVE_FIELDS_SEND_MILLIS_MIN);
                cx.emit(Effect::Send(ToHub::Fields(FieldReport { bundle: bundle.clone(), readings })));
            }
        }
    }

    pub(super) fn next_wake(&self) -> Option<u64> {
        self.0.values().filter(|sent| sent.may_differ).map(|sent| sent.not_before).min()
    }
}
