//! The model with clusters around it. The world knows which releases are really bad, and tells the checker what happens.

mod clusters;
mod commands;
mod team;

pub use clusters::{Effect, Flaw, Freeze, Place, Windows, Workload};
pub use commands::Verb;
pub use team::{Answer, Answers};

use std::hash::{Hash, Hasher};
use std::rc::Rc;

use crate::engine::Engine;
use crate::guarantees::{Checker, Event, Pushed};
use crate::rules::{Cause, Hub, Trial};
use crate::switches::Rule;
use crate::terms::{Cluster, Commit, Content, Declaration, FIELDS, Field, Label, Move, Value};

/// Time passes in steps of this length. An update takes one step to start.
pub const STEP_SECS: u32 = 10;
const DAY_SECS: u32 = 240;
const REMEMBERED: usize = 20;
/// A change of this field runs a hook.
const HOOK: Field = 0;

#[derive(Clone, Debug, Default)]
pub struct World {
    pub hub: Hub,
    pub checker: Checker,
    /// If set, it gets the same input as the model, and must give the same results.
    pub engine: Option<Engine>,
    pub places: Vec<Place>,
    /// By application, and then by cluster.
    pub workloads: Vec<Vec<Workload>>,
    /// For each cluster and object, the application that owns it there.
    pub owners: Vec<[Option<usize>; FIELDS]>,
    pub flaws: Vec<Flaw>,
    pub freezes: Vec<Freeze>,
    pub windows: Windows,
    pub are_metrics_down: bool,
    pub renderer: Value,
    pub now_secs: u32,
    /// If set, it collects a line for each thing that happens.
    pub trace: Option<Vec<String>>,
    pub cluster_names: Rc<Vec<String>>,
    backup: Option<Rc<World>>,
}

impl World {
    #[must_use]
    pub fn new(cluster_names: Vec<String>, switched_off: Option<Rule>) -> Self {
        let count = cluster_names.len();
        let hub = Hub { switched_off, sites: vec![Default::default(); count], ..Hub::default() };
        let places = vec![Place::default(); count];
        let owners = vec![[None; FIELDS]; count];
        let mut world =
            Self { hub, places, owners, renderer: 1, cluster_names: Rc::new(cluster_names), ..Self::default() };
        world.remember(REMEMBERED);
        world
    }

    /// Sets how many releases an application remembers at least.
    pub fn remember(&mut self, releases: usize) {
        self.hub.remembered = releases;
        self.checker.remembered = releases;
    }

    /// Feeds in everything that affects the future, except the time of day.
    pub fn fingerprint(&self, hasher: &mut impl Hasher) {
        (&self.hub, &self.checker, &self.places, &self.workloads, &self.owners, &self.flaws, &self.freezes)
            .hash(hasher);
        if let Some(backup) = &self.backup {
            backup.fingerprint(hasher);
        }
    }

    pub fn note(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.trace.is_some() {
            let line = format!("{:5}s  {}", self.now_secs, line(self));
            self.trace.iter_mut().for_each(|trace| trace.push(line.clone()));
        }
    }

    #[must_use]
    pub fn next_commit(&self) -> usize {
        self.checker.history.len()
    }

    /// The numbers of the head and its ancestors.
    #[must_use]
    pub fn branch(&self) -> Vec<usize> {
        let Some(head) = self.checker.history.last() else { return Vec::new() };
        head.commit.ancestors.iter().copied().chain([head.commit.number]).collect()
    }

    /// `applications` keeps each application at one position, with `None` once Git no longer has it.
    pub fn push(&mut self, ancestors: Vec<usize>, labels: Vec<Vec<Label>>, applications: &[Option<Rc<Declaration>>]) {
        let commit = self.record(ancestors, labels, applications);
        self.deliver(commit);
    }

    fn deliver(&mut self, head: Rc<Commit>) {
        self.hub.push(head, self.renderer);
        self.engine.iter_mut().for_each(|engine| engine.push(&self.hub));
        self.decide();
    }

