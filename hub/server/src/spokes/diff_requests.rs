//! Queues diff requests for one spoke. One is in flight at a time, and requests for the same bundle share a response.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto_model::limits;
use proto_model::live_diff::{BundleDiff, LiveDiffResponse};
use tokio::sync::oneshot;

/// The spoke's diff, or its reason for refusing.
pub(super) type Outcome = Result<Arc<BundleDiff>, String>;

#[derive(Debug, Default)]
pub(crate) struct DiffRequests {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last_id: u64,
    in_flight: Option<(u64, Instant, DiffRequest)>,
    waiting: VecDeque<DiffRequest>,
}

#[derive(Debug)]
struct DiffRequest {
    bundle: String,
    waiters: Vec<oneshot::Sender<Outcome>>,
}

impl DiffRequests {
    /// Queues a request; the caller must then wake the stream. `None` if the queue is full.
    pub(crate) fn request(&self, bundle: &str) -> Option<oneshot::Receiver<Outcome>> {
        let (waiter, answer) = oneshot::channel();
        let mut state = self.state.lock();
        state.waiting.retain(DiffRequest::is_wanted);
        let in_flight =
            state.in_flight.as_mut().map(|(_, _, request)| request).filter(|request| request.bundle == bundle);
        if let Some(request) = in_flight {
            return request.join(waiter).then_some(answer);
        }
        if let Some(request) = state.waiting.iter_mut().find(|request| request.bundle == bundle) {
            return request.join(waiter).then_some(answer);
        }
        if state.waiting.len() >= limits::LIVE_DIFFS_PER_CLUSTER_MAX {
            return None;
        }
        state.waiting.push_back(DiffRequest { bundle: bundle.to_owned(), waiters: vec![waiter] });
        Some(answer)
    }

    /// The next request to send, unless one is in flight and has not timed out.
    pub(crate) fn next(&self, now: Instant) -> Option<(u64, String)> {
        let mut state = self.state.lock();
        let timeout = Duration::from_secs(limits::LIVE_DIFF_TIMEOUT_SECS);
        if state.in_flight.as_ref().is_some_and(|(_, since, _)| now.duration_since(*since) < timeout) {
            return None;
        }
        state.in_flight = None;
        let request = loop {
            let request = state.waiting.pop_front()?;
            if request.is_wanted() {
                break request;
            }
        };
        state.last_id += 1;
        let (id, bundle) = (state.last_id, request.bundle.clone());
        state.in_flight = Some((id, now, request));
        Some((id, bundle))
    }

    /// Delivers the spoke's response. One that does not match the request in flight is ignored.
    pub(crate) fn respond(&self, answer: LiveDiffResponse) {
        let mut state = self.state.lock();
        let Some((_, _, request)) = state.in_flight.take_if(|(id, _, _)| *id == answer.id) else { return };
        drop(state);
        let outcome = answer.outcome.map(Arc::new);
        for waiter in request.waiters {
            // The caller may have given up.
            let _ = waiter.send(outcome.clone());
        }
    }

    /// Fails all pending requests by dropping their senders.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.in_flight = None;
        state.waiting.clear();
    }
}

impl DiffRequest {
    fn is_wanted(&self) -> bool {
        self.waiters.iter().any(|waiter| !waiter.is_closed())
    }

    fn join(&mut self, waiter: oneshot::Sender<Outcome>) -> bool {
        self.waiters.retain(|waiter| !waiter.is_closed());
        let has_capacity = self.waiters.len() < limits::LIVE_DIFF_WAITERS_MAX;
        if has_capacity {
            self.waiters.push(waiter);
        }
        has_capacity
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn answer(id: u64, same: u64) -> LiveDiffResponse {
        LiveDiffResponse { id, outcome: Ok(BundleDiff { unchanged: same, ..BundleDiff::default() }) }
    }

    #[test]
    fn sends_one_request_at_a_time_and_shares_responses() {
        let (diffs, now) = (DiffRequests::default(), Instant::now());
        let mut first = diffs.request("main/a").unwrap();
        let mut second = diffs.request("main/b").unwrap();
        assert_eq!(diffs.next(now), Some((1, "main/a".into())));
        let mut third = diffs.request("main/a").unwrap();
        assert_eq!(diffs.next(now), None);
        diffs.respond(answer(9, 9));
        assert!(first.try_recv().is_err(), "the response is for another request");
        diffs.respond(answer(1, 3));
        for one in [&mut first, &mut third] {
            assert_eq!(one.try_recv().unwrap().unwrap().unchanged, 3);
        }
        assert_eq!(diffs.next(now), Some((2, "main/b".into())));
        diffs.close();
        assert!(second.try_recv().is_err());
    }

    #[test]
    fn skips_timed_out_and_abandoned_requests() {
        let (diffs, now) = (DiffRequests::default(), Instant::now());
        let _slow = diffs.request("main/a").unwrap();
        drop(diffs.request("main/b"));
        let _last = diffs.request("main/c").unwrap();
        assert_eq!(diffs.next(now), Some((1, "main/a".into())));
        let later = now + Duration::from_secs(limits::LIVE_DIFF_TIMEOUT_SECS);
        assert_eq!(diffs.next(later), Some((2, "main/c".into())));
    }

    #[test]
    fn queue_is_bounded() {
        let diffs = DiffRequests::default();
        let kept: Vec<_> =
            (0..limits::LIVE_DIFFS_PER_CLUSTER_MAX).map(|n| diffs.request(&format!("main/{n}")).unwrap()).collect();
        assert!(diffs.request("main/one-more").is_none());
        let joined: Vec<_> = (1..limits::LIVE_DIFF_WAITERS_MAX).map(|_| diffs.request("main/0").unwrap()).collect();
        assert!(diffs.request("main/0").is_none());
        drop((kept, joined));
        assert!(diffs.request("main/one-more").is_some());
    }
}
