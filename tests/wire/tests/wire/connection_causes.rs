//! Tests that spokes and the CLI use whichever replica answers, and name the cause when none serves them.

use std::fs;

use anyhow::{Result, ensure};
use proto_model::delta::ToHub;
use proto_model::token::JoinToken;
use tests_tools::fleet::{Fleet, wait_for};
use tests_tools::process::Process;
use tests_wire::access::Cli;
use tests_wire::drill::Drill;
use tests_wire::faults::hosts;
use tests_wire::hub::{DECLARATIONS, Hub};
use tests_wire::poll_until;
use tests_wire::replicas::Replicas;
use tests_wire::spoke::Spoke;

#[test]
#[ignore = "slow end-to-end test"]
fn spoke_joins_a_restored_hub_while_the_other_replicas_are_gone() -> Result<()> {
    let mut drill = Drill::start(Fleet::new()?)?;
    drill.hub.join(2)?;
    drill.hub.join(3)?;
    drill.wait_for_three_voters()?;
    drill.back_up("monday")?;
    drill.hub.fleet.join_all(&["b"])?;
    drill.hub.fleet.kill_spoke("b");
    drill.lose_everything_and_restore("monday")?;
    drill.hub.fleet.join_all(&["b"])
}

#[test]
#[ignore = "slow end-to-end test"]
fn write_without_a_majority_says_no_quorum() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS)])?;
    hub.update_context_addresses()?;
    let leader = hub.leader()?;
    (1..=3).filter(|number| *number != leader).for_each(|number| hub.kill(number));
    let write = "cluster join-token --cluster a --request-timeout 2s";
    // The leader needs a moment to notice.
    wait_for("the cause, and why the other replicas did not answer", || {
        let output = Cli::new(&hub.fleet, "context").expect(write, 3, "no quorum: ");
        Ok(output.is_ok_and(|(_, error)| error.lines().filter(|line| line.contains("refused")).count() == 2))
    })
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn spoke_warns_of_the_cause_at_each_address() -> Result<()> {
    let hub = Hub::start()?;
    let refusing = tokio::net::TcpSocket::new_v4()?;
    refusing.bind("127.0.0.1:0".parse()?)?;
    let addresses = vec!["internal.test:7443".into(), refusing.local_addr()?.to_string()];
    let token = JoinToken { addresses, ..hub.token("a", 1, 600).await? };
    let mut command = hub.fleet.command("drover-spoke");
    command.args(["--memory", "--cluster=a", "--dir"]).arg(hub.fleet.spoke_dir("a"));
    command.env("DROVER_TOKEN", token.encode()).env("NO_PROXY", ".test").envs(hosts("other.test=127.0.0.1")?);
    let spoke = Process::start("a", command, &hub.fleet.dir().join("spoke-a.log"))?;
    for cause in ["internal.test:7443: DNS lookup failed", "TCP connection failed"] {
        let warns = |line: &str| line.contains("WARN") && line.contains(cause);
        wait_for(cause, || Ok(fs::read_to_string(spoke.log())?.lines().any(warns)))?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn hub_shows_why_a_spoke_left_until_it_returns() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, mut stream) = Spoke::attached(&hub, "a").await?;
    stream.send(&ToHub::ClusterError("Unauthorized".into())).await;
    // The hub ends the stream at a second Hello, which shows that it has read the error.
    stream.send(&ToHub::Hello(spoke.hello.clone())).await;
    stream.wait_error().await?;
    let hold = hub.hold("a").await?;
    ensure!(hold == "the spoke is not connected; it last reported: Unauthorized", "{hold}");

    let mut stream = spoke.connect(&hub).await?;
    hub.commit("web/web.yaml", &tests_wire::hub::config_map("web", "returned"))?;
    spoke.sync_until(&mut stream, |spoke| spoke.has_body_containing("returned")).await?;
    drop(stream);
    poll_until("a plain outage", async || Ok(hub.hold("a").await? == "the spoke is not connected")).await
}
