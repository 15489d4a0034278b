//! Keeps the shared renderings of bundles with late variables, so that a new cluster costs at most its own check.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hub_core::source::catalog::Defect;
use parking_lot::Mutex;
use proto_model::Digest;

use crate::limits;
use crate::manifest::document::Manifest;

/// The index of an object, and a JSON pointer in it.
pub(crate) type Field = (usize, String);

/// A rendering with references in place of late values.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) objects: Vec<Manifest>,
    pub(crate) notes: Vec<Defect>,
    /// The checksum annotations that follow late values.
    pub(crate) checksums: BTreeSet<Field>,
    /// The samples that have passed the check.
    pub(crate) passed: BTreeSet<Vec<String>>,
}

/// Each entry has its estimated size.
#[derive(Default)]
pub(crate) struct LateCache(Mutex<BTreeMap<Digest, (Shared, usize)>>);

impl LateCache {
    pub(crate) fn get(&self, key: &Digest) -> Option<Shared> {
        self.0.lock().get(key).map(|(shared, _)| shared.clone())
    }

    pub(crate) fn insert(&self, key: Digest, shared: &Shared) {
        let objects = shared.objects.iter().map(|object| object.node.to_json().to_string().len());
        let bytes: usize = objects.chain(shared.passed.iter().flatten().map(String::len)).sum();
        if bytes > limits::LATE_CACHE_BYTES_MAX {
            return;
        }
        let mut entries = self.0.lock();
        entries.remove(&key);
        if entries.values().map(|(_, bytes)| bytes).sum::<usize>() + bytes > limits::LATE_CACHE_BYTES_MAX {
            entries.clear();
        }
        entries.insert(key, (shared.clone(), bytes));
    }
}

impl fmt::Debug for LateCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} shared renderings", self.0.lock().len())
    }
}
