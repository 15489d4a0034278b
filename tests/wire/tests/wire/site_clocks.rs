//! Tests real spokes whose clocks are days ahead or in 1970.

use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::wait_for;
use tests_wire::access::Cli;
use tests_wire::faults::{FaultConfig, Faults};
use tests_wire::link::sites::{LinkedHub, LinkedSite, Transport};

const DAY_MILLIS: i64 = 86_400_000;

fn clock(hub: &LinkedHub, name: &str, clock_millis: i64) -> Result<Faults> {
    let clock = Faults::new(hub.fleet.dir().join(format!("clock-{name}")))?;
    clock.set(FaultConfig { clock_millis, ..FaultConfig::default() })?;
    Ok(clock)
}

fn boot_in_1970(hub: &LinkedHub, site: &mut LinkedSite) -> Result<()> {
    let offset_millis = DAY_MILLIS - i64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    hub.restart(site, clock(hub, &site.name, offset_millis)?.environment()?)
}

fn restart_hub(hub: &mut LinkedHub, clock_millis: i64) -> Result<()> {
    hub.fleet.kill_hub();
    let environment = clock(hub, "hub", clock_millis)?.environment()?;
    hub.fleet.hub_env(environment);
    hub.fleet.start_hub()
}

fn skew_secs(hub: &LinkedHub, site: &str) -> Result<i64> {
    hub.fleet.cluster(site)?["clock_skew_secs"].as_i64().context("no clock_skew_secs")
}

#[test]
#[ignore = "slow end-to-end test"]
fn site_five_days_ahead_gets_its_release_without_renewing_and_the_hub_shows_the_skew() -> Result<()> {
    let hub = LinkedHub::start(&[])?;
    let mut site = hub.join("a", Transport::Tls, &[])?;
    hub.release("second", [&site])?;
    ensure!(skew_secs(&hub, "a")? == 0 && !hub.fleet.drover(&["explain", "a"])?.contains("clock"));

    let ahead = clock(&hub, "a", 5 * DAY_MILLIS)?;
    hub.restart(&mut site, ahead.environment()?)?;
    hub.release("third", [&site])?;
    let explained = hub.fleet.drover(&["explain", "a"])?;
    ensure!(explained.contains("the spoke's clock is 5d ahead of the hub's"), "{explained}");
    Cli::new(&hub.fleet, "context").expect("status", 0, "cluster a: the spoke's clock is 5d ahead of the hub's")?;
    ensure!(hub.fleet.status()?["clusters"][0]["clock_skew_secs"] == skew_secs(&hub, "a")?);

    // By this clock the hub's certificate has expired, but the running spoke knows the hub's time.
    ahead.set(FaultConfig { clock_millis: 400 * DAY_MILLIS, ..FaultConfig::default() })?;
    wait_for("the new skew", || Ok(skew_secs(&hub, "a")? > 399 * DAY_MILLIS / 1_000))?;
    hub.release("fourth", [&site])?;
    ahead.set(FaultConfig::default())?;
    wait_for("the skew is gone", || Ok(skew_secs(&hub, "a")? == 0 && hub.fleet.cluster("a")?["connected"] == true))?;
    let log = hub.fleet.spoke_log("a");
    ensure!(log.contains("clock is 5d ahead") && !log.contains("renewed"), "{log}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn site_in_1970_gets_its_release_over_both_transports() -> Result<()> {
    let hub = LinkedHub::start(&[])?;
    let mut sites = [hub.join("tls", Transport::Tls, &[])?, hub.join("wss", Transport::WebSocket, &[])?];
    hub.release("second", &sites)?;
    sites.iter_mut().try_for_each(|site| boot_in_1970(&hub, site))?;
    hub.release("third", &sites)?;
    for site in &sites {
        ensure!(skew_secs(&hub, &site.name)? < -50 * 365 * DAY_MILLIS / 1_000);
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn site_in_1970_refuses_a_certificate_that_expired_before_its_own_began() -> Result<()> {
    let mut hub = LinkedHub::start(&[])?;
    let mut site = hub.join("a", Transport::Tls, &[])?;
    hub.release("second", [&site])?;
    site.spoke.kill();
    restart_hub(&mut hub, -30 * DAY_MILLIS)?;
    boot_in_1970(&hub, &mut site)?;
    wait_for("the refusal", || Ok(hub.fleet.spoke_log("a").contains("invalid peer certificate: certificate expired")))?;
    restart_hub(&mut hub, 0)?;
    hub.release("third", [&site])
}

#[test]
#[ignore = "slow end-to-end test"]
fn certificate_from_a_hub_whose_clock_was_ahead_locks_no_site_out() -> Result<()> {
    let mut hub = LinkedHub::start(&[])?;
    let mut site = hub.join("a", Transport::Tls, &[])?;
    hub.release("second", [&site])?;
    restart_hub(&mut hub, 100 * DAY_MILLIS)?;
    let is_reported = |line: &str| line.contains("this machine's clock is 100d behind");
    wait_for("a connection with a new certificate", || Ok(hub.fleet.spoke_log("a").lines().any(is_reported)))?;
    site.spoke.kill();
    restart_hub(&mut hub, 0)?;
    hub.restart(&mut site, [])?;
    hub.release("third", [&site])
}
