//! The handle of one replica: open, propose, watch and shut down.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{BasicNode, ServerState};
use tokio::sync::{Mutex, Semaphore, oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use crate::acknowledged::Acknowledgements;
use crate::disk::{Disk, SNAPSHOTS};
use crate::election::{Campaign, Voter, since_confirmed};
use crate::error::{DiskError, OpenError, ProposeError};
use crate::log::Log;
use crate::machine::{Applied, Machine};
use crate::majority::MajorityCheck;
use crate::message::{PeerRequest, Reply, SnapshotPart};
use crate::network::{Links, Network};
use crate::options::Options;
use crate::snapshot::Snapshots;
use crate::snapshot_transfer::{Incoming, Progress};
use crate::state::State;
use crate::types::{Fatal, Metrics, MetricsWatch, Payload, Snapshot, Types, Vote};
use crate::writer::Writer;
use crate::{limits, transfer};

const SHUT_DOWN: &str = "it was shut down";
pub(crate) const REMOVED: &str = "it was removed from the hub; its data directory cannot be reused";

/// The current leader, as this replica sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leader {
    Unknown,
    Other(u64),
    /// This replica leads and has applied every entry acknowledged in earlier terms.
    This {
        term: u64,
    },
}

/// An entry that is durable and applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposed {
    pub index: u64,
    /// The result of [`Machine::apply`].
    pub response: Vec<u8>,
}

/// A replica. Clones are handles to the same one; it stops when [`Raft::shutdown`] is called or
/// the last handle is dropped.
pub struct Raft<M: Machine> {
    inner: Arc<Inner<M>>,
}

struct Inner<M: Machine> {
    voter: Voter<M>,
    majority: MajorityCheck,
    acknowledged: Arc<Acknowledgements>,
    /// Set by [`Raft::hand_over`]. The election task holds the only receiver, and also ends when this is dropped.
    is_leaving: watch::Sender<bool>,
    /// Dropping this aborts the task, which would keep openraft running.
    _heartbeats: JoinSet<Result<(), Fatal>>,
    applied: watch::Receiver<Applied<M>>,
    leader: watch::Receiver<Leader>,
    stopped: watch::Receiver<Option<Arc<str>>>,
    proposals: Semaphore,
    snapshots: Arc<Snapshots>,
    incoming: Mutex<Incoming>,
    removed: watch::Receiver<BTreeSet<u64>>,
    /// Set to stop this replica.
    stop_reason: Arc<watch::Sender<Option<&'static str>>>,
    /// Resolves when the writer has closed the files.
    closed: Mutex<Option<oneshot::Receiver<()>>>,
}

impl<M: Machine> Clone for Raft<M> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

/// The state that [`Raft::open`] loaded from disk.
struct Recovered<M: Machine> {
    disk: Arc<Disk>,
    snapshots: Arc<Snapshots>,
    state: State<M>,
    applied: watch::Receiver<Applied<M>>,
    removed: watch::Receiver<BTreeSet<u64>>,
}

impl<M: Machine> Raft<M> {
    /// Opens an initialized replica directory. `initial` is the state before the first entry. A sole voter returns once
    /// it leads and has applied every acknowledged entry. Otherwise this returns immediately, and the replica catches
    /// up from its peers.
    pub async fn open(dir: &Path, initial: M, network: impl Network, options: Options) -> Result<Self, OpenError> {
        let at = dir.to_owned();
        let recovered = spawn_blocking(move || recover(&at, initial)).await;
        let recovered = recovered.map_err(|e| OpenError::Stopped { reason: e.to_string() })??;
        let Recovered { disk, snapshots, state, applied, removed } = recovered;

        let (id, is_bootstrap) = (disk.replica, disk.is_bootstrap);
        let started = Writer::start(Arc::clone(&disk));
        let (writer, closed) = started.map_err(|source| DiskError::io(&disk.path, source))?;
        let (config, timing) = (Arc::new(options.config()), options.timeouts.timing());
        let (stop_reason, stop_requested) = watch::channel(None);
        let stop_reason = Arc::new(stop_reason);
        let links = Links { network, stop_reason: Arc::clone(&stop_reason), acknowledged: Arc::default() };
        let log = Log::new(disk, writer, Arc::clone(&snapshots));
        let raft = openraft::Raft::new(id, config, links.clone(), log, state).await;
        let raft = raft.map_err(|error| match error {
            RaftError::Fatal(fatal) => OpenError::Stopped { reason: reason(&fatal) },
            RaftError::APIError(error) => OpenError::Stopped { reason: error.to_string() },
        })?;

        let ((lost_leader, lost), (is_leaving, leaving)) = (watch::channel(None), watch::channel(false));
        let (is_stalled, stalled) = watch::channel(false);
        let (leader, stopped) = observe(raft.metrics(), stop_requested, lost, stalled, timing.stall);
        let (voter, mut heartbeats) = (Voter { id, raft, timing, is_stalled }, JoinSet::new());
        heartbeats.spawn(voter.clone().send_heartbeats());
        let inner = Inner {
            voter,
            majority: MajorityCheck::new(id, links.clone()),
            acknowledged: Arc::clone(&links.acknowledged),
            is_leaving,
            _heartbeats: heartbeats,
            applied,
            leader,
            stopped,
            proposals: Semaphore::new(limits::PROPOSALS_MAX),
            snapshots,
            incoming: Mutex::default(),
            removed,
            stop_reason,
            closed: Mutex::new(Some(closed)),
        };
        let replica = Self { inner: Arc::new(inner) };
        replica.bootstrap_or_elect(is_bootstrap).await?;
        tokio::spawn(run_elections(replica.inner.voter.clone(), links, lost_leader, leaving));
        Ok(replica)
    }

