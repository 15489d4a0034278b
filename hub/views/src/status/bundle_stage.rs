//! Finds a bundle's facts in its application: its stage, its releases and their waves.

use std::borrow::Cow;

use hub_delivery::Delivery;
use hub_delivery::facts::{Bundle, BundleId, Entries, Notes, Record, Spec, Status, wave_of};
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Wave};
use hub_desired::waves::{WaveGroup, title, wave_label};
use hub_releases::facts::{Application, Cluster, Clusters, Number, Release, Site, Union, Version, places};
use hub_releases::policy::Stage;

/// A bundle, with the stage of the application that it belongs to.
#[derive(Clone, Copy)]
pub struct BundleStage<'a> {
    pub delivery: &'a Delivery,
    /// Its current full name.
    pub name: &'a str,
    pub id: BundleId,
    pub bundle: &'a Bundle,
    pub app: &'a Application,
    pub record: &'a Record,
    pub stage: Stage,
}

/// One wave of one release. It can be in an earlier stage than the bundle that waits for it.
#[derive(Clone, Copy)]
pub struct ReleaseWave<'a> {
    pub release: &'a Release,
    pub notes: &'a Notes,
    /// Its position among the release's waves.
    pub index: usize,
    pub stage: Stage,
    pub group: &'a WaveGroup,
    /// The bundle that speaks for the wave's stage, as of the release.
    pub spec: &'a Spec,
}

impl<'a> BundleStage<'a> {
    #[must_use]
    pub fn of(delivery: &'a Delivery, name: &str) -> Option<Self> {
        Self::by_id(delivery, *delivery.names.get(name)?)
    }

    #[must_use]
    pub fn by_id(delivery: &'a Delivery, id: BundleId) -> Option<Self> {
        let bundle = &**delivery.bundles.get(&id)?;
        let home = bundle.spec.home?;
        let (app, record) = delivery.rules.applications.find(home.app).zip(delivery.records.get(&home.app))?;
        Some(Self { delivery, name: &bundle.spec.name, id, bundle, app, record, stage: home.stage })
    }

    /// The stage's places, including those of clusters that have not joined or only observe.
    #[must_use]
    pub fn places(self) -> &'a Clusters {
        self.app.deployments.stage.get(&self.stage)
    }

    /// The places that take part in waves.
    #[must_use]
    pub fn managed(self) -> Clusters {
        self.places() & self.delivery.rules.sites.get(&Site::Managed)
    }

    #[must_use]
    pub fn place(self, cluster: Cluster) -> Option<Cluster> {
        places::find(self.places(), cluster)
    }

    /// What the rules have given the cluster.
    #[must_use]
    pub fn version(self, cluster: Cluster) -> Option<Version> {
        self.app.deployments.runs.key_of(self.place(cluster)?).copied()
    }

    /// The release that [`Delivery::explain`] is about.
    #[must_use]
    pub fn newest(self) -> Option<&'a Release> {
        self.app.releases.last().map(|release| &**release)
    }

    #[must_use]
    pub fn notes(self, release: Number) -> Option<&'a Notes> {
        self.record.releases.get(&release).map(|notes| &**notes)
    }

    /// Empty for a forgotten release.
    #[must_use]
    pub fn commit(self, release: Number) -> &'a str {
        self.notes(release).map_or("", |notes| &notes.commit)
    }

    #[must_use]
    pub fn wave(self, release: Number, index: usize) -> Option<ReleaseWave<'a>> {
        let (release, notes) = (&**self.app.releases.find(release)?, self.notes(release)?);
        let stage = release.declaration.waves.get(index)?.stage;
        let own = notes.members.get(&self.id).filter(|spec| spec.stage() == stage && spec.is_declared);
        let spec = own.map(|spec| &**spec).or_else(|| notes.of_stage(stage))?;
        Some(ReleaseWave { release, notes, index, stage, group: notes.waves.get(index)?, spec })
    }

    /// Divides places between the waves of a release.
    #[must_use]
    pub fn waves_of(self, release: Number, among: Clusters) -> Vec<(ReleaseWave<'a>, Clusters)> {
        if self.app.releases.find(release).is_none() {
            return Vec::new();
        }
        let waves = hub_releases::waves_of(&self.delivery.rules, self.app, release, among);
        waves.into_iter().filter_map(|(index, own)| Some((self.wave(release, index)?, own))).collect()
    }

    /// The wave of a release that a cluster belongs to.
    #[must_use]
    pub fn wave_with(self, release: Number, cluster: Cluster) -> Option<ReleaseWave<'a>> {
        self.waves_of(release, [self.place(cluster)?].into()).pop().map(|(wave, _)| wave)
    }

    /// A bundle in another stage of the application: this one's earlier stage if there is one, or else any.
    #[must_use]
    pub fn in_stage(self, stage: Stage) -> Option<Self> {
        let upstream = |own: &Self| Self::by_id(self.delivery, own.bundle.spec.promoted_from?);
        let line = std::iter::successors(Some(self), upstream).take(self.record.members.len());
        let others = self.record.members.iter().filter_map(|id| Self::by_id(self.delivery, *id));
        line.chain(others).find(|other| other.app.id == self.app.id && other.stage == stage)
    }
}

