//! Queues the queries for one spoke. Equal queries share an answer. One query of each kind is in flight at a time, so
//! that a slow diff does not delay an object list.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto_model::query::{Answer, Query, QueryResult};
use tokio::sync::oneshot;

use crate::limits;

/// The spoke's answer, or its reason for refusing.
pub(super) type Outcome = Result<Arc<Answer>, String>;

#[derive(Debug, Default)]
pub(super) struct QueryQueue(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last_id: u64,
    in_flight: Vec<(u64, Instant, Request)>,
    /// Oldest first.
    waiting: Vec<Request>,
}

#[derive(Debug)]
struct Request {
    query: Query,
    waiters: Vec<oneshot::Sender<Outcome>>,
}

impl QueryQueue {
    /// Queues a query; the caller must then wake the stream. `None` if too many of its kind are waiting.
    pub(super) fn request(&self, query: Query) -> Option<oneshot::Receiver<Outcome>> {
        let (waiter, answer) = oneshot::channel();
        let State { in_flight, waiting, .. } = &mut *self.0.lock();
        waiting.retain(Request::is_wanted);
        let mut requests = in_flight.iter_mut().map(|(_, _, request)| request).chain(waiting.iter_mut());
        if let Some(request) = requests.find(|request| request.query == query) {
            return request.join(waiter).then_some(answer);
        }
        let same_kind = waiting.iter().filter(|request| request.query.kind() == query.kind());
        if same_kind.count() >= limits::QUERIES_PER_KIND_MAX {
            return None;
        }
        waiting.push(Request { query, waiters: vec![waiter] });
        Some(answer)
    }

    /// The next query to send, and its id. A query in flight holds back those of its kind until it times out.
    pub(super) fn next(&self, now: Instant) -> Option<(u64, Query)> {
        let State { last_id, in_flight, waiting } = &mut *self.0.lock();
        in_flight.retain(|(_, since, _)| now.duration_since(*since) < Duration::from_secs(limits::QUERY_TIMEOUT_SECS));
        waiting.retain(Request::is_wanted);
        let is_busy = |kind| in_flight.iter().any(|(_, _, request)| request.query.kind() == kind);
        let request = waiting.remove(waiting.iter().position(|request| !is_busy(request.query.kind()))?);
        *last_id += 1;
        let query = request.query.clone();
        in_flight.push((*last_id, now, request));
        Some((*last_id, query))
    }

    /// Delivers the spoke's response. One that matches no query in flight is ignored.
    pub(super) fn respond(&self, id: u64, result: QueryResult) {
        let answered = self.0.lock().in_flight.extract_if(.., |(sent, _, _)| *sent == id).next();
        let Some((_, _, request)) = answered else { return };
        let outcome = result.map(Arc::new);
        for waiter in request.waiters {
            // The caller may have given up.
            let _ = waiter.send(outcome.clone());
        }
    }

    /// Whether nobody waits for an answer.
    pub(super) fn is_idle(&self) -> bool {
        let State { in_flight, waiting, .. } = &*self.0.lock();
        !in_flight.iter().map(|(_, _, request)| request).chain(waiting).any(Request::is_wanted)
    }

    /// Fails all pending queries by dropping their senders.
    pub(super) fn close(&self) {
        *self.0.lock() = State::default();
    }
}

impl Request {
    fn is_wanted(&self) -> bool {
        self.waiters.iter().any(|waiter| !waiter.is_closed())
    }

    fn join(&mut self, waiter: oneshot::Sender<Outcome>) -> bool {
        self.waiters.retain(|waiter| !waiter.is_closed());
        let has_capacity = self.waiters.len() < limits::QUERY_WAITERS_MAX;
        if has_capacity {
            self.waiters.push(waiter);
        }
        has_capacity
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::live_diff::BundleDiff;
    use proto_model::object_list::ObjectQuery;
    use proto_model::query::Question;

    use super::*;

    fn diff(bundle: &str) -> Query {
        Query { bundle: bundle.into(), question: Question::Diff }
    }

    fn answer(generation: u64) -> Answer {
        Answer::Diff(BundleDiff { generation, ..BundleDiff::default() })
    }

    #[test]
    fn slow_diffs_do_not_delay_an_object_list() {
        let (queries, now) = (QueryQueue::default(), Instant::now());
        let mut slow = queries.request(diff("main/a")).unwrap();
        assert_eq!(queries.next(now), Some((1, diff("main/a"))));
        let _full: Vec<_> =
            (0..limits::QUERIES_PER_KIND_MAX).map(|n| queries.request(diff(&format!("main/{n}"))).unwrap()).collect();
        let list = Query { question: Question::Objects(ObjectQuery { after: None, limit: 1 }), ..diff("main/a") };
        let mut listed = queries.request(list.clone()).unwrap();
        assert_eq!(queries.next(now), Some((2, list)));
        queries.respond(2, Err("no".into()));
        assert_eq!(listed.try_recv(), Ok(Err("no".into())));
        assert_eq!(slow.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        assert_eq!(queries.next(now), None);
    }

    #[test]
    fn sends_one_request_at_a_time_and_shares_responses() {
        let (diffs, now) = (QueryQueue::default(), Instant::now());
        let mut first = diffs.request(diff("main/a")).unwrap();
        let mut second = diffs.request(diff("main/b")).unwrap();
        assert_eq!(diffs.next(now), Some((1, diff("main/a"))));
        let mut third = diffs.request(diff("main/a")).unwrap();
        assert_eq!(diffs.next(now), None);
        diffs.respond(9, Ok(answer(9)));
        assert!(first.try_recv().is_err(), "the response is for another request");
        diffs.respond(1, Ok(answer(3)));
        for one in [&mut first, &mut third] {
            assert_eq!(*one.try_recv().unwrap().unwrap(), answer(3));
        }
        assert_eq!(diffs.next(now), Some((2, diff("main/b"))));
        diffs.close();
        assert!(second.try_recv().is_err());
    }

    #[test]
    fn skips_timed_out_and_abandoned_requests() {
        let (diffs, now) = (QueryQueue::default(), Instant::now());
        let _slow = diffs.request(diff("main/a")).unwrap();
        drop(diffs.request(diff("main/b")));
        let _last = diffs.request(diff("main/c")).unwrap();
        assert_eq!(diffs.next(now), Some((1, diff("main/a"))));
        let later = now + Duration::from_secs(limits::QUERY_TIMEOUT_SECS);
        assert_eq!(diffs.next(later), Some((2, diff("main/c"))));
    }

    #[test]
    fn queue_is_bounded() {
        let diffs = QueryQueue::default();
        let kept: Vec<_> =
            (0..limits::QUERIES_PER_KIND_MAX).map(|n| diffs.request(diff(&format!("main/{n}"))).unwrap()).collect();
        assert!(diffs.request(diff("main/one-more")).is_none());
        let joined: Vec<_> = (1..limits::QUERY_WAITERS_MAX).map(|_| diffs.request(diff("main/0")).unwrap()).collect();
        assert!(diffs.request(diff("main/0")).is_none());
        drop((kept, joined));
        assert!(diffs.request(diff("main/one-more")).is_some());
    }
}
