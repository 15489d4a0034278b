//! A rollout is one release's way through one stage. This module finds a bundle's rollouts in the facts.

use std::sync::Arc;

use hub_core::state::{Attribution, Fleet, stored_text};
use hub_delivery::Delivery;
use hub_delivery::facts::{Act, Actor, Bundle, Home, Notes, journal};
use hub_releases::facts::{Application, Branch, Cause, Number, Progress, Release, StageMark, Standing};
use hub_releases::policy::Stage;
use hub_releases::rules::holds::Hold;

use super::bundle_stage::BundleStage;
use super::rollout_state::Phase;

#[derive(Clone, Copy)]
pub struct Rollout<'a> {
    /// The bundle that was asked about.
    pub own: BundleStage<'a>,
    pub delivery: &'a Delivery,
    pub app: &'a Application,
    pub stage: Stage,
    pub release: &'a Release,
    pub notes: &'a Notes,
}

/// An operator's name and reason.
#[must_use]
pub fn attribution(by: &Actor) -> Attribution {
    Attribution { actor: by.name.clone(), reason: by.reason.clone() }
}

impl<'a> Rollout<'a> {
    /// `None` if the release is forgotten, or does not go through the bundle's stage.
    #[must_use]
    pub fn of(fleet: &'a Fleet, bundle: &Bundle, release: Number) -> Option<Self> {
        Self::in_stage(BundleStage::of(fleet.delivery(), &bundle.spec.name)?, release)
    }

    pub(super) fn in_stage(own: BundleStage<'a>, number: Number) -> Option<Self> {
        let release = own.app.releases.find(number)?;
        release.declaration.first_wave(own.stage)?;
        Some(Self { own, delivery: own.delivery, app: own.app, stage: own.stage, release, notes: own.notes(number)? })
    }

    /// That of the newest release that has arrived at the stage.
    #[must_use]
    pub fn current(fleet: &'a Fleet, bundle: &Bundle) -> Option<Self> {
        Self::of(fleet, bundle, fleet.delivery().arrived(&bundle.spec.name)?)
    }

    /// The one that lists show: the current one, unless an abort or a rollback keeps that from starting.
    #[must_use]
    pub fn shown(fleet: &'a Fleet, bundle: &Bundle) -> Option<Self> {
        let stop = fleet.delivery().manual_stop(&bundle.spec.name);
        stop.and_then(|stop| Self::of(fleet, bundle, stop.release)).or_else(|| Self::current(fleet, bundle))
    }

    /// Those that can still go on, newest first.
    #[must_use]
    pub fn under_way(fleet: &'a Fleet, bundle: &Bundle) -> Vec<Self> {
        let all =
            Self::current(fleet, bundle).into_iter().flat_map(|current| [current].into_iter().chain(current.older()));
        all.filter(|rollout| rollout.is_under_way()).collect()
    }

    /// Those of older releases since the last one that has finished the stage, newest first.
    pub(super) fn older(self) -> impl Iterator<Item = Self> {
        let finished = self.app.last_finished(self.stage);
        let unfinished = self.app.live().iter().rev().take_while(move |release| Some(release.number) > finished);
        let older = unfinished.filter(move |older| older.number < self.release.number && older.has_arrived(self.stage));
        older.filter_map(move |older| Self::in_stage(self.own, older.number))
    }

    #[must_use]
    pub fn home(self) -> Home {
        Home { app: self.app.id, stage: self.stage }
    }

