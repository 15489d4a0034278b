//! The list of objects that a bundle deploys to one cluster. It is stored as a body when the hub has lost the variant
//! (`Fleet::lost`).

use std::collections::BTreeMap;

use proto_model::Identity;
use proto_model::annotations::Prune;
use serde::{Deserialize, Serialize};

/// The objects that a pair deploys to a cluster, after variables are substituted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identities {
    /// Each object with its prune policy.
    pub objects: BTreeMap<Identity, Prune>,
    /// Whether the objects are orphaned, not deleted, when the bundle is removed.
    pub orphans: bool,
}

/// The JSON form in the body store.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    orphans: bool,
    objects: Vec<(Identity, Prune)>,
}

impl Identities {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let objects = self.objects.iter().map(|(identity, prune)| (identity.clone(), *prune)).collect();
        // Serializing plain data to memory cannot fail, and an empty body would not decode.
        serde_json::to_vec(&Stored { orphans: self.orphans, objects }).unwrap_or_default()
    }

    /// `None` unless [`Identities::encode`] wrote the bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let Stored { orphans, objects } = serde_json::from_slice(bytes).ok()?;
        Some(Self { objects: objects.into_iter().collect(), orphans })
    }

    /// Merges the list that another cluster reported for the same content. The result is the union, and an object with
    /// conflicting prune policies needs confirmation before it is deleted.
    pub fn join(&mut self, other: &Self) {
        self.orphans &= other.orphans;
        for (identity, prune) in &other.objects {
            let own = self.objects.entry(identity.clone()).or_insert(*prune);
            if own != prune {
                *own = Prune::Confirm;
            }
        }
    }
}

impl FromIterator<Identity> for Identities {
    /// Gives every object the default prune policy.
    fn from_iter<T: IntoIterator<Item = Identity>>(all: T) -> Self {
        Self { objects: all.into_iter().map(|one| (one, Prune::default())).collect(), orphans: false }
    }
}
