//! Replicas that are none, or not any more: one whose disk was wiped, one of another hub, one of a later version; and a
//! second `init`.

use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use hub_core::state::LEVEL;
use hub_core::state::command::{Command as Change, Entry};
use hub_server::identity::{Authority, Name};
use proto_wire::peer::peer_client::PeerClient;
use proto_wire::peer::{CommandRequest, IndexRequest};
use tests_tools::fleet::{self, Where, program};
use tests_tools::process;
use tests_wire::hub::{DECLARATIONS, Hub, config_map, issue};
use tests_wire::replicas::Replicas;
use tonic::Code;

#[test]
fn a_replica_whose_disk_was_wiped_is_a_new_one() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join("a", Where::Memory)?;
    let wiped = if hub.leader()? == 2 { 3 } else { 2 };
    let port = std::fs::read_to_string(hub.dir(wiped).join("port"))?;
    hub.kill(wiped);
    std::fs::remove_dir_all(hub.dir(wiped))?;
    hub.begin(wiped)?;
    fleet::wait_for("it ends, since nothing of a hub is there", || Ok(!hub.runs(wiped)?))?;
    ensure!(hub.logs().contains("drover-hub join"), "it does not say what to do: {}", hub.logs());
    let members = hub.members()?;
    let is_it = |one: &&serde_json::Value| one["address"].as_str().is_some_and(|at| at.ends_with(&format!(":{port}")));
    let id = members.iter().find(is_it).and_then(|one| one["replica"].as_str()).context("it is not known")?;
    hub.fleet.drover(&["hub", "remove", id])?;
    hub.join(4)?;
    hub.wait_for("three vote again", |all| all.len() == 3 && all.iter().all(|one| one["role"] != "learner"))?;
    hub.name_all()?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let head = hub.fleet.repo.commit("two")?;
    hub.fleet.wait_settled(&head)?;
    hub.nothing_is_lost(&[], &["a"], &[])
}

#[test]
fn a_second_init_makes_no_second_hub() -> Result<()> {
    let hub = Hub::start()?;
    let dir = hub.fleet.hub_dir();
    let before = std::fs::read(dir.join("hub.json"))?;
    let mut again = Command::new(program("drover-hub")?);
    again.args(["init", "--advertise", "127.0.0.1:1", "--dir"]).arg(&dir);
    let refused = process::output(again)?;
    let words = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(!refused.status.success() && words.contains("already holds a hub"), "{words}");
    ensure!(std::fs::read(dir.join("hub.json"))? == before, "the hub has another identity");
    Ok(())
}

#[tokio::test]
async fn a_replica_of_another_hub_is_refused() -> Result<()> {
    let hub = Hub::start()?;
    let (other, _) = Authority::create(&hub.context.hub_id, SystemTime::now())?;
    let stranger = issue(&other, &Name::Replica(7), SystemTime::now())?;
    let code = async |credentials| {
        let mut peer = PeerClient::new(hub.channel(Some(credentials)).unwrap());
        peer.index(IndexRequest {}).await.err().map(|status| status.code())
    };
    let said = code(&stranger).await;
    ensure!(said.is_some_and(|said| said != Code::Unauthenticated), "TLS itself refuses: {said:?}");
    ensure!(code(&hub.admin()).await == Some(Code::Unauthenticated), "an operator is no replica");
    Ok(())
}

/// All voters of a later version agreed on what it does differently, and one of this version is still there.
#[tokio::test]
async fn a_replica_that_is_too_old_stops_and_says_so() -> Result<()> {
    let mut hub = Hub::start()?;
    hub.fleet.join("a", Where::Memory)?;
    let head = hub.head()?;
    hub.fleet.wait_settled(&head)?;
    let later = issue(&hub.identity.authority, &Name::Replica(7), SystemTime::now())?;
    let entry = Entry { parent: 0, at_unix_millis: 0, commands: vec![Change::Level(LEVEL + 1)] };
    let mut peer = PeerClient::new(hub.channel(Some(&later))?);
    // It stops before it could answer.
    let _ = peer.command(CommandRequest { entry: entry.encode().into() }).await;
    fleet::wait_for("the replica ends", || Ok(!hub.fleet.hub_runs()?))?;
    let log = hub.fleet.hub_log();
    ensure!(log.contains("upgrade drover-hub"), "it does not say why: {log}");
    // Nor does it come back, which would skip the entry.
    ensure!(hub.fleet.start_hub().is_err(), "it goes on behind an entry that it cannot read");
    Ok(())
}
