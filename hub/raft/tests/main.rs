//! The integration tests of this crate, in one binary so that they are linked once.

mod common;
mod crash;
mod elections;
mod hub;
mod quorum;
mod replica;
