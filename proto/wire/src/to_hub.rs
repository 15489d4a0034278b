//! Encodes and decodes the messages that a spoke sends to the hub.

use bytes::Bytes;
use prost::Message as _;
use proto_model::delta::{Recount, ToHub};
use proto_model::{Digest, Report, report};

use crate::chunk::{Assembler, Encoded};
use crate::convert::live_fields::{read_report, write_report};
use crate::convert::query::{read_answer, write_answer};
use crate::convert::{
    WireError, at_most, decode_strict, digest, digest_bytes, read_holding, read_resume, write_holding, write_resume,
};
use crate::sync::spoke_message::Kind;
use crate::{limits, sync as msg};

/// Encodes a payload that is split into messages lazily. Fails if it exceeds the hub's size limit.
pub fn encode_shared(payload: &ToHub) -> Result<Encoded<msg::SpokeMessage>, WireError> {
    let (blob, bytes): (Blob, Bytes) = match payload {
        ToHub::Hello(hello) => return single("hello", Kind::Hello(hello.into())),
        ToHub::Ack { generation, root } => {
            let ack = msg::Ack { generation: *generation, root: digest_bytes(root) };
            return single("ack", Kind::Ack(ack));
        }
        ToHub::Nack { generation, message } => {
            let nack = msg::Nack { generation: *generation, message: report::truncate_message(message) };
            return single("nack", Kind::Nack(nack));
        }
        ToHub::ClusterError(message) => {
            return single("cluster_error", Kind::ClusterError(report::abridge_message(message)));
        }
        ToHub::Holding(holding) => (Blob::Holding, write_holding(holding).encode_to_vec().into()),
        ToHub::Recount(recount) => (Blob::Recount, msg::Recount::from(recount).encode_to_vec().into()),
        ToHub::Returned(returned) => (Blob::Returned, msg::Returned::from(returned).encode_to_vec().into()),
        ToHub::Strays(strays) => (Blob::Strays, msg::Strays::from(strays).encode_to_vec().into()),
        ToHub::Resume(received) => (Blob::Resume, write_resume(received).encode_to_vec().into()),
        ToHub::Need { variants, bodies } => {
            let need = msg::Need {
                variants: variants.iter().map(digest_bytes).collect(),
                bodies: bodies.iter().map(digest_bytes).collect(),
            };
            (Blob::Need, need.encode_to_vec().into())
        }
        ToHub::Fields(report) => (Blob::Fields, write_report(report)),
        ToHub::Profile(profile) => (Blob::Profile, msg::Profile::from(&**profile).encode_to_vec().into()),
        ToHub::Report(report) => (Blob::Report, msg::Report::from(report).encode_to_vec().into()),
        ToHub::Renew(csr) => (Blob::Renew, Bytes::copy_from_slice(csr)),
        ToHub::Answer { id, result } => (Blob::Answer, write_answer(*id, result.as_ref()).encode_to_vec().into()),
    };
    let (name, bytes_max) = blob.name_and_bytes_max();
    at_most(name, bytes.len(), bytes_max)?;
    Ok(Encoded::blob(blob.wrap(), bytes))
}

/// Encodes a payload as messages of at most `limits::SYNC_MESSAGE_BYTES_MAX` each.
pub fn encode(payload: &ToHub) -> Result<Vec<msg::SpokeMessage>, WireError> {
    Ok(encode_shared(payload)?.messages().collect())
}

/// Decodes the messages of one spoke's stream, on the hub.
#[derive(Debug, Default)]
pub struct Reader {
    assembler: Assembler<Blob>,
}

