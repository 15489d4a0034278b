//! Limits the request bodies of a connection until it has authenticated.
//!
//! A limit per request is not enough, because an HTTP/2 connection carries many requests at once.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Sleep, sleep};

use crate::pool::Slot;

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("a connection may send only {0} bytes of requests at a time until it has presented valid credentials")]
    TooLarge(usize),
    #[error("the request body did not arrive in time")]
    TooSlow,
    #[error(transparent)]
    Transport(Box<dyn std::error::Error + Send + Sync>),
}

/// The bytes that the unfinished request bodies of one connection may have together.
#[derive(Clone, Debug)]
pub struct BodyBudget {
    slot: Slot,
    bytes_max: usize,
    used: Arc<AtomicUsize>,
}

impl BodyBudget {
    #[must_use]
    pub fn new(slot: Slot, bytes_max: usize) -> Self {
        Self { slot, bytes_max, used: Arc::default() }
    }

    /// Applies the budget to a request, and adds the connection's [`Slot`] to its extensions.
    pub fn limit<B>(&self, mut request: hyper::Request<B>) -> hyper::Request<LimitedBody<B>> {
        request.extensions_mut().insert(self.slot.clone());
        request.map(|body| LimitedBody { body, budget: self.clone(), bytes: 0, deadline: None })
    }
}

/// Has no limits once the connection's slot is released.
pub struct LimitedBody<B> {
    body: B,
    budget: BodyBudget,
    /// This body's part of the budget.
    bytes: usize,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<B> LimitedBody<B> {
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.deadline = Some(Box::pin(sleep(timeout)));
        self
    }
}

impl<B> Body for LimitedBody<B>
where
    B: Body<Data = Bytes, Error: std::error::Error + Send + Sync + 'static> + Unpin,
{
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.body).poll_frame(context).map_err(|error| BodyError::Transport(error.into()));
        if this.budget.slot.is_released() {
            return polled;
        }
        let refusal = match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                let BodyBudget { bytes_max, used, .. } = &this.budget;
                let bytes = frame.data_ref().map_or(0, Bytes::len);
                this.bytes += bytes;
                (used.fetch_add(bytes, Ordering::Relaxed) + bytes > *bytes_max)
                    .then_some(BodyError::TooLarge(*bytes_max))
            }
            Poll::Pending => {
                let is_late = this.deadline.as_mut().is_some_and(|due| due.as_mut().poll(context).is_ready());
                is_late.then_some(BodyError::TooSlow)
            }
            Poll::Ready(_) => None,
        };
        refusal.map_or(polled, |error| Poll::Ready(Some(Err(error))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B> Drop for LimitedBody<B> {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::{BodyExt as _, Full, StreamBody};

    use super::*;
    use crate::{Origin, Pool};

    #[tokio::test]
    async fn open_bodies_share_the_budget_until_the_client_authenticates() {
        let slot = Pool::new(1, Duration::ZERO).admit(Origin::default()).await;
        let budget = BodyBudget::new(slot.clone(), 10);
        let body = |bytes| budget.limit(hyper::Request::new(Full::new(Bytes::from(vec![0_u8; bytes])))).into_body();
        let mut first = body(6);
        assert!(matches!(first.frame().await, Some(Ok(_))));
        assert!(matches!(body(5).collect().await, Err(BodyError::TooLarge(10))));
        drop(first);
        assert!(body(10).collect().await.is_ok());
        slot.release();
        assert!(body(100).collect().await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_body_times_out() {
        let budget = BodyBudget::new(Pool::new(1, Duration::ZERO).admit(Origin::default()).await, 10);
        let stalled = StreamBody::new(futures::stream::pending::<Result<Frame<Bytes>, Infallible>>());
        let body = budget.limit(hyper::Request::new(stalled)).into_body().with_timeout(Duration::from_secs(10));
        assert!(matches!(body.collect().await, Err(BodyError::TooSlow)));
    }
}
