//! Recognizes a file that SOPS encrypted, by its content, and parses it. It needs no key.

use proto_sops::{EncryptedFile, Error, Node};

use super::yaml::{self, Data, Document};

/// The apply rules of encrypted Ansible variables with merge keys. An older spoke would pass `<<` on as a name. Secrets
/// need none, because spokes look their values up by ciphertext.
pub const MERGE_KEY_RULES: u32 = crate::feature::Feature::MergeKeys.apply_rules();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Yaml,
    /// Also a binary file, which SOPS stores as JSON with the single key `data`. Only the file's name tells them apart.
    Json,
    Dotenv,
    Ini,
}

/// `None` if the file has no SOPS metadata.
#[must_use]
pub fn read(bytes: &[u8]) -> Option<Result<(Format, EncryptedFile), Error>> {
    let text = std::str::from_utf8(bytes).ok().filter(|text| text.contains("ENC[AES256_GCM,"))?;
    let structured = yaml::read(bytes).ok().and_then(|documents| from_documents(bytes, &documents));
    let (format, file) = if let Some(file) = structured {
        let is_json = text.trim_start_matches('\u{feff}').trim_start().starts_with('{');
        (if is_json { Format::Json } else { Format::Yaml }, file)
    } else if text.lines().any(|line| line.starts_with("sops_mac=")) {
        (Format::Dotenv, EncryptedFile::from_dotenv(text))
    } else if text.lines().any(|line| line.trim_end() == "[sops]") {
        (Format::Ini, EncryptedFile::from_ini(text))
    } else {
        return None;
    };
    Some(file.map(|file| (format, file)))
}

/// Converts the documents that [`yaml::read`] found in `bytes`, keeping their indexes. `None` if none has SOPS metadata.
#[must_use]
pub fn from_documents(bytes: &[u8], documents: &[Document]) -> Option<Result<EncryptedFile, Error>> {
    documents.iter().find_map(|document| document.root.at(["sops", "mac"]))?;
    let roots = |documents: &[Document]| documents.iter().map(|document| convert(&document.root)).collect();
    let written = bytes.contains(&b'<').then(|| yaml::read_unmerged(bytes).ok()).flatten();
    Some(match written.filter(|written| written != documents) {
        Some(written) => EncryptedFile::with_merge_keys(roots(&written), roots(documents)),
        None => EncryptedFile::new(roots(documents)),
    })
}

/// The documents of a YAML or JSON file, as SOPS would read them.
#[must_use]
pub fn documents(bytes: &[u8]) -> Option<Vec<Node>> {
    Some(yaml::read(bytes).ok()?.iter().map(|document| convert(&document.root)).collect())
}

/// Whether a file has no ciphertext, and values that SOPS would encrypt and Drover would then decrypt. Of Kubernetes
/// objects, that is true only for Secrets.
#[must_use]
pub fn has_plain_values(bytes: &[u8]) -> bool {
    let has_values = |document: &Node| match document.get("apiVersion").and(document.get("kind")) {
        Some(_) => document.plain_secret_field().is_some(),
        None => document.has_values(),
    };
    !String::from_utf8_lossy(bytes).contains("ENC[AES256_GCM,")
        && documents(bytes).is_none_or(|documents| documents.iter().any(has_values))
}

/// Whether a document was empty, or had only comments, before SOPS added its section.
#[must_use]
pub fn is_only_metadata(root: &yaml::Node) -> bool {
    matches!(&root.data, Data::Map(entries) if entries.len() == 1) && root.at(["sops", "mac"]).is_some()
}

fn convert(node: &yaml::Node) -> Node {
    match &node.data {
        Data::Null => Node::Null,
        Data::Bool(value, written) if written.eq_ignore_ascii_case(&value.to_string()) => Node::Bool(*value),
        // SOPS reads YAML 1.2, in which `yes` and `on` are strings.
        Data::Bool(_, text) | Data::Text(text) => Node::Text(text.clone()),
        Data::Number(number, _) => Node::number(number),
        Data::List(items) => Node::List(items.iter().map(convert).collect()),
        Data::Map(entries) => {
            Node::Map(entries.iter().map(|(key, node)| (key.written.clone(), convert(node))).collect())
        }
    }
}
