//! Runs several replicas in one process, on a network with faults.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hub_raft::{ChangeError, Lane, Leader, Network, Options, Raft, SendError};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::common::{List, list, open_on};

/// Long enough for several elections on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// An address at which no replica answers.
pub(crate) const NOWHERE: &str = "nowhere";

type Init = fn(&std::path::Path) -> Result<u64, hub_raft::InitError>;

/// An in-process network between replicas.
#[derive(Clone, Default)]
struct TestNetwork(Arc<Mutex<NetworkState>>);

#[derive(Default)]
pub(crate) struct NetworkState {
    replicas: BTreeMap<u64, Raft<List>>,
    /// Directed pairs whose messages are dropped silently.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// Replicas whose entries and heartbeats are held back, as if they were waiting for their disks.
    pub(crate) silent: BTreeSet<u64>,
    /// The delay of every response.
    pub(crate) latency: Duration,
    /// The number of pre-vote requests that each replica has sent.
    pub(crate) pre_votes: BTreeMap<u64, usize>,
}

/// One replica's view of the network.
#[derive(Clone)]
struct Endpoint {
    network: TestNetwork,
    id: u64,
}

impl Network for Endpoint {
    async fn call(&self, to: u64, address: &str, lane: Lane, message: Vec<u8>) -> Result<Vec<u8>, SendError> {
        let is = |name: &[u8]| message.windows(name.len()).any(|part| part == name);
        while lane == Lane::Log && self.network.0.lock().unwrap().silent.contains(&self.id) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let (target, is_cut, is_response_cut) = {
            let mut ends = self.network.0.lock().unwrap();
            *ends.pre_votes.entry(self.id).or_default() += usize::from(is(b"PreVote"));
            let is_cut = |from, to| ends.cut.contains(&(from, to));
            (ends.replicas.get(&to).cloned(), is_cut(self.id, to), is_cut(to, self.id))
        };
        let Some(target) = target.filter(|_| address != NOWHERE) else {
            return Err(SendError::Unreachable(format!("{address} is down")));
        };
        if is_cut {
            return pending().await;
        }
        if target.was_removed(self.id) {
            return Err(SendError::Removed);
        }
        let response = target.handle(self.id, &message).await.expect("a valid message");
        let latency = self.network.0.lock().unwrap().latency;
        if !latency.is_zero() {
            tokio::time::sleep(latency).await;
        }
        if is_response_cut { pending().await } else { Ok(response) }
    }
}

/// A set of replicas that can be stopped and restarted.
pub(crate) struct Hub {
    _keep: TempDir,
    network: TestNetwork,
    pub(crate) dirs: BTreeMap<u64, PathBuf>,
    options: Options,
}

impl Hub {
    /// Starts a hub with `count` voters.
    pub(crate) async fn of(count: usize, options: Options) -> Self {
        Self::founded_by(hub_raft::bootstrap, count, options).await
    }

    /// Like [`Hub::of`], with `init` creating the directory of the first voter.
    pub(crate) async fn founded_by(init: Init, count: usize, options: Options) -> Self {
        let keep = tempfile::tempdir().unwrap();
        let mut hub = Self { network: TestNetwork::default(), dirs: BTreeMap::new(), options, _keep: keep };
        let founder = hub.make(init);
        hub.start(founder).await;
        for _ in 1..count {
            let id = hub.add_learner().await;
            hub.change(async |leader| leader.promote(id).await).await;
        }
        hub
    }

    pub(crate) async fn add_learner(&mut self) -> u64 {
        let id = self.make(hub_raft::join);
        self.start(id).await;
        self.change(async |leader| leader.add_learner(id, &format!("at-{id}")).await).await;
        id
    }

    fn make(&mut self, init: Init) -> u64 {
        let dir = self._keep.path().join(self.dirs.len().to_string());
        let id = init(&dir).unwrap();
        self.dirs.insert(id, dir);
        id
    }

    pub(crate) async fn start(&self, id: u64) {
        let end = Endpoint { network: self.network.clone(), id };
        let raft = open_on(&self.dirs[&id], end, self.options.clone()).await.unwrap();
        assert_eq!(raft.id(), id);
        self.network.0.lock().unwrap().replicas.insert(id, raft);
    }

    pub(crate) async fn stop(&self, id: u64) {
        let raft = self.network.0.lock().unwrap().replicas.remove(&id).unwrap();
        raft.shutdown().await;
    }

    pub(crate) fn running(&self) -> Vec<Raft<List>> {
        self.network.0.lock().unwrap().replicas.values().cloned().collect()
    }

    pub(crate) fn replica(&self, id: u64) -> Raft<List> {
        self.network.0.lock().unwrap().replicas[&id].clone()
    }

    pub(crate) fn network(&self) -> MutexGuard<'_, NetworkState> {
        self.network.0.lock().unwrap()
    }

    /// Partitions a replica from the others, or reconnects it.
    pub(crate) fn cut(&self, id: u64, is_cut: bool) {
        let mut ends = self.network.0.lock().unwrap();
        for other in self.dirs.keys().filter(|other| **other != id) {
            for link in [(id, *other), (*other, id)] {
                if is_cut {
                    ends.cut.insert(link)
                } else {
                    ends.cut.remove(&link)
                };
            }
        }
    }

    /// Waits for a leader that can commit.
    pub(crate) async fn leader(&self) -> Raft<List> {
        let found = async {
            loop {
                for raft in self.running() {
                    let leads = matches!(*raft.leader().borrow(), Leader::This { .. });
                    if leads && timeout(Duration::from_secs(1), raft.propose(vec![0; 8])).await.is_ok_and(|p| p.is_ok())
                    {
                        return raft;
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, found).await.expect("a leader is elected")
    }

    /// Retries a membership change on the current leader, which may change on a busy machine.
    pub(crate) async fn change(&self, change: impl AsyncFn(Raft<List>) -> Result<(), ChangeError>) {
        let changed = async {
            loop {
                match change(self.leader().await).await {
                    Ok(()) => return,
                    Err(ChangeError::Busy | ChangeError::NotLeader) => {
                        tokio::time::sleep(Duration::from_millis(20)).await
                    }
                    Err(error) => panic!("{error}"),
                }
            }
        };
        timeout(TIMEOUT, changed).await.expect("it is done");
    }

    /// Retries a proposal on the current leader until it is acknowledged.
    pub(crate) async fn propose(&self, number: u64) {
        let written = async {
            loop {
                let leader = self.leader().await;
                let proposed = leader.propose(number.to_be_bytes().to_vec());
                if timeout(Duration::from_secs(2), proposed).await.is_ok_and(|proposed| proposed.is_ok()) {
                    return;
                }
            }
        };
        timeout(TIMEOUT, written).await.expect("the proposal is acknowledged");
    }

    /// Waits until all running replicas have the same list, and returns its [`numbers`].
    pub(crate) async fn agreed(&self) -> Vec<u64> {
        let agreed = async {
            loop {
                let lists: Vec<Vec<u64>> = self.running().iter().map(list).collect();
                if lists.iter().all(|list| *list == lists[0]) {
                    return numbers(&lists[0]);
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, agreed).await.expect("they agree")
    }
}

/// Drops the zeros that [`Hub::leader`] proposes and the duplicates from [`Hub::propose`]'s retries.
pub(crate) fn numbers(list: &[u64]) -> Vec<u64> {
    let mut numbers: Vec<u64> = list.iter().copied().filter(|number| *number > 0).collect();
    numbers.dedup();
    numbers
}
