//! The leader's unreplicated state, which is discarded when leadership ends.

pub mod liveness;
pub mod metric_gates;
pub mod proposals;
mod suspension_expiry;
