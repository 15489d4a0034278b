//! Reads container registries through the OCI distribution API: tags, digests, artifacts and cosign signatures. Also
//! reads the index of a chart repository.
//!
//! **Invariant:** a login goes only to the registry and to the token service that the registry names. A redirect or a
//! link never takes it, a token or a client certificate to another host.

mod artifacts;
mod auth;
mod charts;
mod client;
mod cosign;
mod error;
pub mod limits;
mod manifests;
mod pages;
mod response;
mod tags;

pub use client::{Client, Session};
pub use error::Error;
pub use manifests::ImageDigest;
