//! Plays scenarios from the release rules and the guides, and judges them by what the clusters hold.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod applications;
mod clusters;
mod deletions;
mod dependencies;
mod failures;
mod first_month;
mod fixtures;
mod gates;
mod months;
mod moved_objects;
mod observers;
mod promotion;
mod renames;
mod rerendering;
mod restore;
mod rollback;
mod sources;
mod spoke_contract;
mod waves;
