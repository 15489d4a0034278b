//! Assembles a delta from its header and the variants and bodies that follow, and verifies each part against its
//! digest.
//!
//! Errors are the text of the Nack to the hub. A rejected delta changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::assign::{Entry, RULES};
use proto_model::delta::{BodyPart, Delta, VariantPart};
use proto_model::protocol_text::SPOKE_TOO_OLD;
use proto_model::variant::APPLY_RULES;
use proto_model::{Digest, Fence, Object, Variant, limits};

use crate::ledger::pack::Content;
use crate::ledger::{self, Ledger};
pub use crate::session::received::Contents;
use crate::session::received::Received;
use crate::session::unpack::unpack;

/// A complete, verified delta, ready to be written to the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The new ledger root.
    pub ledger: Ledger,
    /// The content of each bundle whose variant is new or changed.
    pub fresh: Contents,
    /// Bundles whose entry is new or changed.
    pub set: BTreeSet<String>,
    /// Bundles to drop from the ledger.
    pub forget: Vec<String>,
}

/// A delta whose parts are still arriving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inbox {
    delta: Delta,
    received: Received,
    missing_variants: BTreeSet<Digest>,
    missing_bodies: BTreeSet<Digest>,
    // Parts that failed to decompress against their base once. A second failure is an error.
    base_mismatches: BTreeSet<Digest>,
}

impl Inbox {
    #[must_use]
    pub fn fence(&self) -> &Fence {
        &self.delta.fence
    }

    /// Validates a delta's header against the ledger; `None` if the ledger already contains the delta.
    pub fn open(delta: Delta, ledger: &Ledger, contents: &Contents) -> Result<Option<Self>, String> {
        Self::resume(delta, Received::default(), ledger, contents)
    }

    /// Like [`Self::open`], with the parts from [`Self::interrupt`]. They may belong to another delta.
    pub fn resume(
        delta: Delta,
        received: Received,
        ledger: &Ledger,
        contents: &Contents,
    ) -> Result<Option<Self>, String> {
        let root = ledger.root();
        let is_same = delta.root == root || Some(delta.root) == ledger.root_with_lost();
        ledger.fence.admits(&delta.fence, is_same).map_err(|error| error.to_string())?;
        if delta.fence.hub_id.is_empty() {
            return Err("the delta has no hub id".into());
        }
        if delta.fence == ledger.fence && delta.root == root {
            return Ok(None);
        }
        if delta.base != root {
            return Err(format!(
                "the delta is based on root {}, but this cluster's ledger has root {}",
                delta.base.short(),
                root.short()
            ));
        }
        let mut inbox = Self {
            delta,
            received,
            missing_variants: BTreeSet::new(),
            missing_bodies: BTreeSet::new(),
            base_mismatches: BTreeSet::new(),
        };
        inbox.check_entries(ledger)?;
        inbox.find_missing_parts(contents);
        Ok(Some(inbox))
    }

    /// Abandons the delta and returns the parts that are worth keeping for the next one.
    #[must_use]
    pub fn interrupt(mut self, contents: &Contents) -> Received {
        let wanted = self.delta.set.into_iter().filter_map(|(name, entry)| Some((name, ledger::variant(&entry)?)));
        let is_new = |(name, digest): &(String, Digest)| contents.get(name).map(Content::digest) != Some(*digest);
        self.received.retain(wanted.filter(is_new), contents);
        self.received
    }

