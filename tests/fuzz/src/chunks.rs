//! Fuzzes the messages of a sync stream in both directions, and their reassembly from chunks across reconnects.
//!
//! The first field of the input selects the check.

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use prost::Message;
use proto_model::annotations::Prune;
use proto_model::assign::{Entry, RULES};
use proto_model::delta::{BodyPart, HeldEntry, Recount, Refusal, ToHub, ToSpoke, VariantPart};
use proto_model::live_diff::{BundleDiff, Change, FieldDiff, ObjectDiff};
use proto_model::live_fields::{FieldDefinition, FieldReport, FieldRequest, ObjectPattern, Reading};
use proto_model::object_list::{ObjectHealth, ObjectPage, ObjectQuery};
use proto_model::query::{Answer, Query, Question};
use proto_model::resume::ReceivedVariant;
use proto_model::suspend::Suspension;
use proto_model::{Digest, GroupKind, Health, Identity, Permit, limits};
use proto_wire::chunk::Assembler;
use proto_wire::partial::skip_received;
use proto_wire::sync::{self as msg, Chunk, HubMessage, SpokeMessage, hub_message, spoke_message};
use proto_wire::to_spoke::FromHub;
use proto_wire::{PROTOCOL, WireError, to_hub, to_spoke};

use crate::{deltas, fields};

const BUNDLE: &str = "main/web";

pub(crate) fn check(input: &[u8]) -> Result<bool> {
    let mut fields = fields::split(input);
    match fields.next() {
        Some(b"h") => read_on_hub(fields),
        Some(b"s") => read_on_spoke(fields),
        Some(b"a") => assemble(fields),
        Some(b"r") => resume(fields),
        _ => Ok(false),
    }
}

/// The message, if the transport would pass it on.
fn receive<M: Message + Default>(bytes: &[u8]) -> Option<M> {
    M::decode(bytes).ok().filter(|_| bytes.len() <= limits::SYNC_MESSAGE_BYTES_MAX)
}

/// Sends messages through the transport and returns what the last one completes.
fn deliver<M: Message + Default, P>(
    messages: impl IntoIterator<Item = M>,
    mut accept: impl FnMut(M) -> Result<Option<P>, WireError>,
) -> Result<Option<P>> {
    let mut payload = None;
    for message in messages {
        ensure!(payload.is_none(), "a payload is complete before its last message");
        let Some(message) = receive(&message.encode_to_vec()) else { bail!("a message exceeds the size limit") };
        payload = accept(message)?;
    }
    Ok(payload)
}

/// Each field is a message from a spoke.
fn read_on_hub<'a>(fields: impl Iterator<Item = &'a [u8]>) -> Result<bool> {
    let mut reader = to_hub::Reader::default();
    for field in fields {
        let Some(Ok(payload)) = receive(field).map(|message| reader.accept(message)) else { return Ok(false) };
        let Some(payload) = payload else { continue };
        let mut second = to_hub::Reader::default();
        let again = deliver(to_hub::encode(&payload)?, |message| second.accept(message))?;
        ensure!(again.as_ref() == Some(&payload), "{payload:?} became {again:?}");
    }
    Ok(true)
}

/// Each field is a message from the hub, and an empty one starts a new stream.
fn read_on_spoke<'a>(fields: impl Iterator<Item = &'a [u8]>) -> Result<bool> {
    let (mut reader, mut bytes) = (to_spoke::Reader::default(), 0);
    for field in fields {
        bytes += field.len() as u64;
        if field.is_empty() {
            ensure!(reader.restart().is_none_or(|kept| kept.length <= bytes), "kept more than it received");
            continue;
        }
        let Some(Ok(payload)) = receive(field).map(|message| reader.accept(message)) else { return Ok(false) };
        let Some(FromHub::Payload(payload)) = payload else { continue };
        let messages = match to_spoke::encode(&payload) {
            // A spoke takes more addresses than this hub would send.
            Err(WireError::TooLong { field: "welcome.addresses", .. }) => continue,
            encoded => encoded?,
        };
        let mut second = to_spoke::Reader::default();
        let again = deliver(messages, |message| second.accept(message))?;
        ensure!(again == Some(FromHub::Payload(payload.clone())), "{payload:?} became {again:?}");
    }
    Ok(true)
}