impl<'a> ReleaseWave<'a> {
    #[must_use]
    pub fn policy(self) -> &'a RolloutPolicySpec {
        &self.spec.policy
    }

    /// As the policy declares it.
    #[must_use]
    pub fn declared(self) -> Cow<'a, Wave> {
        wave_of(self.policy(), self.group.wave)
    }

    /// Such as `canary`.
    #[must_use]
    pub fn title(self) -> String {
        title(self.policy(), self.group)
    }

    /// Such as `wave canary`.
    #[must_use]
    pub fn label(self) -> String {
        wave_label(self.policy(), self.group)
    }
}

/// The name under which a cluster runs a bundle or is removing it, and the entries of that name.
#[must_use]
pub fn entry_of(bundle: &Bundle, cluster: Cluster) -> Option<(&String, &Entries)> {
    bundle.running(cluster).or_else(|| bundle.entries.iter().find(|(_, all)| all.generations.contains_key(&cluster)))
}

/// The clusters that the bundle targets, or in which it has an entry.
#[must_use]
pub fn members(bundle: &Bundle) -> Clusters {
    bundle.wanted.clusters()
        | bundle.assigned()
        | bundle.with_status(Status::Removing)
        | bundle.with_status(Status::Stray)
}

/// The clusters that do not run what Git asks for.
#[must_use]
pub fn behind(delivery: &Delivery, bundle: &Bundle) -> Clusters {
    outdated(bundle) - BundleStage::of(delivery, &bundle.spec.name).map(renamed_only).unwrap_or_default()
}

/// The clusters whose entry differs from Git's head only in the names of bundles. Rule 9: nothing rolls out for that.
pub(super) fn renamed_only(stage: BundleStage<'_>) -> Clusters {
    let bundle = stage.bundle;
    let Some((newest, goal)) = stage.newest().and_then(|newest| Some((newest, bundle.goals.get(&newest.content)?)))
    else {
        return Clusters::new();
    };
    let differing =
        (outdated(bundle) & bundle.assigned()) - bundle.unassigned.all() - bundle.with_status(Status::CutOff);
    let running = stage.app.running(newest.content, &places::within(stage.places(), &differing));
    let is_head = |place: &Cluster| {
        goal.get(*place).is_some_and(|pair| Some(pair) == bundle.wanted.get(places::cluster_of(*place)))
    };
    running.iter().filter(is_head).map(places::cluster_of).collect()
}

/// The clusters whose entry is not that of Git's head. A site that has undone its entry runs the content before it.
#[must_use]
pub fn outdated(bundle: &Bundle) -> Clusters {
    let current = bundle.entries.values().map(|entries| {
        entries.released.clusters() - entries.released.differences(&bundle.wanted) - entries.status.get(&Status::CutOff)
    });
    members(bundle) - current.union()
}

/// The last release that gives a cluster what it is told to run.
#[must_use]
pub fn last_release_with_entry<'a>(stage: BundleStage<'a>, cluster: Cluster) -> Option<&'a Release> {
    let (place, pair) = (stage.place(cluster)?, stage.bundle.released(cluster)?);
    let found = stage.app.releases.iter().rfind(|release| stage.bundle.goal(release.content, place) == Some(pair));
    found.map(|release| &**release)
}
