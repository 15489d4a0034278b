//! Tests network partitions between replicas, and replicas that are paused and later resumed.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use proto_model::token::JoinToken;
use proto_wire::enroll::JoinRequest;
use proto_wire::enroll::enroll_client::EnrollClient;
use rcgen::KeyPair;
use tests_tools::fleet::is_settled;
use tests_tools::sys;
use tests_wire::hub::{DECLARATIONS, channel, config_map, csr};
use tests_wire::replicas::Replicas;
use tests_wire::watcher::Watcher;
use tonic::Code;

fn hub() -> Result<Replicas> {
    let mut hub = Replicas::start_with_faults(
        3,
        &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))],
    )?;
    hub.fleet.join_all(&["a", "b"])?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    hub.fleet.wait_settled(&first)?;
    Ok(hub)
}

/// Makes one write through the API and one through Git. Returns the commit.
fn write(hub: &Replicas, value: &str) -> Result<String> {
    hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", value])?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    hub.fleet.repo.commit(value)
}

/// Checks that both writes are accepted and that both clusters get the commit.
fn write_and_settle(hub: &Replicas, value: &str) -> Result<()> {
    hub.fleet.wait_settled(&write(hub, value)?).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn majority_continues_when_any_replica_is_isolated() -> Result<()> {
    let hub = hub()?;
    let leader = hub.leader()?;
    let mut written = Vec::new();
    let watcher = Watcher::start(&hub.fleet, "watcher", &["status", "--watch"])?;
    watcher.wait_for_output("anything", |_| true)?;
    // Isolate the leader and then each follower, so that the watcher's replica is among them.
    for (round, isolated) in [leader, leader % 3 + 1, (leader + 1) % 3 + 1].into_iter().enumerate() {
        for other in (1..=3).filter(|other| *other != isolated) {
            hub.fault_injector()?.network.cut(isolated, other);
            hub.fault_injector()?.network.cut(other, isolated);
        }
        written.push(format!("without {isolated}, round {round}"));
        let commit = write(&hub, &written[round])?;
        hub.fleet.wait_settled(&commit)?;
        watcher.wait_for_output("the commit", |status| is_settled(status, &commit))?;
        hub.fault_injector()?.network.heal();
        hub.check_consistency(&written, &["a", "b"], &[])?;
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn one_way_partition_does_not_stop_the_hub() -> Result<()> {
    let hub = hub()?;
    let mut written = Vec::new();
    for round in 0..3 {
        let leader = hub.leader()?;
        let (next, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        // Cut leader to follower, then follower to leader, then one follower to the other.
        let (from, to) = [(leader, next), (next, leader), (next, last)][round];
        hub.fault_injector()?.network.cut(from, to);
        written.push(format!("{from} does not reach {to}, round {round}"));
        write_and_settle(&hub, &written[round])?;
        hub.fault_injector()?.network.heal();
    }
    hub.check_consistency(&written, &["a", "b"], &[])
}

/// A spoke treats a refusal as final: it asks the operator for a new token and backs off for a long time.
#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn lagging_replica_reports_new_token_as_unavailable() -> Result<()> {
    let hub = Replicas::start_with_faults(
        3,
        &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))],
    )?;
    let (ways, lagging) = (&hub.fault_injector()?.network, if hub.leader()? == 3 { 2 } else { 3 });
    for other in 1..=3 {
        ways.cut(other, lagging);
        ways.cut(lagging, other);
    }
    let token = JoinToken::parse(hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?.trim())?;
    let address = token
        .addresses
        .iter()
        .find(|address| ways.replica(address) == Some(lagging))
        .context("the token lacks the lagging replica's address")?;
    let context = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    let mut client = EnrollClient::new(channel(&context, address, None)?);
    let csr = csr(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?.into();
    let response =
        client.join(JoinRequest { token_id: token.id, secret: token.secret, cluster: "a".into(), csr }).await;
    let error = response.err().context("the lagging replica accepted a token that it cannot know")?;
    ensure!(error.code() == Code::Unavailable && error.message().contains("try again"), "{error}");
    Ok(())
}

/// The leader is paused during a publish and resumed after another replica has taken over.
#[test]
#[ignore = "slow end-to-end test"]
fn paused_leader_rejoins_after_failover() -> Result<()> {
    let hub = hub()?;
    let mut written = Vec::new();
    for round in 0..tests_tools::quick_or_full(1, 3) {
        let leader = hub.leader()?;
        hub.fleet.repo.write("web/web.yaml", &config_map("web", &format!("lost in {round}")))?;
        hub.fleet.repo.commit("in the middle")?;
        // Somewhere between the fetch and the last entry.
        std::thread::sleep(Duration::from_millis(400 + 300 * round as u64));
        sys::send_signal(hub.pid(leader)?, libc::SIGSTOP)?;
        written.push(format!("{leader} is frozen, round {round}"));
        // Spokes leave a paused replica only when a ping times out, which may take longer than one wait.
        let settled = write(&hub, &written[round])
            .and_then(|head| hub.fleet.wait_settled(&head).or_else(|_| hub.fleet.wait_settled(&head)));
        sys::send_signal(hub.pid(leader)?, libc::SIGCONT)?;
        settled?;
        hub.check_consistency(&written, &["a", "b"], &[])?;
    }
    Ok(())
}
