//! Fixtures and conformance cases for tests against real API servers.
//!
//! [`conformance`] defines the behaviour that both the in-memory cluster and a real API server must have.

pub mod conformance;
pub mod https_server;
pub mod kubelet;
pub mod proxy;
pub mod shell;
pub mod site;
