//! Warnings shown before a rollout is approved: it was reverted in Git, is untested, or has begun to fail.

use hub_core::state::Fleet;
use hub_delivery::facts::Bundle;
use hub_releases::facts::{Branch, Clusters, Progress, Release, Standing, Union, places};

use super::bundle_stage::BundleStage;
use super::message::Message;
use super::words::with_more;

/// Further clusters are only counted.
const NAMED_MAX: usize = 10;

/// A release that has arrived at a bundle's stage, and can still finish it.
#[derive(Clone, Copy)]
pub(super) struct Reviewed<'a> {
    fleet: &'a Fleet,
    stage: BundleStage<'a>,
    release: &'a Release,
}

impl<'a> Reviewed<'a> {
    pub(super) fn of(fleet: &'a Fleet, stage: BundleStage<'a>, release: &'a Release) -> Option<Self> {
        let is_unfinished = stage.app.last_finished(stage.stage) < Some(release.number);
        (is_unfinished && release.is_open(stage.stage)).then_some(Self { fleet, stage, release })
    }

    fn current(fleet: &'a Fleet, name: &str) -> Option<Self> {
        let stage = BundleStage::of(fleet.delivery(), name)?;
        Self::of(fleet, stage, stage.app.releases.find(stage.delivery.arrived(name)?)?)
    }

    pub(super) fn notes(self) -> Vec<Message> {
        let others = [self.relapse(), self.untested().map(str::to_owned)];
        self.revert().into_iter().chain(others.into_iter().flatten().map(Message::new)).collect()
    }

    fn revert(self) -> Option<Message> {
        let commit = self.stage.commit(self.release.number);
        let cause = match self.release.marks.branch {
            Branch::Included => return None,
            Branch::Reverted => format!("the head has reverted a change of commit {commit:.8}"),
            Branch::Removed => format!("a force-push has removed commit {commit:.8}"),
        };
        Some(Message::new(format!("warning: {cause}, so no further cluster gets it")))
    }

    fn relapse(self) -> Option<String> {
        let Self { stage, release, .. } = self;
        let updated = stage.app.deployments.runs.get(&release.version()) & stage.places();
        let failing = updated & hub_releases::in_doubt(&stage.delivery.rules, stage.app);
        let waves = stage.waves_of(release.number, failing).into_iter();
        let passed = waves.filter(|(wave, _)| progress(release, wave.index) == Progress::Passed);
        let listed = list_clusters(self.fleet, &passed.map(|(_, own)| own).union())?;
        Some(format!("the release passed an earlier wave, and is now failing in {listed}"))
    }

    fn untested(self) -> Option<&'static str> {
        let Self { stage, release, .. } = self;
        let finished = stage.app.releases.find(stage.app.last_finished(stage.stage)?)?;
        let upstream = &release.declaration.upstream;
        let earlier = Vec::from_iter(std::iter::successors(upstream.get(&stage.stage), |own| upstream.get(*own)));
        let standings = earlier.iter().filter_map(|own| release.marks.stages.get(**own)).map(|mark| mark.standing);
        // Only a hotfix starts a commit that an earlier stage has stopped.
        match standings.into_iter().find(|standing| *standing != Standing::Open) {
            Some(Standing::RolledBack) => return Some("warning: an earlier stage has rolled this commit back"),
            Some(_) => return Some("warning: this commit has failed or was aborted in an earlier stage"),
            None => {}
        }
        let since = Some(finished.number + 1)..=Some(release.number);
        let has_worked = stage.app.deployments.worked.iter().any(|((_, version), _)| since.contains(&version.release));
        if has_worked || stage.app.differing(finished.content, release.content, &stage.managed()).is_empty() {
            return None;
        }
        let first = release.declaration.first_wave(stage.stage)?;
        match earlier.is_empty() {
            false => Some("untested: no earlier stage has run this change"),
            true => (progress(release, first) == Progress::Passed)
                .then_some("untested: no earlier wave has run this change"),
        }
    }

    fn older_policy(self) -> Option<String> {
        let then = self.stage.notes(self.release.number)?.members.get(&self.stage.id)?;
        let note = "the rollout uses an older copy of its policy; the one in Git applies from the next rollout";
        (then.policy != self.stage.bundle.spec.policy).then(|| note.into())
    }
}

fn progress(release: &Release, wave: usize) -> Progress {
    release.marks.waves.get(wave).map(|mark| mark.progress).unwrap_or_default()
}

/// It also takes places.
pub(super) fn list_clusters(fleet: &Fleet, clusters: &Clusters) -> Option<String> {
    let clusters = places::clusters_of(clusters);
    let names = clusters.iter().filter_map(|cluster| fleet.names().get(&cluster).map(String::as_str));
    let names: Vec<&str> = names.take(NAMED_MAX).collect();
    (!names.is_empty()).then(|| with_more(names.join(", "), clusters.len() - names.len() as u64))
}

/// Set if Git has taken back the change that a bundle was about to make.
#[must_use]
pub fn approval_warning(fleet: &Fleet, name: &str, _: &Bundle) -> Option<Message> {
    Reviewed::current(fleet, name)?.revert()
}

/// Set while a change is in a later stage or wave although no earlier one has proven it.
#[must_use]
pub fn untested_note(fleet: &Fleet, name: &str, _: &Bundle) -> Option<&'static str> {
    Reviewed::current(fleet, name)?.untested()
}

#[must_use]
pub fn relapse_note(fleet: &Fleet, bundle: &Bundle) -> Option<String> {
    Reviewed::current(fleet, &bundle.spec.name)?.relapse()
}

/// The changes in Git since the current rollout began.
#[must_use]
pub fn head_notes(fleet: &Fleet, name: &str, _: &Bundle) -> Vec<String> {
    let Some(current) = Reviewed::current(fleet, name) else { return Vec::new() };
    current.revert().map(String::from).into_iter().chain(current.older_policy()).collect()
}

/// The notes on a bundle's current rollout.
#[must_use]
pub fn review_notes(fleet: &Fleet, name: &str, _: &Bundle) -> Vec<Message> {
    Reviewed::current(fleet, name).map(Reviewed::notes).unwrap_or_default()
}
