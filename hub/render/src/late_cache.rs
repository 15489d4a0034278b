//! Keeps the shared renderings of bundles with late variables, so that a new cluster costs at most its own check.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hub_desired::source::catalog::Defect;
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

#[derive(Default)]
pub(crate) struct LateCache {
    /// Each entry has its estimated size.
    shared: Mutex<BTreeMap<Digest, (Shared, usize)>>,
    /// Spares `plan` the checks of a bundle that is the same in both trees.
    passed_checks: Mutex<BTreeSet<Digest>>,
}

impl LateCache {
    pub(crate) fn has_passed(&self, check: &Digest) -> bool {
        self.passed_checks.lock().contains(check)
    }

    pub(crate) fn record_pass(&self, check: Digest) {
        let mut passed = self.passed_checks.lock();
        if passed.len() >= limits::LATE_PASSED_CHECKS_MAX {
            passed.clear();
        }
        passed.insert(check);
    }

    pub(crate) fn get(&self, key: &Digest) -> Option<Shared> {
        self.shared.lock().get(key).map(|(shared, _)| shared.clone())
    }

    pub(crate) fn insert(&self, key: Digest, shared: &Shared) {
        let objects = shared.objects.iter().map(|object| object.node.to_json().to_string().len());
        let bytes: usize = objects.chain(shared.passed.iter().flatten().map(String::len)).sum();
        if bytes > limits::LATE_CACHE_BYTES_MAX {
            return;
        }
        let mut entries = self.shared.lock();
        entries.remove(&key);
        if entries.values().map(|(_, bytes)| bytes).sum::<usize>() + bytes > limits::LATE_CACHE_BYTES_MAX {
            entries.clear();
        }
        entries.insert(key, (shared.clone(), bytes));
    }
}

impl fmt::Debug for LateCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} shared renderings", self.shared.lock().len())
    }
}
