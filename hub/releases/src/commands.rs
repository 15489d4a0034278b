//! Operators' commands for one stage of an application. Each names its release, so a newer commit cannot change its meaning.

use crate::facts::{Application, Cause, Clusters, Number, Progress, Standing, Stop, Verdict, Version};
use crate::policy::Stage;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Approve {
        release: Number,
        wave: usize,
    },
    /// Corrects the number of approvals, because some no longer count.
    Recount {
        release: Number,
        wave: usize,
        approvals: usize,
    },
    /// Lets the release and all newer ones past the stage's stops.
    Unpin(Number),
    Pause,
    /// Ends a pause, and the holds of a restore.
    Resume,
    Retry(Number),
    /// Forgets what stands against these clusters. A withdrawn release stays withdrawn.
    Forgive(Clusters),
    /// Leaves the clusters out of this release and older ones.
    Skip(Clusters, Number),
    Supersede,
    Hotfix(Number),
    Expedite {
        release: Number,
        passes_freezes: bool,
    },
    /// Withdraws the releases after `base`, up to `last`.
    Abort {
        base: Option<Number>,
        last: Number,
    },
    /// Like `Abort`, and takes their clusters back.
    RollBack {
        base: Option<Number>,
        last: Number,
    },
}

/// Why a command has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the application has no release {0}")]
    NoRelease(Number),
    #[error("release {0} does not go through that stage or wave")]
    NoWave(Number),
    #[error("release {base} is not older than release {last}")]
    NotOlder { base: Number, last: Number },
}

/// Records a command. The next plan acts on it.
pub fn run(app: &mut Application, stage: Stage, command: &Command) -> Result<(), Refusal> {
    check(app, stage, command)?;
    match *command {
        Command::Approve { release, wave } => {
            app.releases.edit(release).marks.waves[wave].approvals += 1;
            lift_stops(app, stage, release);
        }
        Command::Recount { release, wave, approvals } => {
            app.releases.edit(release).marks.waves[wave].approvals = approvals
        }
        Command::Unpin(release) => lift_stops(app, stage, release),
        Command::Pause => _ = app.header_mut().paused.insert(stage),
        Command::Resume => {
            app.header_mut().paused.remove(&stage);
            app.deployments.unconfirmed.set((), Clusters::new());
        }
        Command::Retry(release) => retry(app, stage, release),
        Command::Forgive(ref clusters) => forgive(app, clusters.clone()),
        Command::Skip(ref clusters, release) => app.deployments.skipped_through.assign(release, clusters),
        Command::Supersede => supersede(app, stage),
        Command::Hotfix(release) => {
            app.releases.edit(release).marks.stages[stage].is_hotfix = true;
            lift_stops(app, stage, release);
        }
        Command::Expedite { release, passes_freezes } => {
            let mark = &mut app.releases.edit(release).marks.stages[stage];
            mark.is_expedited = true;
            mark.passes_freezes |= passes_freezes;
        }
        Command::Abort { base, last } => withdraw(app, stage, base, last, Standing::Aborted),
        Command::RollBack { base, last } => withdraw(app, stage, base, last, Standing::RolledBack),
    }
    Ok(())
}

fn check(app: &Application, stage: Stage, command: &Command) -> Result<(), Refusal> {
    let (number, wave) = match *command {
        Command::Pause | Command::Resume | Command::Supersede | Command::Forgive(_) => return Ok(()),
        Command::Abort { base: Some(base), last } | Command::RollBack { base: Some(base), last } if base >= last => {
            return Err(Refusal::NotOlder { base, last });
        }
        Command::Abort { base: Some(base), .. } | Command::RollBack { base: Some(base), .. }
            if app.releases.find(base).is_none() =>
        {
            return Err(Refusal::NoRelease(base));
        }
        Command::Approve { release, wave } | Command::Recount { release, wave, .. } => (release, Some(wave)),
        Command::Unpin(release)
        | Command::Retry(release)
        | Command::Skip(_, release)
        | Command::Hotfix(release)
        | Command::Expedite { release, .. }
        | Command::Abort { last: release, .. }
        | Command::RollBack { last: release, .. } => (release, None),
    };
    let policy = &app.releases.find(number).ok_or(Refusal::NoRelease(number))?.declaration;
    let has_wave = wave.is_none_or(|index| policy.waves.get(index).is_some_and(|wave| wave.stage == stage));
    if has_wave && policy.first_wave(stage).is_some() { Ok(()) } else { Err(Refusal::NoWave(number)) }
}

fn lift_stops(app: &mut Application, stage: Stage, release: Number) {
    for stop in app.header_mut().stops.iter_mut().filter(|stop| stop.stage == stage && stop.release < release) {
        stop.lifted_from = Some(stop.lifted_from.map_or(release, |first| first.min(release)));
    }
}

fn supersede(app: &mut Application, stage: Stage) {
    for number in app.releases.numbers() {
        let marks = app.releases.edit(number).waves_mut(stage);
        marks.filter(|mark| mark.progress == Progress::Overtaking).for_each(|mark| mark.progress = Progress::Begun);
    }
}

fn withdraw(app: &mut Application, stage: Stage, base: Option<Number>, last: Number, standing: Standing) {
    for number in app.releases.numbers().into_iter().filter(|number| base < Some(*number) && *number <= last) {
        if let Some(mark) = app.releases.edit(number).marks.stages.get_mut(stage)
            && mark.standing != Standing::RolledBack
        {
            mark.standing = standing;
        }
    }
    app.header_mut().stops.push(Stop { stage, release: last, cause: Cause::Person { base }, lifted_from: None });
}

/// Forgets what stands against the release in this stage. If it was withdrawn, it starts at the stage's first wave.
fn retry(app: &mut Application, stage: Stage, number: Number) {
    app.header_mut().stops.retain(|stop| stop.stage != stage || stop.release != number);
    lift_stops(app, stage, number);
    let release = app.releases.edit(number);
    if release.is_rolled_back(stage) {
        release.waves_mut(stage).for_each(|mark| mark.approvals = 0);
    }
    if !release.is_open(stage) {
        release.marks.stages[stage].standing = Standing::Open;
        // They stay begun, so that the releases which this one has overtaken do not return.
        let begun = release.waves_mut(stage).filter(|mark| mark.progress != Progress::Waiting);
        begun.for_each(|mark| mark.progress = Progress::Begun);
    }
    forgive(app, app.deployments.stage.get(&stage).clone());
}

/// A site that has undone its update runs what it had before.
fn forgive(app: &mut Application, clusters: Clusters) {
    let own = &mut app.deployments;
    own.forgive(&clusters);
    let undone = clusters & own.with_verdict(Verdict::Undone);
    own.verdict.assign(Verdict::Starting, &undone);
    own.runs.assign(Version::default(), &undone);
    for (version, clusters) in own.previous.iter() {
        own.runs.assign(*version, &(clusters & &undone));
    }
}
