//! The trace of one commit: a root span, and below it `fetch`, `render`, `publish` and one `deliver` per bundle.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use hub_core::state::Fleet;

use super::delivery::{Delivery, Spokes};
use super::span::{Outcome, Span, SpanBuilder, count, text};
use crate::limits;
use crate::storage::FleetState;

/// A commit that is about to be submitted to the leader.
pub(crate) struct NewCommit {
    pub(crate) source: String,
    pub(crate) commit: String,
    pub(crate) fetch: Range<SystemTime>,
    pub(crate) render: Range<SystemTime>,
    /// The state without the commit; `None` if the commit could not be read and will not be submitted.
    pub(crate) before: Option<FleetState>,
}

pub(super) struct CommitTrace {
    source: String,
    commit: String,
    builder: SpanBuilder,
    start: SystemTime,
    /// When publishing began, and after that when delivery began.
    phase_start: SystemTime,
    /// Kept until the commit is published.
    before: Option<FleetState>,
    deliveries: Vec<Delivery>,
    /// The number of bundles that the commit changed.
    bundles: usize,
    bundles_ended: usize,
    outcome: Outcome,
}

impl CommitTrace {
    /// Adds the spans that are already complete. `None` if that is the whole trace.
    pub(super) fn begin(new: NewCommit, spans: &mut Vec<Span>) -> Option<Self> {
        let NewCommit { source, commit, fetch, render, before } = new;
        let (start, phase_start) = (fetch.start, render.end);
        let outcome = if before.is_some() { Outcome::Ok } else { Outcome::Failed };
        let mut builder = SpanBuilder::new(&source, &commit, start);
        spans.extend([builder.child("fetch", fetch, Outcome::Ok), builder.child("render", render, outcome)]);
        let mut trace = Self {
            source,
            commit,
            builder,
            start,
            phase_start,
            before,
            deliveries: Vec::new(),
            bundles: 0,
            bundles_ended: 0,
            outcome,
        };
        if outcome == Outcome::Failed {
            trace.end(outcome, phase_start, spans);
            return None;
        }
        Some(trace)
    }

    pub(super) fn source(&self) -> &str {
        &self.source
    }

    pub(super) fn is_published(&self) -> bool {
        self.before.is_none()
    }

    /// Adds the spans that have ended. Returns whether the trace is still open.
    pub(super) fn observe(
        &mut self,
        fleet: &Fleet,
        spokes: &impl Spokes,
        now: SystemTime,
        spans: &mut Vec<Span>,
    ) -> bool {
        let head = fleet.sources().get(&self.source).and_then(|source| source.head.as_ref());
        let is_head = head.is_some_and(|head| head.commit == self.commit);
        if let Some(before) = self.before.take_if(|_| is_head) {
            spans.push(self.builder.child("publish", self.phase_start..now, Outcome::Ok));
            self.phase_start = now;
            self.deliveries = self.changed_bundles(before.fleet(), fleet);
            self.bundles = self.deliveries.len();
        }
        for mut delivery in std::mem::take(&mut self.deliveries) {
            match delivery.observe(fleet, &self.commit, spokes) {
                Some(outcome) => self.end_delivery(&delivery, outcome, now, spans),
                None => self.deliveries.push(delivery),
            }
        }
        if self.is_published() && self.deliveries.is_empty() {
            self.end(Outcome::Ok, now, spans);
        } else if now >= self.start + Duration::from_secs(limits::TRACE_SECS_MAX) {
            self.end(Outcome::Abandoned, now, spans);
        } else {
            return true;
        }
        false
    }

    /// Ends every open span with `outcome`, and then the root span.
    pub(super) fn end(&mut self, outcome: Outcome, now: SystemTime, spans: &mut Vec<Span>) {
        if !self.is_published() {
            spans.push(self.builder.child("publish", self.phase_start..now, outcome));
        }
        for delivery in std::mem::take(&mut self.deliveries) {
            self.end_delivery(&delivery, outcome, now, spans);
        }
        let mut root = self.builder.root("commit", self.start..now, self.outcome.max(outcome));
        root.attributes.push(count("drover.bundles", self.bundles));
        spans.push(root);
    }

    fn changed_bundles(&self, before: &Fleet, after: &Fleet) -> Vec<Delivery> {
        let prefix = format!("{}/", self.source);
        let own = after.bundles().filter(|(name, _)| name.starts_with(&prefix));
        own.filter_map(|(name, bundle)| Delivery::between(before, name, bundle)).collect()
    }

    fn end_delivery(&mut self, delivery: &Delivery, outcome: Outcome, now: SystemTime, spans: &mut Vec<Span>) {
        self.outcome = self.outcome.max(outcome);
        self.bundles_ended += 1;
        // The bundles that end last get the spans, because they explain the trace's duration.
        if self.bundles - self.bundles_ended >= limits::TRACE_BUNDLE_SPANS_MAX {
            return;
        }
        let mut span = self.builder.child("deliver", self.phase_start..now, outcome);
        span.attributes.extend([
            text("drover.bundle", &delivery.bundle),
            count("drover.clusters", delivery.clusters),
            count("drover.clusters.acknowledged", delivery.acknowledged),
        ]);
        spans.push(span);
    }
}
