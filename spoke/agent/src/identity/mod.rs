//! DESCRIBE

pub(crate) mod state_dir;
pub(crate) mod enroll;
pub(crate) mod store;
