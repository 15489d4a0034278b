//! Ways between replicas that are cut, and replicas that stand still for a while and go on as if nothing had been.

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
    let mut hub =
        Replicas::start_frail(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))])?;
    hub.fleet.join_all(&["a", "b"])?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    hub.fleet.wait_settled(&first)?;
    Ok(hub)
}

/// Writes something through the API and something through Git; gives the commit.
fn write(hub: &Replicas, what: &str) -> Result<String> {
    hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", what])?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", what))?;
    hub.fleet.repo.commit(what)
}

/// Both are accepted, and both clusters get the commit.
fn goes_on(hub: &Replicas, what: &str) -> Result<()> {
    hub.fleet.wait_settled(&write(hub, what)?).map(drop)
}

#[test]
fn the_larger_part_goes_on_whoever_is_cut_off() -> Result<()> {
    let hub = hub()?;
    let leader = hub.leader()?;
    let mut written = Vec::new();
    let watcher = Watcher::start(&hub.fleet, "watcher", &["status", "--watch"])?;
    watcher.shows("anything", |_| true)?;
    // The leader, and then each of the others: the watcher is at one of them.
    for (round, alone) in [leader, leader % 3 + 1, (leader + 1) % 3 + 1].into_iter().enumerate() {
        for other in (1..=3).filter(|other| *other != alone) {
            hub.frail()?.ways.cut(alone, other);
            hub.frail()?.ways.cut(other, alone);
        }
        written.push(format!("without {alone}, round {round}"));
        let commit = write(&hub, &written[round])?;
        hub.fleet.wait_settled(&commit)?;
        watcher.shows("the commit", |status| is_settled(status, &commit))?;
        hub.frail()?.ways.heal();
        hub.nothing_is_lost(&written, &["a", "b"], &[])?;
    }
    Ok(())
}

#[test]
fn a_way_that_is_cut_in_one_direction_stops_nobody() -> Result<()> {
    let hub = hub()?;
    let mut written = Vec::new();
    for round in 0..3 {
        let leader = hub.leader()?;
        let (next, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        // The leader is not heard by one of them, does not hear one of them, and two others do not hear each other.
        let (from, to) = [(leader, next), (next, leader), (next, last)][round];
        hub.frail()?.ways.cut(from, to);
        written.push(format!("{from} does not reach {to}, round {round}"));
        goes_on(&hub, &written[round])?;
        hub.frail()?.ways.heal();
    }
    hub.nothing_is_lost(&written, &["a", "b"], &[])
}

/// A spoke takes a refusal for final: it tells people to make another token, and waits long.
#[tokio::test]
async fn a_replica_that_is_behind_does_not_call_a_new_token_unknown() -> Result<()> {
    let hub =
        Replicas::start_frail(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))])?;
    let (ways, behind) = (&hub.frail()?.ways, if hub.leader()? == 3 { 2 } else { 3 });
    for other in 1..=3 {
        ways.cut(other, behind);
        ways.cut(behind, other);
    }
    let token = JoinToken::parse(hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?.trim())?;
    let address = token.addresses.iter().find(|one| ways.replica(one) == Some(behind)).context("it is not named")?;
    let context = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    let mut client = EnrollClient::new(channel(&context, address, None)?);
    let csr = csr(&KeyPair::generate()?)?.into();
    let answer = client.join(JoinRequest { token_id: token.id, secret: token.secret, cluster: "a".into(), csr }).await;
    let told = answer.err().context("it can't know the token")?;
    ensure!(told.code() == Code::Unavailable && told.message().contains("try again"), "{told}");
    Ok(())
}

/// It stands still in the middle of a publish, and comes back while another one leads.
#[test]
fn a_leader_that_was_frozen_finds_another_one() -> Result<()> {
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
        // Spokes leave a replica that stands still when a ping stays unanswered, which may take longer than one wait.
        let went_on = write(&hub, &written[round])
            .and_then(|head| hub.fleet.wait_settled(&head).or_else(|_| hub.fleet.wait_settled(&head)));
        sys::send_signal(hub.pid(leader)?, libc::SIGCONT)?;
        went_on?;
        hub.nothing_is_lost(&written, &["a", "b"], &[])?;
    }
    Ok(())
}
