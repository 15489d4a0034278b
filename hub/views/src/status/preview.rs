//! Shows what a rollout, an approval or a rollback changes. A command's preview is its decision on a copy of the fleet.

mod moves;
mod unreached;

use std::collections::BTreeSet;

use hub_core::decisions::{self, operator};
use hub_core::state::Fleet;
use hub_core::state::command::RolloutAction;
use hub_delivery::Done;
use hub_delivery::facts::Act;
use hub_releases::Moment;
use hub_releases::facts::{Branch, Clusters, Number, Release, Union, places};
use hub_releases::obstacles::NoObstacles;
use proto_model::{Digest, Identity};

use self::moves::Moves;
use super::bundle_stage::BundleStage;
use super::changes::Transition;
use super::context::Context;
use super::review::{Reviewed, list_clusters};
use super::rollback_progress::Unrestored;
use super::rollout_model::Rollout;
use super::words::attributed_to;

#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    /// The stage's newest rollout or rollback.
    CurrentRollout,
    /// The newest release, while it waits behind a rollback, a stop or an earlier stage.
    Queued,
    /// The release of this commit.
    Candidate(&'a str),
    /// Only the clusters that the approval releases. `commit` can be a goal.
    Approval {
        commit: Option<&'a str>,
        wave: Option<u32>,
    },
    Rollback {
        to: Option<&'a str>,
    },
}

#[derive(Debug, Default)]
pub struct Preview {
    /// The [goal](hub_delivery::facts::Home::goal) of the release that it deploys or returns to.
    pub goal: Digest,
    pub release: Digest,
    /// Empty if unknown.
    pub commit: String,
    /// Older than `commit` if a rollback takes some clusters further back.
    pub oldest_commit: String,
    /// The commits that it replaces, of which the newest counts. None for a first release.
    pub bases: Vec<String>,
    pub is_rollback: bool,
    /// Whether [`Subject::Queued`] shows something else.
    pub has_queued: bool,
    /// Only clusters that change.
    pub transitions: Vec<Transition>,
    /// The other bundles of the application that change in this stage.
    pub fellows: Vec<(String, Vec<Transition>)>,
    /// The objects that have moved to or from another application. A rollback neither deletes nor recreates them.
    pub moved: BTreeSet<Identity>,
    pub unreached: Unrestored,
    /// They can name any cluster and bundle.
    pub notes: Vec<String>,
    /// The approved wave's position in the policy.
    pub wave: Option<u32>,
    /// That wave, and those that follow it without another approval.
    pub released: Vec<ReleasedWave>,
}

/// One wave that an approval releases, over all its groups.
#[derive(Debug)]
pub struct ReleasedWave {
    pub label: String,
    /// Those that change.
    pub clusters: Clusters,
}

/// `covered` limits it to a caller's clusters. The error is a refusal in words.
pub fn preview(
    cx: &Context<'_>,
    name: &str,
    subject: Subject<'_>,
    covered: Option<&Clusters>,
) -> Result<Preview, String> {
    let stage = cx.stage(name).ok_or_else(|| format!("{name} has no release yet; `drover status` shows why"))?;
    let among = covered.map_or_else(|| stage.places().clone(), |own| places::within(stage.places(), own));
    let scope = Scope { cx, stage, among };
    let rollback = stage.record.rollouts_of(stage.stage).next_back().filter(|rollout| rollout.is_rollback());
    match subject {
        Subject::CurrentRollout if let Some(rollback) = rollback => {
            let from = rollback.rollback.as_ref().and_then(|rollback| rollback.from);
            let moves = Moves::back(stage, &scope.among).with_returned(stage, &scope.among, from);
            Ok(Preview { has_queued: true, ..scope.rollback(cx.fleet, rollback.release, &moves) })
        }
        Subject::CurrentRollout => {
            let Some(number) = stage.delivery.arrived(name) else { return Ok(Preview::default()) };
            Ok(scope.rollout(number))
        }
        Subject::Queued => {
            let current = Rollout::current(cx.fleet, stage.bundle).filter(|current| current.queued_behind().is_none());
            let is_held = rollback.is_some() || stage.delivery.manual_stop(name).is_some();
            let going = current.filter(|_| !is_held).map(|current| current.release.number);
            let queued = stage.app.live().last().filter(|newest| Some(newest.number) != going);
            let queued = queued.map(|newest| scope.pending(newest));
            let queued = queued.filter(|queued| !queued.transitions.is_empty() || !queued.fellows.is_empty());
            let refusal =
                || format!("{name}: no release is queued; `drover rollout diff {name}` shows the current one");
            Ok(Preview { has_queued: true, ..queued.ok_or_else(refusal)? })
        }
        Subject::Candidate(commit) => {
            let found = stage.delivery.release_at(name, commit).ok();
            let found = found.filter(|number| stage.app.last_finished(stage.stage) <= Some(*number)).ok_or_else(|| {
                format!("{name}: commit {commit:.12} is not waiting for promotion; `drover get stages {name}` lists those that are")
            })?;
            Ok(scope.pending(&stage.app.releases[found]))
        }
        Subject::Approval { commit, wave } => {
            scope.approval(&RolloutAction::Approve { commit: commit.map(Into::into), wave })
        }
        Subject::Rollback { to } => {
            let (after, done) = scope.decide(&RolloutAction::RollBack { to: to.map(Into::into) })?;
            // The plan has moved some clusters already, so their origin comes from the state before it.
            let moved = BundleStage::by_id(after.delivery(), stage.id).unwrap_or(stage);
            Ok(scope.rollback(&after, done.base, &Moves::between(stage, moved, &scope.among)))
        }
    }
}

