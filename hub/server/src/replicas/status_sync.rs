//! Streams unreplicated status between replicas, so that each of them can answer for the whole fleet.

use std::sync::Arc;
use std::time::Duration;

use hub_core::planner::Around;
use hub_core::state::LEVEL;
use hub_core::status::Connection;
use prost::Message as _;
use proto_model::limits;
use proto_wire::peer::{ClusterMemory, Memory, RememberRequest, SourceMemory};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;
use tracing::{info, warn};

use super::bodies::Id;
use super::{Mark, Replicas, connections, within};
use crate::app::{Hub, stopping};
use crate::leader::relay;
use crate::status::{Remembered, SourceState, unix_millis};

/// The minimum time between updates, and the delay before reconnecting.
const AGAIN: Duration = Duration::from_millis(limits::REMEMBER_MILLIS_MIN);

/// Sends the full status and then every change, until the receiver disconnects or the hub stops.
pub(super) async fn tell(hub: Arc<Hub>, out: mpsc::Sender<Result<Memory, Status>>) {
    let (mut changes, mut leader, mut stop) = (hub.node.changes(), hub.replicas.leader(), hub.stop.clone());
    let (mut applied, mut sent) = (hub.applied.clone(), 0);
    loop {
        changes.mark_unchanged();
        leader.mark_unchanged();
        let (clusters, counter) = hub.node.changed_since(sent);
        sent = counter;
        let (leads, applied_index) = (hub.replicas.leads(), applied.borrow_and_update().index);
        for clusters in parts(&clusters) {
            let mark = hub.replicas.marks.newest().map(Into::into);
            let sources = if leads { hub.node.own_sources().into_iter().map(source).collect() } else { Vec::new() };
            let inputs = if leads { hub.node.seen_around().encode() } else { Vec::new() };
            let (unix_millis, inputs) = (unix_millis(), inputs.into());
            let memory =
                Memory { clusters, sources, leads, applied_index, mark, level: LEVEL, unix_millis, around: inputs };
            if out.send(Ok(memory)).await.is_err() {
                return;
            }
        }
        let next = async {
            tokio::time::sleep(AGAIN).await;
            tokio::select! {
                _ = changes.changed() => {}
                _ = leader.changed() => {}
                _ = applied.changed() => {}
                // Send periodically even without changes, so that clocks can be compared.
                () = tokio::time::sleep(Duration::from_secs(limits::CLOCKS_APART_SECS_MAX / 3)) => {}
            }
        };
        tokio::select! {
            () = next => {}
            () = out.closed() => return,
            () = stopping(&mut stop) => return,
        }
    }
}

/// Splits an update into messages. There is always at least one, because it also carries the applied index.
fn parts(clusters: &[(String, Remembered)]) -> Vec<Vec<ClusterMemory>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for (name, one) in clusters {
        let one = cluster(name, one);
        bytes += one.encoded_len();
        if bytes > limits::REMEMBERED_BYTES_MAX {
            bytes = one.encoded_len();
            parts.push(Vec::new());
        }
        parts.last_mut().map(|part| part.push(one)).unwrap_or_default();
    }
    parts
}

/// Keeps one receiving task per replica until the hub stops.
pub async fn listen(hub: Arc<Hub>) {
    let mut tasks = JoinSet::new();
    let mut receivers = std::collections::BTreeMap::new();
    let mut interval = tokio::time::interval(Duration::from_millis(limits::TEND_MILLIS));
    let mut stop = hub.stop.clone();
    loop {
        tokio::select! {
            () = stopping(&mut stop) => return,
            _ = interval.tick() => {}
        }
        let others = hub.replicas.others();
        receivers.retain(|id, task: &mut tokio::task::AbortHandle| {
            let is_member = others.iter().any(|member| member.id == *id);
            if !is_member {
                task.abort();
                hub.node.others().forget(*id);
            }
            is_member
        });
        for member in others {
            receivers.entry(member.id).or_insert_with(|| tasks.spawn(hear(Arc::clone(&hub), member.id)));
        }
    }
}

