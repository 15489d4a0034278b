//! One release at one of its waves, which is what most rules are about.

use super::*;

#[derive(Clone, Copy)]
pub(super) struct Turn<'a> {
    pub(super) hub: &'a Hub,
    pub(super) app: &'a App,
    pub(super) release: &'a Release,
    pub(super) index: usize,
}

impl Hub {
    pub(super) fn turns<'a>(&'a self, app: &'a App, release: &'a Release) -> impl Iterator<Item = Turn<'a>> {
        (0..release.waves.len()).map(move |index| Turn { hub: self, app, release, index })
    }

    /// A cluster belongs to the first wave that matches it, and that has chosen it if the wave has `take`.
    pub(super) fn turn_of<'a>(&'a self, app: &'a App, release: &'a Release, cluster: Cluster) -> Option<Turn<'a>> {
        self.turns(app, release).find(|turn| {
            turn.selects(cluster) && (turn.wave().take.is_none() || turn.mark().canaries.contains(&cluster))
        })
    }
}

impl<'a> Turn<'a> {
    pub(super) fn wave(self) -> &'a Wave {
        &self.release.declaration.waves[self.index]
    }

    pub(super) fn mark(self) -> &'a WaveMark {
        &self.release.waves[self.index]
    }

    pub(super) fn stage(self) -> StageMark {
        self.release.stages[self.wave().stage]
    }

    pub(super) fn has_begun(self) -> bool {
        self.mark().progress != Progress::Waiting
    }

    pub(super) fn has_passed(self) -> bool {
        self.mark().progress == Progress::Passed
    }

    pub(super) fn content(self, cluster: Cluster) -> Content {
        self.release.contents[cluster]
    }

    pub(super) fn deployment(self, cluster: Cluster) -> &'a Deployment {
        &self.app.deployments[cluster]
    }

    pub(super) fn is_in(self, cluster: Cluster) -> bool {
        self.deployment(cluster).content() == self.content(cluster)
    }

    pub(super) fn verdict(self, cluster: Cluster) -> Option<Verdict> {
        self.deployment(cluster).verdict()
    }

    pub(super) fn is_skipped(self, cluster: Cluster) -> bool {
        self.deployment(cluster).skipped_through >= Some(self.release.number)
    }

    pub(super) fn is_in_stage(self, cluster: Cluster) -> bool {
        self.hub.sites[cluster].is_managed && self.deployment(cluster).stage == Some(self.wave().stage)
    }

    fn selects(self, cluster: Cluster) -> bool {
        self.is_in_stage(cluster) && matches(&self.wave().selector, &self.hub.head.labels[cluster])
    }

    /// The clusters that the wave's selector matches, without the skipped ones.
    pub(super) fn selected(self) -> impl Iterator<Item = Cluster> {
        self.hub.clusters().filter(move |cluster| self.selects(*cluster) && !self.is_skipped(*cluster))
    }

    pub(super) fn wave_of(self, cluster: Cluster) -> Option<usize> {
        self.hub.turn_of(self.app, self.release, cluster).map(|turn| turn.index)
    }

    pub(super) fn members(self) -> impl Iterator<Item = Cluster> {
        self.selected().filter(move |cluster| self.wave_of(*cluster) == Some(self.index))
    }

    pub(super) fn budget(self) -> usize {
        if self.wave().continues() { self.hub.sites.len() } else { self.wave().budget.of(self.members().count()) }
    }

    pub(super) fn rolls_back(self) -> bool {
        let is_before_hooks = self.wave().on_failure == OnFailure::RollBackBeforeHooks && !self.stage().has_run_hook;
        self.wave().on_failure == OnFailure::RollBack || is_before_hooks
    }

    /// Whether `offline: fail` counts the cluster as failed.
    pub(super) fn is_missing(self, cluster: Cluster) -> bool {
        let is_left_behind = !self.hub.sites[cluster].is_online && !self.is_in(cluster);
        self.wave().offline == Offline::Fail && !self.has_passed() && is_left_behind
    }

    /// The waves that the release goes through before this one, nearest first. A hotfix starts in its own stage.
    pub(super) fn earlier(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |turn| {
            let previous = Self { index: turn.index.checked_sub(1)?, ..*turn };
            let is_left_out = previous.wave().stage != turn.wave().stage && turn.stage().is_hotfix;
            (!is_left_out).then_some(previous)
        })
        .skip(1)
    }

    /// A wave is known by its stage and its name.
    pub(super) fn is_named_like(self, wave: &Wave) -> bool {
        wave.stage == self.wave().stage && wave.name == self.wave().name
    }

    /// The same wave in all releases.
    pub(super) fn same_wave(self) -> impl DoubleEndedIterator<Item = Self> {
        let turn = move |release| self.hub.turns(self.app, release).find(|turn| self.is_named_like(turn.wave()));
        self.app.live().filter_map(turn)
    }

    pub(super) fn older(self) -> impl DoubleEndedIterator<Item = Self> {
        self.same_wave().filter(move |turn| turn.release.number < self.release.number)
    }
}
