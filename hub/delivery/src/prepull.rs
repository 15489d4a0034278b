//! Lists the clusters that pull a release's images ahead, and records which of them are done.

use hub_desired::goal::Pair;
use hub_releases::facts::{Application, Branch, Cluster, Clusters, ContentId, Progress, Release, Union, places};

use crate::facts::{Bundle, BundleId, Delivery, Pull, is_content, wave_of};

/// One cluster that is to pull the images which `to` has and its entry lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepull {
    pub bundle: String,
    pub cluster: Cluster,
    pub to: Pair,
    /// Whether its wave has begun, so that its deadline runs.
    pub is_due: bool,
    goal: (BundleId, ContentId, Cluster),
}

impl Delivery {
    /// A release is pulled once its first wave has passed, or by that wave itself.
    #[must_use]
    pub fn prepulls(&self) -> Vec<Prepull> {
        let mut all = Vec::new();
        for app in self.rules.applications.iter() {
            let mut rest = app.deployments.stage.all();
            for release in app.live().iter().rev().filter(|release| release.marks.branch == Branch::Included) {
                let behind = &rest - app.deployments.runs.select(|version| version.release >= Some(release.number));
                for (index, own) in self.pulling_waves(app, release, &behind) {
                    if self.may_pull(app, release, index) {
                        rest -= &own;
                        let is_due = release.marks.waves[index].progress != Progress::Waiting;
                        all.extend(
                            self.members(app.id).flat_map(|member| prepulls(member, release.content, &own, is_due)),
                        );
                    }
                }
            }
        }
        all
    }

    /// A late cluster goes on pulling, and its wave goes on without it.
    pub fn record_pull(&mut self, prepull: &Prepull, pull: Pull) {
        let (id, content, place) = prepull.goal;
        if self.bundles.get(&id).is_some_and(|bundle| bundle.goal(content, place) == Some(prepull.to)) {
            self.bundle_mut(id).pulls.add((content, pull), &[place].into());
        }
    }

    /// Those of the places that still lack images of the release, and those among them that are late.
    pub(crate) fn pulling(&self, app: &Application, release: &Release, among: &Clusters) -> (Clusters, Clusters) {
        let own = self.pulling_waves(app, release, among).into_iter().map(|(_, own)| own).union();
        let (mut lacking, mut late) = (Clusters::new(), Clusters::new());
        for (_, bundle) in self.members(app.id).filter(|_| !own.is_empty()) {
            let missing = lacking_images(bundle, release.content, &own);
            late |= &missing & bundle.pulls.get(&(release.content, Pull::Late));
            lacking |= missing;
        }
        // After an outage of the registry, most of the fleet would otherwise update late, without a wave's soak.
        let updated = app.deployments.runs.select(|version| version.release == Some(release.number));
        let all_late =
            self.members(app.id).map(|(_, bundle)| bundle.pulls.get(&(release.content, Pull::Late)) - &updated).union();
        (lacking, if all_late.len() <= updated.len() { late } else { Clusters::new() })
    }

    fn pulling_waves(&self, app: &Application, release: &Release, among: &Clusters) -> Vec<(usize, Clusters)> {
        let notes = &self.records[&app.id].releases[&release.number];
        let has_prepull = |index: usize| {
            let stage = release.declaration.waves[index].stage;
            let is_asked =
                notes.of_stage(stage).is_some_and(|spec| wave_of(&spec.policy, notes.waves[index].wave).prepull);
            is_asked && !release.marks.stages[stage].is_expedited
        };
        if among.is_empty() || !(0..notes.waves.len()).any(has_prepull) {
            return Vec::new();
        }
        let waves = hub_releases::waves_of(&self.rules, app, release.number, among.clone());
        waves.into_iter().filter(|(index, _)| has_prepull(*index)).collect()
    }

    fn may_pull(&self, app: &Application, release: &Release, index: usize) -> bool {
        let (policy, notes) = (&release.declaration, &self.records[&app.id].releases[&release.number]);
        let stage = policy.waves[index].stage;
        let first = policy.first_wave(stage).unwrap_or(index);
        let has_started = release.marks.waves[first].progress == Progress::Passed
            || release.marks.waves[index].progress != Progress::Waiting;
        let needs_approval = notes
            .of_stage(stage)
            .is_some_and(|spec| wave_of(&spec.policy, notes.waves[index].wave).prepull_after_approval);
        let is_approved = (first..=index).all(|own| release.marks.waves[own].approvals >= policy.waves[own].approvals);
        has_started && release.is_open(stage) && (is_approved || !needs_approval)
    }
}

/// The places that the content gives another pair, and that have not pulled it.
fn lacking_images(bundle: &Bundle, content: ContentId, among: &Clusters) -> Clusters {
    let open = among - bundle.pulls.get(&(content, Pull::Ready));
    let is_new = |place: &Cluster| {
        let to = bundle.goal(content, *place).filter(|to| is_content(&to.variant));
        to.is_some() && to != bundle.released(places::cluster_of(*place))
    };
    open.iter().filter(is_new).collect()
}

fn prepulls((id, bundle): (BundleId, &Bundle), content: ContentId, among: &Clusters, is_due: bool) -> Vec<Prepull> {
    let all = lacking_images(bundle, content, among).into_iter().filter_map(|place| {
        let (name, cluster) = (bundle.spec.name.clone(), places::cluster_of(place));
        Some(Prepull { bundle: name, cluster, to: bundle.goal(content, place)?, is_due, goal: (id, content, place) })
    });
    all.collect()
}