/// The places of one stage that a preview covers.
struct Scope<'a> {
    cx: &'a Context<'a>,
    stage: BundleStage<'a>,
    among: Clusters,
}

impl Scope<'_> {
    fn decide(&self, action: &RolloutAction) -> Result<(Fleet, Done), String> {
        let Self { cx, stage, .. } = self;
        let (after, done) = decisions::preview(cx.fleet, cx.library(), &cx.inputs, |turn| {
            operator::try_action(turn, stage.name, action)
        });
        Ok((after, done.map_err(|refused| refused.to_string())?))
    }

    fn describe(&self, release: Option<Number>, moves: &Moves) -> Preview {
        let stage = self.stage;
        let content = release.and_then(|number| stage.app.releases.find(number)).map(|release| release.content);
        let commit = release.map_or("", |number| stage.commit(number));
        let others = stage
            .delivery
            .members(stage.app.id)
            .filter(|(id, other)| *id != stage.id && other.spec.stage() == stage.stage);
        let fellows = others.map(|(_, other)| (other.spec.name.clone(), moves.transitions(other)));
        let fellows = Vec::from_iter(fellows.filter(|(_, transitions)| !transitions.is_empty()));
        let names = Vec::from_iter(fellows.iter().map(|(name, _)| name.as_str())).join(", ");
        Preview {
            goal: stage.bundle.spec.home.map(|home| home.goal(release)).unwrap_or_default(),
            release: content.map(|content| stage.bundle.release_digest(content)).unwrap_or_default(),
            commit: commit.into(),
            oldest_commit: commit.into(),
            bases: vec![commit.into()],
            transitions: moves.transitions(stage.bundle),
            notes: Vec::from_iter(
                (!names.is_empty()).then(|| format!("this also changes {names}, of the same application")),
            ),
            fellows,
            ..Preview::default()
        }
    }

    fn forward(&self, release: &Release, moves: &Moves) -> Preview {
        let mut preview = self.describe(Some(release.number), moves);
        // A cluster that is further behind gets the commits in between too.
        let origins = moves.origins();
        if !origins.is_empty() || !preview.transitions.is_empty() {
            preview.bases = origins.first().map(|oldest| self.stage.commit(*oldest).to_owned()).into_iter().collect();
        }
        preview.unreached = unreached::of_rollout(self.cx, self.stage, release, &moves.places());
        preview
    }

    /// It includes the changes that the rollout has made already.
    fn rollout(&self, number: Number) -> Preview {
        let release = &self.stage.app.releases[number];
        let moves = Moves::forward(self.stage, release, &self.among).with_updated(self.stage, release, &self.among);
        let mut preview = self.forward(release, &moves);
        preview.notes.extend(self.review(release));
        preview
    }

    fn pending(&self, release: &Release) -> Preview {
        self.forward(release, &Moves::forward(self.stage, release, &self.among))
    }

    fn review(&self, release: &Release) -> impl Iterator<Item = String> + use<> {
        let notes = Reviewed::of(self.cx.fleet, self.stage, release).map(Reviewed::notes);
        notes.into_iter().flatten().map(String::from)
    }

    fn approval(&self, action: &RolloutAction) -> Result<Preview, String> {
        let (after, done) = self.decide(action)?;
        let Some((number, index)) = done.release.zip(done.wave) else { return Ok(Preview::default()) };
        let (stage, release) = (self.stage, &self.stage.app.releases[number]);
        let waves = released_waves(BundleStage::by_id(after.delivery(), stage.id).unwrap_or(stage), number, index);
        // A cluster that has not joined is in no wave yet, and gets the release when it joins.
        let unjoined = stage.places() - stage.managed() - places::within(stage.places(), &self.cx.now.observing);
        let among = (waves.iter().map(|wave| &wave.clusters).union() | unjoined) & &self.among;
        let moves = Moves::forward(stage, release, &among);
        let mut preview = self.forward(release, &moves);
        let changing = moves.places();
        let waves = waves
            .into_iter()
            .map(|wave| ReleasedWave { clusters: places::clusters_of(&(wave.clusters & &changing)), ..wave });
        preview.released = waves.filter(|wave| !wave.clusters.is_empty()).collect();
        preview.wave = stage.wave(number, index).map(|wave| wave.group.wave);
        preview.notes.extend(self.review(release));
        if let Some(newer) = stage.delivery.arrived(stage.name).filter(|newer| *newer > number) {
            preview.notes.push(format!("the newer commit {:.8} is not part of this approval", stage.commit(newer)));
        }
        if stage.app.header.paused.contains(&stage.stage) {
            let by = stage
                .record
                .last_decision(stage.stage, &[Act::Pause])
                .map(|pause| attributed_to(&pause.by.name, &pause.by.reason));
            let (name, by) = (stage.name, by.map(|by| format!(" {by}")).unwrap_or_default());
            let pause =
                format!("the rollout of {name} is paused{by}; no wave starts before `drover rollout resume {name}`");
            if matches!(action, RolloutAction::Approve { commit: None, wave: None }) {
                return Err(format!("{pause}. Approve after that, or now with --wave NAME"));
            }
            preview.notes.push(format!("warning: {pause}"));
        }
        Ok(preview)
    }

    fn moved_objects(&self) -> BTreeSet<Identity> {
        let members = &self.stage.record.members;
        let transfers = self.stage.delivery.bundles.iter().flat_map(|(owner, bundle)| {
            bundle.taken_over.iter().filter(move |(_, former)| members.contains(owner) != members.contains(former))
        });
        transfers.map(|(object, _)| object.clone()).collect()
    }

    /// `after` is the fleet in which the rollback is in force.
    fn rollback(&self, after: &Fleet, base: Option<Number>, moves: &Moves) -> Preview {
        let stage = self.stage;
        let mut preview = Preview { is_rollback: true, moved: self.moved_objects(), ..self.describe(base, moves) };
        let origins = moves.origins();
        if !origins.is_empty() {
            preview.bases = origins.into_iter().map(|number| stage.commit(number).to_owned()).collect();
        }
        for (number, own) in moves.destinations().into_iter().rev().filter(|(number, _)| Some(*number) < base) {
            let (target, commit) = (&preview.commit, stage.commit(number));
            let Some(listed) = list_clusters(after, &own).filter(|_| commit != target) else { continue };
            preview.notes.push(format!(
                "warning: commit {target:.8} has failed in, or was never cleared for, {listed}, so the rollback there goes \
                 to commit {commit:.8}"
            ));
            preview.oldest_commit = commit.into();
        }
        let target = base.and_then(|number| stage.app.releases.find(number));
        if target.is_some_and(|target| target.marks.branch == Branch::Removed) {
            preview.notes.push(format!(
                "warning: a force-push has removed commit {:.8} from the branch; if you did not mean it, choose another \
                 release with --to",
                preview.commit
            ));
        }
        preview.unreached = unreached::of_rollback(self.cx, after, stage.name, &places::clusters_of(&self.among));
        preview
    }
}

