//! Batches inventory writes and marks objects as durable when a write succeeds.

use proto_model::{Identity, limits};

use super::bundle_state::{Bundle, Bundles};
use super::queue::WorkQueue;
use super::scheduler::RequestScheduler;
use crate::ledger::Ledger;
use crate::ledger::inventory::Inventory;
use crate::port::Write;

#[derive(Debug, Default)]
pub(super) struct InventoryWriter {
    /// The bundles in the write in flight, each with the objects that it makes durable.
    in_flight: Vec<(String, Vec<Identity>)>,
}

impl InventoryWriter {
    pub(super) fn take_due(
        &mut self,
        bundles: &mut Bundles,
        requests: &RequestScheduler,
        ledger: &Ledger,
        now: u64,
    ) -> Write {
        let mut write = Write::default();
        for (name, bundle) in bundles.iter_mut() {
            if deadline(bundle).is_none_or(|at| now < at && expects_more_changes(bundle, requests.is_throttled(name))) {
                continue;
            }
            self.begin(name, bundle);
            if bundle.objects.is_empty() && !ledger.is_assigned(name) {
                write.deletes.push(Inventory::key(name));
            } else {
                write.puts.push((Inventory::key(name), bundle.inventory().encode(name)));
            }
        }
        write
    }

    pub(super) fn take_all(&mut self, bundles: &mut Bundles) -> Write {
        let mut write = Write::default();
        for (name, bundle) in bundles.iter_mut() {
            self.begin(name, bundle);
            write.puts.push((Inventory::key(name), bundle.inventory().encode(name)));
        }
        write
    }

    fn begin(&mut self, name: &str, bundle: &mut Bundle) {
        bundle.unsaved_since = None;
        let unsaved = bundle.objects.iter().filter(|(_, object)| !object.is_durable);
        self.in_flight.push((name.to_owned(), unsaved.map(|(identity, _)| identity.clone()).collect()));
    }

    pub(super) fn on_written(&mut self, bundles: &mut Bundles, queue: &mut WorkQueue, is_durable: bool, now: u64) {
        for (name, identities) in std::mem::take(&mut self.in_flight) {
            let Some(bundle) = bundles.get_mut(&name) else { continue };
            queue.push(&name);
            if !is_durable {
                bundle.mark_unsaved(now);
                continue;
            }
            for identity in &identities {
                if let Some(object) = bundle.objects.get_mut(identity) {
                    object.is_durable = true;
                }
            }
        }
    }
}

/// The latest time at which the bundle's unsaved inventory is written.
pub(super) fn deadline(bundle: &Bundle) -> Option<u64> {
    bundle.unsaved_since.map(|since| since + limits::INVENTORY_WAIT_MILLIS)
}

fn expects_more_changes(bundle: &Bundle, is_throttled: bool) -> bool {
    // Checked first because this runs in every step and the other checks visit every object.
    if !bundle.queued_steps.is_empty() {
        return true;
    }
    if bundle.has_unsaved_objects() {
        // Unsaved objects are blocked, so wait only for GETs that may find more objects to recreate.
        return bundle.objects.values().any(|object| object.needs_get && object.is_durable && object.target.is_some());
    }
    is_throttled || bundle.has_requests_in_flight()
}
