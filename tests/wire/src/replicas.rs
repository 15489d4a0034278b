//! Runs a hub with several replica processes on a fresh Git repository.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, WAIT, run, wait_for, wait_for_value};
use tests_tools::process::{self, Process};
use tests_tools::{prometheus, sys};

use crate::faults::{FaultConfig, Faults};
use crate::history::History;
use crate::network::Network;

/// The first replica is the hub of [`Fleet`]; the others join it.
pub struct Replicas {
    /// The repository, the first replica and the spokes.
    pub fleet: Fleet,
    others: BTreeMap<usize, Process>,
    starts: usize,
    args: Vec<String>,
    injector: Option<FaultInjector>,
}

/// Injects network partitions, disk faults and clock faults into replicas.
#[derive(Default)]
pub struct FaultInjector {
    pub network: Network,
    faults: BTreeMap<usize, Faults>,
}

impl FaultInjector {
    /// Replaces the disk and clock faults of one replica.
    pub fn set(&self, number: usize, config: FaultConfig) -> Result<()> {
        self.faults.get(&number).context("no such replica")?.set(config)
    }

    fn environment(&mut self, number: usize, dir: &Path) -> Result<[(String, String); 2]> {
        if let Some(faults) = self.faults.get(&number) {
            return faults.environment();
        }
        let faults = Faults::new(dir.join(format!("faults-{number}")))?;
        self.faults.entry(number).or_insert(faults).environment()
    }
}

impl Replicas {
    /// Starts `count` voting replicas on a repository with these files.
    pub fn start(count: usize, files: &[(&str, &str)]) -> Result<Self> {
        Self::start_with(count, files, &[])
    }

    /// Like [`Self::start`], with extra arguments for every replica.
    pub fn start_with(count: usize, files: &[(&str, &str)], args: &[&str]) -> Result<Self> {
        Self::launch(Fleet::new()?, None, count, files, args)
    }

    /// Like [`Self::start`], for a fleet that is configured but not started.
    pub fn start_in(fleet: Fleet, count: usize, args: &[&str]) -> Result<Self> {
        Self::launch(fleet, None, count, &[], args)
    }

    /// Like [`Self::start`], with fault injection enabled. Needs a C compiler.
    pub fn start_with_faults(count: usize, files: &[(&str, &str)]) -> Result<Self> {
        Self::start_with_faults_and_args(count, files, &[])
    }

    pub fn start_with_faults_and_args(count: usize, files: &[(&str, &str)], args: &[&str]) -> Result<Self> {
        let mut injector = FaultInjector::default();
        let mut fleet = Fleet::with_address(|dir| injector.network.open(1, dir))?;
        fleet.hub_env(injector.environment(1, fleet.dir())?);
        Self::launch(fleet, Some(injector), count, files, args)
    }

    fn launch(
        mut fleet: Fleet,
        injector: Option<FaultInjector>,
        count: usize,
        files: &[(&str, &str)],
        args: &[&str],
    ) -> Result<Self> {
        fleet.hub_args(args);
        for (path, text) in files {
            fleet.repo.write(path, text)?;
        }
        fleet.repo.commit("first")?;
        fleet.start_hub()?;
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let mut hub = Self { fleet, others: BTreeMap::new(), starts: 0, args, injector };
        for number in 2..=count {
            hub.join(number)?;
        }
        hub.wait_for("all replicas vote", |replicas| {
            replicas.len() == count && replicas.iter().all(|replica| replica["role"] != "learner")
        })?;
        hub.update_context_addresses()?;
        Ok(hub)
    }

    #[must_use]
    pub fn dir(&self, number: usize) -> PathBuf {
        if number == 1 { self.fleet.hub_dir() } else { self.fleet.dir().join(format!("replica-{number}")) }
    }

    /// Adds a replica and starts it.
    pub fn join(&mut self, number: usize) -> Result<()> {
        let token = self.fleet.drover(&["hub", "add"])?;
        self.join_with(number, token.trim())?;
        self.start_replica(number)
    }

