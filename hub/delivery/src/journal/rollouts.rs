//! Follows each release through a stage: its arrival, its waves and its ending.

use std::sync::Arc;

use hub_desired::waves::title;
use hub_releases::facts::{Branch, Cause, Progress, Release, Standing};

use super::scene::{Scene, edit};
use crate::facts::Act;
use crate::facts::journal::{Ending, Rollout, Wave};

impl Scene<'_> {
    pub(super) fn note_releases(self, all: &mut Vec<Arc<Rollout>>) {
        let is_forgotten = |rollout: &Rollout| rollout.release.is_none_or(|own| self.app.releases.find(own).is_none());
        for rollout in all.iter_mut().filter(|own| own.is_under_way() && !own.is_rollback() && is_forgotten(own)) {
            Arc::make_mut(rollout).end(Ending::Superseded(None), self.unix_millis);
        }
        for release in self.app.releases.iter().filter(|release| release.declaration.first_wave(self.stage).is_some()) {
            self.note_release(release, all);
        }
    }

    fn note_release(self, release: &Release, all: &mut Vec<Arc<Rollout>>) {
        let ending = self.ending(release);
        let goes_on = ending.is_none() && release.has_arrived(self.stage);
        let known = all.iter().rposition(|own| own.release == Some(release.number) && !own.is_rollback());
        let is_new = match known {
            Some(at) => goes_on && !all[at].is_under_way() && all[at..].iter().any(|later| later.is_rollback()),
            None => {
                let had_arrived = self.former(release.number).is_some_and(|former| former.has_arrived(self.stage));
                goes_on || !had_arrived && matches!(ending, Some(Ending::Completed | Ending::Failed { .. }))
            }
        };
        if is_new {
            all.push(Arc::new(self.start(all, Some(release.number))));
        }
        let Some(rollout) = (if is_new { all.last_mut() } else { known.map(|at| &mut all[at]) }) else { return };
        // A cluster can still fail a release that has finished, but a withdrawn one keeps its causes.
        let is_open = release.is_open(self.stage) && ending != Some(Ending::Interrupted);
        edit(rollout, |rollout| {
            if goes_on {
                rollout.reopen();
            }
            if rollout.is_under_way() || is_open {
                self.note_failures(release, rollout, ending.as_ref());
            }
            if rollout.is_under_way() {
                self.note_waves(release, rollout, ending.is_some());
            }
            match (&rollout.ending, ending) {
                (None, Some(ending)) | (Some(Ending::Failed { .. }), Some(ending @ Ending::Aborted(_))) => {
                    rollout.end(ending, self.unix_millis);
                }
                _ => {}
            }
        });
    }

    /// Why the release goes no further in this stage.
    fn ending(self, release: &Release) -> Option<Ending> {
        let (stage, policy) = (self.stage, &release.declaration);
        let by = |act| self.record().last_decision(stage, &[act]).map(|last| last.by.clone()).unwrap_or_default();
        let mut stops =
            self.app.header.stops.iter().filter(|stop| (stop.stage, stop.release) == (stage, release.number));
        let has_failed = stops.any(|stop| matches!(stop.cause, Cause::Failure(_)));
        let front = self.waves(release).find(|index| release.marks.waves[*index].progress != Progress::Passed);
        let upstream =
            |own: &usize| if release.marks.stages[*own].is_hotfix { None } else { policy.upstream.get(own).copied() };
        let mut earlier_stages = std::iter::successors(upstream(&stage), upstream);
        match (release.marks.stages[stage].standing, front) {
            (Standing::Aborted, _) => Some(Ending::Aborted(by(Act::Abort))),
            (Standing::RolledBack, _) if !has_failed => Some(Ending::RolledBack(by(Act::RollBack))),
            (Standing::Failed | Standing::RolledBack, _) => {
                Some(Ending::Failed { wave: self.failed_wave(release).or(front).unwrap_or_default() })
            }
            (Standing::Open, None) => Some(Ending::Completed),
            _ if release.number < self.app.header.first_release => Some(Ending::Interrupted),
            _ if release.marks.branch != Branch::Included => Some(Ending::Reverted),
            _ if earlier_stages.any(|earlier| !release.is_open(earlier)) => Some(Ending::Withdrawn),
            (Standing::Open, Some(front)) => {
                let is_overtaken = hub_releases::is_overtaken(&self.delivery.rules, self.app, release.number, front);
                is_overtaken.then(|| Ending::Superseded(self.requester(Act::Supersede)))
            }
        }
    }

    fn waves(self, release: &Release) -> impl Iterator<Item = usize> {
        let stage = self.stage;
        release
            .declaration
            .waves
            .iter()
            .enumerate()
            .filter(move |(_, wave)| wave.stage == stage)
            .map(|(index, _)| index)
    }

    fn note_waves(self, release: &Release, rollout: &mut Rollout, is_ending: bool) {
        let notes = &self.record().releases[&release.number];
        let Some(spec) = notes.of_stage(self.stage) else { return };
        for index in self.waves(release).filter(|index| release.marks.waves[*index].progress != Progress::Waiting) {
            if rollout.wave(index).is_none() {
                let approvals = notes.approvals.iter().filter(|given| given.wave == index);
                rollout.waves.push(Wave {
                    index,
                    title: title(&spec.policy, &notes.waves[index]),
                    began_unix_millis: self.unix_millis,
                    approvers: approvals.map(|given| given.by.clone()).collect(),
                    ..Wave::default()
                });
            }
            let is_over = is_ending || release.marks.waves[index].progress == Progress::Passed;
            let Some(wave) = rollout.waves.iter_mut().find(|wave| wave.index == index) else { continue };
            if !is_over {
                wave.ended_unix_millis = 0;
            } else if wave.ended_unix_millis == 0 {
                wave.ended_unix_millis = self.unix_millis;
                wave.moved = self.moved(release, index);
            }
        }
        rollout.moved = rollout.waves.iter().map(|wave| wave.moved).sum();
    }

    /// The entry that ends a wave can also move its clusters on, or back.
    fn moved(self, release: &Release, index: usize) -> u64 {
        let mut updated = self.app.deployments.runs.get(&release.version()).clone();
        self.earlier.iter().for_each(|earlier| updated |= earlier.deployments.runs.get(&release.version()));
        let waves = hub_releases::waves_of(&self.delivery.rules, self.app, release.number, updated);
        waves.iter().find(|(own, _)| *own == index).map_or(0, |(_, places)| places.len())
    }
}
