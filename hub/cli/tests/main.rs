//! The integration tests of this crate, in one binary so that they are linked once.

mod checkout;
mod commands;
mod common;
mod golden;
mod rollouts;
