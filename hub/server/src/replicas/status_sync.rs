//! Streams unreplicated status between replicas, so that each of them can answer for the whole fleet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::inputs::PlannerInputs;
use hub_core::sync::transit::Transit;
use hub_views::status::Connection;
use prost::Message as _;
use proto_wire::peer::{ClusterMemory, Memory, RememberRequest, SourceMemory};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;
use tracing::{info, warn};

use super::bodies::ReplicaId;
use super::{Replicas, connections, report_codec, with_timeout};
use crate::limits;
use crate::runtime::{StopSignal, stopping, unix_millis};
use crate::status::{ClusterSnapshot, ClusterUpdate, Fetch, SourceState, StateDigest, StatusStore};
use crate::storage::LogReader;

/// The minimum time between updates, and the delay before reconnecting.
const RETRY_DELAY: Duration = Duration::from_millis(limits::STATUS_SYNC_MILLIS_MIN);

enum StreamEnd {
    Closed,
    /// An amendment did not fit, so the stream must start again.
    NeedsEverything,
}

#[derive(Clone)]
pub(crate) struct StatusSync {
    status: Arc<StatusStore>,
    replicas: Replicas,
    stop: StopSignal,
    log: LogReader,
}

impl StatusSync {
    pub(crate) fn new(status: Arc<StatusStore>, replicas: Replicas, stop: StopSignal) -> Self {
        Self { log: replicas.log(), status, replicas, stop }
    }

