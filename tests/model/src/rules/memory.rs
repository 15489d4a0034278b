//! Rule 1: an application remembers its recent releases, and those that a cluster, a wave or a stop still needs.

use super::*;

impl Hub {
    pub(super) fn forget(&mut self, id: usize) {
        let mut next = self.apps[id].clone();
        let app = &self.apps[id];
        let older_stops = app.stops.len().saturating_sub(self.remembered);
        let stops = app.stops.iter().enumerate();
        let stops =
            stops.filter(|(index, stop)| *index >= older_stops || !app.has_finished(stop.release + 1, stop.stage));
        next.stops = stops.map(|(_, stop)| stop.clone()).collect();
        let forgotten = Vec::from_iter(app.kept().filter(|release| !self.is_needed(app, &next.stops, release)));
        forgotten.iter().for_each(|release| next.releases[release.number].is_forgotten = true);
        for (cluster, own) in next.deployments.iter_mut().enumerate().take_while(|_| !forgotten.is_empty()) {
            own.worked.retain(|version| version.release.is_none_or(|number| !next.releases[number].is_forgotten));
            let offered = next.releases.iter().filter(|one| !one.is_forgotten).map(|one| one.contents[cluster]);
            let possible =
                Vec::from_iter(offered.chain(own.worked.iter().map(|one| one.content)).chain([own.content()]));
            own.failed.retain(|content| possible.contains(content));
            own.doubted.retain(|content| possible.contains(content));
        }
        self.apps[id] = next;
    }

    fn is_needed(&self, app: &App, stops: &[Stop], release: &Release) -> bool {
        let number = Some(release.number);
        let newer = || app.kept().filter(|other| other.number > release.number);
        let is_recent_in = |stage: Stage| {
            let counts = |release: &&Release| release.has_finished(stage) && release.is_open(stage);
            counts(&release) && newer().filter(counts).count() < self.remembered
        };
        let mut trials = app.deployments.iter().filter_map(|deployment| deployment.trial);
        let is_named_by = |stop: &Stop| match stop.cause {
            Cause::Person { base } => [Some(stop.release), base, app.first_revert(stop, base)].contains(&number),
            Cause::Failure(_) => stop.release == release.number,
        };
        let is_due = |other: &Release| {
            other.declaration.dependencies.iter().any(|dependency| dependency.name == app.declaration.name)
                && self.as_of(app, other.commit).is_some_and(|due| due.number == release.number)
        };
        newer().count() < self.remembered
            || (0..release.stages.len()).any(is_recent_in)
            || release.number >= app.first_release && self.turns(app, release).any(Turn::is_under_way)
            || trials.any(|trial| trial.version.release == number || trial.previous.release == number)
            || stops.iter().any(is_named_by)
            || self.apps.iter().flat_map(App::live).any(is_due)
    }
}

impl Turn<'_> {
    /// Whether the wave works on the release, has been told to, or would give it to a new cluster.
    fn is_under_way(self) -> bool {
        let is_good = |turn: Turn| turn.has_passed() && !turn.is_withdrawn();
        let is_wanted = self.has_begun() || self.mark().approvals > 0 || self.stage().is_hotfix;
        let mut newer = self.same_wave().filter(|turn| turn.release.number > self.release.number);
        !self.app.has_finished(self.release.number, self.wave().stage)
            && (is_wanted && !self.is_overtaken() || is_good(self) && !newer.any(is_good))
    }
}
