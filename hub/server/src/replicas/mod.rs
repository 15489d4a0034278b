//! The other replicas of this hub: who they are, what is brought to them, and what they say.
//!
//! The log goes its own way, through `hub_raft`. Beside it travel bodies, commands and reports for the
//! leader, and what each replica remembers of its spokes.

mod admission;
mod agree;
mod bodies;
mod client;
mod memory;
mod relay;
mod service;
mod tend;

use std::sync::Arc;
use std::time::Duration;

use hub_raft::{ChangeError, Leader, Member};
use prost::Message as _;
use proto_model::limits;
use proto_wire::control::{DiffRequest, DiffResponse};
use proto_wire::peer::peer_client::PeerClient;
use proto_wire::peer::{AskRequest, ChangeRequest, HookRequest, HookResponse, IndexRequest};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::log::Raft;
use agree::Marks;
use client::Way;

pub use admission::{Admission, ReplicaToken, join};
pub use agree::{Mark, agree};
pub use bodies::fill;
pub use client::Peers;
pub use memory::listen;
pub use relay::Relay;
pub use service::{Service, only_replicas};
pub use tend::tend;

/// This replica among the others. Clones are the same.
#[derive(Clone)]
pub struct Replicas {
    raft: Raft,
    peers: Peers,
    /// Where spokes, operators and the others reach this one.
    addresses: Vec<String>,
    /// What this one made of the log, now and then.
    marks: Arc<Marks>,
    /// Whether the leader takes what the spokes of this one say, as far as there is anything to say.
    is_heard: Arc<watch::Sender<bool>>,
}

impl Replicas {
    /// Of an open log.
    #[must_use]
    pub fn new(raft: Raft, peers: Peers, addresses: Vec<String>) -> Self {
        peers.identify(raft.id());
        Self { raft, peers, addresses, marks: Arc::default(), is_heard: Arc::new(watch::channel(true).0) }
    }

    /// Where this one is reached, as the others know it: the first address is theirs.
    fn own_address(&self) -> String {
        self.addresses.join(",")
    }

    /// The id of this replica.
    #[must_use]
    pub fn own_id(&self) -> u64 {
        self.raft.id()
    }

