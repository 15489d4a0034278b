//! The hub's stored facts. Everything else is derived from them.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::*;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hub {
    pub switched_off: Option<Rule>,
    /// How many releases an application remembers at least.
    pub remembered: usize,
    pub head: Rc<Commit>,
    pub renderer: Value,
    pub sites: Vec<Site>,
    pub apps: Vec<App>,
    pub awaits_resume: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct App {
    pub id: usize,
    pub declaration: Rc<Declaration>,
    pub has_defect: bool,
    pub releases: Vec<Release>,
    /// The releases before this one come from a backup. They are only history.
    pub first_release: Number,
    pub stops: Vec<Stop>,
    pub paused: BTreeSet<Stage>,
    /// The values that have worked for the soak in some cluster.
    pub proven: BTreeSet<(Field, Value)>,
    pub deployments: Vec<Deployment>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Release {
    pub number: Number,
    pub commit: usize,
    pub declaration: Rc<Declaration>,
    pub contents: Vec<Content>,
    pub waves: Vec<WaveMark>,
    pub stages: Vec<StageMark>,
    pub is_forgotten: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct WaveMark {
    pub approvals: usize,
    pub progress: Progress,
    /// The clusters that `take` chose.
    pub canaries: Vec<Cluster>,
    /// Those of them that the wave has updated.
    pub updated: BTreeSet<Cluster>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Progress {
    #[default]
    Waiting,
    Begun,
    /// Begun in place of a release that was still advancing.
    Overtaking,
    Passed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct StageMark {
    pub standing: Standing,
    pub is_hotfix: bool,
    pub is_expedited: bool,
    pub passes_freezes: bool,
    pub has_run_hook: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Standing {
    #[default]
    Open,
    Failed,
    Aborted,
    RolledBack,
}

/// The changes of `release` must not return to `stage` unnoticed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stop {
    pub stage: Stage,
    pub release: Number,
    pub cause: Cause,
    /// A person has let this release go on, and so all newer ones.
    pub lifted_from: Option<Number>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// An abort or a rollback of the releases after `base`.
    Person { base: Option<Number> },
    /// For each failed cluster, the fields that differed from what had last worked there.
    Failure(Vec<(Cluster, Field)>),
}

/// One application in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Deployment {
    pub stage: Option<Stage>,
    pub trial: Option<Trial>,
    /// Oldest first.
    pub worked: Vec<Version>,
    pub failed: BTreeSet<Content>,
    /// The contents that were replaced while in doubt, and have not passed since.
    pub doubted: BTreeSet<Content>,
    /// The release that last failed here or was replaced while in doubt, until a trial passes.
    pub trouble: Option<Number>,
    /// The applications that have not been seen to work beside the last update.
    pub unseen_beside: BTreeSet<usize>,
    pub skipped_through: Option<Number>,
    pub is_unconfirmed: bool,
}

/// A cluster's assignment, and its result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Trial {
    pub version: Version,
    /// A site that undoes the update goes back to this.
    pub previous: Version,
    pub is_return: bool,
    pub has_passed: bool,
    /// An application that depends on this one was broken before the trial began.
    pub found_damage: bool,
    /// The application has failed here, with this content or the one before, and has not worked since.
    pub is_broken: bool,
    pub verdict: Verdict,
    pub metrics: Metrics,
    pub passing_secs: u32,
    /// The part of that time with good metrics.
    pub measured_secs: u32,
    pub blamed_secs: u32,
}

impl App {
    pub fn kept(&self) -> impl DoubleEndedIterator<Item = &Release> {
        self.releases.iter().filter(|release| !release.is_forgotten)
    }

    pub fn live(&self) -> impl DoubleEndedIterator<Item = &Release> {
        self.kept().filter(|release| release.number >= self.first_release)
    }

    pub(super) fn is_released(&self, field: Field, value: Value) -> bool {
        value == 0 || self.kept().any(|release| release.contents.iter().any(|content| content[field] == value))
    }

    #[must_use]
    pub fn newest(&self) -> &Release {
        &self.releases[self.releases.len() - 1]
    }
}

impl Release {
    /// Whether it has passed the last wave of the stage.
    #[must_use]
    pub fn has_finished(&self, stage: Stage) -> bool {
        let last = self.declaration.waves.iter().rposition(|wave| wave.stage == stage);
        last.is_some_and(|index| self.waves[index].progress == Progress::Passed)
    }
}

impl Deployment {
    #[must_use]
    pub fn content(&self) -> Content {
        self.trial.map(|trial| trial.version.content).unwrap_or_default()
    }

    #[must_use]
    pub fn release(&self) -> Option<Number> {
        self.trial?.version.release
    }

    pub(super) fn has_worked(&self, content: Content) -> bool {
        self.worked.iter().any(|version| version.content == content)
    }

    #[must_use]
    pub fn verdict(&self) -> Option<Verdict> {
        self.trial.map(|trial| trial.verdict)
    }
}
