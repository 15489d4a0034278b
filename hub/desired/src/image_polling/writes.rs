//! Decides when a source's marked lines are read and updated, and with which images.

use std::collections::BTreeMap;

use super::{Found, Policy, Query, Scheduler, delay_millis};
use crate::image_updates::{Image, Outcome, PolicyReport};
use crate::limits;

/// One visit to a source's repository, for all of its policies.
#[derive(Clone, Debug)]
pub struct Write {
    pub source: String,
    /// Without an image, a policy's lines are only read.
    pub policies: Vec<(Query, Option<Image>)>,
}

#[derive(Debug, Default)]
pub(super) struct WriteState {
    is_writing: bool,
    is_requested: bool,
    /// When the request was first seen.
    waiting_since_millis: Option<u64>,
    finished_millis: u64,
    failures: u32,
}

impl WriteState {
    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }
}

impl Policy {
    /// The image to write. A failed poll or an unsigned image neither writes anything nor withdraws an open proposal.
    pub(super) fn wanted(&self) -> Option<&Image> {
        match (&self.found, &self.report) {
            (Some(Found::Image(image)), _) => Some(image),
            (_, Some((image, PolicyReport { outcome: Outcome::Proposed { .. }, .. }))) => image.as_ref(),
            _ => None,
        }
    }

    /// Whether the outcome can change without a new image or commit, as when a pull request is closed or reopened.
    fn is_unsettled(&self) -> bool {
        self.report.as_ref().is_some_and(|(_, report)| {
            matches!(report.outcome, Outcome::Proposed { .. } | Outcome::Declined { .. } | Outcome::Failed { .. })
        })
    }
}

impl Scheduler {
    /// The writes to start now. Each must be passed to [`Self::finish_write`].
    pub fn start_writes(&mut self, now_millis: u64) -> Vec<Write> {
        let running = self.sources.values().filter(|source| source.writes.is_writing).count();
        let mut idle: Vec<_> =
            self.sources.iter_mut().filter(|(_, one)| one.is_active && !one.writes.is_writing).collect();
        idle.sort_by_key(|(_, source)| source.writes.finished_millis);
        let mut writes = Vec::new();
        for (name, source) in idle.into_iter().filter(|(_, source)| !source.policies.is_empty()) {
            let (state, policies) = (&mut source.writes, &source.policies);
            let interval = policies.values().filter(|one| one.is_unsettled()).map(Policy::interval_millis).min();
            let due = interval.map(|interval| state.finished_millis + delay_millis(interval, state.failures));
            if !state.is_requested && due.is_none_or(|due| now_millis < due) {
                continue;
            }
            let waited = now_millis.saturating_sub(*state.waiting_since_millis.get_or_insert(now_millis));
            let is_polling = |policy: &Policy| {
                policy.found.is_none() || self.watches.get(&policy.watch).is_some_and(|watch| watch.is_polling)
            };
            let is_complete = waited >= limits::IMAGE_BATCH_MILLIS_MAX || !policies.values().any(is_polling);
            if !is_complete || running + writes.len() >= limits::IMAGE_WRITERS_MAX {
                continue;
            }
            (state.is_writing, state.is_requested, state.waiting_since_millis) = (true, false, None);
            let entry = |(policy_name, policy): (&String, &Policy)| {
                let query = Query { source: name.clone(), name: policy_name.clone(), spec: policy.spec.clone() };
                (query, policy.wanted().cloned())
            };
            writes.push(Write { source: name.clone(), policies: policies.iter().map(entry).collect() });
        }
        writes
    }

    pub fn finish_write(&mut self, write: Write, mut reports: BTreeMap<String, PolicyReport>, now_millis: u64) {
        let Some(source) = self.sources.get_mut(&write.source) else { return };
        let state = &mut source.writes;
        let has_failed = reports.values().any(|report| matches!(report.outcome, Outcome::Failed { .. }));
        state.failures = if has_failed { state.failures.saturating_add(1) } else { 0 };
        (state.is_writing, state.finished_millis) = (false, now_millis);
        for (query, image) in write.policies {
            let policy = source.policies.get_mut(&query.name).filter(|now| now.spec == query.spec);
            let Some((policy, mut report)) = policy.zip(reports.remove(&query.name)) else { continue };
            // A repository that could not be read has not lost its markers.
            if let (Outcome::Failed { .. }, Some((_, last))) = (&report.outcome, policy.report.take())
                && report.current.is_empty()
            {
                report.current = last.current;
            }
            policy.report = Some((image, report));
        }
    }
}
