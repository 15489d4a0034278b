//! Bundles that go while others depend on them: an operator stays until the custom resources are gone whose finalizers
//! it handles.

use std::collections::BTreeSet;

use proto_model::ObjectProblem;
use proto_model::assign::Entry;
use proto_model::protocol_text::WAITS_FOR_BUNDLE;

use super::Agent;

impl Agent {
    /// Notes what bundles depended on that go from now on: their content leaves the ledger with the change.
    pub(super) fn note_dependencies(&mut self, changed: &BTreeSet<String>) {
        let now = self.now.mono_millis;
        for (name, entry) in &self.ledger.entries {
            let is_set = changed.contains(name);
            let is_removed = matches!(entry, Entry::Remove(_));
            if is_removed {
                // Whom it waits for may have gone, or come back.
                self.dirty.insert(name.clone());
            }
            let Some(bundle) = self.bundles.get_mut(name).filter(|_| is_set) else { continue };
            let depended_on = match self.contents.get(name) {
                _ if !is_removed => BTreeSet::new(),
                Some(content) => content.variant().settings.depends_on.iter().map(|one| one.bundle.clone()).collect(),
                // Another word about one that goes already.
                None => continue,
            };
            if depended_on != bundle.depended_on {
                bundle.depended_on = depended_on;
                bundle.unsaved(now);
            }
        }
    }

    /// Why a bundle that shall go waits: another one that goes as well depends on it, and still has objects.
    pub(super) fn awaited_dependent(&self, name: &str) -> Option<ObjectProblem> {
        let (other, _) = self.bundles.iter().find(|(other, bundle)| {
            // A namespace or definition may itself wait for what this bundle has in it.
            let has_objects = bundle.slots.keys().any(|identity| !identity.kind.is_shared());
            has_objects && self.went_with(other).contains(name) && !self.leads_to(name, other)
        })?;
        let message = format!("{WAITS_FOR_BUNDLE}{other}, which depends on it, to go first");
        Some(ObjectProblem { object: None, is_final: false, message })
    }

    /// Somebody may wait for a bundle that has nothing left.
    pub(super) fn wake_depended_on(&mut self, name: &str) {
        let Some(bundle) = self.bundles.get(name) else { return };
        if bundle.slots.keys().all(|identity| identity.kind.is_shared()) {
            self.dirty.extend(bundle.depended_on.iter().cloned());
        }
    }

    /// What a bundle that goes depended on.
    fn went_with(&self, name: &str) -> &BTreeSet<String> {
        const NONE: &BTreeSet<String> = &BTreeSet::new();
        let goes = matches!(self.ledger.entries.get(name), Some(Entry::Remove(_)));
        self.bundles.get(name).filter(|_| goes).map_or(NONE, |bundle| &bundle.depended_on)
    }

    /// Whether a bundle depended on another by any way: two that depend on each other wait for nobody.
    fn leads_to(&self, from: &str, to: &str) -> bool {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(name) = next.pop() {
            if name == to {
                return true;
            }
            if seen.insert(name) {
                next.extend(self.went_with(name).iter().map(String::as_str));
            }
        }
        false
    }
}
