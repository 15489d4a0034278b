//! Reads the receivers and notifications of the published catalogs, decoding each catalog once.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::state::{Fleet, Source};
use hub_views::notifications::{Declarations, Subscriptions};
use imbl::OrdMap;
use proto_model::Digest;

use crate::ROOT_SOURCE;
use crate::storage::BodyCache;

#[derive(Default)]
pub(super) struct Catalogs {
    by_source: BTreeMap<String, (Digest, Declarations)>,
    /// The last result, if no catalog was missing, with the sources that it is for.
    complete: Option<(OrdMap<String, Source>, Arc<Subscriptions>)>,
}

impl Catalogs {
    /// `None` while the root source's catalog is not available.
    pub(super) fn subscriptions(&mut self, fleet: &Fleet, bodies: &BodyCache) -> Option<Arc<Subscriptions>> {
        if let Some((_, known)) = self.complete.as_ref().filter(|(sources, _)| sources.ptr_eq(fleet.sources())) {
            return Some(Arc::clone(known));
        }
        let (mut before, mut is_complete) = (std::mem::take(&mut self.by_source), true);
        let mut read = |source: &str| {
            let digest = fleet.sources().get(source)?.head.as_ref()?.catalog;
            let declarations = match before.remove(source) {
                Some((known, declarations)) if known == digest => declarations,
                _ => {
                    let catalog = bodies.catalog(&digest);
                    is_complete &= catalog.is_some();
                    Declarations::from(&*catalog?)
                }
            };
            self.by_source.insert(source.to_owned(), (digest, declarations.clone()));
            Some(declarations)
        };
        let root = read(ROOT_SOURCE)?;
        let subscriptions = Arc::new(Subscriptions::new(ROOT_SOURCE, &root, read));
        self.complete = is_complete.then(|| (fleet.sources().clone(), Arc::clone(&subscriptions)));
        Some(subscriptions)
    }
}
