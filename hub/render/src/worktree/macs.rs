//! Verifies encrypted files with the user's own keys, before the hub or a spoke refuses them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hub_desired::desired::{Engine, RenderInput};
use hub_desired::source::encrypted;
use proto_model::encrypted::FILES_FIELD;
use proto_sops::{EncryptedFile, Error, KeyRing};

use super::Worktree;
use crate::error::at_file;

impl Worktree {
    /// Adds a defect for each file below `root` that was altered after encryption. Returns the number of files that
    /// these keys cannot verify.
    pub fn verify_macs(&mut self, root: &Path, keys: &KeyRing) -> usize {
        let mut unverified = BTreeSet::new();
        for bundle in self.rendered.keys() {
            for path in self.decrypted_files(bundle) {
                let file = std::fs::read(root.join(&path)).ok().and_then(|bytes| encrypted::read(&bytes)?.ok());
                match file.map(|(_, file)| file.decrypt(keys)) {
                    Some(Err(error @ Error::Altered(_))) => {
                        let defect = at_file(&path, format!("the file cannot be decrypted: {error}"));
                        self.defects.insert(defect.sanitized().with_held_bundle(bundle));
                    }
                    Some(Err(_)) => drop(unverified.insert(path)),
                    Some(Ok(_)) | None => {}
                }
            }
        }
        unverified.len()
    }

    /// The files of a bundle that the hub or a spoke decrypts.
    fn decrypted_files(&self, bundle: &str) -> BTreeSet<String> {
        let on_hub = self.encrypted.get(bundle).into_iter().flat_map(BTreeMap::keys);
        let mut paths: BTreeSet<String> = on_hub.cloned().collect();
        for rendered in self.rendered.get(bundle).into_iter().flat_map(BTreeMap::values) {
            for (object, _) in rendered.objects.iter().zip(&rendered.meta.objects).filter(|(_, meta)| meta.is_encrypted)
            {
                let files: Result<BTreeMap<String, EncryptedFile>, _> =
                    serde_json::from_str(object.manifest()[FILES_FIELD].as_str().unwrap_or_default());
                paths.extend(files.unwrap_or_default().into_keys());
            }
        }
        paths.extend(self.encrypted_vars.get(bundle).into_iter().flatten().cloned());
        paths
    }
}

/// The paths in the source of an input's `encryptedVars`.
pub(super) fn encrypted_vars(input: &RenderInput) -> Vec<String> {
    let (Engine::Ansible(files), Some(playbooks)) = (&input.engine, &input.settings.ansible) else { return Vec::new() };
    files.iter().filter(|file| playbooks.encrypted_vars.contains(&file.path)).map(|file| file.source.clone()).collect()
}
