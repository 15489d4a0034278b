//! Tests that replicas form a hub from a shared secret, and that a lost disk never leads to a second hub.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use proto_model::token::JoinToken;
use serde_json::Value as Json;
use tests_tools::cluster::free_port;
use tests_tools::fleet::{self, Repo, wait_for};
use tests_tools::process::{self, Process};

const SECRET: &str = "0123456789abcdef0123456789abcdef\n";

/// Each replica has its own loopback address, so no other test can take its ports.
pub(crate) struct Replicas {
    /// Without one, replica 1 stands in for it.
    pub(crate) load_balancer: Option<String>,
    ports: [u16; 2],
    repo: Repo,
    dir: tempfile::TempDir,
}

impl Replicas {
    pub(crate) fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let repo = Repo::new(dir.path().join("source"))?;
        repo.write("rollout.drover.yaml", fleet::AT_ONCE)?;
        repo.commit("first")?;
        fs::write(dir.path().join("secret"), SECRET)?;
        let port = free_port()?;
        Ok(Self { load_balancer: None, ports: [port, port ^ 1], repo, dir })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn address(&self, index: usize, port: usize) -> String {
        let [_, _, high, low] = std::process::id().to_be_bytes();
        format!("127.{}.{low}.{}:{}", high | 1, index + 1, self.ports[port])
    }

    fn command(&self, subcommand: &str, index: usize) -> Result<Command> {
        let mut command = Command::new(fleet::program("drover-hub")?);
        command.current_dir(self.dir.path()).args([subcommand, &format!("--dir=hub-{index}")]);
        command.arg(format!("--peer-address={}", self.address(index, 0)));
        Ok(command)
    }

    pub(crate) fn bootstrap(&self, index: usize, secret: &str) -> Result<Command> {
        let mut command = self.command("bootstrap", index)?;
        command.args(["--peers", &[0, 1, 2].map(|peer| self.address(peer, 1)).join(",")]);
        command.args(["--index", &index.to_string(), "--listen", &self.address(index, 1), "--secret-file", secret]);
        command.args(["--advertise", &self.load_balancer.clone().unwrap_or_else(|| self.address(1, 0))]);
        Ok(command)
    }

    pub(crate) fn start(&self, name: &str, command: Command) -> Result<Process> {
        Process::start(name, command, &self.path(&format!("{name}.log")))
    }

    fn run(&self, index: usize) -> Result<Process> {
        let mut command = self.command("run", index)?;
        command.args(["--listen", &self.address(index, 0), "--bootstrap-listen", &self.address(index, 1)]);
        command.args(["--bootstrap-secret-file=secret", "--rebalance-after=1s", "--source"]).arg(self.repo.dir());
        self.start(&format!("hub-{index}"), command)
    }

    /// Starts the replica once its bootstrap has succeeded.
    pub(crate) fn run_after(&self, index: usize, mut bootstrap: Process) -> Result<Process> {
        let waited = wait_for("the bootstrap to end", || Ok(bootstrap.exit_status()?.is_some()));
        let log = fs::read_to_string(bootstrap.log())?;
        ensure!(waited.is_ok() && bootstrap.exit_status()?.is_some_and(|status| status.success()), "{log}");
        self.run(index)
    }

    pub(crate) fn cli(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(fleet::program("drover")?);
        command.current_dir(self.dir.path()).env("XDG_CACHE_HOME", self.path("cache"));
        command.arg("--context=context.json").args(arguments);
        fleet::run(command)
    }

    fn drover(&self, arguments: &[&str]) -> Result<Json> {
        Ok(serde_json::from_str(&self.cli(&[arguments, &["-o", "json"]].concat())?)?)
    }

    /// Waits for three reachable voters at their peer addresses, and returns their ids.
    pub(crate) fn voters(&self) -> Result<BTreeSet<String>> {
        let expected: BTreeSet<String> = (0..3).map(|index| self.address(index, 0)).collect();
        let mut last = Ok(Json::Null);
        let field = |status: &Json, name: &str| -> BTreeSet<String> {
            let all = status["replicas"].as_array().into_iter().flatten();
            all.filter(|one| one["role"] != "learner").filter_map(|one| Some(one[name].as_str()?.to_owned())).collect()
        };
        let waited = wait_for("three voters", || {
            last = self.drover(&["hub", "status"]);
            Ok(last.as_ref().is_ok_and(|status| field(status, "address") == expected))
        });
        waited.with_context(|| format!("{last:?}"))?;
        Ok(field(&last?, "replica"))
    }
}

