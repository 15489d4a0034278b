//! The response body of a sync stream. Each batch of messages becomes one TLS record and one system call.
//!
//! It frames the messages itself, because tonic's encoder would keep a buffer of the largest batch for every idle stream.

use std::iter::Peekable;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut as _, Bytes};
use hyper::HeaderMap;
use hyper::body::{Body, Frame};
use prost::Message as _;
use proto_model::limits;
use proto_wire::Messages;
use proto_wire::sync::HubMessage;
use tokio::sync::mpsc;
use tonic::Status;

/// gRPC puts a compression flag and a 32-bit length before each message.
const PREFIX_BYTES: usize = 5;
/// Enough for the delta of a small change.
const BATCH_BYTES_MIN: usize = 512;

/// Framed messages that are written together. They are never larger than a single message may be.
#[derive(Debug, Default)]
pub(super) struct Batch(Vec<u8>);

impl Batch {
    pub(super) fn of(message: HubMessage) -> Self {
        let mut batch = Self::default();
        batch.push(&message);
        batch
    }

    /// Takes as many messages as fit, and returns their size without framing.
    pub(super) fn fill(&mut self, from: &mut Peekable<Messages<HubMessage>>) -> usize {
        let mut bytes = 0;
        while let Some(message) = from.next_if(|message| self.has_room_for(message)) {
            bytes += self.push(&message);
        }
        bytes
    }

    fn has_room_for(&self, message: &HubMessage) -> bool {
        self.0.is_empty() || self.0.len() + message.encoded_len() <= limits::SYNC_MESSAGE_BYTES_MAX
    }

    fn push(&mut self, message: &HubMessage) -> usize {
        let size = message.encoded_len();
        self.0.reserve((PREFIX_BYTES + size).max(BATCH_BYTES_MIN.saturating_sub(self.0.len())));
        self.0.put_u8(0);
        self.0.put_u32(size as u32);
        // Encoding fails only for lack of room, and a vector grows.
        let _ = message.encode(&mut self.0);
        size
    }
}

pub(super) type Sender = mpsc::Sender<Result<Batch, Status>>;

/// `None` after the trailers.
pub(crate) struct Outgoing(Option<mpsc::Receiver<Result<Batch, Status>>>);

/// A channel that holds one batch.
pub(super) fn channel() -> (Sender, Outgoing) {
    let (sender, batches) = mpsc::channel(1);
    (sender, Outgoing(Some(batches)))
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(batches) = &mut self.0 else { return Poll::Ready(None) };
        let status = match ready!(batches.poll_recv(context)) {
            Some(Ok(batch)) => return Poll::Ready(Some(Ok(Frame::data(batch.0.into())))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        self.0 = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use http_body_util::BodyExt as _;
    use proto_model::Digest;
    use proto_model::delta::{BodyPart, ToSpoke};
    use proto_wire::to_spoke;
    use tonic::codec::{BufferSettings, EncodeBody, SingleMessageCompressionOverride};
    use tonic_prost::ProstEncoder;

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
        assert_eq!(batch.0.len(), bytes + 3 * PREFIX_BYTES, "three messages");
        assert!(bytes <= limits::SYNC_MESSAGE_BYTES_MAX);
        assert!(small.peek().is_none() && large.peek().is_some());
        assert_eq!(batch.fill(&mut large), 0, "the batch is full");
    }

    #[tokio::test]
    async fn data_and_trailers_equal_those_of_tonic() {
        for error in [None, Some(Status::invalid_argument("100 % wrong"))] {
            let messages = futures::stream::iter(body(10_000).map(Ok).chain(error.clone().map(Err)));
            let encoder = ProstEncoder::<HubMessage>::new(BufferSettings::default());
            let expected =
                EncodeBody::new_server(encoder, messages, None, SingleMessageCompressionOverride::default(), None);
            let (sender, outgoing) = channel();
            tokio::spawn(async move {
                let mut messages = body(10_000);
                while messages.peek().is_some() {
                    let mut batch = Batch::default();
                    batch.fill(&mut messages);
                    sender.send(Ok(batch)).await.unwrap();
                }
                if let Some(error) = error {
                    sender.send(Err(error)).await.unwrap();
                }
            });
            let (found, expected) = (outgoing.collect().await.unwrap(), expected.collect().await.unwrap());
            assert_eq!(found.trailers().unwrap(), expected.trailers().unwrap());
            assert_eq!(found.to_bytes(), expected.to_bytes());
        }
    }
}
