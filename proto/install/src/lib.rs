//! The installation of a spoke in a cluster: its manifests, and how to read its progress. Does no I/O.
//!
//! `drover cluster join` and the spoke of a Cluster API management cluster both install spokes with it.

pub mod failure;
pub mod installed;
pub mod manifests;
pub mod options;
pub mod pods;
