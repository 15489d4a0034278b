//! DESCRIBE

pub mod control;
pub mod enroll;
pub(crate) mod peer;
pub mod webhooks;
