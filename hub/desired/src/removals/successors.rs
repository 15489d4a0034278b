//! Finds the ConfigMaps, Secrets and Jobs that a release replaces with one of another name.
//!
//! Their names differ only in a version or hash: `migrate-v7` and `migrate-v8`, or `web-5h2k9d8fct` and `web-7k4m2h9t6b`.
//! Each new object replaces one old one.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{GroupKind, Identity};

use super::Identities;

/// The letters in Kustomize's hashes.
const KUSTOMIZE_LETTERS: &str = "bcdfghkmt";

pub(super) fn replaced(deleted: &[Identity], before: &Identities, after: &Identities) -> BTreeSet<Identity> {
    if deleted.is_empty() {
        return BTreeSet::new();
    }
    let mut added: BTreeMap<_, usize> = BTreeMap::new();
    for series in after.objects.keys().filter(|id| !before.objects.contains_key(id)).filter_map(series) {
        *added.entry(series).or_default() += 1;
    }
    let mut replaced = BTreeSet::new();
    for id in deleted {
        if let Some(unpaired) = series(id).and_then(|series| added.get_mut(&series)).filter(|count| **count > 0) {
            *unpaired -= 1;
            replaced.insert(id.clone());
        }
    }
    replaced
}

pub(super) fn is_job(id: &Identity) -> bool {
    id.kind.is("batch", "Job")
}

/// Whether the name ends like those that Kustomize derives from the content.
pub(super) fn is_generated(id: &Identity) -> bool {
    !is_job(id) && id.name.rsplit_once('-').is_some_and(|(_, hash)| hash.len() == 10 && is_version(hash))
}

/// What all versions of an object have in common.
#[must_use]
pub fn series(id: &Identity) -> Option<(&GroupKind, &str, String)> {
    if !id.kind.is("", "ConfigMap") && !id.kind.is("", "Secret") && !is_job(id) {
        return None;
    }
    let mut stem = Vec::from_iter(id.name.split(['-', '.']).filter(|word| !is_version(word))).join("-");
    if stem.is_empty() {
        stem = id.name.replace(|c: char| c.is_ascii_digit(), "");
    }
    Some((&id.kind, &id.namespace, stem))
}

fn is_version(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit())
        || word.len() >= 5 && word.chars().all(|c| c.is_ascii_hexdigit() || KUSTOMIZE_LETTERS.contains(c))
}
