//! The error of a failed rendering, and helpers to build its defects.

use hub_desired::desired::{RefusedValues, RenderInput};
use hub_desired::source::catalog::{Defect, DefectReason};

use crate::limits;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenderError {
    pub defects: Vec<Defect>,
    /// Whether the cause is the host, a program or the network rather than the input, so that a retry may succeed.
    /// Examples are a full disk, a missing program, a timeout and an unreachable server.
    pub is_transient: bool,
    /// Set if the input may render without the clusters that have these values.
    pub refused: Option<RefusedValues>,
}

impl From<Vec<Defect>> for RenderError {
    /// Defects in the input are permanent.
    fn from(defects: Vec<Defect>) -> Self {
        Self { defects, is_transient: false, refused: None }
    }
}

impl RenderError {
    #[must_use]
    pub fn transient(defect: Defect) -> Self {
        Self { defects: vec![defect], is_transient: true, refused: None }
    }
}

pub(crate) fn at_file(file: &str, message: impl Into<String>) -> Defect {
    Defect::new(file, 0, message)
}

/// Fails if there are any defects.
pub(crate) fn ok_if_empty(defects: Vec<Defect>) -> Result<(), Vec<Defect>> {
    if defects.is_empty() { Ok(()) } else { Err(defects) }
}

/// Truncates the defects and marks them as holding the input's bundle.
pub(crate) fn hold_bundle(input: &RenderInput, mut defects: Vec<Defect>) -> Vec<Defect> {
    truncate_defects(&mut defects);
    defects
        .into_iter()
        .map(|defect| defect.sanitized().with_reason(DefectReason::RenderFailed).with_held_bundle(&input.bundle))
        .collect()
}

/// Truncates the list to the limit per bundle, and notes how many were dropped.
pub(crate) fn truncate_defects(defects: &mut Vec<Defect>) {
    let more = defects.len().saturating_sub(limits::DEFECTS_PER_BUNDLE_MAX);
    defects.truncate(limits::DEFECTS_PER_BUNDLE_MAX);
    if more > 0
        && let Some(last) = defects.last_mut()
    {
        last.message.push_str(&format!(" (and {more} more in this bundle)"));
    }
}

pub(crate) fn too_large() -> String {
    format!("the file is larger than {} bytes; exclude it, or split it", limits::FILE_BYTES_MAX)
}

pub(crate) fn too_many_bytes() -> String {
    format!("the bundle's files exceed {} bytes in total; split the bundle", limits::BUNDLE_BYTES_MAX)
}
