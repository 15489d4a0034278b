//! Compares a commit with the other heads of its source.

use hub_core::state::{Fleet, Source};

/// A commit's place among the accepted heads of a source.
pub(super) struct Position<'a> {
    pub(super) source: &'a Source,
    pub(super) commit: &'a str,
    /// The index of the first head that includes the commit.
    pub(super) at: usize,
}

impl Position<'_> {
    /// The first head that includes the commit.
    pub(super) fn head(&self) -> &str {
        self.source.heads.get(self.at).map_or(self.commit, String::as_str)
    }

    /// Whether `other` is this commit or a later one.
    pub(super) fn is_included_in(&self, other: &str) -> bool {
        self.source.heads.iter().skip(self.at).any(|head| head == other)
    }

    pub(super) fn is_before(&self, other: &str) -> bool {
        self.source.heads.iter().skip(self.at + 1).any(|head| head == other)
    }

    /// A time by which the commit had been accepted, in Unix milliseconds; `None` if no release shows one.
    pub(super) fn accepted_by(&self, fleet: &Fleet, source: &str) -> Option<u64> {
        let own = fleet.bundles().iter().filter(|(name, _)| name.split('/').next() == Some(source));
        let releases = own.flat_map(|(_, bundle)| bundle.past.releases());
        releases.filter(|release| self.is_included_in(&release.commit)).map(|release| release.at_unix_millis).min()
    }
}
