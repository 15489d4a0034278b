//! The spoke's private key and certificates, and the state directory or Secret that holds them.

pub(crate) mod age_key;
pub(crate) mod hub_clock;
pub(crate) mod load;
pub(crate) mod roots;
pub(crate) mod secret;
pub(crate) mod state_dir;
pub(crate) mod store;
