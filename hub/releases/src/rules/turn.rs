//! One release at one of its waves, which is what most rules are about.

use std::cell::OnceCell;

use super::suspects::Suspicion;
use crate::facts::{
    Application, Clusters, ContentId, Deployments, Hub, Number, Progress, Release, Secs, Site, StageMark, Version,
    WaveMark,
};
use crate::obstacles::{Direction, Obstacle, Obstacles};
use crate::policy::{Offline, OnFailure, Stage, Wave};

/// The input of a decision, beside the stored facts.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    pub now: Secs,
    pub obstacles: &'a dyn Obstacles,
}

/// One application at one moment.
pub(crate) struct Scene<'a> {
    pub(crate) hub: &'a Hub,
    pub(crate) app: &'a Application,
    pub(crate) moment: Moment<'a>,
    suspicion: OnceCell<Suspicion>,
}

#[derive(Clone, Copy)]
pub(crate) struct Turn<'a> {
    pub(crate) scene: &'a Scene<'a>,
    pub(crate) release: &'a Release,
    pub(crate) index: usize,
}

impl<'a> Scene<'a> {
    pub(crate) fn new(hub: &'a Hub, app: &'a Application, moment: Moment<'a>) -> Self {
        Self { hub, app, moment, suspicion: OnceCell::new() }
    }

    pub(crate) fn suspicion(&self) -> &Suspicion {
        self.suspicion.get_or_init(|| Suspicion::of(self.hub, self.app))
    }

    pub(crate) fn in_doubt(&self) -> &Clusters {
        &self.suspicion().in_doubt
    }

    pub(crate) fn sites(&self, site: Site) -> &'a Clusters {
        self.hub.sites.get(&site)
    }

    pub(crate) fn in_stage(&self, stage: Stage) -> Clusters {
        self.app.deployments.stage.get(&stage) & self.sites(Site::Managed)
    }

    pub(crate) fn turn(&'a self, number: Number, index: usize) -> Turn<'a> {
        Turn { scene: self, release: &self.app.releases[number], index }
    }

    pub(crate) fn turns(&'a self, release: &'a Release) -> impl DoubleEndedIterator<Item = Turn<'a>> {
        (0..release.marks.waves.len()).map(move |index| Turn { scene: self, release, index })
    }

    /// Divides clusters between the waves of a release. Each belongs to the first wave that selects it, and that has chosen
    /// it if the wave has a sample.
    pub(crate) fn divide(&'a self, release: &'a Release, mut rest: Clusters) -> Vec<(Turn<'a>, Clusters)> {
        rest &= self.sites(Site::Managed);
        let mut parts = Vec::new();
        for turn in self.turns(release) {
            let claimed = turn.claims(&rest);
            if !claimed.is_empty() {
                rest -= &claimed;
                parts.push((turn, claimed));
            }
        }
        parts
    }

    /// Divides clusters between the waves whose settings judge their trials. The newest release speaks for content that a
    /// cluster brought along.
    pub(crate) fn judges(&'a self, among: &Clusters) -> Vec<(Turn<'a>, Version, Clusters)> {
        let mut parts = Vec::new();
        for (version, clusters) in self.app.deployments.versions_of(among) {
            let own = version.release.map(|number| &self.app.releases[number]);
            let Some(release) = own.or(self.app.releases.last()) else { continue };
            parts.extend(self.divide(release, clusters).into_iter().map(|(turn, own)| (turn, version, own)));
        }
        parts
    }
}

