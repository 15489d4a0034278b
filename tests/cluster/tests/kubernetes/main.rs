//! What must hold with real API servers, and with the programs as people run them. One program has all of it, so that tests
//! which wait for a cluster run beside each other.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "a test fails by panicking, and a long one says how far it came"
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
