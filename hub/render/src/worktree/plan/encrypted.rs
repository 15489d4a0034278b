//! Lists the encrypted values whose ciphertext differs between two trees. It needs no key.

use std::collections::{BTreeMap, BTreeSet};

use super::{ChangeKind, Worktree};
use crate::rendered::EncryptedValues;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptedChange {
    /// The bundle's full name.
    pub bundle: String,
    pub file: String,
    /// The value's JSON pointer; `/` for a file that is encrypted as a whole.
    pub path: String,
    /// `Added`, `Changed` or `Removed`.
    pub kind: ChangeKind,
    /// Whether every ciphertext of the file is new, as after `sops rotate`. The value may then be the same.
    pub is_reencrypted: bool,
}

/// The changes of one bundle.
pub(super) fn changes(before: &Worktree, after: &Worktree, bundle: &str) -> Vec<EncryptedChange> {
    let (old_files, new_files, none) = (files(before, bundle), files(after, bundle), EncryptedValues::new());
    let mut changes = Vec::new();
    for file in old_files.keys().chain(new_files.keys()).collect::<BTreeSet<_>>() {
        let [old, new] = [&old_files, &new_files].map(|files| files.get(file).copied().unwrap_or(&none));
        let is_reencrypted = old.iter().all(|(path, digest)| new.get(path) != Some(digest));
        for path in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let kind = match (old.get(path), new.get(path)) {
                (was, now) if was == now => continue,
                (None, _) => ChangeKind::Added,
                (_, None) => ChangeKind::Removed,
                _ => ChangeKind::Changed,
            };
            let (bundle, file, path) = (bundle.to_owned(), (*file).to_owned(), path.clone());
            let is_reencrypted = is_reencrypted && kind == ChangeKind::Changed;
            changes.push(EncryptedChange { bundle, file, path, kind, is_reencrypted });
        }
    }
    changes
}

fn files<'a>(tree: &'a Worktree, bundle: &str) -> BTreeMap<&'a str, &'a EncryptedValues> {
    let renderings = tree.encrypted.get(bundle).into_iter().flatten();
    renderings.map(|(file, values)| (file.as_str(), values)).collect()
}
