//! Adapts a stream's outgoing channel for tonic.

use std::pin::Pin;
use std::task::{Context, Poll};

use proto_wire::sync::HubMessage;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::Status;

/// Returns `Pending` once after each message. Otherwise tonic batches ready messages into a 32 KiB buffer, which every
/// stream would then keep.
pub(crate) struct Outgoing {
    messages: mpsc::Receiver<Result<HubMessage, Status>>,
    should_yield: bool,
}

impl Outgoing {
    pub(super) fn new(messages: mpsc::Receiver<Result<HubMessage, Status>>) -> Self {
        Self { messages, should_yield: false }
    }
}

impl Stream for Outgoing {
    type Item = Result<HubMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if std::mem::take(&mut self.should_yield) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let next = self.messages.poll_recv(context);
        self.should_yield = matches!(next, Poll::Ready(Some(_)));
        next
    }
}
