//! Rules 5 and 6: what a cluster runs next, and why it waits.

use std::collections::BTreeSet;

use super::turn::Turn;
use super::{App, Cluster, Dependency, Hub, Rule, Standing, Trial, Verdict, Version, matches};

/// Why a cluster does not run the newest release. A hold that names a cluster waits for that cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    Defect,
    Recovery,
    Observing,
    Offline,
    Suspended,
    Frozen,
    Withdrawn,
    Failed,
    Stopped,
    Approval,
    EmptyStage,
    Wave(Option<Cluster>),
    Skipped,
    Paused,
    Doubt(Cluster),
    Untried(Cluster),
    Dependency,
    Window,
    Slot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub app: usize,
    pub cluster: Cluster,
    pub version: Version,
    /// The position of the cluster's wave in the policy of the release. `None` for a rollback.
    pub wave: Option<usize>,
}

impl Hub {
    pub(super) fn move_clusters(&mut self, id: usize) -> Vec<Move> {
        let mut clusters: Vec<Cluster> = (0..self.sites.len()).collect();
        clusters.sort_by_key(|cluster| !self.is_in_doubt(&self.apps[id], *cluster));
        let mut moves = Vec::new();
        for cluster in clusters {
            let app = &self.apps[id];
            let Some(next) = self.forward(app, cluster).or_else(|| self.back(app, cluster)) else { continue };
            let found_damage = self.failing(cluster).any(|broken| self.needs(broken, app));
            let is_broken = self.failing(cluster).any(|broken| broken.id == id);
            let is_return = next.wave.is_none();
            let trial = Trial {
                version: next.version,
                is_return,
                has_passed: is_return,
                found_damage,
                is_broken,
                ..Trial::default()
            };
            let is_slow = self.judge_of(app, cluster).is_some_and(|turn| turn.is_slow(cluster));
            let was_in_doubt = is_slow || self.is_in_doubt(app, cluster);

            let has_worked =
                app.deployments[cluster].worked.iter().any(|version| version.content == next.version.content);
            let unseen = if is_return && has_worked { BTreeSet::new() } else { (0..self.apps.len()).collect() };
            let deployment = &mut self.apps[id].deployments[cluster];
            deployment.unseen_beside = unseen;
            if was_in_doubt {
                deployment.doubted.insert(deployment.content());
                deployment.trouble = deployment.release().or(Some(0));
            }
            deployment.trial = Some(trial);
            moves.push(next);
        }
        moves
    }

    /// The release that the cluster's wave is working on, or else the last one that it has passed.
    fn forward(&self, app: &App, cluster: Cluster) -> Option<Move> {
        let current = app.deployments[cluster].release();
        let newer = app.live().iter().rev().take_while(|release| Some(release.number) > current);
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
        let is_asked =
            turn.stage().standing == Standing::RolledBack || turn.wave().rolls_back && turn.has_failed(cluster);
        let site = self.sites[cluster];
        if !is_asked
            || !site.is_online
            || site.is_suspended
            || !turn.has_slot(cluster)
            || !self.follows(Rule::Rollbacks)
        {
            return None;
        }
        let earlier = app.live().iter().take_while(|release| release.number < turn.release.number);
        let turns = earlier.filter_map(|release| self.turn_of(app, release, cluster));
        let passed = turns.filter(|turn| turn.has_passed() && turn.clearance_hold().is_none());
        let is_good = |version: &Version| {
            let is_open = version.release.is_none_or(|number| app.releases[number].is_open(turn.wave().stage));
            is_open && version.release < deployment.release() && !deployment.failed.contains(&version.content)
        };
        let versions = deployment.worked.iter().copied().chain(passed.map(|turn| turn.version(cluster)));
        let version = versions.filter(is_good).max_by_key(|version| version.release)?;
        Some(Move { app: app.id, cluster, version, wave: None })
    }

