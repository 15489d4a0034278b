//! Prepares Secrets from files that SOPS encrypted for decryption by the spoke. It needs no key.
//!
//! Ciphertext passes through Kustomize and patches like any other text. Afterwards each Secret gets the original files
//! of its values, because the MAC covers a file as it was written.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted;
use hub_desired::source::yaml::{self, Data, Key, Node};
use proto_model::encrypted::{FILES_FIELD, VALUE_FIELDS};
use proto_sops::{EncryptedFile, is_ciphertext};
use serde_json::Value as Json;

use crate::engine::input::Read;
use crate::manifest::document::Manifest;

struct Source<'a> {
    path: &'a str,
    /// The first `sops` section and its line.
    section: Json,
    line: u32,
    ciphertexts: BTreeSet<String>,
    file: Result<EncryptedFile, proto_sops::Error>,
}

/// Replaces the `sops` section of each manifest. Ciphertext that no spoke would decrypt is left for validation to refuse.
pub(crate) fn attach(input: &RenderInput, read: Read<'_>, manifests: &mut [Manifest], defects: &mut Vec<Defect>) {
    let mut sources = None;
    let mut found = BTreeSet::new();
    for manifest in manifests {
        if manifest.node.get(FILES_FIELD).is_some() {
            let message = format!("{}: {FILES_FIELD} is set by Drover; remove it", manifest.display_name());
            found.insert(manifest.defect([FILES_FIELD], message));
        } else if manifest.node.at(["sops", "mac"]).is_some() || !ciphertexts(&manifest.node).is_empty() {
            let sources = sources.get_or_insert_with(|| read_sources(input, read));
            if let Err(defect) = attach_to(manifest, sources) {
                found.insert(defect);
                // Otherwise validation would report the ciphertext too.
                remove(&mut manifest.node, &["sops", "data", "stringData"]);
            }
        }
    }
    defects.extend(found);
}

fn read_sources<'a>(input: &'a RenderInput, read: Read<'_>) -> Vec<Source<'a>> {
    let source = |path: &'a str| {
        let bytes = read(path).filter(|bytes| std::str::from_utf8(bytes).is_ok_and(|text| text.contains("sops")))?;
        let documents = yaml::read(&bytes).ok()?;
        let file =
            encrypted::from_documents(&bytes, &documents)?.and_then(|file| file.check_supported().map(|()| file));
        let first = documents.iter().find(|document| document.root.get("sops").is_some())?;
        let values = documents.iter().flat_map(|document| ciphertexts(&document.root));
        let ciphertexts = values.map(|(_, text)| text.to_owned()).collect();
        let (section, line) = (first.root.get("sops")?.to_json(), first.root.line_at(["sops"]));
        Some(Source { path, section, line, ciphertexts, file })
    };
    input.files.iter().filter_map(|file| source(&file.path)).collect()
}

fn attach_to(manifest: &mut Manifest, sources: &[Source<'_>]) -> Result<(), Defect> {
    let section = manifest.node.get("sops").map(Node::to_json).unwrap_or_default();
    // A copy of a file keeps the ciphertext of unchanged values, but can have other recipients.
    let rank = |source: &&Source<'_>| {
        (source.path == manifest.file, source.section == section, source.section["mac"] == section["mac"])
    };
    let own = sources.iter().filter(|source| source.section["mac"] == section["mac"]).max_by_key(rank);
    let mut used: Vec<&Source<'_>> = own.into_iter().collect();
    let values = ciphertexts(&manifest.node);
    let is_secret = [("apiVersion", "v1"), ("kind", "Secret")]
        .iter()
        .all(|(field, expected)| manifest.node.get(field).and_then(Node::text) == Some(*expected));
    let object = manifest.display_name();
    for (field, text) in &values {
        let Some(source) = sources.iter().filter(|source| source.ciphertexts.contains(*text)).max_by_key(rank) else {
            return Ok(());
        };
        let problem = if !is_secret {
            "is encrypted, but spokes decrypt only Secrets; move the value to a Secret, or the object to a file that \
             is not encrypted"
        } else if !text.ends_with(",type:str]") {
            "must be a string; quote it with `sops edit`"
        } else {
            used.push(source);
            continue;
        };
        return Err(Defect::new(source.path, 0, format!("{object}: {field} {problem}")));
    }
    let mut files = BTreeMap::new();
    for source in used {
        let file = source
            .file
            .as_ref()
            .map_err(|error| Defect::new(source.path, source.line, format!("the file cannot be decrypted: {error}")))?;
        files.insert(source.path, file);
    }
    if files.is_empty() {
        return Ok(());
    }
    remove(&mut manifest.node, &["sops"]);
    if let Data::Map(entries) = &mut manifest.node.data
        && is_secret
    {
        // Serializing plain structs cannot fail, and the spoke would reject an empty text.
        let data = Data::Text(serde_json::to_string(&files).unwrap_or_default());
        entries.push((Key { line: 0, text: FILES_FIELD.into(), written: FILES_FIELD.into() }, Node { line: 0, data }));
    }
    Ok(())
}

/// The encrypted values in `data` and `stringData`, each with its field.
fn ciphertexts(manifest: &Node) -> Vec<(String, &str)> {
    let mut found = Vec::new();
    for field in VALUE_FIELDS {
        if let Some(Node { data: Data::Map(entries), .. }) = manifest.get(field) {
            let texts = entries.iter().filter_map(|(key, value)| Some((key, value.text()?)));
            let encrypted = texts.filter(|(_, text)| is_ciphertext(text));
            found.extend(encrypted.map(|(key, text)| (format!("{field}.{}", key.text), text)));
        }
    }
    found
}

fn remove(manifest: &mut Node, fields: &[&str]) {
    if let Data::Map(entries) = &mut manifest.data {
        entries.retain(|(key, _)| !fields.contains(&key.text.as_str()));
    }
}
