//! The leader's unreplicated state, which is discarded when leadership ends.

pub mod callers;

pub mod freezes;
pub mod join_pacing;
pub mod liveness;
pub mod metric_gates;
pub mod proposals;
pub mod report_pacing;
mod suspension_expiry;
pub mod wall_clock;
