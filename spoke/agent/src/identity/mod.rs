//! The spoke's private key and certificates, and the state directory that holds them.

pub(crate) mod roots;
pub(crate) mod state_dir;
pub(crate) mod store;
