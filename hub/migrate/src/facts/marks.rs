//! Gives the releases the progress of one stage's rollouts, and the decisions of people.

use std::cmp::Ordering;
use std::sync::Arc;

use hub_delivery::Delivery;
use hub_delivery::facts::{Act, Actor, Approval, Decision, Notes};
use hub_desired::waves::WaveGroup;
use hub_releases::facts::{
    Application, Branch, Cause, Clusters, Column, Marks, Number, Progress, Release, StageMark, Standing, Stop, places,
};
use hub_releases::rows::{self, ApplicationRow, Row};

use super::releases::Stage;
use super::steps::{Reach, Step};
use crate::state::rollout::{Attribution, Rollout, State};

/// Call it for an upstream first.
pub(super) fn record(delivery: &mut Delivery, stage: &mut Stage<'_>) {
    let app = stage.home.app;
    for number in (0..stage.steps.len()).filter(|number| stage.steps[*number].is_none()) {
        // The stage has never had this commit, so it must not start it now.
        let mut marks = delivery.rules.applications[app].releases[number].marks.clone();
        marks.stages[stage.home.stage].standing = Standing::Aborted;
        store(delivery, stage, number, marks);
    }
    for (index, step) in stage.history.steps.iter().enumerate() {
        let numbers = releases_of(&delivery.rules.applications[app], stage, index);
        for number in &numbers {
            let release = Arc::clone(&delivery.rules.applications[app].releases[*number]);
            let notes = Arc::make_mut(&mut delivery.records[&app].releases[number]);
            let marks = marks(stage, step, &release, notes);
            store(delivery, stage, *number, marks);
        }
        stage.releases.extend(numbers.last());
    }
    record_stops(&mut delivery.rules.applications[app], stage);
    record_decisions(delivery, stage);
}

fn store(delivery: &mut Delivery, stage: &Stage<'_>, number: Number, marks: Marks) {
    rows::store(&mut delivery.rules, &Row::Application(stage.home.app, ApplicationRow::Marks(number, marks)));
}

/// The releases that get a step's marks. Several have its content if commits have changed only other stages.
fn releases_of(app: &Application, stage: &Stage<'_>, index: usize) -> Vec<Number> {
    let step = &stage.history.steps[index];
    let all = Vec::from_iter((0..stage.steps.len()).filter(|number| stage.steps[*number] == Some(index)));
    let has_arrived = |number: &Number| app.releases[*number].has_arrived(stage.home.stage);
    let mut arrived = Vec::from_iter(all.iter().copied().filter(has_arrived));
    let is_later_stage = app.header.declaration.upstream.contains_key(&stage.home.stage);
    if is_later_stage && stage.history.last_started() > Some(index) {
        // It may have skipped the later ones, whose commits would then give a new cluster other content.
        arrived.truncate(1);
    } else if step.standing == Standing::Open && step.reach != Reach::End {
        arrived.drain(..arrived.len().saturating_sub(1));
    }
    if arrived.is_empty() { all.into_iter().take(1).collect() } else { arrived }
}

fn marks(stage: &Stage<'_>, step: &Step<'_>, release: &Release, notes: &mut Notes) -> Marks {
    let bundle = stage.history.old.own;
    let mut marks = release.marks.clone();
    if step.is_force_pushed && stage.steps.last() != stage.steps.get(release.number) {
        marks.branch = Branch::Removed;
    }
    let is_hotfix = step.rollout.is_some() && bundle.current_candidate().is_some_and(|own| own.hotfix.is_some());
    let upstream = release.declaration.upstream.get(&stage.home.stage);
    let is_promoted = upstream.is_some_and(|upstream| release.has_finished(*upstream) && release.is_open(*upstream));
    marks.stages[stage.home.stage] = StageMark {
        // The stage before can have completed a release without proving it.
        standing: if step.lacks_proof && is_promoted { Standing::Aborted } else { step.standing },
        // The proof of the stage before may also have been forgotten.
        is_hotfix: is_hotfix || step.reach != Reach::Waiting && !release.has_arrived(stage.home.stage),
        is_expedited: step.rollout.is_some_and(|rollout| rollout.expedited.is_some()),
        passes_freezes: step.rollout.is_some() && !bundle.assignments.frozen.expedited.is_empty(),
        has_run_hook: step.rollout.is_some() && bundle.pauses_after_hook(),
    };
    let unapproved = &bundle.past.revisions().unapproved;
    let has_all_approvals = step.reach == Reach::End && step.revision.is_none_or(|id| !unapproved.contains_key(&id));
    let mut lacks_approval = false;
    let waves = release.declaration.waves.iter().enumerate().filter(|(_, wave)| wave.stage == stage.home.stage);
    for (position, (index, wave)) in waves.enumerate() {
        let group = notes.waves[index].clone();
        let mark = &mut marks.waves[index];
        if let Some(rollout) = step.rollout.filter(|_| wave.approvals > 0) {
            let given = approvers(rollout, group.wave);
            mark.approvals = given.len();
            notes.approvals.extend(given.into_iter().map(|by| Approval { wave: index, by }));
        }
        lacks_approval |= mark.approvals < wave.approvals && !has_all_approvals;
        mark.progress = if lacks_approval { Progress::Waiting } else { progress(step, &group, wave.sample.is_some()) };
        if let Some(rollout) = step.rollout.filter(|_| wave.sample.is_some() && mark.progress != Progress::Waiting) {
            let canaries = canaries(rollout, group.wave);
            mark.updated = places::within(&stage.places, &(&canaries & &rollout.moved.0)).into();
            mark.canaries = places::within(&stage.places, &canaries).into();
        }
        // The first wave must not return to an older release.
        if position == 0 && mark.progress == Progress::Waiting && step.reach != Reach::Waiting {
            mark.progress = Progress::Begun;
        }
    }
    marks
}