    fn record(
        &mut self,
        ancestors: Vec<usize>,
        labels: Vec<Vec<Label>>,
        all: &[Option<Rc<Declaration>>],
    ) -> Rc<Commit> {
        let applications = all.iter().flatten().cloned().collect();
        let commit = Rc::new(Commit { number: self.next_commit(), ancestors, labels, applications });
        let removed = |id: usize| {
            let last = self.checker.history.last()?.declarations.get(id)?;
            Some(Rc::new(Declaration { settings: Vec::new(), ..(**last).clone() }))
        };
        let declarations: Vec<_> =
            all.iter().enumerate().filter_map(|(id, one)| one.clone().or_else(|| removed(id))).collect();
        self.workloads.resize(declarations.len(), vec![Workload::default(); self.places.len()]);
        self.checker.push(Pushed { commit: Rc::clone(&commit), declarations, renderer: self.renderer });
        commit
    }

    /// Each release gets a commit number of its own, by which the checker knows it.
    fn repeat_head(&mut self) -> Rc<Commit> {
        let head = Rc::clone(self.checker.head());
        let declared = |one: &Rc<Declaration>| head.commit.applications.contains(one).then(|| Rc::clone(one));
        let all: Vec<_> = head.declarations.iter().map(declared).collect();
        self.record(self.branch(), head.commit.labels.clone(), &all)
    }

    pub fn change_rendering(&mut self) {
        self.renderer += 1;
        let head = self.repeat_head();
        self.deliver(head);
    }

    pub fn back_up(&mut self) {
        self.backup = None;
        self.backup = Some(Rc::new(self.clone()));
    }

    /// The hub is lost, and with it every command since the backup.
    pub fn restore(&mut self) {
        let Some(backup) = self.backup.clone() else { return };
        let lost = std::mem::replace(&mut self.hub, backup.hub.clone());
        self.freezes.retain(|freeze| freeze.is_in_git);
        self.freezes.extend(backup.freezes.iter().filter(|freeze| !freeze.is_in_git).cloned());
        for (place, then) in self.places.iter_mut().zip(&backup.places) {
            place.is_suspended = then.is_suspended;
        }
        self.workloads.iter_mut().flatten().for_each(|workload| workload.is_undone = false);
        self.checker.restore(&backup.checker);
        let head = self.repeat_head();
        let running =
            |id: usize| self.workloads[id].iter().map(|workload| workload.content).collect::<Vec<Option<Content>>>();
        let reported: Vec<_> = lost.apps.iter().map(|app| (Rc::clone(&app.declaration), running(app.id))).collect();
        self.hub.sites = self.sites();
        let ids = self.hub.restore(head, self.renderer, &reported);
        if let (Some(engine), Some(backup)) = (&mut self.engine, &backup.engine) {
            engine.restore(backup, &self.hub, ids.into_iter().zip(reported.iter().map(|(_, contents)| &contents[..])));
        }
        self.decide();
    }

    pub fn resume_hub(&mut self) {
        self.hub.awaits_resume = false;
        self.checker.resume_hub();
        self.decide();
    }

    pub fn replace(&mut self, cluster: Cluster) {
        self.places[cluster] =
            Place { has_joined: true, is_suspended: self.places[cluster].is_suspended, ..Place::default() };
        self.workloads.iter_mut().for_each(|workloads| workloads[cluster] = Workload::default());
        self.owners[cluster] = [None; FIELDS];
        self.hub.replace(cluster);
        self.engine.iter_mut().for_each(|engine| engine.replace(cluster));
        self.checker.replace(cluster);
        self.decide();
    }

