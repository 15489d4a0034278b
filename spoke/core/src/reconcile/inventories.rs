//! Batches inventory writes and marks objects as durable when a write succeeds.

use proto_model::Identity;

use super::bundle_state::{Bundle, Bundles};
use super::object_state::StoredEntry;
use super::queue::WorkQueue;
use super::scheduler::RequestScheduler;
use crate::ledger::Ledger;
use crate::ledger::inventory::{Inventory, Tracked};
use crate::limits;
use crate::port::Write;

#[derive(Debug, Default)]
pub(super) struct InventoryWriter {
    /// The bundles in the write in flight, each with the records that it makes durable.
    in_flight: Vec<(String, Vec<(Identity, Tracked)>)>,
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
            bundle.write_release(name, &mut write);
            bundle.delete_empty_removed_fields(name, &mut write);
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
            bundle.distrust_stored_release();
            bundle.write_release(name, &mut write);
            bundle.write_removed_fields(name, &mut write);
            write.puts.push((Inventory::key(name), bundle.inventory().encode(name)));
        }
        write
    }

    fn begin(&mut self, name: &str, bundle: &mut Bundle) {
        bundle.unsaved_since = None;
        let unsaved = bundle.objects.iter().filter(|(_, object)| !object.stored.is_current());
        let records = unsaved.map(|(identity, object)| (identity.clone(), object.tracked.clone()));
        self.in_flight.push((name.to_owned(), records.collect()));
    }

    pub(super) fn on_written(&mut self, bundles: &mut Bundles, queue: &mut WorkQueue, is_durable: bool, now: u64) {
        for (name, records) in std::mem::take(&mut self.in_flight) {
            let Some(bundle) = bundles.get_mut(&name) else { continue };
            queue.push(&name);
            if !is_durable {
                bundle.distrust_stored_release();
                bundle.mark_unsaved(now);
                continue;
            }
            for (identity, written) in &records {
                match bundle.objects.get_mut(identity) {
                    Some(object) if object.tracked == *written => object.stored = StoredEntry::CURRENT,
                    // The record changed during the write, for example by an adoption, and needs another one.
                    Some(_) => bundle.mark_unsaved(now),
                    None => {}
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
        return bundle
            .objects
            .values()
            .any(|object| object.requests.needs_get() && object.stored.is_current() && object.target.is_some());
    }
    is_throttled || bundle.has_requests_in_flight()
}

#[cfg(test)]
mod tests {
    use proto_model::GroupKind;

    use super::*;
    use crate::ledger::inventory::PreviousOwner;
    use crate::reconcile::object_state::ObjectState;

    #[test]
    fn record_that_changes_during_a_write_needs_another() {
        let identity = Identity { kind: GroupKind::of("v1", "Secret"), namespace: "shop".into(), name: "a".into() };
        let (mut bundles, mut queue, mut writer) =
            (Bundles::default(), WorkQueue::default(), InventoryWriter::default());
        bundles.entry("main/web".into()).or_default().objects.insert(identity.clone(), ObjectState::default());
        for (is_adopted_meanwhile, is_durable) in [(true, false), (false, true)] {
            assert_eq!(writer.take_all(&mut bundles).puts.len(), 1);
            if let Some(object) = bundles.object_mut("main/web", &identity).filter(|_| is_adopted_meanwhile) {
                object.tracked.previous_owner = Some(PreviousOwner::People);
            }
            writer.on_written(&mut bundles, &mut queue, true, 0);
            assert_eq!(
                bundles.object("main/web", &identity).map(|object| object.stored.is_current()),
                Some(is_durable)
            );
            assert_eq!(bundles.get("main/web").and_then(deadline).is_none(), is_durable);
        }
    }
}
