//! Rules 5 and 6: what a cluster runs next, and why it waits.

use std::cmp::Reverse;

use super::*;

impl Hub {
    /// All clusters decide at the same moment. They then compete for slots and for untried changes, troubled ones first.
    pub(super) fn move_clusters(&mut self, id: usize) -> Vec<Move> {
        let app = &self.apps[id];
        let wishes =
            self.clusters().filter_map(|cluster| self.forward(app, cluster).or_else(|| self.back(app, cluster)));
        let mut moves = Vec::from_iter(wishes);
        moves.sort_by_cached_key(|next| {
            let order = self.turn_for(*next).map(|turn| (Reverse(turn.release.number), turn.index));
            (!self.is_in_doubt(app, next.cluster), next.wave.is_some(), order)
        });
        moves.retain(|next| {
            let is_second = |turn: Turn| next.wave.is_some() && turn.pioneer(next.cluster).is_some();
            let may_start = self.turn_for(*next).is_some_and(|turn| turn.has_slot(next.cluster) && !is_second(turn));
            may_start.then(|| self.start_trial(*next)).is_some()
        });
        moves
    }

    /// A rollback takes its slot in the wave of the release that it undoes.
    fn turn_for(&self, next: Move) -> Option<Turn<'_>> {
        let app = &self.apps[next.app];
        let release = if next.wave.is_some() { next.version.release } else { app.deployments[next.cluster].release() };
        self.turn_of(app, &app.releases[release?], next.cluster)
    }

    fn start_trial(&mut self, Move { app: id, cluster, version, wave }: Move) {
        let app = &self.apps[id];
        let found_damage = self.failing(cluster).any(|broken| self.needs(broken, app));
        let is_broken = self.failing(cluster).any(|broken| broken.id == id);
        let is_slow = self.judge_of(app, cluster).is_some_and(|turn| turn.is_slow(cluster));
        let was_in_doubt = is_slow || self.is_in_doubt(app, cluster);
        let old = app.deployments[cluster].trial.unwrap_or_default();
        let previous =
            if matches!(old.verdict, Verdict::Passing | Verdict::Failing) { old.version } else { old.previous };
        let is_return = wave.is_none();
        let is_known = is_return && version.release.is_some() && app.deployments[cluster].has_worked(version.content);
        let exposed =
            self.apps.iter().filter(|other| other.id == id || app.declaration.watches_all || self.needs(other, app));
        let unseen = if is_known { Vec::new() } else { exposed.map(|other| other.id).collect() };
        if let Some((number, index)) = version.release.zip(wave) {
            let mark = &mut self.apps[id].releases[number].waves[index];
            mark.updated.extend(mark.canaries.iter().filter(|canary| **canary == cluster));
        }
        let deployment = &mut self.apps[id].deployments[cluster];
        deployment.unseen_beside = unseen.into_iter().collect();
        if was_in_doubt {
            deployment.doubted.insert(deployment.content());
            deployment.trouble = deployment.release().or(Some(0));
        }
        deployment.trial = Some(Trial {
            version,
            previous,
            is_return,
            has_passed: is_return,
            found_damage,
            is_broken,
            ..Trial::default()
        });
    }

    /// The release that the cluster's wave is working on, or else the last one that it has passed.
    fn forward(&self, app: &App, cluster: Cluster) -> Option<Move> {
        let current = app.deployments[cluster].release();
        let newer = app.live().rev().take_while(|release| Some(release.number) > current);
        for turn in newer.filter_map(|release| self.turn_of(app, release, cluster)) {
            if !turn.has_begun() || turn.is_withdrawn() || !turn.has_passed() && turn.is_overtaken() {
                continue;
            }
            if turn.is_in(cluster) {
                return None;
            }
            if turn.clearance_hold().or_else(|| turn.hold(cluster)).is_none() {
                return Some(Move { app: app.id, cluster, version: turn.version(cluster), wave: Some(turn.index) });
            }
            if turn.has_passed() && !turn.has_failed(cluster) {
                return None;
            }
        }
        None
    }

    /// The newest earlier release that has worked in the cluster, or has passed its wave.
    fn back(&self, app: &App, cluster: Cluster) -> Option<Move> {
        let deployment = &app.deployments[cluster];
        let turn = self.turn_of(app, &app.releases[deployment.release()?], cluster)?;
        let is_asked = turn.stage().standing == Standing::RolledBack || turn.rolls_back() && turn.has_failed(cluster);
        let site = self.sites[cluster];
        let is_reachable = site.is_online && !site.is_suspended;
        if !(is_asked && is_reachable && turn.has_slot(cluster) && self.follows(Rule::Rollbacks)) {
            return None;
        }
        let earlier = app.live().take_while(|release| release.number < turn.release.number);
        let turns = earlier.filter_map(|release| self.turn_of(app, release, cluster));
        let passed = turns.filter(|turn| turn.has_passed() && turn.clearance_hold().is_none());
        let is_good = |version: &Version| {
            let is_open = version.release.is_none_or(|number| app.releases[number].is_open(turn.wave().stage));
            is_open && version.release < deployment.release() && !deployment.failed.contains(&version.content)
        };
        let versions = deployment.worked.iter().copied().chain(passed.map(|turn| turn.version(cluster)));
        let version = versions.filter(is_good).max_by_key(|version| version.release)?;
        let obstacle = version.release.and_then(|number| self.obstacle(cluster, &app.releases[number]));
        obstacle.is_none().then_some(Move { app: app.id, cluster, version, wave: None })
    }

    fn obstacle(&self, cluster: Cluster, release: &Release) -> Option<Obstacle> {
        self.follows(Rule::Obstacles).then(|| self.sites[cluster].obstacle_to(release.commit))?
    }

    /// Why a release is not cleared for one of its waves. `Hold::Withdrawn` also stands for an overtaken release.
    #[must_use]
    pub fn clearance(&self, id: usize, release: usize, index: usize) -> Option<Hold> {
        let turn = Turn { hub: self, app: &self.apps[id], release: &self.apps[id].releases[release], index };
        if turn.release.is_forgotten || turn.is_overtaken() { Some(Hold::Withdrawn) } else { turn.clearance_hold() }
    }

    /// Why the cluster does not run the newest release, and the position of the wave at which that release stands.
    #[must_use]
    pub fn explain(&self, id: usize, cluster: Cluster) -> Option<(Hold, usize)> {
        let app = &self.apps[id];
        if app.has_defect {
            return Some((Hold::Defect, 0));
        }
        let Some(own) = self.turn_of(app, app.newest(), cluster) else { return Some((Hold::Observing, 0)) };
        if own.is_in(cluster) {
            return (own.deployment(cluster).verdict() == Some(Verdict::Undone)).then_some((Hold::Failed, own.index));
        }
        let unpassed = own.earlier().take_while(|turn| !turn.has_passed() || turn.clearance_hold().is_some());
        let front = unpassed.last().unwrap_or(own);
        let hold = own.absence(cluster).or_else(|| front.clearance_hold()).or_else(|| match front.has_begun() {
            true if front.index == own.index => own.hold(cluster),
            true => front.passing_hold(),
            false => None,
        });
        Some((hold.unwrap_or(Hold::Wave(None)), front.index))
    }
}