    /// This replica's random id.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.inner.voter.id
    }

    /// Writes an entry of at most [`limits::LARGE_ENTRY_BYTES_MAX`] and waits until it is durable and applied. The entry may
    /// still take effect if the future is dropped.
    pub async fn propose(&self, entry: Vec<u8>) -> Result<Proposed, ProposeError> {
        if entry.len() > limits::LARGE_ENTRY_BYTES_MAX {
            return Err(ProposeError::TooLarge { bytes: entry.len(), max: limits::LARGE_ENTRY_BYTES_MAX });
        }
        let permit = self.inner.proposals.acquire().await;
        let _permit = permit.map_err(|_| ProposeError::Stopped { reason: SHUT_DOWN.to_owned() })?;
        match self.openraft().client_write(Payload(entry)).await {
            Ok(written) => Ok(Proposed { index: written.log_id.index, response: written.data.0.unwrap_or_default() }),
            Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(forward) | ClientWriteError::LogEntryDiscarded(forward),
            )) => Err(ProposeError::NotLeader { leader: forward.leader_id }),
            Err(RaftError::APIError(error)) => Err(ProposeError::Stopped { reason: error.to_string() }),
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped { reason: reason(&fatal) }),
        }
    }

    /// Handles a peer's message. `from` is the id in the peer's certificate. Returns `None` if the message is malformed
    /// or claims another sender.
    pub async fn handle(&self, from: u64, message: &[u8]) -> Option<Vec<u8>> {
        let request = PeerRequest::decode(message).ok().filter(|request| request.sender() == from)?;
        let reply = self.dispatch(request).await;
        Some(reply.unwrap_or_else(|fatal| Reply::Stopped(reason(&fatal))).encode())
    }

    async fn dispatch(&self, request: PeerRequest) -> Result<Reply, Fatal> {
        let (raft, voter) = (self.openraft(), &self.inner.voter);
        let is_leaving = *self.inner.is_leaving.borrow();
        match request {
            PeerRequest::Append(request) => match raft.append_entries(request).await {
                Ok(response) => Ok(response.into()),
                Err(RaftError::Fatal(fatal)) => Err(fatal),
            },
            PeerRequest::Vote(request) => voter.vote(request).await,
            PeerRequest::Snapshot(part) => self.receive(part).await,
            // From its own leader, a pre-vote is a probe for a successor or for a majority.
            PeerRequest::PreVote { from, .. } if is_leaving && *self.inner.leader.borrow() == Leader::Other(from) => {
                Ok(Reply::Stopped("it is stopping".to_owned()))
            }
            PeerRequest::PreVote { last, .. } => voter.pre_vote(last).await,
            PeerRequest::Transfer(_) if is_leaving => Ok(Reply::Refused),
            PeerRequest::Transfer(vote) => transfer::accept(voter, vote).await,
        }
    }

    /// Stores a part of the leader's snapshot, and installs the snapshot after the last one.
    async fn receive(&self, part: SnapshotPart) -> Result<Reply, Fatal> {
        let own_vote = self.inner.voter.state().await?.vote;
        if own_vote > part.vote {
            return Ok(Reply::Received(own_vote.into()));
        }
        let progress = self.inner.incoming.lock().await.add(&self.inner.snapshots, &part).await;
        Ok(match progress {
            Err(error) => Reply::Stopped(format!("cannot store the snapshot: {error}")),
            Ok(Progress::Gap) => Reply::BeginAgain,
            Ok(Progress::Incomplete) => Reply::Received(own_vote.into()),
            Ok(Progress::Complete(snapshot)) => {
                let snapshot = Snapshot { meta: part.meta, snapshot };
                Reply::Received(self.openraft().install_full_snapshot(part.vote, snapshot).await?.vote.into())
            }
        })
    }

    /// Prepares a planned stop: this replica never campaigns again, and if it leads, it makes another voter the leader.
    /// Returns that voter's id. It gives up within a few seconds if none can take over.
    ///
    /// Proposals in flight are completed first. Later ones wait, and then fail with [`ProposeError::NotLeader`].
    pub async fn hand_over(&self) -> Option<u64> {
        let leader = || self.openraft().metrics().borrow_watched().current_leader;
        let was_leader = leader() == Some(self.id());
        let transfer = async {
            let all = u32::try_from(limits::PROPOSALS_MAX).unwrap_or(u32::MAX);
            let _paused = self.inner.proposals.acquire_many(all).await;
            self.inner.is_leaving.send_replace(true);
            self.inner.is_leaving.closed().await;
        };
        let _ = timeout(self.inner.voter.timing.stall, transfer).await;
        self.inner.is_leaving.send_replace(true);
        leader().filter(|leader| was_leader && *leader != self.id())
    }

    /// While its disk hangs, a replica sends no heartbeats and knows no leader. openraft notices a hang only at its next
    /// write, and then keeps reporting the role that it had.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.inner.voter.is_stalled.send_if_modified(|before| std::mem::replace(before, is_stalled) != is_stalled);
    }

    /// Whether a replica is known to be removed. Callers must reject its messages and tell it so, or it would keep
    /// running.
    #[must_use]
    pub fn was_removed(&self, id: u64) -> bool {
        self.inner.removed.borrow().contains(&id)
    }

    /// Stops this replica because a peer reported that it was removed.
    pub fn stop_as_removed(&self) {
        self.stop(REMOVED);
    }

    /// Stops this replica for an external reason, which [`Raft::stopped`] then reports.
    pub fn stop(&self, reason: &'static str) {
        self.inner.stop_reason.send_replace(Some(reason));
    }

    pub(crate) fn majority(&self) -> &MajorityCheck {
        &self.inner.majority
    }

    pub(crate) fn acknowledged(&self) -> &Acknowledgements {
        &self.inner.acknowledged
    }

    pub(crate) fn openraft(&self) -> &openraft::Raft<Types, State<M>> {
        &self.inner.voter.raft
    }

    /// Watches the applied state. A slow watcher skips states and never blocks the log.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<Applied<M>> {
        self.inner.applied.clone()
    }

    #[must_use]
    pub fn leader(&self) -> watch::Receiver<Leader> {
        self.inner.leader.clone()
    }

    /// Watches the reason why this replica stopped; `None` while it runs. After a disk failure or an undecodable entry,
    /// the last state stays readable and the process needs a restart.
    #[must_use]
    pub fn stopped(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.inner.stopped.clone()
    }

    /// Stops the replica and closes its files. In-flight proposals fail. Idempotent.
    pub async fn shutdown(&self) {
        self.inner.proposals.close();
        // This fails only if the task panicked, which `stopped` reports.
        let _ = self.openraft().shutdown().await;
        let snapshots = Arc::clone(&self.inner.snapshots);
        let _ = spawn_blocking(move || snapshots.close()).await;
        let mut closed = self.inner.closed.lock().await;
        if let Some(closed) = closed.take() {
            let _ = closed.await;
        }
    }

    async fn bootstrap_or_elect(&self, is_bootstrap: bool) -> Result<(), OpenError> {
        let raft = self.openraft();
        let stopped = |fatal: &Fatal| OpenError::Stopped { reason: reason(fatal) };
        let bootstraps = is_bootstrap && !raft.is_initialized().await.map_err(|fatal| stopped(&fatal))?;
        if bootstraps {
            let me = BTreeMap::from([(self.id(), BasicNode::default())]);
            raft.initialize(me).await.map_err(|e| OpenError::Stopped { reason: e.to_string() })?;
        }
        let id = self.id();
        let alone = raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([id]));
        if !alone.await.map_err(|fatal| stopped(&fatal))? {
            return Ok(());
        }
        if !bootstraps {
            // A sole voter need not wait for the election timeout.
            raft.trigger().elect(false).await.map_err(|fatal| stopped(&fatal))?;
        }
        self.wait_for_leadership().await
    }

    /// Waits until this replica leads, or has stopped.
    async fn wait_for_leadership(&self) -> Result<(), OpenError> {
        let (mut leader, mut stopped) = (self.leader(), self.stopped());
        tokio::select! {
            led = leader.wait_for(|leader| matches!(leader, Leader::This { .. })) => {
                if led.is_ok() {
                    return Ok(());
                }
            }
            _ = stopped.wait_for(Option::is_some) => {}
        }
        let reason = stopped.borrow().clone().unwrap_or_else(|| SHUT_DOWN.into());
        Err(OpenError::Stopped { reason: reason.to_string() })
    }
}

