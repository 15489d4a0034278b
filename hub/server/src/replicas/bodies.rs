//! Replicates bodies between replicas, and fetches the ones that this replica is missing.
//!
//! **Invariant:** a body is durable on a majority of voters before the entry that references it is proposed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_raft::Member;
use hub_store::Kind;
use imbl::OrdMap;
use parking_lot::Mutex;
use proto_model::Digest;
use proto_wire::compress::{compress, decompress};
use proto_wire::peer::{Body, Digests};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{debug, info, warn};

use super::connections::{self, Traffic};
use super::{Replicas, with_timeout};
use crate::limits;
use crate::metrics::Metrics;
use crate::runtime::{StopSignal, spawn, stopping};
use crate::storage::{BodyCache, LogReader, gc};

/// Delay before resending bodies to a replica.
const RETRY_DELAY: Duration = Duration::from_millis(limits::REPLICA_RETRY_MILLIS);
/// Polling takes at most a quarter of a core.
const SCAN_PAUSE_FACTOR: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reuse {
    Recent,
    Never,
}

impl Replicas {
    /// Sends newly stored bodies to the other replicas, and returns once a majority of voters has them durably. The
    /// rest receive them in the background or fetch them later. Dropping the future cancels the transfer.
    pub(crate) async fn replicate_new(&self, bodies: &Arc<BodyCache>) {
        // Another caller may have taken the bodies that this one waits for.
        let _turn = self.replicating.lock().await;
        self.replicate(bodies, bodies.take_unreplicated()).await;
    }