/// Receives one replica's status, reconnecting after errors.
async fn hear(hub: Arc<Hub>, id: u64) {
    let mut was_reachable = true;
    loop {
        let ended = hub.replicas.remember(&hub, id).await;
        let is_reachable = hub.node.others().heard(id).is_some();
        // Log only the first of consecutive failures.
        if let Err(status) = ended.as_ref().map_err(|status| status.message()).map_err(str::to_owned)
            && (is_reachable || was_reachable)
        {
            warn!(replica = %Id(id), reason = status, "replica is unreachable");
        }
        if ended.is_err_and(|status| connections::says_removed(&status)) {
            hub.raft.end_as_removed();
        }
        was_reachable = is_reachable;
        hub.node.others().lose(id);
        hub.node.notify();
        tokio::time::sleep(AGAIN).await;
    }
}

impl Replicas {
    async fn remember(&self, hub: &Hub, id: u64) -> Result<(), Status> {
        let mut client = self.client(id)?;
        let mut stream = within(client.remember(RememberRequest {})).await?.into_inner();
        while let Some(memory) = stream.message().await? {
            let clusters = memory.clusters.iter().map(|one| Ok((one.cluster.clone(), remembered(one)?)));
            let clusters = clusters.collect::<Result<Vec<_>, Status>>()?;
            if hub.node.others().heard(id).is_none() {
                info!(replica = %Id(id), "replica is reachable");
            }
            let sources = memory.leads.then(|| memory.sources.into_iter().map(state).collect());
            hub.node.others().support(id, memory.level);
            if memory.unix_millis > 0 {
                hub.node.others().note_clock(id, memory.unix_millis);
            }
            if let Some(inputs) = Around::decode(&memory.around) {
                hub.node.see_around(&inputs);
            }
            hub.node.others().take(id, clusters, sources, memory.applied_index);
            if let Some(mark) = memory.mark.as_ref().and_then(Mark::of) {
                hub.node.others().note(id, mark);
            }
            hub.node.notify();
        }
        Ok(())
    }
}

fn cluster(name: &str, one: &Remembered) -> ClusterMemory {
    let Remembered { session, connection, reports } = one;
    ClusterMemory {
        cluster: name.to_owned(),
        last_session: Some(relay::session(*session)),
        connected: connection.connected,
        seen_unix_millis: connection.seen_unix_millis,
        version: connection.version.clone(),
        acked_generation: connection.acked_generation,
        sent_delta_bytes: connection.sent_delta_bytes,
        nack: connection.nack.clone(),
        ignores_suspensions: connection.ignores_suspensions,
        reports: reports.values().filter_map(|(report, since)| relay::encode(name, *session, report, *since)).collect(),
    }
}

fn remembered(one: &ClusterMemory) -> Result<Remembered, Status> {
    let reports = one.reports.iter().map(|report| {
        let since = report.since_unix_millis;
        relay::decode(report).map(|(_, report)| (report.bundle.clone(), (Arc::new(report), since)))
    });
    Ok(Remembered {
        session: one.last_session.map(relay::session_id).unwrap_or_default(),
        connection: Connection {
            connected: one.connected,
            seen_unix_millis: one.seen_unix_millis,
            version: one.version.clone(),
            acked_generation: one.acked_generation,
            sent_delta_bytes: one.sent_delta_bytes,
            nack: one.nack.clone(),
            ignores_suspensions: one.ignores_suspensions,
        },
        reports: reports.collect::<Result<_, Status>>()?,
    })
}

fn source((source, state): (String, SourceState)) -> SourceMemory {
    let SourceState { error, unpublished, fetched_unix_millis } = state;
    SourceMemory { source, error, unpublished, fetched_unix_millis: fetched_unix_millis.unwrap_or_default() }
}

fn state(memory: SourceMemory) -> (String, SourceState) {
    let SourceMemory { source, error, unpublished, fetched_unix_millis } = memory;
    let fetched_unix_millis = Some(fetched_unix_millis).filter(|at| *at > 0);
    (source, SourceState { error, unpublished, fetched_unix_millis })
}
