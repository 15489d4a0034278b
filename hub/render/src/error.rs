//! The error of a failed rendering, and helpers to build its defects.

use hub_core::desired::RenderInput;
use hub_core::source::catalog::Defect;
use proto_model::limits;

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

pub(crate) fn at_file(file: &str, message: impl Into<String>) -> Defect {
    Defect { file: file.to_owned(), line: 0, message: message.into(), bundle: None, note: false }
}

/// Truncates the defects and marks them as holding the input's bundle.
pub(crate) fn held(input: &RenderInput, mut defects: Vec<Defect>) -> Vec<Defect> {
    shorten(&mut defects);
    defects.into_iter().map(|defect| defect.shown().holding(&input.bundle)).collect()
}

/// Truncates the list to the limit per bundle, and notes how many were dropped.
pub(crate) fn shorten(defects: &mut Vec<Defect>) {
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
