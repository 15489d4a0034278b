//! Three replicas: what was answered is with the others, whichever dies or is cut off.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common::{List, list, open_on};
use hub_raft::{ChangeError, Lane, Leader, Network, Options, ProposeError, Raft, Unanswered};
use tempfile::TempDir;
use tokio::time::timeout;

/// Long enough for several elections on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// The ways between replicas of one process.
#[derive(Clone, Default)]
struct Wires(Arc<Mutex<Ends>>);

#[derive(Default)]
struct Ends {
    replicas: BTreeMap<u64, Raft<List>>,
    /// Who hears nothing of whom: messages vanish, as behind a broken switch.
    cut: BTreeSet<(u64, u64)>,
}

/// One replica's end.
#[derive(Clone)]
struct End {
    wires: Wires,
    id: u64,
}

impl Network for End {
    async fn call(&self, to: u64, address: &str, _: Lane, message: Vec<u8>) -> Result<Vec<u8>, Unanswered> {
        let (target, is_cut, is_answer_cut) = {
            let ends = self.wires.0.lock().unwrap();
            let is_cut = |from, to| ends.cut.contains(&(from, to));
            (ends.replicas.get(&to).cloned(), is_cut(self.id, to), is_cut(to, self.id))
        };
        let Some(target) = target else { return Err(Unanswered::Unreachable(format!("{address} is down"))) };
        if is_cut {
            return pending().await;
        }
        if target.was_removed(self.id) {
            return Err(Unanswered::Removed);
        }
        let answer = target.answer(self.id, &message).await.expect("a message of ours");
        if is_answer_cut { pending().await } else { Ok(answer) }
    }
}

/// Replicas that can be started again.
struct Hub {
    _keep: TempDir,
    wires: Wires,
    dirs: BTreeMap<u64, PathBuf>,
    options: Options,
}

impl Hub {
    /// A hub of so many replicas that vote.
    async fn of(count: usize, options: Options) -> Self {
        let keep = tempfile::tempdir().unwrap();
        let mut hub = Self { wires: Wires::default(), dirs: BTreeMap::new(), options, _keep: keep };
        let founder = hub.make(hub_raft::found);
        hub.start(founder).await;
        for _ in 1..count {
            let id = hub.make(hub_raft::join);
            hub.start(id).await;
            hub.change(async |leader| leader.admit(id, &format!("at-{id}")).await).await;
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
        let end = End { wires: self.wires.clone(), id };
        let raft = open_on(&self.dirs[&id], end, self.options.clone()).await.unwrap();
        assert_eq!(raft.id(), id);
        self.wires.0.lock().unwrap().replicas.insert(id, raft);
    }

    async fn stop(&self, id: u64) {
        let raft = self.wires.0.lock().unwrap().replicas.remove(&id).unwrap();
        raft.shutdown().await;
    }

    fn running(&self) -> Vec<Raft<List>> {
        self.wires.0.lock().unwrap().replicas.values().cloned().collect()
    }

    fn replica(&self, id: u64) -> Raft<List> {
        self.wires.0.lock().unwrap().replicas[&id].clone()
    }

    /// Cuts a replica off, or back on.
    fn cut(&self, id: u64, is_cut: bool) {
        let mut ends = self.wires.0.lock().unwrap();
        for other in self.dirs.keys().filter(|other| **other != id) {
            for way in [(id, *other), (*other, id)] {
                if is_cut {
                    ends.cut.insert(way)
                } else {
                    ends.cut.remove(&way)
                };
            }
        }
    }

    /// The replica that leads, and that a majority follows.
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
        timeout(PATIENCE, found).await.expect("somebody leads")
    }

    /// Has whoever leads change the members, until it is done: on a busy machine the leader may be another by then.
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
        timeout(PATIENCE, changed).await.expect("it is done");
    }

    /// Proposes to whoever leads, until it is answered.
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
        timeout(PATIENCE, written).await.expect("it is answered");
    }

    /// Waits until all that run show the same, and gives its [`numbers`].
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
        timeout(PATIENCE, agreed).await.expect("they agree")
    }
}

/// A list without the zeros of [`Hub::leader`]; what [`Hub::propose`] had to say again is there once.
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
async fn who_is_cut_off_accepts_nothing() {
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
    timeout(PATIENCE, leads_no_more).await.expect("it notices").unwrap();
    hub.cut(alone.id(), false);
    let answer = timeout(PATIENCE, lost).await.expect("it is told").unwrap();
    assert!(matches!(answer, Err(ProposeError::NotLeader { .. })), "{answer:?}");
    hub.propose(3).await;
    assert_eq!(hub.agreed().await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_far_behind_takes_a_snapshot() {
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
async fn a_replica_that_was_removed_hears_so_and_ends() {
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
    let reason = timeout(PATIENCE, stopped.wait_for(Option::is_some)).await.expect("it ends").unwrap().clone();
    assert!(reason.unwrap().contains("removed from the hub"));
    let leader = hub.leader().await;
    assert_eq!((leader.members().len(), leader.remove(removed).await), (2, Err(ChangeError::Unknown(removed))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_that_votes_stays_and_an_address_may_change() {
    let hub = Hub::of(1, Options::default()).await;
    let only = hub.leader().await;
    assert_eq!(only.remove(only.id()).await, Err(ChangeError::Last));
    only.admit(only.id(), "elsewhere:1").await.unwrap();
    let members = only.members();
    assert_eq!((members.len(), &*members[0].address, members[0].votes), (1, "elsewhere:1", true));
    assert!(only.answer(7, b"nonsense").await.is_none());
}
