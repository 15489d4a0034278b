//! Encodes spokes' reports for transfer between replicas.

use hub_core::state::SessionId;
use prost::Message as _;
use proto_model::Report;
use proto_model::delta::ToHub;
use proto_wire::peer::{ClusterReport, Session};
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

/// The inverse of [`encode`]. Replicas of the previous version send no session.
pub(crate) fn decode(report: &ClusterReport) -> Result<(Option<SessionId>, Report), Status> {
    let bad =
        |what: String| Status::invalid_argument(format!("invalid report from cluster {}: {what}", report.cluster));
    let mut reader = to_hub::Reader::default();
    for message in &report.messages {
        let message =
            proto_wire::sync::SpokeMessage::decode(message.clone()).map_err(|error| bad(error.to_string()))?;
        match reader.accept(message).map_err(|error| bad(error.to_string()))? {
            Some(ToHub::Report(decoded)) => return Ok((report.session.map(session_id), decoded)),
            Some(_) => return Err(bad("unexpected message type".into())),
            None => {}
        }
    }
    Err(bad("the report is truncated".into()))
}