    /// Adds two replicas to a single one and kills that. Waits until the spoke, which must be connected, has failed over.
    pub fn grow_and_fail_over(&mut self, cluster: &str) -> Result<()> {
        self.join(2)?;
        self.join(3)?;
        let members = self.wait_for("all replicas vote", |replicas| {
            replicas.len() == 3 && replicas.iter().all(|replica| replica["role"] != "learner")
        })?;
        self.update_context_addresses()?;
        self.wait_converged()?;
        wait_for("the spoke has stored all addresses", || {
            let stored = std::fs::read_to_string(self.fleet.spoke_dir(cluster).join("enrolment.json"))?;
            Ok(members.iter().all(|replica| stored.contains(&replica["address"].to_string())))
        })?;
        ensure!(self.logs().matches("spoke connected").count() == 1, "the spoke reconnected:\n{}", self.logs());
        self.kill(1);
        wait_for("the spoke fails over", || {
            Ok([2, 3].iter().any(|number| self.log(*number).contains("spoke connected")))
        })
    }

    /// Initializes the data directory of a new replica from a replica token.
    pub fn join_with(&mut self, number: usize, token: &str) -> Result<()> {
        self.join_on_port(number, token, "0")
    }

    fn join_on_port(&mut self, number: usize, token: &str, port: &str) -> Result<()> {
        let dir = self.dir(number);
        let address = match &mut self.injector {
            Some(injector) => injector.network.open(number, &dir)?,
            None => format!("127.0.0.1:{port}"),
        };
        let mut join = self.fleet.command("drover-hub");
        join.args(["join", "--advertise", &address, "--dir"]).arg(dir);
        run({
            join.env("DROVER_REPLICA_TOKEN", token);
            join
        })?;
        tests_tools::ports::reserve_recorded(&self.dir(number).join("port"))
    }

    /// Starts or restarts a replica.
    pub fn start_replica(&mut self, number: usize) -> Result<()> {
        if number == 1 {
            self.others.remove(&1);
            return self.fleet.start_hub();
        }
        let mut command = self.fleet.command("drover-hub");
        command
            .args(["run", "--listen", "127.0.0.1:0", "--ref", "main", "--print-ready", "--dir"])
            .arg(self.dir(number));
        command.arg("--source").arg(self.fleet.repo.dir()).args(&self.args);
        if let Some(injector) = &mut self.injector {
            command.envs(injector.environment(number, self.fleet.dir())?);
        }
        self.start_process(number, command)
    }

    /// Runs `command` as this replica.
    pub fn start_process(&mut self, number: usize, command: Command) -> Result<()> {
        self.starts += 1;
        let log = self.fleet.dir().join(format!("replica-{number}-{}.log", self.starts));
        self.others.insert(number, Process::start(&format!("replica-{number}"), command, &log)?);
        Ok(())
    }

    /// Writes an unencrypted backup into the fleet's folder.
    pub fn back_up(&self, name: &str) -> Result<()> {
        let path = self.fleet.dir().join(name).display().to_string();
        // The CLI of an earlier release has no such flag.
        let flag =
            self.fleet.drover(&["hub", "backup", "--help"])?.contains("--unencrypted").then_some("--unencrypted");
        self.fleet.drover(&Vec::from_iter(["hub", "backup", &path].into_iter().chain(flag))).map(drop)
    }

    /// Destroys three replicas, restores the first from a backup, and adds the others again on their ports.
    pub fn restore_all(&mut self, backup: &Path) -> Result<()> {
        self.start_restore(backup)?;
        self.wait_for("all replicas vote", |all| all.len() == 3 && all.iter().all(|one| one["role"] != "learner"))?;
        self.update_context_addresses()
    }

    /// Like [`Self::restore_all`], without waiting for the new replicas to catch up.
    pub fn start_restore(&mut self, backup: &Path) -> Result<()> {
        let mut ports = Vec::new();
        for number in 1..=3 {
            self.kill(number);
            ports.push(std::fs::read_to_string(self.dir(number).join("port"))?);
            std::fs::remove_dir_all(self.dir(number))?;
        }
        let proxy = self.injector.as_ref().and_then(|injector| injector.network.address(1));
        let address = proxy.unwrap_or_else(|| format!("127.0.0.1:{}", ports[0]));
        let mut restore = self.fleet.command("drover");
        restore.args(["hub", "restore", "--advertise", &address, "--dir"]).arg(self.dir(1)).arg(backup);
        restore.env("DROVER_CONTEXT", self.fleet.context());
        run(restore)?;
        for (number, port) in (1..).zip(ports) {
            if number > 1 {
                let token =
                    wait_for_value("a replica token", || Ok(self.fleet.drover(&["hub", "add"])), Result::is_ok)??;
                self.join_on_port(number, token.trim(), &port)?;
            }
            std::fs::write(self.dir(number).join("port"), port)?;
            self.start_replica(number)?;
        }
        Ok(())
    }

