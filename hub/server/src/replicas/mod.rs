//! Connects this replica to the others: membership, calls to the leader, and body and status replication.
//!
//! The log itself is replicated by `hub_raft`, over the same connection pool.

pub(crate) mod address;
pub(crate) mod addressee;
mod blockers;
pub(crate) mod bodies;
mod connections;
pub(crate) mod consistency;
mod health;
mod history_sync;
mod join;
mod learners;
mod links;
pub(crate) mod readiness;
pub(crate) mod report_codec;
mod status_sync;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use hub_core::leader::wall_clock::WallClock;
use hub_core::sync::links::Link;
use hub_core::sync::progress::Fault;
use hub_raft::{ChangeError, Lane, Leader, Member};
use parking_lot::Mutex;
use proto_wire::peer::{ChangeRequest, HookRequest, HookResponse, IndexRequest};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::limits;
use crate::status::StatusStore;
use crate::storage::{LogReader, Raft};

use connections::{Client, Traffic};
use consistency::DigestHistory;
use readiness::NotReady;

pub(crate) use bodies::{BodySync, ReplicaId};
pub(crate) use connections::{PeerConnections, REMOVED};
pub(crate) use history_sync::HistorySync;
pub use join::join;
pub(crate) use learners::Obstacle;
pub(crate) use status_sync::StatusSync;

/// This replica's view of the replica set. Clones share their state.
#[derive(Clone)]
pub(crate) struct Replicas {
    raft: Raft,
    peers: PeerConnections,
    /// This replica's advertised addresses.
    addresses: Vec<String>,
    peer_address: Option<String>,
    copies: Arc<Mutex<blockers::Copies>>,
    broken_links: Arc<Mutex<Vec<Link>>>,
    digests: Arc<DigestHistory>,
    status: Arc<StatusStore>,
    fault: watch::Sender<Option<Fault>>,
    readiness: Arc<Mutex<Result<(), NotReady>>>,
    wall_clock: Arc<Mutex<WallClock>>,
    started: Instant,
    /// Held while new bodies are sent to a majority.
    replicating: Arc<tokio::sync::Mutex<()>>,
}

impl Replicas {
    pub(crate) fn new(
        raft: Raft,
        peers: PeerConnections,
        addresses: Vec<String>,
        peer_address: Option<String>,
        status: Arc<StatusStore>,
    ) -> Self {
        peers.identify(raft.id());
        Self {
            raft,
            peers,
            addresses,
            peer_address,
            copies: Arc::default(),
            broken_links: Arc::default(),
            digests: Arc::default(),
            status,
            fault: watch::Sender::default(),
            readiness: Arc::new(Mutex::new(Err(NotReady::NoLeader))),
            wall_clock: Arc::default(),
            started: Instant::now(),
            replicating: Arc::default(),
        }
    }

    /// This replica's addresses as stored in the membership list.
    pub(crate) fn own_address(&self) -> String {
        address::encode(self.peer_address.as_deref(), &self.addresses)
    }

    pub(crate) fn own_id(&self) -> u64 {
        self.raft.id()
    }

    pub(crate) fn log(&self) -> LogReader {
        LogReader::new(&self.raft)
    }

    pub(crate) fn was_removed(&self, id: u64) -> bool {
        self.raft.was_removed(id)
    }

    /// Handles a Raft message from replica `from`. `None` if it is invalid.
    pub(crate) async fn handle_raft_message(&self, from: u64, message: &[u8]) -> Option<Vec<u8>> {
        self.raft.handle(from, message).await
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        self.raft.members()
    }

    pub(crate) fn voters(&self) -> Vec<u64> {
        self.members().iter().filter(|member| member.votes).map(|member| member.id).collect()
    }

    pub(crate) fn others(&self) -> Vec<Member> {
        let own_id = self.own_id();
        self.members().into_iter().filter(|member| member.id != own_id).collect()
    }

    pub(crate) fn leader(&self) -> watch::Receiver<Leader> {
        self.raft.leader()
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(*self.raft.leader().borrow(), Leader::This { .. })
    }

    /// Like [`Self::is_leader`], but waits briefly while the role is unknown: followers learn of a new leader just before
    /// it has applied its first entry and can serve them.
    pub(crate) async fn is_leader_once_known(&self) -> bool {
        let (mut role, limit) = (self.leader(), Duration::from_millis(limits::LEADER_INDEX_MILLIS_MAX));
        let _ = timeout(limit, role.wait_for(|role| *role != Leader::Unknown)).await;
        self.is_leader()
    }

