//! The integration tests of this crate, in one binary so that they are linked once.

mod chart_policies;
mod image_policies;
mod markers;
