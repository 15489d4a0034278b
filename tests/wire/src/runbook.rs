//! Runs the commands of a guide, from the guide's own text, on a hub of real replicas.
//!
//! Only placeholders are replaced: those given to [`Runbook::set`], and the directory, addresses and `--source …` of the
//! replica that [`Runbook::at`] has selected.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use tests_tools::fleet::{programs_dir, wait_for, wait_for_value};
use tests_tools::{Program, ports, process, tools};

use crate::history::History;
use crate::hub::{DECLARATIONS, config_map};
use crate::replicas::Replicas;

/// The clusters of [`Runbook::start`].
pub const CLUSTERS: [&str; 2] = ["a", "b"];
/// Arguments for every replica, with which a busy machine causes no election.
pub const HUB_ARGS: [&str; 2] = ["--timeouts", "regions"];
const RUN: &str = "drover-hub run ";
const VALUE_PREFIX: &str = "release-";

/// The `sh` blocks between a heading and the next one. `page` is relative to the repository.
pub fn blocks(page: &str, heading: &str) -> Result<Vec<String>> {
    let text =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).context(page.to_owned())?;
    let (mut blocks, mut is_in_section) = (Vec::new(), false);
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(language) = line.trim().strip_prefix("```") {
            let block = Vec::from_iter(lines.by_ref().take_while(|line| line.trim() != "```"));
            if is_in_section && language == "sh" {
                blocks.push(block.join("\n"));
            }
        } else if line.starts_with('#') {
            is_in_section = line.trim_start_matches('#').trim() == heading;
        }
    }
    ensure!(!blocks.is_empty(), "{page} has no commands under {heading:?}");
    Ok(blocks)
}

/// The commands in those blocks, one for each line, without the lines that are only comments.
pub fn commands(page: &str, heading: &str) -> Result<Vec<String>> {
    let text = blocks(page, heading)?.join("\n").replace("\\\n", " ");
    Ok(text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).map(Into::into).collect())
}

/// The first of the commands that contains `text`.
pub fn find<'a>(commands: &'a [String], text: &str) -> Result<&'a str> {
    let found = commands.iter().find(|command| command.contains(text));
    Ok(found.with_context(|| format!("no command has {text:?}: {commands:#?}"))?)
}

#[derive(Debug, Default)]
pub struct Outcome {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Outcome {
    /// Whether the command exited with `code` and printed `text`.
    #[must_use]
    pub fn is(&self, code: i32, text: &str) -> bool {
        self.code == code && (self.stdout.contains(text) || self.stderr.contains(text))
    }
}

pub struct Runbook {
    pub hub: Replicas,
    placeholders: BTreeMap<String, String>,
    /// The replica on whose machine the commands run.
    replica: usize,
    /// They outlast a replica's directory.
    ports: BTreeMap<usize, u16>,
    programs: Vec<Program>,
    last_stdout: String,
    releases: usize,
}

impl Runbook {
    /// Three replicas, and the in-memory [`CLUSTERS`] on the first release of the bundle `web`.
    pub fn start() -> Result<Self> {
        Self::start_with(3)
    }