/// Loads the metadata and the newest snapshot.
fn recover<M: Machine>(dir: &Path, initial: M) -> Result<Recovered<M>, OpenError> {
    let disk = Disk::open(dir)?;
    let (snapshots, newest) = Snapshots::open(&dir.join(SNAPSHOTS))?;
    let purged = disk.bounds()?.purged.map_or(0, |id| id.index);
    let (machine, meta, removed_ids) = match newest {
        None => (initial, None, BTreeSet::new()),
        Some((mut contents, path)) => {
            let machine = M::restore(&mut contents.body).map_err(|stop| OpenError::Snapshot { path, stop })?;
            (machine, Some(contents.meta), contents.removed)
        }
    };
    let snapshot = meta.as_ref().and_then(|meta| meta.last_log_id).map_or(0, |id| id.index);
    if snapshot < purged {
        return Err(OpenError::Gap { dir: dir.to_owned(), purged, snapshot });
    }
    let snapshots = Arc::new(snapshots);
    let (state, applied, removed) = State::new(machine, meta, removed_ids, Arc::clone(&snapshots));
    Ok(Recovered { disk, snapshots, state, applied, removed })
}

/// Campaigns until the replica is leaving, and then transfers its leadership.
async fn run_elections<M: Machine, N: Network>(
    voter: Voter<M>,
    links: Links<N>,
    lost_leader: watch::Sender<Option<Vote>>,
    mut is_leaving: watch::Receiver<bool>,
) {
    let campaign = Campaign { voter: &voter, links: &links, lost_leader };
    // Errors mean that openraft has stopped, which `observe` reports.
    let must_hand_over = tokio::select! {
        _ = campaign.run() => false,
        leaving = is_leaving.wait_for(|is_leaving| *is_leaving) => leaving.is_ok(),
    };
    if must_hand_over {
        let _ = timeout(voter.timing.stall, transfer::hand_over(&voter, &links)).await;
    }
}

