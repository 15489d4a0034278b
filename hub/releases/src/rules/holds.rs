//! Rule 5: the one list of reasons for which a cluster does not start a release.

use super::turn::{Scene, Turn};
use super::{dependencies, doubt, evidence, recovery, stops};
use crate::facts::{Application, Branch, Cluster, Clusters, Site, Standing, Union, Verdict, places};
use crate::obstacles::Obstacle;
use crate::policy::Offline;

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
    Obstacle(Obstacle),
    Dependency,
    Window,
    Slot,
}

/// Sorts clusters by the first hold that applies to each.
#[derive(Debug)]
pub(crate) struct Holds {
    pub(crate) held: Vec<(Hold, Clusters)>,
    pub(crate) free: Clusters,
}

impl Holds {
    /// `applies_to` gets the clusters that are still free, and runs only if there are any.
    fn add(&mut self, hold: Hold, applies_to: impl FnOnce(&Clusters) -> Clusters) {
        if self.free.is_empty() {
            return;
        }
        let clusters = applies_to(&self.free);
        if !clusters.is_empty() {
            self.free -= &clusters;
            self.held.push((hold, clusters));
        }
    }

    fn add_obstacle(&mut self, turn: Turn<'_>, obstacle: Obstacle) {
        self.add(Hold::Obstacle(obstacle), |free| turn.kept_by(obstacle, free));
    }

    fn add_doubt(&mut self, cause: Option<Cluster>, clusters: &Clusters) {
        if let Some(cause) = cause {
            self.add(Hold::Doubt(cause), |free| free & clusters);
        }
    }
}

/// Why the release is not cleared for its wave. That holds all the wave's clusters.
pub(crate) fn of_release(turn: Turn<'_>) -> Option<Hold> {
    if stops::is_withdrawn(turn) {
        Some(if turn.stage().standing == Standing::Failed { Hold::Failed } else { Hold::Withdrawn })
    } else if turn.earlier().next().is_some_and(|previous| !previous.has_passed()) {
        Some(Hold::Wave(None))
    } else if turn.release.marks.branch != Branch::Included {
        Some(Hold::Withdrawn)
    } else if stops::is_stopped(turn) {
        Some(Hold::Stopped)
    } else if !turn.has_passed() && lacks_approval(turn) {
        Some(Hold::Approval)
    } else {
        None
    }
}

/// The holds of the clusters themselves. A wave goes on without these clusters.
pub(crate) fn of_absent_clusters(turn: Turn<'_>, among: Clusters) -> Holds {
    of_absence(turn, among, turn.scene.sites(Site::Online))
}

fn of_absence(turn: Turn<'_>, among: Clusters, reachable: &Clusters) -> Holds {
    let scene = turn.scene;
    let mut holds = Holds { held: Vec::new(), free: among };
    if scene.app.has_defect() {
        holds.add(Hold::Defect, Clusters::clone);
    }
    holds.add(Hold::Offline, |free| free - reachable);
    holds.add(Hold::Recovery, |free| recovery::held(scene.hub, scene.app, free));
    holds.add(Hold::Suspended, |free| scene.moment.obstacles.suspended(scene.app, free));
    if !turn.stage().passes_freezes {
        holds.add(Hold::Frozen, |free| scene.moment.obstacles.frozen(scene.app, free));
    }
    holds.add_obstacle(turn, Obstacle::Unfit);
    holds
}

/// All holds of clusters whose wave has begun the release.
pub(crate) fn of_clusters(turn: Turn<'_>, among: Clusters) -> Holds {
    let mut holds = of_absent_clusters(turn, among);
    holds.add(Hold::Skipped, |free| free & turn.skipped());
    holds.add(Hold::Failed, |free| turn.failed_in(free));
    if holds.free.is_empty() {
        return holds;
    }
    let rest = holds.free.clone();
    // An empty cluster has nothing to lose by taking what its wave has passed.
    let at_risk = if turn.has_passed() { turn.deployments().runs.all() } else { rest.clone() };
    if turn.app().header.paused.contains(&turn.wave().stage) {
        holds.add(Hold::Paused, |free| free & &at_risk);
    }
    holds.add_doubt(doubt::in_earlier_waves(turn), &rest);
    if let Some(cause) = doubt::for_working_clusters(turn) {
        let troubled = doubt::troubled(turn);
        holds.add_doubt(doubt::for_troubled_clusters(turn), &(&at_risk & &troubled));
        holds.add_doubt(Some(cause), &(at_risk - troubled));
    }
    let mut novelties = evidence::novelties(turn, &holds.free);
    novelties.sort_by_key(|novelty| novelty.pioneer);
    for novelty in novelties {
        if let Some(pioneer) = novelty.pioneer {
            holds.add(Hold::Untried(pioneer), |free| novelty.wanted_by & free);
        }
    }
    holds.add_obstacle(turn, Obstacle::Refused);
    holds.add_obstacle(turn, Obstacle::Preparing);
    holds.add(Hold::Dependency, |free| dependencies::waiting(turn, free));
    if !turn.stage().is_expedited {
        let obstacles = turn.scene.moment.obstacles;
        holds.add(Hold::Window, |free| obstacles.outside_window(turn.app(), (turn.release, turn.index), free));
    }
    holds.add(Hold::Slot, |free| Slots::of(turn).refused(free));
    holds
}

