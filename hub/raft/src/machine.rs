//! The state machine trait that the log drives.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// A deterministic state machine: every replica computes the same value from the same entries.
///
/// `Clone` must be cheap (use persistent maps), because every published change and every snapshot takes a clone.
pub trait Machine: Clone + Send + Sync + 'static {
    /// Applies the entry at `index` and returns the response for its proposer. It may depend only on the state and its
    /// arguments. Rejecting a well-formed entry is a response, not a [`Stop`].
    ///
    /// # Errors
    /// [`Stop`] if the entry cannot be decoded. The replica then applies nothing more.
    fn apply(&mut self, index: u64, entry: &[u8]) -> Result<Vec<u8>, Stop>;

    /// Serializes the whole state for [`Machine::restore`]. `out` is an unbuffered file.
    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()>;

    /// Decodes a snapshot written by this or an earlier version. Its checksum has been verified.
    fn restore(from: &mut dyn Read) -> Result<Self, Stop>;
}

/// A fatal error of the state machine. Operators see the text, so it must not quote entries.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Stop(pub String);

/// The state after the entry at `index`.
pub struct Applied<M> {
    /// 0 before the first entry.
    pub index: u64,
    /// Immutable: each later state is a new `Arc`.
    pub machine: Arc<M>,
}

impl<M> Clone for Applied<M> {
    fn clone(&self) -> Self {
        Self { index: self.index, machine: Arc::clone(&self.machine) }
    }
}

impl<M> fmt::Debug for Applied<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applied").field("index", &self.index).finish_non_exhaustive()
    }
}
