//! The integration tests of this crate, in one binary so that they are linked once.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod corruption;
mod deletions;
mod fleet_time;
mod history;
mod hub;
mod membership;
mod metric_gates;
mod prepull;
mod proposal_queue;
mod provision_tokens;
mod recovery;
mod sources;
mod suspend_and_remove;
mod version_skew;
