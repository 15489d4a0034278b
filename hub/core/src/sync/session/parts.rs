//! Chooses the variants and bodies to send for one bundle, and the compression base of each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto_model::Digest;
use proto_model::resume::ReceivedVariant;

use super::{Item, Variants};

/// A bundle whose variant changes in a delta.
#[derive(Debug)]
pub(super) struct ChangedBundle {
    pub(super) name: String,
    pub(super) variant: Digest,
    /// The variant in the spoke's ledger.
    pub(super) replaced: Option<Digest>,
}

impl ChangedBundle {
    /// The items for the parts that the spoke lacks. `received` is from an interrupted delta, which may have had another
    /// variant. `sent` has the parts that earlier bundles of this delta have covered, and gets those of this one.
    pub(super) fn parts(
        &self,
        received: Option<&ReceivedVariant>,
        sent: &mut BTreeSet<Digest>,
        variants: &impl Variants,
    ) -> VecDeque<Item> {
        let stored = self.replaced.and_then(|digest| variants.objects(&digest));
        let kept = received.and_then(|received| Some((received, variants.objects(&received.variant)?)));
        let kept_objects = kept.iter().flat_map(|(received, list)| {
            list.iter().enumerate().filter(|(index, _)| received.has_object(*index)).map(|(_, object)| object)
        });
        let (mut held, mut bases) = (BTreeSet::new(), BTreeMap::new());
        // A kept object is newer than the stored one, so it wins as the base.
        for (digest, key) in stored.iter().flat_map(|list| list.iter()).chain(kept_objects) {
            held.insert(*digest);
            bases.insert(key.as_str(), *digest);
        }
        let kept_variant = kept.as_ref().map(|(received, _)| received.variant);
        let base = kept_variant.or(self.replaced.filter(|_| !held.is_empty()));

        let mut items = VecDeque::new();
        if sent.insert(self.variant) && base != Some(self.variant) {
            items.push_back(Item::Variant { digest: self.variant, base });
        }
        for (digest, key) in variants.objects(&self.variant).iter().flat_map(|list| list.iter()) {
            if !held.contains(digest) {
                let base = bases.get(key.as_str()).copied();
                items.extend(sent.insert(*digest).then_some(Item::Body { digest: *digest, base }));
            } else if received.is_some() {
                // Otherwise a later bundle that shares the body would send it again.
                sent.insert(*digest);
            }
        }
        items
    }
}
