//! The list of objects that a bundle deploys to one cluster. It is stored as a body when the hub has lost the variant
//! (`Fleet::lost`).

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::annotations::Prune;
use proto_model::crd::{self, Definition};
use proto_model::{Digest, GroupKind, Identity, object};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The objects that a pair deploys to a cluster, after variables are substituted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identities {
    /// Each object with its prune policy.
    pub objects: BTreeMap<Identity, Prune>,
    /// Whether the objects are orphaned, not deleted, when the bundle is removed.
    pub orphans: bool,
    /// The bundle's default namespace. A spoke's report has neither this nor the CRDs.
    pub namespace: Option<String>,
    pub crds: BTreeMap<Identity, Arc<Crd>>,
}

/// What the guard needs of a CRD's manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crd {
    pub digest: Digest,
    pub definition: Definition,
    /// The value of [`crd::MAY_DROP`].
    may_drop: String,
    is_create_only: bool,
    is_cluster_scoped: bool,
}

impl Crd {
    #[must_use]
    pub fn of(digest: Digest, manifest: &Json) -> Self {
        Self {
            digest,
            definition: Definition::of(manifest),
            may_drop: object::annotation(manifest, crd::MAY_DROP).unwrap_or_default().to_owned(),
            is_create_only: proto_model::ObjectPolicy::read_live(manifest).create_only,
            is_cluster_scoped: manifest["spec"]["scope"] == "Cluster",
        }
    }

    /// The kind that it defines, if that is cluster-scoped.
    #[must_use]
    pub fn cluster_scoped_kind(&self) -> Option<GroupKind> {
        self.is_cluster_scoped.then(|| self.definition.kind.clone())
    }

    /// The fields and versions that an update to `next` removes without Git naming them.
    pub(super) fn dropped_by(&self, next: &Self) -> Vec<String> {
        if self.digest == next.digest || next.is_create_only {
            return Vec::new();
        }
        let mut dropped = self.definition.missing_in(&next.definition);
        dropped.retain(|path| !crd::covers(&next.may_drop, path));
        dropped
    }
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
        Some(Self { objects: objects.into_iter().collect(), orphans, ..Self::default() })
    }

    /// Whether these objects need a Namespace or CRD that `earlier` declared.
    pub(super) fn need(&self, shared: &Identity, earlier: &Self) -> bool {
        if shared.kind.is("", "Namespace") {
            return self.namespace.as_ref() == Some(&shared.name)
                || self.objects.keys().any(|object| object.namespace == shared.name);
        }
        earlier.crds.get(shared).is_some_and(|crd| self.objects.keys().any(|object| object.kind == crd.definition.kind))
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
        Self { objects: all.into_iter().map(|one| (one, Prune::default())).collect(), ..Self::default() }
    }
}