/// The position of the wave with this name, in the policy of the commit's release or else in the newest that has one.
pub fn wave_named(fleet: &Fleet, name: &str, commit: Option<&str>, wave: &str) -> Result<u32, String> {
    let mut known = Vec::new();
    if let Some(stage) = BundleStage::of(fleet.delivery(), name) {
        let only = commit.and_then(|commit| stage.delivery.release_at(name, commit).ok());
        let releases =
            stage.record.releases.iter().rev().filter(|(number, _)| only.is_none_or(|only| only == **number));
        let specs = releases.filter_map(|(_, notes)| notes.of_stage(stage.stage));
        for (index, own) in specs.flat_map(|spec| (0..).zip(&spec.policy.waves)) {
            match own.name.as_deref() {
                Some(own) if own == wave => return Ok(index),
                Some(own) if !known.contains(&own) => known.push(own),
                _ => {}
            }
        }
    }
    let advice = match known.is_empty() {
        true => "its waves have no names, so leave out --wave".to_owned(),
        false => format!("its waves are {}", Vec::from_iter(known.iter().map(|own| format!("{own:?}"))).join(", ")),
    };
    Err(format!("{name} has no wave \"{wave:.64}\"; {advice}"))
}

/// Each has places.
fn released_waves(stage: BundleStage<'_>, number: Number, approved: usize) -> Vec<ReleasedWave> {
    let moment = Moment { now: 0, obstacles: &NoObstacles };
    let release = &stage.app.releases[number];
    let is_approved = |index: usize| {
        let both = release.marks.waves.get(index).zip(release.declaration.waves.get(index));
        index == approved || both.is_some_and(|(mark, wave)| mark.approvals >= wave.approvals)
    };
    let reports = hub_releases::waves(&stage.delivery.rules, stage.app, moment, number, stage.stage).into_iter();
    let mut released: Vec<ReleasedWave> = Vec::new();
    for report in reports.skip_while(|report| report.index < approved).take_while(|report| is_approved(report.index)) {
        let Some(wave) = stage.wave(number, report.index) else { continue };
        let whole = hub_desired::waves::WaveGroup { wave: wave.group.wave, group: String::new() };
        let (label, clusters) =
            (hub_desired::waves::wave_label(wave.policy(), &whole), report.members - report.skipped);
        match released.last_mut().filter(|last| last.label == label) {
            Some(last) => last.clusters |= clusters,
            None => released.push(ReleasedWave { label, clusters }),
        }
    }
    released
}

