//! Keeps the whole live object for as long as a live field reads it.

use std::sync::Arc;

use serde_json::Value as Json;

use crate::port::Live;

#[derive(Default)]
pub(in crate::reconcile) struct Sample {
    resource_version: String,
    /// `None` if only the metadata of the last observed version was read.
    pub(crate) object: Option<Arc<Json>>,
    /// A GET was requested for that version.
    pub(crate) is_requested: bool,
}

impl Sample {
    /// Returns whether the sample changed.
    pub(crate) fn update(&mut self, live: &Live) -> bool {
        let is_new = self.resource_version != live.resource_version || self.object.is_none() && live.object.is_some();
        if is_new {
            *self = Self {
                resource_version: live.resource_version.clone(),
                object: live.object.clone(),
                is_requested: false,
            };
        }
        is_new
    }
}

impl std::fmt::Debug for Sample {
    // The object may have decrypted values.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sample").finish_non_exhaustive()
    }
}
