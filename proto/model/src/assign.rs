//! Assignments, which define what a cluster must run, and the fence that protects them from stale hubs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::revert::RevertPermit;
use crate::stored::is_default;
use crate::{Digest, GroupKind, Identity, Variables};

/// Orders the updates that a hub sends to a cluster. A given fence always identifies the same content,
/// except that a spoke keeps the entry it has for a bundle that a freeze holds back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fence {
    /// 32 hexadecimal digits.
    pub hub_id: String,
    /// Increases only when a hub is restored or force-recovered.
    pub epoch: u64,
    /// Increases when the cluster registered under a name is replaced.
    pub incarnation: u64,
    /// Increases by one with each change to the cluster's assignments.
    pub generation: u64,
}

/// The reason a spoke rejects an update from a hub.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    #[error("update is from hub {theirs}, but this cluster belongs to hub {ours}")]
    OtherHub { ours: String, theirs: String },
    #[error("stale update: {field} {theirs} is older than this cluster's current {field} {ours}")]
    Older {
        /// `epoch`, `incarnation` or `generation`.
        field: &'static str,
        ours: u64,
        theirs: u64,
    },
    #[error("generation {0} differs from the content that this cluster already stored for that generation")]
    OtherContent(u64),
}

impl Fence {
    /// Checks that a spoke at this fence may accept `next`. `same_content` is true if the content sent with `next`
    /// equals the stored content.
    pub fn admits(&self, next: &Self, same_content: bool) -> Result<(), FenceError> {
        if self.hub_id.is_empty() {
            return Ok(());
        }
        if self.hub_id != next.hub_id {
            return Err(FenceError::OtherHub { ours: self.hub_id.clone(), theirs: next.hub_id.clone() });
        }
        let pairs = [
            ("epoch", self.epoch, next.epoch),
            ("incarnation", self.incarnation, next.incarnation),
            ("generation", self.generation, next.generation),
        ];
        for (what, ours, theirs) in pairs {
            if theirs < ours {
                return Err(FenceError::Older { field: what, ours, theirs });
            }
            if theirs > ours {
                return Ok(());
            }
        }
        if same_content { Ok(()) } else { Err(FenceError::OtherContent(next.generation)) }
    }
}

/// The deletions that an assignment allows, relative to the previous assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Permit {
    /// Number of objects that may be deleted.
    #[serde(default)]
    pub deletions: u64,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub protected: BTreeSet<GroupKind>,
    /// Whether objects annotated `drover.dev/prune: confirm` may be deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confirmed: bool,
    /// On bundle removal, leave the objects in the cluster without an owner.
    #[serde(default, skip_serializing_if = "is_default")]
    pub orphan: bool,
    /// Lets the spoke undo the assignment by itself, and delete the objects that it created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert: Option<Box<RevertPermit>>,
    /// Objects that a rollback has left behind. They stay until their deletion is approved, and are orphaned with the bundle.
    /// It also holds the entries of [`Self::orphan_object`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub keep: BTreeSet<Identity>,
}

/// Ends the API group of an entry in [`Permit::keep`] that marks another entry as one to orphan. It is a stored format.
const ORPHAN_GROUP_SUFFIX: &str = ".orphan.drover.dev";

fn orphan_entry(object: &Identity) -> Identity {
    let mut entry = object.clone();
    entry.kind.group.push_str(ORPHAN_GROUP_SUFFIX);
    entry
}

impl Permit {
    /// Has the spoke orphan an obsolete object, although the manifest that it applied does not say `prune: keep`.
    ///
    /// Replicas and spokes of 0.5.0 reject a new field, so this adds two entries to [`Self::keep`]: the object, which
    /// every spoke then leaves in place, and a mark that matches no object.
    pub fn orphan_object(&mut self, object: &Identity) {
        self.keep.extend([object.clone(), orphan_entry(object)]);
    }

    /// Whether the object loses its owner and stays, once it is obsolete.
    #[must_use]
    pub fn orphans(&self, object: &Identity) -> bool {
        self.orphan || self.keep.contains(object) && self.keep.contains(&orphan_entry(object))
    }

    /// Removes an object from [`Self::keep`], with its mark.
    pub fn stop_keeping(&mut self, object: &Identity) {
        self.keep.remove(object);
        self.keep.remove(&orphan_entry(object));
    }

    /// The objects among the entries of [`Self::keep`].
    pub fn kept_objects(keep: &BTreeSet<Identity>) -> impl Iterator<Item = &Identity> {
        keep.iter().filter(|entry| !entry.kind.group.ends_with(ORPHAN_GROUP_SUFFIX))
    }

