//! A hub of several replicas, each a real process, over a fresh repository.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, WAIT, run};
use tests_tools::process::{self, Process};

use crate::faults::{Faults, Wrong};
use crate::history::History;
use crate::ways::Ways;

/// The first replica is the hub of [`Fleet`]; the others join it.
pub struct Replicas {
    /// The repository, the first replica and the spokes.
    pub fleet: Fleet,
    others: BTreeMap<usize, Process>,
    starts: usize,
    args: Vec<String>,
    frail: Option<Frail>,
}

/// What a test can do to replicas beside ending them.
#[derive(Default)]
pub struct Frail {
    /// The ways between them.
    pub ways: Ways,
    faults: BTreeMap<usize, Faults>,
}

impl Frail {
    /// What is wrong with the machine of a replica from now on.
    ///
    /// # Errors
    /// The disk.
    pub fn set(&self, number: usize, wrong: Wrong) -> Result<()> {
        self.faults.get(&number).context("no such replica")?.set(wrong)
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
    /// A hub of so many replicas that vote, over a repository with these files.
    ///
    /// # Errors
    /// A program is missing or fails.
    pub fn start(count: usize, files: &[(&str, &str)]) -> Result<Self> {
        Self::start_with(count, files, &[])
    }

    /// The same, with more arguments for each.
    ///
    /// # Errors
    /// A program is missing or fails.
    pub fn start_with(count: usize, files: &[(&str, &str)], args: &[&str]) -> Result<Self> {
        Self::begin_with(Fleet::new()?, None, count, files, args)
    }

    /// The same, for a fleet that was set up but not started.
    ///
    /// # Errors
    /// A program is missing or fails.
    pub fn start_in(fleet: Fleet, count: usize, args: &[&str]) -> Result<Self> {
        Self::begin_with(fleet, None, count, &[], args)
    }

    /// A hub whose replicas a test can cut off from each other, and whose disks and clocks it can spoil.
    ///
    /// # Errors
    /// A program is missing or fails, or there is no C compiler.
    pub fn start_frail(count: usize, files: &[(&str, &str)]) -> Result<Self> {
        let mut frail = Frail::default();
        let mut fleet = Fleet::found(|dir| frail.ways.open(1, dir))?;
        fleet.hub_env(frail.environment(1, fleet.dir())?);
        Self::begin_with(fleet, Some(frail), count, files, &[])
    }

    fn begin_with(
        mut fleet: Fleet,
        frail: Option<Frail>,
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
        let mut hub = Self { fleet, others: BTreeMap::new(), starts: 0, args, frail };
        for number in 2..=count {
            hub.join(number)?;
        }
        hub.wait_for("all replicas vote", |all| all.len() == count && all.iter().all(|one| one["role"] != "learner"))?;
        hub.name_all()?;
        Ok(hub)
    }

    /// The directory of a replica.
    #[must_use]
    pub fn dir(&self, number: usize) -> PathBuf {
        if number == 1 { self.fleet.hub_dir() } else { self.fleet.dir().join(format!("replica-{number}")) }
    }

    /// Makes a further replica, and starts it.
    ///
    /// # Errors
    /// The hub refuses, or a program fails.
    pub fn join(&mut self, number: usize) -> Result<()> {
        let token = self.fleet.drover(&["hub", "add"])?;
        self.join_with(number, token.trim())?;
        self.begin(number)
    }

    /// Makes the directory of a further replica with a token.
    ///
    /// # Errors
    /// The hub refuses, or a program fails.
    pub fn join_with(&mut self, number: usize, token: &str) -> Result<()> {
        let dir = self.dir(number);
        let address = match &mut self.frail {
            Some(frail) => frail.ways.open(number, &dir)?,
            None => "127.0.0.1:0".to_owned(),
        };
        let mut join = self.fleet.command("drover-hub");
        join.args(["join", "--advertise", &address, "--dir"]).arg(dir);
        run({
            join.env("DROVER_REPLICA_TOKEN", token);
            join
        })
        .map(drop)
    }

    /// Starts a replica, which may have run before.
    ///
    /// # Errors
    /// A program fails.
    pub fn begin(&mut self, number: usize) -> Result<()> {
        if number == 1 {
            return self.fleet.start_hub();
        }
        self.starts += 1;
        let log = self.fleet.dir().join(format!("replica-{number}-{}.log", self.starts));
        let mut command = self.fleet.command("drover-hub");
        command.args(["run", "--listen", "127.0.0.1:0", "--ref", "main", "--dir"]).arg(self.dir(number));
        command.arg("--source").arg(self.fleet.repo.dir()).args(&self.args);
        if let Some(frail) = &mut self.frail {
            command.envs(frail.environment(number, self.fleet.dir())?);
        }
        self.others.insert(number, Process::start(&format!("replica-{number}"), command, &log)?);
        Ok(())
    }

    /// Ends a replica with SIGKILL.
    pub fn kill(&mut self, number: usize) {
        if number == 1 {
            self.fleet.kill_hub();
        } else {
            self.others.remove(&number);
        }
    }

    /// What can be done to the replicas.
    ///
    /// # Errors
    /// They were not started for that.
    pub fn frail(&self) -> Result<&Frail> {
        self.frail.as_ref().context("these replicas are not frail")
    }

    /// Its process id.
    ///
    /// # Errors
    /// It does not run.
    pub fn pid(&self, number: usize) -> Result<u32> {
        let pid = if number == 1 { self.fleet.hub_pid() } else { self.others.get(&number).map(Process::pid) };
        pid.with_context(|| format!("replica {number} does not run"))
    }

    /// All replicas are level, each answered write is there once, and no spoke was told anything that was not so.
    /// `written`: the reasons of all writes. `deletes`: what somebody asked to be deleted.
    ///
    /// # Errors
    /// What was lost, or is not so.
    pub fn nothing_is_lost(&self, written: &[String], clusters: &[&str], deletes: &[&str]) -> Result<()> {
        self.wait_level()?;
        let audit: Json = serde_json::from_str(&self.fleet.drover(&["get", "audit", "-o", "json"])?)?;
        let lines = audit["audit"].as_array().cloned().unwrap_or_default();
        for what in written {
            let count = lines.iter().filter(|line| line["why"] == what.as_str()).count();
            ensure!(count == 1, "{what} is there {count} times");
        }
        for cluster in clusters {
            let history = History::read(&self.fleet.spoke_log(cluster))?;
            history.check(deletes).with_context(|| format!("the history of {cluster}"))?;
        }
        let logs = self.logs();
        for words in ["refused a delta", "quarantined", "a defect of", "panicked"] {
            let line = logs.lines().find(|line| line.contains(words));
            ensure!(line.is_none(), "a log says: {}", line.unwrap_or_default());
        }
        Ok(())
    }

    /// Everything that a replica printed, at all its starts.
    #[must_use]
    pub fn logs(&self) -> String {
        let files = std::fs::read_dir(self.fleet.dir()).into_iter().flatten().flatten();
        let logs = files.filter(|file| file.path().extension().is_some_and(|end| end == "log"));
        logs.filter_map(|file| std::fs::read_to_string(file.path()).ok()).collect()
    }

    /// Whether a replica runs.
    ///
    /// # Errors
    /// The system cannot tell.
    pub fn runs(&mut self, number: usize) -> Result<bool> {
        match self.others.get_mut(&number) {
            Some(process) => Ok(process.ended()?.is_none()),
            None => Ok(number == 1 && self.fleet.hub_runs()?),
        }
    }

    /// `drover hub status -o json`: the replicas.
    ///
    /// # Errors
    /// No replica answers.
    pub fn members(&self) -> Result<Vec<Json>> {
        let mut command = self.fleet.command("drover");
        command.args(["hub", "status", "-o", "json"]).env("DROVER_CONTEXT", self.fleet.context());
        let output = process::output(command)?;
        let text = String::from_utf8_lossy(&output.stdout);
        let answer: Json = serde_json::from_str(&text).context(String::from_utf8_lossy(&output.stderr).into_owned())?;
        Ok(answer["replicas"].as_array().cloned().unwrap_or_default())
    }

    /// Waits until the replicas are as `is_so` says.
    ///
    /// # Errors
    /// They are not in time.
    pub fn wait_for(&self, what: &str, is_so: impl Fn(&[Json]) -> bool) -> Result<Vec<Json>> {
        let deadline = Instant::now() + WAIT;
        loop {
            let members = self.members();
            if let Ok(members) = members.as_ref().map(Vec::clone)
                && is_so(&members)
            {
                return Ok(members);
            }
            ensure!(Instant::now() < deadline, "waited in vain for: {what}\n{members:#?}");
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }

    /// Waits until all replicas answer and have applied the same entries.
    ///
    /// # Errors
    /// They have not in time.
    pub fn wait_level(&self) -> Result<()> {
        let entry = |one: &Json| one["entry"].as_u64().filter(|_| one["answers"] == true);
        let is_level = |all: &[Json]| {
            let first = all.first().and_then(entry);
            first.is_some() && all.iter().all(|one| entry(one) == first)
        };
        self.wait_for("all are level", is_level).map(drop)
    }

    /// The number of the replica that leads.
    ///
    /// # Errors
    /// None does in time.
    pub fn leader(&self) -> Result<usize> {
        let leads = |one: &Json| one["role"] == "leader" && one["answers"] == true;
        let members = self.wait_for("somebody leads", |all| all.iter().any(leads))?;
        let address = members.iter().find(|one| leads(one)).and_then(|one| one["address"].as_str()).unwrap_or_default();
        if let Some(number) = self.frail.as_ref().and_then(|frail| frail.ways.replica(address)) {
            return Ok(number);
        }
        let port = address.rsplit(':').next().unwrap_or_default().to_owned();
        let has_it =
            |number: &usize| std::fs::read_to_string(self.dir(*number).join("port")).is_ok_and(|is| is == port);
        (1..=9).find(has_it).with_context(|| format!("nobody has {address}"))
    }

    /// Writes the addresses of all replicas into the administrator's context.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn name_all(&self) -> Result<()> {
        let addresses: Vec<Json> = self.members()?.into_iter().map(|one| one["address"].clone()).collect();
        let mut context: Json = serde_json::from_str(&std::fs::read_to_string(self.fleet.context())?)?;
        context["addresses"] = addresses.into();
        Ok(std::fs::write(self.fleet.context(), context.to_string())?)
    }
}
