//! Carries out a history with the real programs, and records what a team could see.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value as Json;
use tests_sim::guarantees::command::{Command, Verb};
use tests_sim::guarantees::event::{Event, Exchange, Record, SiteChange, Views};
use tests_sim::guarantees::git::{App, Cluster, Commit, Revision, Scope, Tree, commit_id};
use tests_sim::guarantees::setup::Setup;
use tests_sim::team::{self, Action, Edit, Month, advice, files};
use tests_tools::fleet::Backend;
use tests_wire::replicas::Replicas;

use super::faults::Fault;
use super::generator::Step;
use super::sites::{self, Change};
use super::views::{self, items};

/// A spoke needs up to 45 seconds to give up on a frozen replica.
const PATIENCE: Duration = Duration::from_secs(100);
/// Longer than a soak.
const QUIET: Duration = Duration::from_millis(3_500);
const RETRY: Duration = Duration::from_millis(500);
/// The exit code after which a command may or may not have taken effect.
const UNAVAILABLE: i32 = 3;

const HEALTH_CHECK: &str = "apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: images}
spec:
  apiVersion: apps/v1
  kind: Deployment
  healthy: has(object.spec)
  degraded: object.spec.template.spec.containers[0].image.contains('-bad')
";

struct Player {
    hub: Replicas,
    setup: Setup,
    head: Rc<Commit>,
    /// By commit number.
    commit_ids: Vec<String>,
    fault: Option<(Fault, usize)>,
    offline: BTreeSet<Cluster>,
    running: BTreeMap<Cluster, Option<Revision>>,
    changes: (Sender<Change>, Receiver<Change>),
    /// The reasons of the acknowledged writes that the hub must still have.
    writes: Vec<String>,
    records: Vec<Record>,
}

fn now() -> u64 {
    sites::millis(SystemTime::now())
}

pub(super) fn play(setup: Setup, steps: &[Step]) -> Result<()> {
    let mut player = Player {
        hub: Replicas::start_with_faults(3, &[("health.drover.yaml", HEALTH_CHECK)])?,
        setup,
        head: Rc::default(),
        commit_ids: Vec::new(),
        fault: None,
        offline: BTreeSet::new(),
        running: BTreeMap::new(),
        changes: channel(),
        writes: Vec::new(),
        records: Vec::new(),
    };
    player.push("the first release".into(), team::first_tree(&setup))?;
    player.deploy_head()?;
    let played = steps
        .iter()
        .enumerate()
        .try_for_each(|(index, step)| player.step(*step).context(format!("step {index}: {step:?}")));
    let played = played.and_then(|()| player.finish());
    player.records.sort_by_key(|record| record.at_millis);
    if let Some(breach) = tests_sim::guarantees::check(setup, &player.records).first() {
        bail!("{}", team::report(&Month { setup, actions: Vec::new() }, &player.records, breach));
    }
    played
}

