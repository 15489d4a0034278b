//! Tests that neither end pings a spoke with a long `--keepalive` early.

use anyhow::{Result, ensure};
use tests_tools::fleet::wait_for;
use tests_wire::link::sites::{LinkedHub, Transport};

#[test]
#[ignore = "slow end-to-end test"]
fn idle_site_with_a_long_keepalive_is_silent_and_still_gets_releases() -> Result<()> {
    let hub = LinkedHub::start(&["--keepalive=1s"])?;
    let usual = hub.join("usual", Transport::Tls, &[])?;
    let metered = [
        hub.join("tls", Transport::Tls, &["--keepalive=10m"])?,
        hub.join("wss", Transport::WebSocket, &["--keepalive=10m"])?,
    ];
    hub.release("second", metered.iter().chain([&usual]))?;
    // The hub's pings of the other site measure the time. Each has an answer, and they are at least 0.6 s apart.
    let wait_pings = |count: u64| {
        let goal = usual.link.traffic().segments + 2 * count;
        wait_for("the hub pings the other site", || Ok(usual.link.traffic().segments >= goal))
    };
    let segments = || metered.each_ref().map(|site| site.link.traffic().segments);
    wait_pings(10)?;
    let before = segments();
    // Longer than a spoke's own usual interval.
    wait_pings(50)?;
    assert_eq!(segments(), before);

    hub.release("third", &metered)?;
    for site in &metered {
        ensure!(site.link.traffic().connections == 2, "{} connected again after it had joined", site.name);
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn site_that_goes_silent_in_its_soak_is_noticed_before_its_next_ping() -> Result<()> {
    let hub = LinkedHub::start(&[])?;
    let site = hub.join("store", Transport::Tls, &["--keepalive=10m"])?;
    let later = hub.join("later", Transport::Tls, &[])?;
    hub.release("second", [&site, &later])?;
    let policy = "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\n\
                  spec: {waves: [{soak: 5m, selector: {matchLabels: {site: store}}}, {}]}\n";
    hub.fleet.repo.write("rollout.drover.yaml", policy)?;
    hub.release("third", [&site])?;
    let mut stop = std::process::Command::new("kill");
    stop.args(["-STOP", &site.spoke.pid().to_string()]);
    tests_tools::fleet::run(stop)?;
    wait_for("the hub notices", || Ok(hub.fleet.cluster("store")?["connected"] == false))
}
