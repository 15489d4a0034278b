//! Stores variants, objects and variable tables by digest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::{BundleGoals, Rendering};
use hub_render::Rendered;
use proto_model::{Digest, Variant};

#[derive(Clone, Debug, Default)]
pub struct Bodies(pub BTreeMap<Digest, Arc<[u8]>>);

impl Bodies {
    pub fn add_rendering(&mut self, rendered: Rendered) -> Rendering {
        self.0.extend(rendered.objects.into_iter().map(|object| (object.digest, object.body)));
        Rendering { variant: self.add(rendered.variant.encode()), meta: Arc::new(rendered.meta) }
    }

    /// Stores the variable tables, and the variants that got more settings after their rendering.
    pub fn add_goals(&mut self, goals: &BundleGoals) {
        for checked in goals.checked.values() {
            self.add(checked.variant.encode());
        }
        for (content, _) in &goals.pairs {
            self.add(content.variables.encode());
        }
    }

    #[must_use]
    pub fn variant(&self, digest: &Digest) -> Option<Variant> {
        Variant::decode(self.0.get(digest)?).ok()
    }

    /// Drops all but these bodies and their objects, and returns the digests that remain.
    pub fn collect_garbage(&mut self, mut used: BTreeSet<Digest>) -> BTreeSet<Digest> {
        let variants = Vec::from_iter(used.iter().filter_map(|digest| self.variant(digest)));
        used.extend(variants.into_iter().flat_map(|variant| variant.objects));
        self.0.retain(|digest, _| used.contains(digest));
        used
    }

    fn add(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.0.insert(digest, body.into());
        digest
    }
}
