//! The integration tests of this crate, in one binary so that they are linked once.

mod cut_offs;
mod guarantees;
mod histories;
mod liveness;
mod planted;
mod promotion;
mod sim;
