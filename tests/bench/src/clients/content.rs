//! The variants and bodies that any client of a process has received. Each is decompressed and verified once.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use proto_model::delta::{BodyPart, VariantPart};
use proto_model::{Digest, Variant};
use proto_wire::compress::decompress;
use proto_wire::limits;
use serde_json::Value as Json;

#[derive(Default)]
pub(super) struct Content {
    bytes: BTreeMap<Digest, Vec<u8>>,
    variants: BTreeMap<Digest, BTreeSet<Digest>>,
    bodies: BTreeMap<Digest, Json>,
}

impl Content {
    pub(super) fn add_variant(&mut self, part: &VariantPart) -> Result<()> {
        if let Some(bytes) = self.unpack(part.digest, part.base, &part.bytes)? {
            let objects = Variant::decode(bytes)?.objects.into_iter().collect();
            self.variants.insert(part.digest, objects);
        }
        Ok(())
    }

    pub(super) fn add_body(&mut self, part: &BodyPart) -> Result<()> {
        if let Some(bytes) = self.unpack(part.digest, part.base, &part.bytes)? {
            let body = serde_json::from_slice(bytes)?;
            self.bodies.insert(part.digest, body);
        }
        Ok(())
    }

    /// `None` if the part is known already.
    fn unpack(&mut self, digest: Digest, base: Option<Digest>, packed: &[u8]) -> Result<Option<&[u8]>> {
        if self.bytes.contains_key(&digest) {
            return Ok(None);
        }
        let base = base.map(|base| self.bytes.get(&base).context("the base of a part was never sent")).transpose()?;
        let bytes = decompress(packed, base.map(Vec::as_slice), limits::SYNC_BLOB_BYTES_MAX)?;
        ensure!(Digest::of(&bytes) == digest, "part {digest} does not match its digest");
        Ok(Some(self.bytes.entry(digest).or_insert(bytes).as_slice()))
    }

    pub(super) fn objects(&self, variant: Option<Digest>) -> &BTreeSet<Digest> {
        static NONE: BTreeSet<Digest> = BTreeSet::new();
        variant.and_then(|variant| self.variants.get(&variant)).unwrap_or(&NONE)
    }

    /// The variants that have a ConfigMap with this name and value.
    pub(super) fn variants_with(&self, name: &str, value: &str) -> BTreeSet<Digest> {
        let is_wanted = |body: &Json| {
            body["metadata"]["name"] == name
                && body["data"].as_object().is_some_and(|data| data.values().any(|found| found == value))
        };
        let has_it = |objects: &BTreeSet<Digest>| objects.iter().filter_map(|id| self.bodies.get(id)).any(is_wanted);
        self.variants.iter().filter(|(_, objects)| has_it(objects)).map(|(variant, _)| *variant).collect()
    }
}