/// The team's actions.
impl Player {
    fn step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Act(action) => self.act(action)?,
            Step::Break { fault, hits_leader } => {
                let leader = self.hub.leader()?;
                let replica = if hits_leader { leader } else { leader % 3 + 1 };
                self.fault = Some((fault, replica));
                return fault.inject(&mut self.hub, replica);
            }
            Step::Repair => {
                self.expect_hub_status(1)?;
                let (fault, replica) = self.fault.take().context("no replica has a fault")?;
                fault.repair(&mut self.hub, replica)?;
                self.expect_hub_status(0)?;
            }
        }
        self.converge()
    }

    fn act(&mut self, action: Action) -> Result<()> {
        let backup = self.hub.fleet.dir().join("backup");
        match action {
            Action::Commit(edit) => {
                let tree = edit.apply(self.head.tree.clone(), &self.setup, self.commit_ids.len(), now());
                tree.filter(|tree| *tree != self.head.tree)
                    .map_or(Ok(()), |tree| self.push(format!("{edit:?}"), tree))?;
            }
            Action::Disconnect(cluster) => {
                self.offline.insert(cluster);
                self.record(Event::Site(cluster, SiteChange::Disconnected));
                self.hub.fleet.kill_spoke(cluster);
            }
            Action::Reconnect(cluster) => {
                self.offline.remove(cluster);
                self.hub.fleet.start_spoke(cluster)?;
                self.converge()?;
                self.record(Event::Site(cluster, SiteChange::Reconnected));
            }
            Action::Suspend(cluster) => self.run(Command::Suspend(cluster))?,
            Action::Resume(cluster) => self.run(Command::Resume(cluster))?,
            Action::Freeze(scope) => self.run(Command::Freeze(scope))?,
            Action::Unfreeze => self.run(Command::Unfreeze)?,
            Action::ResumeHub => self.run(Command::ResumeHub)?,
            Action::Steer(app, env, verb) => {
                self.run(Command::Steer { verb, bundle: self.head.tree.name(self.setup.bundle(app, env)) })?;
            }
            Action::Ship => {
                while let Some(waiting) = self.look()?.rollouts.iter().find(|row| row.status == "awaiting_approval") {
                    self.run(Command::Steer { verb: Verb::APPROVE, bundle: waiting.bundle.clone() })?;
                }
            }
            Action::BackUp => {
                self.record(Event::BackedUp);
                self.hub.fleet.drover(&["hub", "backup", "--unencrypted", &backup.to_string_lossy()])?;
            }
            Action::Restore => {
                self.look()?;
                self.hub.check_consistency(&std::mem::take(&mut self.writes), &[], &[])?;
                self.record(Event::Restored);
                self.hub.restore_all(&backup)?;
                std::fs::remove_file(backup)?;
            }
            other => bail!("real processes cannot play {other:?}"),
        }
        Ok(())
    }

    fn push(&mut self, subject: String, tree: Tree) -> Result<()> {
        let number = self.commit_ids.len();
        self.head = Rc::new(Commit { number, ancestors: (0..number).collect(), subject, updated_image: None, tree });
        let repo = &self.hub.fleet.repo;
        repo.git(&["rm", "-rq", "--ignore-unmatch", "values", "freeze.drover.yaml"])?;
        files::files(&self.setup, &self.head.tree).iter().try_for_each(|(path, text)| repo.write(path, text))?;
        self.record(Event::Pushed(Rc::clone(&self.head)));
        self.commit_ids.push(self.hub.fleet.repo.commit(&self.head.subject)?);
        let new =
            Vec::from_iter(self.head.tree.clusters.keys().copied().filter(|name| !self.running.contains_key(name)));
        if !new.is_empty() {
            self.converge()?;
        }
        for cluster in new {
            self.running.insert(cluster, None);
            self.record(Event::Site(cluster, SiteChange::Joined));
            let fleet = &mut self.hub.fleet;
            sites::watch(cluster, fleet.spoke_dir(cluster), fleet.dir().into(), self.changes.0.clone());
            fleet.join(cluster, Backend::Memory)?;
        }
        Ok(())
    }

    fn run(&mut self, command: Command) -> Result<()> {
        let mut line = match &command {
            Command::Suspend(cluster) => format!("suspend {cluster} --for 3h"),
            Command::Freeze(Scope::Env(env)) => format!("freeze -l env={} --for 3h", env.name()),
            Command::Unfreeze => "unfreeze -l env=prod".to_owned(),
            other => other.to_string().replace("drover ", ""),
        } + " --reason planned";
        for (number, id) in self.commit_ids.iter().enumerate() {
            line = line.replace(&format!(" c{number:03} "), &format!(" {id} "));
        }

        let started = now();
        let mut may_have_applied = false;
        let (code, text) = self.until("converges", |this| {
            let (code, text) = this.hub.try_drover(&line)?;
            may_have_applied |= code == UNAVAILABLE;
            ensure!(code != UNAVAILABLE, "{text}");
            Ok((code, text))
        })?;
        ensure!(code != 2, "{line}: {text}");
        // A command takes effect at some moment of its run, so it forbids from its end and allows from its start.
        let at_millis = match &command {
            Command::Suspend(_) | Command::Freeze(_) | Command::Steer { verb: Verb::Pause | Verb::Abort, .. } => now(),
            _ => started,
        };
        let answer = if code == 0 || may_have_applied { Ok(text) } else { Err(text) };
        let exchange = Exchange { command, operator: 0, answer, is_suggested: false, commit: None };
        self.records.push(Record { at_millis, event: Event::Answered(exchange) });
        Ok(())
    }

    /// Follows Drover's advice until every cluster holds the head.
    fn deploy_head(&mut self) -> Result<()> {
        let start = Instant::now();
        loop {
            let views = self.look()?;
            let mut running = self.running.iter();
            if running.all(|(cluster, revision)| *revision == Some(self.head.tree.revision(App::Web, cluster))) {
                return Ok(());
            }
            ensure!(start.elapsed() < 2 * PATIENCE, "rule converges: the head is not deployed: {views:#?}");
            let advances =
                |command: &Command| !matches!(command, Command::Steer { verb, .. } if *verb > Verb::ApproveDeletions);
            advice::suggestions(&views).into_iter().find(advances).map_or(Ok(()), |command| self.run(command))?;
        }
    }

    fn finish(&mut self) -> Result<()> {
        self.act(Action::Commit(Edit::ReleaseAll))?;
        self.deploy_head()?;
        self.record(Event::Ended);
        self.hub.check_consistency(&self.writes, &Vec::from_iter(self.running.keys().copied()), &[])
    }
}

