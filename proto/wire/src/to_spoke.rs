//! Encodes and decodes the messages that the hub sends to a spoke.

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use proto_model::delta::{BodyPart, Delta, ToSpoke, VariantPart};
use proto_model::query::Query;
use proto_model::resume::PartialPart;

use crate::chunk::{Assembler, Encoded};
use crate::convert::live_fields::{read_request, write_request};
use crate::convert::query::{read_query, write_query};
use crate::convert::{
    WireError, at_most, decode_strict, read_receipts, read_suspensions, required, write_receipts, write_suspensions,
};
use crate::sync::hub_message::Kind;
use crate::{limits, sync as msg};

/// Encodes a payload once for many spokes; clones share the bytes. Fails if it exceeds the spoke's size limit.
pub fn encode_shared(payload: &ToSpoke) -> Result<Encoded<msg::HubMessage>, WireError> {
    let (bytes, blob) = match payload {
        ToSpoke::Welcome { session_token, want_holding, want_reports, want_recount, addresses } => {
            at_most("welcome.session_token", session_token.len(), limits::SESSION_TOKEN_BYTES_MAX)?;
            at_most("welcome.addresses", addresses.iter().map(String::len).sum(), limits::HUB_ADDRESSES_BYTES_MAX)?;
            return Ok(single(Kind::Welcome(msg::Welcome {
                session_token: Bytes::copy_from_slice(session_token),
                want_holding: *want_holding,
                want_reports: *want_reports,
                want_recount: *want_recount,
                addresses: addresses.clone(),
            })));
        }
        ToSpoke::RolloutNotice(notice) => return Ok(single(Kind::RolloutNotice(notice.into()))),
        ToSpoke::ResumeRequest => return Ok(single(Kind::ResumeRequest(msg::ResumeRequest {}))),
        ToSpoke::ReceiptRequest => return Ok(single(Kind::ReceiptRequest(msg::ReceiptRequest {}))),
        ToSpoke::Refused(refusal) => return Ok(single(Kind::Refused((*refusal).into()))),
        ToSpoke::Query { id, query } => return encode_query(*id, query),
        ToSpoke::UnknownQuery { id } => return Ok(single(Kind::Query(msg::Query { id: *id, ..Default::default() }))),
        ToSpoke::Delta(delta) => (msg::Delta::from(delta).encode_to_vec().into(), Blob::Delta),
        ToSpoke::Variant(part) => (msg::VariantPart::from(part).encode_to_vec().into(), Blob::Variant),
        ToSpoke::Body(part) => (msg::BodyPart::from(part).encode_to_vec().into(), Blob::Body),
        ToSpoke::FieldRequest(request) => (write_request(request), Blob::FieldRequest),
        ToSpoke::Receipts { receipts, is_complete } => {
            let message = msg::Receipts { receipts: write_receipts(receipts), complete: *is_complete };
            (message.encode_to_vec().into(), Blob::Receipts)
        }
        ToSpoke::Certificate(pem) => (Bytes::copy_from_slice(pem), Blob::Certificate),
        ToSpoke::Suspensions(suspensions) => (write_suspensions(suspensions).encode_to_vec().into(), Blob::Suspensions),
    };
    at_most(blob.name(), bytes.len(), blob.bytes_max())?;
    Ok(Encoded::blob(blob.wrap(), bytes))
}

/// Encodes a payload as messages of at most `limits::SYNC_MESSAGE_BYTES_MAX` each.
pub fn encode(payload: &ToSpoke) -> Result<Vec<msg::HubMessage>, WireError> {
    Ok(encode_shared(payload)?.messages().collect())
}

/// Like [`encode_shared`], without a copy of the query.
pub fn encode_query(id: u64, query: &Query) -> Result<Encoded<msg::HubMessage>, WireError> {
    let query = write_query(id, query);
    if matches!(query.question, Some(msg::query::Question::DryRun(_) | msg::query::Question::Prepull(_))) {
        at_most("query", query.encoded_len(), Blob::Query.bytes_max())?;
        return Ok(Encoded::blob(Blob::Query.wrap(), query.encode_to_vec().into()));
    }
    let kind = Kind::Query(query);
    at_most("query", kind.encoded_len(), limits::SYNC_MESSAGE_BYTES_MAX)?;
    Ok(single(kind))
}

