//! Encodes spokes' reports and live fields for transfer between replicas.

use std::sync::Arc;

use hub_core::state::SessionId;
use hub_views::status::ReceivedFields;
use prost::Message as _;
use proto_model::Report;
use proto_model::delta::ToHub;
use proto_wire::convert::live_fields::{read_report, write_report};
use proto_wire::peer::{ClusterReport, FieldMemory, Session};
use proto_wire::to_hub;
use tonic::Status;

/// Encodes a report as sync protocol messages. `None` if it is too large, which a stream would already have rejected.
pub(crate) fn encode(
    cluster: &str,
    session: SessionId,
    report: &Report,
    since_unix_millis: u64,
) -> Option<ClusterReport> {
    let messages = to_hub::encode(&ToHub::Report(report.clone())).ok()?;
    let messages = messages.iter().map(|message| message.encode_to_vec().into()).collect();
    Some(ClusterReport {
        cluster: cluster.to_owned(),
        messages,
        since_unix_millis,
        session: Some(self::session(session)),
    })
}

pub(super) fn session(id: SessionId) -> Session {
    Session { incarnation: id.incarnation, number: id.number }
}

pub(super) fn session_id(session: Session) -> SessionId {
    SessionId { incarnation: session.incarnation, number: session.number }
}

/// The inverse of [`encode`].
pub(crate) fn decode(report: &ClusterReport) -> Result<(SessionId, Report), Status> {
    let bad =
        |what: String| Status::invalid_argument(format!("invalid report from cluster {}: {what}", report.cluster));
    let mut reader = to_hub::Reader::default();
    for message in &report.messages {
        let message =
            proto_wire::sync::SpokeMessage::decode(message.clone()).map_err(|error| bad(error.to_string()))?;
        match reader.accept(message).map_err(|error| bad(error.to_string()))? {
            Some(ToHub::Report(decoded)) => return Ok((session_id(report.session.unwrap_or_default()), decoded)),
            Some(_) => return Err(bad("unexpected message type".into())),
            None => {}
        }
    }
    Err(bad("the report is truncated".into()))
}

pub(super) fn encode_fields(fields: &ReceivedFields) -> FieldMemory {
    let (session, report) = (Some(session(fields.session)), write_report(&fields.report));
    FieldMemory { session, received_unix_millis: fields.received_unix_millis, report }
}

/// Also returns the bundle's name.
pub(super) fn decode_fields(memory: &FieldMemory) -> Result<(String, Arc<ReceivedFields>), Status> {
    let report = read_report(memory.report.clone()).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let (session, received_unix_millis) =
        (memory.session.map(session_id).unwrap_or_default(), memory.received_unix_millis);
    Ok((report.bundle.clone(), Arc::new(ReceivedFields { session, received_unix_millis, report })))
}
