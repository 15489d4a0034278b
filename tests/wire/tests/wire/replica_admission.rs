//! Tests replicas that must not take part (wiped, from another hub, or too old), and a repeated `init`.

use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::{Authority, Name};
use proto_wire::peer::IndexRequest;
use proto_wire::peer::peer_v2_client::PeerV2Client;
use tests_tools::fleet::{self, Backend, program};
use tests_tools::process;
use tests_wire::hub::{DECLARATIONS, Hub, config_map, issue};
use tests_wire::replicas::Replicas;
use tonic::Code;

#[test]
#[ignore = "slow end-to-end test"]
fn wiped_replica_must_rejoin_as_a_new_member() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join("a", Backend::Memory)?;
    let wiped = if hub.leader()? == 2 { 3 } else { 2 };
    let port = std::fs::read_to_string(hub.dir(wiped).join("port"))?;
    hub.kill(wiped);
    std::fs::remove_dir_all(hub.dir(wiped))?;
    hub.start_replica(wiped)?;
    fleet::wait_for("the wiped replica exits", || Ok(!hub.is_running(wiped)?))?;
    ensure!(hub.logs().contains("drover-hub join"), "the log does not suggest rejoining: {}", hub.logs());
    let members = hub.members()?;
    let is_wiped =
        |replica: &&serde_json::Value| replica["address"].as_str().is_some_and(|at| at.ends_with(&format!(":{port}")));
    let id = members
        .iter()
        .find(is_wiped)
        .and_then(|replica| replica["replica"].as_str())
        .context("the wiped replica is not listed")?;
    hub.fleet.drover(&["hub", "remove", id])?;
    hub.join(4)?;
    hub.wait_for("three replicas vote again", |replicas| {
        replicas.len() == 3 && replicas.iter().all(|replica| replica["role"] != "learner")
    })?;
    hub.update_context_addresses()?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let head = hub.fleet.repo.commit("two")?;
    hub.fleet.wait_settled(&head)?;
    hub.check_consistency(&[], &["a"], &[])
}

#[test]
#[ignore = "slow end-to-end test"]
fn rejects_second_init() -> Result<()> {
    let hub = Hub::start()?;
    let dir = hub.fleet.hub_dir();
    let before = std::fs::read(dir.join("hub.json"))?;
    let mut again = Command::new(program("drover-hub")?);
    again.args(["init", "--advertise", "127.0.0.1:1", "--dir"]).arg(&dir);
    let refused = process::output(again)?;
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(!refused.status.success() && stderr.contains("already contains a hub"), "{stderr}");
    ensure!(std::fs::read(dir.join("hub.json"))? == before, "the hub's identity changed");
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn rejects_replica_of_another_hub() -> Result<()> {
    let hub = Hub::start()?;
    let (other, _) = Authority::create(&hub.context.hub_id, SystemTime::now())?;
    let foreign = issue(&other, &Name::Replica(7), SystemTime::now())?;
    let code = async |credentials| {
        let mut peer = PeerV2Client::new(hub.channel(Some(credentials)).unwrap());
        peer.index(IndexRequest {}).await.err().map(|status| status.code())
    };
    let error_code = code(&foreign).await;
    ensure!(
        error_code.is_some_and(|error_code| error_code != Code::Unauthenticated),
        "expected a TLS failure: {error_code:?}"
    );
    ensure!(code(&hub.admin()).await == Some(Code::Unauthenticated), "an operator must not be accepted as a replica");
    Ok(())
}
