//! Reads the files of a commit into a catalog of clusters, bundles and policies.
//!
//! This module holds only values, and imports nothing else from this crate.

pub mod backend_label;
pub mod catalog;
pub mod commit_link;
pub mod credentials;
pub mod encrypted;
pub mod image;
pub mod inventory;
pub mod kind_scope;
pub mod links;
pub(crate) mod path_template;
pub mod remote_url;
pub mod selector;
pub mod tree;
pub mod typo;
pub mod window;

pub use proto_yaml as yaml;
