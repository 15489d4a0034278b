//! Decrypts the Secrets that the hub delivers as SOPS ciphertext.
//!
//! The MAC is verified on the original files, which each Secret carries. Kustomize may since have renamed the Secret or
//! merged several files into it, so its values are matched by their ciphertext.

use std::collections::BTreeMap;

use proto_model::digest::canonical;
use proto_model::encrypted::{APPLY_RULES, FILES_FIELD, VALUE_FIELDS};
use proto_sops::EncryptedFile;
use serde_json::{Value as Json, json};

use crate::age_keys::AgeKeys;
use crate::ledger::pack::Content;
use crate::object::secret;

/// Decrypts the Secrets of one bundle, each file once.
pub(crate) struct Decryptor<'a> {
    keys: &'a AgeKeys,
    /// The plaintext of each ciphertext, by the path of its file.
    files: BTreeMap<String, BTreeMap<String, String>>,
}

impl<'a> Decryptor<'a> {
    pub(crate) fn new(keys: &'a AgeKeys) -> Self {
        Self { keys, files: BTreeMap::new() }
    }

    /// Returns the decrypted `data` of a Secret, and leaves a fingerprint in its place for the stamp of pod templates.
    /// Returns `None` for an object that is not encrypted. An error never contains plaintext.
    pub(crate) fn take_data(&mut self, manifest: &mut Json) -> Result<Option<Json>, String> {
        let is_secret = manifest["apiVersion"] == "v1" && manifest["kind"] == "Secret";
        let Some(files) = manifest.as_object_mut().filter(|_| is_secret).and_then(|map| map.remove(FILES_FIELD)) else {
            return Ok(None);
        };
        let files: BTreeMap<String, EncryptedFile> = serde_json::from_str(files.as_str().unwrap_or_default())
            .map_err(|_| "cannot be decrypted: its files are in an unknown form; upgrade the spoke".to_owned())?;
        for (path, file) in &files {
            if !self.files.contains_key(path) {
                let values = self.values(file).map_err(|error| format!("cannot be decrypted: {path}: {error}"))?;
                self.files.insert(path.clone(), values);
            }
        }
        for field in VALUE_FIELDS {
            for (key, value) in manifest.get_mut(field).and_then(Json::as_object_mut).into_iter().flatten() {
                let Some(ciphertext) = value.as_str().filter(|text| proto_sops::is_ciphertext(text)) else { continue };
                let plaintext = files.keys().find_map(|path| self.files.get(path)?.get(ciphertext));
                *value = plaintext
                    .ok_or_else(|| format!("cannot be decrypted: {field}.{key} is not UTF-8 text"))?
                    .as_str()
                    .into();
            }
        }
        Ok(swap_for_fingerprint(manifest, self.keys))
    }

    fn values(&self, file: &EncryptedFile) -> Result<BTreeMap<String, String>, proto_sops::Error> {
        let plaintext = file.decrypt(self.keys.ring())?;
        let pairs = file.ciphertexts().into_iter().zip(plaintext.secrets());
        Ok(pairs.filter_map(|(ciphertext, value)| Some((ciphertext.to_owned(), value.text()?.into()))).collect())
    }
}

/// Returns a Secret's `data`, if it has any, and leaves a keyed digest in its place.
pub(crate) fn swap_for_fingerprint(manifest: &mut Json, keys: &AgeKeys) -> Option<Json> {
    secret::encode(manifest);
    let data = manifest.get_mut("data").map(Json::take).filter(|data| !data.is_null())?;
    manifest["data"] = json!({"fingerprint": keys.fingerprint(&canonical(&data)).to_string()});
    Some(data)
}

/// Whether a change of the keys can change the bundle's desired state.
pub(crate) fn has_encrypted(content: &Content) -> bool {
    let field = format!("\"{FILES_FIELD}\":");
    let mut bodies = content.variant().objects.iter().filter_map(|digest| content.body(digest));
    content.variant().settings.apply_rules >= APPLY_RULES
        && bodies.any(|body| std::str::from_utf8(body).is_ok_and(|text| text.contains(&field)))
}