/// Those of the clusters that the wave counts on: they can try the release now, or `offline: wait` waits for them.
pub(crate) fn available(turn: Turn<'_>, among: &Clusters) -> Clusters {
    let reachable = if turn.wave().offline == Offline::Wait { among } else { turn.scene.sites(Site::Online) };
    let arrived = turn.arrived_in(among);
    let behind = among - &arrived - turn.deployments().at_least(turn.release.number);
    let trying = (arrived & reachable) - turn.deployments().with_verdict(Verdict::NoEvidence);
    trying | of_absence(turn, behind, reachable).free
}

/// An approval that Git's head has added counts too.
fn lacks_approval(turn: Turn<'_>) -> bool {
    let today = &turn.app().header.declaration;
    let added = today.position_of(turn.wave()).map_or(0, |index| today.waves[index].approvals);
    turn.mark().approvals < turn.wave().approvals.max(added)
}

/// The clusters in which the other application is starting an update, if the site can undo that one or this one.
/// A dependent does not hold the repair of its dependency, because it may be waiting for that.
fn rivals(turn: Turn<'_>, other: &Application) -> Clusters {
    let mut starting = other.deployments.with_verdict(Verdict::Starting).clone();
    if !starting.is_empty() && other.header.needs.contains(&turn.app().id) {
        starting -= turn.app().beside(turn.scene.in_doubt(), other);
    }
    if turn.wave().reverts_at_site {
        return starting;
    }
    let mut waves = other.releases.iter().flat_map(|release| &release.declaration.waves);
    if starting.is_empty() || !waves.any(|wave| wave.reverts_at_site) {
        return Clusters::new();
    }
    let scene = Scene::new(turn.scene.hub, other, turn.scene.moment);
    let undoable = scene.judges(&starting).into_iter().filter(|(judge, ..)| judge.wave().reverts_at_site);
    undoable.map(|(.., clusters)| clusters).union()
}

/// A slot is a running update in a connected cluster.
pub(crate) struct Slots {
    limit: Option<u64>,
    members: Clusters,
    taken: Clusters,
    /// An update that its site can undo starts alone, so that a cut-off has one cause.
    busy_sites: Clusters,
}

impl Slots {
    pub(crate) fn of(turn: Turn<'_>) -> Self {
        let amount = turn.wave().max_concurrent;
        let members = if amount.is_some() { turn.members() } else { Clusters::new() };
        let limit = amount.map(|amount| amount.of(|| members.len()).max(1));
        let taken = turn.deployments().with_verdict(Verdict::Starting) & &members & turn.scene.sites(Site::Online);
        let others = turn.scene.hub.applications.iter().filter(|other| other.id != turn.app().id);
        let busy_sites = places::clusters_of(&others.map(|other| rivals(turn, other)).union());
        Self { limit, members, taken, busy_sites }
    }

    pub(crate) fn limit(&self) -> Option<u64> {
        self.limit
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Whether every slot is taken. A cluster can still use its own for a newer release.
    pub(crate) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.taken.len() >= limit)
    }

    pub(crate) fn refused(&self, among: &Clusters) -> Clusters {
        let busy = places::within(among, &self.busy_sites);
        match self.limit {
            Some(limit) if self.taken.len() > limit => among.clone(),
            Some(limit) if self.taken.len() == limit => busy | (among - &self.taken),
            _ => busy,
        }
    }

    pub(crate) fn take(&mut self, cluster: Cluster) {
        if self.members.contains(cluster) {
            self.taken.insert(cluster);
        }
    }
}
