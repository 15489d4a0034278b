//! The integration tests of this crate, in one binary so that they are linked once.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod acceptor;
mod common;
mod serve;
mod webhooks;
