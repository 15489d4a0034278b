//! Reads the log of one container.

use proto_model::variant::ServiceAccount;

use super::{ClusterFuture, Failure};

/// The parameters of a Pod's `log` subresource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRequest {
    /// The account to impersonate; `None` for the spoke's own.
    pub account: Option<ServiceAccount>,
    pub namespace: String,
    pub pod: String,
    pub container: String,
    pub previous: bool,
    /// `None` for the whole log.
    pub tail_lines: Option<u32>,
    pub follow: bool,
}

/// An open log. It buffers a bounded amount while it is not read.
pub trait LogReader: Send {
    /// The next bytes, or `None` at the end. Cancel safe.
    fn read(&mut self) -> ClusterFuture<'_, Result<Option<Vec<u8>>, Failure>>;
}

/// The last lines of a log; all of it for `None`.
#[must_use]
pub fn tail(log: &[u8], lines: Option<u32>) -> &[u8] {
    let last = log.split_inclusive(|byte| *byte == b'\n').rev().take(lines.map_or(usize::MAX, |lines| lines as usize));
    &log[log.len() - last.map(<[u8]>::len).sum::<usize>()..]
}