fn wait_for_log(process: &Process, text: &str) -> Result<()> {
    wait_for(text, || Ok(fs::read_to_string(process.log())?.contains(text)))
}

#[test]
#[ignore = "slow end-to-end test"]
fn replicas_form_a_hub_and_replace_lost_disks() -> Result<()> {
    let all = Replicas::new()?;
    let first = all.start("first", all.bootstrap(0, "secret")?)?;
    let second = all.start("second", all.bootstrap(1, "secret")?)?;
    fs::write(all.path("other"), SECRET.to_uppercase())?;
    let stranger = all.start("stranger", all.bootstrap(2, "other")?)?;
    wait_for_log(&first, &format!("{} has a different bootstrap secret", all.address(2, 1)))?;
    ensure!(!all.path("hub-0").exists(), "a hub was created before every replica had answered");
    drop(stranger);

    // The third replica's first attempt to join was interrupted.
    fs::create_dir_all(all.path("hub-2/raft"))?;
    fs::write(all.path("hub-2/init.unfinished"), "")?;
    let third = all.start("third", all.bootstrap(2, "secret")?)?;
    let hubs = [all.run_after(0, first)?, all.run_after(1, second)?, all.run_after(2, third)?];
    fs::copy(all.path("hub-0/admin.context.json"), all.path("context.json"))?;
    let before = all.voters()?;

    // Spokes are given only the advertised address, once every replica has announced its own.
    wait_for("a token without peer addresses", || {
        let Ok(token) = all.drover(&["cluster", "join-token", "--cluster", "edge"]) else { return Ok(false) };
        Ok(JoinToken::parse(token["token"].as_str().context("no token")?)?.addresses == [all.address(1, 0)])
    })?;

    // The replica that created the hub loses its disk while the others are down.
    drop(hubs);
    fs::remove_dir_all(all.path("hub-0"))?;
    let again = all.start("again", all.bootstrap(0, "secret")?)?;
    wait_for_log(&again, "waiting for the other replicas")?;
    let restart = |index| all.run_after(index, all.start("restart", all.bootstrap(index, "secret")?)?);
    let hubs = [restart(1)?, restart(2)?, all.run_after(0, again)?];
    let after = all.voters()?;
    assert_eq!(after.intersection(&before).count(), 2, "{before:?} became {after:?}");
    wait_for("the removal in the audit log", || {
        Ok(all.drover(&["get", "audit"]).is_ok_and(|audit| audit.to_string().contains("lost its data")))
    })?;

    // Every disk is lost, and the replicas wait for a backup.
    fleet::wait_for_value("a backup", || Ok(all.cli(&["hub", "backup", "--unencrypted", "backup"])), Result::is_ok)??;
    drop(hubs);
    let wait = |index| {
        fs::remove_dir_all(all.path(&format!("hub-{index}")))?;
        let mut command = all.bootstrap(index, "secret")?;
        command.arg("--no-create");
        all.start(&format!("waiting-{index}"), command)
    };
    let (first, second, third) = (wait(0)?, wait(1)?, wait(2)?);
    wait_for_log(&first, "waiting for `drover-hub restore`")?;
    let mut restore = Command::new(fleet::program("drover-hub")?);
    restore.current_dir(all.path("")).args(["restore", "backup", "--dir=hub-0", "--advertise", "old.example.com:1"]);
    fleet::run(restore)?;
    let _hubs = [all.run_after(0, first)?, all.run_after(1, second)?, all.run_after(2, third)?];
    // The old context works only with the same hub.
    assert!(all.voters()?.is_disjoint(&after));
    ensure!(!fs::read_to_string(all.path("hub-0/hub.json"))?.contains("old.example.com"));
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn bootstrap_refuses_a_short_secret_and_keeps_foreign_files() -> Result<()> {
    let all = Replicas::new()?;
    fs::write(all.path("short"), "password")?;
    fs::create_dir(all.path("hub-0"))?;
    fs::write(all.path("hub-0/notes"), "mine")?;
    for (index, secret, expected) in
        [(0, "short", "shorter than 32 bytes"), (0, "secret", "is not empty"), (3, "secret", "--peers has 3")]
    {
        let output = process::output(all.bootstrap(index, secret)?)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(expected) && !errors.contains("password"), "{errors}");
    }
    assert_eq!(fs::read_to_string(all.path("hub-0/notes"))?, "mine");
    Ok(())
}
