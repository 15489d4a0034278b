//! Pre-vote and leader transfer: which faults cause an election, and how many.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::time::Duration;

use hub_raft::{Leader, Options, ProposeError, Timeouts};
use tokio::time::{sleep, timeout};

use crate::hub::{Hub, TIMEOUT};

/// The leader's id and term.
async fn leadership(hub: &Hub) -> (u64, u64) {
    loop {
        let leader = hub.leader().await;
        if let Leader::This { term } = *leader.leader().borrow() {
            return (leader.id(), term);
        }
    }
}

fn followers(hub: &Hub, leader: u64) -> Vec<u64> {
    hub.dirs.keys().copied().filter(|id| *id != leader).collect()
}

pub(crate) async fn wait_until(condition: impl Fn() -> bool) {
    let polled = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, polled).await.expect("the condition comes true");
}

async fn wait_for_view(hub: &Hub, replica: u64, view: Leader) {
    wait_until(|| *hub.replica(replica).leader().borrow() == view).await;
}

async fn wait_for_pre_votes(hub: &Hub, replica: u64, count: usize) {
    let sent = || hub.network().pre_votes.get(&replica).copied().unwrap_or(0);
    let before = sent();
    wait_until(|| sent() >= before + count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_returns_from_a_partition_does_not_depose_the_leader() {
    let hub = Hub::of(3, Options::default()).await;
    let (leader, term) = leadership(&hub).await;
    // Nothing is written from here on, so the follower's log is good enough to win an election.
    hub.agreed().await;
    let follower = followers(&hub, leader)[0];
    hub.cut(follower, true);
    wait_for_view(&hub, follower, Leader::Unknown).await;
    wait_for_pre_votes(&hub, follower, 8).await;

    // Its requests arrive before the first heartbeat does.
    hub.network().cut.retain(|link| *link == (leader, follower));
    wait_for_pre_votes(&hub, follower, 4).await;
    hub.cut(follower, false);
    wait_for_view(&hub, follower, Leader::Other(leader)).await;
    assert_eq!(leadership(&hub).await, (leader, term));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_follower_does_not_depose_the_leader() {
    let hub = Hub::of(3, Options::default()).await;
    let (leader, term) = leadership(&hub).await;
    hub.agreed().await;
    let follower = followers(&hub, leader)[0];
    hub.stop(follower).await;
    hub.network().cut.insert((leader, follower));
    hub.start(follower).await;
    wait_for_pre_votes(&hub, follower, 4).await;
    hub.cut(follower, false);
    wait_for_view(&hub, follower, Leader::Other(leader)).await;
    assert_eq!(leadership(&hub).await, (leader, term));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_leader_that_still_answers_is_replaced_only_if_it_stays_silent() {
    let hub = Hub::of(3, Options::default()).await;
    let (leader, term) = leadership(&hub).await;
    hub.network().silent.insert(leader);
    for follower in followers(&hub, leader) {
        // Two rounds, so the first one is over.
        wait_for_pre_votes(&hub, follower, 4).await;
    }
    hub.network().silent.clear();
    assert_eq!(leadership(&hub).await, (leader, term));

    hub.network().silent.insert(leader);
    wait_until(|| matches!(*hub.replica(leader).leader().borrow(), Leader::Unknown | Leader::Other(_))).await;
    assert_ne!(leadership(&hub).await.0, leader);
}

/// The leader stalls twice, and a follower once. Nothing is written, so virtual time waits for no disk.
#[tokio::test]
async fn one_second_disk_stalls_do_not_cause_repeated_elections() {
    let hub = Hub::of(3, Options::default()).await;
    let (leader, term) = leadership(&hub).await;
    hub.agreed().await;
    tokio::time::pause();
    let follower = followers(&hub, leader)[0];
    for stalled in [leader, follower, leader] {
        let pre_votes = hub.network().pre_votes.clone();
        if stalled == leader {
            hub.network().silent.insert(leader);
        } else {
            hub.network().cut.insert((leader, follower));
        }
        sleep(Duration::from_secs(1)).await;
        assert_ne!(hub.network().pre_votes, pre_votes, "no replica noticed the stall");
        hub.network().silent.clear();
        hub.network().cut.clear();
        sleep(Duration::from_secs(3)).await;
        assert_eq!(*hub.replica(leader).leader().borrow(), Leader::This { term });
        assert_eq!(*hub.replica(follower).leader().borrow(), Leader::Other(leader));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_that_take_longer_than_a_heartbeat_still_count() {
    let hub = Hub::of(3, Options::default()).await;
    let (leader, term) = leadership(&hub).await;
    hub.network().latency = Duration::from_millis(250);
    let replica = hub.replica(leader);
    timeout(TIMEOUT, replica.propose(vec![0; 8])).await.expect("it is committed").unwrap();
    assert_eq!(*replica.leader().borrow(), Leader::This { term });
}

/// The leader reaches one follower, and only that follower reaches the two others that are left.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_majority_releases_its_followers() {
    let hub = Hub::of(5, Options::default()).await;
    let (leader, _) = leadership(&hub).await;
    hub.agreed().await;
    let followers = followers(&hub, leader);
    hub.stop(followers[0]).await;
    hub.network().cut.extend(followers[2..].iter().flat_map(|id| [(leader, *id), (*id, leader)]));
    assert_ne!(leadership(&hub).await.0, leader);
}

/// With these timeouts, only a transfer can explain a new leader while the old one is running.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_hands_over_in_one_election_and_loses_no_write() {
    // Five voters need the vote of a follower whose lease still runs.
    tokio::join!(hand_over_during_writes(3), hand_over_during_writes(5));
}

async fn hand_over_during_writes(voters: usize) {
    let hub = Hub::of(voters, Options { timeouts: Timeouts::Regions, ..Options::default() }).await;
    let (id, term) = leadership(&hub).await;
    let leader = hub.replica(id);
    let writer = tokio::spawn({
        let leader = leader.clone();
        async move {
            let mut acknowledged = Vec::new();
            for number in 1_u64.. {
                match leader.propose(number.to_be_bytes().to_vec()).await {
                    Ok(_) => acknowledged.push(number),
                    Err(error) => return (acknowledged, error),
                }
            }
            panic!("it ran out of numbers")
        }
    });
    wait_until(|| leader.applied().borrow().machine.0.contains(&10)).await;
    let successor = leader.hand_over().await.expect("a follower takes over");
    let (acknowledged, error) = writer.await.unwrap();
    assert_eq!(error, ProposeError::NotLeader { leader: Some(successor) });
    hub.stop(id).await;
    assert_eq!(leadership(&hub).await, (successor, term + 1));
    assert_eq!(hub.agreed().await, acknowledged);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_passes_over_followers_that_cannot_lead() {
    let hub = Hub::of(5, Options::default()).await;
    let (leader, _) = leadership(&hub).await;
    hub.agreed().await;
    let [unreachable, leaving, stopped, healthy] = followers(&hub, leader)[..] else { panic!("four followers") };
    hub.cut(unreachable, true);
    assert_eq!(hub.replica(leaving).hand_over().await, None);
    hub.stop(stopped).await;
    assert_eq!(hub.replica(leader).hand_over().await, Some(healthy));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_successor_keeps_leading() {
    for count in [1, 3] {
        let hub = Hub::of(count, Options::default()).await;
        let (leader, term) = leadership(&hub).await;
        for follower in followers(&hub, leader) {
            assert_eq!(hub.replica(follower).hand_over().await, None);
        }
        assert_eq!(hub.replica(leader).hand_over().await, None);
        assert_eq!(leadership(&hub).await, (leader, term));
    }
}
