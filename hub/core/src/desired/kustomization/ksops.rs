//! Recognises the configuration of the KSOPS generator, which Drover replaces instead of running it.

use crate::source::yaml::Node;

#[must_use]
pub fn is_ksops(document: &Node) -> bool {
    let text = |field| document.get(field).and_then(Node::text);
    text("apiVersion") == Some("viaduct.ai/v1") && matches!(text("kind"), Some("ksops" | "ksops-exec"))
}