/// Encodes a request to reconnect to one of `addresses`, or to any other known replica if the list is empty.
pub fn encode_move(addresses: Vec<String>) -> Result<msg::HubMessage, WireError> {
    let message = msg::HubMessage { kind: Some(Kind::Move(msg::Move { addresses })) };
    at_most("move.addresses", message.encoded_len(), limits::SYNC_MESSAGE_BYTES_MAX)?;
    Ok(message)
}

/// A decoded message from the hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromHub {
    /// A payload for the spoke's state machine.
    Payload(ToSpoke),
    /// Reconnect to one of these addresses, or to any other replica if the list is empty.
    Move(Vec<String>),
}

/// Decodes the hub's messages, in the spoke.
#[derive(Debug, Default)]
pub struct Reader {
    assembler: Assembler<Blob>,
    /// The start of the last variant or body that the end of a stream interrupted.
    interrupted: Option<(Blob, BytesMut)>,
}

impl Reader {
    /// Prepares for a new stream. Returns the interrupted part to announce in its Hello.
    pub fn restart(&mut self) -> Option<PartialPart> {
        if let Some(start @ (Blob::Variant | Blob::Body, _)) = self.assembler.take_incomplete() {
            self.interrupted = Some(start);
        }
        crate::partial::describe(&self.interrupted.as_ref()?.1)
    }

    /// Returns a payload once its last message has arrived. After an error, the stream must be closed.
    pub fn accept(&mut self, message: msg::HubMessage) -> Result<Option<FromHub>, WireError> {
        let kind = message.kind.ok_or(WireError::UnknownField("hub message"))?;
        let (blob, chunk) = match kind {
            // These end the stream, so they may interrupt a blob.
            Kind::Refused(refused) => return Ok(Some(FromHub::Payload(ToSpoke::Refused(refused.try_into()?)))),
            Kind::Move(to) => return Ok(Some(FromHub::Move(to.addresses))),
            Kind::Query(query) => return self.between_blobs(query_or_unknown(query)),
            Kind::Welcome(welcome) => return self.between_blobs(read_welcome(welcome)?),
            Kind::RolloutNotice(notice) => return self.between_blobs(ToSpoke::RolloutNotice(notice.try_into()?)),
            Kind::ResumeRequest(_) => return self.between_blobs(ToSpoke::ResumeRequest),
            Kind::ReceiptRequest(_) => return self.between_blobs(ToSpoke::ReceiptRequest),
            Kind::Continued(chunk) => {
                let (blob, start) = required("the start of a continued part", self.interrupted.take())?;
                self.assembler.continue_blob(blob, start)?;
                (blob, chunk)
            }
            Kind::Delta(chunk) => (Blob::Delta, chunk),
            Kind::Variant(chunk) => (Blob::Variant, chunk),
            Kind::Body(chunk) => (Blob::Body, chunk),
            Kind::LargeQuery(chunk) => (Blob::Query, chunk),
            Kind::FieldRequest(chunk) => (Blob::FieldRequest, chunk),
            Kind::Certificate(chunk) => (Blob::Certificate, chunk),
            Kind::Suspensions(chunk) => (Blob::Suspensions, chunk),
            Kind::Receipts(chunk) => (Blob::Receipts, chunk),
        };
        let complete = self.assembler.push(blob, chunk, blob.bytes_max())?;
        complete.map(|bytes| read_blob(blob, bytes).map(FromHub::Payload)).transpose()
    }