    /// All replicas of the hub, by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.raft.members()
    }

    /// Those beside this one.
    #[must_use]
    pub fn others(&self) -> Vec<Member> {
        let own_id = self.own_id();
        self.members().into_iter().filter(|member| member.id != own_id).collect()
    }

    /// Who leads, as this replica sees it.
    #[must_use]
    pub fn leader(&self) -> watch::Receiver<Leader> {
        self.raft.leader()
    }

    /// Resolves once this replica is of no use to a spoke or to whoever watches: for a while no leader was heard of, so that
    /// what is decided does not reach it, or none has taken what its spokes say.
    pub async fn forsaken(self) {
        tokio::select! {
            () = lasts(self.leader(), |leader| *leader == Leader::Unknown) => {}
            () = lasts(self.is_heard.subscribe(), |is_heard| !is_heard) => {}
        }
    }

    /// Whether this replica leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        matches!(*self.raft.leader().borrow(), Leader::This { .. })
    }

    /// Where spokes and operators reach the replicas: this one first.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let others = self.other_addresses();
        let mut bytes = 0;
        let fits = |address: &String| {
            bytes += address.len();
            bytes <= limits::HUB_ADDRESSES_BYTES_MAX
        };
        let all = self.addresses.iter().cloned().chain(others);
        all.take(limits::HUB_ADDRESSES_MAX).take_while(fits).collect()
    }

    /// Where the replicas beside this one are reached.
    #[must_use]
    pub fn other_addresses(&self) -> Vec<String> {
        let others = self.others();
        let addresses = others.iter().flat_map(|member| member.address.split(','));
        addresses.filter(|address| !address.is_empty()).map(str::to_owned).collect()
    }

    /// Makes a replica known to all, at an address, or removes one (`None`): the leader does.
    ///
    /// # Errors
    /// No leader is known, or it refuses, in words that say what to do next.
    pub async fn change(&self, id: u64, address: Option<&str>) -> Result<(), Status> {
        let leader = *self.raft.leader().borrow();
        match leader {
            Leader::This { .. } => self.change_here(id, address).await,
            Leader::Other(leader) => self.change_at(leader, id, address).await,
            // Whoever has moved is not heard of by the leader: that one is asked by trying all.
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
        let answer = within(self.client(leader)?.change(request)).await?.into_inner();
        if answer.refused.is_empty() { Ok(()) } else { Err(Status::failed_precondition(answer.refused)) }
    }

    async fn change_here(&self, id: u64, address: Option<&str>) -> Result<(), Status> {
        for _ in 0..limits::MEMBER_TRIES_MAX {
            let changed = match address {
                Some(address) => self.raft.admit(id, address).await,
                None => self.raft.remove(id).await,
            };
            match changed {
                Ok(()) => return Ok(()),
                // One after another: the last may be that of the replica before.
                Err(ChangeError::Busy) => tokio::time::sleep(Duration::from_millis(limits::TEND_MILLIS)).await,
                Err(error @ (ChangeError::NotLeader | ChangeError::Stopped(_))) => {
                    return Err(Status::unavailable(error.to_string()));
                }
                Err(error) => return Err(Status::failed_precondition(error.to_string())),
            }
        }
        Err(Status::unavailable(ChangeError::Busy.to_string()))
    }

    /// How far the leader has applied the log, or 0 where this replica leads: what it has is all there is to show.
    /// `None`: no leader is heard.
    pub async fn leader_index(&self) -> Option<u64> {
        let mut leader = self.raft.leader();
        let asked = async {
            // One that has just started has not heard of it yet.
            let found = leader.wait_for(|leader| *leader != Leader::Unknown).await.map(|leader| *leader);
            match found {
                Ok(Leader::Other(id)) => {
                    Ok(Some(self.client(id)?.index(IndexRequest {}).await?.into_inner().applied_index))
                }
                Ok(Leader::This { .. }) => Ok(Some(0)),
                _ => Ok::<_, Status>(None),
            }
        };
        let limit = Duration::from_millis(limits::LEADER_INDEX_MILLIS_MAX);
        timeout(limit, asked).await.ok().and_then(Result::ok).flatten()
    }

    /// Has the leader look at a webhook that came here.
    ///
    /// # Errors
    /// Another replica does not lead, or does not answer.
    pub async fn hook(&self, request: HookRequest) -> Result<HookResponse, Status> {
        let leader = *self.raft.leader().borrow();
        let Leader::Other(id) = leader else { return Err(no_leader()) };
        // It may be large.
        Ok(within(self.client_for(id, Way::Bodies)?.hook(request)).await?.into_inner())
    }

    /// Has another replica ask a spoke that is attached there.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn ask(&self, id: u64, request: &DiffRequest) -> Result<DiffResponse, Status> {
        let request = AskRequest { request: request.encode_to_vec().into() };
        // It takes as long as the spoke does, which has a limit.
        let answer = self.client(id)?.ask(request).await?.into_inner();
        DiffResponse::decode(answer.response).map_err(|error| Status::internal(error.to_string()))
    }

    /// The client of a replica, for what is small.
    fn client(&self, id: u64) -> Result<PeerClient<Channel>, Status> {
        self.client_for(id, Way::Talk)
    }

    fn client_for(&self, id: u64, way: Way) -> Result<PeerClient<Channel>, Status> {
        let member = self.members().into_iter().find(|member| member.id == id);
        let member = member.ok_or_else(|| Status::unavailable(format!("replica {id:016x} is not known here")))?;
        self.peers.client(id, &member.address, way)
    }
}

fn no_leader() -> Status {
    Status::unavailable("the hub has no leader at the moment: more than half of its replicas must be up; try again")
}

/// An answer, in time.
async fn within<T>(answer: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let limit = Duration::from_secs(limits::REPLICA_ANSWER_SECS_MAX);
    let late = |_| Err(Status::unavailable(format!("another replica did not answer within {} s", limit.as_secs())));
    timeout(limit, answer).await.unwrap_or_else(late)
}

/// Resolves once something has been so for a while.
async fn lasts<T>(mut state: watch::Receiver<T>, is_so: impl Fn(&T) -> bool) {
    let patience = Duration::from_secs(limits::LEADER_LOST_SECS);
    // A log that is gone has stopped, and with it the hub.
    while state.wait_for(&is_so).await.is_ok() {
        if timeout(patience, state.wait_for(|now| !is_so(now))).await.is_err() {
            return;
        }
    }
}