    #[must_use]
    pub fn generation(&self) -> u64 {
        self.delta.fence.generation
    }

    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing_variants.is_empty() && self.missing_bodies.is_empty()
    }

    /// Whether every missing part has arrived with an unusable base, so that none is still on its way.
    #[must_use]
    pub fn awaits_only_retries(&self) -> bool {
        self.missing_variants.is_subset(&self.base_mismatches) && self.missing_bodies.is_subset(&self.base_mismatches)
    }

    /// The missing variants and bodies, at most [`limits::SYNC_NEED_DIGESTS_MAX`] digests in total.
    #[must_use]
    pub fn missing(&self) -> (Vec<Digest>, Vec<Digest>) {
        let cap = limits::SYNC_NEED_DIGESTS_MAX;
        let variants: Vec<Digest> = self.missing_variants.iter().take(cap).copied().collect();
        let bodies = self.missing_bodies.iter().take(cap - variants.len()).copied().collect();
        (variants, bodies)
    }

    /// Adds a variant. One that the delta does not need is ignored.
    pub fn take_variant(&mut self, part: &VariantPart, contents: &Contents) -> Result<(), String> {
        if !self.missing_variants.contains(&part.digest) {
            return Ok(());
        }
        let base = match part.base {
            None => Some(Vec::new()),
            Some(base) => self.received.variant(&base, contents).map(Variant::encode),
        };
        let label = format!("variant {}", part.digest.short());
        let Some(bytes) = self.unpacked(&label, part.digest, &part.bytes, base.as_deref())? else {
            return Ok(());
        };
        let variant = Variant::decode(&bytes).map_err(|error| {
            format!("{SPOKE_TOO_OLD}: {label} has a setting that this version does not support: {error}")
        })?;
        if variant.settings.apply_rules > APPLY_RULES {
            let needed = variant.settings.apply_rules;
            return Err(format!(
                "{SPOKE_TOO_OLD}: {label} needs apply rules {needed}, but this spoke supports {APPLY_RULES}; \
                     upgrade the spoke"
            ));
        }
        if variant.objects.len() > limits::VARIANT_OBJECTS_MAX {
            return Err(format!("{label} has too many objects ({})", variant.objects.len()));
        }
        self.missing_variants.remove(&part.digest);
        self.received.add_variant(part.digest, variant, bytes.len());
        self.find_missing_parts_of(part.digest, contents);
        Ok(())
    }

    /// Adds a body. One that the delta does not need is ignored, unless it may belong to a variant that has yet to
    /// arrive.
    pub fn take_body(&mut self, part: &BodyPart, contents: &Contents) -> Result<(), String> {
        let is_early = !self.missing_variants.is_empty() && self.received.body(&part.digest, contents).is_none();
        if !self.missing_bodies.contains(&part.digest) && !is_early {
            return Ok(());
        }
        let base = match part.base {
            None => Some(Arc::from([])),
            Some(base) => self.received.body(&base, contents).cloned(),
        };
        let label = format!("object {}", part.digest.short());
        let Some(bytes) = self.unpacked(&label, part.digest, &part.bytes, base.as_deref())? else {
            return Ok(());
        };
        let object = Object::from_body(bytes).map_err(|error| format!("{label} {error}"))?;
        self.missing_bodies.remove(&part.digest);
        self.received.add_body(part.digest, object.body);
        Ok(())
    }

    /// Builds the ledger change. Fails if a part is missing.
    pub fn close(self, ledger: &Ledger, contents: &Contents) -> Result<Change, String> {
        let mut fresh = BTreeMap::new();
        for (name, entry) in &self.delta.set {
            let Some(digest) = ledger::variant(entry) else {
                continue;
            };
            if contents.get(name).is_some_and(|content| content.digest() == digest) {
                continue;
            }
            let variant = self.received.variant(&digest, contents).cloned();
            let variant = variant.ok_or_else(|| format!("variant {} is missing", digest.short()))?;
            let content = Content::new(variant, |digest| self.received.body(digest, contents).cloned());
            let content = content.map_err(|digest| format!("object {} is missing", digest.short()))?;
            fresh.insert(name.clone(), content);
        }
        Ok(Change {
            ledger: Ledger {
                fence: self.delta.fence.clone(),
                fence_mac: self.delta.fence_mac.clone(),
                session_token: ledger.session_token.clone(),
                cluster_uid: ledger.cluster_uid.clone(),
                entries: entries_after(&self.delta, ledger),
                trials: BTreeMap::new(),
                lost: BTreeMap::new(),
                suspensions: ledger.suspensions.clone(),
                has_complete_inventories: ledger.has_complete_inventories,
                hub_suspensions: ledger.hub_suspensions.clone(),
            },
            fresh,
            set: self.delta.set.keys().cloned().collect(),
            forget: self.delta.forget,
        })
    }

    fn check_entries(&self, ledger: &Ledger) -> Result<(), String> {
        for (name, entry) in &self.delta.set {
            proto_model::name::check_full_bundle(name).map_err(|error| error.to_string())?;
            if let Entry::Run(assignment) = entry
                && !RULES.supports(&assignment.rules)
            {
                return Err(format!(
                    "{SPOKE_TOO_OLD}: bundle {name} needs rules {:?}, but this spoke supports {RULES:?}; \
                         upgrade the spoke",
                    assignment.rules
                ));
            }
        }
        let after = entries_after(&self.delta, ledger);
        if after.len() > limits::BUNDLES_PER_CLUSTER_MAX {
            return Err(format!("too many bundles for one cluster ({})", after.len()));
        }
        let root = ledger::root(&after);
        if root != self.delta.root {
            return Err(format!(
                "the delta produces root {}, but its header declares {}",
                root.short(),
                self.delta.root.short()
            ));
        }
        Ok(())
    }

    fn find_missing_parts(&mut self, contents: &Contents) {
        let stored: BTreeSet<Digest> = contents.values().map(Content::digest).collect();
        let needed: BTreeSet<Digest> = self.delta.set.values().filter_map(ledger::variant).collect();
        // A stored variant is complete, so its bodies are stored too.
        for digest in needed.difference(&stored) {
            self.find_missing_parts_of(*digest, contents);
        }
    }

    fn find_missing_parts_of(&mut self, digest: Digest, contents: &Contents) {
        let Some(variant) = self.received.variant(&digest, contents) else {
            self.missing_variants.insert(digest);
            return;
        };
        let is_missing = |body: &&Digest| self.received.body(body, contents).is_none();
        self.missing_bodies.extend(variant.objects.iter().filter(is_missing));
    }

    /// Decompresses and verifies a part; `None` if it must be requested again without a base.
    fn unpacked(
        &mut self,
        label: &str,
        digest: Digest,
        bytes: &[u8],
        base: Option<&[u8]>,
    ) -> Result<Option<Vec<u8>>, String> {
        let plain = base.map(|base| unpack(bytes, base, limits::SYNC_BLOB_BYTES_MAX));
        let error = match plain {
            Some(Ok(plain)) if Digest::of(&plain) == digest => {
                if self.received.bytes() + plain.len() > limits::DELTA_BYTES_MAX {
                    return Err(format!("the delta is larger than {} bytes", limits::DELTA_BYTES_MAX));
                }
                return Ok(Some(plain));
            }
            Some(Ok(_)) => "does not match its digest".to_owned(),
            Some(Err(error)) => error.to_string(),
            None => "is compressed against a base that this spoke does not have".to_owned(),
        };
        let can_retry = base.is_none_or(|base| !base.is_empty());
        if can_retry && self.base_mismatches.insert(digest) {
            return Ok(None);
        }
        Err(format!("{label} {error}"))
    }
}

fn entries_after(delta: &Delta, ledger: &Ledger) -> BTreeMap<String, Entry> {
    let mut entries = ledger.assigned();
    entries.extend(delta.set.clone());
    entries.retain(|name, _| !delta.forget.contains(name));
    entries
}

#[cfg(test)]
mod tests;
