//! Counts time for each cluster. It changes only when a count starts or stops, so passing time writes nothing to the log.

use serde::{Deserialize, Serialize};

use super::clusters::Clusters;
use super::column::Column;

/// The hub's clock, or a duration.
pub type Secs = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Count {
    /// It was zero at this time, not counting its pauses.
    Running(Secs),
    Stopped(Secs),
}

/// A cluster without a count stands at zero.
pub type Stopwatch = Column<Count>;

impl Count {
    fn secs(self, now: Secs) -> Secs {
        match self {
            Self::Running(since) => now.saturating_sub(since),
            Self::Stopped(secs) => secs,
        }
    }
}

impl Stopwatch {
    /// Those of the clusters whose count has reached `secs`.
    #[must_use]
    pub fn reached(&self, secs: Secs, now: Secs, among: Clusters) -> Clusters {
        if secs == 0 || among.is_empty() { among } else { among & self.select(|count| count.secs(now) >= secs) }
    }

    /// The lowest count among the clusters.
    pub(crate) fn least(&self, now: Secs, among: &Clusters) -> Secs {
        let counts = self.split(among).map(|(count, _)| count.secs(now));
        if among.is_subset(&self.all()) { counts.min().unwrap_or(0) } else { 0 }
    }

    /// Runs the counts of these clusters, and stops all others. A count also stops at `longest_secs`.
    pub fn run(&mut self, counting: &Clusters, now: Secs, longest_secs: Secs) {
        let running = self.select(|count| matches!(count, Count::Running(_)));
        let (stopping, starting) = (&running - counting, counting - running);
        let unstarted = &starting - self.select(|count| matches!(count, Count::Stopped(_)));
        for (count, clusters) in self.clone().iter().chain([(&Count::Stopped(0), &unstarted)]) {
            let secs = count.secs(now);
            let (next, changed) = match count {
                Count::Running(_) if secs >= longest_secs => (Count::Stopped(longest_secs), clusters.clone()),
                Count::Running(_) => (Count::Stopped(secs), clusters & &stopping),
                Count::Stopped(_) if secs >= longest_secs => continue,
                Count::Stopped(_) => (Count::Running(now.saturating_sub(secs)), clusters & &starting),
            };
            self.remove(count, &changed);
            self.add(next, &changed);
        }
    }

    /// The next time at which a running count reaches `secs`.
    #[must_use]
    pub fn next_at(&self, secs: Secs, now: Secs) -> Option<Secs> {
        self.iter().find_map(|(count, _)| match count {
            Count::Running(since) if since + secs > now => Some(since + secs),
            _ => None,
        })
    }
}
