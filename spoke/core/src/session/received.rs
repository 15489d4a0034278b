//! Holds the verified parts of a delta that is not complete yet. They outlive the stream, so that the next one
//! continues where it ended.
//!
//! They are only in memory, and nothing is applied or deleted because of them until a complete delta is in the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::resume::{ReceivedVariant, ReceivedVariants};
use proto_model::{Digest, Variant, limits};

use crate::ledger::pack::Content;

/// The spoke's stored variants with their bodies, by bundle.
pub type Contents = BTreeMap<String, Content>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// Each with its encoded size.
    variants: BTreeMap<Digest, (Variant, usize)>,
    bodies: BTreeMap<Digest, Arc<[u8]>>,
    /// For each bundle of the interrupted deltas, the newest variant that arrived or was already stored.
    bundles: BTreeMap<String, Digest>,
    bytes: usize,
}

impl Received {
    /// The uncompressed size of all parts.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add_variant(&mut self, digest: Digest, variant: Variant, bytes: usize) {
        self.bytes += bytes;
        self.variants.insert(digest, (variant, bytes));
    }

    pub(super) fn add_body(&mut self, digest: Digest, body: Arc<[u8]>) {
        self.bytes += body.len();
        self.bodies.insert(digest, body);
    }

    /// Adds stored content that does not run. The hub leaves it out of a delta, so it does not count towards the size.
    pub(super) fn add_spare(&mut self, content: &Content) {
        self.variants.entry(content.digest()).or_insert_with(|| (content.variant().clone(), 0));
        let objects = content.variant().objects.iter();
        self.bodies.extend(objects.filter_map(|digest| Some((*digest, Arc::clone(content.body(digest)?)))));
    }

    /// A variant that was received or is stored.
    pub(super) fn variant<'a>(&'a self, digest: &Digest, contents: &'a Contents) -> Option<&'a Variant> {
        let stored = || contents.values().find(|content| content.digest() == *digest).map(Content::variant);
        self.variants.get(digest).map(|(variant, _)| variant).or_else(stored)
    }

    /// A body that was received or is stored.
    pub(super) fn body<'a>(&'a self, digest: &Digest, contents: &'a Contents) -> Option<&'a Arc<[u8]>> {
        self.bodies.get(digest).or_else(|| contents.values().find_map(|content| content.body(digest)))
    }

    /// Keeps at most one variant for each of the `wanted` bundles, and only the bodies of those variants. So memory does
    /// not grow when the assignments keep changing between disconnects.
    pub(super) fn retain(&mut self, wanted: impl Iterator<Item = (String, Digest)>, contents: &Contents) {
        let newest = |(name, digest): (String, Digest)| {
            let digest =
                self.variant(&digest, contents).map(|_| digest).or_else(|| self.bundles.get(&name).copied())?;
            Some((name, digest))
        };
        self.bundles = wanted.filter_map(newest).collect();
        let variants: BTreeSet<&Digest> = self.bundles.values().collect();
        self.variants.retain(|digest, _| variants.contains(digest));
        let bodies: BTreeSet<&Digest> = self.variants.values().flat_map(|(variant, _)| &variant.objects).collect();
        self.bodies.retain(|digest, _| bodies.contains(digest));
        let sizes = self.variants.values().map(|(_, bytes)| *bytes);
        self.bytes = sizes.chain(self.bodies.values().map(|body| body.len())).sum();
    }

    /// The list for the hub. Bundles beyond the message's size limit are left out, and the hub sends them again.
    pub(super) fn summary(&self, contents: &Contents) -> ReceivedVariants {
        let describe = |(name, digest): (&String, &Digest)| {
            let objects = &self.variant(digest, contents)?.objects;
            let is_missing = objects.iter().map(|object| self.body(object, contents).is_none());
            Some((name.clone(), ReceivedVariant::new(*digest, is_missing)))
        };
        let mut bytes = 0;
        let fits = |(name, one): &(String, ReceivedVariant)| {
            // The digest, and the tags and lengths of the fields.
            bytes += name.len() + one.missing.len() + 48;
            bytes <= limits::SYNC_RESUME_BYTES_MAX
        };
        self.bundles.iter().filter_map(describe).take_while(fits).collect()
    }
}