    pub fn start_with(replicas: usize) -> Result<Self> {
        let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "none"))];
        let mut runbook = Self::new(Replicas::start_with(replicas, &files, &HUB_ARGS)?)?;
        runbook.hub.fleet.join_all(&CLUSTERS)?;
        runbook.deploy()?;
        Ok(runbook)
    }

    /// For a hub with its own repository and clusters. Replica 1 is selected.
    pub fn new(mut hub: Replicas) -> Result<Self> {
        let cache = hub.fleet.dir().join("cache").display().to_string();
        hub.fleet.env([("XDG_CACHE_HOME".to_owned(), cache)]);
        let recorded = |number| Some((number, fs::read_to_string(hub.dir(number).join("port")).ok()?.parse().ok()?));
        let ports = (1..=9).filter_map(recorded).collect();
        let (placeholders, programs, last_stdout) = Default::default();
        let runbook = Self { hub, placeholders, replica: 1, ports, programs, last_stdout, releases: 0 };
        fs::create_dir_all(runbook.folder())?;
        Ok(runbook)
    }

    /// The working directory of the commands.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.hub.fleet.dir().join("operator")
    }

    /// Replaces `placeholder` in all further commands, before any built-in one.
    pub fn set(&mut self, placeholder: &str, value: &str) -> &mut Self {
        self.placeholders.insert(placeholder.into(), value.into());
        self
    }

    /// Puts a pinned tool on the `PATH` of the commands.
    pub fn with_program(&mut self, program: Program) -> &mut Self {
        self.programs.push(program);
        self
    }

    /// Runs further commands on the machine of this replica, which may be a new one.
    pub fn at(&mut self, replica: usize) -> Result<&mut Self> {
        self.replica = replica;
        if !self.ports.contains_key(&replica) {
            self.ports.insert(replica, self.free_port()?);
        }
        Ok(self)
    }

    /// Gives a replica's machine another port, and returns the previous one.
    pub fn set_port(&mut self, replica: usize, port: u16) -> Option<u16> {
        self.ports.insert(replica, port)
    }

    pub fn free_port(&self) -> Result<u16> {
        let folder = tempfile::tempdir_in(self.hub.fleet.dir())?;
        let file = folder.path().join("port");
        ports::reserve_recorded(&file)?;
        Ok(fs::read_to_string(file)?.parse()?)
    }

    pub fn address(&self, replica: usize) -> Result<String> {
        Ok(format!("127.0.0.1:{}", self.ports.get(&replica).context("no such replica")?))
    }

    /// The id in the replica's row of `drover hub status`.
    pub fn id(&self, replica: usize) -> Result<String> {
        let (address, members) = (self.address(replica)?, self.hub.members()?);
        let id = members.iter().find(|one| one["address"] == *address).and_then(|one| one["replica"].as_str());
        Ok(id.with_context(|| format!("no replica has the address {address}: {members:?}"))?.to_owned())
    }

    fn substitute(&self, command: &str) -> Result<String> {
        let own = self.placeholders.iter().rev();
        let command = own.fold(command.to_owned(), |text, (placeholder, value)| text.replace(placeholder, value));
        let address = self.address(self.replica)?;
        let source = format!("--source {} {}", self.hub.fleet.repo.dir().display(), HUB_ARGS.join(" "));
        let command = command
            .replace("/var/lib/drover-hub/hub", &self.hub.dir(self.replica).display().to_string())
            .replace("--source …", &source);
        let is_address = |word: &str| word == "0.0.0.0:7443" || word.ends_with(".example.com:7443");
        let words = command.split(' ').map(|word| if is_address(word) { address.as_str() } else { word });
        Ok(Vec::from_iter(words).join(" "))
    }

    fn shell(&self, script: &str) -> Result<Command> {
        let mut path = programs_dir()?.into_os_string();
        path.push(":");
        path.push(tools::path_with(&self.programs)?);
        let mut shell = self.hub.fleet.command("/bin/bash");
        shell.args(["-euo", "pipefail", "-c", script]).current_dir(self.folder());
        shell.env("PATH", path).env("DROVER_CONTEXT", self.hub.fleet.context());
        Ok(shell)
    }

    /// Runs a command or a block. `drover-hub run` keeps running as the selected replica, and `--token -` reads the
    /// output of the command before.
    pub fn run(&mut self, command: &str) -> Result<Outcome> {
        let command = self.substitute(command)?;
        if command.starts_with(RUN) {
            return self.start_replica(&command);
        }
        let mut shell = self.shell(&command)?;
        if command.contains("--token -") {
            let token = self.hub.fleet.dir().join("pasted-token");
            fs::write(&token, &self.last_stdout)?;
            shell.stdin(fs::File::open(token)?);
        }
        let output = process::output(shell)?;
        let code = output.status.code().with_context(|| format!("{command} was killed"))?;
        self.last_stdout = String::from_utf8(output.stdout)?;
        Ok(Outcome { code, stdout: self.last_stdout.clone(), stderr: String::from_utf8(output.stderr)? })
    }

    /// Returns once the replica serves, or with the code 1 and its log if it has exited.
    fn start_replica(&mut self, command: &str) -> Result<Outcome> {
        let number = self.replica;
        self.hub.start_process(number, self.shell(&format!("exec {command}"))?)?;
        wait_for("the replica to start", || {
            Ok(self.hub.log(number).contains(" serving address=") || !self.hub.is_running(number)?)
        })?;
        if !self.hub.is_running(number)? {
            return Ok(Outcome { code: 1, stderr: self.hub.log(number), ..Outcome::default() });
        }
        // `Replicas` finds a replica by this file.
        fs::write(self.hub.dir(number).join("port"), self.ports.get(&number).context("no port")?.to_string())?;
        Ok(Outcome::default())
    }

    /// Runs commands that must all succeed, and returns their output.
    pub fn follow(&mut self, commands: &[impl AsRef<str>]) -> Result<String> {
        let mut text = String::new();
        for command in commands {
            let outcome = self.expect(command.as_ref(), 0, "")?;
            text.extend([outcome.stdout, outcome.stderr]);
        }
        Ok(text)
    }

    /// Runs a command once, which must exit with `code` and print `text`.
    pub fn expect(&mut self, command: &str, code: i32, text: &str) -> Result<Outcome> {
        match self.run(command)? {
            outcome if outcome.is(code, text) => Ok(outcome),
            outcome => bail!("`{command}` should exit {code} with {text:?}: {outcome:#?}"),
        }
    }

    /// Like [`Self::expect`], for a command that the guide says to repeat.
    pub fn until(&mut self, command: &str, code: i32, text: &str) -> Result<Outcome> {
        let goal = format!("`{command}` to exit {code} with {text:?}");
        wait_for_value(&goal, || self.run(command), |outcome| outcome.is(code, text))
    }

    /// Waits until exactly this many replicas exist, vote and are ready.
    pub fn wait_for_voters(&self, count: usize) -> Result<()> {
        let is_voter = |one: &serde_json::Value| one["role"] != "learner" && one["ready"] == true;
        self.hub.wait_for("the replicas vote", |all| all.len() == count && all.iter().all(is_voter)).map(drop)
    }

    /// Commits the next release of `web`, and returns its number.
    pub fn push(&mut self) -> Result<usize> {
        self.releases += 1;
        let value = format!("{VALUE_PREFIX}{}", self.releases);
        self.hub.fleet.repo.write("web/web.yaml", &config_map("web", &value))?;
        self.hub.fleet.repo.commit(&value)?;
        Ok(self.releases)
    }

    /// The numbers of the releases that a cluster's own store has had, in order.
    pub fn releases_in(&self, cluster: &str) -> Result<Vec<usize>> {
        let journal = fs::read(self.hub.fleet.spoke_dir(cluster).join("cluster/cluster.journal"))?;
        let number = |rest: &str| rest.split('"').next()?.parse().ok();
        let mut numbers =
            Vec::from_iter(String::from_utf8_lossy(&journal).split(VALUE_PREFIX).skip(1).filter_map(number));
        numbers.dedup();
        Ok(numbers)
    }

    /// Waits until the [`CLUSTERS`] hold this release, and checks that none has gone back or deleted anything.
    pub fn wait_for_release(&self, release: usize) -> Result<()> {
        for cluster in CLUSTERS {
            let goal = format!("release {release} in {cluster}");
            let held = wait_for_value(&goal, || self.releases_in(cluster), |held| held.last() == Some(&release))?;
            let deleted = History::read(&self.hub.fleet.spoke_log(cluster))?.deleted;
            ensure!(held.is_sorted() && deleted.is_empty(), "{cluster} has had {held:?} and deleted {deleted:?}");
        }
        Ok(())
    }

    /// Pushes a release and waits for it.
    pub fn deploy(&mut self) -> Result<usize> {
        let release = self.push()?;
        self.wait_for_release(release)?;
        Ok(release)
    }
}