    /// The advertised addresses of all replicas, this one's first.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let others = self.other_addresses().into_iter().filter(|address| !self.addresses.contains(address));
        let mut bytes = 0;
        let fits = |address: &String| {
            bytes += address.len();
            bytes <= limits::HUB_ADDRESSES_BYTES_MAX
        };
        let all = self.addresses.iter().cloned().chain(others);
        all.take(limits::HUB_ADDRESSES_MAX).take_while(fits).collect()
    }

    pub(crate) fn other_addresses(&self) -> Vec<String> {
        let (others, mut seen) = (self.others(), BTreeSet::new());
        let addresses = others.iter().flat_map(|member| address::for_clients(&member.address));
        // Replicas behind one load balancer advertise the same address.
        addresses.filter(|address| seen.insert(*address)).map(str::to_owned).collect()
    }

    /// Asks the leader to add a replica or update its address, or to remove it if `address` is `None`.
    pub(crate) async fn change_membership(&self, id: u64, address: Option<&str>) -> Result<(), Status> {
        let leader = *self.raft.leader().borrow();
        match leader {
            Leader::This { .. } => self.change_here(id, address).await,
            Leader::Other(leader) => self.change_at(leader, id, address).await,
            // A replica whose address changed gets no heartbeats, so it finds the leader by trying every member.
            Leader::Unknown => {
                for member in self.others() {
                    match self.change_at(member.id, id, address).await {
                        Err(status) if status.code() == Code::Unavailable => {}
                        decided => return decided,
                    }
                }
                Err(no_leader())
            }
        }
    }

    async fn change_at(&self, leader: u64, id: u64, address: Option<&str>) -> Result<(), Status> {
        let request = ChangeRequest { replica: id, address: address.unwrap_or_default().to_owned() };
        let response = with_timeout(self.client(leader)?.change(request)).await?.into_inner();
        if response.refused.is_empty() { Ok(()) } else { Err(Status::failed_precondition(response.refused)) }
    }

    async fn change_here(&self, id: u64, address: Option<&str>) -> Result<(), Status> {
        for _ in 0..limits::MEMBER_TRIES_MAX {
            let changed = match address {
                Some(address) => self.raft.add_learner(id, address).await,
                None => self.raft.remove(id).await,
            };
            match changed {
                Ok(()) => return Ok(()),
                // Membership changes are serialized, and the previous one may still be in progress.
                Err(ChangeError::Busy) => {
                    tokio::time::sleep(Duration::from_millis(limits::MEMBERSHIP_POLL_MILLIS)).await
                }
                Err(error @ (ChangeError::NotLeader | ChangeError::Stopped(_))) => {
                    return Err(Status::unavailable(error.to_string()));
                }
                Err(error) => return Err(Status::failed_precondition(error.to_string())),
            }
        }
        Err(Status::unavailable(ChangeError::Busy.to_string()))
    }

    /// The index that this replica must apply to be as current as the leader: 0 on the leader, `None` if no leader
    /// responds in time. If the leader changes meanwhile, the new one is asked.
    pub(crate) async fn leader_index(&self) -> Option<u64> {
        let mut role = self.raft.leader();
        let query = async {
            loop {
                let leader = *role.borrow_and_update();
                tokio::select! {
                    index = self.index_of(leader) => return Some(index),
                    changed = role.changed() => changed.ok()?,
                }
            }
        };
        timeout(Duration::from_millis(limits::LEADER_INDEX_MILLIS_MAX), query).await.ok().flatten()
    }

    /// Asks `leader` until it responds.
    async fn index_of(&self, leader: Leader) -> u64 {
        let id = match leader {
            Leader::This { .. } => return 0,
            Leader::Other(id) => id,
            Leader::Unknown => return std::future::pending().await,
        };
        loop {
            if let Ok(mut client) = self.client(id)
                && let Ok(response) = client.index(IndexRequest {}).await
            {
                return response.into_inner().applied_index;
            }
            tokio::time::sleep(Duration::from_millis(limits::REPLICA_RETRY_MILLIS)).await;
        }
    }

    /// Keeps the connections open that an election and a new leader's first write need. Opened on demand, their
    /// handshakes would queue behind those of the failed leader's spokes.
    pub(crate) async fn keep_connected(self) {
        let period = Duration::from_millis(limits::REPLICA_RECONNECT_MILLIS);
        loop {
            let classes = [Traffic::Log(Lane::Votes), Traffic::Log(Lane::Log), Traffic::Bodies, Traffic::Control];
            let links = self.others().into_iter().flat_map(|member| classes.map(|traffic| (member.id, traffic)));
            let clients = links.filter_map(|(id, traffic)| self.client_for(id, traffic).ok());
            // Any request will do, and the response does not matter.
            let calls = clients.map(|mut client| async move { drop(client.index(IndexRequest {}).await) });
            let calls = join_all(calls.collect::<Vec<_>>());
            let _ = tokio::join!(timeout(period, calls), tokio::time::sleep(period));
        }
    }

    /// Forwards a webhook to the leader.
    pub(crate) async fn forward_webhook(&self, request: HookRequest) -> Result<HookResponse, Status> {
        let leader = *self.raft.leader().borrow();
        let Leader::Other(id) = leader else { return Err(no_leader()) };
        // The payload may be large.
        Ok(with_timeout(self.client_for(id, Traffic::Bodies)?.hook(request)).await?.into_inner())
    }

    /// A client for small requests.
    pub(crate) fn client(&self, id: u64) -> Result<Client, Status> {
        self.client_for(id, Traffic::Control)
    }

    /// A client with a new connection, for one long stream.
    pub(crate) fn exclusive_client(&self, id: u64) -> Result<Client, Status> {
        self.client_for(id, Traffic::Exclusive)
    }

    fn client_for(&self, id: u64, traffic: Traffic) -> Result<Client, Status> {
        let member = self.members().into_iter().find(|member| member.id == id);
        let member = member.ok_or_else(|| Status::unavailable(format!("replica {id:016x} is not a known member")))?;
        self.peers.client(id, &member.address, traffic)
    }
}

fn no_leader() -> Status {
    Status::unavailable("the hub has no leader; a majority of its replicas must be running and connected; try again")
}

pub(crate) async fn with_timeout<T>(response: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let limit = Duration::from_secs(limits::REPLICA_RESPONSE_SECS_MAX);
    let timed_out =
        |_| Err(Status::unavailable(format!("another replica did not answer within {} s", limit.as_secs())));
    timeout(limit, response).await.unwrap_or_else(timed_out)
}
