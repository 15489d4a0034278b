//! End-to-end tests with real API servers and the Drover binaries. They share one test binary so that tests waiting for
//! a cluster run in parallel.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "tests fail by panicking, and long tests print their progress"
)]

mod admission;
mod adoption;
mod alone;
mod charts;
mod claims;
mod declared;
mod earlier;
mod faults;
mod generated;
mod getting_started;
mod gitea;
mod health;
mod immutable;
mod killed;
mod large;
mod leaving;
mod offline;
mod order;
mod public;
mod readme;
mod rights;
mod runs;
mod scaling;
mod server;
mod soak;
mod spokes;
mod trouble;
mod up;
mod volume;
