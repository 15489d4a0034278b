//! One release at one of its waves, which is what most rules are about.

use super::{App, Cluster, Content, Deployment, Hub, Progress, Release, StageMark, Wave, WaveMark, matches};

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

    pub(super) fn is_skipped(self, cluster: Cluster) -> bool {
        self.deployment(cluster).skipped_through >= Some(self.release.number)
    }

    pub(super) fn selects(self, cluster: Cluster) -> bool {
        let is_in_stage =
            self.hub.sites[cluster].is_managed && self.deployment(cluster).stage == Some(self.wave().stage);
        is_in_stage && matches(&self.wave().selector, &self.hub.head.labels[cluster])
    }

    /// The wave's clusters, without the skipped ones.
    pub(super) fn members(self) -> impl Iterator<Item = Cluster> {
        (0..self.hub.sites.len()).filter(move |cluster| {
            let is_own =
                || self.hub.turn_of(self.app, self.release, *cluster).is_some_and(|turn| turn.index == self.index);
            self.selects(*cluster) && is_own() && !self.is_skipped(*cluster)
        })
    }

    pub(super) fn budget(self) -> usize {
        self.members().count() * self.wave().budget_percent / 100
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

    /// The same wave in other releases. A wave is known by its stage and its name.
    pub(super) fn in_releases(self, releases: &'a [Release]) -> impl DoubleEndedIterator<Item = Self> {
        releases.iter().filter_map(move |release| {
            let index = release.declaration.waves.iter().position(|wave| self.is_named_like(wave))?;
            Some(Self { release, index, ..self })
        })
    }

    pub(super) fn is_named_like(self, wave: &Wave) -> bool {
        wave.stage == self.wave().stage && wave.name == self.wave().name
    }

    pub(super) fn older(self) -> impl DoubleEndedIterator<Item = Self> {
        self.in_releases(&self.app.releases[self.app.first_release..self.release.number])
    }
}
