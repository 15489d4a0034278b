//! Reads the files of a commit into a catalog of clusters, bundles and policies.

pub mod kind_scope;
pub mod catalog;
pub mod credentials;
pub mod selector;
pub mod tree;
pub mod window;
pub mod yaml;
