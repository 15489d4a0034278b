//! The integration tests of this crate, in one binary so that they are linked once.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod admin;
mod environment;
mod health;
mod hub;
mod read_only;
mod stream;
