//! Read-only accessors of the in-memory cluster, for tests and tools.

use proto_model::Identity;
use serde_json::Value as Json;
use spoke_core::port::{Failure, Kind, Live};

use crate::state::{State, Stored, live};

impl State {
    /// An object as the API would return it.
    #[must_use]
    pub fn object(&self, identity: &Identity) -> Option<Json> {
        self.objects.get(identity).map(Stored::json)
    }

    pub fn identities(&self) -> impl Iterator<Item = &Identity> {
        self.objects.keys()
    }

    /// Whether an object has the owner label.
    #[must_use]
    pub fn is_owned(&self, identity: &Identity) -> bool {
        self.objects.get(identity).is_some_and(|stored| stored.labelled)
    }

    /// The metadata of all objects of a kind that have the owner label.
    ///
    /// # Errors
    /// The kind is not served, or the server is unreachable.
    pub fn owned(&self, kind: &Kind) -> Result<Vec<Live>, Failure> {
        if !self.reachable {
            return Err(crate::fault::unreachable());
        }
        let resolved = self.resolve(kind)?;
        let labelled = self.of_kind(&kind.kind).filter(|(_, stored)| stored.labelled);
        Ok(labelled.map(|(_, stored)| live(&resolved.kind, stored, false)).collect())
    }
}
