//! Detects SOPS ciphertext, which must never reach a cluster in place of the value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use crate::source::yaml;

/// The error, after the name of the file, field or variable.
pub const REFUSAL: &str = "is encrypted with SOPS, which Drover decrypts only in whole files: Secret \
                           manifests, Helm values files and generator inputs; move the value to one of those";

const PREFIX: &str = "ENC[AES256_GCM,data:";

/// Whether a text contains an encrypted value, or is the base64 encoding of such a text.
#[must_use]
pub fn in_text(text: &str) -> bool {
    let is_value = |rest: &str| {
        rest.split_once(']').is_some_and(|(fields, _)| fields.contains(",iv:") && fields.contains(",tag:"))
    };
    if text.len() < PREFIX.len() {
        return false;
    }
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte)) {
        let decoded = STANDARD.decode(text.replace(['\r', '\n'], ""));
        return decoded.is_ok_and(|bytes| in_text(&String::from_utf8_lossy(&bytes)));
    }
    text.split(PREFIX).skip(1).any(is_value)
}

/// The path of the first field with ciphertext.
#[must_use]
pub fn find(value: &Json) -> Option<String> {
    match value {
        Json::String(text) => in_text(text).then(String::new),
        Json::Array(items) => {
            items.iter().enumerate().find_map(|(index, item)| find(item).map(|rest| format!("/{index}{rest}")))
        }
        Json::Object(map) => map.iter().find_map(|(key, item)| find(item).map(|rest| format!("/{key}{rest}"))),
        _ => None,
    }
}

/// Whether a YAML file has ciphertext outside its comments.
#[must_use]
pub fn in_yaml(bytes: &[u8]) -> bool {
    in_text(&String::from_utf8_lossy(bytes))
        && yaml::read(bytes)
            .ok()
            .is_none_or(|documents| documents.iter().any(|document| find(&document.root.to_json()).is_some()))
}
