//! Hands a stream's messages to tonic in batches. Each batch becomes one TLS record and one system call.

use std::iter::Peekable;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use prost::Message as _;
use proto_model::limits;
use proto_wire::Messages;
use proto_wire::sync::HubMessage;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::Status;

/// Messages that are written together. They are never larger than a single message may be.
#[derive(Debug, Default)]
pub(super) struct Batch {
    messages: Vec<HubMessage>,
    bytes: usize,
}

impl Batch {
    pub(super) fn of(message: HubMessage) -> Self {
        Self { bytes: message.encoded_len(), messages: vec![message] }
    }

    /// Takes as many messages as fit, and returns their size.
    pub(super) fn fill(&mut self, from: &mut Peekable<Messages<HubMessage>>) -> usize {
        let before = self.bytes;
        while let Some(size) = from.peek().map(HubMessage::encoded_len) {
            if !self.messages.is_empty() && self.bytes + size > limits::SYNC_MESSAGE_BYTES_MAX {
                break;
            }
            self.bytes += size;
            self.messages.extend(from.next());
        }
        self.bytes - before
    }
}

pub(super) type Sender = mpsc::Sender<Result<Batch, Status>>;

pub(crate) struct Outgoing {
    batches: mpsc::Receiver<Result<Batch, Status>>,
    current: std::vec::IntoIter<HubMessage>,
}

/// A channel that holds one batch.
pub(super) fn channel() -> (Sender, Outgoing) {
    let (sender, batches) = mpsc::channel(1);
    (sender, Outgoing { batches, current: Vec::new().into_iter() })
}

impl Stream for Outgoing {
    type Item = Result<HubMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(message) = self.current.next() {
                return Poll::Ready(Some(Ok(message)));
            }
            // Free the finished batch before the stream goes idle.
            self.current = Vec::new().into_iter();
            match ready!(self.batches.poll_recv(context)) {
                Some(Ok(batch)) => self.current = batch.messages.into_iter(),
                Some(Err(status)) => return Poll::Ready(Some(Err(status))),
                None => return Poll::Ready(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::Digest;
    use proto_model::delta::{BodyPart, ToSpoke};
    use proto_wire::to_spoke;

    use super::*;

    fn body(bytes: usize) -> Peekable<Messages<HubMessage>> {
        let part = BodyPart { digest: Digest::of(b""), base: None, bytes: vec![7; bytes].into() };
        to_spoke::encode_shared(&ToSpoke::Body(part)).unwrap().messages().peekable()
    }

    #[test]
    fn small_messages_share_a_batch_and_large_ones_do_not() {
        let mut batch = Batch::default();
        let (mut small, mut large) = (body(100), body(10_000));
        let bytes = batch.fill(&mut small) + batch.fill(&mut body(100)) + batch.fill(&mut large);
        assert_eq!((batch.messages.len(), batch.bytes), (3, bytes));
        assert!(bytes <= limits::SYNC_MESSAGE_BYTES_MAX);
        assert!(small.peek().is_none() && large.peek().is_some());
        assert_eq!(batch.fill(&mut large), 0, "the batch is full");
    }
}
