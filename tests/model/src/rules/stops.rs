//! Rules 6 and 7: failures, aborts and rollbacks withdraw releases, and keep their changes from returning.

use super::turn::Turn;
use super::{App, Cause, Cluster, Content, Hub, Number, Release, Rule, Stage, Standing, Stop, changes};

impl Hub {
    pub(super) fn fail_releases(&mut self, id: usize) {
        for number in self.apps[id].first_release..self.apps[id].releases.len() {
            let app = &self.apps[id];
            let failure = self.turns(app, &app.releases[number]).find_map(|turn| Some((turn, turn.failure()?)));
            let Some((turn, clusters)) = failure else { continue };
            let stage = turn.wave().stage;
            let standing = if turn.wave().rolls_back { Standing::RolledBack } else { Standing::Failed };
            // Whatever comes next is tried in the first wave, so a failure there has no suspects to hold.
            let cause = Cause::FailedIn(if turn.index == 0 { Vec::new() } else { clusters });
            let app = &mut self.apps[id];
            app.releases[number].stages[stage].standing = standing;
            app.stops.push(Stop { stage, release: number, base: app.base(number, stage), cause, lifted_from: None });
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
        let earlier = &self.releases[..number];
        earlier.iter().rposition(|release| release.has_finished(stage) && release.is_open(stage))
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
        let failed: Vec<Cluster> = self
            .members()
            .filter(|cluster| self.deployment(*cluster).trouble == number && self.has_failed(*cluster))
            .collect();
        (failed.len() > self.budget()).then_some(failed)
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
        self.app.stops.iter().any(|stop| {
            let is_lifted = stop.lifted_from.is_some_and(|first| first <= number);
            stop.stage == self.wave().stage && stop.release < number && !is_lifted && self.is_held_by(stop)
        })
    }

    fn is_held_by(self, stop: &Stop) -> bool {
        let stopped = &self.app.releases[stop.release];
        let base = stop.base.map(|number| &self.app.releases[number]);
        let before = |cluster: Cluster| base.map_or(Content::default(), |base| base.contents[cluster]);
        let changed =
            |cluster: Cluster| changes(before(cluster), stopped.contents[cluster]).map(move |field| (cluster, field));
        match &stop.cause {
            Cause::FailedIn(clusters) => {
                let mut suspects = clusters.iter().copied().flat_map(changed).peekable();
                let applies = self.index > 0 && suspects.peek().is_some() && self.hub.follows(Rule::FailureStops);
                applies
                    && suspects.all(|(cluster, field)| self.content(cluster)[field] == stopped.contents[cluster][field])
            }
            Cause::Person => {
                let clusters =
                    || (0..self.hub.sites.len()).filter(|cluster| self.deployment(*cluster).stage >= Some(stop.stage));
                let reverts = |release: &Release| {
                    clusters()
                        .flat_map(changed)
                        .all(|(cluster, field)| release.contents[cluster][field] == before(cluster)[field])
                };
                let was_reverted = self.app.releases[stop.release + 1..=self.release.number].iter().any(reverts);
                let is_new = |setting: &&_| base.is_none_or(|base| !base.declaration.settings.contains(setting));
                let mut settings = stopped.declaration.settings.iter().filter(is_new);
                let has_setting = settings.any(|setting| {
                    let is_used = |cluster: Cluster| self.content(cluster)[setting.field] == setting.value;
                    self.release.declaration.settings.contains(setting) && clusters().any(is_used)
                });
                (has_setting || !was_reverted) && self.hub.follows(Rule::PersonStops)
            }
        }
    }
}
