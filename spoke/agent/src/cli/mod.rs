//! DESCRIBE

pub(crate) mod args;
pub(crate) mod health;
pub(crate) mod status;
pub(crate) mod output;
