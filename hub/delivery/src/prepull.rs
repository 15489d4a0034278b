//! Lists the clusters that pull a release's images ahead, and records which of them are done.

use hub_desired::goal::Pair;
use hub_releases::facts::{Application, Branch, Cluster, Clusters, ContentId, Progress, Release, Secs, Union, places};
use hub_releases::obstacles::Obstacles as _;
use hub_releases::policy::{Offline, Wave};
use proto_model::prepull;
use serde::{Deserialize, Serialize};

use crate::circumstances::Circumstances;
use crate::facts::{Bundle, BundleId, Delivery, Pull, is_content, wave_of};
use crate::library::Library;
use crate::moves::Scene;
use crate::plan::Answers;

/// One cluster that is to pull the images which its goal has and its entry lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepull {
    pub bundle: String,
    pub cluster: Cluster,
    pub goal: PullGoal,
    /// Whether its wave would update it now, so that its deadline runs.
    pub is_due: bool,
    pub deadline_secs: Secs,
}

/// One bundle's part of one release, in one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullGoal {
    pub to: Pair,
    bundle: BundleId,
    content: ContentId,
    place: Cluster,
}

impl Delivery {
    /// A release is pulled once its first wave has passed, or by that wave itself.
    #[must_use]
    pub fn prepulls(&self, library: Library<'_>, now: &Circumstances) -> Vec<Prepull> {
        let answers = Answers::new(Scene { delivery: self, now, library });
        let mut all = Vec::new();
        for app in self.rules.applications.iter().filter(|app| !now.awaits_resume && self.has_prepull(app)) {
            let mut rest = app.deployments.stage.all() - app.deployments.unconfirmed.all();
            rest -= answers.suspended(app, &rest);
            for release in app.live().iter().rev().filter(|release| release.marks.branch == Branch::Included) {
                let skipped = app.deployments.skipped_through.select(|number| *number >= release.number);
                let ahead = app.deployments.runs.select(|version| version.release >= Some(release.number));
                for (index, own) in self.pulling_waves(app, release, &(&rest - ahead - skipped)) {
                    if self.may_pull(app, release, index) {
                        rest -= &own;
                        all.extend(self.prepulls_of_wave(&answers, now, app, (release, index), own));
                    }
                }
            }
        }
        all
    }

    fn prepulls_of_wave(
        &self,
        answers: &Answers<'_>,
        now: &Circumstances,
        app: &Application,
        (release, index): (&Release, usize),
        mut own: Clusters,
    ) -> Vec<Prepull> {
        let stage = release.declaration.waves[index].stage;
        if !release.marks.stages[stage].passes_freezes {
            own -= answers.frozen(app, &own);
        }
        let is_held = release.marks.waves[index].progress == Progress::Waiting
            || app.header.paused.contains(&stage) && release.marks.waves[index].progress != Progress::Passed;
        let open = &own - answers.outside_window(app, (release, index), &own);
        let due = if is_held { Clusters::new() } else { places::within(&open, &now.online) };
        let mut all = Vec::new();
        for (id, bundle) in self.members(app.id) {
            let deadline_secs = self.spec_in(app.id, release.version(), id).policy.deadline.secs;
            all.extend(lacking_images(bundle, release.content, &own).iter().filter_map(|place| {
                let to = bundle.goal(release.content, place)?;
                let goal = PullGoal { to, bundle: id, content: release.content, place };
                let (bundle, cluster) = (bundle.spec.name.clone(), places::cluster_of(place));
                Some(Prepull { bundle, cluster, goal, is_due: due.contains(place), deadline_secs })
            }));
        }
        all
    }

    /// Whether any of its releases has a wave with `prepull`.
    fn has_prepull(&self, app: &Application) -> bool {
        let mut specs = self.records[&app.id].releases.values().flat_map(|notes| notes.members.values());
        specs.any(|spec| spec.policy.waves.iter().any(|wave| wave.prepull))
    }

    /// The recorded state of a goal.
    #[must_use]
    pub fn pull_of(&self, goal: &PullGoal) -> (Option<&prepull::Progress>, Option<Pull>) {
        let Some(bundle) = self.bundles.get(&goal.bundle) else { return (None, None) };
        let progress = bundle.pull_progress.get(&goal.place).filter(|(content, _)| *content == goal.content);
        let has = |pull: &Pull| bundle.pulls.get(&(goal.content, *pull)).contains(goal.place);
        (progress.map(|(_, progress)| progress), [Pull::Ready, Pull::Late].into_iter().find(has))
    }

    /// A late cluster goes on pulling, and its wave goes on without it.
    pub fn record_pull(&mut self, goal: &PullGoal, progress: &prepull::Progress, pull: Option<Pull>) {
        let PullGoal { to, bundle: id, content, place } = *goal;
        let is_open = |bundle: &&Bundle| !lacking_images(bundle, content, &[place].into()).is_empty();
        if self.bundles.get(&id).map(|own| &**own).filter(is_open).and_then(|own| own.goal(content, place)) == Some(to)
        {
            let bundle = self.bundle_mut(id);
            bundle.pull_progress.insert(place, (content, progress.clone()));
            for each in [Pull::Ready, Pull::Late] {
                bundle.pulls.put(&(content, each), place, pull == Some(each));
            }
        }
    }

    /// Those of the places that still lack images of the release, and those among them that are late.
    pub(crate) fn pulling(&self, app: &Application, release: &Release, among: &Clusters) -> (Clusters, Clusters) {
        let waves = self.pulling_waves(app, release, among);
        let own = waves.iter().map(|(_, own)| own).union();
        let (mut lacking, mut late) = (Clusters::new(), Clusters::new());
        for (_, bundle) in self.members(app.id).filter(|_| !own.is_empty()) {
            let missing = lacking_images(bundle, release.content, &own);
            late |= &missing & bundle.pulls.get(&(release.content, Pull::Late));
            lacking |= missing;
        }
        if late.is_empty() {
            return (lacking, late);
        }
        // After an outage of the registry, most of the fleet would otherwise update late, without a wave's soak.
        let updated = app.deployments.runs.select(|version| version.release == Some(release.number));
        let all_late = self.late(app, release) - &updated;
        let goes_on = |wave: &Wave| {
            let has_stand_in = wave.sample.is_some();
            wave.offline != Offline::Wait && (has_stand_in || all_late.len() <= updated.len())
        };
        let left = waves.into_iter().filter(|(index, _)| goes_on(&release.declaration.waves[*index]));
        (lacking, late & left.map(|(_, own)| own).union())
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
        let (mut waves, mut rest) = (Vec::new(), among.clone());
        // A canary that a stand-in has replaced goes on pulling for its wave. In another wave it would not be late, and
        // so would be chosen again.
        for (index, wave) in release.declaration.waves.iter().enumerate() {
            let is_running = matches!(release.marks.waves[index].progress, Progress::Begun | Progress::Overtaking);
            if wave.sample.is_some() && is_running && has_prepull(index) {
                let late = self.late(app, release) & app.deployments.stage.get(&wave.stage) & &rest;
                rest -= &late;
                waves.push((index, late));
            }
        }
        waves.extend(hub_releases::waves_of(&self.rules, app, release.number, rest));
        waves.into_iter().filter(|(index, own)| has_prepull(*index) && !own.is_empty()).collect()
    }

    fn late(&self, app: &Application, release: &Release) -> Clusters {
        self.members(app.id).map(|(_, bundle)| bundle.pulls.get(&(release.content, Pull::Late))).union()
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
