//! Gives commands their defaults, as the CLI does, and tells the checker what the command printed.

use super::World;
use crate::guarantees::Event;
use crate::rules::{App, Cause, Progress, Release, Standing};
use crate::terms::{Cluster, Command, Hold, Number, Offline, Stage, Verdict};

/// A command as typed. Commits have their numbers, and waves count from the stage's first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Approve { commit: Option<usize>, wave: Option<usize> },
    Unpin,
    Pause,
    Resume,
    Retry,
    Skip(Cluster),
    Supersede,
    Hotfix(usize),
    Expedite { passes_freezes: bool },
    Abort,
    RollBack(Option<usize>),
}

fn first_wave(release: &Release, stage: Stage) -> Option<usize> {
    release.declaration.waves.iter().position(|wave| wave.stage == stage)
}

/// The newest release that has arrived at the stage.
fn arrived(app: &App, stage: Stage) -> Option<&Release> {
    app.live().rfind(|release| match first_wave(release, stage) {
        Some(0) => true,
        Some(index) => release.stages[stage].is_hotfix || release.waves[index - 1].progress == Progress::Passed,
        None => false,
    })
}

fn release_at(app: &App, commit: usize) -> Option<Number> {
    let release = app.releases[app.first_release..].iter().rfind(|release| release.commit <= commit)?;
    (!release.is_forgotten).then_some(release.number)
}

impl World {
    /// Returns `None` if the hub refuses.
    pub fn steer(&mut self, id: usize, stage: Stage, verb: Verb) -> Option<()> {
        let app = &self.hub.apps[id];
        let arrived = arrived(app, stage);
        let last = arrived.map(|release| release.number);
        let command = match verb {
            Verb::Approve { commit, wave } => self.approval(id, stage, commit, wave)?,
            Verb::Unpin => Command::Unpin(app.live().next_back()?.number),
            Verb::Pause => Command::Pause,
            Verb::Resume if arrived.is_some_and(|release| release.stages[stage].standing == Standing::Failed) => {
                return self.accept_failures(id, stage, last?);
            }
            Verb::Resume => Command::Resume,
            Verb::Retry => Command::Retry(last?),
            Verb::Skip(cluster) if app.deployments[cluster].stage != Some(stage) => return None,
            Verb::Skip(cluster) => Command::Skip(cluster, last?),
            Verb::Supersede => Command::Supersede,
            Verb::Hotfix(_) if stage == 0 => return None,
            Verb::Hotfix(commit) => Command::Hotfix(release_at(app, commit)?),
            Verb::Expedite { passes_freezes } => Command::Expedite { release: last?, passes_freezes },
            Verb::Abort if arrived?.has_finished(stage) => return None,
            Verb::Abort => Command::Abort { base: app.base(last?, stage), last: last? },
            Verb::RollBack(Some(commit)) => {
                let base = release_at(app, commit).filter(|base| Some(*base) < last)?;
                Command::RollBack { base: Some(base), last: last? }
            }
            Verb::RollBack(None) => rollback(app, stage, last?)?,
        };
        self.run(id, stage, command);
        Some(())
    }

    /// `resume` after a failure is a retry that skips the failed clusters.
    fn accept_failures(&mut self, id: usize, stage: Stage, release: Number) -> Option<()> {
        let deployments = self.hub.apps[id].deployments.iter().enumerate();
        let has_failed = |content| self.hub.apps[id].deployments.iter().any(|one| one.failed.contains(&content));
        let failed = deployments
            .filter(|(_, one)| one.stage == Some(stage) && one.trouble.is_some() && has_failed(one.content()));
        let failed = failed.map(|(cluster, _)| cluster).collect();
        self.tell(id, stage, Command::Resume);
        self.retry_without(id, stage, release, failed);
        Some(())
    }

    /// It also skips the clusters for which `offline: fail` would fail the release again at once.
    pub(super) fn retry_without(&mut self, id: usize, stage: Stage, release: Number, mut skipped: Vec<Cluster>) {
        let app = &self.hub.apps[id];
        let mut waves = app.releases[release].declaration.waves.iter();
        if waves.any(|wave| wave.stage == stage && wave.offline == Offline::Fail) {
            let offline = (0..self.places.len()).filter(|cluster| !self.hub.sites[*cluster].is_online);
            skipped.extend(offline.filter(|cluster| app.deployments[*cluster].stage == Some(stage)));
        }
        self.tell(id, stage, Command::Retry(release));
        skipped.into_iter().for_each(|cluster| self.tell(id, stage, Command::Skip(cluster, release)));
        self.decide();
    }

