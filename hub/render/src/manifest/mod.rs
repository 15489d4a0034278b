//! Parses and validates rendered manifests, whichever engine produced them.

pub(crate) mod builtin_apis;
pub(crate) mod ciphertext;
pub(crate) mod crds;
pub mod document;
pub(crate) mod hooks;
pub(crate) mod labels;
pub(crate) mod list_keys;
pub(crate) mod notes;
pub(crate) mod output;
pub(crate) mod validate;
