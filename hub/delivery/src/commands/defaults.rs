//! Finds the release that a command means.

use hub_releases::commands::Command;
use hub_releases::facts::{Application, Clusters, Number, Progress, Release, Site, Standing};
use hub_releases::policy::{self, Offline};
use hub_releases::rules::holds::Hold;

use super::verbs::Refusal;
use crate::facts::{Delivery, Home};

/// One stage of one application.
#[derive(Clone, Copy)]
pub(super) struct Stage<'a> {
    pub(super) delivery: &'a Delivery,
    pub(super) app: &'a Application,
    pub(super) stage: policy::Stage,
}

impl<'a> Stage<'a> {
    pub(super) fn places(self) -> &'a Clusters {
        self.app.deployments.stage.get(&self.stage)
    }

    pub(super) fn newest(self) -> Result<Number, Refusal> {
        self.app.live().last().map(|release| release.number).ok_or(Refusal::NoRelease)
    }

    pub(super) fn arrived(self) -> Result<Number, Refusal> {
        self.app
            .live()
            .iter()
            .rfind(|release| release.has_arrived(self.stage))
            .map(|release| release.number)
            .ok_or(Refusal::NoRelease)
    }

    pub(super) fn standing(self) -> Option<Standing> {
        Some(self.app.releases[self.arrived().ok()?].marks.stages[self.stage].standing)
    }

    pub(super) fn failed(self) -> Clusters {
        self.app.deployments.trouble.all() & self.app.deployments.failed.all() & self.places()
    }

    /// The places that `offline: fail` counts against the release.
    pub(super) fn missing(self, release: Number) -> Clusters {
        let mut waves = self.app.releases[release].declaration.waves.iter();
        let fails_offline = waves.any(|wave| wave.stage == self.stage && wave.offline == Offline::Fail);
        if fails_offline { self.places() - self.delivery.rules.sites.get(&Site::Online) } else { Clusters::new() }
    }

    fn with_goal(self, text: &str) -> Option<Number> {
        let (goal, home) = (text.parse().ok()?, Home { app: self.app.id, stage: self.stage });
        self.app.releases.iter().map(|release| release.number).find(|number| home.goal(Some(*number)) == goal)
    }

    /// The release with that goal, or the newest one up to that commit.
    pub(super) fn at(self, prefix: &str) -> Result<Number, Refusal> {
        if let Some(release) = self.with_goal(prefix) {
            return Ok(release);
        }
        let record = &self.delivery.records[&self.app.id];
        let released = self.app.live().iter().map(|release| (release.commit, &record.releases[&release.number].commit));
        let source =
            self.delivery.members(self.app.id).find_map(|(_, bundle)| self.delivery.sources.get(bundle.spec.source()));
        let heads = source.into_iter().flat_map(|source| &source.heads).map(|(number, commit)| (*number, commit));
        let matching = Vec::from_iter(
            released.chain(heads).filter(|(_, commit)| !prefix.is_empty() && commit.starts_with(prefix)),
        );
        let (last, commit) = *matching.iter().max().ok_or_else(|| Refusal::NoCommit(prefix.into()))?;
        if matching.iter().any(|(_, other)| *other != commit) {
            return Err(Refusal::AmbiguousCommit(prefix.into()));
        }
        let release = self.app.live().iter().rfind(|release| release.commit <= last);
        release.map(|release| release.number).ok_or_else(|| Refusal::NoCommit(prefix.into()))
    }

    /// The release and wave to approve. A wave that is named can be approved before its turn.
    pub(super) fn waiting(self, commit: Option<&str>, named: Option<u32>) -> Result<(Number, usize), Refusal> {
        let only = commit.map(|commit| self.at(commit)).transpose()?;
        // New labels give one commit several releases.
        let is_exact = commit.and_then(|text| self.with_goal(text)).is_some();
        let releases = self.app.live().iter().rev().filter(|release| match only {
            Some(only) if is_exact => only == release.number,
            Some(only) => self.app.releases[only].commit == release.commit,
            None => true,
        });
        let mut waves = releases.flat_map(|release| (0..release.marks.waves.len()).map(move |index| (release, index)));
        let found = waves.find(|(release, index)| {
            let position = self.delivery.records[&self.app.id].releases[&release.number].waves[*index].wave;
            let wave = &release.declaration.waves[*index];
            wave.stage == self.stage
                && named.is_none_or(|named| named == position)
                && match hub_releases::clearance(&self.delivery.rules, self.app, release.number, *index) {
                    Some(Hold::Approval | Hold::Stopped) => {
                        !hub_releases::is_overtaken(&self.delivery.rules, self.app, release.number, *index)
                    }
                    Some(Hold::Wave(_)) => {
                        named.is_some()
                            && release.has_arrived(self.stage)
                            && release.marks.waves[*index].approvals < wave.approvals
                    }
                    _ => false,
                }
        });
        found.map(|(release, index)| (release.number, index)).ok_or(Refusal::NothingToApprove)
    }

    pub(super) fn hotfix(self, commit: &str) -> Result<Number, Refusal> {
        if self.app.header.declaration.upstream.contains_key(&self.stage) {
            self.at(commit)
        } else {
            Err(Refusal::FirstStage)
        }
    }

    pub(super) fn abort(self) -> Result<Command, Refusal> {
        let last = self.arrived()?;
        if self.app.releases[last].has_finished(self.stage) {
            return Err(Refusal::Finished);
        }
        Ok(Command::Abort { base: self.app.last_finished(self.stage), last })
    }

    /// Undoes the newest release that a cluster of the stage runs. After `onFailure` has rolled one back, it pins the
    /// release to which the clusters have returned.
    pub(super) fn rollback(self) -> Result<Command, Refusal> {
        let last = self.arrived()?;
        let own = &self.app.deployments;
        let current =
            own.runs.split(self.places()).filter_map(|(version, _)| version.release).max().ok_or(Refusal::NoWayBack)?;
        let can_stay = current < last && self.app.releases[current].is_open(self.stage);
        if can_stay && self.standing() == Some(Standing::RolledBack) {
            return Ok(Command::RollBack { base: Some(current), last });
        }
        let mut earlier = self.app.releases.iter().filter(|release| release.number < current);
        let base = earlier
            .rfind(|release| self.is_way_back(release, &self.app.releases[current]))
            .map(|release| release.number);
        let has_adopted = own.worked.split(self.places()).any(|((_, version), _)| version.release.is_none());
        if base.is_none() && !has_adopted {
            return if can_stay {
                Ok(Command::RollBack { base: Some(current), last })
            } else {
                Err(Refusal::NoWayBack)
            };
        }
        Ok(Command::RollBack { base, last: last.max(current) })
    }

    fn is_way_back(self, release: &Release, current: &Release) -> bool {
        let first = release.declaration.first_wave(self.stage);
        // A cluster that is newer than a release says nothing about it.
        let known = self.places() - self.app.unknown(release.content) - self.app.unknown(current.content);
        first.is_some_and(|index| release.marks.waves[index].progress != Progress::Waiting)
            && release.is_open(self.stage)
            && (known.is_empty() || !self.app.differing(release.content, current.content, &known).is_empty())
    }
}