fn progress(step: &Step<'_>, group: &WaveGroup, has_sample: bool) -> Progress {
    let order = match step.reach {
        Reach::Waiting | Reach::FirstWave => Ordering::Greater,
        // A wave with a sample is no longer divided into groups.
        Reach::Group(current) if has_sample => group.wave.cmp(&current.wave),
        Reach::Group(current) => group.cmp(current),
        Reach::End => Ordering::Less,
    };
    match order {
        Ordering::Less => Progress::Passed,
        // No queued goal pushes such a release aside.
        Ordering::Equal => Progress::Overtaking,
        Ordering::Greater => Progress::Waiting,
    }
}

/// Only waves with `cover` have kept their canaries apart from the other clusters that have passed.
fn canaries(rollout: &Rollout, wave: u32) -> Clusters {
    match rollout.canaries.get(&wave) {
        _ if rollout.current.as_ref().is_some_and(|current| current.wave == wave) => rollout.members.0.clone(),
        _ if rollout.state == State::Done => Clusters::new(),
        Some(canaries) => canaries.0.clone(),
        None => &rollout.passed.0 & &rollout.moved.0,
    }
}

/// Their groups were checked, and not stored.
fn approvers(rollout: &Rollout, wave: u32) -> Vec<Actor> {
    match rollout.required_approvers(wave) {
        Some(people) => {
            let groups = Some(people.groups.clone().unwrap_or_default());
            let given = rollout.approvers.get(&wave).into_iter().flatten();
            given.map(|by| Actor { groups: groups.clone(), ..actor(by) }).collect()
        }
        None => rollout.approved.get(&wave).map(actor).into_iter().collect(),
    }
}

pub(super) fn actor(by: &Attribution) -> Actor {
    Actor { name: by.actor.clone(), reason: by.reason.clone(), ..Actor::default() }
}

fn record_stops(app: &mut Application, stage: &Stage<'_>) {
    let history = stage.history;
    let bundle = history.old.own;
    let stop = |release, cause| Stop { stage: stage.home.stage, release, cause, lifted_from: None };
    let mut stops = Vec::new();
    if history.old.names().any(|(_, own)| own.goals.pinned().is_some()) {
        let kept =
            history.steps.iter().rposition(|step| step.reach != Reach::Waiting && step.standing == Standing::Open);
        // Only the empty content has none of its changes since nothing.
        stops.extend(stage.releases.get(kept.unwrap_or(0)).map(|release| stop(*release, Cause::Person { base: None })));
    }
    let last = history.last_started().filter(|last| history.steps[*last].standing != Standing::Open);
    // If the stage before has withdrawn it, the stop is there.
    if let Some(last) = last.filter(|_| !bundle.is_withdrawn()) {
        let is_first_stage = !app.header.declaration.upstream.contains_key(&stage.home.stage);
        let base = history.steps[..last].iter().rposition(Step::is_good).map(|index| stage.releases[index]);
        let cause = if is_first_stage && has_failed_at_once(stage, &history.steps[last]) {
            Cause::Failure(Column::default())
        } else {
            Cause::Person { base }
        };
        stops.push(stop(stage.releases[last], cause));
    }
    Arc::make_mut(&mut app.header).stops.extend(stops);
}

/// Whether it has failed in the first wave or has ended untried, and no person has stopped it since.
fn has_failed_at_once(stage: &Stage<'_>, step: &Step<'_>) -> bool {
    let history = stage.history;
    let last = history.old.own.past.rollouts().iter().rfind(|record| !record.is_rollback);
    let own = step.rollout.map(|rollout| &rollout.state).filter(|state| !state.is_refused());
    let state = own.or(last.map(|record| &record.state));
    let is_manual = history.last_rollback().is_some_and(|rollback| rollback.requested_by.is_some());
    !is_manual && (matches!(state, Some(State::Failed(group)) if group.wave == 0) || is_untried(step))
}

fn is_untried(step: &Step<'_>) -> bool {
    step.rollout.is_some_and(|rollout| rollout.state == State::Done)
}

fn record_decisions(delivery: &mut Delivery, stage: &Stage<'_>) {
    let history = stage.history;
    let mut decisions = Vec::new();
    for (_, bundle) in history.old.names() {
        let Some(rollout) = bundle.rollout.as_deref() else { continue };
        decisions.extend(rollout.expedited.as_ref().map(|by| (Act::Expedite, by)));
        let pinned_by = bundle.goals.pinned().as_ref().map(|(_, by)| by);
        decisions.extend(pinned_by.map(|by| (Act::RollBack, by)));
        match &rollout.state {
            State::Paused(by) => decisions.push((Act::Pause, by)),
            State::Aborted(by) if !rollout.is_superseded => decisions.push((Act::Abort, by)),
            _ => {}
        }
    }
    let header = Arc::make_mut(&mut delivery.rules.applications[stage.home.app].header);
    // A paused wave can now pass, which would promote its release.
    let follows_pause =
        header.declaration.upstream.get(&stage.home.stage).is_some_and(|own| header.paused.contains(own))
            && history.steps.last().is_some_and(|last| last.reach == Reach::Waiting);
    if follows_pause || decisions.iter().any(|(act, _)| *act == Act::Pause) {
        header.paused.insert(stage.home.stage);
    }
    if let Some(last) = history.last_started() {
        let notes = Arc::make_mut(&mut delivery.records[&stage.home.app].releases[&stage.releases[last]]);
        let decision = |(act, by)| Decision { stage: stage.home.stage, act, by: actor(by) };
        notes.decisions.extend(decisions.into_iter().map(decision));
    }
}