/// Observations.
impl Player {
    fn record(&mut self, event: Event) {
        self.records.push(Record { at_millis: now(), event });
    }

    fn until<T>(&self, rule: &str, mut attempt: impl FnMut(&Self) -> Result<T>) -> Result<T> {
        let start = Instant::now();
        loop {
            match attempt(self) {
                Err(_) if start.elapsed() < PATIENCE => sleep(RETRY),
                result => return result.with_context(|| format!("rule {rule}, with the fault {:?}", self.fault)),
            }
        }
    }

    fn expect_hub_status(&self, expected: i32) -> Result<()> {
        self.until("hub-status", |this| {
            let (code, text) = this.hub.try_drover("hub status")?;
            ensure!(code == expected, "`drover hub status` exits {code}:\n{text}");
            Ok(())
        })
    }

    /// A command's output, with the checker's commit ids.
    fn json(&self, line: &str) -> Result<Json> {
        let (_, mut text) = self.hub.try_drover(&format!("{line} -o json"))?;
        for (number, id) in self.commit_ids.iter().enumerate() {
            text = text.replace(id, &commit_id(number)).replace(&id[..8], &commit_id(number)[..8]);
        }
        serde_json::from_str(&text).context(text)
    }

    /// Waits until the hub accepts a write, has read the head, and has delivered its assignments to every running spoke.
    fn converge(&mut self) -> Result<()> {
        let reason = self.until("converges", |this| {
            let reason = format!("write {}", now());
            this.hub
                .fleet
                .drover(&["cluster", "join-token", "--cluster", "unused", "--reason", &reason])
                .map(|_| reason)
        })?;
        self.writes.push(reason);
        self.until("converges", |this| {
            let source = this.json("status")?["sources"][0].take();
            ensure!(source["commit"] == commit_id(this.head.number), "the head is not published: {source}");
            let list = this.json("get clusters")?;
            for cluster in this.running.keys().filter(|cluster| !this.offline.contains(*cluster)) {
                let row =
                    items(&list["clusters"]).find(|row| row["cluster"] == *cluster).context("a cluster is missing")?;
                ensure!(row["connected"] == true && row["acked_generation"] == row["generation"], "stranded: {row}");
            }
            Ok(())
        })
    }

    /// Records the changes in clusters until there is none for this long. Returns whether there was any.
    fn await_quiet(&mut self, quiet: Duration) -> bool {
        let count = self.records.len();
        while let Ok(Change { at_millis, cluster, workload }) = self.changes.1.recv_timeout(quiet) {
            self.running.insert(cluster, workload.as_ref().map(|workload| workload.revision));
            let event =
                workload.map_or(Event::Deleted(cluster, App::Web), |workload| Event::Deployed(cluster, workload));
            self.records.push(Record { at_millis, event });
        }
        self.records.len() > count
    }

    /// Reads the views at a moment when no update is in flight.
    fn look(&mut self) -> Result<Rc<Views>> {
        loop {
            self.await_quiet(QUIET);
            self.converge()?;
            let read = |this: &Self| Ok((this.json("status")?, this.json("rollout list")?));
            let (status, list) = self.until("converges", read)?;
            // An election can move spokes at any time.
            let is_reconnecting =
                |row: &Json| row["connected"] == false && !self.offline.iter().any(|name| row["cluster"] == *name);
            if !items(&status["clusters"]).any(is_reconnecting) && !self.await_quiet(10 * sites::POLL) {
                let views = Views {
                    deployments: views::deployments(&status),
                    rollouts: views::rollouts(&list),
                    ..Views::default()
                };
                let views = Rc::new(views);
                self.record(Event::Viewed(Rc::clone(&views)));
                return Ok(views);
            }
        }
    }
}
