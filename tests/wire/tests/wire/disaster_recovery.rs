//! Follows `docs/guides/disaster-recovery.md`, and carries on.

use anyhow::{Result, ensure};
use tests_tools::fleet::{self, Backend, Fleet};
use tests_wire::drill::Drill;
use tests_wire::faults::{FaultConfig, Faults};

#[test]
#[ignore = "slow end-to-end test"]
fn restored_hub_takes_backups_fails_over_and_can_be_restored_again() -> Result<()> {
    let mut drill = Drill::start(Fleet::new()?)?;
    drill.back_up("monday")?;
    drill.deploy()?;
    drill.lose_everything_and_restore("monday")?;
    for number in 1..=3 {
        drill.deploy()?;
        drill.back_up(&format!("after-{number}"))?;
    }
    drill.hub.join(2)?;
    drill.hub.join(3)?;
    drill.wait_for_three_voters()?;
    drill.deploy()?;
    drill.back_up("friday")?;
    drill.hub.kill(drill.hub.leader()?);
    drill.deploy()?;
    drill.lose_everything_and_restore("friday")?;
    drill.deploy()?;
    drill.deploy()?;
    drill.back_up("last")
}

#[test]
#[ignore = "slow end-to-end test"]
fn status_names_a_replica_that_cannot_vote() -> Result<()> {
    let Drill { mut hub, .. } = Drill::start(Fleet::new()?)?;
    // Without the body store, the leader has nothing to give to a new replica.
    hub.kill(1);
    std::fs::remove_dir_all(hub.dir(1).join("bodies"))?;
    hub.fleet.follow(&hub.fleet.dir().join("no-repository").display().to_string());
    hub.start_replica(1)?;
    hub.join(2)?;
    hub.wait_for("the reason", |all| {
        all.iter().any(|one| one["not_voting_reason"].to_string().contains("lacks rendered content"))
    })?;
    ensure!(hub.fleet.drover(&["hub", "status"]).is_err(), "hub status exits 0");
    Ok(())
}

/// The hub moves on by some days, while the spoke's clock stands still.
#[test]
#[ignore = "slow end-to-end test"]
fn site_with_a_stopped_clock_renews_or_the_hub_says_why_not() -> Result<()> {
    let mut drill = Drill::start(Fleet::new()?)?;
    let clock = Faults::new(drill.hub.fleet.dir().join("clock"))?;
    let switch_off_until = |fleet: &mut Fleet, day: i64| {
        fleet.kill_spoke("a");
        fleet.kill_hub();
        clock.set(FaultConfig { clock_millis: day * 86_400_000, ..FaultConfig::default() })?;
        fleet.hub_env(clock.environment()?);
        fleet.start_hub()?;
        fleet.start_spoke("a")
    };
    switch_off_until(&mut drill.hub.fleet, 30)?;
    drill.deploy()?;

    let fleet = &mut drill.hub.fleet;
    switch_off_until(fleet, 230)?;
    fleet::wait_for("the reason", || {
        Ok(fleet.drover(&["explain", "a"])?.contains("too long ago for the hub to renew"))
    })?;
    fleet.kill_spoke("a");
    fleet.join("a", Backend::Memory)?;
    drill.deploy()
}
