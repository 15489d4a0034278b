//! An encrypted file, independent of its format.

use std::convert::Infallible;

use proto_model::encrypted::VALUE_FIELDS;
use serde::{Deserialize, Serialize};

use crate::metadata::{self, Flat, Metadata};
use crate::node::PREFIX;
use crate::rules::Rule;
use crate::{Error, KeyRing, Node, Plaintext, decrypt, flat};

/// One MAC covers all documents of a file, so they stay together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedFile {
    /// Whether `<<` in `documents` is a merge key. It comes first for [`Self::json_has_merge_keys`].
    #[serde(rename = "mergeKeys", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_merge_keys: bool,
    documents: Vec<Node>,
    sops: Metadata,
}

impl EncryptedFile {
    /// Takes the documents of a YAML, JSON or binary file, with their `sops` sections.
    pub fn new(mut documents: Vec<Node>) -> Result<Self, Error> {
        let section = documents.iter().find_map(|document| document.get("sops"));
        let flat = metadata::flatten(section.ok_or_else(|| Error::Malformed("it has no sops section".into()))?);
        for document in &mut documents {
            if document.get("sops").is_some_and(|own| metadata::flatten(own).get("mac") != flat.get("mac")) {
                let cause = "its documents were encrypted separately; decrypt them and encrypt the file as a whole";
                return Err(Error::Malformed(cause.into()));
            }
            if let Node::Map(entries) = document {
                entries.retain(|(key, _)| key != "sops");
            }
        }
        Self::assemble(documents, &flat)
    }

    /// Takes the documents of a YAML file both as written and with their merge keys resolved.
    ///
    /// The merged form is kept if it decrypts too. Every spoke can use it, and it is part of deployed digests.
    pub fn with_merge_keys(written: Vec<Node>, merged: Vec<Node>) -> Result<Self, Error> {
        let written = Self { has_merge_keys: true, ..Self::new(written)? };
        let merged = Self::new(merged).ok().filter(|merged| merged.authenticated() == written.authenticated());
        Ok(merged.unwrap_or(written))
    }

    /// The values that the MAC covers, in order, each with the path that its ciphertext is bound to.
    fn authenticated(&self) -> Vec<(Vec<String>, String)> {
        let mut values = Vec::new();
        for mut document in self.documents.iter().cloned() {
            let Ok(()) = document.visit::<Infallible>(&mut Vec::new(), &mut |path, node| {
                if matches!(node, Node::Encrypted(_)) {
                    values.push((path.to_vec(), node.scalar()));
                } else if node.has_values() && !self.sops.mac_only_encrypted {
                    values.push((Vec::new(), node.scalar()));
                }
                Ok(())
            });
        }
        values
    }