impl Turn<'_> {
    fn version(self, cluster: Cluster) -> Version {
        Version { release: Some(self.release.number), content: self.content(cluster) }
    }

    /// A hold of the cluster itself. Its wave goes on without it.
    pub(super) fn absence(self, cluster: Cluster) -> Option<Hold> {
        self.absence_if(self.hub.sites[cluster].is_online, cluster)
    }

    pub(super) fn absence_if(self, is_reachable: bool, cluster: Cluster) -> Option<Hold> {
        let site = self.hub.sites[cluster];
        let deployment = self.deployment(cluster);
        let is_unsettled = deployment.trial.is_none() && self.app.deployments.iter().any(|other| other.is_unconfirmed);
        first([
            (Hold::Defect, self.app.has_defect),
            (Hold::Offline, !is_reachable),
            (Hold::Recovery, self.hub.awaits_resume || deployment.is_unconfirmed || is_unsettled),
            (Hold::Suspended, site.is_suspended),
            (Hold::Frozen, site.is_frozen && !self.stage().passes_freezes && self.hub.follows(Rule::Freezes)),
            (Hold::Obstacle(Obstacle::Unfit), self.hub.obstacle(cluster, self.release) == Some(Obstacle::Unfit)),
        ])
    }

    /// Why a cluster does not start a release that its wave has begun.
    pub(super) fn hold(self, cluster: Cluster) -> Option<Hold> {
        // An empty cluster has nothing to lose by taking what its wave has passed.
        let is_at_risk = self.deployment(cluster).trial.is_some() || !self.has_passed();
        let is_paused = self.app.paused.contains(&self.wave().stage) && self.hub.follows(Rule::Pauses);
        let needs_window = self.wave().has_windows && !self.stage().is_expedited && self.hub.follows(Rule::Windows);
        let mut dependencies = self.release.declaration.dependencies.iter();
        self.absence(cluster)
            .or_else(|| self.is_skipped(cluster).then_some(Hold::Skipped))
            .or_else(|| self.has_failed(cluster).then_some(Hold::Failed))
            .or_else(|| (is_at_risk && is_paused).then_some(Hold::Paused))
            .or_else(|| self.earlier_doubt().map(Hold::Doubt))
            .or_else(|| is_at_risk.then(|| self.own_doubt(self.is_troubled(cluster)))?.map(Hold::Doubt))
            .or_else(|| self.pioneer(cluster).map(Hold::Untried))
            .or_else(|| self.hub.obstacle(cluster, self.release).map(Hold::Obstacle))
            .or_else(|| dependencies.any(|dependency| self.awaits(dependency, cluster)).then_some(Hold::Dependency))
            .or_else(|| (needs_window && !self.hub.sites[cluster].is_window_open).then_some(Hold::Window))
            .or_else(|| (!self.has_slot(cluster)).then_some(Hold::Slot))
    }

    fn has_slot(self, cluster: Cluster) -> bool {
        let others = self.members().filter(|other| *other != cluster && self.hub.sites[*other].is_online);
        let updating = others.filter(|other| self.verdict(*other) == Some(Verdict::Starting));
        let is_full =
            self.wave().max_concurrent.is_some_and(|limit| updating.count() >= limit.of(self.members().count()).max(1));
        !(is_full && self.hub.follows(Rule::Slots) || self.would_confuse_the_site(cluster))
    }

    /// An update that its site can undo starts alone, so that a cut-off has one cause.
    fn would_confuse_the_site(self, cluster: Cluster) -> bool {
        // A dependent may be waiting for the repair.
        let awaits_repair = |app: &App| self.hub.needs(app, self.app) && self.hub.is_in_doubt(self.app, cluster);
        let others = self.hub.apps.iter().filter(|app| app.id != self.app.id && !awaits_repair(app));
        let mut starting = others.filter(|app| app.deployments[cluster].verdict() == Some(Verdict::Starting));
        let reverts = |app: &App| self.hub.judge_of(app, cluster).is_some_and(|turn| turn.wave().reverts_at_site);
        starting.any(|app| self.wave().reverts_at_site || reverts(app)) && self.hub.follows(Rule::OneUnconfirmed)
    }

    /// A dependency must work, and have its part of each commit that changed both. `until: current` adds its other changes.
    fn awaits(self, dependency: &Dependency, cluster: Cluster) -> bool {
        let labels = &self.hub.head.labels;
        let Some(other) = self.hub.apps.iter().find(|app| app.declaration.name == dependency.name) else {
            return false;
        };
        let is_new =
            |own: &&Release| own.number <= self.release.number && Some(own.number) > self.deployment(cluster).release();
        let due = self.app.live().rev().filter(is_new).find_map(|own| {
            self.hub.as_of(other, own.commit).filter(|due| dependency.until_current || due.commit == own.commit)
        });
        let is_behind = |place: Cluster| {
            let deployment = &other.deployments[place];
            let lacks = |number: usize| {
                other.kept().all(|release| release.number < number || release.contents[place] != deployment.content())
            };
            deployment.verdict() != Some(Verdict::Passing) || due.is_some_and(|release| lacks(release.number))
        };
        let shares_site = |place: Cluster| {
            dependency.sites.iter().any(|site| labels[cluster].contains(site) && labels[place].contains(site))
        };
        let mut places = (0..labels.len()).filter(|place| match dependency.sites.is_empty() {
            true => *place == cluster,
            false => {
                self.hub.sites[*place].is_managed && shares_site(*place) && other.deployments[*place].stage.is_some()
            }
        });
        matches(&dependency.selector, &labels[cluster]) && self.hub.follows(Rule::Dependencies) && places.any(is_behind)
    }
}