    /// Lets the hub hear from the clusters and act. Returns whether a cluster moved.
    pub fn decide(&mut self) -> bool {
        self.hub.sites = self.sites();
        let seen = self.observe();
        for (id, row) in seen.iter().enumerate().take(self.hub.apps.len()) {
            for (cluster, seen) in row.iter().enumerate().filter(|(cluster, _)| !self.places[*cluster].is_away()) {
                self.hub.report(id, cluster, seen.verdict, seen.metrics);
            }
        }
        self.checker.see(&self.hub.sites, &seen);
        let stops: Vec<usize> = self.hub.apps.iter().map(|app| app.stops.len()).collect();
        let moves = self.hub.decide();
        if let Some(Err(difference)) = self.engine.as_mut().map(|engine| engine.decide(&self.hub, &seen, &moves)) {
            self.note(|_| format!("    {difference}"));
            self.checker.hear_disagreement(difference);
            self.engine = None;
        }
        for (id, known) in stops.into_iter().enumerate() {
            self.announce_failures(id, known);
            moves.iter().filter(|step| step.app == id).for_each(|step| self.carry_out(*step));
        }
        self.assign_owners();
        self.checker.see_owners(&self.owners);
        !moves.is_empty()
    }

    fn announce_failures(&mut self, id: usize, known: usize) {
        let new_stops = self.hub.apps[id].stops[known..].to_vec();
        for stop in new_stops {
            let Cause::Failure(suspects) = stop.cause else { continue };
            let clusters = suspects.into_iter().map(|(cluster, _)| cluster).collect();
            let commit = self.commit_of(id, stop.release);

            self.note(|world| format!("    {} c{commit} fails in stage {}", world.name(id), stop.stage));
            self.checker.hear(id, stop.stage, Event::Failed { commit, clusters });
        }
    }

    fn carry_out(&mut self, step: Move) {
        let commit = step.version.release.map(|number| self.commit_of(step.app, number));
        self.note(|world| {
            let verb = if step.wave.is_some() { "gets" } else { "goes back to" };
            let commit = commit.map_or("what it had".into(), |number| format!("c{number}"));
            format!(
                "    {} {verb} {} {commit} {:?}",
                world.cluster_names[step.cluster],
                world.name(step.app),
                step.version.content
            )
        });
        self.checker.see_move(step.app, step.cluster, commit, step.version.content, step.wave);
        let workload = &mut self.workloads[step.app][step.cluster];
        let runs_hook =
            step.wave.is_some() && workload.content.is_some_and(|old| old[HOOK] != step.version.content[HOOK]);
        workload.start(step.version.content);
        if runs_hook {
            self.hub.report_hook(step.app, step.cluster);
            self.engine.iter_mut().for_each(|engine| engine.report_hook(step.app, step.cluster));
        }
    }

    #[must_use]
    pub fn commit_of(&self, id: usize, release: usize) -> usize {
        self.hub.apps[id].releases[release].commit
    }

    #[must_use]
    pub fn name(&self, id: usize) -> &str {
        &self.hub.apps[id].declaration.name
    }

    fn trials(&self) -> Vec<Option<Trial>> {
        self.hub.apps.iter().flat_map(|app| &app.deployments).map(|deployment| deployment.trial).collect()
    }

    /// Lets one step of time pass. Returns whether anything changed.
    pub fn step(&mut self) -> bool {
        let before = self.trials();
        self.now_secs += STEP_SECS;
        self.hub.elapse(STEP_SECS);
        self.engine.iter_mut().for_each(|engine| engine.elapse(STEP_SECS));
        self.checker.elapse(STEP_SECS);
        let has_aged = self.age_workloads();
        self.decide() || has_aged || before != self.trials()
    }

    /// Passes time, and skips the steps in which nothing can happen. Returns whether anything changed.
    pub fn wait(&mut self, secs: u32) -> bool {
        let mut has_changed = false;
        let mut is_busy = true;
        for _ in 0..secs.div_ceil(STEP_SECS) {
            if is_busy || self.sites_at(self.now_secs + STEP_SECS) != self.hub.sites {
                is_busy = self.step();
                has_changed |= is_busy;
            } else {
                self.now_secs += STEP_SECS;
            }
        }
        has_changed
    }

    /// Waits until nothing advances without a person or a maintenance window.
    pub fn settle(&mut self) {
        let is_quiet = (0..10_000).any(|_| !self.step());
        self.checker.at_rest(is_quiet);
    }

    pub fn settle_through_windows(&mut self) {
        self.settle();
        while matches!(self.windows, Windows::Daily { .. }) && self.checker.breach.is_none() && self.wait(DAY_SECS) {
            self.settle();
        }
    }
}