    /// Why a release is not cleared for one of its waves. `Hold::Withdrawn` also stands for an overtaken release.
    #[must_use]
    pub fn clearance(&self, id: usize, release: usize, index: usize) -> Option<Hold> {
        let turn = Turn { hub: self, app: &self.apps[id], release: &self.apps[id].releases[release], index };
        if turn.is_overtaken() { Some(Hold::Withdrawn) } else { turn.clearance_hold() }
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
        let front = own
            .earlier()
            .take_while(|turn| !turn.has_passed() || turn.clearance_hold().is_some())
            .last()
            .unwrap_or(own);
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
        let site = self.hub.sites[cluster];
        let deployment = self.deployment(cluster);
        let is_unsettled = deployment.trial.is_none() && self.app.deployments.iter().any(|other| other.is_unconfirmed);
        if self.app.has_defect {
            Some(Hold::Defect)
        } else if !site.is_online {
            Some(Hold::Offline)
        } else if self.hub.awaits_resume || deployment.is_unconfirmed || is_unsettled {
            Some(Hold::Recovery)
        } else if site.is_suspended {
            Some(Hold::Suspended)
        } else if site.is_frozen && !self.stage().passes_freezes && self.hub.follows(Rule::Freezes) {
            Some(Hold::Frozen)
        } else {
            None
        }
    }

    /// Why a cluster does not start a release that its wave has begun.
    pub(super) fn hold(self, cluster: Cluster) -> Option<Hold> {
        if let Some(hold) = self.absence(cluster) {
            return Some(hold);
        }
        // An empty cluster has nothing to lose by taking what its wave has passed.
        let is_at_risk = self.deployment(cluster).trial.is_some() || !self.has_passed();
        let own_doubt = if is_at_risk { self.own_doubt(self.is_troubled(cluster)) } else { None };
        let needs_window = self.wave().has_windows && !self.stage().is_expedited && self.hub.follows(Rule::Windows);
        if self.is_skipped(cluster) {
            Some(Hold::Skipped)
        } else if self.has_failed(cluster) {
            Some(Hold::Failed)
        } else if is_at_risk && self.app.paused.contains(&self.wave().stage) && self.hub.follows(Rule::Pauses) {
            Some(Hold::Paused)
        } else if let Some(failing) = self.earlier_doubt().or(own_doubt) {
            Some(Hold::Doubt(failing))
        } else if let Some(pioneer) = self.pioneer(cluster) {
            Some(Hold::Untried(pioneer))
        } else if self.release.declaration.dependencies.iter().any(|dependency| self.awaits(dependency, cluster)) {
            Some(Hold::Dependency)
        } else if needs_window && !self.hub.sites[cluster].is_window_open {
            Some(Hold::Window)
        } else if !self.has_slot(cluster) {
            Some(Hold::Slot)
        } else {
            None
        }
    }

    fn has_slot(self, cluster: Cluster) -> bool {
        let is_updating = |other: &Cluster| {
            *other != cluster
                && self.hub.sites[*other].is_online
                && self.deployment(*other).verdict() == Some(Verdict::Starting)
        };
        let limit = self.wave().max_concurrent;
        let is_full = limit.is_some_and(|limit| self.members().filter(is_updating).count() >= limit);
        let is_blocked = is_full && self.hub.follows(Rule::Slots) || self.would_confuse_the_site(cluster);
        !is_blocked
    }

    /// A site with `revertIfCutOff` takes one unconfirmed update at a time, so that it knows which to undo.
    fn would_confuse_the_site(self, cluster: Cluster) -> bool {
        let is_starting =
            |app: &App| app.id != self.app.id && app.deployments[cluster].verdict() == Some(Verdict::Starting);
        self.wave().reverts_at_site && self.hub.apps.iter().any(is_starting) && self.hub.follows(Rule::OneUnconfirmed)
    }

    /// A dependency must work, and have its change of the same commit. `until: current` adds its earlier changes.
    fn awaits(self, dependency: &Dependency, cluster: Cluster) -> bool {
        let labels = &self.hub.head.labels;
        let Some(other) = self.hub.apps.iter().find(|app| app.declaration.name == dependency.name) else {
            return false;
        };
        let due = other
            .live()
            .iter()
            .rfind(|release| release.commit <= self.release.commit && self.hub.is_on_branch(release));
        let due = due.filter(|release| dependency.until_current || release.commit == self.release.commit);
        let is_behind = |place: Cluster| {
            let deployment = &other.deployments[place];
            let lacks = |number: usize| {
                other.releases[number..].iter().all(|release| release.contents[place] != deployment.content())
            };
            deployment.verdict() != Some(Verdict::Passing) || due.is_some_and(|release| lacks(release.number))
        };
        let shares_site = |place: Cluster| {
            dependency.sites.iter().any(|site| labels[cluster].contains(site) && labels[place].contains(site))
        };
        let mut places = (0..labels.len())
            .filter(|place| *place == cluster || self.hub.sites[*place].is_managed && shares_site(*place));
        matches(&dependency.selector, &labels[cluster]) && self.hub.follows(Rule::Dependencies) && places.any(is_behind)
    }
}