    /// The exit code of `drover`, and its stdout or else its stderr.
    pub fn try_drover(&self, line: &str) -> Result<(i32, String)> {
        let mut command = self.fleet.command("drover");
        command.args(line.split(' ')).env("DROVER_CONTEXT", self.fleet.context());
        let output = process::output(command)?;
        let text = if output.stdout.is_empty() { output.stderr } else { output.stdout };
        Ok((output.status.code().context("drover was killed")?, String::from_utf8(text)?))
    }

    /// Kills a replica with SIGKILL.
    pub fn kill(&mut self, number: usize) {
        if number == 1 {
            self.fleet.kill_hub();
        }
        self.others.remove(&number);
    }

    /// Stops a replica with SIGTERM and waits until it has exited.
    pub fn stop(&mut self, number: usize) -> Result<()> {
        sys::send_signal(self.pid(number)?, libc::SIGTERM)?;
        wait_for("the replica to stop", || Ok(!self.is_running(number)?))
    }

    /// The number of terms that have had a leader.
    #[must_use]
    pub fn elections(&self) -> usize {
        self.logs().matches("became leader").count()
    }

    /// The number of missed bodies that replicas have fetched from each other.
    #[must_use]
    pub fn bodies_fetched(&self) -> usize {
        let logs = self.logs();
        let lines = logs.lines().filter(|line| line.contains("fetched bodies from other replicas"));
        lines.filter_map(|line| line.split("bodies=").nth(1)?.split_whitespace().next()?.parse::<usize>().ok()).sum()
    }

    /// Fails unless the replicas were started with fault injection.
    pub fn fault_injector(&self) -> Result<&FaultInjector> {
        self.injector.as_ref().context("these replicas were started without fault injection")
    }

    pub fn pid(&self, number: usize) -> Result<u32> {
        let pid = self.others.get(&number).map(Process::pid).or(self.fleet.hub_pid().filter(|_| number == 1));
        pid.with_context(|| format!("replica {number} is not running"))
    }

    /// Checks that the replicas converge, each acknowledged write is in the audit log once, and every spoke's history
    /// is valid.
    ///
    /// `written` lists the `--reason` of each write, and `deletes` the objects that may be deleted.
    pub fn check_consistency(&self, written: &[String], clusters: &[&str], deletes: &[&str]) -> Result<()> {
        self.wait_converged()?;
        let audit: Json = serde_json::from_str(&self.fleet.drover(&["get", "audit", "-o", "json"])?)?;
        let lines = audit["audit"].as_array().cloned().unwrap_or_default();
        for description in written {
            let count = lines.iter().filter(|line| line["reason"] == description.as_str()).count();
            ensure!(count == 1, "{description} appears {count} times in the audit log");
        }
        for cluster in clusters {
            let history = History::read(&self.fleet.spoke_log(cluster))?;
            history.check(deletes).with_context(|| format!("the history of {cluster}"))?;
        }
        let logs = self.logs();
        for phrase in ["rejected a delta", "quarantined", "a bug in drover-hub", "panicked"] {
            let line = logs.lines().find(|line| line.contains(phrase));
            ensure!(line.is_none(), "unexpected log line: {}", line.unwrap_or_default());
        }
        Ok(())
    }

    /// The log of a running replica since its last start.
    #[must_use]
    pub fn log(&self, number: usize) -> String {
        if number == 1 && !self.others.contains_key(&1) {
            return self.fleet.hub_log();
        }
        self.others.get(&number).and_then(|process| std::fs::read_to_string(process.log()).ok()).unwrap_or_default()
    }

    /// Waits until `/readyz` answers 200, as Kubernetes does during a rolling update. The replica needs `--metrics`.
    pub fn wait_ready(&self, number: usize) -> Result<()> {
        let line = || self.log(number).lines().find(|line| line.contains("\"ready\":true")).map(str::to_owned);
        let line = wait_for_value("the replica to start", || Ok(line()), Option::is_some)?;
        let started: Json = serde_json::from_str(&line.unwrap_or_default())?;
        let url = format!("http://{}/readyz", started["metrics"].as_str().context("the replica has no --metrics")?);
        wait_for(&format!("replica {number} to be ready"), || Ok(prometheus::get(&url)?.0 == 200))
    }

    /// The concatenated logs of all processes, across restarts.
    #[must_use]
    pub fn logs(&self) -> String {
        let files = std::fs::read_dir(self.fleet.dir()).into_iter().flatten().flatten();
        let logs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
        logs.filter_map(|file| std::fs::read_to_string(file.path()).ok()).collect()
    }

