//! Tells host spokes from Kubernetes spokes.
//!
//! **Invariant:** a spoke's own report never changes its labels, and so never changes which bundles target it.

use hub_desired::source::backend_label::{BACKEND_LABEL, labelled_backend};
use proto_model::ansible::Backend;

use super::Cluster;

impl Cluster {
    /// One of [`Self::labels`].
    #[must_use]
    pub fn label(&self, key: &str) -> Option<&String> {
        self.declared.as_ref().and_then(|labels| labels.get(key)).or_else(|| self.token_labels.get(key))
    }

    /// The backend of its spoke; `None` until one has connected.
    #[must_use]
    pub fn reported_backend(&self) -> Option<Backend> {
        self.uid.as_ref().map(|_| self.spoke_backend)
    }

    /// The backend of its spoke or, until one has connected, the one that its label announces.
    #[must_use]
    pub fn backend(&self) -> Backend {
        self.reported_backend().unwrap_or_else(|| labelled_backend(self.label(BACKEND_LABEL)))
    }
}