/// Compares the assembler with a model, at a size limit that short inputs reach. Each field is a byte of flags and the
/// data of a chunk.
fn assemble<'a>(fields: impl Iterator<Item = &'a [u8]>) -> Result<bool> {
    const BYTES_MAX: usize = 64;
    let (mut assembler, mut open, mut is_accepted) = (Assembler::default(), None::<(u8, Vec<u8>)>, true);
    for field in fields {
        let Some((flags, data)) = field.split_first() else {
            ensure!(assembler.expect_idle().is_ok() == open.take().is_none(), "a message interrupted a blob");
            continue;
        };
        let (kind, last) = (flags & 2, flags & 1 == 1);
        let (open_kind, mut blob) = open.take().unwrap_or((kind, Vec::new()));
        blob.extend_from_slice(data);
        let is_valid = open_kind == kind && blob.len() <= BYTES_MAX && (last || !data.is_empty());
        match assembler.push(kind, Chunk { data: Bytes::copy_from_slice(data), last }, BYTES_MAX) {
            Ok(Some(complete)) if is_valid && last && complete == blob => {}
            Ok(None) if is_valid && !last => open = Some((kind, blob)),
            Err(_) if !is_valid => is_accepted = false,
            other => bail!("expected {blob:?}, valid: {is_valid}, last: {last}, but got {other:?}"),
        }
    }
    Ok(is_accepted)
}

/// Sends a part on streams that break. Each field describes one stream: how many messages arrive, the number of bytes
/// by which the spoke's hint is wrong, and the part's content. Streams may encode the part differently.
fn resume<'a>(fields: impl Iterator<Item = &'a [u8]>) -> Result<bool> {
    let mut reader = to_spoke::Reader::default();
    for field in fields.take(8) {
        let [count, error, content @ ..] = field else { return Ok(false) };
        if content.is_empty() {
            return Ok(false);
        }
        let bytes = content.repeat(3 * limits::SYNC_CHUNK_BYTES_MAX / content.len() + 1).into();
        let part = ToSpoke::Body(BodyPart { digest: Digest::default(), base: None, bytes });
        let mut hint = reader.restart().map(Box::new);
        hint.iter_mut().for_each(|hint| hint.length = hint.length.wrapping_sub(u64::from(*error).pow(2)));
        let rest = skip_received(to_spoke::encode_shared(&part)?, &mut hint);
        let expected = (rest.messages().count() <= usize::from(*count)).then_some(FromHub::Payload(part));
        let arrived = deliver(rest.messages().take((*count).into()), |message| reader.accept(message))?;
        ensure!(arrived == expected, "a resumed part differs from the one that was sent");
    }
    Ok(true)
}

fn identity() -> Identity {
    Identity { kind: GroupKind::of("apps/v1", "Deployment"), namespace: "shop".into(), name: "web".into() }
}

fn from_hub() -> Result<Vec<Vec<HubMessage>>> {
    let (digest, bundle) = (Digest::of(b"part"), || BUNDLE.to_owned());
    let suspension = Suspension { id: 1, remaining_millis: 9, reason: "sale".into(), by: "ann".into() };
    let page = ObjectQuery { after: Some((Health::Healthy, identity())), limit: 5 };
    let [diff, list] = [Question::Diff, Question::Objects(page)].map(|question| Query { bundle: bundle(), question });
    let payloads = [
        ToSpoke::Welcome {
            session_token: vec![7; 8],
            want_holding: true,
            want_reports: true,
            want_recount: true,
            addresses: vec!["hub:7443".into()],
        },
        ToSpoke::Delta(deltas::header()),
        ToSpoke::Variant(VariantPart { digest, base: Some(digest), bytes: [1, 2].into() }),
        ToSpoke::Certificate(b"PEM".into()),
        ToSpoke::Refused(Refusal::Retry),
        ToSpoke::ResumeRequest,
        ToSpoke::FieldRequest(FieldRequest {
            bundle: "main/web".into(),
            fields: vec![FieldDefinition::new("f", ObjectPattern::named("Pod", "*"), "1")].into(),
        }),
        ToSpoke::Query { id: 1, query: diff.clone() },
        ToSpoke::Suspensions([(bundle(), suspension)].into()),
        ToSpoke::Query { id: 1, query: list.clone() },
        ToSpoke::UnknownQuery { id: 1 },
    ];
    let mut streams = payloads.iter().map(to_spoke::encode).collect::<Result<Vec<_>, _>>()?;
    let mut end =
        Bytes::from(msg::BodyPart::from(&BodyPart { digest, base: None, bytes: [7; 20].into() }).encode_to_vec());
    let chunks = [
        Some(hub_message::Kind::Body(Chunk { data: end.split_to(40), last: false })),
        None,
        Some(hub_message::Kind::Continued(Chunk { data: end, last: true })),
    ];
    streams
        .extend([chunks.map(|kind| HubMessage { kind }).into(), vec![to_spoke::encode_move(vec!["hub:7443".into()])?]]);
    Ok(streams)
}

