//! Rules 6 and 7: failures, aborts and rollbacks withdraw releases, and keep their changes from returning.

use super::*;

impl Hub {
    pub(super) fn fail_releases(&mut self, id: usize) {
        for number in Vec::from_iter(self.apps[id].live().map(|release| release.number)) {
            let app = &self.apps[id];
            let failure = self.turns(app, &app.releases[number]).find_map(|turn| Some((turn, turn.failure()?)));
            let Some((turn, clusters)) = failure else { continue };
            let stage = turn.wave().stage;
            let standing = if turn.rolls_back() { Standing::RolledBack } else { Standing::Failed };
            // Whatever comes next is tried in the first wave, so a failure there has no suspects to hold.
            let suspects = clusters.into_iter().flat_map(|cluster| turn.suspect_changes(cluster)).collect();
            let cause = Cause::Failure(if turn.index == 0 { Vec::new() } else { suspects });
            let app = &mut self.apps[id];
            app.releases[number].stages[stage].standing = standing;
            app.stops.push(Stop { stage, release: number, cause, lifted_from: None });
        }
    }
}

impl Release {
    #[must_use]
    pub fn is_open(&self, stage: Stage) -> bool {
        self.stages[stage].standing == Standing::Open
    }
}

impl App {
    /// The last release before `number` that has finished the stage, and is not withdrawn from it.
    #[must_use]
    pub fn base(&self, number: Number, stage: Stage) -> Option<Number> {
        let mut earlier = self.kept().filter(|release| release.number < number);
        earlier.rfind(|release| release.has_finished(stage) && release.is_open(stage)).map(|release| release.number)
    }

    fn clusters_from(&self, stage: Stage) -> impl Iterator<Item = Cluster> {
        (0..self.deployments.len()).filter(move |cluster| self.deployments[*cluster].stage >= Some(stage))
    }

    /// The first release that has none of the changes that a person stopped.
    pub(super) fn first_revert(&self, stop: &Stop, base: Option<Number>) -> Option<Number> {
        let reverts = |release: &&Release| {
            self.clusters_from(stop.stage).all(|cluster| {
                let before = base.map_or(Content::default(), |base| self.releases[base].contents[cluster]);
                changes(before, self.releases[stop.release].contents[cluster])
                    .all(|field| release.contents[cluster][field] == before[field])
            })
        };
        self.kept().filter(|release| release.number > stop.release).find(reverts).map(|release| release.number)
    }
}

impl Turn<'_> {
    /// The clusters that make the release fail in this wave: too many failed ones, or those of a failed metric gate.
    fn failure(self) -> Option<Vec<Cluster>> {
        let number = Some(self.release.number);
        let stage = self.wave().stage;
        let is_at_stake = self.has_begun() && self.release.is_open(stage) && !self.stage().is_expedited;
        if !is_at_stake || self.app.has_finished(self.release.number, stage) {
            return None;
        }
        let is_updated = |cluster: &Cluster| self.deployment(*cluster).release() == number;
        let slow: Vec<Cluster> = self.members().filter(is_updated).filter(|cluster| self.is_slow(*cluster)).collect();
        if !slow.is_empty() && !self.has_passed() {
            return Some(slow);
        }
        let is_due = !self.is_overtaken() && self.clearance_hold().is_none();
        let has_failed = |cluster: Cluster| self.deployment(cluster).trouble == number && self.has_failed(cluster);
        let count =
            self.members().filter(|cluster| has_failed(*cluster) || is_due && self.is_missing(*cluster)).count();
        (count > self.budget()).then(|| self.members().filter(|cluster| has_failed(*cluster)).collect())
    }

    fn suspect_changes(self, cluster: Cluster) -> impl Iterator<Item = (Cluster, Field)> {
        let mut worked = self.deployment(cluster).worked.iter();
        let before = worked.rfind(|version| version.release < Some(self.release.number)).copied().unwrap_or_default();
        changes(before.content, self.content(cluster)).map(move |field| (cluster, field))
    }

    /// A release that is withdrawn from a stage is also withdrawn from the later ones that it has not finished.
    pub(super) fn is_withdrawn(self) -> bool {
        let stage = self.wave().stage;
        let has_lost_proof = self.earlier().any(|turn| !self.release.is_open(turn.wave().stage));
        let is_withdrawn = !self.release.is_open(stage) || has_lost_proof && !self.release.has_finished(stage);
        is_withdrawn && self.hub.follows(Rule::Withdrawals)
    }

    pub(super) fn is_stopped(self) -> bool {
        let number = self.release.number;
        let stops = self.app.stops.iter().filter(|stop| stop.stage == self.wave().stage && stop.release < number);
        stops.filter(|stop| stop.lifted_from.is_none_or(|first| number < first)).any(|stop| match &stop.cause {
            Cause::Failure(suspects) => {
                let failed = &self.app.releases[stop.release].contents;
                let is_untouched =
                    suspects.iter().all(|(cluster, field)| self.content(*cluster)[*field] == failed[*cluster][*field]);
                self.index > 0 && !suspects.is_empty() && is_untouched && self.hub.follows(Rule::FailureStops)
            }
            Cause::Person { base } => !self.is_free_of(stop, *base) && self.hub.follows(Rule::PersonStops),
        })
    }

    /// Whether Git has reverted all that a person stopped, for this stage and the later ones, and has not put it back.
    fn is_free_of(self, stop: &Stop, base: Option<Number>) -> bool {
        let is_stopped = |(field, value): (Field, Value)| {
            let has = |number: Number| self.app.releases[number].contents.iter().any(|content| content[field] == value);
            value != 0 && has(stop.release) && !base.is_some_and(has)
        };
        let mut clusters = self.app.clusters_from(stop.stage);
        let is_back = clusters.any(|cluster| self.content(cluster).into_iter().enumerate().any(is_stopped));
        !is_back && self.app.first_revert(stop, base).is_some_and(|number| number <= self.release.number)
    }
}