impl<'a> Turn<'a> {
    pub(crate) fn app(self) -> &'a Application {
        self.scene.app
    }

    pub(crate) fn deployments(self) -> &'a Deployments {
        &self.scene.app.deployments
    }

    pub(crate) fn wave(self) -> &'a Wave {
        &self.release.declaration.waves[self.index]
    }

    pub(crate) fn mark(self) -> &'a WaveMark {
        &self.release.marks.waves[self.index]
    }

    pub(crate) fn stage(self) -> StageMark {
        self.release.marks.stages[self.wave().stage]
    }

    pub(crate) fn content(self) -> ContentId {
        self.release.content
    }

    pub(crate) fn version(self) -> Version {
        self.release.version()
    }

    pub(crate) fn has_begun(self) -> bool {
        self.mark().progress != Progress::Waiting
    }

    pub(crate) fn has_passed(self) -> bool {
        self.mark().progress == Progress::Passed
    }

    /// Those of the clusters that have the release's content, whichever release brought it.
    pub(crate) fn arrived_in(self, among: &Clusters) -> Clusters {
        self.app().running(self.content(), among)
    }

    /// The clusters that were given this very release.
    pub(crate) fn updated(self) -> Clusters {
        self.deployments().runs.select(|version| version.release == Some(self.release.number))
    }

    pub(crate) fn failed_in(self, among: &Clusters) -> Clusters {
        self.app().failed_with(self.content(), among)
    }

    pub(crate) fn skipped(self) -> Clusters {
        self.deployments().skipped_through.select(|number| *number >= self.release.number)
    }

    /// The clusters that the wave's selector matches, without the skipped ones.
    pub(crate) fn selected(self) -> Clusters {
        self.selects(self.scene.sites(Site::Managed)) - self.skipped()
    }

    /// Those of them that no earlier wave has.
    pub(crate) fn candidates(self) -> Clusters {
        (0..self.index).fold(self.selected(), |rest, index| &rest - Self { index, ..self }.claims(&rest))
    }

    pub(crate) fn members(self) -> Clusters {
        self.sampled(self.candidates())
    }

    /// How many of the wave's clusters may fail.
    pub(crate) fn budget(self) -> u64 {
        if self.continues() { u64::MAX } else { self.wave().budget.of(|| self.members().len()) }
    }

    pub(crate) fn continues(self) -> bool {
        self.wave().on_failure == OnFailure::Continue
    }

    /// Whether a failure takes clusters back.
    pub(crate) fn rolls_back(self) -> bool {
        match self.wave().on_failure {
            OnFailure::RollBack => true,
            OnFailure::RollBackBeforeHooks => !self.stage().has_run_hook,
            OnFailure::Pause | OnFailure::Continue => false,
        }
    }

    /// The members that `offline: fail` counts as failed, until the wave has passed.
    pub(crate) fn missing(self) -> Clusters {
        if self.wave().offline != Offline::Fail || self.has_passed() {
            return Clusters::new();
        }
        let offline = self.members() - self.scene.sites(Site::Online);
        &offline - self.arrived_in(&offline)
    }

    /// Those of the clusters that the obstacle keeps from the release.
    pub(crate) fn kept_by(self, obstacle: Obstacle, among: &Clusters) -> Clusters {
        self.scene.moment.obstacles.find(obstacle, self.app(), (Direction::Forward, self.version()), among)
    }

    /// The waves that the release goes through before this one, nearest first. A hotfix starts in its own stage.
    pub(crate) fn earlier(self) -> impl Iterator<Item = Self> {
        std::iter::successors(self.previous(), |turn| turn.previous())
    }

    /// The same wave in older releases, newest first.
    pub(crate) fn older(self) -> impl Iterator<Item = Self> {
        let releases = self.app().live().iter().rev().filter(move |release| release.number < self.release.number);
        releases.filter_map(move |release| self.in_release(release))
    }

    /// The same wave in newer releases.
    pub(crate) fn newer(self) -> impl Iterator<Item = Self> {
        self.app().releases.since(self.release.number + 1).iter().filter_map(move |release| self.in_release(release))
    }

    fn in_release(self, release: &'a Release) -> Option<Self> {
        Some(Self { release, index: release.declaration.position_of(self.wave())?, ..self })
    }

    fn previous(self) -> Option<Self> {
        let previous = Self { index: self.release.declaration.previous(self.index)?, ..self };
        (previous.wave().stage == self.wave().stage || !self.stage().is_hotfix).then_some(previous)
    }

    fn selects(self, among: &Clusters) -> Clusters {
        among & self.scene.hub.labels.select(&self.wave().selector) & self.deployments().stage.get(&self.wave().stage)
    }

    fn sampled(self, clusters: Clusters) -> Clusters {
        if self.wave().sample.is_some() { clusters & &*self.mark().canaries.0 } else { clusters }
    }

    fn claims(self, among: &Clusters) -> Clusters {
        self.sampled(self.selects(among))
    }
}
