//! Rule 8: a release fails only where nothing else can be the cause.

use super::*;

impl Hub {
    pub fn report(&mut self, id: usize, cluster: Cluster, verdict: Verdict, metrics: Metrics) {
        if let Some(trial) = &mut self.apps[id].deployments[cluster].trial {
            trial.is_broken = verdict == Verdict::Failing || trial.is_broken && verdict != Verdict::Passing;
            trial.verdict = verdict;
            trial.metrics = metrics;
        }
    }

    /// The cluster has run a hook of its release.
    pub fn report_hook(&mut self, id: usize, cluster: Cluster) {
        let deployment = &self.apps[id].deployments[cluster];
        if let Some((number, stage)) = deployment.release().zip(deployment.stage) {
            self.apps[id].releases[number].stages[stage].has_run_hook = true;
        }
    }

    /// Counts time for the trials of connected clusters. A count stops at the longest time that a rule asks for.
    pub fn elapse(&mut self, secs: u32) {
        for id in 0..self.apps.len() {
            let turns = self.apps[id].live().flat_map(|release| self.turns(&self.apps[id], release));
            let longest_secs = turns.map(Turn::own_soak_secs).max().unwrap_or(0);
            for cluster in self.clusters() {
                let app = &self.apps[id];
                let Some(mut trial) = app.deployments[cluster].trial else { continue };
                let Some(turn) = self.judge_of(app, cluster) else { continue };
                let secs = if self.sites[cluster].is_online { secs } else { 0 };
                if trial.verdict == Verdict::Passing && !self.is_in_doubt(app, cluster) {
                    let measured_secs = if trial.metrics == Metrics::Good { secs } else { 0 };
                    trial.passing_secs = longest_secs.min(trial.passing_secs + secs);
                    trial.measured_secs = longest_secs.min(trial.measured_secs + measured_secs);
                }
                if self.is_blamed(app, cluster) {
                    trial.blamed_secs = turn.wave().grace_secs.min(trial.blamed_secs + secs);
                }
                self.apps[id].deployments[cluster].trial = Some(trial);
            }
        }
    }

    /// The wave whose settings judge a cluster's trial. The newest release speaks for content that a cluster brought along.
    pub(super) fn judge_of<'a>(&'a self, app: &'a App, cluster: Cluster) -> Option<Turn<'a>> {
        let release = app.deployments[cluster].release().map_or(app.newest(), |number| &app.releases[number]);
        self.turn_of(app, release, cluster)
    }

    pub(super) fn judge_trials(&mut self, id: usize) {
        let mut proven = Vec::new();
        for cluster in self.clusters() {
            let app = &self.apps[id];
            let Some(mut trial) = app.deployments[cluster].trial else { continue };
            let Some(turn) = self.judge_of(app, cluster) else { continue };
            if trial.verdict != Verdict::Passing || self.is_in_doubt(app, cluster) {
                trial.passing_secs = 0;
                trial.measured_secs = 0;
            }
            if !self.is_blamed(app, cluster) {
                trial.blamed_secs = 0;
            }
            let is_clean = trial.verdict == Verdict::Passing && turn.is_on_course(cluster);
            let has_soaked = is_clean && turn.has_soaked(cluster, trial);
            let passes = has_soaked && !trial.has_passed;
            if has_soaked {
                proven.extend(trial.version.content.into_iter().enumerate());
            }
            let is_convicted = trial.blamed_secs >= turn.wave().grace_secs && self.is_blamed(app, cluster);
            let works = Vec::from_iter(
                self.apps.iter().map(|app| app.deployments[cluster].verdict() == Some(Verdict::Passing)),
            );
            let deployment = &mut self.apps[id].deployments[cluster];
            deployment.unseen_beside.retain(|other| !(works[id] && works[*other]));
            let is_way_back = trial.version.release.is_none() && is_clean;
            if (passes || is_way_back) && deployment.worked.last() != Some(&trial.version) {
                deployment.worked.push(trial.version);
            }
            if passes {
                trial.has_passed = true;
                deployment.failed.remove(&trial.version.content);
                deployment.doubted.remove(&trial.version.content);
                deployment.trouble = None;
            } else if is_convicted || trial.verdict == Verdict::Undone {
                trial.has_passed = false;
                deployment.failed.insert(trial.version.content);
                deployment.trouble = trial.version.release;
            }
            deployment.trial = Some(trial);
        }
        self.apps[id].proven.extend(proven);
    }

    /// Whether `app` needs `other` in the same cluster.
    pub(super) fn needs(&self, app: &App, other: &App) -> bool {
        app.declaration.dependencies.iter().filter(|dependency| dependency.sites.is_empty()).any(|dependency| {
            let next = self.apps.iter().find(|next| next.declaration.name == dependency.name);
            next.is_some_and(|next| next.id == other.id || self.needs(next, other))
        })
    }

    pub(super) fn failing(&self, cluster: Cluster) -> impl Iterator<Item = &App> {
        self.apps.iter().filter(move |app| app.deployments[cluster].trial.is_some_and(|trial| trial.is_broken))
    }

    /// The applications that can be why `broken` fails. A running trial is a suspect, and so is a dependency that does
    /// not work. Without those, a release that has passed here is one until it has finished its stage.
    fn suspects(&self, broken: &App, cluster: Cluster) -> Vec<usize> {
        let mut running = Vec::new();
        let mut recent = Vec::new();
        for app in &self.apps {
            let deployment = &app.deployments[cluster];
            let (Some(trial), Some(stage)) = (deployment.trial, deployment.stage) else { continue };
            let is_needed = self.needs(broken, app);
            let is_neighbour = self.follows(Rule::Suspects) && (is_needed || app.declaration.watches_all);
            if app.id != broken.id && !is_neighbour {
                continue;
            }
            let is_running = !trial.has_passed || deployment.unseen_beside.contains(&broken.id);
            if is_running || is_needed && trial.verdict != Verdict::Passing {
                running.push(app.id);
            } else if trial.version.release.is_some_and(|number| !app.has_finished(number, stage)) {
                recent.push(app.id);
            }
        }
        if running.is_empty() { recent } else { running }
    }

    /// Whether the application fails in this cluster, or may be why another one does.
    pub(super) fn is_in_doubt(&self, app: &App, cluster: Cluster) -> bool {
        app.deployments[cluster].verdict() == Some(Verdict::Undone)
            || self
                .failing(cluster)
                .any(|broken| broken.id == app.id || self.suspects(broken, cluster).contains(&app.id))
    }

    /// Whether an update is the only suspect of its own failure, or of that of a dependent which worked before it.
    fn is_blamed(&self, app: &App, cluster: Cluster) -> bool {
        let Some(trial) = app.deployments[cluster].trial else { return false };
        let is_victim = |broken: &App| broken.id == app.id || self.needs(broken, app) && !trial.found_damage;
        let is_update = trial.version.release.is_some() && !trial.is_return;
        let mut failing = self.apps.iter().filter(|app| app.deployments[cluster].verdict() == Some(Verdict::Failing));
        is_update && failing.any(|broken| is_victim(broken) && self.suspects(broken, cluster) == [app.id])
    }
}

impl App {
    /// Whether this release or a newer one has finished the stage.
    #[must_use]
    pub fn has_finished(&self, number: usize, stage: Stage) -> bool {
        self.kept().any(|release| release.number >= number && release.has_finished(stage) && release.is_open(stage))
    }
}