impl Reader {
    /// Returns a payload once its last message has arrived. After an error, the stream must be closed.
    pub fn accept(&mut self, message: msg::SpokeMessage) -> Result<Option<ToHub>, WireError> {
        let kind = message.kind.ok_or(WireError::UnknownField("spoke message"))?;
        let (blob, chunk) = match kind {
            Kind::Holding(chunk) => (Blob::Holding, chunk),
            Kind::Recount(chunk) => (Blob::Recount, chunk),
            Kind::Returned(chunk) => (Blob::Returned, chunk),
            Kind::Strays(chunk) => (Blob::Strays, chunk),
            Kind::Resume(chunk) => (Blob::Resume, chunk),
            Kind::Need(chunk) => (Blob::Need, chunk),
            Kind::Fields(chunk) => (Blob::Fields, chunk),
            Kind::Profile(chunk) => (Blob::Profile, chunk),
            Kind::Report(chunk) => (Blob::Report, chunk),
            Kind::Renew(chunk) => (Blob::Renew, chunk),
            Kind::Answer(chunk) => (Blob::Answer, chunk),
            single @ (Kind::Hello(_) | Kind::Ack(_) | Kind::Nack(_) | Kind::ClusterError(_)) => {
                self.assembler.expect_idle()?;
                return read_single(single).map(Some);
            }
        };
        let (name, bytes_max) = blob.name_and_bytes_max();
        let complete = self.assembler.push(blob, chunk, bytes_max)?;
        complete.map(|bytes| read_blob(blob, name, bytes)).transpose()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blob {
    Holding,
    Recount,
    Returned,
    Strays,
    Resume,
    Need,
    Fields,
    Profile,
    Report,
    Renew,
    Answer,
}

impl Blob {
    /// The name in errors, and the size limit. These are far lower than those for the other direction, to bound the
    /// hub's memory per spoke.
    fn name_and_bytes_max(self) -> (&'static str, usize) {
        match self {
            Self::Holding => ("holding", limits::SYNC_HOLDING_BYTES_MAX),
            Self::Recount => ("recount", limits::SYNC_RECOUNT_BYTES_MAX),
            Self::Returned => ("returned", limits::SYNC_RECOUNT_BYTES_MAX),
            Self::Strays => ("strays", limits::SYNC_RECOUNT_BYTES_MAX),
            Self::Resume => ("resume", limits::SYNC_RESUME_BYTES_MAX),
            Self::Need => ("need", limits::SYNC_NEED_BYTES_MAX),
            Self::Fields => ("fields", limits::SYNC_FIELDS_BYTES_MAX),
            Self::Profile => ("profile", limits::SYNC_PROFILE_BYTES_MAX),
            Self::Report => ("report", limits::SYNC_REPORT_BYTES_MAX),
            Self::Renew => ("renew", limits::SYNC_CERTIFICATE_BYTES_MAX),
            Self::Answer => ("answer", limits::SYNC_ANSWER_BYTES_MAX),
        }
    }

    fn wrap(self) -> fn(msg::Chunk) -> msg::SpokeMessage {
        match self {
            Self::Holding => |chunk| msg::SpokeMessage { kind: Some(Kind::Holding(chunk)) },
            Self::Recount => |chunk| msg::SpokeMessage { kind: Some(Kind::Recount(chunk)) },
            Self::Returned => |chunk| msg::SpokeMessage { kind: Some(Kind::Returned(chunk)) },
            Self::Strays => |chunk| msg::SpokeMessage { kind: Some(Kind::Strays(chunk)) },
            Self::Resume => |chunk| msg::SpokeMessage { kind: Some(Kind::Resume(chunk)) },
            Self::Need => |chunk| msg::SpokeMessage { kind: Some(Kind::Need(chunk)) },
            Self::Fields => |chunk| msg::SpokeMessage { kind: Some(Kind::Fields(chunk)) },
            Self::Profile => |chunk| msg::SpokeMessage { kind: Some(Kind::Profile(chunk)) },
            Self::Report => |chunk| msg::SpokeMessage { kind: Some(Kind::Report(chunk)) },
            Self::Renew => |chunk| msg::SpokeMessage { kind: Some(Kind::Renew(chunk)) },
            Self::Answer => |chunk| msg::SpokeMessage { kind: Some(Kind::Answer(chunk)) },
        }
    }
}

fn single(field: &'static str, kind: Kind) -> Result<Encoded<msg::SpokeMessage>, WireError> {
    let message = msg::SpokeMessage { kind: Some(kind) };
    at_most(field, message.encoded_len(), limits::SYNC_MESSAGE_BYTES_MAX)?;
    Ok(Encoded::single(message))
}

fn read_single(kind: Kind) -> Result<ToHub, WireError> {
    Ok(match kind {
        Kind::Hello(hello) => ToHub::Hello(hello.try_into()?),
        Kind::Ack(ack) => ToHub::Ack { generation: ack.generation, root: digest("ack.root", &ack.root)? },
        Kind::Nack(nack) => {
            at_most("nack.message", nack.message.len(), limits::PROBLEM_BYTES_MAX)?;
            ToHub::Nack { generation: nack.generation, message: nack.message }
        }
        Kind::ClusterError(message) => {
            at_most("cluster_error", message.len(), limits::PROBLEM_BYTES_MAX)?;
            ToHub::ClusterError(message)
        }
        _ => return Err(WireError::UnknownField("spoke message")),
    })
}

fn read_blob(blob: Blob, name: &'static str, bytes: Bytes) -> Result<ToHub, WireError> {
    Ok(match blob {
        Blob::Holding => ToHub::Holding(read_holding(decode_strict(name, bytes)?)?),
        Blob::Recount => ToHub::Recount(Recount::try_from(decode_strict::<msg::Recount>(name, bytes)?)?),
        Blob::Returned => ToHub::Returned(decode_strict::<msg::Returned>(name, bytes)?.try_into()?),
        Blob::Strays => ToHub::Strays(decode_strict::<msg::Strays>(name, bytes)?.try_into()?),
        Blob::Resume => ToHub::Resume(read_resume(decode_strict(name, bytes)?)?),
        Blob::Need => {
            let need: msg::Need = decode_strict(name, bytes)?;
            ToHub::Need {
                variants: read_digests("need.variants", &need.variants)?,
                bodies: read_digests("need.bodies", &need.bodies)?,
            }
        }
        Blob::Fields => ToHub::Fields(read_report(bytes)?),
        Blob::Profile => ToHub::Profile(Box::new(decode_strict::<msg::Profile>(name, bytes)?.try_into()?)),
        Blob::Report => ToHub::Report(Report::try_from(decode_strict::<msg::Report>(name, bytes)?)?),
        Blob::Answer => answer(decode_strict(name, bytes)?)?,
        Blob::Renew if bytes.is_empty() => return Err(WireError::Missing(name)),
        Blob::Renew => ToHub::Renew(bytes.into()),
    })
}

fn answer(answer: msg::Answer) -> Result<ToHub, WireError> {
    Ok(ToHub::Answer { id: answer.id, result: read_answer(answer)? })
}

fn read_digests(field: &'static str, list: &[Bytes]) -> Result<Vec<Digest>, WireError> {
    list.iter().map(|bytes| digest(field, bytes)).collect()
}