    /// Like [`Self::replicate_new`], for the given bodies.
    pub(crate) async fn replicate(&self, bodies: &Arc<BodyCache>, digests: Vec<Digest>) {
        let shared: Arc<[Digest]> = digests.into();
        let others = self.others();
        if shared.is_empty() || others.is_empty() {
            return;
        }
        let voters = others.iter().filter(|member| member.votes).count() + 1;
        // This replica already has them.
        let mut needed = voters / 2;
        let mut tasks = JoinSet::new();
        for member in others {
            let (this, bodies, shared) = (self.clone(), Arc::clone(bodies), Arc::clone(&shared));
            tasks.spawn(async move {
                let (started, mut was_logged) = (Instant::now(), false);
                while let Err(status) = this.send_missing(member.id, &bodies, &shared).await {
                    let is_slow = started.elapsed() >= Duration::from_secs(limits::BODY_REPLICATION_SLOW_SECS);
                    if is_slow && !std::mem::replace(&mut was_logged, true) {
                        warn!(replica = %ReplicaId(member.id), reason = connections::cause(&status), "cannot send bodies to a replica; retrying");
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                member.votes
            });
        }
        while needed > 0 {
            match tasks.join_next().await {
                Some(Ok(votes)) => needed -= usize::from(votes),
                // A panic has been printed to stderr. Without a majority this must never return.
                Some(Err(_)) => {}
                None => return std::future::pending().await,
            }
        }
        let rest = async move { while tasks.join_next().await.is_some() {} };
        spawn(tokio::time::timeout(Duration::from_secs(limits::STRAGGLER_SECS_MAX), rest));
    }

    /// Sends a replica those of `digests` that it is missing.
    async fn send_missing(&self, to: u64, bodies: &Arc<BodyCache>, digests: &[Digest]) -> Result<(), Status> {
        for part in digests.chunks(limits::REPLICA_DIGESTS_MAX) {
            let mut client = self.client_for(to, Traffic::Bodies)?;
            let missing = with_timeout(client.lacks(encode_digests(part))).await?.into_inner();
            let missing = decode_digests(&missing)?;
            if !missing.is_empty() {
                client.put(ReceiverStream::new(read(Arc::clone(bodies), missing))).await?;
            }
        }
        Ok(())
    }

    /// Those of `digests` that every other voter lacks too. Fails unless all of them answer.
    pub(crate) async fn missing_on_voters(&self, mut digests: Vec<Digest>) -> Result<Vec<Digest>, Status> {
        for voter in self.others().into_iter().filter(|member| member.votes) {
            let mut client = self.client_for(voter.id, Traffic::Bodies)?;
            digests = decode_digests(&with_timeout(client.lacks(encode_digests(&digests))).await?.into_inner())?;
        }
        Ok(digests)
    }

    /// Fetches and stores bodies from one replica. Returns the digests received.
    async fn fetch(&self, from: u64, bodies: &Arc<BodyCache>, digests: &[Digest]) -> Result<BTreeSet<Digest>, Status> {
        let mut client = self.client_for(from, Traffic::Bodies)?;
        let stream = with_timeout(client.fetch(encode_digests(digests))).await?.into_inner();
        store(Arc::clone(bodies), stream).await
    }

    /// Tries each replica in turn. Returns the digests that none of them had.
    async fn fetch_anywhere(&self, bodies: &Arc<BodyCache>, mut wanted: BTreeSet<Digest>) -> BTreeSet<Digest> {
        for Member { id, .. } in self.others() {
            let digests: Vec<Digest> = wanted.iter().copied().collect();
            for part in digests.chunks(limits::REPLICA_DIGESTS_MAX) {
                match self.fetch(id, bodies, part).await {
                    Ok(found) => wanted.retain(|digest| !found.contains(digest)),
                    Err(status) => {
                        debug!(replica = %ReplicaId(id), reason = status.message(), "cannot fetch bodies from a replica");
                        break;
                    }
                }
            }
            if wanted.is_empty() {
                break;
            }
        }
        wanted
    }
}

/// Keeps this replica's body store complete.
#[derive(Clone)]
pub(crate) struct BodySync {
    bodies: Arc<BodyCache>,
    replicas: Replicas,
    metrics: Arc<Metrics>,
    stop: StopSignal,
    log: LogReader,
    /// Locked during a scan, so that callers share it.
    last_scan: Arc<Mutex<Option<Scan>>>,
}

/// A search for missing bodies. It reads every variant, which takes seconds in a large fleet.
struct Scan {
    missing: usize,
    /// Until then, callers that poll get its result.
    reused_until: Instant,
}

impl BodySync {
    pub(crate) fn new(bodies: Arc<BodyCache>, replicas: Replicas, metrics: Arc<Metrics>, stop: StopSignal) -> Self {
        Self { log: replicas.log(), bodies, replicas, metrics, stop, last_scan: Arc::default() }
    }

    /// Fetches missing bodies until the hub stops, and calls `on_fetched` when some have arrived.
    pub(crate) async fn run(self, on_fetched: impl Fn()) {
        let mut stop = self.stop.clone();
        // After this long, the sender has stopped retrying a replica that was unreachable.
        let mut interval = tokio::time::interval(Duration::from_secs(limits::STRAGGLER_SECS_MAX));
        let (mut checked, mut sources) = (Instant::now(), OrdMap::new());
        loop {
            tokio::select! {
                () = stopping(&mut stop) => return,
                () = self.bodies.missing_added() => {}
                _ = interval.tick() => {
                    let now = self.log.state().fleet().sources().clone();
                    if !now.ptr_eq(&sources) || checked.elapsed() >= Duration::from_secs(limits::GC_INTERVAL_SECS) {
                        (checked, sources) = (Instant::now(), now);
                        self.scan(Reuse::Never).await;
                    }
                }
            }
            let wanted = self.bodies.take_missing();
            if wanted.is_empty() || self.replicas.others().is_empty() {
                continue;
            }
            let count = wanted.len();
            let remaining = self.replicas.fetch_anywhere(&self.bodies, wanted).await;
            if remaining.len() < count {
                info!(bodies = count - remaining.len(), "fetched bodies from other replicas");
                on_fetched();
            }
            if !remaining.is_empty() {
                debug!(bodies = remaining.len(), "no reachable replica has the requested bodies");
                tokio::time::sleep(Duration::from_secs(limits::MISSING_BODIES_RETRY_SECS)).await;
            }
            // A fetched variant names further bodies. Of the rest, retry only those that the log references: a spoke
            // may ask for ones that were collected long ago.
            self.scan(Reuse::Never).await;
        }
    }

    /// Queues the referenced bodies that are missing here for fetching, and returns their number.
    pub(crate) async fn check_missing(&self) -> usize {
        self.scan(Reuse::Recent).await
    }

    async fn scan(&self, reuse: Reuse) -> usize {
        let Self { log, bodies, last_scan, .. } = self.clone();
        let asked = Instant::now();
        let checked = spawn_blocking(move || {
            let mut last = last_scan.lock();
            if let Some(scan) = last.as_ref().filter(|scan| reuse == Reuse::Recent && asked < scan.reused_until) {
                return Ok(scan.missing);
            }
            let start = Instant::now();
            gc::missing(log.state().fleet(), bodies.store()).map(|missing| {
                missing.iter().for_each(|digest| bodies.mark_missing(*digest));
                let reused_until = Instant::now() + start.elapsed() * SCAN_PAUSE_FACTOR;
                last.insert(Scan { missing: missing.len(), reused_until }).missing
            })
        });
        match checked.await {
            Ok(Ok(missing)) => {
                self.metrics.bodies_missing.set(i64::try_from(missing).unwrap_or(i64::MAX));
                missing
            }
            Ok(Err(error)) => {
                warn!(%error, "cannot check for missing bodies");
                usize::MAX
            }
            Err(_) => usize::MAX,
        }
    }
}

/// Streams bodies from the store, skipping any that no longer exist.
pub(crate) fn read(bodies: Arc<BodyCache>, digests: Vec<Digest>) -> mpsc::Receiver<Body> {
    let (out, packed) = mpsc::channel(1);
    spawn_blocking(move || {
        for digest in digests {
            let store = bodies.store();
            let (Ok(Some(kind)), Ok(Some(body))) = (store.kind(&digest), store.get(&digest)) else { continue };
            let Ok(packed) = compress(&body, None) else { continue };
            let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
            let body = Body { digest: digest.0.to_vec().into(), kind: kind as u32, length, packed: packed.into() };
            if out.blocking_send(body).is_err() {
                return;
            }
        }
    });
    packed
}

/// Durably stores the bodies that another replica sends, and returns their digests.
pub(crate) async fn store(
    bodies: Arc<BodyCache>,
    mut stream: impl tokio_stream::Stream<Item = Result<Body, Status>> + Unpin,
) -> Result<BTreeSet<Digest>, Status> {
    let (mut all, mut batch, mut bytes) = (BTreeSet::new(), Vec::new(), 0);
    loop {
        let next = stream.next().await.transpose()?;
        let is_last = next.is_none();
        if let Some(body) = next {
            let body = unpacked(&body)?;
            bytes += body.2.len();
            batch.push(body);
        }
        if bytes >= limits::BODIES_BATCH_BYTES || (is_last && !batch.is_empty()) {
            let (data, bodies) = (std::mem::take(&mut batch), Arc::clone(&bodies));
            all.extend(data.iter().map(|(digest, ..)| *digest));
            bytes = 0;
            let put = spawn_blocking(move || {
                let parts: Vec<(Digest, Kind, &[u8])> =
                    data.iter().map(|(digest, kind, body)| (*digest, *kind, &**body)).collect();
                bodies.put_local(&parts)
            });
            let put = put.await.map_err(|_| Status::internal("storing bodies panicked"))?;
            put.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        if is_last {
            return Ok(all);
        }
    }
}

fn unpacked(body: &Body) -> Result<(Digest, Kind, Vec<u8>), Status> {
    let bad = |what: &str| Status::invalid_argument(format!("invalid body from another replica: {what}"));
    let digest = digest(&body.digest)?;
    let kind = u8::try_from(body.kind).ok().and_then(Kind::from_byte);
    let kind = kind.ok_or_else(|| bad("unknown kind"))?;
    let max = limits::BODY_BYTES_MAX.min(body.length as usize);
    // The store verifies the content against the digest.
    let data = decompress(&body.packed, None, max).map_err(|error| bad(&error.to_string()))?;
    Ok((digest, kind, data))
}

fn digest(bytes: &[u8]) -> Result<Digest, Status> {
    let digest = bytes.try_into().map(Digest);
    digest.map_err(|_| Status::invalid_argument("a digest from another replica is not 32 bytes long"))
}

pub(crate) fn encode_digests(digests: &[Digest]) -> Digests {
    Digests { digests: digests.iter().map(|digest| digest.0.to_vec().into()).collect() }
}

pub(crate) fn decode_digests(digests: &Digests) -> Result<Vec<Digest>, Status> {
    if digests.digests.len() > limits::REPLICA_DIGESTS_MAX {
        return Err(Status::invalid_argument(format!("more than {} digests", limits::REPLICA_DIGESTS_MAX)));
    }
    digests.digests.iter().map(|bytes| digest(bytes)).collect()
}

/// Displays a replica id in hexadecimal.
pub(crate) struct ReplicaId(pub(crate) u64);

impl std::fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