/// Content for a cluster that it is not assigned yet.
#[derive(Debug, PartialEq, Eq)]
pub struct Waiting {
    /// Empty if unknown.
    pub commit: String,
    pub is_queued: bool,
    pub message: String,
}

#[must_use]
pub fn waiting(fleet: &Fleet, name: &str, cluster: &str) -> Option<Waiting> {
    let stage = BundleStage::of(fleet.delivery(), name)?;
    let own = Clusters::from([stage.place(fleet.clusters().get(cluster)?.number)?]);
    let (newest, arrived) = (stage.app.live().last()?, stage.delivery.arrived(name));
    let back = Moves::back(stage, &own);
    let (subject, number, is_queued) = if back.transitions(stage.bundle).is_empty() {
        Moves::forward(stage, newest, &own).transitions(stage.bundle).first()?;
        let is_rolled_back = stage.record.rollouts_of(stage.stage).next_back().is_some_and(|last| last.is_rollback());
        ("A newer release", Some(newest.number), is_rolled_back || arrived != Some(newest.number))
    } else {
        ("A rollback", back.destinations().into_keys().next(), false)
    };
    let is_stopped = number == Some(newest.number) && !newest.is_open(stage.stage);
    let state = if is_stopped { "was aborted or rolled back" } else { "is waiting for this cluster" };
    let commit = number.map_or("", |number| stage.commit(number));
    let id = if commit.is_empty() { String::new() } else { format!(" (commit {commit:.8})") };
    let flag = if is_queued { " --queued" } else { "" };
    let message = format!(
        "{subject}{id} {state}, and is not part of this comparison. `drover rollout diff \
         {name}{flag}` shows its changes, and `drover explain {cluster} {name}` why it waits."
    );
    Some(Waiting { commit: commit.into(), is_queued, message })
}

#[cfg(test)]
mod tests;