    fn approval(&self, id: usize, stage: Stage, commit: Option<usize>, wave: Option<usize>) -> Option<Command> {
        let app = &self.hub.apps[id];
        let named = commit.map(|commit| release_at(app, commit));
        let mut releases = app.live().rev().filter(|release| named.is_none_or(|named| named == Some(release.number)));
        releases.find_map(|release| {
            let waves = &release.declaration.waves;
            let asks = |index: usize| {
                matches!(self.hub.clearance(id, release.number, index), Some(Hold::Approval | Hold::Stopped))
            };
            let waiting = (0..waves.len()).find(|index| waves[*index].stage == stage && asks(*index))?;
            let is_meant = wave.is_none_or(|wave| first_wave(release, stage) == waiting.checked_sub(wave));
            is_meant.then_some(Command::Approve { release: release.number, wave: waiting })
        })
    }

    pub(super) fn run(&mut self, id: usize, stage: Stage, command: Command) {
        self.tell(id, stage, command);
        self.decide();
    }

    fn tell(&mut self, id: usize, stage: Stage, command: Command) {
        let commit = |number: Number| self.commit_of(id, number);
        let event = match command {
            Command::Approve { release, wave } => Event::Approved { commit: commit(release), wave },
            Command::Unpin(release) => Event::Unpinned(commit(release)),
            Command::Pause => Event::Paused,
            Command::Resume => Event::Resumed,
            Command::Retry(release) => Event::Retried(commit(release)),
            Command::Skip(cluster, release) => Event::Skipped { cluster, commit: commit(release) },
            Command::Supersede => Event::Superseded,
            Command::Hotfix(release) => Event::Hotfix(commit(release)),
            Command::Expedite { release, passes_freezes } => {
                Event::Expedited { commit: commit(release), passes_freezes }
            }
            Command::Abort { base, last } => {
                Event::Stopped { base: base.map(commit), commit: commit(last), goes_back: false }
            }
            Command::RollBack { base, last } => {
                Event::Stopped { base: base.map(commit), commit: commit(last), goes_back: true }
            }
        };
        self.note(|world| format!("  {} stage {stage}: {event:?}", world.name(id)));
        self.checker.hear(id, stage, event);
        if let Command::Retry(_) = command {
            // The hub now asks such a spoke for what it has gone back to.
            for (workload, deployment) in self.workloads[id].iter_mut().zip(&self.hub.apps[id].deployments) {
                workload.is_undone &= deployment.stage != Some(stage) || deployment.verdict() != Some(Verdict::Undone);
            }
        }
        self.hub.command(id, stage, command);
        self.engine.iter_mut().for_each(|engine| engine.command(id, stage, command));
    }
}

/// Undoes the newest release that a cluster of the stage runs. Repeating the command changes nothing.
fn rollback(app: &App, stage: Stage, last: Number) -> Option<Command> {
    let is_repeated = app
        .stops
        .iter()
        .any(|stop| stop.stage == stage && stop.release == last && matches!(stop.cause, Cause::Person { .. }));
    if is_repeated && app.releases[last].stages[stage].standing == Standing::RolledBack {
        return None;
    }
    let clusters = || (0..app.deployments.len()).filter(|cluster| app.deployments[*cluster].stage == Some(stage));
    let current = &app.releases[clusters().filter_map(|cluster| app.deployments[cluster].release()).max()?];
    let base = app.kept().filter(|release| release.number < current.number).rfind(|release| {
        let has_begun =
            first_wave(release, stage).is_some_and(|index| release.waves[index].progress != Progress::Waiting);
        has_begun
            && release.is_open(stage)
            && clusters().any(|cluster| release.contents[cluster] != current.contents[cluster])
    });
    Some(Command::RollBack { base: Some(base?.number), last: last.max(current.number) })
}