    pub fn is_running(&mut self, number: usize) -> Result<bool> {
        match self.others.get_mut(&number) {
            Some(process) => Ok(process.exit_status()?.is_none()),
            None => Ok(number == 1 && self.fleet.is_hub_running()?),
        }
    }

    /// The replicas listed by `drover hub status -o json`.
    pub fn members(&self) -> Result<Vec<Json>> {
        let mut command = self.fleet.command("drover");
        command.args(["hub", "status", "-o", "json"]).env("DROVER_CONTEXT", self.fleet.context());
        let output = process::output(command)?;
        let text = String::from_utf8_lossy(&output.stdout);
        let response: Json =
            serde_json::from_str(&text).context(String::from_utf8_lossy(&output.stderr).into_owned())?;
        let mut replicas = response["replicas"].as_array().cloned().unwrap_or_default();
        // The upgrade tests also run the CLI of 0.1.0, which has other names for these.
        for replica in replicas.iter_mut().filter(|replica| replica.get("reachable").is_none()) {
            replica["reachable"] = replica["answers"].take();
            replica["applied_index"] = replica["entry"].take();
        }
        Ok(replicas)
    }

    /// Waits until the list of replicas matches.
    pub fn wait_for(&self, description: &str, predicate: impl Fn(&[Json]) -> bool) -> Result<Vec<Json>> {
        let deadline = Instant::now() + WAIT;
        loop {
            let members = self.members();
            if let Ok(members) = members.as_ref().map(Vec::clone)
                && predicate(&members)
            {
                return Ok(members);
            }
            ensure!(Instant::now() < deadline, "timed out waiting for: {description}\n{members:#?}");
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }

    /// Waits until `drover status -o json` matches on every replica. They learn of each other's spokes with a delay.
    pub fn wait_on_each(&self, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<()> {
        let mut context: Json = serde_json::from_str(&std::fs::read_to_string(self.fleet.context())?)?;
        let file = self.fleet.dir().join("one-replica.json");
        // The copy has the same private mode.
        std::fs::copy(self.fleet.context(), &file)?;
        for replica in self.members()? {
            context["addresses"] = vec![replica["address"].clone()].into();
            std::fs::write(&file, context.to_string())?;
            wait_for(description, || {
                let mut command = self.fleet.command("drover");
                command.args(["status", "-o", "json"]).env("DROVER_CONTEXT", &file);
                Ok(predicate(&serde_json::from_str(&run(command)?)?))
            })?;
        }
        Ok(())
    }

    /// Waits until all replicas respond and have applied the same entries.
    pub fn wait_converged(&self) -> Result<()> {
        let entry = |replica: &Json| replica["applied_index"].as_u64().filter(|_| replica["reachable"] == true);
        let is_converged = |replicas: &[Json]| {
            let first = replicas.first().and_then(entry);
            first.is_some() && replicas.iter().all(|replica| entry(replica) == first)
        };
        self.wait_for("all replicas have applied the same entries", is_converged).map(drop)
    }

    /// Waits for a leader and returns its replica number.
    pub fn leader(&self) -> Result<usize> {
        let is_leader = |replica: &Json| replica["role"] == "leader" && replica["reachable"] == true;
        let members = self.wait_for("a leader is elected", |replicas| replicas.iter().any(is_leader))?;
        let address = members
            .iter()
            .find(|replica| is_leader(replica))
            .and_then(|replica| replica["address"].as_str())
            .unwrap_or_default();
        if let Some(number) = self.injector.as_ref().and_then(|injector| injector.network.replica(address)) {
            return Ok(number);
        }
        let port = address.split(',').next().unwrap_or_default().rsplit(':').next().unwrap_or_default().to_owned();
        let has_port =
            |number: &usize| std::fs::read_to_string(self.dir(*number).join("port")).is_ok_and(|stored| stored == port);
        (1..=9).find(has_port).with_context(|| format!("no replica has the address {address}"))
    }

    /// Writes the addresses of all replicas into the administrator's context.
    pub fn update_context_addresses(&self) -> Result<()> {
        let members = self.members()?;
        let addresses: Vec<&str> =
            members.iter().filter_map(|replica| replica["address"].as_str()?.split(',').next()).collect();
        let mut context: Json = serde_json::from_str(&std::fs::read_to_string(self.fleet.context())?)?;
        context["addresses"] = addresses.into();
        Ok(std::fs::write(self.fleet.context(), context.to_string())?)
    }
}
