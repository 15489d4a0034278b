//! Limits of one YAML or JSON file.

/// Nesting of a YAML or JSON document.
pub const DOCUMENT_DEPTH_MAX: usize = 64;
/// Nodes that the aliases of one YAML file may expand to.
pub const YAML_NODES_MAX: usize = 2_000_000;