    #[must_use]
    pub fn commit(self) -> &'a str {
        &self.notes.commit
    }

    #[must_use]
    pub fn mark(self) -> StageMark {
        self.release.marks.stages.get(self.stage).copied().unwrap_or_default()
    }

    /// Its entry in the journal.
    #[must_use]
    pub fn record(self) -> Option<&'a journal::Rollout> {
        self.own.record.rollout(self.stage, self.release.number).map(Arc::as_ref)
    }

    /// The rollback that has undone it, while it stays withdrawn.
    #[must_use]
    pub fn rollback(self) -> Option<&'a journal::Rollout> {
        if self.mark().standing != Standing::RolledBack {
            return None;
        }
        let undoes_it = |rollback: &journal::Rollback| rollback.from >= Some(self.release.number);
        let mut all = self.own.record.rollouts_of(self.stage).map(Arc::as_ref);
        all.rfind(|record| {
            record.rollback.as_ref().is_some_and(undoes_it) && record.release < Some(self.release.number)
        })
    }

    /// The positions of the stage's waves among those of the release.
    pub fn waves(self) -> impl Iterator<Item = usize> {
        let all = self.release.declaration.waves.iter().enumerate();
        all.filter(move |(_, wave)| wave.stage == self.stage).map(|(index, _)| index)
    }

    #[must_use]
    pub fn progress(self, wave: usize) -> Progress {
        self.release.marks.waves.get(wave).map(|mark| mark.progress).unwrap_or_default()
    }

    /// The first wave that has not passed it.
    #[must_use]
    pub fn front(self) -> Option<usize> {
        self.waves().find(|wave| self.progress(*wave) != Progress::Passed)
    }

    /// Such as `canary`.
    #[must_use]
    pub fn title(self, wave: usize) -> String {
        self.own.wave(self.release.number, wave).map(|wave| wave.title()).unwrap_or_default()
    }

    /// Such as `wave "canary"`.
    #[must_use]
    pub fn label(self, wave: usize) -> String {
        self.own.wave(self.release.number, wave).map(|wave| wave.label()).unwrap_or_default()
    }

    /// Why it is not cleared for the wave.
    #[must_use]
    pub fn clearance(self, wave: usize) -> Option<Hold> {
        hub_releases::clearance(&self.delivery.rules, self.app, self.release.number, wave)
    }

    pub(super) fn is_overtaken(self, wave: usize) -> bool {
        hub_releases::is_overtaken(&self.delivery.rules, self.app, self.release.number, wave)
    }

    /// The approvals that the wave needs, with one that Git's head has added.
    #[must_use]
    pub fn approvals_needed(self, wave: usize) -> usize {
        let Some(declared) = self.release.declaration.waves.get(wave) else { return 0 };
        let today = &self.app.header.declaration;
        let added = today.position_of(declared).and_then(|index| today.waves.get(index));
        let added = added.filter(|_| self.progress(wave) != Progress::Passed);
        declared.approvals.max(added.map_or(0, |wave| wave.approvals))
    }

    /// Who has approved the wave, in order.
    #[must_use]
    pub fn approvers(self, wave: usize) -> Vec<Attribution> {
        self.notes.approvals.iter().filter(|given| given.wave == wave).map(|given| attribution(&given.by)).collect()
    }

    /// Who has last given this command for the release or, if nobody has, for the stage.
    #[must_use]
    pub fn decision(self, act: Act) -> Option<Attribution> {
        let own = self.notes.decisions.iter().rfind(|decision| decision.stage == self.stage && decision.act == act);
        own.or_else(|| self.own.record.last_decision(self.stage, &[act])).map(|decision| attribution(&decision.by))
    }

    /// Who has paused the stage. The release that the command named may be forgotten.
    pub(super) fn paused_by(self) -> Option<Attribution> {
        let last = self.own.record.last_decision(self.stage, &[Act::Pause]).map(|last| attribution(&last.by));
        let unknown = || Attribution { actor: "an operator".into(), reason: String::new() };
        self.app.header.paused.contains(&self.stage).then(|| last.unwrap_or_else(unknown))
    }

    /// Whether its failure has withdrawn it from the stage, whatever has happened since.
    pub(super) fn has_failed(self) -> bool {
        let mut stops = self.app.header.stops.iter().filter(|stop| matches!(stop.cause, Cause::Failure(_)));
        self.mark().standing == Standing::Failed
            || stops.any(|stop| (stop.stage, stop.release) == (self.stage, self.release.number))
    }

    pub(super) fn failed_wave(self) -> Option<usize> {
        match self.record().and_then(|record| record.ending.as_ref()) {
            _ if !self.has_failed() => None,
            Some(journal::Ending::Failed { wave }) => Some(*wave),
            _ => self.front(),
        }
    }

    /// Its rollouts in the stages before this one, nearest first. A hotfix starts in its own stage.
    pub(super) fn upstream(self) -> impl Iterator<Item = Self> {
        let previous = |rollout: &Self| {
            let stage =
                rollout.release.declaration.upstream.get(&rollout.stage).filter(|_| !rollout.mark().is_hotfix)?;
            Self::in_stage(rollout.own.in_stage(*stage)?, rollout.release.number)
        };
        std::iter::successors(previous(&self), previous)
    }

    /// The earlier stage whose withdrawal keeps it from finishing this one.
    pub(super) fn withdrawn_upstream(self) -> Option<Self> {
        self.front()?;
        self.upstream().find(|earlier| earlier.mark().standing != Standing::Open)
    }

    #[must_use]
    pub fn phase(self) -> Phase {
        let by_hub = |reason: String| Phase::Aborted(Attribution { actor: stored_text::HUB.into(), reason });
        match (self.mark().standing, self.front()) {
            (Standing::Aborted, _) => Phase::Aborted(self.decision(Act::Abort).unwrap_or_default()),
            (Standing::RolledBack, _) if !self.has_failed() => {
                Phase::Aborted(self.decision(Act::RollBack).unwrap_or_default())
            }
            (Standing::Failed | Standing::RolledBack, _) => Phase::Failed,
            (Standing::Open, None) => Phase::Done,
            (Standing::Open, Some(front)) if self.is_overtaken(front) => Phase::Superseded,
            _ if let Some(earlier) = self.withdrawn_upstream() => {
                by_hub(format!("the release was withdrawn in {}", earlier.own.name))
            }
            _ => self.paused_by().map_or(Phase::Running, Phase::Paused),
        }
    }

    /// Whether it can still go on, perhaps after a pause or an approval.
    #[must_use]
    pub fn is_under_way(self) -> bool {
        self.release.marks.branch == Branch::Included && matches!(self.phase(), Phase::Running | Phase::Paused(_))
    }

    /// The older rollout that its next wave finishes first, because a wave does not drop two releases in a row.
    #[must_use]
    pub fn queued_behind(self) -> Option<Self> {
        let front = self.front().filter(|front| self.progress(*front) == Progress::Waiting)?;
        let wave = self.release.declaration.waves.get(front).filter(|_| self.clearance(front).is_none())?;
        self.older().find(|older| {
            let same = older.release.declaration.position_of(wave);
            same.is_some_and(|index| older.progress(index) == Progress::Overtaking && !older.is_overtaken(index))
        })
    }

    /// The oldest release since which the bundle has had this content. A cluster that is added does not change it.
    pub(super) fn origin(self) -> Self {
        let goals = &self.own.bundle.goals;
        let Some(own) = goals.get(&self.release.content) else { return self };
        let is_same = |older: &&Arc<Release>| {
            goals.get(&older.content).is_some_and(|goal| {
                let all = goal.clusters() & self.own.places();
                let known = &all - goal.without_content(&all);
                !known.is_empty()
                    && (own.differences(goal) & known).iter().all(|place| own.get(place) == goal.get(place))
            })
        };
        let older = self.app.releases.iter().rev().filter(|older| older.number < self.release.number);
        older.take_while(is_same).last().and_then(|first| Self::in_stage(self.own, first.number)).unwrap_or(self)
    }

    /// The journal's entry that stands for it: its own, or the one before if it has changed no cluster.
    pub(super) fn telling_record(self) -> Option<&'a journal::Rollout> {
        let own = self.record()?;
        let mut earlier = self.own.record.rollouts_of(self.stage).filter(|record| record.number <= own.number);
        let last = earlier.rfind(|record| !record.is_idle()).map(Arc::as_ref);
        let stands_in =
            |last: &&journal::Rollout| last.ending == Some(journal::Ending::Completed) && !last.is_rollback();
        Some(last.filter(stands_in).unwrap_or(own))
    }
}
