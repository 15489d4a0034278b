//! Operators' commands for one stage of an application.

use super::*;

impl Hub {
    pub fn command(&mut self, id: usize, stage: Stage, command: Command) {
        let app = &mut self.apps[id];
        match command {
            Command::Approve { release, wave } => {
                app.releases[release].waves[wave].approvals += 1;
                app.lift_stops(stage, release);
            }
            Command::Unpin(release) => app.lift_stops(stage, release),
            Command::Pause => app.paused.extend([stage]),
            Command::Resume => {
                app.paused.remove(&stage);
                app.deployments.iter_mut().for_each(|deployment| deployment.is_unconfirmed = false);
            }
            Command::Retry(release) => app.retry(stage, release),
            Command::Skip(cluster, release) => app.deployments[cluster].skipped_through = Some(release),
            Command::Supersede => {
                let marks = app.releases.iter_mut().flat_map(|release| release.marks_mut(stage));
                let overtaking = marks.filter(|mark| mark.progress == Progress::Overtaking);
                overtaking.for_each(|mark| mark.progress = Progress::Begun);
            }
            Command::Hotfix(release) => {
                app.releases[release].stages[stage].is_hotfix = true;
                app.lift_stops(stage, release);
            }
            Command::Expedite { release, passes_freezes } => {
                app.releases[release].stages[stage].is_expedited = true;
                app.releases[release].stages[stage].passes_freezes |= passes_freezes;
            }
            Command::Abort { base, last } => app.withdraw(stage, base, last, Standing::Aborted),
            Command::RollBack { base, last } => app.withdraw(stage, base, last, Standing::RolledBack),
        }
    }
}

impl App {
    fn lift_stops(&mut self, stage: Stage, release: Number) {
        for stop in self.stops.iter_mut().filter(|stop| stop.stage == stage && stop.release < release) {
            stop.lifted_from = Some(stop.lifted_from.map_or(release, |first| first.min(release)));
        }
    }

    fn withdraw(&mut self, stage: Stage, base: Option<Number>, last: Number, standing: Standing) {
        for release in &mut self.releases[base.map_or(0, |number| number + 1)..=last] {
            if release.stages[stage].standing != Standing::RolledBack {
                release.stages[stage].standing = standing;
            }
        }
        self.stops.push(Stop { stage, release: last, cause: Cause::Person { base }, lifted_from: None });
    }

    /// Forgets what stands against the release in this stage. If it was withdrawn, it starts at the stage's first wave.
    fn retry(&mut self, stage: Stage, number: Number) {
        self.stops.retain(|stop| stop.stage != stage || stop.release != number);
        self.lift_stops(stage, number);
        let release = &mut self.releases[number];
        if release.stages[stage].standing == Standing::RolledBack {
            release.marks_mut(stage).for_each(|mark| mark.approvals = 0);
        }
        if !release.is_open(stage) {
            release.stages[stage].standing = Standing::Open;
            // They stay begun, so that the releases which this one has overtaken do not return.
            let begun = release.marks_mut(stage).filter(|mark| mark.progress != Progress::Waiting);
            begun.for_each(|mark| mark.progress = Progress::Begun);
        }
        for deployment in self.deployments.iter_mut().filter(|deployment| deployment.stage == Some(stage)) {
            deployment.failed.clear();
            deployment.doubted.clear();
            deployment.trouble = None;
            deployment.skipped_through = None;
            if let Some(trial) = &mut deployment.trial {
                trial.blamed_secs = 0;
                if trial.verdict == Verdict::Undone {
                    trial.version = trial.previous;
                    trial.verdict = Verdict::Starting;
                }
            }
        }
    }
}

impl Release {
    fn marks_mut(&mut self, stage: Stage) -> impl Iterator<Item = &mut WaveMark> {
        let marks = self.waves.iter_mut().zip(&self.declaration.waves);
        marks.filter(move |(_, wave)| wave.stage == stage).map(|(mark, _)| mark)
    }
}
