//! The error of a failed rendering, and helpers to build its defects.

use hub_core::source::catalog::Defect;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unrendered {
    pub defects: Vec<Defect>,
    /// Whether the cause is the host, a program or the network rather than the input, so that a retry may succeed.
    /// Examples are a full disk, a missing program, a timeout and an unreachable server.
    pub passes: bool,
}

impl From<Vec<Defect>> for Unrendered {
    /// Defects in the input are permanent.
    fn from(defects: Vec<Defect>) -> Self {
        Self { defects, passes: false }
    }
}

impl Unrendered {
    pub(crate) fn passing(defect: Defect) -> Self {
        Self { defects: vec![defect], passes: true }
    }
}