fn from_spoke() -> Result<Vec<Vec<SpokeMessage>>> {
    let (digest, bundle) = (Digest::of(b"part"), || BUNDLE.to_owned());
    let field = FieldDiff { pointer: "/spec".into(), live: Some("1".into()), bound: None };
    let objects = vec![ObjectDiff { object: identity(), change: Change::Fields { fields: vec![field], more: 1 } }];
    let listed = vec![ObjectHealth { object: identity(), health: Health::Degraded, message: "down".into() }];
    let page = Answer::Objects(ObjectPage { objects: listed, total: 2, has_more: true });
    let (entry, owned) = (Entry::Remove(Permit::default()), [(identity(), Prune::default())].into());
    let payloads = [
        ToHub::Holding([(bundle(), HeldEntry { digest, variant: Some(digest) })].into()),
        ToHub::Recount(Recount { bundle: bundle(), entry, objects: owned, orphans: true }),
        ToHub::Resume([(bundle(), ReceivedVariant { variant: digest, missing: vec![2] })].into()),
        ToHub::Need { variants: vec![digest], bodies: vec![digest] },
        ToHub::Ack { generation: 1, root: digest },
        ToHub::Nack { generation: 1, message: "no".into() },
        ToHub::Renew(b"PEM".into()),
        ToHub::Fields(FieldReport {
            bundle: "main/web".into(),
            readings: vec![Reading { id: 1, value: Ok("1".into()), age_millis: 1 }],
        }),
        ToHub::Profile(Box::new(proto_model::profile::Profile {
            facts: [(proto_model::profile::KUBERNETES.into(), "1.31".into())].into(),
            variables: Some([("zone".into(), "a".into())].into()),
        })),
        ToHub::Answer { id: 1, result: Ok(Answer::Diff(BundleDiff { objects, ..Default::default() })) },
        ToHub::Answer { id: 1, result: Ok(page) },
    ];
    let mut streams = payloads.iter().map(to_hub::encode).collect::<Result<Vec<_>, _>>()?;
    let digest = Bytes::copy_from_slice(&digest.0);
    let hello = msg::Hello {
        protocol: PROTOCOL,
        fence: Some((&deltas::header().fence).into()),
        root: digest.clone(),
        level: digest.clone(),
        cluster_uid: "uid".into(),
        rules: Some(RULES.into()),
        has_parts: true,
        partial: Some(msg::PartialPart { digest: digest.clone(), length: 40, checksum: digest.clone() }),
        ..Default::default()
    };
    let report = msg::Report {
        bundle: bundle(),
        variables: digest,
        sync: msg::SyncState::Failed.into(),
        health: msg::Health::Degraded.into(),
        problems: vec![msg::Problem { object: None, r#final: true, message: "denied".into(), ..Default::default() }],
        ..Default::default()
    };
    let mut end = Bytes::from(report.encode_to_vec());
    let kinds = [
        spoke_message::Kind::Hello(hello),
        spoke_message::Kind::Report(Chunk { data: end.split_to(20), last: false }),
        spoke_message::Kind::Report(Chunk { data: end, last: true }),
    ];
    streams.push(kinds.map(|kind| SpokeMessage { kind: Some(kind) }).into());
    Ok(streams)
}

pub(crate) fn seeds() -> Result<Vec<Vec<u8>>> {
    fn stream(side: &[u8], messages: &[impl Message]) -> Vec<u8> {
        fields::join([side.to_vec()].into_iter().chain(messages.iter().map(Message::encode_to_vec)))
    }
    let mut seeds = vec![
        fields::join(["a", "0start", "0middle", "1end", "", "3other"]),
        fields::join(["r", "\x01\0one", "\x01\0one", "\x01\x02one", "\x02\0two", "\x09\0two"]),
    ];
    seeds.extend(from_hub()?.iter().map(|messages| stream(b"s", messages)));
    seeds.extend(from_spoke()?.iter().map(|messages| stream(b"h", messages)));
    Ok(seeds)
}