    fn between_blobs(&mut self, payload: ToSpoke) -> Result<Option<FromHub>, WireError> {
        self.assembler.expect_idle()?;
        Ok(Some(FromHub::Payload(payload)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blob {
    Delta,
    Variant,
    Body,
    Query,
    FieldRequest,
    Certificate,
    Suspensions,
    Receipts,
}

impl Blob {
    fn name(self) -> &'static str {
        match self {
            Self::Delta => "delta",
            Self::Variant => "variant",
            Self::Body => "body",
            Self::Query => "query",
            Self::FieldRequest => "field_request",
            Self::Certificate => "certificate",
            Self::Suspensions => "suspensions",
            Self::Receipts => "receipts",
        }
    }

    fn wrap(self) -> fn(msg::Chunk) -> msg::HubMessage {
        match self {
            Self::Delta => |chunk| msg::HubMessage { kind: Some(Kind::Delta(chunk)) },
            Self::Variant => |chunk| msg::HubMessage { kind: Some(Kind::Variant(chunk)) },
            Self::Body => |chunk| msg::HubMessage { kind: Some(Kind::Body(chunk)) },
            Self::Query => |chunk| msg::HubMessage { kind: Some(Kind::LargeQuery(chunk)) },
            Self::FieldRequest => |chunk| msg::HubMessage { kind: Some(Kind::FieldRequest(chunk)) },
            Self::Certificate => |chunk| msg::HubMessage { kind: Some(Kind::Certificate(chunk)) },
            Self::Suspensions => |chunk| msg::HubMessage { kind: Some(Kind::Suspensions(chunk)) },
            Self::Receipts => |chunk| msg::HubMessage { kind: Some(Kind::Receipts(chunk)) },
        }
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Certificate => limits::SYNC_CERTIFICATE_BYTES_MAX,
            Self::Suspensions => limits::SYNC_SUSPENSIONS_BYTES_MAX,
            _ => limits::SYNC_BLOB_BYTES_MAX,
        }
    }
}

fn single(kind: Kind) -> Encoded<msg::HubMessage> {
    Encoded::single(msg::HubMessage { kind: Some(kind) })
}

/// Never an error, which would end the stream.
fn query_or_unknown(query: msg::Query) -> ToSpoke {
    let id = query.id;
    read_query(query).map_or(ToSpoke::UnknownQuery { id }, |query| ToSpoke::Query { id, query })
}

fn read_welcome(welcome: msg::Welcome) -> Result<ToSpoke, WireError> {
    let token = welcome.session_token;
    let token = required("welcome.session_token", Some(token).filter(|token| !token.is_empty()))?;
    at_most("welcome.session_token", token.len(), limits::SESSION_TOKEN_BYTES_MAX)?;
    Ok(ToSpoke::Welcome {
        session_token: token.into(),
        want_holding: welcome.want_holding,
        want_reports: welcome.want_reports,
        want_recount: welcome.want_recount,
        addresses: welcome.addresses,
    })
}

fn read_blob(blob: Blob, bytes: Bytes) -> Result<ToSpoke, WireError> {
    let name = blob.name();
    Ok(match blob {
        Blob::Delta => ToSpoke::Delta(Delta::try_from(decode_strict::<msg::Delta>(name, bytes)?)?),
        Blob::Variant => ToSpoke::Variant(VariantPart::try_from(decode_strict::<msg::VariantPart>(name, bytes)?)?),
        Blob::Body => ToSpoke::Body(BodyPart::try_from(decode_strict::<msg::BodyPart>(name, bytes)?)?),
        Blob::Query => {
            query_or_unknown(msg::Query::decode(bytes).map_err(|source| WireError::Malformed { name, source })?)
        }
        Blob::FieldRequest => ToSpoke::FieldRequest(read_request(bytes)?),
        Blob::Receipts => {
            let msg::Receipts { receipts, complete } = decode_strict(name, bytes)?;
            ToSpoke::Receipts { receipts: read_receipts(receipts)?, is_complete: complete }
        }
        Blob::Certificate if bytes.is_empty() => return Err(WireError::Missing(name)),
        Blob::Certificate => ToSpoke::Certificate(bytes.into()),
        Blob::Suspensions => ToSpoke::Suspensions(read_suspensions(decode_strict::<msg::Suspensions>(name, bytes)?)?),
    })
}