    /// Combines two permits, adding up their deletion counts. The terms of a revert and the kept objects stay those of `self`.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        Self {
            deletions: self.deletions.saturating_add(other.deletions),
            protected: self.protected.union(&other.protected).cloned().collect(),
            confirmed: self.confirmed || other.confirmed,
            orphan: self.orphan || other.orphan,
            revert: self.revert.clone(),
            keep: self.keep.clone(),
        }
    }
}

/// Whether deleting an object of this kind also deletes data, machines or other objects. A permit must list each such kind.
#[must_use]
pub fn is_protected(kind: &GroupKind) -> bool {
    kind.is_shared()
        || kind.is("", "PersistentVolumeClaim")
        || crate::protected_kinds::stands_for_machines_or_data(kind)
}

/// The rule versions that an assignment requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RuleVersions {
    pub binding: u32,
    pub ordering: u32,
    pub health: u32,
}

/// Frozen, because it is part of every assignment's digest and spokes reject a higher one. New behaviour raises
/// [`APPLY_RULES`](crate::variant::APPLY_RULES) instead.
pub const RULES: RuleVersions = RuleVersions { binding: 1, ordering: 1, health: 1 };

impl RuleVersions {
    /// Whether a spoke with these versions can run an assignment that requires `required`.
    #[must_use]
    pub fn supports(&self, required: &Self) -> bool {
        self.binding >= required.binding && self.ordering >= required.ordering && self.health >= required.health
    }
}

/// The desired state of one bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    pub variant: Digest,
    pub variables: Variables,
    pub permit: Permit,
    pub rules: RuleVersions,
}

impl Assignment {
    /// Whether both have the same variant and variables, whatever they permit.
    #[must_use]
    pub fn runs_same_as(&self, other: &Self) -> bool {
        self.variant == other.variant && self.variables == other.variables
    }

    /// Two assignments have the same content exactly when their digests are equal.
    #[must_use]
    pub fn digest(&self) -> Digest {
        // Serializing plain maps to memory cannot fail.
        Digest::of(&serde_json::to_vec(self).unwrap_or_default())
    }
}

/// A cluster's instruction for one bundle: run it or remove it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Entry {
    Run(Assignment),
    /// Remove the bundle within the permit. The entry is kept until the spoke reports the removal as complete.
    Remove(Permit),
}

impl Entry {
    /// `None` for a removal.
    #[must_use]
    pub fn assignment(&self) -> Option<&Assignment> {
        if let Self::Run(assignment) = self { Some(assignment) } else { None }
    }

    #[must_use]
    pub fn digest(&self) -> Digest {
        match self {
            Self::Run(assignment) => assignment.digest(),
            Self::Remove(permit) => Digest::of_parts([&b"remove"[..], &serde_json::to_vec(permit).unwrap_or_default()]),
        }
    }
}

/// The root digest of a cluster's entries: each bundle name, in order, followed by the digest of its entry.
#[must_use]
pub fn root(entries: &BTreeMap<String, Digest>) -> Digest {
    root_of(entries.iter().map(|(name, digest)| (name.as_str(), digest)))
}

/// Like [`root`], for entries that are already sorted by bundle name.
#[must_use]
pub fn root_of<'a>(entries: impl Iterator<Item = (&'a str, &'a Digest)>) -> Digest {
    Digest::of_parts(entries.flat_map(|(name, digest)| [name.as_bytes(), &digest.0[..]]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fence(epoch: u64, incarnation: u64, generation: u64) -> Fence {
        Fence { hub_id: "h".into(), epoch, incarnation, generation }
    }

    #[test]
    fn fence_only_advances() {
        let current = fence(1, 1, 7);
        assert_eq!(current.admits(&fence(1, 1, 8), false), Ok(()));
        assert_eq!(current.admits(&fence(2, 1, 1), false), Ok(()));
        assert_eq!(current.admits(&fence(1, 2, 1), false), Ok(()));
        assert_eq!(current.admits(&fence(1, 1, 7), true), Ok(()));
        assert_eq!(current.admits(&fence(1, 1, 7), false), Err(FenceError::OtherContent(7)));
        assert!(matches!(current.admits(&fence(1, 1, 6), false), Err(FenceError::Older { field: "generation", .. })));
        assert!(matches!(current.admits(&fence(0, 2, 9), false), Err(FenceError::Older { field: "epoch", .. })));
    }

    #[test]
    fn rejects_another_hub() {
        let next = Fence { hub_id: "x".into(), ..fence(9, 9, 9) };
        assert!(matches!(fence(1, 1, 1).admits(&next, false), Err(FenceError::OtherHub { .. })));
        assert_eq!(Fence::default().admits(&next, false), Ok(()));
    }
}
