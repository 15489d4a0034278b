//! Compares a commit with the other heads of its source.

use hub_core::state::{Bundle, CommitOutcome, Fleet, Source};
use roaring::RoaringBitmap;

/// A commit's place among the accepted heads of a source.
pub(super) struct Position<'a> {
    pub(super) source: &'a Source,
    pub(super) commit: &'a str,
    /// The index of the first head that includes the commit.
    pub(super) at: usize,
    /// Whether a later head has replaced it after its goals were complete, so that the bundles' results apply to it.
    pub(super) has_results: bool,
}

impl<'a> Position<'a> {
    /// The position of another commit, if that is a later head.
    pub(super) fn of_later(&self, commit: &'a str) -> Option<Self> {
        let at = self.source.heads.iter().rposition(|head| head == commit).filter(|at| *at > self.at)?;
        Some(Self { commit, at, ..*self })
    }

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

    /// How the commit has ended in a bundle; `None` until a later commit changes that bundle.
    pub(super) fn outcome_in<'b>(&self, bundle: &'b Bundle) -> Option<&'b CommitOutcome> {
        let mut results = bundle.past.results().list().iter().filter(|_| self.has_results);
        let first = results.find(|result| self.is_included_in(&result.last_head))?;
        (!self.is_before(&first.commit)).then_some(&first.outcome)
    }

    /// The clusters that a bundle has gained since the commit.
    pub(super) fn later_clusters_in(&self, bundle: &Bundle) -> RoaringBitmap {
        let since = bundle.past.results().list().iter().filter(|result| self.is_included_in(&result.last_head));
        since.fold(RoaringBitmap::new(), |all, result| all | &result.later_clusters.0)
    }

    /// A time by which the commit had been accepted, in Unix milliseconds; `None` if no release shows one.
    pub(super) fn accepted_by(&self, fleet: &Fleet, source: &str) -> Option<u64> {
        let own = fleet.bundles().iter().filter(|(name, _)| name.split('/').next() == Some(source));
        let releases = own.flat_map(|(_, bundle)| bundle.past.releases());
        releases.filter(|release| self.is_included_in(&release.commit)).map(|release| release.at_unix_millis).min()
    }
}
