//! Runs the engine of `hub/releases` beside the model, on the same input, and compares the two after every step.
//!
//! The engine plans only when a leader would: after new input, after a plan that changed something, and at the time that
//! the last plan asked for. Its changes reach a replica as encoded rows, which must end in the same state.

pub mod scale;
mod terms;

use hub_releases::facts::{Clusters, Column, Deployments, Flag, Site};
use hub_releases::rules::{commits, restore};
use hub_releases::{Moment, commands, reports, rows};

use crate::guarantees::Seen;
use crate::rules::{App, Hub};
use crate::terms::{Cluster, Command, Content, Move, Stage};
use terms::{Git, Sites, clusters};

/// Names the first difference from the model.
pub type Agreement = Result<(), &'static str>;

#[derive(Clone, Debug, Default)]
pub struct Engine {
    leader: hub_releases::Hub,
    replica: hub_releases::Hub,

    sites: Sites,
    now_secs: u64,
    wake_at: Option<u64>,
    has_refused: bool,
}

fn require(is_same: bool, otherwise: &'static str) -> Agreement {
    if is_same { Ok(()) } else { Err(otherwise) }
}

impl Engine {
    /// `model` has taken the head already. It says which application is which, and which have changed, as `hub-delivery` does.
    pub fn push(&mut self, model: &Hub) {
        for expected in &model.apps {
            let app = commits::declare(&mut self.leader, expected.id, terms::declaration(&expected.declaration));
            commits::set_defect(app, expected.has_defect);
            if expected.has_defect {
                continue;
            }
            let render = |number: usize, among: &Clusters| {
                terms::rendering(
                    among.iter().map(|cluster| (cluster, expected.releases[number].contents[cluster as usize])),
                )
            };
            let mut stages = Column::default();
            for (cluster, deployment) in expected.deployments.iter().enumerate() {
                deployment.stage.into_iter().for_each(|stage| stages.add(stage, &clusters([cluster])));
            }
            commits::place(app, stages, |release, moved| render(release.number, moved));
            if let Some(release) = expected.releases.get(app.releases.next_number()) {
                let all = clusters(0..model.sites.len());
                commits::release(app, release.commit as u64, &all, &render(release.number, &all));
            }
        }
        let ids = self.leader.applications.ids();
        commits::settle(&mut self.leader, &Git(model), &ids);
    }

    /// `model` has been restored already. Each application comes with what its spokes have reported.
    pub fn restore<'a>(
        &mut self,
        backup: &Self,
        model: &Hub,
        reported: impl Iterator<Item = (usize, &'a [Option<Content>])>,
    ) {
        self.leader = backup.leader.clone();
        self.replica = backup.replica.clone();
        self.see_sites(model);
        self.leader.applications.iter_mut().for_each(restore::end_history);
        let managed = self.leader.sites.get(&Site::Managed).clone();
        for (id, contents) in reported {
            let running = (0..).zip(contents).filter_map(|(cluster, content)| Some((cluster, (*content)?)));
            let app = commits::declare(&mut self.leader, id, terms::declaration(&model.apps[id].declaration));
            let clusters = running.clone().map(|(cluster, _)| cluster).collect();
            app.deployments = Deployments::default();
            restore::adopt(app, &clusters, (&clusters, &terms::rendering(running)), &managed);
        }
        self.push(model);
    }

    pub fn replace(&mut self, cluster: Cluster) {
        self.leader.applications.iter_mut().for_each(|app| reports::emptied(app, &clusters([cluster])));
    }

    pub fn command(&mut self, id: usize, stage: Stage, command: Command) {
        self.has_refused |= commands::run(&mut self.leader.applications[id], stage, &terms::command(command)).is_err();
    }

    pub fn report_hook(&mut self, id: usize, cluster: Cluster) {
        reports::hook(&mut self.leader.applications[id], &clusters([cluster]));
    }

    pub fn elapse(&mut self, secs: u32) {
        self.now_secs += u64::from(secs);
    }

    /// `model` has had the same reports, and has decided on `moves`.
    pub fn decide(&mut self, model: &Hub, seen: &[Vec<Seen>], moves: &[Move]) -> Agreement {
        require(!self.has_refused, "the engine refuses a command")?;
        require(self.leader.applications.len() == model.apps.len(), "the engine has other applications")?;
        self.see_sites(model);
        self.see_reports(seen);
        let has_news = self.sites.all != model.sites;
        self.sites = Sites::of(model);
        let is_due = self.replicate()? || has_news || self.wake_at.is_some_and(|at| at <= self.now_secs);
        let mut planned = Vec::new();
        if is_due {
            let plan = hub_releases::plan(&mut self.leader, Moment { now: self.now_secs, obstacles: &self.sites });
            self.wake_at = if self.replicate()? { Some(self.now_secs) } else { plan.wake_at };
            for step in plan.moves {
                let each = step.clusters.iter().map(|cluster| cluster as usize);
                planned.extend(each.map(|cluster| (step.app, cluster, step.version.release, step.wave)));
            }
        }
        let mut expected =
            Vec::from_iter(moves.iter().map(|step| (step.app, step.cluster, step.version.release, step.wave)));
        planned.sort_unstable();
        expected.sort_unstable();
        require(planned == expected, "the engine moves other clusters")?;
        model.apps.iter().try_for_each(|app| self.compare_facts(app))?;
        model.apps.iter().take_while(|_| is_due).try_for_each(|app| self.compare_answers(model, app))
    }