/// Derives the leader and stop-reason watches from openraft's metrics, until the replica stops.
fn observe(
    mut metrics: MetricsWatch,
    mut stop_reason: watch::Receiver<Option<&'static str>>,
    mut lost_leader: watch::Receiver<Option<Vote>>,
    mut is_stalled: watch::Receiver<bool>,
    quorum_timeout: Duration,
) -> (watch::Receiver<Leader>, watch::Receiver<Option<Arc<str>>>) {
    let (leader, leading) = watch::channel(Leader::Unknown);
    let (stopped, stopping) = watch::channel(None);
    tokio::spawn(async move {
        loop {
            let (now, failed) = {
                let metrics = metrics.borrow_and_update();
                let stop_requested = stop_reason.borrow_and_update().map(str::to_owned);
                (
                    leader_of(&metrics, *lost_leader.borrow_and_update(), quorum_timeout),
                    metrics.running_state.as_ref().err().map(reason).or(stop_requested),
                )
            };
            let now = if *is_stalled.borrow_and_update() || failed.is_some() { Leader::Unknown } else { now };
            leader.send_if_modified(|previous| std::mem::replace(previous, now) != now);
            if let Some(reason) = failed {
                stopped.send_replace(Some(reason.into()));
                return;
            }
            let is_closed = tokio::select! {
                changed = metrics.changed() => changed.is_err(),
                Ok(()) = stop_reason.changed() => false,
                Ok(()) = lost_leader.changed() => false,
                Ok(()) = is_stalled.changed() => false,
            };
            if is_closed {
                stopped.send_replace(Some(SHUT_DOWN.into()));
                return;
            }
        }
    });
    (leading, stopping)
}

/// A leader without a majority for `quorum_timeout` stops acting as one, because the others may have replaced it.
fn leader_of(metrics: &Metrics, lost_leader: Option<Vote>, quorum_timeout: Duration) -> Leader {
    let is_cut_off = since_confirmed(metrics).is_some_and(|ago| ago > quorum_timeout);
    match metrics.current_leader {
        Some(id) if id == metrics.id && is_cut_off => Leader::Unknown,
        // Once an entry of its own term is applied, so are all earlier ones.
        Some(id) if id == metrics.id => match metrics.last_applied {
            Some(last) if metrics.state == ServerState::Leader && last.leader_id.term == metrics.current_term => {
                Leader::This { term: metrics.current_term }
            }
            _ => Leader::Unknown,
        },
        Some(id) if lost_leader != Some(metrics.vote) => Leader::Other(id),
        _ => Leader::Unknown,
    }
}

/// Describes a fatal openraft error for operators.
pub(crate) fn reason(fatal: &Fatal) -> String {
    match fatal {
        Fatal::Stopped => SHUT_DOWN.to_owned(),
        Fatal::Panicked => "a Raft task panicked".to_owned(),
        // Without the operation, which openraft prints as a Rust value.
        Fatal::StorageError(error) => error.source().unwrap_or(error).to_string(),
    }
}
