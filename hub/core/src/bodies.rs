//! Read access to the body store, for the code that looks into variants and their objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::{Digest, Variables};

/// Reads stored content; `None` while it is missing.
pub trait Bodies {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>>;

    fn variable_table(&self, digest: &Digest) -> Option<Arc<Variables>> {
        Variables::decode(&self.body(digest)?).ok().map(Arc::new)
    }
}

impl Bodies for BTreeMap<Digest, Arc<[u8]>> {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.get(digest).cloned()
    }
}