    fn see_sites(&mut self, model: &Hub) {
        let all = model.sites.iter().enumerate();
        let having = |has: fn(&crate::terms::Site) -> bool| {
            clusters(all.clone().filter(|(_, site)| has(site)).map(|(cluster, _)| cluster))
        };
        self.leader.sites.set(Site::Managed, having(|site| site.is_managed));
        self.leader.sites.set(Site::Online, having(|site| site.is_online));

        self.leader.awaits_resume = model.awaits_resume;
    }

    fn see_reports(&mut self, seen: &[Vec<Seen>]) {
        for (app, seen) in self.leader.applications.iter_mut().zip(seen) {
            for cluster in self.leader.sites.get(&Site::Online) {
                let Seen { verdict, metrics, .. } = seen[cluster as usize];
                let sender = Clusters::from([cluster]);
                if !app.deployments.verdict.get(&terms::verdict(verdict)).contains(cluster) {
                    reports::verdict(app, &sender, terms::verdict(verdict));
                }
                if terms::metrics(metrics)
                    .is_none_or(|metrics| !app.deployments.metrics.get(&metrics).contains(cluster))
                {
                    reports::metrics(app, &sender, terms::metrics(metrics));
                }
            }
        }
    }

    /// Returns whether the leader had anything to log.
    fn replicate(&mut self) -> Result<bool, &'static str> {
        let changes = rows::between(&self.replica, &self.leader);
        if !changes.is_empty() {
            let mut entry = Vec::new();
            ciborium::into_writer(&changes, &mut entry).map_err(|_| "a row cannot be encoded")?;
            let logged: Vec<rows::Row> = ciborium::from_reader(&*entry).map_err(|_| "a row cannot be decoded")?;
            logged.iter().for_each(|row| rows::store(&mut self.replica, row));
        }
        require(self.replica == self.leader, "a replica differs from its leader")?;
        if !changes.is_empty() {
            // The next comparison skips what the two share.
            self.replica = self.leader.clone();
        }
        Ok(!changes.is_empty())
    }

    fn compare_facts(&self, expected: &App) -> Agreement {
        let app = &self.leader.applications[expected.id];
        let numbers = app.releases.iter().map(|release| release.number);
        require(numbers.eq(expected.kept().map(|release| release.number)), "the engine has other releases")?;
        require(app.header.stops.len() == expected.stops.len(), "the engine has other stops")?;
        for (release, expected) in app.releases.iter().zip(expected.kept()) {
            let mut waves = release.marks.waves.iter().zip(&expected.waves);
            let is_same = waves.all(|(mark, expected)| {
                mark.progress as u8 == expected.progress as u8
                    && mark.canaries.0.iter().map(|cluster| cluster as usize).eq(expected.canaries.iter().copied())
            });
            require(is_same, "the engine's waves are elsewhere")?;
            let mut stages = release.marks.stages.iter().zip(&expected.stages);
            let is_same = stages.all(|(mark, expected)| mark.standing as u8 == expected.standing as u8);
            require(is_same, "the engine withdraws other releases")?;
        }
        for (cluster, expected) in (0..).zip(&expected.deployments) {
            let version = app.deployments.runs.iter().find(|(_, clusters)| clusters.contains(cluster));
            let has_passed = app.deployments.flags.get(&Flag::Passed).contains(cluster);
            let trial = version.map(|(version, _)| (version.release, has_passed));
            require(trial == expected.trial.map(|trial| (trial.version.release, trial.has_passed)), "a trial differs")?;
        }
        Ok(())
    }

    fn compare_answers(&self, model: &Hub, expected: &App) -> Agreement {
        let app = &self.leader.applications[expected.id];
        let all = hub_releases::explain(
            &self.leader,
            app,
            Moment { now: self.now_secs, obstacles: &self.sites },
            clusters(0..model.sites.len()),
        );
        for cluster in 0..model.sites.len() {
            let waiting = all.iter().find(|waiting| waiting.clusters.contains(cluster as u32));
            let hold = waiting.map(|waiting| (terms::hold(waiting.hold), waiting.wave));
            require(hold == model.explain(expected.id, cluster), "the engine gives another hold")?;
        }
        Ok(())
    }
}
