//! Raises the limit on open files, which is often 1,024 and would cap the connected spokes below that.

use proto_model::limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit to `limits::OPEN_FILES_WANTED` as far as the hard limit allows, and returns the limit in effect.
#[must_use]
pub fn raise_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let soft = current.unwrap_or(u64::MAX);
    let wanted = maximum.unwrap_or(u64::MAX).min(limits::OPEN_FILES_WANTED);
    let is_raised = soft < wanted && setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok();
    if is_raised { wanted } else { soft }
}
