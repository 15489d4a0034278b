//! DESCRIBE

pub mod body_cache;
pub mod data_dir;
pub(crate) mod defects;
pub(crate) mod gc;
pub mod state_machine;
