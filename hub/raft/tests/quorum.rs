//! Three replicas: acknowledged writes survive the loss or partition of any one.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use common::list;
use hub_raft::{ChangeError, Leader, Options, ProposeError, Timeouts};
use tokio::time::timeout;

use crate::elections::wait_until;
use crate::hub::{Hub, NOWHERE, TIMEOUT, numbers};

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
async fn a_snapshot_of_several_parts_arrives_whole() {
    // Two and a half parts of eight-byte numbers.
    const COUNT: u64 = hub_raft::limits::SNAPSHOT_PART_BYTES as u64 * 5 / 16;
    let restore = |dir: &std::path::Path| {
        let state = common::List(Vec::from_iter(1..=COUNT).into());
        hub_raft::bootstrap_from(dir, &state.encode(), (1, COUNT), [].into())
    };
    let hub = Hub::founded_by(restore, 2, Options::default()).await;
    assert!(hub.agreed().await.into_iter().eq(1..=COUNT));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_replica_stops() {
    let hub = Hub::of(3, Options::default()).await;
    hub.propose(1).await;
    let leads = hub.leader().await.id();
    let removed = *hub.dirs.keys().find(|id| **id != leads).unwrap();
    for _ in 0..2 {
        hub.change(async |leader| leader.remove(removed).await).await;
    }
    let mut stopped = hub.replica(removed).stopped();
    let reason = timeout(TIMEOUT, stopped.wait_for(Option::is_some)).await.expect("it ends").unwrap().clone();
    assert!(reason.unwrap().contains("removed from the hub"));
    let leader = hub.leader().await;
    assert_eq!((leader.members().len(), leader.remove(u64::MAX).await), (2, Err(ChangeError::Unknown(u64::MAX))));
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_change_leaves_the_hub_without_a_majority() {
    let mut hub = Hub::of(3, Options::default()).await;
    let leads = hub.leader().await.id();
    let followers = Vec::from_iter(hub.dirs.keys().copied().filter(|id| *id != leads));
    let (healthy, lost) = (followers[0], followers[1]);
    let learner = hub.add_learner().await;
    hub.stop(lost).await;
    hub.stop(learner).await;
    let sorted = |mut ids: Vec<u64>| {
        ids.sort_unstable();
        Err(ChangeError::NoMajority(ids))
    };
    for wrong in [healthy, leads] {
        assert_eq!(hub.leader().await.remove(wrong).await, sorted(vec![lost]));
    }
    assert_eq!(hub.leader().await.promote(learner).await, sorted(vec![lost, learner]));
    let leader = hub.leader().await;
    let follower = if leader.id() == leads { healthy } else { leads };
    assert_eq!(leader.add_learner(follower, NOWHERE).await, sorted(vec![lost, follower]));

    hub.change(async |leader| leader.add_learner(follower, "elsewhere").await).await;
    hub.change(async |leader| leader.remove(learner).await).await;
    hub.change(async |leader| leader.remove(lost).await).await;
    hub.propose(1).await;
    assert_eq!((hub.agreed().await, hub.leader().await.members().len()), (vec![1], 2));
}

/// With these timeouts, a busy machine causes no election, after which the follower would catch up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_on_an_old_copy_of_its_log_is_named_and_counts_for_no_majority() {
    let hub = Hub::of(3, Options { timeouts: Timeouts::Regions, ..Options::default() }).await;
    let leader = hub.leader().await;
    let followers = Vec::from_iter(hub.dirs.keys().copied().filter(|id| *id != leader.id()));
    let (healthy, reverted) = (followers[0], followers[1]);
    let log = hub.dirs[&reverted].join("log.redb");
    let restart_on = async |content: Option<Vec<u8>>| {
        hub.stop(reverted).await;
        let previous = std::fs::read(&log).unwrap();
        // A new file, because a task of the stopped replica may still have the old one open.
        std::fs::remove_file(&log).unwrap();
        std::fs::write(&log, content.as_ref().unwrap_or(&previous)).unwrap();
        hub.start(reverted).await;
        previous
    };
    let named = || Vec::from_iter(leader.members().iter().filter(|one| one.has_lost_entries).map(|one| one.id));

    let old = restart_on(None).await;
    hub.propose(1).await;
    assert_eq!((hub.agreed().await, named()), (vec![1], vec![]), "catching up is no loss");
    wait_until(|| leader.members().windows(2).all(|pair| pair[0].index == pair[1].index)).await;
    let newest = restart_on(Some(old)).await;
    wait_until(|| named() == [reverted]).await;
    hub.propose(2).await;
    assert_eq!(leader.remove(healthy).await, Err(ChangeError::NoMajority(vec![reverted])));

    restart_on(Some(newest)).await;
    assert_eq!((hub.agreed().await, named()), (vec![1, 2], vec![]));
}
