//! Tracks the ranges of the log for which a replica has the history, and finds those that another replica lacks.

use serde::{Deserialize, Serialize};

use super::Record;

/// A baseline at revision `first`, and the record of every later entry up to revision `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Revisions are unique only within an epoch, because a restored hub continues from an earlier one.
    pub epoch: u64,
    pub first: u64,
    pub last: u64,
    pub start_unix_millis: u64,
    pub end_unix_millis: u64,
}

/// A span with its records, from the local log or from another replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Segment {
    pub span: Span,
    /// `None` if the segment continues a span that the receiver has.
    pub baseline: Option<Record>,
    pub records: Vec<Record>,
}

/// A replica's request for the history that it lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    pub have: Spans,
    /// The start of its retention period.
    pub since_unix_millis: u64,
}

/// The revisions `first..=last` of the span `within`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    pub within: Span,
    pub first: u64,
    pub last: u64,
    pub needs_baseline: bool,
}

/// Disjoint spans, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spans(Vec<Span>);

impl Spans {
    #[must_use]
    pub fn all(&self) -> &[Span] {
        &self.0
    }

    /// The span that knows the state at a revision.
    #[must_use]
    pub fn containing(&self, epoch: u64, revision: u64) -> Option<Span> {
        self.0.iter().find(|span| span.epoch == epoch && (span.first..=span.last).contains(&revision)).copied()
    }

    /// The newest span that starts at or before a time.
    #[must_use]
    pub fn started_by(&self, unix_millis: u64) -> Option<Span> {
        self.0.iter().rfind(|span| span.start_unix_millis <= unix_millis).copied()
    }

    /// The span that knows the state at a time. The newest span extends to the present.
    #[must_use]
    pub fn at(&self, unix_millis: u64) -> Option<Span> {
        self.started_by(unix_millis).filter(|span| unix_millis < span.end_unix_millis || self.0.last() == Some(span))
    }

    /// Adds a span and merges it with those that it touches. Returns the revisions whose baselines became obsolete.
    pub fn add(&mut self, new: Span) -> Vec<u64> {
        let touches = |span: &mut Span| span.epoch == new.epoch && span.first <= new.last && new.first <= span.last;
        let (mut merged, mut obsolete) = (new, Vec::new());
        for span in self.0.extract_if(.., touches) {
            if span.first <= new.first {
                (merged.first, merged.start_unix_millis) = (span.first, span.start_unix_millis);
            } else {
                obsolete.push(span.first);
            }
            merged.last = merged.last.max(span.last);
            merged.end_unix_millis = merged.end_unix_millis.max(span.end_unix_millis);
        }
        self.0.push(merged);
        self.0.sort_by_key(|span| (span.epoch, span.first));
        obsolete
    }

    /// Lets no span that begins by this epoch and revision start after a time.
    pub fn redate_after(&mut self, unix_millis: u64, position: (u64, u64)) {
        for span in self.0.iter_mut().filter(|span| (span.epoch, span.first) <= position) {
            span.start_unix_millis = span.start_unix_millis.min(unix_millis);
        }
    }

    /// Makes `start`, a span or its later part, the oldest one. Returns the spans before it.
    pub fn truncate(&mut self, start: Span) -> Vec<Span> {
        let dropped = self.0.extract_if(.., |span| (span.epoch, span.last) < (start.epoch, start.first)).collect();
        if let Some(oldest) = self.0.first_mut() {
            *oldest = start;
        }
        dropped
    }

    /// The oldest range of these spans that another replica lacks and would keep. That replica gets everything after the
    /// start of its newest span from its own log.
    #[must_use]
    pub fn first_missing(&self, wanted: &Wanted) -> Option<Missing> {
        let have = &wanted.have;
        let floor = have.started_by(wanted.since_unix_millis).map_or((0, 0), |span| (span.epoch, span.first));
        let ceiling = have.0.last().map(|span| (span.epoch, span.first))?;
        self.0.iter().filter(|span| (span.epoch, span.last) >= floor).find_map(|span| {
            let (epoch, start) = floor.max((span.epoch, span.first));
            let known = have.containing(epoch, start);
            let first = known.map_or(start, |known| known.last);
            let next = have.0.iter().find(|next| next.epoch == epoch && next.first > first);
            let last = next.map_or(span.last, |next| next.first.min(span.last));
            let missing = Missing { within: *span, first, last, needs_baseline: known.is_none() };
            ((epoch, first) < ceiling && (first < last || known.is_none())).then_some(missing)
        })
    }
}
