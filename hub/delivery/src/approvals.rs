//! Counts the approvals that a release's own policy and Git's head both accept.

use std::sync::Arc;

use hub_desired::source::catalog::spec::Approvers;
use hub_releases::commands::{self, Command};
use hub_releases::facts::{AppId, Application, Number, Progress};
use hub_releases::policy::Stage;

use crate::facts::{Actor, Delivery, wave_of};

impl Actor {
    pub(crate) fn is_one_of(&self, people: &Approvers) -> bool {
        self.groups.as_ref().is_some_and(|groups| people.admits(groups))
    }
}

impl Delivery {
    /// The people who must approve a wave of a release. Empty if any operator may.
    #[must_use]
    pub fn approvers(&self, id: AppId, release: Number, wave: usize) -> Vec<Approvers> {
        let (app, record) = (self.app(id), &self.records[&id]);
        let declared = &app.releases[release].declaration.waves[wave];
        let notes = &record.releases[&release];
        let then = notes.of_stage(declared.stage).map(|spec| (spec, notes.waves[wave].wave));
        let speaker = self
            .members(id)
            .map(|(_, bundle)| &*bundle.spec)
            .find(|spec| spec.is_declared && spec.stage() == declared.stage);
        let now = speaker.zip(app.header.declaration.position_of(declared).map(|index| record.waves[index].wave));
        then.into_iter()
            .chain(now)
            .filter_map(|(spec, index)| wave_of(&spec.policy, index).approval.approvers().cloned())
            .collect()
    }

    /// Drops the stage's approvals of each release whose rollback has ended in `next`.
    pub(crate) fn void_approvals(&mut self, next: &Application, stage: Stage) {
        for release in self.app(next.id).live().to_vec() {
            if release.is_rolled_back(stage) && next.releases[release.number].is_open(stage) {
                let notes = Arc::make_mut(&mut self.records[&next.id].releases[&release.number]);
                notes.approvals.retain(|given| release.declaration.waves[given.wave].stage != stage);
            }
        }
    }

    pub(crate) fn recount_approvals(&mut self, id: AppId) {
        for release in self.app(id).live().to_vec() {
            let notes = Arc::clone(&self.records[&id].releases[&release.number]);
            for (wave, mark) in release.marks.waves.iter().enumerate() {
                if mark.progress == Progress::Passed || mark.approvals == 0 && notes.approvals.is_empty() {
                    continue;
                }
                let approvers = self.approvers(id, release.number, wave);
                let given = notes.approvals.iter().filter(|given| given.wave == wave);
                let approvals = given.filter(|given| approvers.iter().all(|people| given.by.is_one_of(people))).count();
                let command = Command::Recount { release: release.number, wave, approvals };
                // The release has this wave, so the command cannot be refused.
                let _ =
                    commands::run(&mut self.rules.applications[id], release.declaration.waves[wave].stage, &command);
            }
        }
    }
}
