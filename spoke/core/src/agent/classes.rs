//! Volume claims that seem to wait for their first consumer: whether they do their class tells, and not the claim. Of one
//! whose class does not exist no volume will ever come.

use proto_model::{GroupKind, Identity, limits};

use super::Agent;
use super::done::Errand;
use super::slot::Slot;
use crate::object::diff::Sight;
use crate::port::{Live, Op, Outcome};

/// What is known of the class of a claim.
#[derive(Debug)]
pub(super) struct Class {
    /// Why it is not the first consumer that the claim waits for, in words. `None`: it is, or nobody can tell.
    waits_for: Option<String>,
    /// When to ask for it, on the monotonic clock; `u64::MAX`: not again, or an answer is awaited.
    ask_at: u64,
}

impl Default for Class {
    fn default() -> Self {
        Self { waits_for: Some("waits for what its StorageClass says".into()), ask_at: 0 }
    }
}

impl Slot {
    fn awaited_class(&self) -> Option<&str> {
        match &self.sight {
            Sight::Live(seen) => seen.assessment.class.as_deref(),
            _ => None,
        }
    }

    /// What a claim waits for that only seems to wait for its first consumer.
    pub(super) fn waits_for_volume(&self) -> Option<&str> {
        self.class.waits_for.as_deref().filter(|_| self.awaited_class().is_some())
    }
}

fn binds_at_once(class: &Live) -> bool {
    class.object.as_ref().is_some_and(|class| class["volumeBindingMode"] != "WaitForFirstConsumer")
}

impl Agent {
    /// Asks for the classes of claims that wait for a consumer: once, and again while one does not exist.
    pub(super) fn mind_classes(&mut self, name: &str) {
        let now = self.now.mono_millis;
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let waits = |(_, slot): &(&Identity, &Slot)| slot.awaited_class().is_some() && slot.class.ask_at < u64::MAX;
        let waiting: Vec<(Identity, u64)> =
            bundle.slots.iter().filter(waits).map(|(identity, slot)| (identity.clone(), slot.class.ask_at)).collect();
        for (identity, ask_at) in waiting {
            if ask_at > now {
                if let Some(bundle) = self.bundles.get_mut(name) {
                    bundle.wake_at(ask_at);
                }
            } else if !self.ask_class(name, identity) {
                return;
            }
        }
    }

    fn ask_class(&mut self, name: &str, identity: Identity) -> bool {
        let Some(class) = self.slot_mut(name, &identity).and_then(|slot| slot.awaited_class().map(str::to_owned))
        else {
            return true;
        };
        let kind = GroupKind::of("storage.k8s.io/v1", "StorageClass");
        let class = Identity { kind, namespace: String::new(), name: class };
        let errand = Errand::Class { bundle: name.to_owned(), identity: identity.clone() };
        let is_started = self.start(name, errand, Op::Get { identity: class, version: "v1".into() });
        if is_started && let Some(slot) = self.slot_mut(name, &identity) {
            slot.class.ask_at = u64::MAX;
        }
        is_started
    }

    pub(super) fn class_told(&mut self, name: &str, identity: &Identity, outcome: &Outcome) {
        let now = self.now.mono_millis;
        let Some(slot) = self.slot_mut(name, identity) else { return };
        let Some(class) = slot.awaited_class() else { return };
        match outcome {
            Outcome::Got(None) => {
                let missing = format!("waits for StorageClass {class}, which does not exist");
                slot.class = Class { waits_for: Some(missing), ask_at: now + limits::UNWATCHED_MILLIS_MIN };
            }
            Outcome::Got(Some(found)) if binds_at_once(found) => {
                let volume = format!("waits for a volume, which StorageClass {class} gives at once or not at all");
                slot.class = Class { waits_for: Some(volume), ask_at: u64::MAX };
            }
            Outcome::Failed(failure) if !failure.reason.is_final() => {
                slot.class.ask_at = now + limits::RETRY_MILLIS_MAX;
            }
            _ => slot.class = Class { waits_for: None, ask_at: u64::MAX },
        }
    }
}
