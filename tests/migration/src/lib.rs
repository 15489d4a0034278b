//! Tests [`hub_migrate::OldFleet::delivery`] on states that earlier releases have written.
//!
//! | Module | Job |
//! |---|---|
//! | [`conversion`] | What must hold for every converted state |
//! | [`upgraded`] | Goes on from a state in `situations.cbor.zst`, with the new engine |
//!
//! The rules of 0.5.0 wrote `situations.cbor.zst`, so it cannot be recorded again. Each test says what had happened.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

pub mod conversion;
pub mod upgraded;

use std::path::Path;

use serde::de::DeserializeOwned;

/// Reads compressed CBOR.
#[must_use]
pub fn load<T: DeserializeOwned>(path: &Path) -> T {
    ciborium::from_reader(zstd::decode_all(std::fs::File::open(path).unwrap()).unwrap().as_slice()).unwrap()
}
