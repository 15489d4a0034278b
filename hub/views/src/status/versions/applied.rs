//! Finds the content that a cluster has applied, which can be older than its entry.
//!
//! A spoke reports only on its newest entry, so the rest comes from the application's trials:
//!
//! | Event | Applied | Partial |
//! |---|---|---|
//! | A is reported as Applied | A | |
//! | B is assigned | A | |
//! | B is reported as Failed | A | B |
//! | C is assigned | A | B |
//! | C is reported as Applied | C | |

use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, Status};
use hub_desired::goal::Pair;
use hub_releases::facts::{Cluster, Clusters, ContentId, Union, Version};
use proto_model::Sync;

use crate::status::bundle_stage::BundleStage;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deployed<'a> {
    pub(super) pair: Pair,
    /// This and `chart` are empty if unknown.
    pub(super) commit: &'a str,
    pub(super) chart: &'a str,
}

/// The content that a cluster has last applied completely, if the hub knows it.
#[must_use]
pub fn applied_content(fleet: &Fleet, bundle: &str, cluster: Cluster) -> Option<Pair> {
    Some(Applied::of(BundleStage::of(fleet.delivery(), bundle)?).complete(cluster)?.pair)
}

/// The clusters that have applied their entry, whatever they have reported since it worked.
pub(super) fn current(bundle: &Bundle) -> Clusters {
    let applied = bundle.entries.values().map(|entries| {
        let assigned = entries.released.clusters();
        (&assigned - entries.status.get(&Status::Fresh)) | (assigned & entries.status.get(&Status::Sync(Sync::Applied)))
    });
    applied.union() - bundle.with_status(Status::CutOff) - bundle.with_status(Status::Compared)
}

pub(super) struct Applied<'a> {
    stage: BundleStage<'a>,
    pub(super) current: Clusters,
    /// They have begun to apply their entry.
    started: Clusters,
}

impl<'a> Applied<'a> {
    pub(super) fn of(stage: BundleStage<'a>) -> Self {
        let with = |status| stage.bundle.with_status(status);
        let started = [Sync::Applying, Sync::Waiting, Sync::Failed].map(|sync| with(Status::Sync(sync))).union();
        let started = started - [Status::Suspended, Status::CutOff, Status::Compared].map(with).union();
        Self { stage, current: current(stage.bundle), started }
    }

    pub(super) fn complete(&self, cluster: Cluster) -> Option<Deployed<'a>> {
        if self.current.contains(cluster) {
            return self.assigned(cluster);
        }
        // After a removal, the trials still name what the cluster had.
        self.stage.bundle.entries.values().find(|entries| entries.generations.contains_key(&cluster))?;
        let place = self.stage.place(cluster)?;
        self.deployed(self.earlier(place)?, place)
    }

    /// The content that a cluster has begun to apply since then.
    pub(super) fn partial(&self, cluster: Cluster) -> Vec<Deployed<'a>> {
        if self.current.contains(cluster) || self.stage.bundle.running(cluster).is_none() {
            return Vec::new();
        }
        let mut all = Vec::from_iter(self.assigned(cluster).filter(|_| self.started.contains(cluster)));
        let Some(place) = self.stage.place(cluster) else { return all };
        let earlier = self.earlier(place);
        if self.stage.app.deployments.previous.key_of(place).is_some_and(|previous| Some(*previous) != earlier) {
            let since = self.stage.app.releases.since(earlier.and_then(|version| version.release).unwrap_or(0));
            let unfinished = since.iter().filter(|release| self.has_not_worked(release.content, place));
            all.extend(unfinished.filter_map(|release| self.deployed(release.version(), place)));
        }
        all
    }

    fn assigned(&self, cluster: Cluster) -> Option<Deployed<'a>> {
        let BundleStage { delivery, bundle, app, .. } = self.stage;
        let (pair, commit) = (bundle.running(cluster)?.1.pair(cluster)?, delivery.assigned_commit(bundle, cluster));
        // The rules can have moved on, while the entry waits for another bundle of the application.
        let is_behind = bundle.unassigned.get(&()).contains(cluster);
        let versions = if is_behind { &app.deployments.previous } else { &app.deployments.runs };
        let own = self.stage.place(cluster).and_then(|place| self.deployed(*versions.key_of(place)?, place));
        let commit = commit.or(own.map(|own| own.commit)).unwrap_or_default();
        Some(Deployed { pair, commit, chart: own.map_or("", |own| own.chart) })
    }

    fn earlier(&self, place: Cluster) -> Option<Version> {
        let own = &self.stage.app.deployments;
        let worked = || own.worked.iter().rfind(|(_, all)| all.contains(place)).map(|((_, version), _)| *version);
        own.previous
            .key_of(place)
            .copied()
            .filter(|version| !self.has_not_worked(version.content, place))
            .or_else(worked)
    }

    fn has_not_worked(&self, content: ContentId, place: Cluster) -> bool {
        let own = &self.stage.app.deployments;
        own.failed.get(&content).contains(place) || own.doubted.get(&content).contains(place)
    }

    fn deployed(&self, version: Version, place: Cluster) -> Option<Deployed<'a>> {
        let pair = self.stage.bundle.goal(version.content, place)?;
        let notes = version.release.and_then(|number| self.stage.notes(number));
        let spec = notes.and_then(|notes| notes.members.get(&self.stage.id));
        let chart = spec.map_or("", |spec| spec.other_charts.get(&pair.variant).unwrap_or(&spec.chart));
        Some(Deployed { pair, commit: notes.map_or("", |notes| &notes.commit), chart })
    }
}
