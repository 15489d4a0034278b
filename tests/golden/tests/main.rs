//! The integration tests of this crate, in one binary so that they are linked once.

mod cases;
mod example;
mod kubectl;
mod schemas;
mod sops;
