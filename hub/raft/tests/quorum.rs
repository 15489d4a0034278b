//! Three replicas: acknowledged writes survive the loss or partition of any one.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common::{List, list, open_on};
use hub_raft::{ChangeError, Lane, Leader, Network, Options, ProposeError, Raft, SendError};
use tempfile::TempDir;
use tokio::time::timeout;

/// Long enough for several elections on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An in-process network between replicas.
#[derive(Clone, Default)]
struct TestNetwork(Arc<Mutex<NetworkState>>);

#[derive(Default)]
struct NetworkState {
    replicas: BTreeMap<u64, Raft<List>>,
    /// Directed pairs whose messages are dropped silently.
    cut: BTreeSet<(u64, u64)>,
}

/// One replica's view of the network.
#[derive(Clone)]
struct Endpoint {
    network: TestNetwork,
    id: u64,
}

impl Network for Endpoint {
    async fn call(&self, to: u64, address: &str, _: Lane, message: Vec<u8>) -> Result<Vec<u8>, SendError> {
        let (target, is_cut, is_response_cut) = {
            let ends = self.network.0.lock().unwrap();
            let is_cut = |from, to| ends.cut.contains(&(from, to));
            (ends.replicas.get(&to).cloned(), is_cut(self.id, to), is_cut(to, self.id))
        };
        let Some(target) = target else { return Err(SendError::Unreachable(format!("{address} is down"))) };
        if is_cut {
            return pending().await;
        }
        if target.was_removed(self.id) {
            return Err(SendError::Removed);
        }
        let response = target.handle(self.id, &message).await.expect("a valid message");
        if is_response_cut { pending().await } else { Ok(response) }
    }
}

/// A set of replicas that can be stopped and restarted.
struct Hub {
    _keep: TempDir,
    network: TestNetwork,
    dirs: BTreeMap<u64, PathBuf>,
    options: Options,
}

impl Hub {
    /// Starts a hub with `count` voters.
    async fn of(count: usize, options: Options) -> Self {
        let keep = tempfile::tempdir().unwrap();
        let mut hub = Self { network: TestNetwork::default(), dirs: BTreeMap::new(), options, _keep: keep };
        let founder = hub.make(hub_raft::bootstrap);
        hub.start(founder).await;
        for _ in 1..count {
            let id = hub.make(hub_raft::join);
            hub.start(id).await;
            hub.change(async |leader| leader.add_learner(id, &format!("at-{id}")).await).await;
            hub.change(async |leader| leader.promote(id).await).await;
        }
        hub
    }

    fn make(&mut self, init: fn(&std::path::Path) -> Result<u64, hub_raft::InitError>) -> u64 {
        let dir = self._keep.path().join(self.dirs.len().to_string());
        let id = init(&dir).unwrap();
        self.dirs.insert(id, dir);
        id
    }

    async fn start(&self, id: u64) {
        let end = Endpoint { network: self.network.clone(), id };
        let raft = open_on(&self.dirs[&id], end, self.options.clone()).await.unwrap();
        assert_eq!(raft.id(), id);
        self.network.0.lock().unwrap().replicas.insert(id, raft);
    }

    async fn stop(&self, id: u64) {
        let raft = self.network.0.lock().unwrap().replicas.remove(&id).unwrap();
        raft.shutdown().await;
    }

    fn running(&self) -> Vec<Raft<List>> {
        self.network.0.lock().unwrap().replicas.values().cloned().collect()
    }

    fn replica(&self, id: u64) -> Raft<List> {
        self.network.0.lock().unwrap().replicas[&id].clone()
    }

    /// Partitions a replica from the others, or reconnects it.
    fn cut(&self, id: u64, is_cut: bool) {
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
    async fn leader(&self) -> Raft<List> {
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
    async fn change(&self, change: impl AsyncFn(Raft<List>) -> Result<(), ChangeError>) {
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
    async fn propose(&self, number: u64) {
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
    async fn agreed(&self) -> Vec<u64> {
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
fn numbers(list: &[u64]) -> Vec<u64> {
    let mut numbers: Vec<u64> = list.iter().copied().filter(|number| *number > 0).collect();
    numbers.dedup();
    numbers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_may_die_and_come_back() {
    let hub = Hub::of(3, Options::default()).await;
    for number in 1..=20 {
        hub.propose(number).await;
    }
    let died = hub.leader().await.id();
    hub.stop(died).await;
    for number in 21..=40 {
        hub.propose(number).await;
    }
    hub.start(died).await;
    hub.propose(41).await;
    assert_eq!(hub.agreed().await, (1..=41).collect::<Vec<_>>());
    let members = hub.leader().await.members();
    assert!(members.iter().all(|member| member.votes && member.index.is_some()), "{members:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_leader_commits_nothing() {
    let hub = Hub::of(3, Options::default()).await;
    hub.propose(1).await;
    let alone = hub.leader().await;
    hub.cut(alone.id(), true);
    let lost = tokio::spawn({
        let alone = alone.clone();
        async move { alone.propose(99_u64.to_be_bytes().to_vec()).await }
    });
    hub.propose(2).await;
    assert_eq!(numbers(&list(&alone)), [1]);
    let mut leads = alone.leader();
    let leads_no_more = leads.wait_for(|leader| !matches!(leader, Leader::This { .. }));
    timeout(TIMEOUT, leads_no_more).await.expect("the leader steps down").unwrap();
    hub.cut(alone.id(), false);
    let response = timeout(TIMEOUT, lost).await.expect("the proposal fails").unwrap();
    assert!(matches!(response, Err(ProposeError::NotLeader { .. })), "{response:?}");
    hub.propose(3).await;
    assert_eq!(hub.agreed().await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_replica_installs_a_snapshot() {
    let hub = Hub::of(3, Options { snapshot_entries: 20, kept_entries: 5, ..Options::default() }).await;
    let leader = hub.leader().await.id();
    let behind = *hub.dirs.keys().find(|id| **id != leader).unwrap();
    hub.stop(behind).await;
    for number in 1..=100 {
        hub.propose(number).await;
    }
    hub.start(behind).await;
    hub.propose(101).await;
    assert_eq!(hub.agreed().await, (1..=101).collect::<Vec<_>>());
    let received = std::fs::read_dir(hub.dirs[&behind].join("snapshots")).unwrap().count();
    assert_eq!(received, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_replica_stops() {
    let hub = Hub::of(3, Options::default()).await;
    hub.propose(1).await;
    let leads = hub.leader().await.id();
    let removed = *hub.dirs.keys().find(|id| **id != leads).unwrap();
    hub.change(async |leader| match leader.remove(removed).await {
        Err(ChangeError::Unknown(_)) => Ok(()),
        other => other,
    })
    .await;
    let mut stopped = hub.replica(removed).stopped();
    let reason = timeout(TIMEOUT, stopped.wait_for(Option::is_some)).await.expect("it ends").unwrap().clone();
    assert!(reason.unwrap().contains("removed from the hub"));
    let leader = hub.leader().await;
    assert_eq!((leader.members().len(), leader.remove(removed).await), (2, Err(ChangeError::Unknown(removed))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_voter_cannot_be_removed_and_can_change_address() {
    let hub = Hub::of(1, Options::default()).await;
    let only = hub.leader().await;
    assert_eq!(only.remove(only.id()).await, Err(ChangeError::LastVoter));
    only.add_learner(only.id(), "elsewhere:1").await.unwrap();
    let members = only.members();
    assert_eq!((members.len(), &*members[0].address, members[0].votes), (1, "elsewhere:1", true));
    assert!(only.handle(7, b"nonsense").await.is_none());
}
