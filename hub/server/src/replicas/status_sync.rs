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

use super::bodies::ReplicaId;
use super::{Replicas, StateDigest, connections, with_timeout};
use crate::app::{Hub, stopping};
use crate::leader::relay;
use crate::status::{ClusterSnapshot, SourceState, unix_millis};

/// The minimum time between updates, and the delay before reconnecting.
const RETRY_DELAY: Duration = Duration::from_millis(limits::REMEMBER_MILLIS_MIN);

/// Sends the full status and then every change, until the receiver disconnects or the hub stops.
pub(super) async fn send(hub: Arc<Hub>, out: mpsc::Sender<Result<Memory, Status>>) {
    let (mut changes, mut leader, mut stop) = (hub.status.changes(), hub.replicas.leader(), hub.stop.clone());
    let (mut applied, mut sent) = (hub.applied.clone(), 0);
    loop {
        changes.mark_unchanged();
        leader.mark_unchanged();
        let (clusters, counter) = hub.status.changed_since(sent);
        sent = counter;
        let (leads, applied_index) = (hub.replicas.leads(), applied.borrow_and_update().index);
        for clusters in parts(&clusters) {
            let mark = hub.replicas.digests.newest().map(Into::into);
            let sources = if leads { hub.status.own_sources().into_iter().map(name).collect() } else { Vec::new() };
            let inputs = if leads { hub.status.planner_inputs().encode() } else { Vec::new() };
            let (unix_millis, inputs) = (unix_millis(), inputs.into());
            let memory =
                Memory { clusters, sources, leads, applied_index, mark, level: LEVEL, unix_millis, around: inputs };
            if out.send(Ok(memory)).await.is_err() {
                return;
            }
        }
        let next = async {
            tokio::time::sleep(RETRY_DELAY).await;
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
fn parts(clusters: &[(String, ClusterSnapshot)]) -> Vec<Vec<ClusterMemory>> {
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
pub async fn run(hub: Arc<Hub>) {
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
                hub.status.remote().forget(*id);
            }
            is_member
        });
        for member in others {
            receivers.entry(member.id).or_insert_with(|| tasks.spawn(receive(Arc::clone(&hub), member.id)));
        }
    }
}

/// Receives one replica's status, reconnecting after errors.
async fn receive(hub: Arc<Hub>, id: u64) {
    let mut was_reachable = true;
    loop {
        let ended = hub.replicas.remember(&hub, id).await;
        let is_reachable = hub.status.remote().progress(id).is_some();
        // Log only the first of consecutive failures.
        if let Err(status) = ended.as_ref().map_err(|status| status.message()).map_err(str::to_owned)
            && (is_reachable || was_reachable)
        {
            warn!(replica = %ReplicaId(id), reason = status, "replica is unreachable");
        }
        if ended.is_err_and(|status| connections::is_removed_error(&status)) {
            hub.raft.end_as_removed();
        }
        was_reachable = is_reachable;
        hub.status.remote().mark_unreachable(id);
        hub.status.notify();
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

impl Replicas {
    async fn remember(&self, hub: &Hub, id: u64) -> Result<(), Status> {
        let mut client = self.client(id)?;
        let mut stream = with_timeout(client.remember(RememberRequest {})).await?.into_inner();
        while let Some(memory) = stream.message().await? {
            let clusters = memory.clusters.iter().map(|one| Ok((one.cluster.clone(), decode_cluster(one)?)));
            let clusters = clusters.collect::<Result<Vec<_>, Status>>()?;
            if hub.status.remote().progress(id).is_none() {
                info!(replica = %ReplicaId(id), "replica is reachable");
            }
            let sources = memory.leads.then(|| memory.sources.into_iter().map(state).collect());
            hub.status.remote().set_level(id, memory.level);
            if memory.unix_millis > 0 {
                hub.status.remote().set_clock(id, memory.unix_millis);
            }
            if let Some(inputs) = Around::decode(&memory.around) {
                hub.status.set_planner_inputs(&inputs);
            }
            hub.status.remote().merge(id, clusters, sources, memory.applied_index);
            if let Some(mark) = memory.mark.as_ref().and_then(StateDigest::of) {
                hub.status.remote().set_digest(id, mark);
            }
            hub.status.notify();
        }
        Ok(())
    }
}

fn cluster(name: &str, one: &ClusterSnapshot) -> ClusterMemory {
    let ClusterSnapshot { session, connection, reports } = one;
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

fn decode_cluster(one: &ClusterMemory) -> Result<ClusterSnapshot, Status> {
    let reports = one.reports.iter().map(|report| {
        let since = report.since_unix_millis;
        relay::decode(report).map(|(_, report)| (report.bundle.clone(), (Arc::new(report), since)))
    });
    Ok(ClusterSnapshot {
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

fn name((name, state): (String, SourceState)) -> SourceMemory {
    let SourceState { error, unpublished, fetched_unix_millis } = state;
    SourceMemory { name, error, unpublished, fetched_unix_millis: fetched_unix_millis.unwrap_or_default() }
}

fn state(memory: SourceMemory) -> (String, SourceState) {
    let SourceMemory { name, error, unpublished, fetched_unix_millis } = memory;
    let fetched_unix_millis = Some(fetched_unix_millis).filter(|at| *at > 0);
    (name, SourceState { error, unpublished, fetched_unix_millis })
}
