//! Compares several bundles as if they were one, so that an object which moves between them shows as changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::hook::Event;
use proto_model::{Digest, Variables, Variant};

use super::{Changes, ReadBody, Transition, compare};

/// Like [`compare`], where a cluster can have one transition for each bundle. The first has the settings that count.
#[must_use]
pub fn compare_together(transitions: &[Transition], event: Event, read: ReadBody<'_>) -> Changes {
    let mut sides: BTreeMap<u32, [Vec<Pair>; 2]> = BTreeMap::new();
    for Transition { cluster, before, after } in transitions {
        let [old, new] = sides.entry(*cluster).or_default();
        old.extend(before);
        new.extend(after);
    }
    let mut merger = Merger { read, variants: BTreeMap::new(), bodies: BTreeMap::new() };
    let merge = |(cluster, [old, new]): (u32, [Vec<Pair>; 2])| Transition {
        cluster,
        before: merger.pair(&old),
        after: merger.pair(&new),
    };
    let merged = Vec::from_iter(sides.into_iter().map(merge));
    compare(&merged, event, &|digest| merger.bodies.get(digest).cloned().or_else(|| read(digest)))
}

struct Merger<'a> {
    read: ReadBody<'a>,
    /// By their parts.
    variants: BTreeMap<Vec<Digest>, Digest>,
    bodies: BTreeMap<Digest, Arc<[u8]>>,
}

impl Merger<'_> {
    /// What cannot be merged gets a digest without a body, so that the comparison is incomplete.
    fn pair(&mut self, parts: &[Pair]) -> Option<Pair> {
        if parts.len() < 2 {
            return parts.first().copied();
        }
        let variants = Vec::from_iter(parts.iter().map(|part| part.variant));
        let variant = match self.variants.get(&variants) {
            Some(known) => *known,
            None => {
                let merged = self.variant(&variants).map(|variant| self.store(variant.encode())).unwrap_or_default();
                *self.variants.entry(variants).or_insert(merged)
            }
        };
        Some(match self.variables(parts) {
            Some(table) => Pair { variant, variables: self.store(table.encode()) },
            None => Pair { variant: Digest::default(), variables: Variables::default().digest() },
        })
    }

    fn variant(&self, parts: &[Digest]) -> Option<Variant> {
        let mut parts = parts.iter().map(|digest| Variant::decode(&(self.read)(digest)?).ok());
        let mut merged = parts.next()??;
        for part in parts {
            let Variant { settings, objects } = part?;
            merged.objects.extend(objects);
            merged.settings.binds.extend(settings.binds);
        }
        Some(merged)
    }

    /// `None` if two bundles give one variable different values.
    fn variables(&self, parts: &[Pair]) -> Option<Variables> {
        let mut merged = Variables::default();
        for part in parts.iter().filter(|part| part.has_variables()) {
            for (name, value) in Variables::decode(&(self.read)(&part.variables)?).ok()?.0 {
                if *merged.0.entry(name).or_insert_with(|| value.clone()) != value {
                    return None;
                }
            }
        }
        Some(merged)
    }

    fn store(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.bodies.insert(digest, body.into());
        digest
    }
}