    /// Sends the full status and then every change, until the receiver disconnects or the hub stops. The receiver must
    /// not hear of the stream before it `began`.
    pub(crate) async fn send(self, began: Instant, out: mpsc::Sender<Result<Memory, Status>>) {
        let (mut changes, mut leader, mut stop) = (self.status.changes(), self.replicas.leader(), self.stop.clone());
        let (mut applied, mut sent) = (self.log.subscribe(), 0);
        loop {
            changes.mark_unchanged();
            leader.mark_unchanged();
            let (clusters, counter) = self.status.changed_since(sent);
            // A stopping replica drops its spokes, which is no outage of theirs.
            if *stop.borrow() {
                return;
            }
            sent = counter;
            let (leads, applied_index) = (self.replicas.is_leader(), applied.borrow_and_update().index);
            let mut unsent = clusters.into_iter();
            // There is always at least one message, because it also carries the applied index.
            loop {
                let clusters = next_message(&mut unsent);
                let mark = self.replicas.digests.newest().map(Into::into);
                let sources =
                    if leads { self.status.own_sources().into_iter().map(encode_source).collect() } else { Vec::new() };
                let inputs = if leads { self.status.planner_inputs().encode() } else { Vec::new() };
                let (unix_millis, inputs) = (unix_millis(), inputs.into());
                let memory = Memory {
                    clusters,
                    sources,
                    leads,
                    applied_index,
                    mark,
                    unix_millis,
                    around: inputs,
                    readiness: Some(self.replicas.readiness_message()),
                    address: self.replicas.own_address(),
                    copies: self.replicas.copies(),
                    links: self.replicas.own_links(),
                    stream_millis: began.elapsed().as_millis() as u64,
                };
                if out.send(Ok(memory)).await.is_err() {
                    return;
                }
                if unsent.as_slice().is_empty() {
                    break;
                }
            }
            drop(unsent);
            let next = async {
                tokio::time::sleep(RETRY_DELAY).await;
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = leader.changed() => {}
                    _ = applied.changed() => {}
                    // Send periodically even without changes, so that clocks can be compared.
                    () = tokio::time::sleep(Duration::from_secs(limits::STATUS_SYNC_SECS_MAX)) => {}
                }
            };
            tokio::select! {
                () = next => {}
                () = out.closed() => return,
                () = stopping(&mut stop) => return,
            }
        }
    }

    /// Keeps one receiving task per replica until the hub stops.
    pub(crate) async fn run(self) {
        let mut tasks = JoinSet::new();
        let mut receivers = std::collections::BTreeMap::new();
        let mut interval = tokio::time::interval(Duration::from_millis(limits::MEMBERSHIP_POLL_MILLIS));
        let mut stop = self.stop.clone();
        loop {
            tokio::select! {
                () = stopping(&mut stop) => return,
                _ = interval.tick() => {}
            }
            let others = self.replicas.others();
            receivers.retain(|id, task: &mut tokio::task::AbortHandle| {
                let is_member = others.iter().any(|member| member.id == *id);
                if !is_member {
                    task.abort();
                    self.status.remote().forget(*id);
                }
                is_member
            });
            for member in others {
                receivers.entry(member.id).or_insert_with(|| tasks.spawn(self.clone().receive(member.id)));
            }
        }
    }

    /// Receives one replica's status, reconnecting after errors.
    async fn receive(self, id: u64) {
        let mut was_reachable = true;
        loop {
            let ended = self.receive_stream(id).await;
            if matches!(ended, Ok(StreamEnd::NeedsEverything)) {
                continue;
            }
            let is_reachable = self.status.remote().progress(id).is_some();
            // Log only the first of consecutive failures.
            if let Err(status) = &ended
                && (is_reachable || was_reachable)
            {
                warn!(replica = %ReplicaId(id), reason = connections::cause(status), "replica is unreachable");
            }
            // It stays known while that replica restarts, which is when a rolling upgrade asks for it.
            if ended.as_ref().is_err_and(connections::is_other_release) {
                self.status.remote().set_other_release(id, true);
            }
            if ended.is_err_and(|status| connections::is_removed_error(&status)) {
                self.replicas.raft.stop_as_removed();
            }
            was_reachable = is_reachable;
            self.status.remote().mark_unreachable(id);
            self.status.notify();
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn receive_stream(&self, id: u64) -> Result<StreamEnd, Status> {
        let mut client = self.replicas.client_for(id, connections::Traffic::Status)?;
        let mut stream = with_timeout(client.remember(RememberRequest {})).await?.into_inner();
        let began = Instant::now();
        let mut transit = Transit::default();
        while let Some(memory) = stream.message().await? {
            let clusters = memory.clusters.iter().map(|one| Ok((one.cluster.clone(), decode_cluster(one)?)));
            let clusters = clusters.collect::<Result<Vec<_>, Status>>()?;
            if self.status.remote().progress(id).is_none() {
                info!(replica = %ReplicaId(id), "replica is reachable");
            }
            let sources = memory.leads.then(|| memory.sources.into_iter().map(decode_source).collect());
            self.status.remote().set_other_release(id, false);
            self.status.remote().set_readiness(id, memory.readiness);
            self.status.remote().set_addresses(id, memory.address, memory.copies);
            self.status.remote().set_links(id, memory.links);
            let delay_millis = transit.delay_millis(memory.stream_millis, began.elapsed().as_millis() as u64);
            self.status.remote().set_clock(id, memory.unix_millis, delay_millis);
            if let Some(inputs) = PlannerInputs::decode(&memory.around) {
                self.status.set_planner_inputs(&inputs);
            }
            let is_complete = self.status.remote().merge(id, clusters, sources, memory.applied_index);
            if let Some(mark) = memory.mark.as_ref().and_then(StateDigest::of) {
                self.status.remote().set_digest(id, mark);
            }
            self.status.notify();
            if !is_complete {
                return Ok(StreamEnd::NeedsEverything);
            }
            tokio::task::yield_now().await;
        }
        Ok(StreamEnd::Closed)
    }
}

/// Takes the clusters of one message.
fn next_message(clusters: &mut impl Iterator<Item = (String, ClusterUpdate)>) -> Vec<ClusterMemory> {
    let (mut part, mut bytes) = (Vec::new(), 0);
    while bytes < limits::STATUS_SYNC_BYTES_MAX
        && let Some((name, update)) = clusters.next()
    {
        let one = encode_cluster(&name, &update);
        bytes += one.encoded_len();
        part.push(one);
    }
    part
}

fn encode_cluster(name: &str, update: &ClusterUpdate) -> ClusterMemory {
    let (ClusterUpdate::Whole(one) | ClusterUpdate::Amendment(one)) = update;
    let ClusterSnapshot { session, confirmed, connection, reports, fields } = one;
    ClusterMemory {
        cluster: name.to_owned(),
        is_amendment: matches!(update, ClusterUpdate::Amendment(_)),
        last_session: Some(report_codec::session(*session)),
        confirmed_session: Some(report_codec::session(*confirmed)),
        connected: connection.connected,
        seen_unix_millis: connection.seen_unix_millis,
        version: connection.version.clone(),
        acked_generation: connection.acked_generation,
        sent_delta_bytes: connection.sent_delta_bytes,
        nack: connection.nack.as_ref().map(|nack| nack.message.clone()),
        cluster_error: connection.cluster_error.clone(),
        clock_skew_secs: connection.clock_skew_secs,
        fields: fields.values().map(|fields| report_codec::encode_fields(fields)).collect(),
        reports: reports
            .values()
            .filter_map(|(report, since)| report_codec::encode(name, *session, report, *since))
            .collect(),
    }
}

fn decode_cluster(one: &ClusterMemory) -> Result<ClusterUpdate, Status> {
    let reports = one.reports.iter().map(|report| {
        let since = report.since_unix_millis;
        report_codec::decode(report).map(|(_, report)| (report.bundle.clone(), (Arc::new(report), since)))
    });
    let snapshot = ClusterSnapshot {
        session: one.last_session.map(report_codec::session_id).unwrap_or_default(),
        confirmed: one.confirmed_session.map(report_codec::session_id).unwrap_or_default(),
        connection: Connection {
            connected: one.connected,
            seen_unix_millis: one.seen_unix_millis,
            version: one.version.clone(),
            acked_generation: one.acked_generation,
            sent_delta_bytes: one.sent_delta_bytes,
            nack: one.nack.clone().map(Into::into),
            cluster_error: one.cluster_error.clone(),
            clock_skew_secs: one.clock_skew_secs,
        },
        fields: one.fields.iter().map(report_codec::decode_fields).collect::<Result<_, Status>>()?,
        reports: reports.collect::<Result<_, Status>>()?,
    };
    Ok(if one.is_amendment { ClusterUpdate::Amendment(snapshot) } else { ClusterUpdate::Whole(snapshot) })
}

fn encode_source((name, state): (String, SourceState)) -> SourceMemory {
    let SourceState { error, unpublished, fetched_unix_millis, fetch } = state;
    let (fetched_commit, fetch_began_unix_millis) =
        fetch.map(|fetch| (fetch.commit, fetch.began_unix_millis)).unwrap_or_default();
    let fetched_unix_millis = fetched_unix_millis.unwrap_or_default();
    SourceMemory { source: name, error, unpublished, fetched_unix_millis, fetched_commit, fetch_began_unix_millis }
}

fn decode_source(memory: SourceMemory) -> (String, SourceState) {
    let SourceMemory { source: name, error, unpublished, fetched_unix_millis, fetched_commit, fetch_began_unix_millis } =
        memory;
    let fetched_unix_millis = Some(fetched_unix_millis).filter(|at| *at > 0);
    let fetch = (!fetched_commit.is_empty())
        .then_some(Fetch { commit: fetched_commit, began_unix_millis: fetch_began_unix_millis });
    (name, SourceState { error, unpublished, fetched_unix_millis, fetch })
}
