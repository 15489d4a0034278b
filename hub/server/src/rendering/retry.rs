//! Schedules retries, with exponential backoff, for renderings that failed with a transient error.
//!
//! **Invariant:** a failure caused by the machine is always retried and never becomes a permanent defect. Its error is
//! shown until the retry succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use proto_model::Digest;
use proto_model::backoff::exponential;

use crate::limits;

/// Pending retries, by input digest.
#[derive(Debug, Default)]
pub(super) struct RetryQueue {
    all: BTreeMap<Digest, Retry>,
}

#[derive(Debug)]
struct Retry {
    input: RenderInput,
    /// Empty if the input was skipped because another input of its bundle failed.
    defects: Vec<Defect>,
    tries: u32,
    due: Instant,
}

impl RetryQueue {
    pub(super) fn retain(&mut self, current: &BTreeSet<Digest>) {
        self.all.retain(|input, _| current.contains(input));
    }

    /// Removes an input that succeeded or failed permanently.
    pub(super) fn settled(&mut self, input: &Digest) {
        self.all.remove(input);
    }

    pub(super) fn failed(&mut self, input: RenderInput, defects: Vec<Defect>, now: Instant) {
        let tries = self.all.get(&input.digest).map_or(0, |retry| retry.tries);
        let due = now + backoff(tries);
        self.all.insert(input.digest, Retry { input, defects, tries: tries.saturating_add(1), due });
    }

    pub(super) fn has(&self, input: &Digest) -> bool {
        self.all.contains_key(input)
    }

    /// Whether the input's backoff has not elapsed yet.
    pub(super) fn is_backing_off(&self, input: &Digest, now: Instant) -> bool {
        self.all.get(input).is_some_and(|retry| retry.due > now)
    }

    /// The inputs that are due and not running.
    pub(super) fn due(&self, now: Instant, is_running: impl Fn(&Digest) -> bool) -> Vec<RenderInput> {
        let due = self.all.values().filter(|retry| retry.due <= now && !is_running(&retry.input.digest));
        due.map(|retry| retry.input.clone()).collect()
    }

    /// Backs off inputs that are due but not running, so that a failure to start them does not cause a busy loop.
    pub(super) fn postpone(&mut self, now: Instant, is_running: impl Fn(&Digest) -> bool) {
        for retry in self.all.values_mut().filter(|retry| retry.due <= now && !is_running(&retry.input.digest)) {
            (retry.due, retry.tries) = (now + backoff(retry.tries), retry.tries.saturating_add(1));
        }
    }

    /// When the next input that is not running is due.
    pub(super) fn next(&self, is_running: impl Fn(&Digest) -> bool) -> Option<Instant> {
        self.all.values().filter(|retry| !is_running(&retry.input.digest)).map(|retry| retry.due).min()
    }

    pub(super) fn defects(&self, input: &Digest) -> &[Defect] {
        self.all.get(input).map_or(&[], |retry| &retry.defects)
    }
}

fn backoff(tries: u32) -> Duration {
    Duration::from_secs(exponential(limits::RENDER_RETRY_SECS_MIN, tries, limits::RENDER_RETRY_SECS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn input(name: &str) -> RenderInput {
        RenderInput { digest: Digest::of(name.as_bytes()), bundle: name.to_owned(), ..RenderInput::default() }
    }

    fn defect(message: &str) -> Defect {
        Defect::new("f", 0, message)
    }

    const fn none_running(_: &Digest) -> bool {
        false
    }

    #[test]
    fn backs_off_exponentially_and_keeps_latest_error() {
        let (mut retries, start) = (RetryQueue::default(), Instant::now());
        let a = input("a");
        let secs = |secs: u64| start + Duration::from_secs(secs);
        assert_eq!(retries.next(none_running), None);
        retries.failed(a.clone(), vec![defect("disk full")], start);
        assert!(retries.is_backing_off(&a.digest, start) && retries.due(start, none_running).is_empty());
        let first = limits::RENDER_RETRY_SECS_MIN;
        assert_eq!(retries.next(none_running), Some(secs(first)));
        assert_eq!(retries.due(secs(first), none_running), std::slice::from_ref(&a));
        assert!(!retries.is_backing_off(&a.digest, secs(first)));
        retries.failed(a.clone(), vec![defect("timeout")], secs(first));
        assert_eq!(retries.next(none_running), Some(secs(first + 2 * first)));
        assert_eq!(retries.defects(&a.digest), [defect("timeout")]);
        for _ in 0..100 {
            retries.failed(a.clone(), Vec::new(), start);
        }
        assert_eq!(retries.next(none_running), Some(secs(limits::RENDER_RETRY_SECS_MAX)));
        retries.settled(&a.digest);
        assert_eq!((retries.next(none_running), retries.defects(&a.digest)), (None, &[][..]));
    }

    #[test]
    fn postpones_retry_that_could_not_start() {
        let (mut retries, start) = (RetryQueue::default(), Instant::now());
        retries.failed(input("a"), vec![defect("disk full")], start);
        let due = retries.next(none_running).unwrap_or(start);
        retries.postpone(due, none_running);
        assert_eq!(retries.next(none_running), Some(due + Duration::from_secs(2 * limits::RENDER_RETRY_SECS_MIN)));
        assert_eq!(retries.defects(&input("a").digest).len(), 1);
    }

    #[test]
    fn running_retry_is_not_due() {
        let (mut retries, start) = (RetryQueue::default(), Instant::now());
        retries.failed(input("a"), Vec::new(), start);
        let running = |one: &Digest| *one == input("a").digest;
        let later = start + Duration::from_secs(limits::RENDER_RETRY_SECS_MIN);
        retries.postpone(later, running);
        assert_eq!((retries.next(running), retries.due(later, running)), (None, Vec::new()));
        assert_eq!((retries.next(none_running), retries.due(later, none_running)), (Some(later), vec![input("a")]));
    }

    #[test]
    fn drops_inputs_that_are_no_longer_needed() {
        let (mut retries, now) = (RetryQueue::default(), Instant::now());
        retries.failed(input("a"), Vec::new(), now);
        retries.failed(input("b"), Vec::new(), now);
        retries.retain(&[input("b").digest].into());
        assert!(!retries.is_backing_off(&input("a").digest, now) && retries.is_backing_off(&input("b").digest, now));
    }
}