    /// Whether the file whose JSON starts with these bytes must be merged after decryption.
    #[must_use]
    pub fn json_has_merge_keys(start: &[u8]) -> bool {
        start.starts_with(br#"{"mergeKeys":true"#)
    }

    pub fn from_dotenv(text: &str) -> Result<Self, Error> {
        let (document, flat) = flat::read_dotenv(text)?;
        Self::assemble(vec![document], &flat)
    }

    pub fn from_ini(text: &str) -> Result<Self, Error> {
        Self::new(vec![flat::read_ini(text)?])
    }

    fn assemble(mut documents: Vec<Node>, flat: &Flat) -> Result<Self, Error> {
        let sops = Metadata::read(flat)?;
        let rule = Rule::read(flat);
        for document in &mut documents {
            document.remove_comments();
            document.visit(&mut Vec::new(), &mut |path, node| {
                let is_ciphertext = node.text().is_some_and(|text| text.starts_with(PREFIX));
                // SOPS leaves nulls and empty strings as they are.
                if *node == Node::Null || node.text() == Some("") || !rule.encrypts(path).unwrap_or(is_ciphertext) {
                    return Ok(());
                }
                if !is_ciphertext {
                    return Err(Error::Altered(format!("the value of {:?} is not encrypted", path.join("."))));
                }
                *node = Node::Encrypted(node.scalar());
                Ok(())
            })?;
        }
        Ok(Self { has_merge_keys: false, documents, sops })
    }

    /// The documents without their `sops` sections and comments.
    #[must_use]
    pub fn documents(&self) -> &[Node] {
        &self.documents
    }

    /// The encrypted values, in the order of [`Plaintext::secrets`].
    #[must_use]
    pub fn ciphertexts(&self) -> Vec<&str> {
        self.documents.iter().flat_map(Node::ciphertexts).collect()
    }

    /// The `metadata.namespace` of each document, or item of a List, that has ciphertext.
    #[must_use]
    pub fn namespaces(&self) -> Vec<Option<&str>> {
        fn of(object: &Node) -> Vec<Option<&str>> {
            let mut found = Vec::new();
            for (key, value) in object.entries() {
                match value {
                    Node::List(items) if key == "items" => found.extend(items.iter().flat_map(of)),
                    _ if value.ciphertexts().is_empty() => {}
                    _ => found.push(object.namespace()),
                }
            }
            found
        }
        self.documents.iter().flat_map(of).collect()
    }

    /// Whether the MAC also covers the values that are not encrypted.
    #[must_use]
    pub fn authenticates_plain_values(&self) -> bool {
        !self.sops.mac_only_encrypted
    }

    /// Whether the file has values and none is encrypted. SOPS writes such a file when `encrypted_regex` matches no key.
    #[must_use]
    pub fn encrypts_nothing(&self) -> bool {
        let has_values = |document: &Node| match document.is_secret() {
            true => VALUE_FIELDS.iter().filter_map(|field| document.get(field)).any(Node::has_values),
            false => document.has_values(),
        };
        self.ciphertexts().is_empty() && self.documents.iter().any(has_values)
    }

    /// The `data` or `stringData` of a Secret that the file's rule has missed altogether.
    #[must_use]
    pub fn plain_secret_field(&self) -> Option<&'static str> {
        self.documents.iter().find_map(Node::plain_secret_field)
    }

    /// The age public keys that can decrypt the file, sorted.
    pub fn recipients(&self) -> impl Iterator<Item = &str> {
        self.sops.age.keys().map(String::as_str)
    }

    /// Fails if no age key can decrypt the file. It needs no key.
    pub fn check_supported(&self) -> Result<(), Error> {
        if self.recipients().any(|recipient| recipient.starts_with("age1")) {
            return Ok(());
        }
        let ssh = (!self.sops.age.is_empty()).then_some("an SSH key");
        let services: Vec<&str> = self.sops.other_services.iter().map(String::as_str).chain(ssh).collect();
        Err(Error::UnsupportedKeyService(services.join(" and ")))
    }

    /// Decrypts every value and verifies the MAC.
    pub fn decrypt(&self, keys: &KeyRing) -> Result<Plaintext, Error> {
        self.check_supported()?;
        decrypt::file(self.documents.clone(), &self.sops, keys).map(|plaintext| plaintext.merging(self.has_merge_keys))
    }

    /// The file's structure without a key: an encrypted string becomes `text`, a number 0 and a boolean false.
    #[must_use]
    pub fn with_placeholders(&self, text: &str) -> Plaintext {
        let mut documents = self.documents.clone();
        for document in &mut documents {
            let Ok(()) = document.visit::<Infallible>(&mut Vec::new(), &mut |_, node| {
                if let Node::Encrypted(ciphertext) = node {
                    *node = match ciphertext.rsplit_once(",type:").map(|(_, kind)| kind) {
                        Some("int]" | "float]") => Node::Number("0".into()),
                        Some("bool]") => Node::Bool(false),
                        _ => Node::Text(text.into()),
                    };
                }
                Ok(())
            });
        }
        Plaintext::new(documents, Vec::new()).merging(self.has_merge_keys)
    }
}
