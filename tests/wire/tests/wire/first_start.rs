//! Kills a hub after each write of its first start, and checks that the next start has all its stores.

use std::os::unix::process::ExitStatusExt as _;

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::{self, Fleet};
use tests_tools::process::{self, Process};
use tests_wire::faults::kill_after;
use tests_wire::hub::{DECLARATIONS, config_map};

#[test]
#[ignore = "slow end-to-end test"]
fn interrupted_init_is_never_taken_for_a_hub_or_for_foreign_files() -> Result<()> {
    let fleet = Fleet::new()?;
    for writes in 1.. {
        let init = || {
            let mut command = fleet.command("drover-hub");
            command
                .args(["init", "--advertise", "127.0.0.1:0", "--dir"])
                .arg(fleet.dir().join(format!("init-{writes}")));
            command
        };
        let mut killed = init();
        killed.envs(kill_after(writes)?);
        if process::output(killed)?.status.success() {
            ensure!(writes > 10, "init ended after {writes} writes");
            break;
        }
        let error = fleet::run(init()).unwrap_err().to_string();
        let is_complete = fleet.dir().join(format!("init-{writes}/hub.json")).exists();
        ensure!(
            error.contains(if is_complete { "already" } else { "partly initialized" }),
            "after {writes} writes: {error}"
        );
    }
    Ok(())
}

/// `make test-system` leaves out most writes to files that exist already, which are redb's own transactions.
#[test]
#[ignore = "slow end-to-end test"]
fn hub_starts_and_records_history_after_a_kill_at_any_write() -> Result<()> {
    let stride = tests_tools::quick_or_full(4, 1);
    let (mut writes, mut with_history) = (1, 0);
    while with_history < 20 / stride {
        let mut fleet = Fleet::new()?;
        fleet.repo.write("drover.yaml", DECLARATIONS)?;
        fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
        let commit = fleet.repo.commit("first")?;
        let mut run = fleet.command("drover-hub");
        run.args(["run", "--listen", "127.0.0.1:0", "--ref", "main", "--dir"]).arg(fleet.hub_dir());
        run.arg("--source").arg(fleet.repo.dir()).envs(kill_after(writes)?);
        let mut hub = Process::start("killed", run, &fleet.dir().join("killed.log"))?;
        fleet::wait_for("the kill", || Ok(hub.exit_status()?.is_some_and(|status| status.signal() == Some(9))))?;
        drop(hub);
        let exists = |name: &str| fleet.hub_dir().join(name).exists();
        let is_creating = exists("history.redb.new") || exists("bodies/bodies.redb.new");
        with_history += usize::from(exists("history.redb"));

        let mut check = || {
            fleet.start_hub()?;
            fleet.wait("the commit is read", |status| status["sources"][0]["commit"] == *commit)?;
            fleet.drover(&["get", "events"])
        };
        check().with_context(|| format!("after {writes} writes"))?;
        writes += if is_creating { 1 } else { stride };
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn damaged_history_is_not_reported_as_an_unreachable_hub() -> Result<()> {
    let mut fleet = Fleet::new()?;
    std::fs::write(fleet.hub_dir().join("history.redb"), "something else")?;
    fleet.repo.write("drover.yaml", DECLARATIONS)?;
    fleet.repo.commit("first")?;
    fleet.start_hub()?;
    let error = fleet.drover(&["get", "events"]).unwrap_err().to_string();
    ensure!(error.contains("history.redb") && !error.contains("cannot reach"), "{error}");
    Ok(())
}
