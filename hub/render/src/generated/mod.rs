//! Handles values that a chart generates: passwords, keys, certificates and timestamps.
//!
//! A chart is rendered twice, and [`mask`] replaces the differences with numbered placeholders. The result is a
//! *template*. It is the same for every run, so `lint` and `plan` use it. [`instantiate`] fills a template for one
//! cluster with the values of that cluster's previous variant. Helm runs again only for values that the cluster does
//! not have yet, and for [certificates](renewal) that must be replaced.
//!
//! **Invariant:** a template is never assigned; each cluster gets a filled copy.

mod fill;
mod mask;
mod renewal;
#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub use fill::instantiate;
pub(crate) use fill::record_certificates;
pub(crate) use mask::mask;

/// Placeholders. The first two are followed by the number of the value.
const VALUE: &str = "drover-generated-";
const CERTIFICATE: &str = "drover-certificate-";
pub(crate) const CHECKSUM: &str = "drover-checksum";
const NUMBER_DIGITS: usize = 4;

/// Whether a value of a template has a placeholder, also in base64.
pub(crate) fn has_placeholder(value: &serde_json::Value) -> bool {
    let is_in = |text: &str| text.contains(VALUE) || text.contains(CERTIFICATE);
    match value.as_str() {
        Some(text) => {
            is_in(text) || STANDARD.decode(text.trim()).is_ok_and(|bytes| is_in(&String::from_utf8_lossy(&bytes)))
        }
        None => is_in(&value.to_string()),
    }
}

/// The text of a string field. Base64 is decoded, so that a password is recognised wherever it appears.
struct Text {
    plain: String,
    is_base64: bool,
}

impl Text {
    fn read(kind: &str, pointer: &str, stored: &str) -> Self {
        let decoded = proto_model::generated::decoded(kind, pointer, stored);
        Self { is_base64: decoded.is_some(), plain: decoded.unwrap_or_else(|| stored.to_owned()) }
    }

    /// References to late variables may follow the placeholder.
    fn is_checksum(&self) -> bool {
        self.plain.split(' ').next() == Some(CHECKSUM)
    }

    /// Encodes `plain` in the same way as this field.
    fn encode(&self, plain: String) -> String {
        if self.is_base64 { STANDARD.encode(plain) } else { plain }
    }
}
