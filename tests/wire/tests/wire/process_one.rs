//! Runs the hub and the spoke as process 1 of a PID namespace, as a container does.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::{Fleet, wait_for};
use tests_tools::process::Process;
use tests_tools::sys;

/// The shell that becomes the program leaves it a child that it knows nothing of, like an orphan.
const WITH_ORPHAN: &str = "sleep 600 & exec \"$@\"";

struct Container {
    unshare: Process,
    first: u32,
    program: u32,
    orphan: u32,
}

impl Container {
    fn start(fleet: &Fleet, name: &str, arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command.args(["sh", "-c", WITH_ORPHAN, "sh"]).arg(fleet.command(name).get_program()).args(arguments);
        command.current_dir(fleet.dir());
        let mut unshare = Process::start(name, command, &fleet.dir().join(format!("{name}.log")))?;
        let mut found = None;
        wait_for("process 1 to start the program", || {
            ensure!(unshare.exit_status()?.is_none(), "{}", fs::read_to_string(unshare.log())?);
            let Some(first) = child(unshare.pid(), name) else { return Ok(false) };
            found = child(first, name).zip(child(first, "sleep")).map(|children| (first, children));
            Ok(found.is_some())
        })?;
        let (first, (program, orphan)) = found.context("no processes")?;
        Ok(Self { unshare, first, program, orphan })
    }

    /// Also sends a signal that process 1 has always ignored.
    fn ensure_reaps(&mut self) -> Result<()> {
        sys::send_signal(self.first, libc::SIGHUP)?;
        sys::send_signal(self.orphan, libc::SIGKILL)?;
        wait_for("the orphan to be reaped", || Ok(!Path::new(&format!("/proc/{}", self.orphan)).exists()))?;
        ensure!(self.unshare.exit_status()?.is_none(), "the container has ended");
        Ok(())
    }

    fn exit_code(mut self) -> Result<Option<i32>> {
        wait_for("the container to end", || Ok(self.unshare.exit_status()?.is_some()))?;
        Ok(self.unshare.exit_status()?.and_then(|status| status.code()))
    }
}

fn child(parent: u32, name: &str) -> Option<u32> {
    let is_named = |pid: &u32| fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|comm| comm.trim() == name);
    sys::children(parent).ok()?.into_iter().find(is_named)
}

#[test]
#[ignore = "needs unshare"]
fn hub_and_spoke_reap_orphans_and_stop_on_a_signal() -> Result<()> {
    let fleet = Fleet::new()?;
    let commit = fleet.repo.commit("first")?;
    let run = ["run", "--dir=hub", "--listen=127.0.0.1:0", "--source=source", "--ref=main"];
    let mut hub = Container::start(&fleet, "drover-hub", &run)?;
    // The fetch that finds it is a child whose exit status the hub needs.
    wait_for("the commit", || {
        Ok(fleet.drover(&["get", "sources", "-o", "json"]).is_ok_and(|text| text.contains(&commit)))
    })?;
    let token = fleet.drover(&["cluster", "join-token", "--cluster", "edge"])?;
    let mut spoke = Container::start(
        &fleet,
        "drover-spoke",
        &["--memory", "--dir=edge", "--cluster=edge", "--token", token.trim()],
    )?;
    wait_for("the spoke", || Ok(fleet.cluster("edge").is_ok_and(|cluster| cluster["connected"] == true)))?;

    hub.ensure_reaps()?;
    spoke.ensure_reaps()?;
    sys::send_signal(spoke.first, libc::SIGINT)?;
    sys::send_signal(hub.first, libc::SIGTERM)?;
    assert_eq!((spoke.exit_code()?, hub.exit_code()?), (Some(0), Some(0)));
    Ok(())
}

#[test]
#[ignore = "needs unshare"]
fn the_exit_code_is_that_of_the_program() -> Result<()> {
    let fleet = Fleet::new()?;
    // `restore` waits for its backup in this pipe.
    let mut mkfifo = Command::new("mkfifo");
    mkfifo.arg(fleet.dir().join("backup"));
    ensure!(mkfifo.status()?.success());
    let restore = || Container::start(&fleet, "drover-hub", &["restore", "backup", "--dir=new", "--advertise=hub:1"]);

    let mut killed = restore()?;
    killed.ensure_reaps()?;
    sys::send_signal(killed.program, libc::SIGKILL)?;
    assert_eq!(killed.exit_code()?, Some(137));

    let failed = restore()?;
    fs::write(fleet.dir().join("backup"), "no backup")?;
    assert_eq!(failed.exit_code()?, Some(1));
    Ok(())
}
